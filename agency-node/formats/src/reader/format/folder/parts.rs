//! The table files that a folder's pattern matches, as parts of one table.
//!
//! Registration requires that all parts have the same columns and are written alike. Afterwards each part is read by the
//! stored settings and its own header, and one that cannot be read costs only its own rows.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::listing::{Entry, list_by};
use super::pattern::{LABEL, PERSON};
use crate::error::DataError;
use crate::{
    CsvDialect, Defect, Format, Names, Notes, ReadOptions, Row, Structure, Table, WholeRow,
    column_key, open_plain,
};

/// A row's line is its line within its part, plus the part's number times this.
pub(crate) const LINES_PER_PART: u64 = 1_000_000_000;

pub(super) const DAMAGED: &str = "is damaged, or lacks a column of the table: export it again";

/// A table that consists of several files.
pub(crate) struct Parts {
    root: PathBuf,
    options: ReadOptions,
    entries: std::vec::IntoIter<Entry>,
    /// The table's columns, if its format has a header.
    columns: Option<Vec<String>>,
    selected: Vec<String>,
    open: Option<OpenPart>,
    /// The part that is being read.
    current: Option<Entry>,
    /// The merged notes of the parts that have been read.
    notes: Option<Notes>,
}

struct OpenPart {
    table: Box<dyn Table>,
    /// The position in this part of each of the table's columns.
    positions: Vec<usize>,
    has_rows: bool,
}

/// The result of reading on.
enum Step {
    Row,
    DamagedPart,
    End,
}

impl Parts {
    pub(crate) fn new(root: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let pattern = options.part.pattern.as_ref();
        if pattern.is_some_and(|pattern| pattern.has(PERSON) || pattern.has(LABEL)) {
            let problem = "table files state persons and labels in their columns: replace the pattern's placeholders with *";
            return Err(DataError::Unsupported(problem.to_owned()));
        }
        let mut entries = list_by(root, pattern, options.format)?;
        entries.retain(|entry| entry.problem.is_none());
        let mut columns = options.folder_columns.clone();
        if columns.is_none() && !options.is_registered {
            let first = entries.first().ok_or(DataError::Empty)?;
            columns = open_plain(&root.join(&first.path), options)
                .map_err(|error| in_part(first, &error))?
                .names();
        }
        Ok(Self {
            root: root.to_owned(),
            options: options.clone(),
            entries: entries.into_iter(),
            columns,
            selected: Vec::new(),
            open: None,
            current: None,
            notes: None,
        })
    }

    fn open_part(&self, entry: &Entry) -> Result<OpenPart, DataError> {
        let mut table = open_plain(&self.root.join(&entry.path), &self.options)?;
        let mut positions = Vec::new();
        if let (Some(columns), Some(own)) = (&self.columns, table.names()) {
            let find = |column: &String| {
                let by_key = || own.iter().position(|name| column_key(name) == column_key(column));
                own.iter().position(|name| name == column).or_else(by_key)
            };
            positions = columns.iter().filter_map(find).collect();
            if positions.len() < columns.len()
                || (self.options.folder_columns.is_none() && own.len() > columns.len())
            {
                let problem = "has other columns than the first file: select the parts of one table with --pattern";
                return Err(DataError::Unsupported(problem.to_owned()));
            }
        }
        table.select(&self.selected)?;
        Ok(OpenPart { table, positions, has_rows: false })
    }

    /// Calls `read` on the open part, and then on the following ones until it finds a row.
    fn find_row(
        &mut self,
        read: &mut dyn FnMut(&mut dyn Table) -> Result<bool, DataError>,
    ) -> Result<Step, DataError> {
        loop {
            if let Some(part) = &mut self.open
                && read(part.table.as_mut())?
            {
                part.has_rows = true;
                return Ok(Step::Row);
            }
            if let Some(part) = self.open.take().filter(|part| part.has_rows) {
                self.merge_notes(part.table.notes())?;
            }
            self.current = self.entries.next();
            let Some(entry) = &self.current else { return Ok(Step::End) };
            self.open = Some(self.open_part(entry)?);
        }
    }

