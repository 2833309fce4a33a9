//! Streams a table row by row with every column as text, for copying into other files.
//!
//! It reads every format that nodes support, through the same readers, and writes CSV. It is independent of jobs and of
//! how rows are used.

use std::collections::{BTreeSet, HashSet};
use std::io::{self, BufRead};

use serde_json::{Map, Value};
use tributary_data::DataError;
use tributary_data::mapping::MappedTable;
use tributary_data::source::survey::select_all;
use tributary_data::source::{Cell, Defect, JsonLines, Number, Row, Table, column_key};

use crate::error::SimulationError;
use crate::tables::partition::UsedColumns;
use crate::tables::user_tables::LocalRecords;

/// The numbers of rows that a table's copy lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DroppedRows {
    /// The rows that do not pass the scenario's filter.
    pub(crate) filtered: u64,
    /// Totals, notes and headers.
    pub(crate) non_records: u64,
    /// A folder's unusable entries.
    pub(crate) unusable_files: u64,
}

impl std::ops::AddAssign for DroppedRows {
    fn add_assign(&mut self, other: Self) {
        self.filtered += other.filtered;
        self.non_records += other.non_records;
        self.unusable_files += other.unusable_files;
    }
}

/// A table that is read once, from the first row to the last.
pub struct TextTable<'a> {
    file: &'a LocalRecords,
    table: MappedTable<'a>,
    names: Vec<String>,
    /// Indices of the derived columns, which the mapping computes from other columns.
    derived: Vec<usize>,
    nested_fields: Vec<String>,
    row: Row,
}

impl<'a> TextTable<'a> {
    /// Opens a file and selects all columns: those in the file, and those that the mapping derives. Formatted numbers
    /// become plain numbers in the columns for which the file's mapping gives a number format.
    pub fn open(file: &'a LocalRecords) -> Result<Self, SimulationError> {
        let mut table = file.open().map_err(|e| file.explain_error(&e))?;
        let JsonFields { names, nested } = match table.names() {
            Some(names) => JsonFields { names: file.with_pixel_names(names), nested: Vec::new() },
            None => JsonFields::from_parts(file)?,
        };
        let mut names = select_all(table.as_mut(), names).map_err(|e| file.explain_error(&e))?;
        let is_new = |name: &&str| {
            names.iter().all(|existing| file.mapping().mapped_name(existing) != Some(*name))
        };
        let derived: Vec<String> =
            file.mapping().columns().filter(is_new).map(str::to_owned).collect();
        names.retain(|name| file.mapping().offers(name));
        names.extend(derived);
        Ok(Self { nested_fields: nested, ..Self::from_table(file, table, names)? })
    }

    /// Opens a file and selects its `used` columns. They may include the names of a folder's files, which a job may use
    /// as its key.
    pub(crate) fn open_for_copy(
        file: &'a LocalRecords,
        used: &UsedColumns,
    ) -> Result<Self, SimulationError> {
        let table = Self::open(file)?;
        let file_name = file.has_file_per_record().then_some(tributary_data::source::FILE_NAME);
        let names = table.names.iter().map(String::as_str).chain(file_name);
        Self::open_columns(file, &used.select(names))
    }

    /// Opens a file and selects only `columns`. An empty selection suffices for counting rows.
    pub fn open_columns(file: &'a LocalRecords, columns: &[&str]) -> Result<Self, SimulationError> {
        let table = file.open().map_err(|e| file.explain_error(&e))?;
        Self::from_table(file, table, columns.iter().map(|column| (*column).to_owned()).collect())
    }

    fn from_table(
        file: &'a LocalRecords,
        table: Box<dyn Table>,
        names: Vec<String>,
    ) -> Result<Self, SimulationError> {
        let mut table = file.apply_mapping(table);
        table.select(&names).map_err(|e| file.explain_error(&e))?;
        let derived = (0..names.len())
            .filter(|at| file.mapping().mapped_name(&names[*at]).is_some())
            .collect();
        Ok(Self { file, table, names, derived, nested_fields: Vec::new(), row: Row::default() })
    }

    /// Returns the fields of JSON lines that are no columns, because they hold only objects.
    pub fn nested_fields(&self) -> &[String] {
        &self.nested_fields
    }

    /// Returns the mapped table, for its time zone and cell types.
    pub fn table(&self) -> &dyn Table {
        &self.table
    }

