//! The row of the partitioned table from which each of an agency's records came.
//!
//! A PyTorch dataset may give other values on every read, as with random crops. Python therefore reads a training record anew by
//! its row, instead of receiving the values that the agency's table holds.

use std::path::{Path, PathBuf};

use tributary_data::Dataset;

use crate::error::{SimulationError, write_file};

/// Returns the file of row numbers beside an agency's training table.
fn path_beside(table: &Path) -> PathBuf {
    table.with_file_name("source-rows.bin")
}

/// Stores the rows of an agency's training `table`.
pub(super) fn write(table: &Path, rows: &[u32]) -> Result<(), SimulationError> {
    let bytes = Vec::from_iter(rows.iter().flat_map(|row| row.to_le_bytes()));
    write_file(&path_beside(table), &bytes)
}

/// Gives the records of `table` their rows, if they were stored and the job has read every one of them.
pub(crate) fn attach(table: &Path, mut records: Dataset) -> Dataset {
    let stored = std::fs::read(path_beside(table)).ok();
    let stored = stored.filter(|bytes| bytes.len() == 4 * records.len());
    records.source_rows =
        stored.map(|bytes| bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect());
    records
}
