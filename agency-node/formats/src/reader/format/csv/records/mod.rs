//! Splits a CSV file into records.
//!
//! Whether quoted cells may span lines is a property of the file, which no single record can change: see
//! [`super::quoting`] and [`super::multiline`]. An unclosed quotation mark invalidates only its own row.

mod rfc4180;

use std::io::{self, Read};

use super::evidence::Evidence;
use super::line::{AfterQuote, Escape, QUOTE, parse_cells, parse_first_line};
use super::lines::Lines;
use super::multiline::{LineShape, TextRule};
use super::quoting::QuoteEvidence;
use super::record::Record;
use super::simple::RowFormat;

/// Maximum size in bytes of a multi-line quoted cell.
const MAX_QUOTED_BYTES: usize = 16 << 20;

/// The outcome of parsing a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordStatus {
    /// The record is complete.
    Complete,
    /// A quoted cell is never closed. The record consists of its first line only.
    Unclosed,
    /// The record has no quoted cell, although the file's [`TextRule`] requires one.
    Unquoted,
}

/// The treatment of quoted cells that span lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MultilineMode {
    /// Cells may span lines as in RFC 4180, with at most this many lines per record. This mode collects the evidence
    /// for detecting the dialect, and applies to the header and to files without a stored dialect.
    Detect(u64),
    /// No cell continues beyond the end of its line.
    SingleLine,
    /// Cells may span lines under this rule.
    Rule(TextRule),
    /// Cells may span lines as in RFC 4180, with this escape style for quotation marks.
    Standard(Escape),
}

/// Reads records.
pub(crate) struct RecordReader<R> {
    lines: Lines<R>,
    /// The cell delimiter.
    pub(crate) delimiter: u8,
    /// Number of cells in the header, or 0 while the header is being read.
    width: usize,
    /// The treatment of multi-line cells.
    pub(super) multiline: MultilineMode,
    /// Whether a multi-line cell has occurred.
    pub(crate) seen_multiline: bool,
    /// Evidence for choosing a multi-line rule.
    pub(super) evidence: Evidence,
    /// How the records use quotation marks.
    pub(super) quotes: QuoteEvidence,
}

/// Returns whether this many row-like lines in one quoted cell indicate a stray or missing quotation mark. The
/// thresholds are high because real text can look like rows: the lines of a short list can, and in a table of two
/// columns so does every line with one comma.
fn suggests_stray_quote(rows: u64, width: usize) -> bool {
    match width {
        0 | 1 => false,
        2 => rows >= 200,
        _ => rows >= 20,
    }
}

impl<R: Read> RecordReader<R> {
    /// Creates a reader and buffers the first chunk of input.
    ///
    /// # Errors
    /// If reading the source fails.
    pub(crate) fn new(source: R, delimiter: u8) -> io::Result<Self> {
        Ok(Self {
            lines: Lines::new(source)?,
            delimiter,
            width: 0,
            multiline: MultilineMode::Detect(u64::MAX),
            seen_multiline: false,
            evidence: Evidence::default(),
            quotes: QuoteEvidence::default(),
        })
    }

    /// Switches from the header to rows of `width` cells, and discards the dialect evidence that was collected while
    /// reading the header.
    pub(super) fn start(&mut self, width: usize, mode: MultilineMode) {
        (self.width, self.multiline) = (width, mode);
        (self.seen_multiline, self.evidence) = (false, Evidence::default());
        self.quotes = QuoteEvidence::default();
    }

    /// Returns the buffered bytes from the next record on.
    pub(crate) fn buffered(&self) -> &[u8] {
        self.lines.buffered()
    }

    /// Iterates over the buffered lines, without their terminators.
    pub(crate) fn buffered_lines(&self) -> impl Iterator<Item = &[u8]> {
        self.lines.buffered_lines()
    }

    /// Buffers up to `count` lines, stopping early once they total `MAX_QUOTED_BYTES`.
    ///
    /// # Errors
    /// If reading the source fails.
    pub(super) fn load_lines(&mut self, count: usize) -> io::Result<()> {
        let mut start = 0;
        for _ in 0..count {
            match self.lines.find_line_end(start)? {
                Some(end) if end < MAX_QUOTED_BYTES => start = end + 1,
                _ => break,
            }
        }
        Ok(())
    }

