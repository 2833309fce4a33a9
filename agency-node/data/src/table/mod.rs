//! Validates a table row by row against the job's data specification, and converts its cells to typed values.
//!
//! This module is independent of file formats, models, statistics and storage. Its errors name lines and columns but
//! never include a cell's value, because records must not appear even in the agency's own logs.

pub(crate) mod bad_rows;
pub(crate) mod cells;
pub(crate) mod classes;
pub(crate) mod columns;
pub(crate) mod date_parts;
pub(crate) mod groups;
pub mod missing_markers;
pub(crate) mod numeric_label;
pub(crate) mod omissions;
pub(crate) mod targets;

use std::fs::File;
use std::path::Path;

use tributary_job::spec::DataSpec;

use crate::error::DataError;
use crate::source::{Row, Table};
use crate::table::bad_rows::{ReadMode, RowProblem, Skipped};
use crate::table::cells::TypedRow;
use crate::table::columns::Columns;
use crate::table::date_parts::DatePartsTable;
use crate::table::omissions::Omissions;

/// Opens a table's file.
pub(crate) fn open(path: &Path) -> Result<File, DataError> {
    File::open(path).map_err(|source| DataError::Io { path: path.to_owned(), source })
}

/// Reads a table and calls `on_row` for each usable row, until the callback has accepted `limit` rows. The callback
/// returns `false` to reject a row that exceeds the limit on rows per person. White space around cells and around the
/// values that the specification lists (such as categories) is ignored.
///
/// Rows beyond `limit` are not read, which is an error in strict mode and is otherwise noted in the returned `Skipped`.
/// Once a file has `limit` usable rows, inserting one record displaces another, so the rows that are read from two
/// neighbouring files differ in two records, which exceeds the sensitivity that the noise is calibrated to.
/// Registration rejects a file that exceeds `limit`, so a node encounters such a file only if the file has grown since
/// registration.
pub(crate) fn read_table(
    table: &mut dyn Table,
    spec: &DataSpec,
    (mode, limit): (ReadMode, usize),
    omissions: &mut Omissions,
    mut on_row: impl FnMut(&TypedRow) -> bool,
) -> Result<Skipped, DataError> {
    let table = &mut DatePartsTable::new(table, spec);
    let columns = Columns::resolve(table, spec)?;
    let (mut skipped, mut cells) = (Skipped::default(), TypedRow::default());
    let (mut source_row, mut rows) = (Row::default(), 0);
    let mut first_vector_error = None;
    while table.next(&mut source_row)? {
        omissions.read += 1;
        let fill_result = columns.fill(&source_row, &mut cells);
        if mode == ReadMode::Strict
            && let Some(error) = columns.error(&source_row, &fill_result)
        {
            return Err(error);
        }
        let bad_numbers = match fill_result {
            Ok(bad) => bad.count,
            Err(problem) => {
                if let RowProblem::Array { .. } = problem {
                    first_vector_error
                        .get_or_insert_with(|| problem.error(source_row.line(), spec));
                }
                skipped.count(problem);
                omissions.add_problem(problem, &source_row, columns.key_columns(), spec);
                continue;
            }
        };
        if rows == limit {
            skipped.over_record_limit = true;
            omissions.add_excess(1);
            break;
        }
        if on_row(&cells) {
            rows += 1;
            skipped.bad_numbers += bad_numbers;
        }
    }
    match first_vector_error {
        Some(error) if rows == 0 && mode == ReadMode::Strict => Err(error),
        _ => mode.finish(rows, limit, skipped),
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod tolerant_tests;
