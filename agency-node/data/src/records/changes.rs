//! Detects when a re-exported data file no longer matches the format that was stored at registration.
//!
//! The findings are derived from private data without noise. They therefore go only to the node's operator, and never
//! change how a cell is read or whether a job runs.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::query::{Column, QuerySpec};
use tributary_job::spec::{DataSpec, FeatureSpec};

use super::Records;
use super::registration::stated::{covers, resolves};
use crate::DataError;
use crate::source::column_format::ColumnFormat;
use crate::source::survey::{Expectation, Findings, Notation, Setting, survey, survey_expecting};
use crate::source::{self, ColumnType, ColumnTypes, ReadOptions, Row, Table, column_key};

/// Approximate number of cells that a quick comparison ([`Extent::FirstRows`]) reads.
const QUICK_CELLS: u64 = 200_000;

/// Minimum and maximum number of rows that a quick comparison reads.
const QUICK_ROWS: (u64, u64) = (20, 10_000);

/// How much of a table is compared with its stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// Only the first rows. This comparison takes a fraction of a second.
    FirstRows,
    /// All rows.
    Full,
}

/// Differences between a table and its stored format, each as a phrase for the node's operator.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FormatChanges {
    /// Format changes, which are resolved by detecting and storing the format again.
    pub changed: Vec<String>,
    /// Individual rows or cells that do not match the format. They must be corrected in the data file.
    pub outliers: Vec<String>,
}

/// Columns that a job reads as numbers or dates.
pub(super) fn numeric_job_columns(spec: &DataSpec) -> Vec<String> {
    let is_number = |feature: &&FeatureSpec| feature.has_numeric_cells();
    let features = spec.features.iter().filter(is_number).flat_map(FeatureSpec::columns);
    let groups = spec.groups.iter().filter(|group| !group.edges.is_empty());
    let group_and_label_columns =
        groups.map(|group| group.column.clone()).chain(spec.label.numeric_columns().cloned());
    features
        .map(std::borrow::Cow::into_owned)
        .filter(|name| spec.date_part(name).is_none())
        .chain(group_and_label_columns)
        .chain(spec.dates.iter().cloned())
        .collect()
}

/// Returns the columns that a query reads as numbers or dates.
pub(super) fn numeric_query_columns(spec: &QuerySpec) -> Vec<String> {
    let numbers =
        spec.stored_columns().filter(|(_, column)| !matches!(column, Column::Text { .. }));
    numbers.map(|(name, column)| column.source(name).to_owned()).collect()
}

impl Records {
    /// Compares the table with its stored format. Returns no differences if the table cannot be opened, because every
    /// other operation already reports that error.
    pub fn format_changes(&self, extent: Extent) -> FormatChanges {
        if !self.has_inferred_formats() {
            return FormatChanges::default();
        }
        let options = ReadOptions { types: ColumnTypes::default(), ..self.read_options() };
        let Ok(table) = source::open(&self.path, options.clone()) else {
            return FormatChanges::default();
        };
        let width = table.names().map_or(1, |names| names.len().max(1)) as u64;
        let limit = match extent {
            Extent::FirstRows => (QUICK_CELLS / width).clamp(QUICK_ROWS.0, QUICK_ROWS.1),
            Extent::Full => u64::MAX,
        };
        let mut table = ReadableRows { table, limit, rows: 0, unreadable: 0 };
        let found = survey(&mut table, &self.mapping.missing()).unwrap_or_default();
        let mut changed = self.changed_columns(&found, |name| self.mapping.exposes(name));
        changed.extend(self.changed_folder(options));
        let outliers = found.outliers.iter().filter(|(name, _)| self.mapping.exposes(name));
        let mut outliers: Vec<_> =
            outliers.map(|(name, problem)| format!("{name}: {problem}")).collect();
        outliers.extend(found.structure.quotes.row_like_text.map(|line| {
            format!(
                "line {line}: all lines of a quoted field look like rows. They count as one row; if they are separate \
                 rows, correct the stray quotation marks around them"
            )
        }));
        let ReadableRows { rows, unreadable, .. } = table;
        // If most rows are unreadable, the file's format has changed. Otherwise the row account has them.
        if 2 * unreadable > rows {
            changed.push(format!(
                "{unreadable} of the {rows} rows examined cannot be read and are skipped"
            ));
        }
        FormatChanges { changed, outliers }
    }