    /// Number of the line at which the next record begins, 1-based.
    pub(crate) fn line(&self) -> u64 {
        self.lines.number()
    }

    /// Skips a line.
    ///
    /// # Errors
    /// If reading the source fails.
    pub(crate) fn skip_line(&mut self) -> io::Result<()> {
        let end = self.lines.find_line_end(0)?;
        self.lines.consume(next_line_start(end));
        Ok(())
    }

    /// Returns the row format for the fast path, which reads buffered rows without calling `next`, or `None` if the
    /// fast path cannot be used, as when every record is needed for dialect detection.
    pub(super) fn fast_path_format(&self) -> Option<RowFormat> {
        let quoted = match self.multiline {
            MultilineMode::Detect(_) => return None,
            MultilineMode::SingleLine | MultilineMode::Standard(_) => false,
            MultilineMode::Rule(rule) => rule.quoted,
        };
        let (delimiter, line_end, width) = (self.delimiter, self.lines.line_end(), self.width);
        let is_supported_delimiter = !matches!(delimiter, QUOTE | b'\r' | b'\n');
        is_supported_delimiter.then_some(RowFormat { delimiter, line_end, width, quoted })
    }

    /// Advances past `bytes` bytes of whole lines that the fast path has read.
    pub(super) fn consume(&mut self, bytes: usize) {
        self.lines.consume(bytes);
    }

    /// Reads the next record; `None` at the end.
    ///
    /// # Errors
    /// If reading the source fails.
    pub(crate) fn next(&mut self, record: &mut Record) -> io::Result<Option<RecordStatus>> {
        record.clear();
        if self.lines.is_exhausted()? {
            return Ok(None);
        }
        self.evidence.rows += 1;
        let end = self.lines.find_line_end_or(QUOTE)?;
        if end.and_then(|end| self.buffered().get(end)) != Some(&QUOTE) {
            let line = self.line();
            self.read_unquoted(end, record);
            return Ok(Some(match self.multiline {
                MultilineMode::Rule(rule) if rule.quoted => RecordStatus::Unquoted,
                MultilineMode::Detect(_) if !record.is_blank() => {
                    self.evidence.add_unquoted(line);
                    RecordStatus::Complete
                }
                _ => RecordStatus::Complete,
            }));
        }
        let end = self.lines.find_line_end(0)?;
        let status = match self.read_quoted(end, record)? {
            Ok(end) => {
                self.lines.consume(end);
                return Ok(Some(RecordStatus::Complete));
            }
            Err(status) => status,
        };
        record.clear();
        self.read_unquoted(end, record);
        Ok(Some(status))
    }

    /// Reads a line without interpreting quotation marks, up to `end` or the end of the source.
    fn read_unquoted(&mut self, end: Option<usize>, record: &mut Record) {
        record.add_plain(self.lines.slice(0, end), self.delimiter);
        self.lines.consume(next_line_start(end));
    }

    /// Reads a record whose first line has quotation marks and ends at `end`. Returns the buffer offset of the next
    /// record, or the current record's status if the file's rule rejects the record or its last quoted cell is not
    /// properly closed.
    fn read_quoted(
        &mut self,
        end: Option<usize>,
        record: &mut Record,
    ) -> io::Result<Result<usize, RecordStatus>> {
        let (first_line, escape) =
            parse_first_line(self.lines.slice(0, end), self.delimiter, self.width, record);
        let shape = LineShape::new(first_line, record, self.width);
        let is_accepted = match self.multiline {
            MultilineMode::Detect(_) => true,
            MultilineMode::SingleLine => first_line.open.is_none(),
            MultilineMode::Rule(rule) => rule.may_begin(&shape),
            MultilineMode::Standard(escape) => {
                return self.read_standard(end, first_line, escape, record);
            }
        };
        let Some(open) = first_line.open else {
            if let MultilineMode::Detect(_) = self.multiline {
                let (line, line_number) = (self.lines.slice(0, end), self.lines.number());
                self.quotes.add_line(line, (first_line, escape), self.delimiter, line_number);
            }
            self.evidence.add(&[shape], self.lines.number());
            return Ok(match (is_accepted, self.multiline) {
                (true, _) => Ok(next_line_start(end)),
                (false, MultilineMode::Rule(rule)) if rule.quoted => Err(RecordStatus::Unquoted),
                (false, _) => Err(RecordStatus::Unclosed),
            });
        };
        let Some(end) = end.filter(|_| is_accepted) else { return Ok(Err(RecordStatus::Unclosed)) };
        let escape = match self.multiline {
            MultilineMode::Rule(rule) if rule.backslashes => Escape::Backslash,
            _ => escape,
        };
        let next_record_start = self.read_multiline(end, (open, escape), shape, record)?;
        if next_record_start.is_some()
            || escape == Escape::Backslash
            || !matches!(self.multiline, MultilineMode::Detect(_))
        {
            return Ok(next_record_start.ok_or(RecordStatus::Unclosed));
        }
        // The first line may not reveal the escape style, so retry with backslashes.
        record.clear();
        let escape = Escape::Backslash;
        let first_line =
            parse_cells(self.lines.slice(0, Some(end)), self.delimiter, escape, None, record);
        let Some(open) = first_line.open else { return Ok(Err(RecordStatus::Unclosed)) };
        let next_record_start = self.read_multiline(end, (open, escape), shape, record)?;
        self.evidence.backslashes |= next_record_start.is_some();
        Ok(next_record_start.ok_or(RecordStatus::Unclosed))
    }

