//! A *survey* examines every cell of a table once and proposes the formats of its columns.
//!
//! A survey runs when a dataset is registered, when a data file is checked for format changes, and when a local command
//! opens a table. A node never runs one to read data for a job. A survey always counts all cells, so that the inferred
//! formats do not depend on the order of the rows.

mod classes;
mod column_stats;
mod findings;
mod inference;
mod notation;
mod settling;

#[cfg(test)]
mod tests;

use std::collections::HashMap;

use tributary_value::number::MAX_EXACT_INTEGER;

use self::classes::Counts;
use self::column_stats::ColumnStats;
pub use self::column_stats::is_placeholder;
pub use self::findings::{Ambiguity, Findings, Setting};
use self::inference::{FileEvidence, is_format_sensitive, own_decimal_mark};
pub use self::notation::Notation;
pub use self::settling::Expectation;
use crate::error::DataError;
use crate::reader::decode::looks_like_dos;
use crate::row::{Cell, Row};
use crate::{LINES_PER_PART, Notes, Table};

/// Maximum number of keys (field names) that are tracked in a file format without fixed columns. Some programs use data
/// values as JSON keys, so the number of keys can grow with the number of rows.
pub const MAX_KEYS: usize = 10_000;

/// Selects all usable columns, skipping those with a duplicate name or an unsupported type.
///
/// # Errors
/// The last column's error, if there are columns and none is usable.
pub fn select_all(table: &mut dyn Table, names: Vec<String>) -> Result<Vec<String>, DataError> {
    if table.select(&names).is_ok() {
        return Ok(names);
    }
    let (mut usable, mut problem) = (Vec::new(), None);
    for name in names {
        match table.select(std::slice::from_ref(&name)) {
            Ok(()) => usable.push(name),
            Err(error) => problem = Some(error),
        }
    }
    match problem.filter(|_| usable.is_empty()) {
        Some(problem) => Err(problem),
        None => table.select(&usable).map(|()| usable),
    }
}

/// Surveys the whole table. `missing` are the missing-value codes.
///
/// # Errors
/// If reading fails or a row is defective. An invalid JSON line is not an error here; strict reading reports it.
pub fn survey(table: &mut dyn Table, missing: &[String]) -> Result<Findings, DataError> {
    survey_expecting(table, None, missing, &Expectation::default(), &|_| false)
}

/// Like [`survey`], but settles the columns that `is_settled` selects by what is `expected`. With `names`, only those columns
/// are read, so others cannot help to infer their formats.
pub fn survey_expecting(
    table: &mut dyn Table,
    names: Option<Vec<String>>,
    missing: &[String],
    expected: &Expectation<'_>,
    is_settled: &dyn Fn(&str) -> bool,
) -> Result<Findings, DataError> {
    let Some(names) = names.or_else(|| table.names()) else {
        return survey_keys(table, missing, expected, is_settled);
    };
    let mut survey = ColumnSurvey::new(select_all(table, names)?);
    let mut row = Row::default();
    while table.next(&mut row)? {
        survey.add(&row, missing)?;
    }
    Ok(survey.finish_expecting(table.notes(), expected, is_settled))
}

/// An incremental survey, for callers that are reading the rows anyway.
#[derive(Debug)]
pub struct ColumnSurvey {
    names: Vec<String>,
    columns: Vec<ColumnStats>,
    /// For each column, whether it has an integer too large for an f64 to represent exactly.
    long_numbers: Vec<bool>,
    rows: u64,
    /// The number of rows with text that is not UTF-8, and the line of the first.
    non_utf8_rows: Option<(u64, u64)>,
    /// Whether the text that is not UTF-8 seems to use an MS-DOS code page.
    is_dos_text: bool,
    /// The number of the latest row's file in a table in parts, and otherwise 0.
    part: u64,
}

impl ColumnSurvey {
    /// Starts a survey of a table in which these columns are selected.
    pub fn new(names: Vec<String>) -> Self {
        let (columns, long_numbers) =
            (vec![ColumnStats::default(); names.len()], vec![false; names.len()]);
        Self {
            names,
            columns,
            long_numbers,
            rows: 0,
            non_utf8_rows: None,
            is_dos_text: false,
            part: 0,
        }
    }

    /// Adds a row.
    ///
    /// # Errors
    /// If the row is defective.
    pub fn add(&mut self, row: &Row, missing: &[String]) -> Result<(), DataError> {
        let Self { columns, long_numbers, rows, non_utf8_rows, is_dos_text, part, .. } = self;
        if let Some(defect) = row.defect() {
            return Err(DataError::from_defect(defect, row.line()));
        }
        *rows += 1;
        if *part != row.line() / LINES_PER_PART {
            *part = row.line() / LINES_PER_PART;
            columns.iter_mut().for_each(|stats| stats.parts.push(Counts::default()));
        }
        if !row.is_utf8() {
            non_utf8_rows.get_or_insert((0, row.line())).0 += 1;
            let has_dos = |at| matches!(row.cell(at), Cell::Text(text) if looks_like_dos(text));
            *is_dos_text = *is_dos_text || (0..row.len()).any(has_dos);
        }
        for (at, (stats, is_long)) in columns.iter_mut().zip(long_numbers).enumerate() {
            match (row.cell(at), row.number_override(at)) {
                (Cell::Missing, _) => {}
                (Cell::Text(text), None) => stats.add(text, missing),
                (Cell::Integer(number), _) => {
                    *is_long |= number.unsigned_abs() >= MAX_EXACT_INTEGER as u64;
                    stats.add_typed(Some(number));
                }
                _ => stats.add_typed(None),
            }
        }
        Ok(())
    }

