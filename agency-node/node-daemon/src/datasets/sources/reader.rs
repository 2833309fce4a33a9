//! Reads one registered dataset for jobs. What it notices about the rows goes only to the local log.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tributary_data::dataset::StoreFactory;
use tributary_data::periods::PeriodFilter;
use tributary_data::query::QuerySums;
use tributary_data::query::pushdown::QueryOutcome;
use tributary_data::{DataError, Dataset, Skipped};
use tributary_dp::SecretRng;
use tributary_job::analyses::Table;
use tributary_job::query::{Grid, QuerySpec};
use tributary_training::remote::protect_records;

use super::{Sources, is_database};
use crate::datasets::records::postgres::retry_after_conflicts;
use crate::datasets::records::{Records, SelectedRecords};
use crate::datasets::version::VersionTracker;
use crate::datasets::watch::SourceWatch;
use crate::engine::{DatasetProblem, LoadFlags, Preparation, Recency};
use crate::prepared::{self, SweptSource};
use crate::state::storage::{DatasetRow, FirstMonthList};

/// The reader of a dataset.
pub(super) struct Reader {
    pub(super) watch: SourceWatch,
    settings: Sources,
    row: DatasetRow,
    /// The list to which a job's reading adds its persons or records.
    first_months: Option<FirstMonthList>,
    is_database: bool,
    salt: Vec<u8>,
    /// The flags that tell the end of each load.
    loads: Mutex<Vec<Arc<LoadFlags>>>,
}

impl Reader {
    pub(super) fn new(settings: Sources, row: &DatasetRow, salt: &[u8]) -> Self {
        Self {
            watch: SourceWatch::new(
                VersionTracker::for_dataset(row, salt),
                settings.folder_interval,
            ),
            row: row.clone(),
            first_months: row.source.first_months.clone().map(FirstMonthList::storing),
            is_database: is_database(row),
            salt: salt.to_owned(),
            loads: Mutex::default(),
            settings,
        }
    }

    pub(super) fn load(&self, preparation: &Preparation) -> Result<Dataset, DatasetProblem> {
        self.running_loads().push(preparation.flags.clone());
        // A job with features makes room once it has opened those that it can reuse.
        let has_features = preparation.job.spec().model.text_features().is_some();
        if let Some(store) = self.settings.store.as_ref().filter(|_| !has_features) {
            store.make_room(&preparation.reservations);
        }
        let (data, skipped) = self.read_records(preparation, &self.records_for_job()?)?;
        if skipped.any() {
            tracing::warn!(
                path = %self.row.path, %skipped, records = data.len(),
                "unusable rows or cells were skipped; `tributary node dataset check` locates them"
            );
        }
        Ok(data)
    }

    pub(super) fn is_loading(&self) -> bool {
        self.running_loads().iter().any(|load| !load.is_suspended.load(Ordering::Relaxed))
    }

    pub(super) fn compute_sums(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        grid: Grid,
        rng: &mut SecretRng,
        periods: Option<&PeriodFilter>,
    ) -> Result<Vec<i64>, DatasetProblem> {
        let records = &self.records_for_job()?;
        let QueryOutcome { sums, received, .. } =
            self.read_for_job(records, periods, |records| {
                records.compute_sums_at_source(spec, hidden, grid, rng)
            })?;
        if let Some(rows) = received {
            tracing::debug!(path = %records.path().display(), rows, "received rows from the database for a query");
        }
        log_unusable(records, &sums);
        Ok(sums.sums)
    }

    pub(super) fn read_analysis(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        rng: &mut SecretRng,
        periods: Option<&PeriodFilter>,
    ) -> Result<Table, DatasetProblem> {
        let records = &self.records_for_job()?;
        let (table, sums) = self
            .read_for_job(records, periods, |records| records.read_analysis(spec, hidden, rng))?;
        log_unusable(records, &sums);
        Ok(table)
    }