    /// Continues a record whose first line ends at `end` inside a quoted cell. Returns the buffer offset of the next
    /// record, or `None` if the cell is not properly closed.
    fn read_multiline(
        &mut self,
        end: usize,
        (open, escape): (AfterQuote, Escape),
        first: LineShape,
        record: &mut Record,
    ) -> io::Result<Option<usize>> {
        let (delimiter, width, mode) = (self.delimiter, self.width, self.multiline);
        let (mut last_line_end, mut open) = (end, Some(open));
        let (mut shapes, mut scratch) = (vec![first], Record::default());
        // `valid_row_lines` counts the continuation lines that are valid rows, for detecting a stray quotation mark.
        // `row_like_lines` is checked against the stored rule's limit.
        let (mut lines, mut valid_row_lines, mut row_like_lines) = (1, 0, 0);
        let mut has_valid_quotes = first.line.is_proper;
        let every_row_has_quotes = self.evidence.quotes_every_row();
        while open.is_some() {
            let end = self.lines.find_line_end(last_line_end + 1)?;
            if last_line_end > MAX_QUOTED_BYTES || last_line_end + 1 >= self.buffered().len() {
                return Ok(None);
            }
            let line = self.lines.slice(last_line_end + 1, end);
            let (isolated_line, _) = parse_first_line(line, delimiter, width, &mut scratch);
            let shape = LineShape::new(isolated_line, &scratch, width);
            lines += 1;
            let must_abort = match mode {
                MultilineMode::Rule(rule) => rule.ends_text(&shape, lines),
                MultilineMode::Detect(max_lines) => {
                    let is_row = shape.is_proper_row()
                        && (shape.line.has_quoted_cell || !every_row_has_quotes);
                    valid_row_lines += u64::from(is_row);
                    shapes.push(shape);
                    lines > max_lines
                        || (valid_row_lines + 1 == lines
                            && suggests_stray_quote(valid_row_lines, width))
                }
                MultilineMode::SingleLine | MultilineMode::Standard(_) => true,
            };
            if must_abort {
                return Ok(None);
            }
            // The original line terminator is part of the cell.
            let content_end = self.lines.slice(0, Some(last_line_end)).len();
            record.add(self.buffered().get(content_end..=last_line_end).unwrap_or_default());
            let parsed_line = parse_cells(line, delimiter, escape, open, record);
            has_valid_quotes &= parsed_line.is_proper;
            row_like_lines += u64::from(parsed_line.open.is_some() && shape.is_row);
            let holds_too_many =
                matches!(mode, MultilineMode::Rule(rule) if !rule.may_hold(row_like_lines));
            if parsed_line.has_trailing_text || holds_too_many {
                return Ok(None);
            }
            (last_line_end, open) = (end.unwrap_or(self.buffered().len()), parsed_line.open);
        }
        self.seen_multiline = true;
        self.evidence.add(&shapes, self.lines.number());
        if let MultilineMode::Detect(_) = mode {
            let bytes = self.lines.slice(0, Some(last_line_end));
            self.quotes.add_multiline_row(bytes, (has_valid_quotes, escape), self.lines.number());
        }
        Ok(Some(last_line_end + 1))
    }
}

