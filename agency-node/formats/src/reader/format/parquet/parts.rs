//! A folder of Parquet files as one table, as Spark, Dask and DuckDB write it.
//!
//! Files and folders whose names begin with `_` or `.` are writer metadata. A partition folder such as `year=2024`
//! gives the column `year` that value in all files below it. The set of columns depends only on the names of the
//! partition folders and the schemas of the files. Files are read in name order.
//!
//! Registration validates the files strictly. A registered folder is read with the column list stored at registration,
//! and no single file's content makes the folder unreadable: a file may hold just one row, and refusing a job because
//! of that file would reveal the row's presence. For the same reason, a registered folder without files has no rows.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::lists::current_name;
use super::schema::MergedSchema;
use super::{ParquetTable, open_part, with_part_path};
use crate::error::DataError;
use crate::names::Names;
use crate::row::{Defect, Row};
use crate::{Batch, ColumnTypes, Notes, ReadOptions, SpanUnits, Structure, Table, Zone};

/// The file name extensions of Parquet files.
const EXTENSIONS: [&str; 3] = ["parquet", "pq", "parq"];

/// Maximum number of partition columns.
const MAX_DEPTH: usize = 16;

/// The partition name for a null value.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// The defect message of the placeholder row that replaces a damaged file, or the unread remainder of one.
const DAMAGED: &str = "a Parquet file in the folder cannot be read, so its rows are skipped";

/// One file and its partition values.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Part {
    path: PathBuf,
    /// The column name and value of each partition folder. An empty string stands for a missing value.
    partitions: Vec<(String, String)>,
}

/// A table that consists of the Parquet files in a folder.
pub struct ParquetFolder {
    folder: PathBuf,
    parts: std::vec::IntoIter<Part>,
    /// The merged schema of the files; `None` for a registered dataset.
    schema: Option<MergedSchema>,
    /// The files' columns, followed by the partition columns.
    columns: Vec<String>,
    /// Whether a column outside `columns` reads as missing, as in JSON lines, instead of being an error. This applies
    /// to datasets that were registered without a column list, where the presence of one file could otherwise decide
    /// whether a job is refused.
    accepts_any_column: bool,
    zone: Zone,
    timedeltas: SpanUnits,
    /// The column types that were stored at registration.
    stored_types: ColumnTypes,
    selected: Vec<String>,
    /// The file that is being read.
    open: Option<(ParquetTable, Part)>,
    /// For each selected column, whether the open file provides it.
    available: Vec<bool>,
    /// The number of rows that `next` has returned, over all files.
    rows: u64,
    /// The selected columns that contain UTC timestamps in any file that has been opened.
    instants: Vec<String>,
    /// The buffer for a row of the open file, without the partition columns. `inner_batch` is the buffer for a batch.
    inner: Row,
    inner_batch: Batch,
}

/// The contents of a folder.
#[derive(Default)]
struct FolderListing {
    parts: Vec<Part>,
    /// Sub-folders that are not partitions.
    other_folders: Vec<PathBuf>,
}

/// Returns the Parquet files of a folder and its partitions in name order. The list is empty if the path is not such a
/// folder.
pub fn parquet_parts(folder: &Path) -> Vec<PathBuf> {
    let mut found = FolderListing::default();
    // Listing errors are reported when the table is opened.
    _ = list_parts(folder, &[], &mut found);
    found.parts.into_iter().map(|part| part.path).collect()
}

fn list_parts(
    folder: &Path,
    partitions: &[(String, String)],
    found: &mut FolderListing,
) -> Result<(), DataError> {
    let to_io_error = |source| DataError::Io { path: folder.to_owned(), source };
    let entries: Result<Vec<_>, _> = std::fs::read_dir(folder).map_err(to_io_error)?.collect();
    let mut entries = entries.map_err(to_io_error)?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        // Symbolic links are skipped because they may form cycles. The computation of the dataset's version skips
        // symbolic links too.
        let Ok(kind) = entry.file_type() else { continue };
        if name.starts_with(['_', '.']) || kind.is_symlink() {
            continue;
        }
        match name.split_once('=').filter(|_| kind.is_dir()) {
            Some((column, value)) if partitions.len() < MAX_DEPTH => {
                let value = if value == NULL_PARTITION { String::new() } else { unescaped(value) };
                let mut partitions = partitions.to_vec();
                partitions.push((unescaped(column), value));
                // A partition that cannot be listed is treated like a file that cannot be opened.
                if list_parts(&path, &partitions, found).is_err() {
                    found.parts.push(Part { path, partitions });
                }
            }
            _ if kind.is_dir() => found.other_folders.push(path),
            _ if is_parquet(&path) => {
                found.parts.push(Part { path, partitions: partitions.to_vec() })
            }
            _ => {}
        }
    }
    Ok(())
}

