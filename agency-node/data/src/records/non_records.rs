//! Examines a file for what would make its rows be misread in silence: rows that are not records, formulas that were
//! never calculated, and fixed-width positions in another unit.
//!
//! The results depend on records. They go only to the table's owner, and never decide whether a node runs a job.

use std::path::Path;

use super::Records;
use crate::DataError;
use crate::mapping::{MappedTable, Mapping};
use crate::source::non_records::{Depth, Examination, examine};
use crate::source::{
    PositionEvidence, Positions, ReadOptions, Table, missing_key_warning, part_encoding_problem,
};

/// Looks for rows that are not records, among those that the mapping's row filter keeps.
///
/// # Errors
/// If the table cannot be read.
pub(super) fn examine_rows(
    path: &Path,
    options: &ReadOptions,
    mapping: &Mapping,
    depth: Depth,
) -> Result<Examination, DataError> {
    let filter = |table: Box<dyn Table>| -> Box<dyn Table + '_> {
        if mapping.has_row_filter() { Box::new(MappedTable::new(table, mapping)) } else { table }
    };
    examine(path, options, &filter, depth)
}

/// Returns the warnings about rows that are read, but perhaps not as they were meant.
pub(super) fn layout_warnings(
    path: &Path,
    options: &ReadOptions,
    rows: &Examination,
) -> Vec<String> {
    let warnings = [
        rows.merged_cells_warning(),
        rows.skipped_records_warning(),
        missing_key_warning(path, options),
    ];
    warnings.into_iter().flatten().collect()
}

/// Returns the message for the columns of [`Examination::uncalculated`], if there are any.
pub(super) fn uncalculated_problem(columns: &[String]) -> Option<String> {
    let names: Vec<String> = columns.iter().map(|name| format!("{name:?}")).collect();
    (!names.is_empty()).then(|| {
        format!(
            "the formulas in column {} were never calculated, so every result is stored as 0: open the workbook in \
             Excel or LibreOffice, recalculate it and save it",
            names.join(", ")
        )
    })
}

impl Records {
    /// Describes the rows of a registered table that are read as records but may not be, or that may be misread. The
    /// messages contain no cell. A table that cannot be read gives none, because every other operation reports that.
    pub fn suspicious_rows(&self, depth: Depth) -> Vec<String> {
        if !self.has_inferred_formats() {
            return Vec::new();
        }
        let options = self.read_options();
        let rows = examine_rows(&self.path, &options, &self.mapping, depth).unwrap_or_default();
        let stored = options.part.positions.unwrap_or(Positions::Characters);
        let is_declared = self.mapping.part().positions.is_some();
        let evidence = (!is_declared).then(|| PositionEvidence::collect(&self.path, &options));
        let positions = match evidence.and_then(Result::ok) {
            Some(PositionEvidence::Unclear { line }) => Some(PositionEvidence::problem(line)),
            Some(PositionEvidence::Clear(unit)) if unit != stored => Some(
                "the lines do not fit the stored unit of the layout's positions, bytes or characters".to_owned(),
            ),
            _ => None,
        };
        let problems = [
            rows.found.as_ref().map(|found| found.problem.clone()),
            positions,
            uncalculated_problem(&rows.uncalculated),
            rows.merged_cells_warning(),
            part_encoding_problem(&self.path, &options),
            missing_key_warning(&self.path, &options),
            self.find_misread_part(),
        ];
        problems.into_iter().flatten().collect()
    }
}