/// Returns the offset after the line terminator at `end`. Without a terminator it returns `usize::MAX`, so that all
/// buffered input is consumed.
fn next_line_start(end: Option<usize>) -> usize {
    end.map_or(usize::MAX, |end| end + 1)
}

#[cfg(test)]
mod tests {
    use super::super::lines::CHUNK;
    use super::*;

    /// Reads a two-column file without a header, and returns the line number, status and cells of each record.
    fn read(text: &str, mode: MultilineMode) -> Vec<(u64, RecordStatus, Vec<String>)> {
        let mut records = RecordReader::new(text.as_bytes(), b',').unwrap();
        (records.multiline, records.width) = (mode, 2);
        let (mut record, mut all) = (Record::default(), Vec::new());
        loop {
            let line = records.line();
            let Some(found) = records.next(&mut record).unwrap() else { return all };
            let cells = record.iter().map(|c| String::from_utf8_lossy(c).into_owned());
            all.push((line, found, cells.collect()));
        }
    }

    fn cells(text: &str) -> Vec<Vec<String>> {
        read(text, MultilineMode::Detect(u64::MAX)).into_iter().map(|(.., cells)| cells).collect()
    }

    #[test]
    fn quoted_cells_may_contain_delimiters_quotes_and_line_breaks() {
        let text = "a,\"b, \"\"c\"\"\",d\r\n\"x\r\ny\", \"z\" ,\"\"\r\n5\" pipe,\"a\"b,3";
        let expected: [&[&str]; 3] =
            [&["a", "b, \"c\"", "d"], &["x\r\ny", "z", ""], &["5\" pipe", "ab", "3"]];
        assert_eq!(cells(text), expected);
        let lines = read(text, MultilineMode::Detect(u64::MAX)).into_iter().map(|(line, ..)| line);
        assert_eq!(lines.collect::<Vec<_>>(), [1, 2, 4]);
        assert_eq!(cells("a,b\r1,2\r"), [["a", "b"], ["1", "2"]]);
        assert!(read("", MultilineMode::SingleLine).is_empty());
    }

    #[test]
    fn unclosed_quote_invalidates_only_its_own_row() {
        // No row between two stray quotes is lost, and no part of a quoted text becomes a row.
        let rows = read("a,1\n\"b,2\nc,3\n5\",4\n\"d\",5\n", MultilineMode::SingleLine);
        assert_eq!(rows.iter().filter(|row| row.1 == RecordStatus::Complete).count(), 4);
        assert_eq!(cells("\"a\nx,1\nx,1\"\nb,2\n").len(), 2);
        for rest in ["4,5\n6,7\n", "4,\"5\"\n6,7\n", "4,\"\"\n6,7\n", "4,5\" pipe\n6,7\n"] {
            let rows =
                read(&format!("1,2\n3,\"frame, 2 wheels\n{rest}"), MultilineMode::SingleLine);
            let lines: Vec<_> = rows.iter().map(|(line, ..)| *line).collect();
            assert_eq!(lines, [1, 2, 3, 4], "{rest:?}");
            assert_eq!(rows[1].1, RecordStatus::Unclosed, "{rest:?}");
            assert_eq!(rows[3].2, ["6", "7"], "{rest:?}");
        }
    }

    #[test]
    fn long_quoted_run_of_row_like_lines_is_treated_as_a_stray_quote() {
        let rows = "1,2\n".repeat(300);
        let found = read(&format!("3,\"frame\n{rows}4,6\"\n"), MultilineMode::Detect(u64::MAX));
        assert_eq!((found.len(), found[0].1), (302, RecordStatus::Unclosed));
    }

    #[test]
    fn records_are_the_same_wherever_the_buffer_ends() {
        let text = "x".repeat(CHUNK - 3);
        let rows = cells(&format!("{text},1\n\"{text}\n\",2\n3,4"));
        assert_eq!(rows[0], [text.as_str(), "1"]);
        assert_eq!(rows[1], [format!("{text}\n"), "2".to_owned()]);
        assert_eq!(rows[2], ["3", "4"]);
    }
}
