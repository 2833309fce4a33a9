//! Merges the schemas of the files in a Parquet folder.
//!
//! One row can add a column to its file (pandas stores the index once a row is removed), change a column's type, or
//! remove a column. Schemas may therefore differ: the table has the columns that all files have or that cover most
//! rows, and each file is read with its own types. The majority is determined at registration, and the columns are
//! stored.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use ::parquet::file::reader::FileReader as _;

use super::values::ColumnClass;
use super::{ParquetTable, open_part, with_part_path};
use crate::error::DataError;
use crate::source::names::Names;
use crate::source::{ColumnType, Table as _};

/// The merged schema of several files.
#[derive(Debug, Default)]
pub(super) struct MergedSchema {
    /// The columns that every file has or that cover most rows, in order of appearance.
    pub(super) columns: Vec<String>,
    /// The types of the columns whose type is compatible across all files.
    pub(super) types: BTreeMap<String, ColumnType>,
    /// Columns that are not in `columns` or are unusable, but would be with one row more or another row in place of one.
    pub(super) tied: Vec<String>,
    /// The excluded columns, each with a file that lacks it and one that has it.
    partial: BTreeMap<String, [PathBuf; 2]>,
    /// The columns that have an unsupported type in some file and are not readable in most rows, each with that file.
    unusable: BTreeMap<String, PathBuf>,
}

/// Statistics of one column across the files.
#[derive(Debug, Default)]
struct ColumnStats {
    /// The rows in files that have the column. `with_cells` counts those in which its type is supported.
    rows: u64,
    with_cells: u64,
    /// The column's common type in all files that declare one.
    kind: Option<Option<ColumnType>>,
    /// The first file that has the column. The next fields are the first that lacks it, and the first with an
    /// unsupported type.
    has: PathBuf,
    lacks: Option<PathBuf>,
    without_cells: Option<PathBuf>,
}

impl MergedSchema {
    /// Reads and merges the schemas of the files.
    ///
    /// # Errors
    /// [`DataError::Malformed`] if a file is not Parquet, or an error if the files have no column in common.
    pub(super) fn from_files(folder: &Path, files: &[&Path]) -> Result<Self, DataError> {
        let (mut names, mut all) = (Vec::new(), HashMap::<String, ColumnStats>::new());
        let mut total = 0_u64;
        for file in files {
            let table = open_part(file)?;
            let metadata = table.reader.metadata().file_metadata();
            // An invalid row count in a damaged file counts as 0.
            let (rows, mut file_columns) =
                (u64::try_from(metadata.num_rows()).unwrap_or(0), HashSet::new());
            for column in metadata.schema_descr().columns() {
                let name = column.path().string();
                let found = ColumnClass::from_descriptor(column);
                let stats = all.entry(name.clone()).or_insert_with(|| {
                    names.push(name.clone());
                    let lacks = files.first().filter(|first| *first != file);
                    let lacks = lacks.map(|first| first.to_path_buf());
                    ColumnStats { has: file.to_path_buf(), lacks, ..ColumnStats::default() }
                });
                stats.add(found, rows, file);
                file_columns.insert(name);
            }
            for (_, stats) in all.iter_mut().filter(|(name, _)| !file_columns.contains(*name)) {
                stats.lacks.get_or_insert_with(|| file.to_path_buf());
            }
            total = total.saturating_add(rows);
        }
        let mut merged = Self::default();
        for name in names {
            let Some(ColumnStats { rows, with_cells, kind, has, lacks, without_cells }) =
                all.remove(&name)
            else {
                continue;
            };
            let is_majority = |rows: u64| rows > total.saturating_sub(rows);
            let is_tied = !is_majority(with_cells) && is_majority(with_cells.saturating_add(1));
            if is_tied && with_cells > 0 {
                merged.tied.push(name.clone());
            }
            if let Some(lacks) = lacks.filter(|_| !is_majority(rows)) {
                merged.partial.insert(name, [lacks, has]);
                continue;
            }
            if let Some(file) = without_cells.filter(|_| !is_majority(with_cells)) {
                merged.unusable.insert(name.clone(), file);
            }
            merged.types.extend(kind.flatten().map(|kind| (name.clone(), kind)));
            merged.columns.push(name);
        }
        if let (true, Some(name)) = (merged.columns.is_empty(), merged.partial.keys().next()) {
            return Err(merged.partial_column_error(name, folder).unwrap_or(DataError::Empty));
        }
        Ok(merged)
    }

    /// Returns the error for a column that only some files have, or `None` for any other column.
    pub(super) fn partial_column_error(&self, column: &str, folder: &Path) -> Option<DataError> {
        let names: Vec<&String> = self.partial.keys().collect();
        let at = Names::new(names.iter().map(|name| name.as_bytes())).find(column).ok()?;
        let name = names.get(at)?;
        let [lacks, has] = self.partial.get(*name)?;
        let [lacks, has] = [lacks, has]
            .map(|path| path.strip_prefix(folder).unwrap_or(path).display().to_string());
        Some(DataError::PartLacksColumn { column: (*name).clone(), lacks, has })
    }

    /// Checks that a column is usable.
    ///
    /// # Errors
    /// The error from the file that makes the column unusable.
    pub(super) fn check(&self, column: &str) -> Result<(), DataError> {
        let Some(file) = self.unusable.get(column) else { return Ok(()) };
        let select = |mut table: ParquetTable| table.select(&[column.to_owned()]);
        open_part(file).and_then(select).map_err(|error| with_part_path(error, file))
    }
}

impl ColumnStats {
    /// Records a file of `rows` rows that has the column.
    fn add(&mut self, found: ColumnClass, rows: u64, file: &Path) {
        self.rows = self.rows.saturating_add(rows);
        match found {
            // An all-null column is compatible with any type.
            ColumnClass::AllNull => self.with_cells = self.with_cells.saturating_add(rows),
            ColumnClass::Cells(kind) => {
                self.with_cells = self.with_cells.saturating_add(rows);
                self.kind = Some(self.kind.map_or(kind, |known| known?.unify(kind?)));
            }
            ColumnClass::Unsupported => {
                self.without_cells.get_or_insert_with(|| file.to_path_buf());
            }
        }
    }
}
