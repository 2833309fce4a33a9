//! Finds the header of a worksheet below its title rows, and recognises a total or footnote below its records.
//!
//! The header candidate depends only on the rows up to and including itself. Later rows can cause the sheet to be
//! refused but never move the header, so two sheets that differ in one record get the same header, or one of them is
//! refused.

use super::cell::Value;
use super::sheet::SheetRow;
use crate::error::DataError;

/// Maximum number of non-empty rows that are searched for the header.
const MAX_TITLE_ROWS: usize = 20;

/// Number of rows that are examined. They include the titles, the header and some records.
pub(super) const SAMPLE_ROWS: usize = 2 * MAX_TITLE_ROWS;

/// The zero-based index of the header among the first rows of a sheet.
///
/// # Errors
/// If there are no rows, or the first row below the titles does not look like a header for the rows that follow it.
pub(super) fn detect(rows: &[SheetRow]) -> Result<u32, DataError> {
    let rows = rows.get(..SAMPLE_ROWS).unwrap_or(rows);
    let first = rows.first().ok_or(DataError::Empty)?;
    let is_one_column = rows.iter().all(|row| row.cells.len() == 1);
    let at = if is_one_column {
        Some(0)
    } else {
        rows.iter().take(MAX_TITLE_ROWS).position(|row| !is_title(row))
    };
    let parts = at.and_then(|at| rows.split_at_checked(at));
    let Some((titles, [header, records @ ..])) = parts else {
        return Err(unclear_header_error(first));
    };
    let holds_for_most_records = |test: &dyn Fn(&SheetRow) -> bool| {
        2 * records.iter().filter(|row| test(row)).count() > records.len()
    };
    // pandas writes a data frame's index as an unnamed column to the left of the first column name, which is allowed.
    let first_column = header.cells.first().map_or(0, |(column, _)| *column);
    let has_unnamed_cell = |row: &SheetRow| {
        row.cells.iter().any(|(column, _)| *column > first_column && header.get(*column).is_none())
    };
    // If the supposed titles have the same shape as the rows below, they may really be the header and first records of
    // a narrow table.
    let resembles_titles = titles.iter().any(|title| title.cells.len() >= header.cells.len())
        || (!titles.is_empty() && holds_for_most_records(&|row| row.cells.len() == 1));
    let has_names = header.cells.iter().any(|(_, value)| matches!(value, Value::Text(_)));
    if !has_names || resembles_titles || holds_for_most_records(&has_unnamed_cell) {
        return Err(unclear_header_error(header));
    }
    Ok(header.index)
}

/// Whether a row has a single cell, or two cells that could be a caption and its value, such as "Exported:" followed by
/// a date.
fn is_title(row: &SheetRow) -> bool {
    match row.cells.as_slice() {
        [(_, Value::Text(caption)), (_, Value::Text(_))] => caption.trim_end().ends_with(':'),
        [_] | [_, _] => true,
        _ => false,
    }
}

/// Refuses a last row that is a total or a footnote, which would otherwise be read as a record. The table has `width`
/// columns, and `follows_gap` is true if an empty row precedes this one.
pub(super) fn check_last_row(
    row: &SheetRow,
    width: usize,
    follows_gap: bool,
) -> Result<(), DataError> {
    let [(_, Value::Text(first)), others @ ..] = row.cells.as_slice() else { return Ok(()) };
    let caption = first.trim().trim_end_matches(':').to_lowercase();
    let is_total = ["total", "totals", "grand total", "sum"].contains(&caption.as_str())
        && !others.iter().any(|(_, value)| matches!(value, Value::Text(_)));
    let is_footnote = others.is_empty() && width > 2 && (follows_gap || first.contains(": "));
    if !is_total && !is_footnote {
        return Ok(());
    }
    Err(DataError::Unsupported(format!(
        "row {}, the last of the sheet, looks like a total or a footnote: delete it. If it is a record, move it up",
        u64::from(row.index) + 1
    )))
}

fn unclear_header_error(candidate: &SheetRow) -> DataError {
    DataError::Unsupported(format!(
        "row {} of the sheet does not look like a header with a name for each column. Specify the number of rows \
         above the header with --lines-above or the setting `lines_above` (0 if the header is the first row)",
        u64::from(candidate.index) + 1
    ))
}
