//! Runs all local checks of a table for a job or query in one pass over the columns that it reads.
//!
//! The results depend on records and stay at the agency.

use std::collections::{HashMap, HashSet};

use tributary_job::query::QuerySpec;
use tributary_job::spec::DataSpec;

use super::Records;
use super::changes::{numbers_of_job, numbers_of_question};
use crate::DataError;
use crate::mapping::Mapped;
use crate::report::Report;
use crate::source::survey::ColumnSurvey;
use crate::source::{Row, Table, column_key};

/// The results of inspecting a table.
#[derive(Debug)]
pub struct Inspection {
    /// The row count of [`Records::check`], if that check passes.
    pub rows: Option<u64>,
    /// The result of [`Records::report`] or [`Records::report_question`].
    pub report: Report,
    /// One message for each numeric or date column whose cells no longer match the stored format.
    pub unsettled: Vec<String>,
}

impl Records {
    /// Inspects the table for a tabular job.
    ///
    /// # Errors
    /// As [`Records::report`].
    pub fn inspect(&self, spec: &DataSpec) -> Result<Inspection, DataError> {
        self.mapping.check(spec)?;
        self.inspect_by(self.open()?, &numbers_of_job(spec), |table| {
            Report::of(&mut table.of_persons(spec.person_column.as_deref()).observed(), spec)
        })
    }

    /// Inspects the table for a query.
    ///
    /// # Errors
    /// As [`Records::report_question`].
    pub fn inspect_question(&self, spec: &QuerySpec) -> Result<Inspection, DataError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        person.map_or(Ok(()), |column| self.mapping.check_person(column))?;
        self.inspect_by(self.open()?, &numbers_of_question(spec), |table| {
            Report::of_question(&mut table.of_persons(person), spec)
        })
    }

    fn inspect_by(
        &self,
        mut table: Box<dyn Table>,
        numbers: &[String],
        report: impl FnOnce(Mapped<'_>) -> Result<Report, DataError>,
    ) -> Result<Inspection, DataError> {
        let of_file = |error: DataError| error.of_file(&self.path);
        let missing = self.mapping.missing();
        let surveys = !numbers.is_empty() && self.has_written_formats();
        let mut seen = Seen { surveys, survey: None, broken: None };
        let watched = Watched { table: table.as_mut(), seen: &mut seen, missing: &missing };
        let mut report = report(Mapped::new(Box::new(watched), &self.mapping)).map_err(of_file)?;
        report.first_problem = report.first_problem.map(of_file);
        let Seen { survey, broken, .. } = seen;
        let rows = broken.is_none().then(|| self.check_known(Some(report.rows), 0).ok()).flatten();
        let inputs = self.input_keys(numbers);
        let is_input = |name: &str| inputs.contains(&column_key(name));
        // An invalid JSON line does not affect the survey of the other lines.
        let broken = broken.filter(|_| table.names().is_some());
        let found = survey.map(|survey| match broken {
            Some(error) => Err(of_file(error)),
            None if survey.needs_other_columns(is_input) => self.survey(),
            None => Ok(survey.finish(table.notes())),
        });
        let unsettled = match found {
            Some(Ok(found)) => self.changed_columns(&found, is_input),
            // The report already includes the unreadable row.
            Some(Err(_)) | None => Vec::new(),
        };
        Ok(Inspection { rows, report, unsettled })
    }
}

/// Observations of the rows before the mapping is applied.
struct Seen {
    /// Whether column formats need to be surveyed.
    surveys: bool,
    survey: Option<ColumnSurvey>,
    /// The error for the first defective row.
    broken: Option<DataError>,
}

/// A table adapter that observes each row as it is read.
struct Watched<'a> {
    table: &'a mut dyn Table,
    seen: &'a mut Seen,
    missing: &'a [String],
}

impl Table for Watched<'_> {
    fn below(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)?;
        if self.seen.surveys {
            // Messages use the column names as the file spells them.
            let names = self.table.names().unwrap_or_default();
            let keys: HashMap<String, &String> =
                names.iter().map(|name| (column_key(name), name)).collect();
            let exact: HashSet<&String> = names.iter().collect();
            let name = |column: &String| match keys.get(&column_key(column)) {
                Some(name) if !exact.contains(column) => (*name).clone(),
                _ => column.clone(),
            };
            self.seen.survey = Some(ColumnSurvey::new(columns.iter().map(name).collect()));
        }
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if !self.table.next(row)? {
            return Ok(false);
        }
        let Seen { survey, broken, .. } = &mut *self.seen;
        match (row.defect(), survey) {
            (Some(defect), _) => {
                _ = broken.get_or_insert_with(|| DataError::of_defect(defect, row.line()))
            }
            (None, Some(survey)) => survey.add(row, self.missing)?,
            (None, None) => {}
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

    use super::*;
    use crate::records::Source;
    use crate::source::{CsvForm, CsvTable};

    fn spec() -> DataSpec {
        let amount = FeatureSpec::numeric("amount", 0.0, 9e3, Transform::Identity);
        DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![amount])
    }

    fn records(path: PathBuf, table: &str, mapping: &str) -> Records {
        std::fs::write(&path, table).unwrap();
        Records::new(path, Source::File, Some(mapping)).unwrap()
    }

    /// The file has only a header, so all row statistics must come from the single pass.
    #[test]
    fn rows_are_read_once() {
        let dir = tempfile::tempdir().unwrap();
        let records = records(dir.path().join("t.csv"), "y;Amount;kg\n", "");
        let rows = &b"y;Amount;kg\n1;5,25;1\n0;7;2\n1;8;3\n"[..];
        let table = Box::new(CsvTable::written(rows, CsvForm::default(), None).unwrap());
        let report = |mut table: Mapped<'_>| Report::of(&mut table, &spec());
        let found = records.inspect_by(table, &["amount".to_owned()], report).unwrap();
        assert_eq!((found.rows, found.report.rows, found.unsettled.len()), (Some(3), 3, 1));
        assert!(found.unsettled[0].starts_with("Amount: the cells now show"), "{found:?}");
    }

    #[test]
    fn it_says_what_a_reading_for_each_purpose_and_of_all_columns_says() {
        let dir = tempfile::tempdir().unwrap();
        let cells = ["7", "1.234", "1,234", "2.5", "2,5", "12000", "x"];
        let mut tables = vec!["y;Amount;kg\n1;2;3\n0;1\n".to_owned(), "y;Amount;kg\n".to_owned()];
        for (a, b, other) in cells
            .iter()
            .flat_map(|a| cells.map(|b| (a, b)))
            .flat_map(|(a, b)| cells.map(|c| (a, b, c)))
        {
            tables.extend(
                [';', '\t'].map(|s| format!("y{s}Amount{s}kg\n1{s}{a}{s}{other}\n0{s}{b}{s}3\n")),
            );
        }
        let mut told = 0;
        for table in &tables {
            for mapping in ["", "rows = \"y != 0\""] {
                let records = records(dir.path().join("t.csv"), table, mapping);
                let found = records.inspect(&spec()).unwrap();
                let whole = records.survey().unwrap_or_default();
                let changed = records.changed_columns(&whole, |name| name == "Amount");
                assert_eq!(found.unsettled, changed, "{table}");
                assert_eq!(found.rows, records.check().ok(), "{table}");
                assert_eq!(found.report.remarks(), records.report(&spec()).unwrap().remarks());
                told += found.unsettled.len();
            }
        }
        assert!(told > 100, "{told}");
    }
}
