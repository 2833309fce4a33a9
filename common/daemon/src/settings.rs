//! Loads the configuration file of a data directory. This module is independent of the individual settings.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// A missing or invalid configuration file.
#[derive(Debug, thiserror::Error)]
#[error("configuration {path}: {problem}")]
pub struct ConfigError {
    /// The file.
    pub path: PathBuf,
    /// The problem and its remedy.
    pub problem: String,
}

/// Reads and parses a configuration file. `made_by` names the command that creates it, for the error message.
///
/// # Errors
/// If the file is missing or unreadable, or `parse` rejects it.
pub fn load<T>(
    path: PathBuf,
    made_by: &str,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let read = |path: &Path| {
        std::fs::read_to_string(path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => format!("the file does not exist; `{made_by}` creates it"),
            _ => error.to_string(),
        })
    };
    let config = read(&path).and_then(|text| parse(&text));
    config.map_err(|problem| ConfigError { path, problem })
}
