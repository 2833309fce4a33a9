//! The CSV reader: a header, then one row per line. Quoted cells may span several lines.

mod evidence;
mod header;
mod line;
mod lines;
mod multiline;
mod quoting;
mod record;
mod records;
mod simple;
mod title;

use std::io::Read;

use self::header::HeaderPosition;
use self::line::Escape;
pub use self::multiline::{OpenEnds, TextRule};
pub use self::quoting::{QuoteEvidence, Quoting};
use self::record::Record;
use self::records::{MultilineMode, RecordReader, RecordStatus};
use crate::batch::{Batch, MAX_BATCH_ROWS};
use crate::dictionary::Dictionary;
use crate::error::{DataError, UNCLOSED_QUOTE};
use crate::names::Names;
use crate::reader::decode::Utf8Reader;
use crate::reader::signature::{first_line, foreign_format};
use crate::row::{Defect, Row};
use crate::{Notes, Structure, Table, WholeRow};

/// The message for a line that exceeds [`lines::MAX_LINE_BYTES`].
const LONG_LINE: &str = "the line is longer than the limit of 64 MiB: shorten its cells, or check that each row ends with a line break";

/// Unwraps a cell written as `="01001"`, the notation that makes Excel keep leading zeros.
fn unwrap_excel_text(cell: &[u8]) -> &[u8] {
    let text = cell.strip_prefix(b"=\"").and_then(|text| text.strip_suffix(b"\""));
    text.filter(|text| !text.contains(&b'"')).unwrap_or(cell)
}

/// Adds a row to a batch. Each cell is a pair `(bytes, length)`, whose text is the first `length` of the bytes.
#[inline(always)]
fn push_batch_row<'a>(
    dictionaries: &mut [Dictionary],
    batch: &mut Batch,
    cells: impl Iterator<Item = (&'a [u8], usize)>,
) {
    for ((dictionary, column), cell) in dictionaries.iter_mut().zip(&mut batch.columns).zip(cells) {
        let put = |row: &mut Row, at| row.set_text(at, cell.0.get(..cell.1).unwrap_or_default());
        column.codes.push(dictionary.code_of_text(cell, &mut column.new_cells, put));
    }
    batch.rows += 1;
}

/// The dialect of a CSV file. Unset fields are detected from the file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CsvDialect {
    /// The cell delimiter; detected from the header if unset.
    pub delimiter: Option<u8>,
    /// Number of lines above the header; detected from the first lines if unset.
    pub lines_above: Option<usize>,
    /// Number of header lines; detected from the first lines if unset.
    pub header_lines: Option<usize>,
    /// Whether quoted cells may span lines. If this is unset, such cells are allowed.
    pub multiline: Option<bool>,
    /// The rule that distinguishes new rows from the continuation lines of a quoted cell. If it is unset, a default
    /// rule applies. Either rule is used only when `multiline` is `Some(true)`; when `multiline` is unset, only the
    /// quotation marks decide.
    pub text_rule: Option<TextRule>,
    /// The quoting convention. Takes precedence over `multiline` and `text_rule`.
    pub quoting: Option<Quoting>,
}

/// A CSV table.
pub struct CsvTable<R> {
    records: RecordReader<Utf8Reader<R>>,
    header: Record,
    /// The position of the header.
    header_position: HeaderPosition,
    /// The index of each selected column in the header.
    positions: Vec<usize>,
    record: Record,
    /// The line at which `record` begins, and whether its last quoted cell is never closed.
    record_line: u64,
    is_unclosed: bool,
    /// The all-empty rows anywhere between the header and the latest non-empty row, as (number of rows, line number of
    /// the first).
    blank: (u64, u64),
    /// Like `blank`, for the all-empty rows since the last non-empty row.
    blank_since: (u64, u64),
    keeps_blank_rows: bool,
    /// One dictionary per selected column, once batches are read.
    dictionaries: Vec<Dictionary>,
}

impl<R: Read> CsvTable<R> {
    /// Opens a table with this delimiter and reads its header.
    ///
    /// # Errors
    /// [`DataError::Empty`] if there is no header, or an I/O error.
    pub fn new(source: R, delimiter: u8) -> Result<Self, DataError> {
        let dialect = CsvDialect { delimiter: Some(delimiter), ..CsvDialect::default() };
        Self::with_dialect(source, dialect, None)
    }

