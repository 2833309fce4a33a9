//! The agencies' tables and the common test table on disk.
//!
//! One folder holds `<agency>/train.csv` for each agency, and `test.csv`. This module locates and loads the tables,
//! regardless of their origin.

use std::path::{Path, PathBuf};

use tributary_data::language::preview::{Preview, preview};
use tributary_data::source::survey::Notation;
use tributary_data::{Assets, Dataset, Skipped, TokenizerCache};
use tributary_dp::Unit;
use tributary_job::JobSpec;
use tributary_job::account::{Omission, RowAccount, RowCounter};
use tributary_job::spec::{DataSpec, PrivacyMode};

use crate::error::SimulationError;
use crate::tables::source_rows;
use crate::tables::text_table::DroppedRows;
use crate::tables::text_table::TextTable;
use crate::tables::user_tables::LocalRecords;

/// Name of the subfolder with public files, such as tokenizers and base models.
pub const ASSETS: &str = "assets";

/// A folder of tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDir {
    root: PathBuf,
    /// The column that identifies a person. Partitioning put all of a person's rows into the same table, even if the
    /// job does not use this column.
    person_column: Option<String>,
    /// The folder of public files, if it is not `assets` beside the tables.
    assets: Option<PathBuf>,
    /// The rows that were dropped while these tables were written.
    dropped_rows: DroppedRows,
    /// The columns that the scenario's filter reads.
    filter_columns: Vec<String>,
    /// Whether the test rows were held out from the user's training table, and did not come as a table of their own.
    pub(super) is_test_held_out: bool,
    /// Number of training rows that were dropped because the job does not list their label.
    unlisted_labels: u64,
    /// How the user's training tables wrote their numbers and dates.
    notations: Vec<Notation>,
}

/// The tables in memory.
#[derive(Debug)]
pub struct Tables {
    /// Each agency's records, in the order of the roster.
    pub silos: Vec<(String, Dataset)>,
    /// Counts of truncated and skipped rows in each agency's table.
    pub skipped: Vec<Skipped>,
    /// Held-out test records.
    pub test: Dataset,
    /// Public files that the job may name.
    pub assets: Assets,
    /// The folder from which the tables were read.
    pub data: DataDir,
}