    fn read_records(
        &self,
        preparation: &Preparation,
        records: &Records,
    ) -> Result<(Dataset, Skipped), DatasetProblem> {
        let Preparation { data, periods, flags, .. } = preparation;
        prepared::place(self.settings.store.as_ref(), preparation, |store| {
            let create = store.map(|store| || store.create_rows());
            let stores = create.as_ref().map(|create| create as StoreFactory<'_>);
            self.read_for_job(records, periods.as_ref(), |records| {
                records.load_into(data, &self.settings.assets, stores, &flags.is_cancelled)
            })
        })
    }

    fn read_for_job<T>(
        &self,
        records: &Records,
        periods: Option<&PeriodFilter>,
        mut read: impl FnMut(SelectedRecords) -> Result<T, DataError>,
    ) -> Result<T, DatasetProblem> {
        let turn = self.is_database.then(|| super::database_turn(records.path()));
        let _turn = turn.as_ref().map(|turn| turn.read().unwrap_or_else(PoisonError::into_inner));
        let result = retry_after_conflicts(|| read(records.for_job(periods, &self.salt)?));
        result.map_err(|error| dataset_problem(records.path(), error))
    }

    /// Returns the records whose readings are remembered. A sweep's are not, because no job uses its rows.
    fn records_for_job(&self) -> Result<Records, DatasetProblem> {
        let records = self.records()?;
        Ok(match self.first_months.clone() {
            Some(list) => records.with_first_months(Arc::new(list)),
            None => records,
        })
    }

    /// Returns the records for one reading, at the file to which the dataset's path leads now. They read as a preview does.
    fn records(&self) -> Result<Records, DatasetProblem> {
        let records = self.row.records()?;
        protect_records(records.path());
        let checked = self.settings.budgets.check_target(&self.row, records.path());
        checked.map(|()| records).map_err(DatasetProblem::Unreadable)
    }

    fn running_loads(&self) -> MutexGuard<'_, Vec<Arc<LoadFlags>>> {
        let mut loads = self.loads.lock().unwrap_or_else(PoisonError::into_inner);
        loads.retain(|load| {
            !load.has_ended.load(Ordering::Relaxed) && !load.is_cancelled.load(Ordering::Relaxed)
        });
        loads
    }
}

impl SweptSource for Reader {
    fn version(&self) -> Option<String> {
        self.watch.version().ok().map(|version| version.content)
    }

    fn reread_interval(&self) -> Option<Duration> {
        self.is_database.then_some(self.settings.reread_interval)
    }

    fn read(&self, preparation: &Preparation) -> Result<Dataset, DatasetProblem> {
        let (data, _) = self.read_records(preparation, &self.records()?)?;
        self.watch.inspect(Recency::Now);
        Ok(data)
    }
}

/// Converts a read error to a dataset problem whose message names the file.
fn dataset_problem(path: &Path, error: DataError) -> DatasetProblem {
    // An I/O error already names the file.
    let includes_path = matches!(error, DataError::Io { .. });
    let with_path = |text| if includes_path { text } else { format!("{}: {text}", path.display()) };
    match DatasetProblem::from(error) {
        DatasetProblem::SchemaMismatch(text) => DatasetProblem::SchemaMismatch(with_path(text)),
        DatasetProblem::Unreadable(text) => DatasetProblem::Unreadable(with_path(text)),
        problem @ (DatasetProblem::Unprepared(_)
        | DatasetProblem::FirstPeriods(_)
        | DatasetProblem::Unencoded(_)) => problem,
    }
}

/// Logs the numbers of rows and cells that a query or analysis could not use as they are.
fn log_unusable(records: &Records, query_sums: &QuerySums) {
    if query_sums.skipped_rows > 0 {
        // The count depends on the records, so it goes only to the local log.
        tracing::warn!(
            path = %records.path().display(), rows = query_sums.skipped_rows,
            "rows that cannot be read, or have no person identifier, are left out of answers"
        );
    }
    if query_sums.bad_numbers > 0 {
        tracing::warn!(
            path = %records.path().display(), cells = query_sums.bad_numbers,
            "cells that are not numbers count as missing in answers; `tributary node study show` names the columns"
        );
    }
    for (column, share) in &query_sums.clamped_columns {
        tracing::warn!(
            path = %records.path().display(), column,
            "{share} % of the numbers are outside the query's bounds and are clamped: check the unit of measurement"
        );
    }
}