    /// Like [`Self::find_row`], but a registered table fails only on a fault of the storage.
    fn advance(
        &mut self,
        read: &mut dyn FnMut(&mut dyn Table) -> Result<bool, DataError>,
    ) -> Result<Step, DataError> {
        self.find_row(read).or_else(|error| {
            let is_storage_fault = matches!(&error, DataError::Io { source, .. } if source.raw_os_error().is_some()
                && !matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound | ErrorKind::InvalidInput));
            self.open = None;
            match &self.current {
                _ if is_storage_fault => Err(error),
                Some(entry) if !self.options.is_registered => Err(in_part(entry, &error)),
                _ => Ok(Step::DamagedPart),
            }
        })
    }

    fn first_line(&self) -> u64 {
        self.current.as_ref().map_or(0, |entry| entry.number * LINES_PER_PART)
    }

    fn merge_notes(&mut self, mut new: Notes) -> Result<(), DataError> {
        let (first_line, quotes) = (self.first_line(), std::mem::take(&mut new.structure.quotes));
        // A rule for multi-line cells that suits one part may not suit the next, so only a quoting convention is stored.
        new.dialect = new.dialect.map(|dialect| CsvDialect {
            multiline: Some(true),
            text_rule: None,
            ..dialect
        });
        if !self.options.utf8_parts.is_empty() {
            // Each part is read in its own encoding.
            new.structure.encoding = None;
        }
        let other_lines_above = new.structure.other_lines_above.take();
        let all = self.notes.get_or_insert_with(|| Notes {
            dialect: new.dialect,
            structure: new.structure.clone(),
            ..Notes::default()
        });
        let shared = Structure {
            quotes: Default::default(),
            other_lines_above: None,
            ..all.structure.clone()
        };
        let has_other_types = new
            .types
            .iter()
            .any(|(name, kind)| all.types.get(name).is_some_and(|known| known != kind));
        if !self.options.is_registered
            && (all.dialect != new.dialect || shared != new.structure || has_other_types)
        {
            let problem = "differs from the first file in its delimiter, title lines, encoding or types: export all parts alike";
            return Err(DataError::Unsupported(problem.to_owned()));
        }
        all.structure.other_lines_above = all.structure.other_lines_above.or(other_lines_above);
        let known = &mut all.structure.quotes;
        for (known, line) in [
            (&mut known.stray_mark, quotes.stray_mark),
            (&mut known.backslash, quotes.backslash),
            (&mut known.literal_backslash, quotes.literal_backslash),
            (&mut known.row_like_text, quotes.row_like_text),
        ] {
            *known = known.or(line.map(|line| first_line + line));
        }
        if let Some((rows, line)) = new.blank_rows {
            all.blank_rows.get_or_insert((0, first_line + line)).0 += rows;
        }
        if let Some(mut skipped) = new.non_records {
            let rows = std::mem::take(&mut skipped.rows);
            skipped.first_line += first_line;
            all.non_records.get_or_insert(skipped).rows += rows;
        }
        new.instants.retain(|name| !all.instants.contains(name));
        all.instants.extend(new.instants);
        all.types.extend(new.types);
        Ok(())
    }
}

impl Table for Parts {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        if let Some(known) = &self.columns {
            let names = Names::new(known.iter().map(String::as_bytes));
            columns.iter().try_for_each(|column| names.find(column).map(drop))?;
        }
        self.selected = columns.to_vec();
        let first = self.entries.as_slice().first().filter(|_| !self.options.is_registered);
        first.map_or(Ok(()), |entry| self.open_part(entry).map(drop))
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        match self.advance(&mut |table| table.next(row))? {
            Step::End => return Ok(false),
            Step::Row => row.shift_line(self.first_line()),
            Step::DamagedPart => {
                row.start(self.first_line(), self.selected.len());
                row.set_defect(Defect::Malformed(DAMAGED));
            }
        }
        Ok(true)
    }

    fn next_texts(
        &mut self,
        on_text: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        let mut is_readable = None;
        let step = self.advance(&mut |table| {
            is_readable = table.next_texts(on_text)?;
            Ok(is_readable.is_some())
        })?;
        Ok(if matches!(step, Step::DamagedPart) { Some(false) } else { is_readable })
    }

    fn whole_row(&self, whole: &mut WholeRow) {
        let Some(part) = &self.open else { return };
        part.table.whole_row(whole);
        if !whole.is_ragged && !part.positions.is_empty() {
            let own = std::mem::take(&mut whole.cells);
            whole.cells.start(own.line(), part.positions.len());
            part.positions
                .iter()
                .enumerate()
                .for_each(|(at, from)| whole.cells.copy(at, &own, *from));
        }
        whole.cells.shift_line(self.first_line());
    }

    fn file_path(&self) -> Option<&str> {
        Some(&self.current.as_ref()?.name)
    }

    fn names(&self) -> Option<Vec<String>> {
        self.columns.clone()
    }

    fn has_typed_texts(&self) -> bool {
        !matches!(self.options.format, Format::Csv | Format::Fixed)
    }

    fn notes(&self) -> Notes {
        let mut notes = self.notes.clone().unwrap_or_default();
        notes.structure.columns = self.names();
        notes
    }
}

/// Returns the files that hold a table's rows: `path` itself, or the files of a folder that match its pattern.
pub fn table_files(path: &Path, options: &ReadOptions) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    // Listing errors are reported when the table is opened.
    let entries = list_by(path, options.part.pattern.as_ref(), options.format).unwrap_or_default();
    entries
        .iter()
        .filter(|entry| entry.problem.is_none())
        .map(|entry| path.join(&entry.path))
        .collect()
}

/// One file of a table in parts.
pub struct PartFile {
    pub(crate) path: PathBuf,
    /// The path within the folder.
    pub(crate) name: String,
    /// What the whole table adds to the numbers of this file's lines.
    pub(crate) line_offset: u64,
}

/// Returns the files of a table in parts, and none for any other table.
pub fn part_files(root: &Path, options: &ReadOptions) -> Vec<PartFile> {
    let pattern = options.part.pattern.as_ref();
    if pattern.is_none() || options.format.has_file_per_record() || !root.is_dir() {
        return Vec::new();
    }
    let to_file = |entry: Entry| PartFile {
        path: root.join(entry.path),
        name: entry.name,
        line_offset: entry.number * LINES_PER_PART,
    };
    let entries = list_by(root, pattern, options.format).unwrap_or_default();
    entries.into_iter().filter(|entry| entry.problem.is_none()).map(to_file).collect()
}

fn in_part(entry: &Entry, error: &DataError) -> DataError {
    DataError::Record { file: entry.name.clone(), problem: error.to_string() }
}