impl DataDir {
    /// Refers to a folder without accessing it.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self {
            root: root.into(),
            person_column: None,
            assets: None,
            dropped_rows: DroppedRows::default(),
            filter_columns: Vec::new(),
            is_test_held_out: false,
            unlisted_labels: 0,
            notations: Vec::new(),
        }
    }

    /// Sets the column that identifies each row's person.
    pub fn with_person_column(self, person_column: Option<String>) -> Self {
        Self { person_column, ..self }
    }

    /// Sets the folder of public files, such as tokenizers.
    pub fn with_assets(self, assets: Option<&Path>) -> Self {
        Self { assets: assets.map(Path::to_owned), ..self }
    }

    /// Sets the numbers of rows that were dropped from the user's tables.
    pub(crate) fn with_dropped_rows(
        self,
        dropped_rows: DroppedRows,
        table: Option<&LocalRecords>,
    ) -> Self {
        let mut filter_columns = Vec::new();
        if let Some(mapping) = table.map(|table| table.mapping()) {
            filter_columns.extend_from_slice(mapping.filter_columns());
            filter_columns.extend(mapping.has_periods().then(|| "the period".to_owned()));
            filter_columns.extend(mapping.has_versions().then(|| "a later version".to_owned()));
        }
        Self { dropped_rows, filter_columns, ..self }
    }

    /// Sets whether the test rows were held out from the user's training table.
    pub fn with_held_out_test(self, is_test_held_out: bool) -> Self {
        Self { is_test_held_out, ..self }
    }

    /// Sets [`Self::unlisted_labels`].
    pub(crate) fn with_unlisted_labels(self, unlisted_labels: u64) -> Self {
        Self { unlisted_labels, ..self }
    }

    /// Returns the number of rows that the agencies' tables lack because the job does not list their label.
    pub fn unlisted_labels(&self) -> u64 {
        self.unlisted_labels
    }

    /// Sets [`Self::notations`].
    pub(crate) fn with_notations(self, notations: Vec<Notation>) -> Self {
        Self { notations, ..self }
    }

    /// Returns how the user's training tables wrote their numbers and dates; empty if the data are synthetic.
    pub fn notations(&self) -> &[Notation] {
        &self.notations
    }

    /// Sets the root after the tables have been moved.
    pub fn with_root(self, root: PathBuf) -> Self {
        Self { root, ..self }
    }

    /// Returns the folder's path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path of an agency's training table.
    pub fn train(&self, agency: &str) -> PathBuf {
        self.root.join(agency).join("train.csv")
    }

    /// Returns the path of the common test table.
    pub fn test(&self) -> PathBuf {
        self.root.join("test.csv")
    }

    /// Returns the path of the copy of an agency's part of the common test table.
    pub(crate) fn held_out(&self, agency: &str) -> PathBuf {
        self.root.join(agency).join("held-out.csv")
    }

    /// Returns the path of an agency's training rows whose label the job does not list. It has the columns of
    /// [`Self::train`].
    pub(crate) fn unlisted(&self, agency: &str) -> PathBuf {
        self.root.join(agency).join("unlisted.csv")
    }

    /// Returns the tables that an agency trains on alone: its training table and, if there are any, its unlisted rows.
    pub fn own_tables(&self, agency: &str) -> Vec<PathBuf> {
        let unlisted = (self.unlisted_labels > 0).then(|| self.unlisted(agency));
        [self.train(agency)].into_iter().chain(unlisted).collect()
    }

    /// Reads one of these tables with all labels and all rows of a person. It may have no usable row.
    ///
    /// # Errors
    /// As [`DataDir::load`].
    pub fn load_whole(&self, path: &Path, spec: &DataSpec) -> Result<Dataset, SimulationError> {
        let read = Dataset::load_tolerant(path, &for_testing(spec), &self.assets());
        Ok(read.map_err(|e| LocalRecords::plain(path).explain_error(&e))?.0)
    }

    /// Reads each agency's own test rows: its part of the common test table, or else the `test.csv` in its folder. An
    /// agency may have neither.
    ///
    /// # Errors
    /// As [`DataDir::load`].
    pub fn load_own_tests(
        &self,
        agencies: &[String],
        spec: &DataSpec,
    ) -> Result<Vec<Option<Dataset>>, SimulationError> {
        let _tokenizers = TokenizerCache::enable();
        let load = |agency: &String| {
            let paths = [self.held_out(agency), self.root.join(agency).join("test.csv")];
            let Some(path) = paths.into_iter().find(|path| path.is_file()) else { return Ok(None) };
            // An agency's few test rows may all be unusable, which is no error.
            Ok(Some(self.load_whole(&path, spec)?).filter(|data| !data.is_empty()))
        };
        agencies.iter().map(load).collect()
    }

    /// Path of the test records with a backdoor's trigger and target label.
    pub fn triggered(&self) -> PathBuf {
        self.root.join("triggered.csv")
    }

    /// Returns the path of the table of canaries (secrets planted in the training data) and reference secrets (never
    /// planted, for comparison).
    pub fn canaries(&self) -> PathBuf {
        self.root.join("canaries.csv")
    }

    /// Public files that jobs name by their hash.
    pub fn assets(&self) -> Assets {
        Assets::new(self.assets.clone().unwrap_or_else(|| self.root.join(ASSETS)))
    }

    /// Checks that every table exists, without reading any.
    ///
    /// # Errors
    /// If a table is missing. The message gives its path and the expected folder layout.
    pub fn check(&self, agencies: &[String]) -> Result<(), SimulationError> {
        let mut tables = agencies.iter().map(|a| self.train(a)).chain([self.test()]);
        let absent = tables.find(|path| !path.is_file());
        absent.map_or(Ok(()), |path| Err(missing_table_error(&path)))
    }

    /// Reads the test records that carry a backdoor's trigger, or returns `None` if that table does not exist.
    ///
    /// # Errors
    /// As [`DataDir::load`].
    pub fn load_triggered(&self, spec: &DataSpec) -> Result<Option<Dataset>, SimulationError> {
        let path = self.triggered();
        path.is_file().then(|| load(&path, &for_testing(spec), &self.assets())).transpose()
    }

    /// Reads the table of canaries and reference secrets.
    ///
    /// # Errors
    /// As [`DataDir::load`].
    pub(crate) fn load_canaries(&self, spec: &DataSpec) -> Result<Dataset, SimulationError> {
        load(&self.canaries(), spec, &self.assets())
    }

    /// Returns, for each row of one of these tables, a number in `[0, 1)` hashed from its person identifier. For a row
    /// without a valid identifier, the row index is hashed instead. Returns `None` if rows were not grouped by person.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub fn person_positions(&self, table: &Path) -> Result<Option<Vec<f64>>, SimulationError> {
        let Some(column) = &self.person_column else { return Ok(None) };
        let file = LocalRecords::plain(table);
        let mut reader = TextTable::open_columns(&file, &[column.as_str()])?;
        let (mut positions, mut scratch) = (Vec::new(), Vec::new());
        while let Some(row) = reader.next()? {
            let (number, has_person) = (positions.len().to_le_bytes(), row.is_valid_identifier(0));
            let person = file.mapping().identifier_rule().identify(row.cell(0).text(&mut scratch));
            let parts: [&[u8]; 2] = if has_person { [&person, b""] } else { [b"", &number] };
            let [a, b, c, d, ..] =
                tributary_secagg::hash("tributary/simulations/person/v1", &parts).0;
            positions.push(f64::from(u32::from_le_bytes([a, b, c, d])) / 4_294_967_296.0);
        }
        Ok(Some(positions))
    }

    /// Reads every table according to `spec`. The limit on rows per person applies only to the training tables.
    ///
    /// # Errors
    /// If a table is missing or does not match `spec`; the message may quote a cell.
    pub fn load(&self, agencies: &[String], spec: &DataSpec) -> Result<Tables, SimulationError> {
        self.load_with_test(None, agencies, spec)
    }

    /// Like [`DataDir::load`], but reuses the test table if it is already loaded.
    pub fn load_with_test(
        &self,
        test: Option<Dataset>,
        agencies: &[String],
        spec: &DataSpec,
    ) -> Result<Tables, SimulationError> {
        self.check(agencies)?;
        let (assets, _tokenizers) = (self.assets(), TokenizerCache::enable());
        // The job's defaults are chosen after the records are counted, and in a simulation they always include this.
        let spec = &DataSpec { row_account: true, ..spec.clone() };
        let silo = |name: &String| {
            let (data, skipped) = load_with_counts(&self.train(name), spec, &assets)?;
            Ok::<_, SimulationError>((
                (name.clone(), source_rows::attach(&self.train(name), data)),
                skipped,
            ))
        };
        let (silos, skipped) = agencies.iter().map(silo).collect::<Result<_, _>>()?;
        Ok(Tables {
            silos,
            skipped,
            test: test.map_or_else(|| load(&self.test(), &for_testing(spec), &assets), Ok)?,
            assets,
            data: self.clone(),
        })
    }
}