    /// Like [`CsvTable::new`], with the given dialect and encoding.
    ///
    /// # Errors
    /// As [`CsvTable::new`].
    pub fn with_dialect(
        source: R,
        dialect: CsvDialect,
        encoding: Option<&'static encoding_rs::Encoding>,
    ) -> Result<Self, DataError> {
        let CsvDialect {
            delimiter,
            lines_above: above,
            header_lines: lines,
            multiline,
            text_rule: texts,
            quoting,
        } = dialect;
        let records =
            RecordReader::new(Utf8Reader::new(source, encoding), delimiter.unwrap_or(b','));
        let mut records =
            records.map_err(|source| DataError::Io { path: Default::default(), source })?;
        // If the header's position is known, only the file's first line is checked for signs of another file format.
        let start =
            if above.is_some() { first_line(records.buffered()) } else { records.buffered() };
        if let Some(foreign_description) = foreign_format(start) {
            return Err(DataError::Malformed(foreign_description.to_owned()));
        }
        let (header, position) = header::read(&mut records, delimiter.is_some(), above, lines)?;
        let width = header.len();
        let by_rule =
            || MultilineMode::Rule(texts.unwrap_or_else(|| TextRule::default_for_width(width)));
        records.start(
            width,
            match (quoting, multiline) {
                (Some(Quoting::Standard), _) => MultilineMode::Standard(Escape::Doubled),
                (Some(Quoting::Backslash), _) => MultilineMode::Standard(Escape::Backslash),
                (Some(Quoting::SingleLine), _) | (None, Some(false)) => MultilineMode::SingleLine,
                (None, None) => MultilineMode::Detect(u64::MAX),
                (None, Some(true)) => by_rule(),
            },
        );
        let (positions, record) = (Vec::new(), Record::default());
        let (blank, blank_since, dictionaries) = Default::default();
        let keeps_blank_rows = false;
        Ok(Self {
            records,
            header,
            header_position: position,
            positions,
            record,
            record_line: 0,
            is_unclosed: false,
            blank,
            blank_since,
            keeps_blank_rows,
            dictionaries,
        })
    }

    /// Sets whether [`Table::next`] returns rows whose cells are all empty. An empty line is such a row only in a table of
    /// one column.
    #[must_use]
    pub fn keeping_blank_rows(self, keeps_blank_rows: bool) -> Self {
        Self { keeps_blank_rows, ..self }
    }

    /// Refines a missing-column error if a later line contains the missing column's name and may be the real header.
    fn suggest_later_header(&self, error: DataError) -> DataError {
        let DataError::MissingColumn { column, .. } = &error else { return error };
        let lines = self.records.buffered_lines();
        let Some(position) = title::line_with(lines, self.records.delimiter, column) else {
            return error;
        };
        DataError::HeaderBelow {
            column: column.clone(),
            line: self.records.line() + position as u64,
        }
    }
}