fn is_parquet(path: &Path) -> bool {
    let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
    EXTENSIONS.iter().any(|known| known.eq_ignore_ascii_case(ending))
}

/// Decodes the percent escapes of a folder name: `%3A` is a colon.
fn unescaped(name: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), name.as_bytes());
    while let [first, tail @ ..] = rest {
        let digits = tail.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let escaped = byte.filter(|_| *first == b'%');
        bytes.push(escaped.unwrap_or(*first));
        rest = if escaped.is_some() { tail.get(2..).unwrap_or_default() } else { tail };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

impl ParquetFolder {
    /// Lists the files. Unless the dataset is registered, also checks that they form one table.
    ///
    /// # Errors
    /// [`DataError::Empty`] if the check finds no Parquet file, and [`DataError::Malformed`] if it finds an invalid
    /// file, or no column in common.
    pub fn new(folder: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let mut found = FolderListing::default();
        list_parts(folder, &[], &mut found)?;
        let merged_schema = (!options.is_registered).then(|| found.check(folder)).transpose()?;
        let columns = match (&options.folder_columns, &merged_schema) {
            (Some(columns), _) => {
                distinct(columns.iter().map(|name| current_name(name).to_owned()))
            }
            (None, Some(merged_schema)) => {
                let partition_columns = found.parts.iter().take(1).flat_map(Part::names);
                distinct(merged_schema.columns.iter().cloned().chain(partition_columns))
            }
            (None, None) => {
                let tables = found.parts.iter().filter_map(|part| open_part(&part.path).ok());
                let partition_columns = found.parts.iter().flat_map(Part::names);
                distinct(tables.flat_map(|table| table.column_names()).chain(partition_columns))
            }
        };
        Ok(Self {
            folder: folder.to_owned(),
            parts: found.parts.into_iter(),
            schema: merged_schema,
            columns,
            accepts_any_column: options.is_registered && options.folder_columns.is_none(),
            zone: options.zone.clone(),
            timedeltas: options.timedeltas.clone(),
            stored_types: options.types.clone(),
            selected: Vec::new(),
            open: None,
            available: Vec::new(),
            rows: 0,
            instants: Vec::new(),
            inner: Row::default(),
            inner_batch: Batch::default(),
        })
    }

    /// Opens a file for reading the selected columns. Also returns, for each of them, whether the file provides it.
    fn open_file(&self, part: &Part) -> Result<(ParquetTable, Vec<bool>), DataError> {
        let table =
            open_part(&part.path)?.in_zone(self.zone.clone()).with_timedeltas(&self.timedeltas);
        let (mut table, mut file_columns) =
            (table.with_stored_types(self.stored_types.clone()), self.selected.clone());
        let available = table.retain_available(&mut file_columns);
        table.select(&file_columns).map_err(|error| with_part_path(error, &part.path))?;
        Ok((table, available))
    }

    /// Calls `read` on the open file, and then on the following files until one yields rows. Returns `false` after the
    /// last file. If it returns `true` with no file open, a damaged file was skipped.
    fn advance(
        &mut self,
        read: impl Fn(&mut ParquetTable, &mut Row, &mut Batch) -> Result<bool, DataError>,
    ) -> Result<bool, DataError> {
        let error = loop {
            if let Some((table, part)) = &mut self.open {
                match read(table, &mut self.inner, &mut self.inner_batch) {
                    Ok(true) => return Ok(true),
                    Ok(false) => self.open = None,
                    Err(error) => break with_part_path(error, &part.path),
                }
            }
            let Some(part) = self.parts.next() else { return Ok(false) };
            let (table, available) = match self.open_file(&part) {
                Ok(opened) => opened,
                Err(error) => break error,
            };
            self.instants = distinct(self.instants.drain(..).chain(table.notes().instants));
            (self.open, self.available) = (Some((table, part)), available);
        };
        // An unregistered folder (one with a `schema`) reports every error. A fault of the storage is always reported,
        // whereas missing permissions are a property of the one file.
        let is_storage_fault = matches!(&error, DataError::Io { source, .. }
            if !matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound));
        if self.schema.is_some() || is_storage_fault {
            return Err(error);
        }
        self.open = None;
        Ok(true)
    }
}