impl Tables {
    /// Measures the agencies' training tables for a job.
    pub fn measure(&self, spec: &JobSpec) -> Vec<tributary_job::plan::TableSize> {
        let silos = self.silos.iter().zip(self.declared_records(spec.privacy.mode));
        silos.map(|((_, data), declared)| data.table_size(&spec.data, declared)).collect()
    }

    /// Returns each agency's [`declared_records`].
    pub fn declared_records(&self, mode: PrivacyMode) -> Vec<u64> {
        self.silos.iter().map(|(_, data)| declared_records(data, mode)).collect()
    }

    /// Returns the exact account of the user's training tables. Rows that were held out from them count as used.
    pub fn row_account(&self, job: &JobSpec) -> RowAccount {
        let mut filter = RowCounter::new(vec![
            self.data.filter_columns.join(" + "),
            job.data.label.column.clone(),
        ]);
        let DroppedRows { filtered, non_records, unusable_files } = self.data.dropped_rows;
        filter.count_read(filtered + unusable_files + self.data.unlisted_labels);
        filter.count_left_out(Omission::Unlisted, Some(1), self.data.unlisted_labels);
        filter.count_left_out(Omission::UnusableFile, None, unusable_files);
        filter.count_left_out(Omission::Filter, Some(0), filtered);
        let mut account = filter.account().with_non_records(non_records);
        let clips_units = job.privacy.mode.is_private() && job.unit() != Unit::Silo;
        for (_, data) in &self.silos {
            account.merge(&data.row_account(&job.data, clips_units));
        }
        if self.data.is_test_held_out {
            account.merge(&self.test.row_account(&job.data, false));
        }
        account
    }

