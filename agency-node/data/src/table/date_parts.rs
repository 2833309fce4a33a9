//! A table adapter that derives the parts of date columns that a job's features read, such as `month(admitted)`.
//!
//! Each part depends on one cell only, and no cell causes an error. Dates are parsed, and converted to the dataset's time
//! zone, exactly as in queries.

use tributary_job::spec::{DataSpec, DatePart};
use tributary_value::calendar::Moment;

use crate::error::DataError;
use crate::source::{Cell, Number, Row, Table, Zone};

/// A table that also has the date parts of a data specification as columns.
pub struct DatePartsTable<'a> {
    table: &'a mut dyn Table,
    spec: &'a DataSpec,
    zone: Zone,
    /// The selected date columns, in the order of `spec.dates`. Each lists the positions of its parts in a row.
    parts: Vec<Vec<(usize, DatePart)>>,
}

impl<'a> DatePartsTable<'a> {
    /// Wraps a table in which no columns are selected yet.
    pub fn new(table: &'a mut dyn Table, spec: &'a DataSpec) -> Self {
        Self { zone: table.zone(), table, spec, parts: Vec::new() }
    }
}

impl Table for DatePartsTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let spec = self.spec;
        let parts: Vec<_> =
            (0..).zip(columns).filter_map(|(at, name)| Some((at, spec.date_part(name)?))).collect();
        let parts_of = |date: &String| {
            let own = parts.iter().filter(|(_, (_, column))| column == date);
            own.map(|(at, (part, _))| (*at, *part)).collect()
        };
        self.parts = spec.dates.iter().map(parts_of).collect();
        let sources: Vec<String> =
            columns.iter().map(|name| spec.source_column(name).to_owned()).collect();
        self.table.select(&sources)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if !self.table.next(row)? {
            return Ok(false);
        }
        for parts in &self.parts {
            // Each of these positions holds a copy of the same date.
            let Some((first, _)) = parts.first() else { continue };
            let seconds = match row.number_override(*first) {
                Some(Number::Missing) => Number::Missing,
                _ => self.zone.cell_seconds(row.cell(*first)),
            };
            for (at, part) in parts {
                match seconds {
                    Number::Finite(seconds) => {
                        row.set_real(*at, part.extract(Moment::from_seconds(seconds as i64)));
                    }
                    Number::Missing => row.set_cell(*at, Cell::Missing),
                    Number::Invalid => row.set_invalid_date(*at),
                }
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::LabelSpec;

    use super::*;
    use crate::Assets;
    use crate::records::{Records, SelectedRecords, Source};

    fn spec() -> DataSpec {
        let day = |text| Moment::parse(text).unwrap();
        let features =
            DatePart::ALL.map(|part| part.feature("seen", day("2020-01-01"), day("2021-12-31")));
        let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), features.into());
        DataSpec { dates: vec!["seen".into()], ..spec }
    }

    fn records(folder: &tempfile::TempDir, table: &str, mapping: Option<&str>) -> SelectedRecords {
        let path = folder.path().join("t.csv");
        std::fs::write(&path, table).unwrap();
        Records::new(path, Source::File, mapping).unwrap().last_versions().unwrap()
    }

    /// Returns each row's scaled time and the indices of its month, weekday and hour; `None` for a missing value.
    fn cells(records: &SelectedRecords) -> Vec<[Option<f32>; 4]> {
        let (data, _) = records.load(&spec(), &Assets::none()).unwrap();
        let columns = data.columns();
        let row =
            |row| [0, 1, 2, 3].map(|at| Some(columns.cell(row, at)).filter(|cell| !cell.is_nan()));
        (0..data.len() as u32).map(row).collect()
    }

    #[test]
    fn a_node_keeps_every_row_and_clamps_the_time() {
        let folder = tempfile::tempdir().unwrap();
        let table = "Seen,y\n2021-07-02 12:00,1\n01JAN2021,0\n2050-03-06,1\n,0\nNA,1\nsoon,0\n2021-02-30,1\n";
        let records = records(&folder, table, None);
        let known = [[0.5, 6.0, 4.0, 12.0], [0.0, 0.0, 4.0, 0.0], [1.0, 2.0, 6.0, 0.0]];
        let expected = known.map(|row| row.map(Some)).into_iter().chain([[None; 4]; 4]);
        assert_eq!(cells(&records), expected.collect::<Vec<_>>());
        let strict = records.load_strict(&spec(), &Assets::none()).unwrap_err();
        assert_eq!(strict.line(), Some(7), "{strict}");
        let report = records.report(&spec()).unwrap();
        let counts = report.columns.iter().map(|column| (column.missing, column.invalid_dates));
        assert_eq!(counts.collect::<Vec<_>>(), [(2, 2); 4]);
    }

    #[test]
    fn parts_follow_the_mapping_and_its_time_zone() {
        let folder = tempfile::tempdir().unwrap();
        let mapping = "[file]\ntimezone = \"-05:00\"\n[columns]\nseen = { from = \"at\" }";
        let found = cells(&records(&folder, "at,y\n2021-03-01T02:30:00Z,1\n", Some(mapping)));
        // In that zone it is Sunday, 28 February, 21:30.
        assert_eq!(found[0][1..], [1.0, 6.0, 21.0].map(Some));
    }
}