    /// Returns a column whose ambiguous cells a model would probably misread, because other cells contradict the stored
    /// format. This check is for a new file that the operator names, and never for the records of a job.
    pub fn find_contradicted_column(&self, spec: &DataSpec) -> Option<String> {
        let inputs = self.input_keys(&numeric_job_columns(spec));
        if inputs.is_empty() || !self.has_inferred_formats() {
            return None;
        }
        let options = ReadOptions { types: ColumnTypes::default(), ..self.read_options() };
        let table = source::open(&self.path, options).ok()?;
        let mut table = ReadableRows { table, limit: u64::MAX, rows: 0, unreadable: 0 };
        let stored = self.mapping.declared_formats().into_iter();
        let columns = stored.map(|(key, (_, format))| (key, format)).collect();
        let trained = [Notation { decimal: Some('.'), columns }];
        let expected = Expectation { trained: &trained, isolates_rows: true, ..Default::default() };
        let is_input = |name: &str| inputs.contains(&column_key(name));
        let found =
            survey_expecting(&mut table, None, &self.mapping.missing(), &expected, &is_input);
        found
            .ok()?
            .ambiguous
            .into_iter()
            .find(|found| found.is_unexpected)
            .map(|found| found.column)
    }

    /// Describes the first column in which one file of a table in parts has another decimal mark. New parts often come
    /// last, so all rows are read.
    pub(super) fn find_misread_part(&self) -> Option<String> {
        if source::part_files(&self.path, &self.read_options()).is_empty() {
            return None;
        }
        let outliers = self.format_changes(Extent::Full).outliers;
        outliers.into_iter().find(|remark| remark.ends_with(Findings::PARTS_DIFFER))
    }

    /// Returns the first problem in a Parquet folder, such as an unreadable file, or a column whose name was stored at
    /// registration but that most rows no longer have.
    fn changed_folder(&self, options: ReadOptions) -> Option<String> {
        // A folder without files is a table without rows, whatever its format.
        if !self.path.is_dir() || source::parquet_parts(&self.path).is_empty() {
            return None;
        }
        let mut stored = options.folder_columns.clone().unwrap_or_default();
        stored.retain(|name| source::list_of_field(name).is_none());
        let strict = ReadOptions { is_registered: false, folder_columns: None, ..options };
        let problem = source::open(&self.path, strict).and_then(|mut table| table.select(&stored));
        // If the mapping declares the folder's columns, it may name columns that most files lack.
        let is_declared = |error: &DataError| {
            self.mapping.declares_folder_columns()
                && matches!(error, DataError::PartLacksColumn { .. })
        };
        problem.err().filter(|error| !is_declared(error)).map(|error| error.to_string())
    }

    /// Returns the [`column_key`] of every source column from which these job columns are derived.
    pub(super) fn input_keys(&self, columns: &[String]) -> BTreeSet<String> {
        let inputs = columns.iter().flat_map(|column| self.mapping.inputs(column));
        inputs.map(|column| column_key(&column)).collect()
    }

