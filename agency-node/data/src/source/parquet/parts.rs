//! A folder of Parquet files as one table, as Spark, Dask and DuckDB write it.
//!
//! Files and folders whose names begin with `_` or a point are the writers' own notes. A folder `year=2024` says what the
//! column `year` is in all files below it. Which columns there are follows from names and schemas alone; rows come file by
//! file, by name.

use std::path::{Path, PathBuf};

use super::schema::Common;
use super::{ParquetTable, of_part, open_part};
use crate::error::DataError;
use crate::source::names::Names;
use crate::source::row::Row;
use crate::source::{Batch, ColumnTypes, Notes, Table, Zone};

/// How names of the files end.
const ENDINGS: [&str; 3] = ["parquet", "pq", "parq"];

/// Most columns that folders are named for.
const MAX_DEPTH: usize = 16;

/// What a partition is called that has no value.
const NO_VALUE: &str = "__HIVE_DEFAULT_PARTITION__";

/// One file, and the columns that its folders are named for.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Part {
    path: PathBuf,
    /// Name and value; an empty one is missing.
    named: Vec<(String, String)>,
}

/// The table.
pub struct ParquetFolder {
    folder: PathBuf,
    parts: std::vec::IntoIter<Part>,
    common: Common,
    /// Columns of the files, and then those of folders.
    columns: Vec<String>,
    /// How many of these are in the files.
    own: usize,
    zone: Zone,
    /// What columns were when the dataset was registered.
    known: ColumnTypes,
    /// Columns that were asked for, by their places.
    places: Vec<usize>,
    /// The file that is being read.
    open: Option<(ParquetTable, Part)>,
    /// Which of the chosen columns that files have it has cells of.
    given: Vec<bool>,
    rows: u64,
    instants: Vec<String>,
    inner: Row,
    inner_batch: Batch,
}

/// What a folder holds.
#[derive(Default)]
struct Found {
    parts: Vec<Part>,
    /// Folders that are named for no column.
    others: Vec<PathBuf>,
}

/// The files of a table that is a folder of Parquet files, by name; none for any other path.
pub fn parquet_parts(folder: &Path) -> Vec<PathBuf> {
    let mut found = Found::default();
    // What cannot be read is an error where the table is opened.
    _ = find(folder, &[], &mut found);
    found.parts.into_iter().map(|part| part.path).collect()
}

fn find(folder: &Path, named: &[(String, String)], found: &mut Found) -> Result<(), DataError> {
    let of_folder = |source| DataError::Io { path: folder.to_owned(), source };
    let entries: Result<Vec<_>, _> = std::fs::read_dir(folder).map_err(of_folder)?.collect();
    let mut entries = entries.map_err(of_folder)?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        // Links may lead back here, and the version of a dataset does not follow them either.
        let kind = entry.file_type().map_err(of_folder)?;
        if name.starts_with(['_', '.']) || kind.is_symlink() {
            continue;
        }
        match name.split_once('=').filter(|_| kind.is_dir()) {
            Some((column, value)) if named.len() < MAX_DEPTH => {
                let value = if value == NO_VALUE { String::new() } else { unescaped(value) };
                let mut named = named.to_vec();
                named.push((unescaped(column), value));
                find(&path, &named, found)?;
            }
            _ if kind.is_dir() => found.others.push(path),
            _ if is_parquet(&path) => found.parts.push(Part { path, named: named.to_vec() }),
            _ => {}
        }
    }
    Ok(())
}

fn is_parquet(path: &Path) -> bool {
    let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
    ENDINGS.iter().any(|known| known.eq_ignore_ascii_case(ending))
}

