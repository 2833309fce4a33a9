//! Opens selected records for a job or a query, sums them, and reports on their quality. This module knows no budget.

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, QuerySpec};
use tributary_job::spec::DataSpec;

use super::SelectedRecords;
use crate::DataError;
use crate::mapping::MappedTable;
use crate::query::{QuerySums, check_hidden, compute_sums};
use crate::report::Report;

impl SelectedRecords {
    /// Opens the table as jobs see it, with the mapping and the card applied.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn open_mapped(&self) -> Result<MappedTable<'_>, DataError> {
        Ok(MappedTable::new(self.open()?, &self.mapping))
    }

    /// Opens the table as the job with this `[data]` section sees it.
    ///
    /// # Errors
    /// If it cannot be opened, or the mapping is unsuitable for the job.
    pub fn open_for_job(&self, spec: &DataSpec) -> Result<MappedTable<'_>, DataError> {
        self.mapping.check(spec)?;
        self.check_pixel_count(spec)?;
        let table = MappedTable::new(self.open()?, &self.mapping);
        Ok(table.with_person_column(spec.person_column.as_deref().or(spec.key_column.as_deref())))
    }

    /// Computes the table's contribution to a query's sums, in units of the fixed-point grid's spacing. `hidden`
    /// columns are treated as non-existent.
    ///
    /// # Errors
    /// [`DataError`], which must stay local. No error depends on a cell.
    pub fn compute_sums<R: RngCore + CryptoRng>(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        grid: Grid,
        rng: &mut R,
    ) -> Result<QuerySums, DataError> {
        let mut table = self.open_for_query(spec)?;
        check_hidden(spec, hidden)?;
        compute_sums(&mut table, spec, grid, rng).map_err(|e| e.with_file(&self.path))
    }

    /// Builds the data quality report for a query.
    ///
    /// # Errors
    /// If the table cannot be read or lacks a column, or the mapping is unsuitable for the query.
    pub fn report_for_query(&self, spec: &QuerySpec) -> Result<Report, DataError> {
        Report::from_query(&mut self.open_for_query(spec)?, spec)
            .map_err(|e| e.with_file(&self.path))
    }

    /// Reads the rows of a statistical analysis, with the counts of rows, skipped rows and invalid numbers for the
    /// agency's own log.
    ///
    /// # Errors
    /// If the table cannot be read, or the analysis reads a column that is missing or `hidden`.
    pub fn read_analysis(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        rng: &mut dyn CryptoRng,
    ) -> Result<(tributary_job::analyses::Table, QuerySums), DataError> {
        check_hidden(spec, hidden)?;
        crate::query::read_analysis_table(&mut self.open_for_query(spec)?, spec, rng)
            .map_err(|e| e.with_file(&self.path))
    }

    fn open_for_query(&self, spec: &QuerySpec) -> Result<MappedTable<'_>, DataError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        if let Some(column) = person {
            self.mapping.check_no_versions()?;
            self.mapping.check_person(column)?;
        }
        Ok(MappedTable::new(self.open()?, &self.mapping).with_person_column(person))
    }

    /// Builds the data quality report for a tabular job.
    ///
    /// # Errors
    /// If the table cannot be read or lacks a column, or the mapping is unsuitable for the job.
    pub fn report(&self, spec: &DataSpec) -> Result<Report, DataError> {
        let mut table = self.open_for_job(spec)?.recording_unlisted_codes();
        let report = Report::from_table(&mut table, spec).map_err(|e| e.with_file(&self.path))?;
        let first_problem = report.first_problem.map(|e| e.with_file(&self.path));
        Ok(Report { first_problem, ..report })
    }
}
