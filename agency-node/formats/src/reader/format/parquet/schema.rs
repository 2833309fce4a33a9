//! Merges the schemas of the files in a Parquet folder.
//!
//! Adding or removing a single row can add a column to that row's file (pandas writes the data frame's index as a
//! column once a row is removed), change a column's type, or remove a column. Schemas may therefore differ: the table
//! has a column if all files have it, or if the files that have it hold more than half of all rows. Each file is read
//! with the column types that its own schema declares. The list of columns is determined and stored when the dataset is
//! registered.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use ::parquet::file::reader::FileReader as _;

use super::lists::{column_name, first_leaves};
use super::values::ColumnClass;
use super::{ParquetTable, open_part, with_part_path};
use crate::error::DataError;
use crate::names::Names;
use crate::{ColumnType, Table as _};

/// The merged schema of several files.
#[derive(Debug, Default)]
pub(super) struct MergedSchema {
    /// The columns that are in every file, or in files with more than half of all rows, in order of appearance.
    pub(super) columns: Vec<String>,
    /// The types of the columns whose type is compatible across all files.
    pub(super) types: BTreeMap<String, ColumnType>,
    /// The columns whose number of readable rows is exactly one short of a majority of all rows, so that adding or
    /// replacing one row could make them usable.
    pub(super) tied: Vec<String>,
    /// The excluded columns, each with a file that lacks it and one that has it.
    partial: BTreeMap<String, [PathBuf; 2]>,
    /// The columns that have an unsupported type in some file and are readable in at most half of all rows, each with
    /// the first such file.
    unusable: BTreeMap<String, PathBuf>,
}

/// Statistics of one column across the files.
#[derive(Debug, Default)]
struct ColumnStats {
    /// The number of rows in files that have the column. `readable_rows` counts those in files where its type is
    /// supported.
    rows: u64,
    readable_rows: u64,
    /// The column's common type across the files. It is `None` until a file declares a supported type, and `Some(None)`
    /// if the types are incompatible or one has no corresponding `ColumnType`.
    kind: Option<Option<ColumnType>>,
    /// The first file that has the column. `first_file_without` is the first file that lacks it, and
    /// `first_unsupported_file` is the first in which its type is unsupported.
    first_file_with: PathBuf,
    first_file_without: Option<PathBuf>,
    first_unsupported_file: Option<PathBuf>,
}

impl MergedSchema {
    /// Reads and merges the schemas of the files.
    ///
    /// # Errors
    /// [`DataError::Malformed`] if a file is not Parquet, or an error if every column is excluded because too few rows
    /// have it.
    pub(super) fn from_files(folder: &Path, files: &[&Path]) -> Result<Self, DataError> {
        let (mut names, mut stats_by_column) = (Vec::new(), HashMap::<String, ColumnStats>::new());
        let mut total_rows = 0_u64;
        for file in files {
            let table = open_part(file)?;
            let metadata = table.reader.metadata().file_metadata();
            // An invalid row count in a damaged file counts as 0.
            let (rows, mut file_columns) =
                (u64::try_from(metadata.num_rows()).unwrap_or(0), HashSet::new());
            for leaf in first_leaves(metadata.schema_descr()) {
                let column = &metadata.schema_descr().columns()[leaf];
                let name = column_name(column);
                let column_class = ColumnClass::from_descriptor(column);
                let stats = stats_by_column.entry(name.clone()).or_insert_with(|| {
                    names.push(name.clone());
                    let lacks = files.first().filter(|first| *first != file);
                    let lacks = lacks.map(|first| first.to_path_buf());
                    ColumnStats {
                        first_file_with: file.to_path_buf(),
                        first_file_without: lacks,
                        ..ColumnStats::default()
                    }
                });
                stats.add(column_class, rows, file);
                file_columns.insert(name);
            }
            for (_, stats) in
                stats_by_column.iter_mut().filter(|(name, _)| !file_columns.contains(*name))
            {
                stats.first_file_without.get_or_insert_with(|| file.to_path_buf());
            }
            total_rows = total_rows.saturating_add(rows);
        }
        let mut merged = Self::default();
        for name in names {
            let Some(ColumnStats {
                rows,
                readable_rows,
                kind,
                first_file_with: has,
                first_file_without: lacks,
                first_unsupported_file,
            }) = stats_by_column.remove(&name)
            else {
                continue;
            };
            let is_majority = |rows: u64| rows > total_rows.saturating_sub(rows);
            let is_tied =
                !is_majority(readable_rows) && is_majority(readable_rows.saturating_add(1));
            if is_tied && readable_rows > 0 {
                merged.tied.push(name.clone());
            }
            if let Some(lacks) = lacks.filter(|_| !is_majority(rows)) {
                merged.partial.insert(name, [lacks, has]);
                continue;
            }
            if let Some(file) = first_unsupported_file.filter(|_| !is_majority(readable_rows)) {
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

    /// Returns the error for a column that is excluded because the files that have it hold at most half of all rows, or
    /// `None` for any other column.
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
            ColumnClass::AllNull => self.readable_rows = self.readable_rows.saturating_add(rows),
            ColumnClass::Cells(kind) => {
                self.readable_rows = self.readable_rows.saturating_add(rows);
                self.kind = Some(self.kind.map_or(kind, |known| known?.unify(kind?)));
            }
            ColumnClass::Unsupported => {
                self.first_unsupported_file.get_or_insert_with(|| file.to_path_buf());
            }
        }
    }
}
