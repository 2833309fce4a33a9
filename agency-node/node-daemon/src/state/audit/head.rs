//! Stores the audit log's head (its length and last hash) in a separate file, to detect truncation.
//!
//! Appending an entry and updating this file happen under one lock, because the daemon and commands append to the same
//! log. This module is independent of the database and of the entries' contents.

use std::fs::File;
use std::path::{Path, PathBuf};

use tributary_files::Flush;
use tributary_ledger::Head;

/// Name of the file.
pub const FILE: &str = "audit.head";

/// Name of the file that is locked while an entry is appended.
const LOCK: &str = "audit.lock";

/// First line of the head file. It is stored and read back: never reword it.
const TITLE: &str = "tributary audit record head, version 1";

/// The file that holds the audit log's head.
#[derive(Debug, Clone)]
pub struct HeadFile {
    dir: PathBuf,
}

/// A mismatch between the head file and the audit log.
#[derive(Debug, thiserror::Error)]
pub enum HeadError {
    /// The log is truncated, or is a different log.
    #[error(
        "the audit log does not contain the head {}:{} that {path} names: entries at its end are missing, or it was \
         rewritten, so the node refuses all audited actions. Restore the newest {database}; if the entries are \
         permanently lost, record the gap with `tributary node audit recover --reason TEXT`",
        head.length,
        head.hash,
        path = path.display(),
        database = crate::state::schema::FILE
    )]
    Behind {
        /// The file.
        path: PathBuf,
        /// The head in the file.
        head: Head,
    },
    /// The file is missing or malformed.
    #[error(
        "{path} is missing or cannot be read, and without it the node cannot tell whether the audit log is complete. \
         Restore that file; if it is lost, record the gap with `tributary node audit recover --reason TEXT`",
        path = path.display()
    )]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// A file system error.
    #[error(
        "audit log: {0}; free disk space or fix the permissions: a running node then resumes automatically"
    )]
    File(#[from] tributary_files::FileError),
    /// The lock cannot be taken.
    #[error("audit log: {path}: {source}")]
    Lock {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
}

impl HeadFile {
    /// Returns the head file of a data directory.
    pub fn in_dir(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Returns the file's path.
    pub fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    /// Waits for the lock that serialises appends to the audit log. Dropping the returned file releases it.
    ///
    /// # Errors
    /// Fails if the lock file cannot be opened or locked.
    pub fn lock(&self) -> Result<File, HeadError> {
        let path = self.dir.join(LOCK);
        let error = |source| HeadError::Lock { path: path.clone(), source };
        let file = tributary_files::open_private(&path).map_err(error)?;
        file.lock().map_err(error)?;
        Ok(file)
    }

    /// Takes the lock if it is free.
    pub fn try_lock(&self) -> Option<File> {
        let file = tributary_files::open_private(&self.dir.join(LOCK)).ok()?;
        file.try_lock().ok().map(|()| file)
    }

    /// Reads the head. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn read(&self) -> Result<Option<Head>, HeadError> {
        let path = self.path();
        if !path.exists() {
            return Ok(None);
        }
        let text = tributary_files::read_marker(&path)?;
        let mut lines = text.lines();
        let titled = lines.next() == Some(TITLE);
        let head = lines.next().and_then(Head::parse).filter(|_| titled && lines.next().is_none());
        head.map(Some).ok_or(HeadError::Missing { path })
    }

    /// Writes the head durably.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn set(&self, head: &Head) -> Result<(), HeadError> {
        self.write(head, Flush::Now)
    }

    /// Writes the head with the given flush mode.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, head: &Head, flush: Flush) -> Result<(), HeadError> {
        let text = format!("{TITLE}\n{}:{}\n", head.length, head.hash);
        Ok(tributary_files::write_marker(&self.path(), text.as_bytes(), flush)?)
    }

    /// Checks that entries may be appended to a log of `length` entries. `stored` is the head that was read from the
    /// head file, and `hash_at` is the hash of the last entry that `stored` counts, if the log has that entry. The log
    /// may be longer than the file says, after a crash between appending an entry and updating the head file.
    ///
    /// # Errors
    /// Fails if the head file is missing, or the log does not contain the head that the file stores.
    pub fn check(
        &self,
        stored: Option<Head>,
        length: u64,
        hash_at: Option<&str>,
    ) -> Result<(), HeadError> {
        let Some(head) = stored else {
            // A missing head file is accepted if the log is empty, or after a crash between the commit of the first
            // entry and the file's first write.
            return if length <= 1 {
                Ok(())
            } else {
                Err(HeadError::Missing { path: self.path() })
            };
        };
        if head == Head::default() || hash_at == Some(head.hash.as_str()) {
            return Ok(());
        }
        Err(HeadError::Behind { path: self.path(), head })
    }
}
