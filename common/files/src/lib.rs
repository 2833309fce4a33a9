//! Atomic writes of small files, and secret files that only their owner may read.
//!
//! Related files, such as a key and its certificate, can be replaced together with [`save_group`]. File contents are
//! opaque to this crate.

pub mod base_model;
mod marker;
mod partial;
mod scratch;
mod secret;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

pub use marker::{Flush, read_marker, write_marker};
pub use partial::PartialFile;
pub use scratch::{ScratchFile, ScratchFolder};
pub use secret::read_secret;

/// One of the files that `save_group` replaces together.
pub struct Entry<'a> {
    /// Name within the folder.
    pub name: &'a str,
    /// Its new content.
    pub content: &'a [u8],
    /// Whether only the owner may read it (mode 0600).
    pub secret: bool,
}

/// An error from a file operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// An operating system error.
    #[error("{}: {problem}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The kind of error.
        kind: io::ErrorKind,
        /// The operating system's message.
        problem: String,
    },
    /// A secret file whose permissions give other users access.
    #[error(
        "{} is a secret but its mode is {mode:o}: others may have read it. If no other user had access, run chmod \
         600; otherwise replace the secret",
        path.display()
    )]
    Exposed {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file is not valid UTF-8.
    #[error("{} is not UTF-8 text", path.display())]
    NotText {
        /// The file.
        path: PathBuf,
    },
}

/// The Unix mode of every file that holds rows, state or secrets: only its owner can read and write it.
pub const PRIVATE: u32 = 0o600;

/// Suffix of a temporary file that has not yet been renamed into place.
const PENDING_SUFFIX: &str = ".new";
/// Suffix of the commit marker, which exists while a group is being renamed into place.
const MARKER_SUFFIX: &str = ".commit";

/// Replaces a file atomically: after a crash it has either the old or the new content. With `secret`, only the owner
/// may read it.
///
/// # Errors
/// [`FileError::Io`].
pub fn save(path: &Path, content: &[u8], secret: bool) -> Result<(), FileError> {
    let pending = with_suffix(path, PENDING_SUFFIX);
    write_synced(&pending, content, secret)?;
    rename(&pending, path)?;
    sync(path.parent().unwrap_or(Path::new(".")))
}

/// Replaces a file atomically, and is safe with concurrent readers and writers. On Unix, `mode` sets its permissions.
///
/// # Errors
/// From the file system.
pub fn replace(path: &Path, content: &[u8], mode: Option<u32>) -> io::Result<()> {
    /// Makes this process's temporary file names unique.
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let name = path.file_name().ok_or_else(|| io::Error::other("not a file name"))?;
    let (process_id, counter) = (std::process::id(), NEXT_ID.fetch_add(1, Ordering::Relaxed));
    let pending = path.with_file_name(format!(".{}.{process_id}-{counter}.tmp", name.display()));
    let written = create_new(&pending, mode.unwrap_or(0o666))
        .and_then(|mut file| file.write_all(content).and_then(|()| file.sync_all()))
        .and_then(|()| fs::rename(&pending, path));
    if written.is_err() {
        // Report the original error. A leftover temporary file is harmless.
        let _ = fs::remove_file(&pending);
    }
    written
}

/// Replaces several files of one folder atomically: after a crash and a call to [`recover`], either all are old or all
/// are new. `group` names the commit marker file. Creates the folder (mode 0700) if it is missing.
///
/// Each new content is first written to a temporary file beside its target. Creating the marker commits the change. The
/// temporary files are then renamed into place, and the marker is removed. Every call for a group must list the same
/// file names.
///
/// # Errors
/// [`FileError::Io`]; unless the marker was written, nothing has changed.
pub fn save_group(folder: &Path, group: &str, entries: &[Entry<'_>]) -> Result<(), FileError> {
    create_folder(folder)?;
    // Finish any committed change first, so that it is not mixed with this one.
    let names: Vec<&str> = entries.iter().map(|entry| entry.name).collect();
    recover(folder, group, &names)?;
    for entry in entries {
        let pending = with_suffix(&folder.join(entry.name), PENDING_SUFFIX);
        write_synced(&pending, entry.content, entry.secret)?;
    }
    sync(folder)?;
    write_synced(&marker(folder, group), b"", false)?;
    sync(folder)?;
    recover(folder, group, &names)
}

/// Finishes a [`save_group`] that a crash interrupted, if its marker is there. Call this function before reading any
/// file of the group.
///
/// # Errors
/// [`FileError::Io`].
pub fn recover(folder: &Path, group: &str, names: &[&str]) -> Result<(), FileError> {
    let marker = marker(folder, group);
    if !marker.exists() {
        return Ok(());
    }
    for name in names {
        let path = folder.join(name);
        let pending = with_suffix(&path, PENDING_SUFFIX);
        // Another process may be recovering the same change concurrently.
        if_exists(fs::rename(&pending, &path)).map_err(|e| io_error(&path, &e))?;
    }
    sync(folder)?;
    if_exists(fs::remove_file(&marker)).map_err(|e| io_error(&marker, &e))?;
    sync(folder)
}

/// Writes a file in place. If it is new, only its owner can read it.
///
/// # Errors
/// From the file system.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    options(PRIVATE).read(false).create(true).truncate(true).open(path)?.write_all(content)
}

