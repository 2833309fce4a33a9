//! Runs all local checks of a table for a job or query in one pass over the columns that the job or query reads.
//!
//! The results depend on records and stay at the agency.

use std::collections::{HashMap, HashSet};

use tributary_job::query::QuerySpec;
use tributary_job::spec::DataSpec;

use super::SelectedRecords;
use super::changes::{numeric_job_columns, numeric_query_columns};
use crate::DataError;
use crate::mapping::MappedTable;
use crate::report::Report;
use crate::source::survey::ColumnSurvey;
use crate::source::{Row, Table, column_key};

/// The results of inspecting a table.
#[derive(Debug)]
pub struct Inspection {
    /// The row count of [`Records::check`](super::Records::check), if that check passes.
    pub rows: Option<u64>,
    /// The result of [`SelectedRecords::report`] or [`SelectedRecords::report_for_query`].
    pub report: Report,
    /// One message for each numeric or date column whose cells no longer match the format recorded in the dataset's
    /// mapping.
    pub changed_columns: Vec<String>,
}

impl SelectedRecords {
    /// Inspects the table for a tabular job.
    ///
    /// # Errors
    /// As [`SelectedRecords::report`].
    pub fn inspect(&self, spec: &DataSpec) -> Result<Inspection, DataError> {
        self.mapping.check(spec)?;
        self.inspect_by(self.open()?, &numeric_job_columns(spec), |table| {
            Report::from_table(
                &mut table
                    .with_person_column(
                        spec.person_column.as_deref().or(spec.key_column.as_deref()),
                    )
                    .recording_unlisted_codes(),
                spec,
            )
        })
    }

    /// Inspects the table for a query.
    ///
    /// # Errors
    /// As [`SelectedRecords::report_for_query`].
    pub fn inspect_for_query(&self, spec: &QuerySpec) -> Result<Inspection, DataError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        person.map_or(Ok(()), |column| self.mapping.check_person(column))?;
        self.inspect_by(self.open()?, &numeric_query_columns(spec), |table| {
            Report::from_query(&mut table.with_person_column(person), spec)
        })
    }

    /// Builds the data quality report by calling `report`, and checks the formats of `numeric_columns` in the same
    /// pass.
    fn inspect_by(
        &self,
        mut table: Box<dyn Table>,
        numeric_columns: &[String],
        report: impl FnOnce(MappedTable<'_>) -> Result<Report, DataError>,
    ) -> Result<Inspection, DataError> {
        let with_path = |error: DataError| error.with_file(&self.path);
        let missing = self.mapping.missing();
        let needs_survey = !numeric_columns.is_empty() && self.has_inferred_formats();
        let mut observations = Observations { needs_survey, survey: None, first_defect: None };
        let observed = ObservedTable {
            table: table.as_mut(),
            observations: &mut observations,
            missing: &missing,
        };
        let mut report =
            report(MappedTable::new(Box::new(observed), &self.mapping)).map_err(with_path)?;
        report.first_problem = report.first_problem.map(with_path);
        let Observations { survey, first_defect, .. } = observations;
        let rows = first_defect
            .is_none()
            .then(|| self.check_with_filtered_count(Some(report.rows), 0).ok())
            .flatten();
        let inputs = self.input_keys(numeric_columns);
        let is_input = |name: &str| inputs.contains(&column_key(name));
        // Ignore a defective row if the table has no fixed columns (JSON lines), because an invalid JSON line does not
        // affect the survey of the other lines.
        let first_defect = first_defect.filter(|_| table.names().is_some());
        let survey_findings = survey.map(|survey| match first_defect {
            Some(error) => Err(with_path(error)),
            None if survey.needs_other_columns(is_input) => self.survey(),
            None => Ok(survey.finish(table.notes())),
        });
        let changed_columns = match survey_findings {
            Some(Ok(survey_findings)) => self.changed_columns(&survey_findings, is_input),
            // The report already includes the unreadable row.
            Some(Err(_)) | None => Vec::new(),
        };
        Ok(Inspection { rows, report, changed_columns })
    }
}

