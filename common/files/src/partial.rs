//! Atomic creation of a large file that is written in chunks.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use super::{FileError, PENDING_SUFFIX, create, io_error, rename, sync, with_suffix};

/// A file that appears at its final path only when it is finished. Dropping it earlier deletes the temporary file.
#[derive(Debug)]
pub struct PartialFile {
    path: PathBuf,
    pending: PathBuf,
    file: File,
    is_finished: bool,
}

impl PartialFile {
    /// Creates a world-readable temporary file next to `path`.
    ///
    /// # Errors
    /// [`FileError::Io`].
    pub fn begin(path: &Path) -> Result<Self, FileError> {
        let pending = with_suffix(path, PENDING_SUFFIX);
        let file = create(&pending, false)?;
        Ok(Self { path: path.to_owned(), pending, file, is_finished: false })
    }

    /// Appends a chunk.
    ///
    /// # Errors
    /// [`FileError::Io`].
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), FileError> {
        self.file.write_all(chunk).map_err(|e| io_error(&self.pending, &e))
    }

    /// Syncs the file and atomically renames it to its final path.
    ///
    /// # Errors
    /// [`FileError::Io`].
    pub fn finish(mut self) -> Result<(), FileError> {
        self.file.sync_all().map_err(|e| io_error(&self.pending, &e))?;
        rename(&self.pending, &self.path)?;
        self.is_finished = true;
        sync(self.path.parent().unwrap_or(Path::new(".")))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if !self.is_finished {
            // If removal fails, the next `begin` for this path replaces the leftover file.
            let _ = fs::remove_file(&self.pending);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_appears_at_its_path_only_after_finish() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("model");
        let file_count = || fs::read_dir(dir.path()).unwrap().count();
        fs::write(&path, "old").unwrap();
        let mut abandoned = PartialFile::begin(&path).unwrap();
        abandoned.write(b"new").unwrap();
        assert_eq!((fs::read(&path).unwrap(), file_count()), (b"old".to_vec(), 2));
        drop(abandoned);
        assert_eq!((fs::read(&path).unwrap(), file_count()), (b"old".to_vec(), 1));
        let mut completed = PartialFile::begin(&path).unwrap();
        completed.write(b"all ").unwrap();
        completed.write(b"of it").unwrap();
        completed.finish().unwrap();
        assert_eq!((fs::read(&path).unwrap(), file_count()), (b"all of it".to_vec(), 1));
        let error = PartialFile::begin(&dir.path().join("none/model")).unwrap_err();
        assert!(error.to_string().contains("none/model"), "{error}");
    }
}