/// Removes duplicate names, keeping the first occurrence of each.
fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = HashSet::new();
    names.filter(|name| seen.insert(name.clone())).collect()
}

impl FolderListing {
    /// Checks that the files form one table, and reads their schemas.
    fn check(&self, folder: &Path) -> Result<MergedSchema, DataError> {
        let first = self.parts.first().ok_or(DataError::Empty)?;
        if let Some(other) =
            self.other_folders.iter().find(|other| !parquet_parts(other).is_empty())
        {
            return Err(DataError::Malformed(format!(
                "{} also contains Parquet files: a table's subfolders must be named after a column, as in year=2024. \
                 Rename that subfolder, or move it out of the table's folder",
                other.display()
            )));
        }
        if let Some(other) = self.parts.iter().find(|part| !part.names().eq(first.names())) {
            let [other, first] = [&other.path, &first.path]
                .map(|path| path.strip_prefix(folder).unwrap_or(path).display().to_string());
            return Err(DataError::Malformed(format!(
                "the files in the folder do not form one table: {other} is partitioned by different columns than {first}"
            )));
        }
        let files: Vec<&Path> = self.parts.iter().map(|part| part.path.as_path()).collect();
        MergedSchema::from_files(folder, &files)
    }
}

impl Table for ParquetFolder {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::new(self.columns.iter().map(String::as_bytes));
        let find = |column: &String| match (names.find(column), &self.schema) {
            _ if self.accepts_any_column => Ok(column.clone()),
            (Ok(index), _) => Ok(self.columns.get(index).unwrap_or(column).clone()),
            (Err(error @ DataError::MissingColumn { .. }), Some(merged_schema)) => {
                Err(merged_schema.partial_column_error(column, &self.folder).unwrap_or(error))
            }
            (Err(error), _) => Err(error),
        };
        self.selected = columns.iter().map(find).collect::<Result<_, _>>()?;
        // Fail now if the files cannot provide a selected column.
        let Some(merged_schema) = &self.schema else { return Ok(()) };
        self.selected.iter().try_for_each(|column| merged_schema.check(column))?;
        self.parts.as_slice().first().map_or(Ok(()), |first| self.open_file(first).map(drop))
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if !self.advance(|table, row, _| table.next(row))? {
            return Ok(false);
        }
        self.rows += 1;
        row.start(self.rows, self.selected.len());
        let Some((_, part)) = &self.open else {
            row.set_defect(Defect::Malformed(DAMAGED));
            return Ok(true);
        };
        let mut in_file = 0;
        for (at, (name, is_available)) in self.selected.iter().zip(&self.available).enumerate() {
            if *is_available {
                row.copy(at, &self.inner, in_file);
                in_file += 1;
            } else {
                part.write_partition_value(name, at, row);
            }
        }
        Ok(true)
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        if !self.advance(|table, _, batch| table.next_batch(batch))? {
            return Ok(false);
        }
        batch.start(self.selected.len());
        let Some((_, part)) = &self.open else {
            batch.defective = 1;
            return Ok(true);
        };
        batch.rows = self.inner_batch.rows;
        let mut in_file = self.inner_batch.columns.iter_mut();
        for (column, (name, is_available)) in
            batch.columns.iter_mut().zip(self.selected.iter().zip(&self.available))
        {
            if *is_available {
                in_file
                    .next()
                    .into_iter()
                    .for_each(|file_column| std::mem::swap(column, file_column));
            } else {
                column.fill(batch.rows);
                part.write_partition_value(name, 0, &mut column.new_cells);
            }
        }
        Ok(true)
    }

    fn has_typed_texts(&self) -> bool {
        true
    }

    fn file_path(&self) -> Option<&str> {
        let (_, part) = self.open.as_ref()?;
        part.path.strip_prefix(&self.folder).ok()?.to_str()
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.columns.clone())
    }

    fn notes(&self) -> Notes {
        let merged_schema = self.schema.as_ref();
        let structure = Structure {
            columns: Some(self.columns.clone()),
            tied_columns: merged_schema
                .map(|merged_schema| merged_schema.tied.clone())
                .unwrap_or_default(),
            ..Structure::default()
        };
        let types =
            merged_schema.map(|merged_schema| merged_schema.types.clone()).unwrap_or_default();
        Notes { instants: self.instants.clone(), types, structure, ..Notes::default() }
    }
}

