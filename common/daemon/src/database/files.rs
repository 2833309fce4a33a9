//! Files beside an SQLite database that hold its large values. A file gets a new name and never changes.
//!
//! A writer syncs the file and its folder, commits the row that names the file, and only then deletes the file that it
//! has replaced. After a power failure, every row therefore has its file.
//!
//! Other processes, such as a backup, may still need a replaced file, and a writer's new file has no row yet. Readers
//! and writers therefore hold a [`Pin`], and a file without a row is deleted only in these steps:
//!
//! 1. List the files.
//! 2. Stop unless [`is_unpinned`]. The writers of the listed files have then committed or given up.
//! 3. Select the files that no row names. No later row can name them.
//! 4. Stop unless [`is_unpinned`]. The readers that saw their rows have then finished.
//! 5. Delete them.
//!
//! A writer knows which files its commit has replaced, and so can begin at step 4.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

/// The size from which a value is kept in a file. A smaller one costs less in the database than the file's two syncs.
pub const MIN_FILE_BYTES: usize = 64 << 10;

/// Keeps every process from deleting the files of a database, until it is dropped or its process ends. It is a shared
/// lock on the database's folder, and so needs neither free space nor write access.
#[derive(Debug)]
pub struct Pin(File);

impl Pin {
    /// Pins the files of the database in `folder`. This waits only for the instant that [`is_unpinned`] takes.
    ///
    /// # Errors
    /// If the folder cannot be opened or locked.
    pub fn new(folder: &Path) -> io::Result<Self> {
        let folder = File::open(folder.join("."))?;
        match folder.lock_shared() {
            // Without locks, `is_unpinned` fails, and nothing is deleted.
            Err(error) if error.kind() != ErrorKind::Unsupported => Err(error),
            _ => Ok(Self(folder)),
        }
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is just starting has a copy of the descriptor.
        let _ = self.0.unlock();
    }
}

/// Returns whether no process holds a [`Pin`] on the folder at this instant.
///
/// # Errors
/// If the folder cannot be opened or locked.
pub fn is_unpinned(folder: &Path) -> io::Result<bool> {
    let folder = File::open(folder.join("."))?;
    match folder.try_lock() {
        Ok(()) => folder.unlock().map(|()| true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Creates a file that only its owner can read, fills it with `write`, and syncs it. The caller must still sync its
/// folder.
///
/// # Errors
/// If the file exists or cannot be written. No new file remains.
pub fn create(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let mut file = tributary_files::create_new(path, tributary_files::PRIVATE)?;
    write(&mut file).and_then(|()| file.sync_all()).inspect_err(|_| {
        // A file that remains has no row, and is deleted later.
        let _ = fs::remove_file(path);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_pinned_until_its_last_pin_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = [0; 2].map(|_| Pin::new(dir.path()).unwrap());
        drop(first);
        assert!(!is_unpinned(dir.path()).unwrap());
        drop(second);
        assert!(is_unpinned(dir.path()).unwrap());
    }

    #[test]
    fn a_failed_write_leaves_no_file_and_an_existing_file_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("value");
        create(&path, |_| Err(ErrorKind::StorageFull.into())).unwrap_err();
        assert!(!path.exists());
        create(&path, |file| io::Write::write_all(file, b"kept")).unwrap();
        create(&path, |_| Ok(())).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"kept");
    }
}