impl<R: Read> Table for CsvTable<R> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::new(self.header.iter());
        let found: Result<Vec<usize>, _> = columns.iter().map(|c| names.find(c)).collect();
        self.positions = found.map_err(|error| self.suggest_later_header(error))?;
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let (width, record) = (self.header.len(), &mut self.record);
        let (line, found) = loop {
            let line = self.records.line();
            let found = self.records.next(record);
            match found.map_err(|source| DataError::Io { path: Default::default(), source })? {
                None => return Ok(false),
                // Empty lines, and the rows of only delimiters that spreadsheets add.
                Some(_) if record.is_blank() => {
                    let is_row = record.len() > 1 || width == 1;
                    if is_row && self.keeps_blank_rows {
                        row.start(line, self.positions.len());
                        return Ok(true);
                    }
                    let (rows, first) = &mut self.blank_since;
                    *first = if *rows == 0 { line } else { *first };
                    *rows += u64::from(is_row);
                }
                Some(found) => break (line, found),
            }
        };
        let (rows, first) = std::mem::take(&mut self.blank_since);
        if rows > 0 {
            self.blank =
                (self.blank.0 + rows, if self.blank.0 == 0 { first } else { self.blank.1 });
        }
        row.start(line, self.positions.len());
        (self.record_line, self.is_unclosed) = (line, found == RecordStatus::Unclosed);
        if record.size() > lines::MAX_LINE_BYTES && (self.is_unclosed || !record.fits(width)) {
            row.set_defect(Defect::Malformed(LONG_LINE));
            return Ok(true);
        }
        if self.is_unclosed {
            row.set_defect(Defect::Malformed(UNCLOSED_QUOTE));
            return Ok(true);
        }
        if found == RecordStatus::Unquoted {
            row.set_defect(Defect::Malformed(
                "the row has no quoted field, unlike every row at registration, so it looks like part of a multi-line \
                 field: put the row's text fields in quotation marks",
            ));
            return Ok(true);
        }
        // Empty cells beyond the header's width come from trailing delimiters and are accepted.
        if !record.fits(width) {
            let (expected, found) = (width as u64, record.len() as u64);
            row.set_defect(Defect::Ragged { expected, found });
            return Ok(true);
        }
        for (i, at) in self.positions.iter().enumerate() {
            row.set_text(i, unwrap_excel_text(record.get(*at)));
        }
        Ok(true)
    }

    fn whole_row(&self, whole: &mut WholeRow) {
        let width = self.header.len();
        whole.is_ragged = self.is_unclosed || !self.record.fits(width);
        // A note has few cells, and a damaged line may have millions.
        let cells = self.record.len().min(if whole.is_ragged { width + 100 } else { width });
        whole.cells.start(self.record_line, cells);
        (0..cells).for_each(|at| whole.cells.set_text(at, unwrap_excel_text(self.record.get(at))));
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        let width = self.positions.len();
        batch.start(width);
        self.dictionaries.resize_with(width, || Dictionary::new(width));
        for (dictionary, column) in self.dictionaries.iter_mut().zip(&mut batch.columns) {
            dictionary.start(column, false);
        }
        let (dialect, mut row, mut spans) =
            (self.records.fast_path_format(), Row::default(), Vec::new());
        // Long texts can fill a column's dictionary, which ends the batch before it has `MAX_BATCH_ROWS` rows.
        while batch.rows < MAX_BATCH_ROWS && !self.dictionaries.iter().any(Dictionary::is_full) {
            if let Some(dialect) = dialect {
                let (bytes, max_rows) = (self.records.buffered(), MAX_BATCH_ROWS - batch.rows);
                let (rows, length) = simple::read(bytes, dialect, max_rows, &mut spans, |spans| {
                    push_batch_row(
                        &mut self.dictionaries,
                        batch,
                        self.positions.iter().map(|position| {
                            let (start, end) = spans.get(*position).copied().unwrap_or_default();
                            (bytes.get(start..).unwrap_or_default(), end - start)
                        }),
                    );
                });
                self.records.consume(length);
                if rows == max_rows {
                    break;
                }
            }
            if !self.next(&mut row)? {
                break;
            }
            if row.defect().is_some() {
                batch.defective += 1;
                continue;
            }
            let texts = (0..width).map(|at| row.untrimmed_text(at));
            push_batch_row(&mut self.dictionaries, batch, texts.map(|text| (text, text.len())));
        }
        Ok(batch.rows > 0 || batch.defective > 0)
    }

    fn notes(&self) -> Notes {
        let (rule, misread_rows) = self.records.evidence.best_rule();
        // A rule that requires a quoted cell in every row (`quoted`) permits multi-line cells even if none has
        // occurred yet.
        let multiline = self.records.seen_multiline || rule.quoted;
        let dialect = CsvDialect {
            delimiter: Some(self.records.delimiter),
            lines_above: Some(self.header_position.above),
            header_lines: Some(self.header_position.lines),
            multiline: Some(multiline),
            text_rule: multiline.then_some(rule),
            quoting: None,
        };
        let misread_multiline_rows = Some(misread_rows).filter(|(rows, _)| multiline && *rows > 0);
        let blank = Some(self.blank).filter(|(rows, _)| *rows > 0);
        let structure = Structure {
            quotes: self.records.quotes,
            other_lines_above: self.header_position.other_above,
            ..Structure::default()
        };
        Notes {
            dialect: Some(dialect),
            structure,
            misread_multiline_rows,
            blank_rows: blank,
            ..Notes::default()
        }
    }

    fn names(&self) -> Option<Vec<String>> {
        let name = |name: &[u8]| String::from_utf8_lossy(name.trim_ascii()).into_owned();
        Some(self.header.iter().map(name).collect())
    }
}
