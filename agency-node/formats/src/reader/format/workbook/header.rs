//! Finds the header of a worksheet below its title rows.
//!
//! Two sheets that differ in one record must get the same header, or one of them must be refused. A header that the
//! workbook declares depends on no record. Any other is accepted only if leaving out a row would not change it.

use super::cell::Value;
use super::declarations::DeclaredTable;
use super::sheet::SheetRow;
use crate::error::DataError;
use crate::reader::format::conventions::is_caption_row;

/// Maximum number of non-empty rows that are searched for the header.
const MAX_TITLE_ROWS: usize = 20;

/// Number of rows that are examined. They include the titles, the header and some records.
pub(super) const SAMPLE_ROWS: usize = 2 * MAX_TITLE_ROWS;

/// The zero-based index of the header among the first rows of a sheet.
///
/// # Errors
/// If there are no rows, or the first row below the titles does not look like a header for the rows that follow it.
pub(super) fn detect(rows: &[SheetRow], tables: &[DeclaredTable]) -> Result<u32, DataError> {
    let rows: Vec<&SheetRow> = rows.iter().take(SAMPLE_ROWS + 1).collect();
    let is_declared = |row: &SheetRow| tables.iter().any(|table| is_header_of(row, table));
    if let Some(header) = widest_so_far(&rows).find(|header| is_declared(header)) {
        return Ok(header.index);
    }
    let header = infer(&rows)?;
    let first = rows.iter().position(|row| !is_title(row)).unwrap_or(rows.len());
    for left_out in first + 1..rows.len() {
        let mut others = rows.clone();
        let row = others.remove(left_out);
        if infer(&others).is_ok_and(|other| other != header) {
            return Err(unclear_header_error(rows.get(first).copied().unwrap_or(row)));
        }
    }
    Ok(header)
}

/// Whether a row is the header of a declared table, and has no cell beside that table.
pub(super) fn is_header_of(row: &SheetRow, table: &DeclaredTable) -> bool {
    row.index == *table.rows.start() && row.cells.iter().all(|(at, _)| table.columns.contains(at))
}

/// Returns the rows at the top that have more cells than every row above them, other than captions.
fn widest_so_far<'a>(rows: &[&'a SheetRow]) -> impl Iterator<Item = &'a SheetRow> {
    let mut widest = 0;
    rows.iter().copied().take(MAX_TITLE_ROWS).filter(|row| !has_captions(row)).filter(move |row| {
        let is_wider = row.cells.len() > widest;
        widest = widest.max(row.cells.len());
        is_wider
    })
}

fn infer(rows: &[&SheetRow]) -> Result<u32, DataError> {
    let rows = rows.get(..SAMPLE_ROWS).unwrap_or(rows);
    below_titles(rows).or_else(|error| below_scattered_notes(rows).ok_or(error))
}

/// Finds a header below two or more rows of scattered text. It is the widest row, and has numbers below it. A single
/// such row is more likely the upper level of a header.
fn below_scattered_notes(rows: &[&SheetRow]) -> Option<u32> {
    let header = widest_so_far(rows).last()?;
    let at = rows.iter().position(|row| row.index == header.index)?;
    let is_text =
        |row: &&SheetRow| row.cells.iter().all(|(_, cell)| matches!(cell, Value::Text(_)));
    let (upper, below) = rows.split_at_checked(at + 1)?;
    let is_named = |row: &&SheetRow| row.cells.iter().all(|(at, _)| header.get(*at).is_some());
    let has_records = below.first().is_some_and(|row| !is_text(row)) && below.iter().all(is_named);
    (at > 1 && header.cells.len() > 2 && upper.iter().all(is_text) && has_records)
        .then_some(header.index)
}

/// Takes the first row that is not a title for the header.
fn below_titles(rows: &[&SheetRow]) -> Result<u32, DataError> {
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
    let resembles_titles =
        titles.iter().any(|title| title.cells.len() >= header.cells.len() && !has_captions(title))
            || (!titles.is_empty() && holds_for_most_records(&|row| row.cells.len() == 1));
    let has_names = header.cells.iter().any(|(_, value)| matches!(value, Value::Text(_)));
    if !has_names || resembles_titles || holds_for_most_records(&has_unnamed_cell) {
        return Err(unclear_header_error(header));
    }
    Ok(header.index)
}

/// Whether a row has a single cell, or consists of captions and their values, such as "Exported:" followed by a date.
fn is_title(row: &SheetRow) -> bool {
    match row.cells.as_slice() {
        [(_, Value::Text(caption)), (_, Value::Text(_))] => caption.trim_end().ends_with(':'),
        [_] | [_, _] => true,
        _ => has_captions(row),
    }
}

fn has_captions(row: &SheetRow) -> bool {
    let has_colon =
        |value: &Value| matches!(value, Value::Text(text) if text.trim_end().ends_with(':'));
    is_caption_row(row.cells.iter().map(|(_, value)| has_colon(value)))
}

fn unclear_header_error(candidate: &SheetRow) -> DataError {
    DataError::Unsupported(format!(
        "row {} of the sheet does not look like a header with a name for each column. Specify the number of rows \
         above the header with --lines-above or the setting `lines_above` (0 if the header is the first row)",
        u64::from(candidate.index) + 1
    ))
}