    /// Shows the first agency's first record as the model sees it. Returns `None` if the job reads no text.
    ///
    /// # Errors
    /// If that agency's table cannot be read.
    pub fn preview(&self, job: &JobSpec) -> Result<Option<Preview>, SimulationError> {
        let Some((agency, _)) = self.silos.first().filter(|_| job.data.text.is_some()) else {
            return Ok(None);
        };
        let file = LocalRecords::plain(&self.data.train(agency));
        let shown =
            file.open().and_then(|mut table| preview(table.as_mut(), &job.data, &self.assets));
        shown.map_err(|error| file.explain_error(&error))
    }

    /// Returns each agency's record count, in roster order.
    pub fn sizes(&self) -> Vec<u64> {
        self.silos.iter().map(|(_, data)| data.len() as u64).collect()
    }
}

/// Returns a table's declared record count: the number of texts if a text is the privacy unit (a language model splits
/// each text into windows, each of which is a record), and otherwise the number of records.
pub fn declared_records(data: &Dataset, mode: PrivacyMode) -> u64 {
    data.texts().filter(|_| mode.is_private()).map_or(data.len(), |texts| texts.len()) as u64
}

/// Every row number of a table.
pub fn all_rows(data: &Dataset) -> Vec<u32> {
    (0..data.len() as u32).collect()
}

/// Returns the specification with which test tables are read: it keeps every row of a person, and unlisted labels.
fn for_testing(spec: &DataSpec) -> DataSpec {
    DataSpec {
        row_account: true,
        max_records_per_person: None,
        key_column: None,
        ..spec.for_scoring()
    }
}

/// Reads a simulated agency's table. A bad cell is an error in training, whose draft filters unusable rows out. An evaluation has
/// no such draft, so it leaves them out as a node does, and its row account counts them.
///
/// # Errors
/// If the table cannot be read.
pub fn load_records(
    path: &Path,
    spec: &DataSpec,
    assets: &Assets,
    only_evaluates: bool,
) -> Result<Dataset, tributary_data::DataError> {
    if only_evaluates {
        Dataset::load_tolerant(path, spec, assets).map(|(data, _)| data)
    } else {
        Dataset::load_csv(path, spec, assets).map(|data| source_rows::attach(path, data))
    }
}

fn load(path: &Path, spec: &DataSpec, assets: &Assets) -> Result<Dataset, SimulationError> {
    load_with_counts(path, spec, assets).map(|(data, _)| data)
}

fn load_with_counts(
    path: &Path,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<(Dataset, Skipped), SimulationError> {
    let read = Dataset::load_csv_with_counts(path, spec, assets);
    read.map_err(|e| LocalRecords::plain(path).explain_error(&e))
}

/// Returns the error for a missing table, which describes the expected folder layout.
pub fn missing_table_error(path: &Path) -> SimulationError {
    SimulationError::Data(format!(
        "{} is missing; the folder needs <agency>/train.csv for each agency and test.csv (for the flights dataset: \
         `cargo xtask setup --data-only`)",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_table_error_gives_the_path_and_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let error = DataDir::new(dir.path()).check(&["ua".to_owned()]).unwrap_err().to_string();
        assert!(error.contains("ua/train.csv") && error.contains("setup --data-only"), "{error}");
    }
}