    /// Returns the numbers of rows that were dropped so far.
    pub(crate) fn dropped_rows(&self) -> DroppedRows {
        let notes = self.table.notes();
        DroppedRows {
            filtered: notes.filtered,
            non_records: notes.non_record_count(),
            unusable_files: self.file.read_options().omitted_files.len() as u64,
        }
    }

    /// Returns the column names in order.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the index of a column.
    pub fn column_index(&self, column: &str) -> Result<usize, SimulationError> {
        let by_normalised_name =
            || self.names.iter().position(|n| column_key(n) == column_key(column));
        let found = self.names.iter().position(|name| name == column).or_else(by_normalised_name);
        found.ok_or_else(|| {
            // The column is missing. Ask the file's reader to select it, because the reader's error can suggest a
            // similar name.
            let selected =
                self.file.open().and_then(|mut table| table.select(&[column.to_owned()]));
            let missing = || DataError::MissingColumn { column: column.to_owned(), nearest: None };
            self.file.explain_error(&selected.err().unwrap_or_else(missing))
        })
    }

    /// Returns the next row, or `None` after the last. An unreadable row is an error. If the mapping has a time
    /// zone, timestamps with a UTC offset are converted to it.
    #[allow(clippy::should_implement_trait, reason = "a row borrows from the table")]
    pub fn next(&mut self) -> Result<Option<&Row>, SimulationError> {
        if !self.table.next(&mut self.row).map_err(|e| self.file.explain_error(&e))? {
            return Ok(None);
        }
        if self.file.mapping().has_time_zone() {
            // A copy of the table is read without the mapping, so it must hold the local times.
            let zone = self.table.zone();
            for at in 0..self.row.len() {
                if let Some(local) = zone.localised(self.row.untrimmed_text(at).trim_ascii()) {
                    self.row.set_text(at, local.as_bytes());
                }
            }
        }
        let line = self.row.line();
        let error = match self.row.defect() {
            None => match self.derived.iter().find(|at| self.row.cell(**at).is_invalid()) {
                None => return Ok(Some(&self.row)),
                // Report an invalid derived cell now, because in the CSV copy of this table it would be read as
                // missing.
                Some(at) if self.row.is_invalid_date(*at) => {
                    DataError::Date { line, column: self.names[*at].clone() }
                }
                Some(at) => DataError::Number { line, column: self.names[*at].clone() },
            },
            Some(Defect::Ragged { expected, found }) => DataError::Ragged { line, expected, found },
            Some(Defect::Malformed(problem) | Defect::File(problem)) => {
                DataError::Unreadable { line, problem }
            }
        };
        Err(self.file.explain_error(&error))
    }
}

/// The fields of a JSON lines file.
struct JsonFields {
    /// The fields that are columns.
    names: Vec<String>,
    /// The other fields.
    nested: Vec<String>,
}

impl JsonFields {
    /// Returns the fields of all files of a table.
    fn from_parts(file: &LocalRecords) -> Result<Self, SimulationError> {
        let (mut names, mut known, mut nested) = (Vec::new(), HashSet::new(), BTreeSet::new());
        for part in file.file_contents() {
            let part = part.map_err(|e| file.explain_error(&e))?;
            let fields = json_lines_columns(part).map_err(SimulationError::io(file.path()))?;
            names.extend(fields.names.into_iter().filter(|name| known.insert(name.clone())));
            nested.extend(fields.nested);
        }
        let nested = nested.into_iter().filter(|name| !known.contains(name)).collect();
        Ok(Self { names, nested })
    }
}

/// Returns the fields of a JSON lines file in order of first appearance. Malformed lines are reported later, when they
/// are read.
fn json_lines_columns(file: impl BufRead) -> io::Result<JsonFields> {
    let mut lines = JsonLines::new(file);
    let (mut names, mut known, mut nested) = (Vec::new(), HashSet::new(), BTreeSet::new());
    while let Some(line) = lines.next_record()? {
        let Ok(object) = serde_json::from_slice::<Map<String, Value>>(line) else { continue };
        for (name, cell) in object {
            if cell.is_object() {
                nested.insert(name);
            } else if known.insert(name.clone()) {
                names.push(name);
            }
        }
    }
    let nested = nested.into_iter().filter(|name| !known.contains(name)).collect();
    Ok(JsonFields { names, nested })
}

/// Returns a row's cells as text, including surrounding white space. Formatted numbers become plain numbers, and a list
/// becomes its JSON text.
pub fn cells(row: &Row) -> Vec<Vec<u8>> {
    (0..row.len()).map(|at| cell(row, at)).collect()
}

