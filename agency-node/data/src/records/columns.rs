//! The names and statistics of a registered dataset's columns, which help its owner write the dataset card. The
//! statistics must not be published.

use tributary_value::time_unit::seconds_in;

use super::Records;
use crate::DataError;
use crate::mapping::MappedTable;
use crate::source::{
    Format, LABEL, Number, PERSON, Row, Table as _, Timedeltas, column_key, timedelta_columns,
};

/// Statistics of a column, for the data's owner only.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ColumnContent {
    /// Whether any row has a value in the column.
    pub has_values: bool,
    /// The smallest and the largest number, if there are numbers.
    pub range: Option<(f64, f64)>,
    /// Number of non-missing cells.
    pub cells: u64,
    /// Number of cells that parse as numbers.
    pub numbers: u64,
    /// Number of cells that parse as dates.
    pub dates: u64,
}

impl Records {
    /// Returns the column names after the dataset's mapping is applied, without line breaks, or `None` if the format
    /// has no fixed columns (JSON lines).
    ///
    /// # Errors
    /// If the table cannot be opened.
    pub fn columns(&self) -> Result<Option<Vec<String>>, DataError> {
        let names = MappedTable::new(self.open()?, &self.mapping).names();
        Ok(names.map(|names| names.iter().map(|name| on_one_line(name)).collect()))
    }

    /// Returns the source columns from which a job's column is derived.
    pub fn source_columns(&self, column: &str) -> Vec<String> {
        self.mapping.inputs(column)
    }

    /// Whether the table has a column of time spans.
    pub fn has_timedeltas(&self) -> bool {
        !timedelta_columns(&self.files()).is_empty()
    }

    /// Returns a source of these job `columns` that holds time spans, if nothing says in which unit to read them.
    pub fn find_timedeltas_without_unit(&self, columns: &[String]) -> Option<String> {
        self.find_timedeltas(columns, |unit| unit.is_none())
    }

    /// Like [`Self::find_timedeltas_without_unit`], but also finds time spans that are read in another unit than days.
    pub fn find_timedeltas_in_other_unit(&self, columns: &[String]) -> Option<String> {
        self.find_timedeltas(columns, |unit| unit != seconds_in("days"))
    }

    fn find_timedeltas(
        &self,
        columns: &[String],
        is_wanted: fn(Option<u32>) -> bool,
    ) -> Option<String> {
        if self.mapping.timedeltas() == Some(Timedeltas::Stored) {
            return None;
        }
        let sources = columns.iter().flat_map(|column| self.source_columns(column));
        let keys = Vec::from_iter(sources.map(|name| column_key(&name)));
        let units = self.mapping.span_units();
        let is_found =
            |name: &String| keys.contains(&column_key(name)) && is_wanted(units.seconds_of(name));
        timedelta_columns(&self.files()).into_keys().find(is_found)
    }

    /// Whether the records are a folder's files, which have the column [`FILE_NAME`](crate::source::FILE_NAME).
    pub fn has_file_per_record(&self) -> bool {
        matches!(self.read_options().format, Format::Texts | Format::Images)
    }

    /// Whether `other`, another mapping of the same table, takes the identifiers in `column` unchanged from the same cells.
    pub fn reads_same_identifiers(&self, other: &Self, column: &str) -> bool {
        let origin = |records: &Self| {
            let part = records.read_options().part;
            let sources = records.source_columns(column);
            let is_from_pattern =
                sources.iter().any(|source| [LABEL, PERSON].contains(&source.trim()));
            let pattern = part
                .pattern
                .filter(|pattern| is_from_pattern && (pattern.has(LABEL) || pattern.has(PERSON)));
            (
                sources,
                part.sheet,
                part.member,
                part.layout,
                pattern.map(|pattern| pattern.without_ending().to_owned()),
            )
        };
        origin(self) == origin(other) && other.mapping.check_person(column).is_ok()
    }