/// A name without the escapes of folders: `%3A` is a colon.
fn unescaped(name: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), name.as_bytes());
    while let [first, behind @ ..] = rest {
        let digits = behind.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let escaped = byte.filter(|_| *first == b'%');
        bytes.push(escaped.unwrap_or(*first));
        rest = if escaped.is_some() { behind.get(2..).unwrap_or_default() } else { behind };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

impl ParquetFolder {
    /// Reads the schemas.
    ///
    /// # Errors
    /// [`DataError::Empty`] without a Parquet file, and [`DataError::Malformed`] if one is none, or they have no column in
    /// common.
    pub fn new(folder: &Path, zone: Zone, known: ColumnTypes) -> Result<Self, DataError> {
        let mut found = Found::default();
        find(folder, &[], &mut found)?;
        let Found { parts, others } = found;
        let first = parts.first().ok_or(DataError::Empty)?.clone();
        if let Some(other) = others.iter().find(|other| !parquet_parts(other).is_empty()) {
            return Err(DataError::Malformed(format!(
                "{} has Parquet files of its own: folders within a table are named for a column, as year=2024. Rename it, \
                 or move it away",
                other.display()
            )));
        }
        if let Some(other) = parts.iter().find(|part| !are_alike(&first, part)) {
            let [other, first] = [&other.path, &first.path]
                .map(|path| path.strip_prefix(folder).unwrap_or(path).display().to_string());
            return Err(DataError::Malformed(format!(
                "the files of the folder are not one table: {other} is in folders named for other columns than {first}"
            )));
        }
        let files: Vec<&Path> = parts.iter().map(|part| part.path.as_path()).collect();
        let common = Common::of(folder, &files)?;
        let mut columns = common.columns.clone();
        let own = columns.len();
        // Some writers keep such a column in the files, too.
        let of_folders = first.named.into_iter().map(|(name, _)| name);
        let of_folders: Vec<String> = of_folders.filter(|name| !columns.contains(name)).collect();
        columns.extend(of_folders);
        let (places, given) = (Vec::new(), Vec::new());
        let (instants, inner) = (Vec::new(), Row::default());
        let (folder, parts, open, rows) = (folder.to_owned(), parts.into_iter(), None, 0);
        Ok(Self {
            folder,
            parts,
            common,
            columns,
            own,
            zone,
            known,
            places,
            open,
            given,
            rows,
            instants,
            inner,
            inner_batch: Batch::default(),
        })
    }

    /// Opens the next file; `false` after the last.
    fn open(&mut self) -> Result<bool, DataError> {
        let Some(part) = self.parts.next() else {
            self.open = None;
            return Ok(false);
        };
        let in_file = self.places.iter().filter(|place| **place < self.own);
        let mut own: Vec<String> =
            in_file.filter_map(|place| self.columns.get(*place).cloned()).collect();
        let table = open_part(&part.path)?.in_zone(self.zone.clone());
        let mut table = table.registered_as(self.known.clone());
        // Most rows have all of these columns: those that are not here are missing.
        self.given = table.keep_given(&mut own);
        table.select(&own).map_err(|error| of_part(error, &part.path))?;
        for column in table.notes().instants {
            if !self.instants.contains(&column) {
                self.instants.push(column);
            }
        }
        self.open = Some((table, part));
        Ok(true)
    }
}

impl Table for ParquetFolder {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::of(self.columns.iter().map(String::as_bytes));
        let find = |column: &String| {
            names.find(column).map_err(|error| match error {
                DataError::MissingColumn { .. } => {
                    self.common.lacks(column, &self.folder).unwrap_or(error)
                }
                error => error,
            })
        };
        let places: Result<Vec<usize>, _> = columns.iter().map(find).collect();
        self.places = places?;
        // What a file cannot give is an error now.
        let own = self.places.iter().filter(|place| **place < self.own);
        let mut own: Vec<String> =
            own.filter_map(|place| self.columns.get(*place).cloned()).collect();
        own.iter().try_for_each(|column| self.common.check(column))?;
        let Some(first) = self.parts.as_slice().first() else { return Ok(()) };
        let mut table = open_part(&first.path)?;
        table.keep_given(&mut own);
        table.select(&own)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if self.open.is_none() && !self.open()? {
            return Ok(false);
        }
        loop {
            let Some((table, part)) = &mut self.open else { return Ok(false) };
            if table.next(&mut self.inner).map_err(|error| of_part(error, &part.path))? {
                self.rows += 1;
                row.start(self.rows, self.places.len());
                let (mut in_file, mut given) = (0, self.given.iter());
                for (at, place) in self.places.iter().enumerate() {
                    if *place < self.own {
                        if given.next().is_some_and(|given| *given) {
                            row.copy(at, &self.inner, in_file);
                            in_file += 1;
                        }
                    } else if let Some(name) = self.columns.get(*place) {
                        part.put(name, at, row);
                    }
                }
                return Ok(true);
            }
            if !self.open()? {
                return Ok(false);
            }
        }
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        if self.open.is_none() && !self.open()? {
            return Ok(false);
        }
        loop {
            let Some((table, part)) = &mut self.open else { return Ok(false) };
            let inner = &mut self.inner_batch;
            if table.next_batch(inner).map_err(|error| of_part(error, &part.path))? {
                batch.start(self.places.len());
                batch.rows = inner.rows;
                let (mut in_file, mut given) = (inner.columns.iter_mut(), self.given.iter());
                for (column, place) in batch.columns.iter_mut().zip(&self.places) {
                    let is_own = *place < self.own;
                    if is_own && given.next().is_some_and(|given| *given) {
                        in_file.next().into_iter().for_each(|own| std::mem::swap(column, own));
                        continue;
                    }
                    column.fill(batch.rows);
                    if let Some(name) = self.columns.get(*place).filter(|_| !is_own) {
                        part.put(name, 0, &mut column.fresh);
                    }
                }
                return Ok(true);
            }
            if !self.open()? {
                return Ok(false);
            }
        }
    }

    fn has_typed_texts(&self) -> bool {
        true
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.columns.clone())
    }

    fn notes(&self) -> Notes {
        let (instants, types) = (self.instants.clone(), self.common.types.clone());
        Notes { instants, types, ..Notes::default() }
    }
}

impl Part {
    /// Writes what its folders say of a column into a cell. `2024` is a number, as it would be in the files, and `007` a text.
    fn put(&self, name: &str, at: usize, row: &mut Row) {
        let Some((_, value)) = self.named.iter().find(|(column, _)| column == name) else { return };
        match value.parse::<i64>() {
            Ok(number) if number.to_string() == *value => row.set_integer(at, number),
            _ => row.set_text(at, value.as_bytes()),
        }
    }
}

