//! Notes on cells that do not match their column's type, shown with a query's result or compile error.

use std::collections::BTreeSet;

use tributary_data::DataError;
use tributary_data::source::{Number, Row, Table};
use tributary_job::query::{Column, QuerySpec};
use tributary_profile::rules::words::parse_limit;
use tributary_profile::wording::missing_option;
use tributary_sql::{Kind, Refusal};
use tributary_value::calendar::Moment;

use super::columns::Described;
use super::files::Tables;
use super::table::{AgencyCounts, AgencyTable, column_label};

/// Maximum characters of a cell that a note quotes.
const MAX_QUOTED_CHARS: usize = 40;

/// Counts of a column's cells that are valid numbers or dates, and of invalid cells.
#[derive(Default)]
struct CellCounts {
    numbers: u64,
    invalid: u64,
    /// The first invalid cell and its location.
    first_invalid: Option<(String, String)>,
}

impl CellCounts {
    /// Counts a column's cells at all agencies. The cells are parsed as dates if `are_dates` is set, and otherwise as
    /// numbers.
    fn count(tables: &Tables, column: &str, are_dates: bool) -> Result<Self, DataError> {
        let (mut cells, mut row, mut scratch) = (Self::default(), Row::default(), Vec::new());
        for agency in &tables.agencies {
            let mut table = agency.open()?;
            table.select(&[column.to_owned()])?;
            let zone = table.zone();
            while table.next(&mut row)? {
                let cell = if are_dates { zone.cell_seconds(row.cell(0)) } else { row.number(0) };
                match cell {
                    Number::Missing => {}
                    Number::Finite(_) => cells.numbers += 1,
                    Number::Invalid => {
                        cells.invalid += 1;
                        cells.first_invalid.get_or_insert_with(|| {
                            let text = String::from_utf8_lossy(row.cell(0).text(&mut scratch));
                            let text = text.chars().take(MAX_QUOTED_CHARS).collect();
                            (text, format_location(agency, row.line()))
                        });
                    }
                }
            }
        }
        Ok(cells)
    }
}

/// Returns the remedy for a cell that cannot be parsed. A limit such as `90+` is a value, which no advice may remove.
fn advise(column: &str, cell: &str) -> String {
    if parse_limit(cell).is_some() {
        "To read it as a number, set number.coded on a card beside the table".to_owned()
    } else {
        format!("If it marks a missing value, use {}", missing_option(column, [cell]))
    }
}

/// Formats the location of a line in an agency's file.
fn format_location(agency: &AgencyTable, line: u64) -> String {
    format!("{}: {}, line {line}", agency.agency, agency.path().display())
}

/// Returns the message of a query's compile error, with hints where a column's type may differ from what the user
/// expects.
pub(super) fn explain_refusal(refusal: &Refusal, tables: &Tables, described: &Described) -> String {
    let mut text = refusal.to_string();
    for (name, kind) in described.columns.sql_schema().columns() {
        if !refusal.problem.contains(name.as_str()) {
            continue;
        }
        if let Kind::Number { min, max, .. } = kind
            && [min, max].iter().all(|end| Moment::parse_date(&end.to_string()).is_some())
        {
            text += "\n  if its numbers are dates, use --date YYYYMMDD";
        }
        let Kind::Text { values, .. } = kind else { continue };
        let remarks = tables.agencies.iter().flat_map(|agency| &agency.remarks);
        let label = column_label(name);
        let remarks = remarks.filter(|remark| remark.contains(&label));
        remarks.for_each(|remark| text += &format!("\n  {remark}"));
        let notes = described.proposal_notes.iter().filter(|note| note.column == *name);
        notes.for_each(|note| text += &format!("\n  {note}"));
        if values.as_ref().is_some_and(Vec::is_empty) {
            text += &format!("\n  no agency has a value in column {name}");
            continue;
        }
        let Ok(CellCounts {
            numbers,
            invalid: invalid_count,
            first_invalid: Some((cell, location)),
        }) = CellCounts::count(tables, name, false)
        else {
            continue;
        };
        text += &if numbers > invalid_count {
            format!(
                "\n  {numbers} cells of {name} are numbers and {invalid_count} are not, the first of them {cell:?} \
                 ({location}). {}",
                advise(name, &cell)
            )
        } else {
            format!("\n  the first cell of {name} that is not a number is {cell:?} ({location})")
        };
    }
    text
}

/// Returns notes on the rows of the agencies' tables that a query excludes, and on their cells that it treats as
/// missing because they are invalid.
pub(super) fn omission_notes(
    spec: &QuerySpec,
    tables: &Tables,
    counts: &[AgencyCounts],
) -> Vec<String> {
    let mut notes = Vec::new();
    let unidentified = tables.agencies.iter().zip(counts).filter_map(|(agency, counts)| {
        let (rows, line) = counts.unidentified?;
        Some((rows, format_location(agency, line)))
    });
    let unidentified: Vec<(u64, String)> = unidentified.collect();
    if let (Some(person), Some((_, first))) = (&spec.person, unidentified.first()) {
        let rows: u64 = unidentified.iter().map(|(rows, _)| rows).sum();
        notes.push(format!(
            "{rows} rows are excluded: {} does not identify their person. The first is at {first}",
            person.column
        ));
    }
    for (agency, counts) in tables.agencies.iter().zip(counts) {
        if let Some((rows, line)) = counts.blank {
            let first = format_location(agency, line);
            notes.push(format!(
                "{rows} rows without any value are excluded, the first of them at {first}"
            ));
        }
    }
    if counts.iter().all(|counts| counts.sums.bad_numbers == 0) {
        return notes;
    }
    let typed_columns = spec.stored_columns().filter_map(|(name, column)| match column {
        Column::Number { .. } => Some((name, false)),
        Column::Time { column, .. } => Some((column, true)),
        Column::Text { .. } => None,
    });
    for (name, are_dates) in typed_columns.collect::<BTreeSet<_>>() {
        let cells = CellCounts::count(tables, name, are_dates);
        if let Ok(CellCounts {
            invalid: invalid_count,
            first_invalid: Some((cell, location)),
            ..
        }) = cells
        {
            let what = if are_dates { "dates" } else { "numbers" };
            notes.push(format!(
                "{invalid_count} cells of {name} are not {what} and count as missing, the first of them {cell:?} \
                 ({location}). {}", advise(name, &cell)
            ));
        }
    }
    notes
}
