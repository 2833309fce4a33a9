//! The error type of simulations, and file helpers that return it.
//!
//! Every message names the file or party, the problem and, where possible, the remedy.

use std::borrow::Borrow;
use std::path::{Path, PathBuf};

use tributary_data::DataError;
use tributary_evidence::EvidenceError;
use tributary_training::TrainerError;

/// Why a simulation, an evaluation or a check did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum SimulationError {
    /// The file system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The scenario file is not usable.
    #[error("scenario {path}: {problem}")]
    Scenario {
        /// The file.
        path: PathBuf,
        /// The invalid field and its requirement.
        problem: String,
    },
    /// The job file is invalid, or no plan can be derived from it.
    #[error("job {path}: {problem}")]
    Job {
        /// The file.
        path: PathBuf,
        /// The invalid field and its requirement.
        problem: String,
    },
    /// A table is missing or does not fit the job.
    #[error("data: {0}")]
    Data(String),
    /// A table cannot be read with its format settings, but perhaps with others.
    #[error("data: {problem}")]
    TableSetting {
        /// The problem and its remedy.
        problem: String,
        /// The same for a command without a scenario, if that differs.
        with_options: Option<String>,
    },
    /// The result may be wrong.
    #[error("{0}")]
    Withheld(#[source] tributary_messages::withheld::Withheld),
    /// The simulated federation stopped before the last round.
    #[error("the federation stopped: {0}")]
    Federation(String),
    /// Evidence failed verification: it is modified, incomplete or from another job.
    #[error("NOT VERIFIED: {what}: {problem}")]
    Evidence {
        /// The piece of evidence.
        what: String,
        /// The check that failed.
        problem: String,
    },
    /// Settings are invalid, infeasible, or would not protect the agencies.
    #[error("{0}")]
    Settings(String),
    /// A trainer is missing or failed.
    #[error("{0}")]
    Trainer(String),
    /// A results file is malformed.
    #[error("{path}: {problem}")]
    Results {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        problem: String,
    },
}

impl SimulationError {
    /// Returns a function for `map_err` that attaches `path` to an I/O error.
    pub fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }

    /// Creates an error that asks for a format setting in the same words for every command.
    pub fn table_setting(problem: String) -> Self {
        Self::TableSetting { problem, with_options: None }
    }

    /// The code of the error's diagnostic.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Io { .. } => "file",
            Self::Scenario { .. } => "scenario",
            Self::Job { .. } => "job",
            Self::Data(_) => "table",
            Self::TableSetting { .. } => "table_setting",
            Self::Federation(_) => "federation_stopped",
            Self::Evidence { .. } => "not_verified",
            Self::Withheld(_) => tributary_messages::withheld::CODE,
            Self::Settings(_) => "settings",
            Self::Trainer(_) => "trainer",
            Self::Results { .. } => "results",
        }
    }

    /// Creates a settings error with the message of `problem`.
    pub fn settings<E: ToString>(problem: E) -> Self {
        Self::Settings(problem.to_string())
    }

    /// Creates an error for a results file that is malformed or cannot be written.
    pub fn results(path: impl Into<PathBuf>, problem: impl ToString) -> Self {
        Self::Results { path: path.into(), problem: problem.to_string() }
    }

    /// Creates an error for a federation that stopped early.
    pub fn federation<E: ToString>(problem: E) -> Self {
        Self::Federation(problem.to_string())
    }

    /// Creates an error for evidence that failed verification.
    pub fn evidence(what: impl Into<String>, problem: impl ToString) -> Self {
        Self::Evidence { what: what.into(), problem: problem.to_string() }
    }

    /// Returns whether evidence failed verification, as opposed to a usage error.
    pub fn is_verification_failure(&self) -> bool {
        matches!(self, Self::Evidence { .. })
    }
}

impl From<EvidenceError> for SimulationError {
    fn from(error: EvidenceError) -> Self {
        match error {
            EvidenceError::Io { path, source } => Self::Io { path, source },
            EvidenceError::Missing { path, problem } => Self::Results { path, problem },
            EvidenceError::Refused { what, problem } => Self::Evidence { what, problem },
        }
    }
}

impl From<DataError> for SimulationError {
    fn from(error: DataError) -> Self {
        Self::Data(error.to_string())
    }
}

impl From<TrainerError> for SimulationError {
    fn from(error: TrainerError) -> Self {
        Self::Trainer(error.to_string())
    }
}

/// Maximum number of list items in a message.
const MAX_LISTED_ITEMS: usize = 6;

/// Joins the first `MAX_LISTED_ITEMS` items of a list, and appends "and others" if there are more.
pub fn join_truncated<S: Borrow<str>>(
    items: impl IntoIterator<Item = S>,
    separator: &str,
) -> String {
    let mut items = items.into_iter();
    let joined = items.by_ref().take(MAX_LISTED_ITEMS).collect::<Vec<S>>().join(separator);
    joined + if items.next().is_some() { " and others" } else { "" }
}

/// Reads a text file.
pub fn read_text(path: &Path) -> Result<String, SimulationError> {
    std::fs::read_to_string(path).map_err(SimulationError::io(path))
}

/// Serialises a value as pretty-printed JSON with a final newline.
pub fn to_json_bytes(value: &impl serde::Serialize) -> Result<Vec<u8>, SimulationError> {
    let text = serde_json::to_string_pretty(value).map_err(SimulationError::settings)?;
    Ok((text + "\n").into_bytes())
}

/// Writes a file, overwriting any existing contents. Only its owner can read a new file, because the files of a simulation
/// hold rows, or models and drafts that were made from rows.
pub fn write_file(path: &Path, bytes: &[u8]) -> Result<(), SimulationError> {
    tributary_files::write_private(path, bytes).map_err(SimulationError::io(path))
}

/// Replaces a file atomically, so that concurrent readers and writers never see a partial file.
pub fn replace_file(path: &Path, bytes: &[u8]) -> Result<(), SimulationError> {
    tributary_files::replace(path, bytes, Some(tributary_files::PRIVATE))
        .map_err(SimulationError::io(path))
}

/// Creates a folder and its parents, for their owner only.
pub fn make_folder(path: &Path) -> Result<(), SimulationError> {
    tributary_files::create_private_folder(path).map_err(SimulationError::io(path))
}
