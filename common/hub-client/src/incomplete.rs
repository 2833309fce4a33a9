//! A file that is being downloaded or copied. It has the suffix `.incomplete` until it is complete and verified.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};

const INCOMPLETE_SUFFIX: &str = ".incomplete";

/// A file's maximum length in bytes, and its SHA-256 if known.
pub type ExpectedFile<'a> = (u64, Option<&'a str>);

/// The bytes received so far. They stay on disk after a failure, so that a later download resumes.
pub(crate) struct IncompleteFile<'a> {
    target: &'a Path,
    path: PathBuf,
    file: File,
    expected: ExpectedFile<'a>,
    hash: Context,
    length: u64,
}

impl<'a> IncompleteFile<'a> {
    /// Opens the partial file for `target`, keeping any content from an earlier attempt.
    pub fn open(target: &'a Path, expected: ExpectedFile<'a>) -> io::Result<Self> {
        let mut path = target.as_os_str().to_owned();
        path.push(INCOMPLETE_SUFFIX);
        let file = open_locked(Path::new(&path))?;
        let (path, hash) = (PathBuf::from(path), Context::new(&SHA256));
        let mut opened = Self { target, path, file, expected, hash, length: 0 };
        let mut existing_content = opened.file.try_clone()?;
        existing_content.rewind()?;
        for_each_chunk(existing_content, |chunk| {
            opened.hash.update(chunk);
            opened.length += chunk.len() as u64;
            Ok(())
        })?;
        Ok(opened)
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn clear(&mut self) -> io::Result<()> {
        (self.hash, self.length) = (Context::new(&SHA256), 0);
        self.file.set_len(0)
    }

    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (max_length, _) = self.expected;
        if self.length + bytes.len() as u64 > max_length {
            return Err(self.reject(format!("is longer than the limit of {max_length} bytes")));
        }
        self.file.write_all(bytes)?;
        self.hash.update(bytes);
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Checks the hash and renames the file to its target.
    pub fn finish(&self) -> io::Result<()> {
        let digest = self.hash.clone().finish();
        let actual_sha256: String =
            digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        if let Some(sha256) = self.expected.1.filter(|sha256| *sha256 != actual_sha256) {
            return Err(
                self.reject(format!("has the SHA-256 {actual_sha256}, but {sha256} was expected"))
            );
        }
        self.file.sync_all()?;
        fs::rename(&self.path, self.target)
    }

    /// Deletes the partial file, so that no later download resumes from it, and returns `problem` as an error.
    fn reject(&self, problem: String) -> io::Error {
        let _ = fs::remove_file(&self.path);
        io::Error::other(problem)
    }
}

impl Drop for IncompleteFile<'_> {
    fn drop(&mut self) {
        if self.length == 0 {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Copies `source` to `target`, and checks it against the maximum length and, if given, the hash in `expected`.
///
/// # Errors
/// If the content is too long or has the wrong hash, or on an I/O error. `target` is then neither created nor changed.
pub fn copy_verified(
    source: impl Read,
    target: &Path,
    expected: ExpectedFile<'_>,
) -> io::Result<()> {
    let mut file = IncompleteFile::open(target, expected)?;
    file.clear()?;
    for_each_chunk(source, |chunk| file.append(chunk))?;
    file.finish()
}

/// Opens a file with an exclusive lock, waiting for any other process that is writing it.
fn open_locked(path: &Path) -> io::Result<File> {
    loop {
        let file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => file.lock()?,
            // Continue without a lock, because some network file systems do not support locking.
            Err(TryLockError::Error(_)) => return Ok(file),
        }
        // Check that the path still names the opened file. The process that held the lock may have renamed or removed
        // it.
        let opened = file.metadata()?.ino();
        if path.metadata().is_ok_and(|current| current.ino() == opened) {
            return Ok(file);
        }
    }
}

fn for_each_chunk(
    mut source: impl Read,
    mut on_chunk: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    loop {
        match source.read(&mut buffer)? {
            0 => return Ok(()),
            length => on_chunk(buffer.get(..length).unwrap_or_default())?,
        }
    }
}