/// Returns one of [`cells`].
pub(crate) fn cell(row: &Row, at: usize) -> Vec<u8> {
    let mut scratch = Vec::new();
    match (row.number_override(at), row.cell(at)) {
        (Some(Number::Missing), _) => Vec::new(),
        (Some(Number::Finite(number)), _) => Cell::Real(number).text(&mut scratch).to_owned(),
        (_, Cell::Text(_)) => row.untrimmed_text(at).to_owned(),
        _ => row.codes_text(at, &mut scratch).to_owned(),
    }
}

/// Adds cells as a line of CSV.
pub fn add_line<C: AsRef<[u8]>>(cells: impl IntoIterator<Item = C>, out: &mut Vec<u8>) {
    let mut line = csv::WriterBuilder::new().buffer_capacity(256).from_writer(out);
    // Writing one record to memory cannot fail. Dropping the writer flushes it.
    let _ = line.write_record(cells);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::user_tables::{NumberColumns, TableFormat};

    fn copy_as_csv(text: &str) -> Result<String, SimulationError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("table.csv");
        std::fs::write(&path, text).unwrap();
        let file = LocalRecords::plain(&path);
        let mut reader = TextTable::open(&file)?;
        let mut out = Vec::new();
        add_line(reader.names(), &mut out);
        while let Some(row) = reader.next()? {
            add_line(cells(row), &mut out);
        }
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn copying_preserves_cell_text() {
        let text = "a,\"b, c\",d\n1,\"x, \"\"y\"\"\", z \n,\"two\nlines\",0.10\n";
        assert_eq!(copy_as_csv(text).unwrap(), text);
        assert_eq!(copy_as_csv(&copy_as_csv(text).unwrap()).unwrap(), text);
        assert_eq!(copy_as_csv("a;b\n1,5;2\n").unwrap(), "a,b\n\"1,5\",2\n");
    }

    #[test]
    fn a_copy_holds_timestamps_in_the_declared_time_zone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("table.csv");
        std::fs::write(&path, "at,day\n2021-03-01T02:30:00Z,2021-03-01\n").unwrap();
        let format: TableFormat = toml::from_str("timezone = \"-05:00\"").unwrap();
        let file = format.detect_file_format(&path, &NumberColumns::every()).unwrap();
        let row = TextTable::open(&file).unwrap().next().unwrap().map(cells).unwrap();
        assert_eq!(row, ["2021-02-28T21:30:00", "2021-03-01"].map(str::as_bytes));
    }

    #[test]
    fn json_lines_have_the_columns_of_all_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("table.jsonl");
        let text = "{\"b\": 1, \"a\": \"x\"}\n{\"a\": \"y\", \"c\": 0.5, \"more\": {\"d\": 1}}\n";
        std::fs::write(&path, text).unwrap();
        let file = LocalRecords::plain(&path);
        let mut reader = TextTable::open(&file).unwrap();
        let mut names = reader.names().to_vec();
        let row = reader.next().unwrap().map(cells).unwrap();
        let at = |name: &str| names.iter().position(|existing| existing == name).unwrap();
        assert_eq!(
            (&row[at("b")], &row[at("a")], &row[at("c")]),
            (&b"1".to_vec(), &b"x".to_vec(), &vec![])
        );
        names.sort();
        assert_eq!(names, ["a", "b", "c"]);
    }

    #[test]
    fn read_errors_name_the_file_and_line() {
        for (text, expected) in [
            ("a,b\n1,2\n1\n", "line 3: the row has 1 cell, but the header has 2"),
            ("", "the table is empty"),
        ] {
            let error = copy_as_csv(text).unwrap_err().to_string();
            assert!(error.contains("table.csv") && error.contains(expected), "{error}");
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("table.csv");
        std::fs::write(&path, "Größe,b\n1,2\n3,4\n").unwrap();
        let file = LocalRecords::plain(&path);
        let reader = TextTable::open(&file).unwrap();
        assert_eq!(
            (reader.column_index("b").unwrap(), reader.column_index("GRÖßE").unwrap()),
            (1, 0)
        );
        assert!(reader.column_index("c").unwrap_err().to_string().contains("no column \"c\""));
        let mut counted = TextTable::open_columns(&file, &[]).unwrap();
        let mut rows = 0;
        while counted.next().unwrap().is_some() {
            rows += 1;
        }
        assert_eq!(rows, 2);
    }
}
