//! The error type of this crate. Its messages are for the user of a command, and never leave the machine.

use std::path::{Path, PathBuf};

use tributary_training::TrainerError;

/// Why a model cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum InferenceError {
    /// The file system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A table is missing or does not fit the model.
    #[error("data: {0}")]
    Data(String),
    /// The result may be wrong.
    #[error("{0}")]
    Withheld(#[source] tributary_messages::withheld::Withheld),
    /// An option is invalid.
    #[error("{0}")]
    Settings(String),
    /// A trainer is missing or failed.
    #[error("{0}")]
    Trainer(String),
    /// A file does not suit the command.
    #[error("{path}: {problem}")]
    File {
        /// The file.
        path: PathBuf,
        /// The problem and its remedy.
        problem: String,
    },
}

impl InferenceError {
    /// Returns a function for `map_err` that attaches `path` to an I/O error.
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }

    /// Returns the error for a file that does not suit the command.
    pub fn file(path: &Path, problem: impl ToString) -> Self {
        Self::File { path: path.to_owned(), problem: problem.to_string() }
    }
}

impl From<TrainerError> for InferenceError {
    fn from(error: TrainerError) -> Self {
        Self::Trainer(error.to_string())
    }
}