    /// Describes each column selected by `is_selected` whose cells no longer match the stored format.
    pub(super) fn changed_columns(
        &self,
        found: &Findings,
        is_selected: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let stored: BTreeMap<_, _> = self.mapping.declared_formats();
        let stored = |name: &str| stored.get(&column_key(name)).map(|(_, format)| format);
        let is_undeclared = |name: &str| stored(name).is_none() && self.mapping.infers_formats();
        // Every column has the format that is stated for the whole file, so that says nothing about its cells.
        let of_file = |name: &str| {
            stored(name).filter(|format| {
                **format != ColumnFormat::default() && *format == self.mapping.stated_format()
            })
        };
        let has_full_years = |name: &str| {
            let pattern = stored(name)
                .filter(|_| of_file(name).is_none())
                .and_then(|format| format.date.as_deref());
            pattern.is_some_and(|pattern| pattern.contains("YYYY") && pattern.contains(['/', '-']))
        };
        let mut changed = Vec::new();
        for (name, kind) in found.types.iter().filter(|(name, _)| is_selected(name)) {
            let had_dates = has_full_years(name)
                || (is_undeclared(name)
                    && self.mapping.column_type(name) == Some(ColumnType::Dates));
            let has_numbers = matches!(kind, ColumnType::Whole | ColumnType::Numbers);
            // `found.typed` lists the columns whose type comes from the file's schema instead of their cells.
            if had_dates && has_numbers && !found.typed.contains(name) {
                changed.push(format!(
                    "{name}: the cells were dates at registration, and are now numbers"
                ));
            }
        }
        for ambiguity in found.ambiguous.iter().filter(|ambiguity| is_selected(&ambiguity.column)) {
            // Two-digit years count as a change only if a type was stored for the column at registration.
            let is_change = match ambiguity.setting {
                Setting::Decimal | Setting::Date | Setting::BooleanLetters => true,
                Setting::FirstYear => self.mapping.column_type(&ambiguity.column).is_some(),
                Setting::Type => false,
            };
            let lost_century =
                ambiguity.setting == Setting::FirstYear && has_full_years(&ambiguity.column);
            let is_open = of_file(&ambiguity.column)
                .map_or(is_undeclared(&ambiguity.column), |stated| {
                    ambiguity.setting != Setting::FirstYear && !resolves(stated, ambiguity)
                });
            if (is_change && is_open) || lost_century {
                changed.push(format!("{}: {}", ambiguity.column, ambiguity.problem));
            }
        }
        for (name, inferred) in found.column_formats.iter().filter(|(name, _)| is_selected(name)) {
            let is_implied_by_type =
                found.optional.contains(name) && self.mapping.column_type(name).is_some();
            let differs = stored(name)
                .map_or(is_undeclared(name), |stored| contradicts(inferred, stored))
                || of_file(name).is_some_and(|stated| {
                    self.mapping.infers_formats() && !covers(stated, inferred)
                });
            if differs && !is_implied_by_type {
                changed.push(format!(
                    "{name}: the cells now imply the setting {}",
                    describe(inferred)
                ));
            }
        }
        for (name, mark) in found.decimals.iter().filter(|(name, _)| is_selected(name)) {
            let has_comma = stored(name).is_some_and(|stored| stored.decimal == Some(','));
            if *mark == '.' && has_comma && !found.column_formats.contains_key(name) {
                changed.push(format!("{name}: the cells now imply the setting decimal = \".\""));
            }
        }
        changed
    }
}

/// Whether an inferred format contradicts a stored one. `DD/MM/YYYY hh:mm` and `D/M/YYYY` agree.
pub(super) fn contradicts(inferred: &ColumnFormat, stored: &ColumnFormat) -> bool {
    // A date pattern is compared by its first field (day, month or year) and its separator.
    let order =
        |pattern: &str| (pattern.chars().next(), pattern.chars().find(|c| !c.is_alphabetic()));
    let dates = inferred.date.as_deref().zip(stored.date.as_deref());
    let marks = inferred.decimal.zip(stored.decimal);
    dates.is_some_and(|(a, b)| order(a) != order(b)) || marks.is_some_and(|(a, b)| a != b)
}

/// Renders a column format as the line of a mapping that declares it. With the mapping line `truth = true`, the cells
/// `t` and `f` are read as booleans.
fn describe(format: &ColumnFormat) -> String {
    match (format.decimal, &format.date) {
        (Some(mark), _) => format!("decimal = \"{mark}\""),
        (_, Some(pattern)) => format!("date = {pattern:?}"),
        _ => "truth = true".to_owned(),
    }
}

/// The first rows of a table, without those that cannot be read.
struct ReadableRows {
    table: Box<dyn Table>,
    /// The maximum number of rows to examine.
    limit: u64,
    /// The number of rows examined so far, including the unreadable ones.
    rows: u64,
    unreadable: u64,
}