/// Whether two files are in folders named for the same columns.
fn are_alike(first: &Part, other: &Part) -> bool {
    let names = |part: &Part| part.named.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
    names(first) == names(other)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use ::parquet::file::writer::SerializedFileWriter;
    use ::parquet::schema::parser::parse_message_type;

    use super::*;
    use crate::source::tests::parquet;
    use crate::source::{Reading, open};

    fn path(folder: &Path, name: &str) -> PathBuf {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    /// A file without rows that has these columns.
    fn empty(path: &Path, columns: &str) {
        let schema = Arc::new(parse_message_type(&format!("message t {{ {columns} }}")).unwrap());
        let file = File::create(path).unwrap();
        SerializedFileWriter::new(file, schema, Default::default()).unwrap().close().unwrap();
    }

    #[test]
    fn files_of_a_folder_are_one_table_and_folders_may_be_columns() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("visits");
        for (name, who) in
            [("year=2025/ward=a%2Fb/part-0.parquet", 3), ("year=2024/ward=c/part-1.parquet", 2)]
        {
            let rows: Vec<_> = (0..who).map(|who| (who, Some(1.5), None, None, 1)).collect();
            parquet(&path(&root, name), &rows);
        }
        let none = "year=__HIVE_DEFAULT_PARTITION__/ward=c/part-2.parquet";
        parquet(&path(&root, none), &[(9, None, None, None, 0)]);
        for note in
            ["_SUCCESS", "year=2024/ward=c/.part-1.parquet.crc", "_temporary/0/part-9.parquet"]
        {
            std::fs::write(path(&root, note), "x").unwrap();
        }
        assert_eq!(parquet_parts(&root).len(), 3);
        let mut table = open(&root, Reading::of(&root)).unwrap();
        assert!(table.names().unwrap().ends_with(&["ill".into(), "year".into(), "ward".into()]));
        table.select(&["Year".into(), "who".into(), "ward".into()]).unwrap();
        let (mut row, mut rows, mut scratch) = (Row::default(), Vec::new(), Vec::new());
        while table.next(&mut row).unwrap() {
            let cells = (0..3)
                .map(|at| String::from_utf8_lossy(row.cell(at).text(&mut scratch)).into_owned());
            rows.push((row.line(), cells.collect::<Vec<_>>().join(" ")));
        }
        let expected = ["2024 0 c", "2024 1 c", "2025 0 a/b", "2025 1 a/b", "2025 2 a/b", " 9 c"];
        assert_eq!(rows, (1..).zip(expected.map(str::to_owned)).collect::<Vec<_>>());
        let error = table.select(&["yaer".into()]).unwrap_err().to_string();
        assert!(error.contains("is \"year\" meant?"), "{error}");
    }

    #[test]
    fn columns_that_some_file_lacks_or_has_otherwise_matter_to_who_asks_for_them() {
        let dir = tempfile::tempdir().unwrap();
        let first = "required int64 a; optional binary b (UTF8);";
        let text = "required binary a (UTF8); optional binary b (UTF8);";
        for (columns, asked, words) in [
            ("optional binary b (UTF8); required double a;", "a", None),
            // As pandas writes a file of which a row was taken out, and a column with a code among its numbers.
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
            ("required int64 a; repeated int32 b;", "b", Some("a list, and a cell has one value")),
            ("required int64 a;", "ab", Some("no column \"ab\"")),
        ] {
            empty(&path(dir.path(), "1.parquet"), first);
            empty(&path(dir.path(), "2.parquet"), columns);
            let mut table = open(dir.path(), Reading::of(dir.path())).unwrap();
            let error = table.select(&[asked.to_owned()]).err().map(|error| error.to_string());
            match words {
                None => assert_eq!(error, None, "{columns}"),
                Some(words) => assert!(error.as_ref().unwrap().contains(words), "{error:?}"),
            }
        }
    }

    #[test]
    fn a_file_that_is_of_another_table_is_named_with_what_differs() {
        let dir = tempfile::tempdir().unwrap();
        let refusal = || open(dir.path(), Reading::of(dir.path())).err().unwrap().to_string();
        let first = "required int64 a; optional binary b (UTF8);";
        empty(&path(dir.path(), "1.parquet"), first);
        empty(&path(dir.path(), "2.parquet"), "required int32 c;");
        let error = refusal();
        assert!(error.contains("2.parquet lacks the column \"a\" of 1.parquet"), "{error}");
        empty(&path(dir.path(), "2.parquet"), first);
        empty(&path(dir.path(), "old/1.parquet"), first);
        assert!(refusal().contains("old has Parquet files of its own"), "{}", refusal());
        std::fs::remove_dir_all(dir.path().join("old")).unwrap();
        std::fs::write(dir.path().join("2.parquet"), "x").unwrap();
        assert!(refusal().contains("2.parquet"), "{}", refusal());
        std::fs::remove_file(dir.path().join("2.parquet")).unwrap();
        empty(&path(dir.path(), "year=2024/1.parquet"), first);
        assert!(refusal().contains("in folders named for other columns"), "{}", refusal());
    }
}
