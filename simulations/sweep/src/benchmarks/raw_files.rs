//! Finds the raw files of the public benchmark data sets and turns them into agencies' tables.

use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::DataDir;
use tributary_results::results_folder::WrittenFiles;

/// Finds the user's folder of raw files: the subfolder `name` of `data`, or `data` itself if it has that name.
pub(crate) fn find_raw_folder(data: &Path, name: &str) -> Option<PathBuf> {
    let subfolder = data.join(name);
    let is_named_folder = data.file_name().is_some_and(|folder_name| folder_name == name);
    if subfolder.is_dir() { Some(subfolder) } else { is_named_folder.then(|| data.to_owned()) }
}

/// Returns the error for missing raw files, which names the guide to obtaining them.
pub(crate) fn missing_files_error(data: &Path, folders: &str, guide: &str) -> SimulationError {
    let guide = format!("{guide} explains how to obtain the public files");
    SimulationError::Data(format!("{} holds no {folders}; {guide}", data.display()))
}

/// Runs `script`, the source text of a Python script in `benchmarks/data`, to convert raw files to tables. The tables
/// are written to the subfolder `tables` of the results folder. Returns the tables and the script's output.
pub(crate) fn prepare(
    (data, folder): (&Path, &str),
    written: &WrittenFiles,
    script: &str,
    arguments: &[&str],
) -> Result<(DataDir, Vec<u8>), SimulationError> {
    let raw = find_raw_folder(data, folder)
        .ok_or_else(|| missing_files_error(data, folder, "docs/reference/training/language.md"))?;
    written.put_tables("tables", |tables| {
        // Python's isolated mode (`-I`) keeps the working directory and environment variables from changing the
        // script's imports.
        let mut python = Command::new("python3");
        python.args(["-I", "-c", script]).arg(raw).arg(tables).args(arguments);
        let output = python.output().map_err(|e| {
            let advice = "install Python 3.9 or newer, which prepares these tables";
            SimulationError::Data(format!("`python3` cannot be started ({e}): {advice}"))
        })?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(SimulationError::Data(stderr.trim_end().lines().last().unwrap_or_default().to_owned()))
    })
}
