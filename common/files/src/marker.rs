//! Marker files: tiny files that change often, such as the length and last hash of a log. They are overwritten in
//! place, which costs one data sync instead of the two journal syncs for a new file and its directory.
//!
//! This relies on a disk writing one sector atomically, as PostgreSQL does for its control file.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::path::Path;

use crate::{FileError, io_error, save};

/// Smallest disk sector size, in bytes.
const SECTOR: usize = 512;

/// When a change has to be on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flush {
    /// Before the call returns.
    Now,
    /// At the operating system's discretion. After a power failure, the file may have earlier content.
    Deferred,
}

/// Replaces a small file's content: after a crash it has either earlier content or the new content, and [`read_marker`]
/// never sees a mixture.
///
/// # Errors
/// [`FileError::Io`].
pub fn write_marker(path: &Path, content: &[u8], flush: Flush) -> Result<(), FileError> {
    let Some(mut file) = open_in_place(path, content.len()) else {
        return save(path, content, false);
    };
    let written = file.write_all(content).and_then(|()| file.unlock());
    let flushed =
        written.and_then(|()| if flush == Flush::Now { file.sync_data() } else { Ok(()) });
    flushed.map_err(|error| io_error(path, &error))
}

/// Reads a marker file, safely even during a concurrent [`write_marker`].
///
/// # Errors
/// Any [`FileError`] but `Exposed`.
pub fn read_marker(path: &Path) -> Result<String, FileError> {
    let mut file = File::open(path).map_err(|error| io_error(path, &error))?;
    // A locking error is ignored: on file systems without locks, writers replace the file instead of overwriting it in
    // place.
    let _ = file.lock_shared();
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(|error| io_error(path, &error))?;
    String::from_utf8(bytes).map_err(|_| FileError::NotText { path: path.to_owned() })
}

/// Opens and locks the file if it can be overwritten in place: it has exactly `length` bytes, fits in one sector and is
/// not locked by a reader or another writer.
fn open_in_place(path: &Path, length: usize) -> Option<File> {
    let metadata = std::fs::symlink_metadata(path).ok()?;
    // Do not overwrite a file that has several hard links, because the linked copy would change too.
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::nlink(&metadata) != 1 {
        return None;
    }
    if !metadata.is_file() || length > SECTOR || metadata.len() != length as u64 {
        return None;
    }
    let file = OpenOptions::new().write(true).open(path).ok()?;
    file.try_lock().ok().map(|()| file)
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn only_unshared_files_of_equal_length_are_overwritten_in_place() {
        let root = tempfile::tempdir().unwrap();
        let (path, copy) = (root.path().join("head"), root.path().join("copy"));
        let writes_in_place = |text: &str| {
            // Keep the file open so that a new file cannot reuse its inode number.
            let before = File::open(&path).unwrap();
            write_marker(&path, text.as_bytes(), Flush::Now).unwrap();
            assert_eq!(read_marker(&path).unwrap(), text);
            before.metadata().unwrap().ino() == path.metadata().unwrap().ino()
        };
        write_marker(&path, b"8:a", Flush::Deferred).unwrap();
        assert!(writes_in_place("9:b"));
        assert!(
            !writes_in_place("10:c") && !writes_in_place("9:d"),
            "content of another length replaces the file"
        );
        std::fs::hard_link(&path, &copy).unwrap();
        assert!(!writes_in_place("9:e"));
        assert_eq!(read_marker(&copy).unwrap(), "9:d");
        let reader = File::open(&path).unwrap();
        reader.lock_shared().unwrap();
        assert!(
            !writes_in_place("9:f"),
            "a reader's lock makes the writer replace the file instead of waiting"
        );
        assert!(
            !writes_in_place(&"g".repeat(SECTOR + 1)) && !writes_in_place(&"h".repeat(SECTOR + 1))
        );
    }

    #[test]
    fn reader_never_sees_a_torn_write() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("head");
        write_marker(&path, &[b'a'; SECTOR], Flush::Deferred).unwrap();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for letter in (b'a'..=b'z').cycle().take(300) {
                    write_marker(&path, &[letter; SECTOR], Flush::Deferred).unwrap();
                }
            });
            while !writer.is_finished() {
                let text = read_marker(&path).unwrap().into_bytes();
                assert!(text.len() == SECTOR && text.iter().all(|byte| *byte == text[0]));
            }
        });
    }
}
