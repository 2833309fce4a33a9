//! The error type for invalid or unreadable evidence.

use std::path::{Path, PathBuf};

/// A failure to read or verify evidence.
#[derive(Debug, thiserror::Error)]
pub enum EvidenceError {
    /// The file system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// No evidence was found.
    #[error("{path}: {problem}")]
    Missing {
        /// The path that was searched.
        path: PathBuf,
        /// The missing item and the remedy.
        problem: String,
    },
    /// Verification failed: the evidence is altered, incomplete or from another job.
    #[error("NOT VERIFIED: {what}: {problem}")]
    Refused {
        /// The affected part of the evidence.
        what: String,
        /// The check that failed.
        problem: String,
    },
}

impl EvidenceError {
    /// A failure of the file system at `path`.
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }

    /// Creates a verification error.
    pub(crate) fn refused(what: impl Into<String>, problem: impl ToString) -> Self {
        Self::Refused { what: what.into(), problem: problem.to_string() }
    }
}
