//! Loads a [`Dataset`] from a table of any format. Strict reading reports errors to the local user. Tolerant reading is
//! for a node that runs a job, where a failure would reveal data to other parties.

use std::io::Read;
use std::path::Path;

use tributary_job::plan::{MAX_RECORDS_PER_NODE, MAX_WINDOWS_PER_NODE};
use tributary_job::spec::DataSpec;

use super::builder::{Builder, Built};
use super::{DataError, Dataset, StoreFactory};
use crate::assets::Assets;
use crate::language::text;
use crate::source::{CsvDialect, CsvTable, Table};
use crate::table;
use crate::table::bad_rows::{ReadMode, Skipped};
use crate::table::cells::TypedRow;
use crate::table::omissions::Omissions;
use crate::table::targets::OptionalColumnsTable;

impl Dataset {
    /// Reads and checks a CSV file: one header line, comma separated, UTF-8 in the columns that the job uses. Numeric
    /// cells out of bounds are clamped, empty cells count as missing values, and an unlisted category value is encoded
    /// as a one-hot vector of all zeros. The specification's limit on rows per person
    /// applies. `assets` are the public files that the specification may name.
    ///
    /// # Errors
    /// [`DataError`], which must not leave the agency.
    pub fn load_csv(path: &Path, spec: &DataSpec, assets: &Assets) -> Result<Self, DataError> {
        Self::load_csv_with_counts(path, spec, assets).map(|(data, _)| data)
    }

    /// Like [`Dataset::load_csv`], but also returns the numbers of truncated texts and of skipped texts.
    ///
    /// # Errors
    /// [`DataError`], which must not leave the agency.
    pub fn load_csv_with_counts(
        path: &Path,
        spec: &DataSpec,
        assets: &Assets,
    ) -> Result<(Self, Skipped), DataError> {
        let read = open_csv_table(table::open(path)?).and_then(|mut table| {
            Self::read_with_mode(&mut table, spec, assets, ReadMode::Strict, None)
        });
        read.map_err(|error| error.with_file(path))
    }

    /// As [`Dataset::load_csv`], from any source of bytes and without public files.
    ///
    /// # Errors
    /// [`DataError`], which must not leave the agency.
    pub fn read_csv(source: impl Read, spec: &DataSpec) -> Result<Self, DataError> {
        Self::read_table(&mut open_csv_table(source)?, spec, &Assets::none())
    }

    /// Reads a CSV file tolerantly, as a node must for a job: no cell can cause an error.
    ///
    /// Only an invalid header, an invalid specification or an unreadable file causes an error. [`Skipped`] describes
    /// how invalid cells are handled. A table without a usable row gives an empty dataset.
    ///
    /// # Errors
    /// [`DataError::Io`], [`DataError::Empty`] (no header), [`DataError::MissingColumn`],
    /// [`DataError::AmbiguousColumn`], [`DataError::Bounds`] or [`DataError::Tokenizer`].
    pub fn load_tolerant(
        path: &Path,
        spec: &DataSpec,
        assets: &Assets,
    ) -> Result<(Self, Skipped), DataError> {
        let read = open_csv_table(table::open(path)?)
            .and_then(|mut table| Self::read_table_tolerant(&mut table, spec, assets));
        read.map_err(|error| error.with_file(path))
    }

    /// As [`Dataset::load_tolerant`], from any source of bytes and without public files.
    ///
    /// # Errors
    /// As [`Dataset::load_tolerant`].
    pub fn read_tolerant(source: impl Read, spec: &DataSpec) -> Result<(Self, Skipped), DataError> {
        Self::read_table_tolerant(&mut open_csv_table(source)?, spec, &Assets::none())
    }

    /// Reads and validates a table of any format. Cells are interpreted identically in all formats.
    ///
    /// # Errors
    /// [`DataError`], which must not leave the agency.
    pub fn read_table(
        table: &mut dyn Table,
        spec: &DataSpec,
        assets: &Assets,
    ) -> Result<Self, DataError> {
        Self::read_with_mode(table, spec, assets, ReadMode::Strict, None).map(|(data, _)| data)
    }

    /// Reads a table of any format as [`Dataset::load_tolerant`] does: no cell can make it fail.
    ///
    /// # Errors
    /// As [`Dataset::load_tolerant`], and [`DataError::ColumnType`] or [`DataError::Mapping`].
    pub fn read_table_tolerant(
        table: &mut dyn Table,
        spec: &DataSpec,
        assets: &Assets,
    ) -> Result<(Self, Skipped), DataError> {
        Self::read_with_mode(table, spec, assets, ReadMode::Tolerant, None)
    }

    pub(crate) fn read_with_mode(
        table: &mut dyn Table,
        spec: &DataSpec,
        assets: &Assets,
        mode: ReadMode,
        stores: Option<StoreFactory<'_>>,
    ) -> Result<(Self, Skipped), DataError> {
        let (Built { dataset, over_person_limit, .. }, skipped) =
            Self::build(table, (spec, assets), (mode, stores), &mut || {})?;
        Ok((dataset, Skipped { over_person_limit, ..skipped }))
    }

    /// Reads a table, and calls `on_record` for each record that the builder accepts.
    pub(super) fn build(
        table: &mut dyn Table,
        (spec, assets): (&DataSpec, &Assets),
        (mode, stores): (ReadMode, Option<StoreFactory<'_>>),
        on_record: &mut dyn FnMut(),
    ) -> Result<(Built, Skipped), DataError> {
        let rule = table.identifier_rule();
        let mut builder = Builder::new(spec, rule);
        if let Some(stores) = stores {
            builder.use_stores(stores).map_err(DataError::from_store)?;
        }
        let push = |cells: &TypedRow| builder.push(cells).then(&mut *on_record).is_some();
        let table = &mut OptionalColumnsTable::new(table, spec);
        let mut omissions = Omissions::new(rule);
        let skipped = match &spec.text {
            Some(text) => {
                let mode_and_limit = (mode, MAX_WINDOWS_PER_NODE as usize);
                text::read_table(table, spec, text, mode_and_limit, assets, &mut omissions, push)?
            }
            None => {
                let mode_and_limit = (mode, MAX_RECORDS_PER_NODE as usize);
                table::read_table(table, spec, mode_and_limit, &mut omissions, push)?
            }
        };
        let built = builder.finish(omissions);
        built.dataset.check_storage()?;
        Ok((built, skipped))
    }
}

/// Opens a CSV table and detects its dialect.
fn open_csv_table<R: Read>(source: R) -> Result<CsvTable<R>, DataError> {
    CsvTable::with_dialect(source, CsvDialect::default(), None)
}