    /// Scans the whole table and returns statistics of these columns. Unreadable rows are ignored.
    ///
    /// # Errors
    /// If the table cannot be read or lacks a column.
    pub fn column_contents(&self, columns: &[String]) -> Result<Vec<ColumnContent>, DataError> {
        let mut table = MappedTable::new(self.open()?, &self.mapping);
        table.select(columns).map_err(|e| e.with_file(&self.path))?;
        let (mut contents, mut row) =
            (vec![ColumnContent::default(); columns.len()], Row::default());
        let zone = table.zone();
        while table.next(&mut row).map_err(|e| e.with_file(&self.path))? {
            if row.defect().is_some() {
                continue;
            }
            for (at, column) in contents.iter_mut().enumerate() {
                let number = row.number(at);
                column.has_values |= number != Number::Missing || row.has_list(at);
                column.cells += u64::from(number != Number::Missing);
                column.numbers += u64::from(matches!(number, Number::Finite(_)));
                column.dates +=
                    u64::from(matches!(zone.cell_seconds(row.cell(at)), Number::Finite(_)));
                if let Number::Finite(number) = number {
                    let (min, max) = column.range.unwrap_or((number, number));
                    column.range = Some((min.min(number), max.max(number)));
                }
            }
        }
        Ok(contents)
    }
}

/// Replaces line breaks and tabs in a column name with spaces. A column can be selected by either the original or the
/// resulting name.
fn on_one_line(name: &str) -> String {
    if name.contains(['\n', '\r', '\t']) {
        name.split_whitespace().collect::<Vec<_>>().join(" ")
    } else {
        name.trim().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Source;

    fn records(file: &str, text: &str, mapping: Option<&str>) -> (tempfile::TempDir, Records) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(file);
        std::fs::write(&path, text).unwrap();
        let records = Records::new(path, Source::File, mapping).unwrap();
        (dir, records)
    }

    #[test]
    fn list_column_counts_as_having_values() {
        let (_dir, records) = records("t.jsonl", "{\"messages\": [{\"role\": \"user\"}]}\n", None);
        let contents = records.column_contents(&names(&["messages", "other"])).unwrap();
        assert_eq!((contents[0].has_values, contents[1].has_values), (true, false));
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn columns_have_mapped_names_and_report_their_ranges() {
        // The last row has only one cell, so it is unreadable and ignored.
        let table = "age ,sex\n31,f\n,m\nlots,f\n17,f\n1\n";
        let (_dir, plain) = records("t.csv", table, None);
        assert_eq!(plain.columns().unwrap(), Some(names(&["age", "sex"])));
        let contents = plain.column_contents(&names(&["age", "sex"])).unwrap();
        let expected = [(Some((17.0, 31.0)), 3, 2), (None, 4, 0)];
        let found = contents.iter().map(|content| (content.range, content.cells, content.numbers));
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert!(plain.column_contents(&names(&["ages"])).is_err());
        let mapping = "[columns.years]\nfrom = \"age\"\n";
        let (_dir, mapped) = records("t.csv", table, Some(mapping));
        assert!(mapped.columns().unwrap().unwrap().contains(&"years".to_owned()));
        let (_dir, multiline_header) = records("t.csv", "\"weight\n(kg)\",sex\n70,f\n", None);
        assert_eq!(multiline_header.columns().unwrap(), Some(names(&["weight (kg)", "sex"])));
        let contents = multiline_header.column_contents(&names(&["weight (kg)"])).unwrap();
        assert_eq!(contents[0].range, Some((70.0, 70.0)));
        let (_dir, with_dates) =
            records("t.csv", "day\n20240131\n31.1.2024\nMar  1 2024 12:00AM\n?\n", None);
        let contents = with_dates.column_contents(&names(&["day"])).unwrap();
        assert_eq!((contents[0].cells, contents[0].dates), (4, 3));

        let (_dir, lines) = records("t.jsonl", "{\"a\": 1}\n{\"a\": 2, \"b\": null}\n", None);
        assert_eq!(lines.columns().unwrap(), None);
        let contents = lines.column_contents(&names(&["a", "b", "c"])).unwrap();
        assert_eq!(
            contents.iter().map(|contents| contents.has_values).collect::<Vec<_>>(),
            [true, false, false]
        );
    }
}