    /// Whether the decimal mark of any column that `is_selected` selects depends on columns outside of this survey.
    pub fn needs_other_columns(&self, is_selected: impl Fn(&str) -> bool) -> bool {
        let mut selected =
            self.columns.iter().zip(&self.names).filter(|(_, name)| is_selected(name));
        selected.any(|(ColumnStats { counts, .. }, _)| {
            counts.ambiguous_numbers() > 0 && own_decimal_mark(counts).is_none()
        })
    }

    /// Derives the findings from all rows and the table's notes.
    pub fn finish(self, notes: Notes) -> Findings {
        self.finish_expecting(notes, &Expectation::default(), &|_| false)
    }

    fn finish_expecting(
        self,
        notes: Notes,
        expected: &Expectation<'_>,
        is_settled: &dyn Fn(&str) -> bool,
    ) -> Findings {
        let Self { names, columns, long_numbers, rows, non_utf8_rows, is_dos_text, .. } = self;
        let long_number_columns = names.iter().zip(long_numbers).filter(|(_, is_long)| *is_long);
        let long_numbers = long_number_columns.map(|(name, _)| name.clone()).collect();
        let Notes { dialect, mut structure, misread_multiline_rows, types, instants, .. } = notes;
        let semicolons = dialect.is_some_and(|dialect| dialect.delimiter == Some(b';'));
        let mut findings = conclude((&names, &columns), semicolons, expected, is_settled);
        findings.instants.extend(instants);
        // Types from the schema override inferred ones.
        findings.typed = types.keys().cloned().collect();
        findings.types.extend(types);
        structure.columns.iter_mut().for_each(|all| all.retain(|name| names.contains(name)));
        let rows = Some(rows);
        Findings {
            dialect,
            structure,
            long_numbers,
            misread_multiline_rows,
            rows,
            non_utf8_rows,
            is_dos_text,
            ..findings
        }
    }
}

/// Like [`survey`], for a format without fixed columns.
fn survey_keys(
    table: &mut dyn Table,
    missing: &[String],
    expected: &Expectation<'_>,
    is_settled: &dyn Fn(&str) -> bool,
) -> Result<Findings, DataError> {
    let (mut keys, mut rows) = (KeySurvey::default(), Some(0));
    while let Some(is_valid_row) =
        table.next_texts(&mut |name, text| keys.add(name, text, missing))?
    {
        rows = rows.filter(|_| is_valid_row).map(|rows| rows + 1);
        keys.row += 1;
    }
    Ok(Findings {
        rows: rows.filter(|rows| *rows > 0),
        structure: table.notes().structure,
        has_untracked_columns: keys.has_untracked_columns,
        ..conclude((&keys.names, &keys.columns), false, expected, is_settled)
    })
}

/// Infers the formats of all columns, and settles the selected ones. `semicolons` is true if they delimit the cells.
fn conclude(
    (names, columns): (&[String], &[ColumnStats]),
    semicolons: bool,
    expected: &Expectation<'_>,
    is_settled: &dyn Fn(&str) -> bool,
) -> Findings {
    let file = FileEvidence::new(columns.iter().map(|stats| &stats.counts), semicolons);
    let mut findings = Findings::from_columns(columns, names, file);
    findings.settle(names.iter().zip(columns).filter(|(name, _)| is_settled(name)), file, expected);
    findings
}

/// The survey of a table without fixed columns.
#[derive(Default)]
struct KeySurvey {
    names: Vec<String>,
    columns: Vec<ColumnStats>,
    /// For each name, its position in `columns` and the last row that had it.
    positions: HashMap<String, (usize, u64)>,
    /// Index of the current row.
    row: u64,
    /// Whether a key beyond the first `MAX_KEYS` has a cell that is parsed differently depending on the column's
    /// format.
    has_untracked_columns: bool,
}

impl KeySurvey {
    fn add(&mut self, name: &str, text: &[u8], missing: &[String]) {
        let is_full = self.names.len() >= MAX_KEYS;
        let at = match self.positions.get_mut(name) {
            // A key that is repeated within a row counts only once, which bounds the influence of a single row.
            Some((_, row)) if *row == self.row => return,
            Some((at, row)) => {
                *row = self.row;
                *at
            }
            None if is_full => {
                let mut stats = ColumnStats::default();
                stats.add(text, missing);
                self.has_untracked_columns |= is_format_sensitive(&stats.counts);
                return;
            }
            None => {
                self.positions.insert(name.to_owned(), (self.names.len(), self.row));
                self.names.push(name.to_owned());
                self.columns.push(ColumnStats::default());
                self.names.len() - 1
            }
        };
        if let Some(stats) = self.columns.get_mut(at) {
            stats.add(text, missing);
        }
    }
}