/// Opens a file for reading and writing without truncating it. A missing file is created with owner-only permissions.
///
/// # Errors
/// From the file system.
pub fn open_private(path: &Path) -> io::Result<File> {
    options(PRIVATE).create(true).truncate(false).open(path)
}

/// Creates a new file for reading and writing, with `mode` on Unix. Fails if the path exists, and does not follow
/// symbolic links.
///
/// # Errors
/// From the file system.
pub fn create_new(path: &Path, mode: u32) -> io::Result<File> {
    options(mode).create_new(true).open(path)
}

/// Converts a `NotFound` error into `None`.
///
/// # Errors
/// Passes on every other error.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Reads a text file.
///
/// # Errors
/// Any [`FileError`] but `Exposed`.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    let bytes = fs::read(path).map_err(|e| io_error(path, &e))?;
    String::from_utf8(bytes).map_err(|_| FileError::NotText { path: path.to_owned() })
}

fn write_synced(path: &Path, content: &[u8], secret: bool) -> Result<(), FileError> {
    let error = |e: io::Error| io_error(path, &e);
    let mut file = create(path, secret)?;
    file.write_all(content).map_err(error)?;
    file.sync_all().map_err(error)
}

/// Creates a file, first removing any leftover at that path.
fn create(path: &Path, secret: bool) -> Result<File, FileError> {
    let error = |e: io::Error| io_error(path, &e);
    // Remove any leftover file instead of reusing it, because it may have a different mode or be a symbolic link.
    // `create_new` then never follows a link.
    if_exists(fs::remove_file(path)).map_err(error)?;
    create_new(path, if secret { PRIVATE } else { 0o644 }).map_err(error)
}

#[cfg_attr(not(unix), expect(unused_variables))]
fn options(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    options
}

/// Creates a directory and its missing parents with owner-only permissions.
///
/// # Errors
/// From the file system.
pub fn create_folder(folder: &Path) -> Result<(), FileError> {
    create_private_folder(folder).map_err(|e| io_error(folder, &e))
}

/// Like [`create_folder`], for a caller that names the folder in its own error.
///
/// # Errors
/// From the file system.
pub fn create_private_folder(folder: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(folder)
}

fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(|e| io_error(to, &e))
}

/// Syncs a directory, which makes the creation or renaming of its files durable. An empty path is the current
/// directory.
///
/// # Errors
/// From the file system.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(folder.join("."))?.sync_all() } else { Ok(()) }
}

fn sync(folder: &Path) -> Result<(), FileError> {
    sync_folder(folder).map_err(|e| io_error(folder, &e))
}

fn marker(folder: &Path, group: &str) -> PathBuf {
    folder.join(format!("{group}{MARKER_SUFFIX}"))
}

/// Appends a suffix to a file name, as in `state.db-wal`.
#[must_use]
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