impl Table for ReadableRows {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.table.as_ref())
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        while self.rows < self.limit && self.table.next(row)? {
            self.rows += 1;
            if row.defect().is_none() {
                return Ok(true);
            }
            self.unreadable += 1;
        }
        Ok(false)
    }

    fn next_texts(
        &mut self,
        found: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        let is_valid_row =
            if self.rows < self.limit { self.table.next_texts(found)? } else { None };
        self.rows += u64::from(is_valid_row.is_some());
        self.unreadable += u64::from(is_valid_row == Some(false));
        Ok(is_valid_row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Source;

    /// Registers a file with the content `before`, overwrites it with `after`, and returns the detected changes.
    fn changes(file: &str, before: &str, after: &str) -> FormatChanges {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(file);
        std::fs::write(&path, before).unwrap();
        let stored = Records::new(path.clone(), Source::File, None).unwrap().register().unwrap();
        let records = Records::new(path.clone(), Source::File, Some(&stored.stored)).unwrap();
        assert_eq!(records.format_changes(Extent::Full).changed, [""; 0], "{before}");
        std::fs::write(&path, after).unwrap();
        let found = records.format_changes(Extent::Full);
        assert_eq!(records.format_changes(Extent::FirstRows), found);
        found
    }

    #[test]
    fn a_format_for_the_whole_file_hides_no_change_and_invents_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        let open = |mapping: &str| Records::new(path.clone(), Source::File, Some(mapping)).unwrap();
        std::fs::write(&path, "x;day\n1;3/4/2024\n2;5/6/2024\n").unwrap();
        let stated = "[file]\ndate = 'DD/MM/YYYY'\n";
        let records = open(&(stated.to_owned() + &open(stated).register().unwrap().stored));
        assert_eq!(records.format_changes(Extent::Full).changed, [""; 0]);
        std::fs::write(&path, "x;day\n1,5;31/1/2024\n2,5;30/1/2024\n").unwrap();
        assert_eq!(
            records.format_changes(Extent::Full).changed,
            ["x: the cells now imply the setting decimal = \",\""]
        );
    }

    #[test]
    fn an_export_in_another_format_is_reported() {
        for (before, after, expected) in [
            (
                "x;y\n1.5;1\n2.5;1\n",
                "x;y\n1,5;1\n2,5;1\n",
                "x: the cells now imply the setting decimal = \",\"",
            ),
            (
                "x;y\n1,5;1\n2,5;1\n",
                "x;y\n1.5;1\n2.5;1\n",
                "x: the cells now imply the setting decimal = \".\"",
            ),
            (
                "x;y\n523;1\n",
                "x;y\n523;1\n1.234;2\n",
                "x: the separator in 1,234 or 1.234 may be a thousands",
            ),
            (
                "x,y\n2024-03-01,1\n",
                "x,y\n3/1/2024,1\n",
                "x: the dates do not show whether the day",
            ),
            ("x,y\n2024-03-01,1\n", "x,y\n3/1/24,1\n", "x: two-digit years"),
            (
                "x\n13/1/2024\n14/1/2024\n",
                "x\n1/13/2024\n1/14/2024\n",
                "imply the setting date = \"M/D/YYYY\"",
            ),
            ("x\n1/13/2024\n1/14/2024\n", "x\n1/13/24\n1/14/24\n", "x: two-digit years"),
            // 45304 is Excel's serial number for 13 January 2024.
            ("x\n1/13/2024\n1/14/2024\n", "x\n45304\n45305\n", "x: the cells were dates"),
            ("x\n2024-01-13\n", "x\n45304\n45305\n", "x: the cells were dates"),
            (
                "x,y\n1,1\n0,1\n",
                "x,y\nt,1\nt,1\n",
                "x: the cells now imply the setting truth = true",
            ),
            ("\"x\",\"y\"\n\"a\",1\n", "x,y\na,1\n", "1 of the 1 rows examined cannot be read"),
        ] {
            let found = changes("t.csv", before, after).changed;
            assert!(matches!(&found[..], [one] if one.contains(expected)), "{after}: {found:?}");
        }
        let found = changes("t.jsonl", "{\"x\": \"2024-03-01\"}\n", "{\"x\": \"3/1/2024\"}\n");
        assert_eq!(found.changed.len(), 1, "{found:?}");
    }

    #[test]
    fn rows_between_two_stray_quotes_are_reported() {
        let found = changes("t.csv", "x,note\n1,ok\n", "x,note\n1,\"5 mm\n2,ok\n3,6\"\n4,ok\n");
        assert!(found.outliers[0].starts_with("line 2: all lines of a quoted field"), "{found:?}");
        let letter = "x,note\n1,\"Dear all,\nthank you\nJoe\"\n";
        assert_eq!(changes("t.csv", "x,note\n1,ok\n", letter), FormatChanges::default());
    }

    #[test]
    fn single_deviating_cell_is_an_outlier_not_a_format_change() {
        let before = format!("x,y\n{}", "0.912,1\n1.234,1\n".repeat(50));
        let found = changes("t.csv", &before, &format!("{before}\"1,5\",1\n"));
        assert_eq!(found.changed, [""; 0]);
        assert!(found.outliers[0].starts_with("x: 1 of 101 cells have a comma"), "{found:?}");
    }
}