impl Part {
    /// Returns the names of the partition columns.
    fn names(&self) -> impl Iterator<Item = String> {
        self.partitions.iter().map(|(name, _)| name.clone())
    }

    /// Writes a partition value to a cell. `2024` becomes a number, as it would be in a column inside the Parquet
    /// files, and `007` stays a text.
    fn write_partition_value(&self, name: &str, at: usize, row: &mut Row) {
        let find_partition = |is_match: &dyn Fn(&str) -> bool| {
            self.partitions.iter().find(|(partition_name, _)| is_match(partition_name))
        };
        let find_ignoring_case =
            || find_partition(&|partition_name| partition_name.eq_ignore_ascii_case(name));
        let Some((_, value)) =
            find_partition(&|partition_name| partition_name == name).or_else(find_ignoring_case)
        else {
            return;
        };
        match value.parse::<i64>() {
            Ok(number) if number.to_string() == *value => row.set_integer(at, number),
            _ => row.set_text(at, value.as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use ::parquet::file::writer::SerializedFileWriter;
    use ::parquet::schema::parser::parse_message_type;

    use super::*;
    use crate::open;

    fn path(folder: &Path, name: &str) -> PathBuf {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    /// Writes a Parquet file with these columns and no rows.
    fn write_empty_file(path: &Path, columns: &str) {
        let schema = Arc::new(parse_message_type(&format!("message t {{ {columns} }}")).unwrap());
        let file = File::create(path).unwrap();
        SerializedFileWriter::new(file, schema, Default::default()).unwrap().close().unwrap();
    }

    #[test]
    fn schema_differences_fail_only_for_selected_columns() {
        let dir = tempfile::tempdir().unwrap();
        let first = "required int64 a; optional binary b (UTF8);";
        let text = "required binary a (UTF8); optional binary b (UTF8);";
        for (columns, requested, expected_message) in [
            ("optional binary b (UTF8); required double a;", "a", None),
            // pandas adds an index column when a row is dropped, and writes a numeric column as text if one of its
            // values is not a number.
            (
                "required int64 a; optional binary b (UTF8); optional int64 __index_level_0__;",
                "b",
                None,
            ),
            (text, "a", None),
            ("required int64 a;", "a", None),
            ("required int64 a;", "B", Some("2.parquet lacks the column \"b\" of 1.parquet")),
            (
                "required int64 a; required int32 c;",
                "c",
                Some("1.parquet lacks the column \"c\" of 2"),
            ),
            (
                "required int64 a; repeated int32 b;",
                "b",
                Some("a list, but a cell must hold one value"),
            ),
            ("required int64 a;", "ab", Some("no column \"ab\"")),
        ] {
            write_empty_file(&path(dir.path(), "1.parquet"), first);
            write_empty_file(&path(dir.path(), "2.parquet"), columns);
            let mut table = open(dir.path(), ReadOptions::from_path(dir.path())).unwrap();
            let error = table.select(&[requested.to_owned()]).err().map(|error| error.to_string());
            match expected_message {
                None => assert_eq!(error, None, "{columns}"),
                Some(expected_message) => {
                    assert!(error.as_ref().unwrap().contains(expected_message), "{error:?}")
                }
            }
        }
    }

    #[test]
    fn incompatible_file_is_reported_with_the_difference() {
        let dir = tempfile::tempdir().unwrap();
        let refusal =
            || open(dir.path(), ReadOptions::from_path(dir.path())).err().unwrap().to_string();
        let first = "required int64 a; optional binary b (UTF8);";
        write_empty_file(&path(dir.path(), "1.parquet"), first);
        write_empty_file(&path(dir.path(), "2.parquet"), "required int32 c;");
        let error = refusal();
        assert!(error.contains("2.parquet lacks the column \"a\" of 1.parquet"), "{error}");
        write_empty_file(&path(dir.path(), "2.parquet"), first);
        write_empty_file(&path(dir.path(), "old/1.parquet"), first);
        assert!(refusal().contains("old also contains Parquet files"), "{}", refusal());
        std::fs::remove_dir_all(dir.path().join("old")).unwrap();
        std::fs::write(dir.path().join("2.parquet"), "x").unwrap();
        assert!(refusal().contains("2.parquet"), "{}", refusal());
        std::fs::remove_file(dir.path().join("2.parquet")).unwrap();
        write_empty_file(&path(dir.path(), "year=2024/1.parquet"), first);
        assert!(refusal().contains("partitioned by different columns"), "{}", refusal());
    }
}
