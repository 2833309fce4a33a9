//! Loads selected records as a [`Dataset`]. This module knows no budget and no trainer.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};

use tributary_job::spec::DataSpec;

use super::SelectedRecords;
use crate::dataset::StoreFactory;
use crate::source::{Row, Table};
use crate::table::bad_rows::ReadMode;
use crate::{Assets, DataError, Dataset, Skipped};

impl SelectedRecords {
    /// Loads the records for a job. Invalid records are counted in `Skipped` instead of causing an error.
    ///
    /// # Errors
    /// [`DataError`], which must stay local. No error depends on a cell.
    pub fn load(&self, spec: &DataSpec, assets: &Assets) -> Result<(Dataset, Skipped), DataError> {
        self.load_into(spec, assets, None, &AtomicBool::new(false))
    }

    /// Like [`Self::load`], but keeps tokens, pixels and arrays in `stores`, if given.
    ///
    /// # Errors
    /// As [`Self::load`], or if a store fails or `is_cancelled` is set.
    pub fn load_into(
        &self,
        spec: &DataSpec,
        assets: &Assets,
        stores: Option<StoreFactory<'_>>,
        is_cancelled: &AtomicBool,
    ) -> Result<(Dataset, Skipped), DataError> {
        let mut table = Cancellable { table: &mut self.open_for_job(spec)?, is_cancelled };
        let (data, skipped) =
            Dataset::read_with_mode(&mut table, spec, assets, ReadMode::Tolerant, stores)
                .map_err(|e| e.with_file(&self.path))?;
        Ok((self.split(data), skipped))
    }

    /// Loads the records for a job, failing on any invalid record.
    ///
    /// # Errors
    /// [`DataError`] with the line of the first problem.
    pub fn load_strict(&self, spec: &DataSpec, assets: &Assets) -> Result<Dataset, DataError> {
        let mut table = self.open_for_job(spec)?;
        Dataset::read_table(&mut table, spec, assets)
            .map(|data| self.split(data))
            .map_err(|e| e.with_file(&self.path))
    }

    /// Like [`Self::load`], for a tabular job. Also passes each record's cells in the extra `columns` to
    /// `on_record`, for local use by the table's owner.
    ///
    /// # Errors
    /// As [`Self::load`], or if one of `columns` is missing.
    pub fn load_with_extra_columns(
        &self,
        spec: &DataSpec,
        columns: &[String],
        on_record: impl FnMut(&Row),
    ) -> Result<(Dataset, Skipped), DataError> {
        let mut table = self.open_for_job(spec)?;
        Dataset::read_table_with_extra_columns(&mut table, spec, columns, on_record)
            .map(|(data, skipped)| (self.split(data), skipped))
            .map_err(|e| e.with_file(&self.path))
    }
}

/// A table whose reading fails once another thread has set a flag.
struct Cancellable<'a> {
    table: &'a mut dyn Table,
    is_cancelled: &'a AtomicBool,
}

impl Table for Cancellable<'_> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err(DataError::Io {
                path: Default::default(),
                source: ErrorKind::Interrupted.into(),
            });
        }
        self.table.next(row)
    }

    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.table)
    }
}
