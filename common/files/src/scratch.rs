//! Anonymous temporary files for data that does not fit in memory. They are never synced, and disappear when the
//! process ends or crashes.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// A pool of scratch files on one directory's file system. A dropped file returns to the pool and is reused, because
/// overwriting cached pages is cheaper than allocating new ones. Space is freed by [`ScratchFolder::close_idle`], or
/// when the pool and all its files are dropped.
#[derive(Debug)]
pub struct ScratchFolder {
    folder: PathBuf,
    report: fn(&io::Error),
    idle: Arc<Mutex<Vec<Arc<File>>>>,
}

/// A file borrowed from the pool. It retains the contents and position from its previous use.
#[derive(Debug)]
pub struct ScratchFile {
    file: Arc<File>,
    report: fn(&io::Error),
    /// Whether an operation has failed, in which case the file is not reused.
    failed: bool,
    idle: Arc<Mutex<Vec<Arc<File>>>>,
}

impl ScratchFolder {
    /// Creates an empty pool. `report` is called with the first error of each file.
    #[must_use]
    pub fn new(folder: &Path, report: fn(&io::Error)) -> Self {
        Self { folder: folder.to_owned(), report, idle: Arc::default() }
    }

    /// Closes the idle files to free their disk space.
    pub fn close_idle(&self) {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Borrows a file for exclusive use.
    ///
    /// # Errors
    /// From the file system.
    pub fn file(&self) -> io::Result<ScratchFile> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let file = idle.map_or_else(|| self.create().map(Arc::new), Ok).inspect_err(self.report)?;
        Ok(ScratchFile { file, report: self.report, failed: false, idle: self.idle.clone() })
    }

    fn create(&self) -> io::Result<File> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let path = self.folder.join(format!(".scratch.{}-{number}.tmp", std::process::id()));
        let file = crate::create_new(&path, crate::PRIVATE)?;
        fs::remove_file(&path)?;
        Ok(file)
    }
}

impl ScratchFile {
    /// Reports the file's first error and closes the pool's idle files, since the disk may be full.
    fn track_error<T>(&mut self, result: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &result
            && error.kind() != io::ErrorKind::Interrupted
            && !std::mem::replace(&mut self.failed, true)
        {
            (self.report)(error);
            self.idle.lock().unwrap_or_else(PoisonError::into_inner).clear();
        }
        result
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        if !self.failed {
            self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(self.file.clone());
        }
    }
}

impl Read for ScratchFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let result = self.file.read(into);
        self.track_error(result)
    }
}

impl Write for ScratchFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let result = self.file.write(bytes);
        self.track_error(result)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for ScratchFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let result = self.file.seek(to);
        self.track_error(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(file: &mut ScratchFile) -> String {
        file.rewind().unwrap();
        io::read_to_string(file).unwrap()
    }

    #[test]
    fn scratch_files_are_unlinked_exclusive_and_reused() {
        let root = tempfile::tempdir().unwrap();
        let folder = ScratchFolder::new(root.path(), |_| {});
        let (mut first, mut second) = (folder.file().unwrap(), folder.file().unwrap());
        first.write_all(b"one").unwrap();
        second.write_all(b"two").unwrap();
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
        assert_eq!(content(&mut first), "one");
        drop(first);
        let mut lent = [folder.file().unwrap(), folder.file().unwrap(), second];
        assert_eq!(lent.each_mut().map(content), ["one", "", "two"]);
        assert!(ScratchFolder::new(&root.path().join("missing"), |_| {}).file().is_err());
    }

    #[test]
    fn idle_files_are_closed_on_demand_and_at_an_error_which_is_reported_once() {
        static REPORTED: AtomicU64 = AtomicU64::new(0);
        let root = tempfile::tempdir().unwrap();
        let folder = ScratchFolder::new(root.path(), |_| {
            REPORTED.fetch_add(1, Ordering::Relaxed);
        });
        let idle = || folder.idle.lock().unwrap().len();
        let [first, second, mut failing] = [0; 3].map(|_| folder.file().unwrap());
        drop(first);
        assert_eq!(idle(), 1);
        folder.close_idle();
        drop(second);
        assert_eq!(idle(), 1);
        (0..2).for_each(|_| assert!(failing.seek(SeekFrom::Current(-1)).is_err()));
        drop(failing);
        assert_eq!((idle(), REPORTED.load(Ordering::Relaxed)), (0, 1));
    }
}