fn io_error(path: &Path, error: &io::Error) -> FileError {
    FileError::Io { path: path.to_owned(), kind: error.kind(), problem: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 2] = ["key", "chain"];

    fn pair<'a>(key: &'a [u8], chain: &'a [u8]) -> [Entry<'a>; 2] {
        [
            Entry { name: "key", content: key, secret: true },
            Entry { name: "chain", content: chain, secret: false },
        ]
    }

    fn read_pair(folder: &Path) -> (String, String) {
        recover(folder, "group", &NAMES).unwrap();
        let key = read_secret(&folder.join("key")).unwrap();
        (key.as_str().to_owned(), read_text(&folder.join("chain")).unwrap())
    }

    fn strings(key: &str, chain: &str) -> (String, String) {
        (key.to_owned(), chain.to_owned())
    }

    #[test]
    fn a_group_is_written_and_replaced() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("new/data");
        save_group(&folder, "group", &pair(b"k1", b"c1")).unwrap();
        assert_eq!(read_pair(&folder), strings("k1", "c1"));
        save_group(&folder, "group", &pair(b"k2", b"c2")).unwrap();
        assert_eq!(read_pair(&folder), strings("k2", "c2"));
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 2, "no temporary file remains");
    }

    #[test]
    fn concurrent_replacements_are_atomic() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("cell");
        std::thread::scope(|scope| {
            for letter in ["a", "b", "c", "d"] {
                let path = &path;
                scope.spawn(move || {
                    for _ in 0..20 {
                        replace(path, letter.repeat(5000).as_bytes(), None).unwrap();
                        let text = read_text(path).unwrap();
                        assert!(
                            text.len() == 5000 && text.bytes().all(|b| b == text.as_bytes()[0])
                        );
                    }
                });
            }
        });
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1, "no temporary file remains");
        assert!(replace(&root.path().join("no/folder"), b"", None).is_err());
    }

    /// Checks recovery from each state that a crash can leave.
    #[test]
    fn a_crash_leaves_all_old_or_all_new() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        save_group(folder, "group", &pair(b"k1", b"c1")).unwrap();
        write_synced(&folder.join("key.new"), b"k2", true).unwrap();
        assert_eq!(read_pair(folder), strings("k1", "c1"), "one new file written");
        write_synced(&folder.join("chain.new"), b"c2", false).unwrap();
        assert_eq!(read_pair(folder), strings("k1", "c1"), "all new files written");
        write_synced(&folder.join("group.commit"), b"", false).unwrap();
        fs::rename(folder.join("key.new"), folder.join("key")).unwrap();
        assert_eq!(read_pair(folder), strings("k2", "c2"), "one file in place");
        assert!(!folder.join("group.commit").exists());
        write_synced(&folder.join("group.commit"), b"", false).unwrap();
        assert_eq!(read_pair(folder), strings("k2", "c2"), "only the marker is left");
    }

    #[test]
    fn a_half_written_change_is_not_mixed_into_the_next() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        save_group(folder, "group", &pair(b"k1", b"c1")).unwrap();
        write_synced(&folder.join("chain.new"), b"c2", false).unwrap();
        save_group(folder, "group", &pair(b"k3", b"c3")).unwrap();
        assert_eq!(read_pair(folder), strings("k3", "c3"));
    }

    #[test]
    fn committed_change_is_recovered_before_the_next_begins() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        save_group(folder, "group", &pair(b"k1", b"c1")).unwrap();
        write_synced(&folder.join("key.new"), b"k2", true).unwrap();
        write_synced(&folder.join("chain.new"), b"c2", false).unwrap();
        write_synced(&folder.join("group.commit"), b"", false).unwrap();
        // The next change fails half-way, as in a crash.
        let [key, chain] = pair(b"k3", b"c3");
        let unwritable_entry = Entry { name: "no/such/folder", content: b"", secret: false };
        save_group(folder, "group", &[key, unwritable_entry, chain]).unwrap_err();
        assert_eq!(read_pair(folder), strings("k2", "c2"));
    }

    #[cfg(unix)]
    #[test]
    fn secrets_are_private_and_exposed_ones_are_refused() {
        use std::os::unix::fs::PermissionsExt;
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("key");
        save(&path, b"secret", true).unwrap();
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(), 0o600);
        assert_eq!(read_secret(&path).unwrap().as_str(), "secret");
        for exposed in [0o644, 0o604, 0o620] {
            fs::set_permissions(&path, fs::Permissions::from_mode(exposed)).unwrap();
            let error = read_secret(&path).unwrap_err();
            assert_eq!(error, FileError::Exposed { path: path.clone(), mode: exposed });
        }
        // Saving again repairs the mode.
        save(&path, b"other", true).unwrap();
        assert_eq!(mode(), 0o600);
    }

    #[test]
    fn errors_name_the_file() {
        let root = tempfile::tempdir().unwrap();
        let missing = root.path().join("missing");
        let error = read_secret(&missing).unwrap_err();
        assert!(matches!(&error, FileError::Io { kind: io::ErrorKind::NotFound, .. }));
        assert!(error.to_string().contains("missing"));
        let binary = root.path().join("binary");
        save(&binary, &[0xff], false).unwrap();
        assert_eq!(read_text(&binary), Err(FileError::NotText { path: binary }));
    }
}