/// Observations of the rows before the mapping is applied.
struct Observations {
    /// Whether the column formats (decimal marks, date patterns) must be inferred from the rows by a `ColumnSurvey`.
    needs_survey: bool,
    survey: Option<ColumnSurvey>,
    /// The error for the first defective row.
    first_defect: Option<DataError>,
}

/// A table adapter that observes each row as it is read.
struct ObservedTable<'a> {
    table: &'a mut dyn Table,
    observations: &'a mut Observations,
    /// The mapping's codes for missing values.
    missing: &'a [String],
}

impl Table for ObservedTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)?;
        if self.observations.needs_survey {
            // Messages use the column names as the file spells them.
            let names = self.table.names().unwrap_or_default();
            let keys: HashMap<String, &String> =
                names.iter().map(|name| (column_key(name), name)).collect();
            let exact: HashSet<&String> = names.iter().collect();
            let name = |column: &String| match keys.get(&column_key(column)) {
                Some(name) if !exact.contains(column) => (*name).clone(),
                _ => column.clone(),
            };
            self.observations.survey = Some(ColumnSurvey::new(columns.iter().map(name).collect()));
        }
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if !self.table.next(row)? {
            return Ok(false);
        }
        let Observations { survey, first_defect, .. } = &mut *self.observations;
        match (row.defect(), survey) {
            (Some(defect), _) => {
                _ = first_defect.get_or_insert_with(|| DataError::from_defect(defect, row.line()))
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
    use crate::records::{Records, Source};
    use crate::source::{CsvDialect, CsvTable};

    fn spec() -> DataSpec {
        let amount = FeatureSpec::numeric("amount", 0.0, 9e3, Transform::Identity);
        DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![amount])
    }

    fn records(path: PathBuf, table: &str, mapping: &str) -> SelectedRecords {
        std::fs::write(&path, table).unwrap();
        Records::new(path, Source::File, Some(mapping)).unwrap().last_versions().unwrap()
    }

    /// The file on disk has only a header, and the rows are supplied as a separate in-memory table. A second pass would
    /// reopen the file and find no rows.
    #[test]
    fn rows_are_read_once() {
        let dir = tempfile::tempdir().unwrap();
        let records = records(dir.path().join("t.csv"), "y;Amount;kg\n", "");
        let rows = &b"y;Amount;kg\n1;5,25;1\n0;7;2\n1;8;3\n"[..];
        let table = Box::new(CsvTable::with_dialect(rows, CsvDialect::default(), None).unwrap());
        let report = |mut table: MappedTable<'_>| Report::from_table(&mut table, &spec());
        let found = records.inspect_by(table, &["amount".to_owned()], report).unwrap();
        assert_eq!((found.rows, found.report.rows, found.changed_columns.len()), (Some(3), 3, 1));
        assert!(
            found.changed_columns[0].starts_with("Amount: the cells now imply the setting"),
            "{found:?}"
        );
    }

    #[test]
    fn single_pass_inspection_matches_separate_checks() {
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
        let mut reported_changes = 0;
        for table in &tables {
            for mapping in ["", "rows = \"y != 0\""] {
                let records = records(dir.path().join("t.csv"), table, mapping);
                let found = records.inspect(&spec()).unwrap();
                let full_survey = records.survey().unwrap_or_default();
                let changed = records.changed_columns(&full_survey, |name| name == "Amount");
                assert_eq!(found.changed_columns, changed, "{table}");
                assert_eq!(found.rows, records.check().ok(), "{table}");
                assert_eq!(found.report.remarks(), records.report(&spec()).unwrap().remarks());
                reported_changes += found.changed_columns.len();
            }
        }
        assert!(reported_changes > 100, "{reported_changes}");
    }
}
