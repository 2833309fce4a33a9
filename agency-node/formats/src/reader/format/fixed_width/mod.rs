//! Fixed-width text: one record per line, with each field at the positions that a [`Layout`] gives.
//!
//! Positions count characters or bytes. A line may end early, because many programs trim trailing blanks. The fields
//! beyond its end are then missing.

mod layout;
mod positions;

use std::io::{self, BufRead, BufReader, Read};

use tributary_value::number::parse;

pub use self::layout::{Field, Layout, Positions};
use self::layout::{MAX_RECORD_BYTES, Span};
pub use self::positions::PositionEvidence;
use crate::error::DataError;
use crate::names::Names;
use crate::reader::decode::Utf8Reader;
use crate::row::{Defect, Row};
use crate::{Notes, ReadOptions, Table, WholeRow};

const NO_LINE_BREAKS: &str =
    "the line is longer than 1 MiB or holds a carriage return: end each record with a line feed";
const TRUNCATED: &str = "the last line is shorter than the layout and has no line break, so the file seems truncated: copy \
                         the file again, or add the line break if the file is complete";
const CUT_NUMBER: &str = "the line ends inside a number with implied decimals: check the layout";

/// The end-of-file mark that MS-DOS and mainframe transfers append.
const END_OF_FILE: u8 = 0x1a;

/// A fixed-width table.
pub(crate) struct FixedWidthTable<R> {
    source: BufReader<Utf8Reader<R>>,
    layout: Layout,
    selected: Vec<Span>,
    /// The current line, without its line break.
    text: Vec<u8>,
    positions: Positions,
    /// The offset in `text` of each position and of its end. Empty if each position is one byte of `text`.
    offsets: Vec<usize>,
    line: u64,
    /// The number of lines to skip at the start of the file.
    lines_above: u64,
    keeps_blank_rows: bool,
    /// Whether a short, unterminated last line is a defect. This is false for a registered dataset, where a row must be
    /// read identically whether or not it is the file's last line.
    checks_last_line: bool,
}

impl<R: Read> FixedWidthTable<R> {
    pub(crate) fn new(source: R, layout: Layout, options: &ReadOptions) -> Self {
        let mut source = Utf8Reader::new(source, options.encoding);
        options.stored_encoding.into_iter().for_each(|encoding| source.fix_encoding(encoding));
        Self {
            source: BufReader::with_capacity(1 << 16, source),
            layout,
            selected: Vec::new(),
            text: Vec::new(),
            positions: options.part.positions.unwrap_or(Positions::Characters),
            offsets: Vec::new(),
            line: 0,
            lines_above: options.part.lines_above.unwrap_or(0) as u64,
            keeps_blank_rows: options.keeps_blank_rows,
            // `csv.lines_above` is always `Some` for a registered dataset.
            checks_last_line: options.csv.lines_above.is_none(),
        }
    }

    /// Reads the next line into `text` without its line break. Returns `None` at the end of the file, `Some(None)` for
    /// a valid line, and `Some(Some(message))` for a defective line.
    fn read_line(&mut self) -> io::Result<Option<Option<&'static str>>> {
        let limit = MAX_RECORD_BYTES + "\r\n".len();
        self.text.clear();
        (&mut self.source).take(limit as u64).read_until(b'\n', &mut self.text)?;
        if matches!(self.text.as_slice(), [] | [END_OF_FILE]) {
            return Ok(None);
        }
        self.line += 1;
        let has_break = self.text.last() == Some(&b'\n');
        if !has_break && self.text.len() == limit {
            self.source.skip_until(b'\n')?;
            return Ok(Some(Some(NO_LINE_BREAKS)));
        }
        while matches!(self.text.last(), Some(&(b'\n' | b'\r' | END_OF_FILE))) {
            self.text.pop();
        }
        self.measure(self.positions);
        let is_cut =
            self.checks_last_line && !has_break && self.length() < self.layout.record_length();
        Ok(Some(match self.text.trim_ascii() {
            [] => None,
            text if text.contains(&b'\r') => Some(NO_LINE_BREAKS),
            _ => is_cut.then_some(TRUNCATED),
        }))
    }

    /// Finds the positions of the current line in this unit.
    fn measure(&mut self, unit: Positions) {
        self.offsets.clear();
        if self.text.is_ascii() {
            return;
        }
        // A line that is not UTF-8 is in a single-byte encoding, so its bytes are its characters.
        let Ok(text) = std::str::from_utf8(&self.text) else { return };
        let encoding = self.source.get_ref().encoding();
        if unit == Positions::Bytes && encoding == encoding_rs::UTF_8 {
            return;
        }
        // The bytes that count are those of the file's own encoding. Layouts of UTF-16 never count bytes.
        let counts_bytes = unit == Positions::Bytes && encoding.output_encoding() == encoding;
        for (at, letter) in text.char_indices() {
            let mut buffer = [0; 4];
            let encoded = counts_bytes.then(|| encoding.encode(letter.encode_utf8(&mut buffer)));
            let width =
                encoded.filter(|(.., has_errors)| !has_errors).map_or(1, |(bytes, ..)| bytes.len());
            self.offsets.extend(std::iter::repeat_n(at, width));
        }
        self.offsets.push(text.len());
    }

    /// Returns the number of positions in the current line.
    fn length(&self) -> usize {
        self.offsets.len().checked_sub(1).unwrap_or(self.text.len())
    }

    /// A field of the current line, without the blanks that pad it.
    fn field(&self, span: &Span) -> &[u8] {
        self.padded_field(span).trim_ascii()
    }

    fn padded_field(&self, span: &Span) -> &[u8] {
        let offset = |position: usize| {
            let position = position.min(self.length());
            self.offsets.get(position).copied().unwrap_or(position)
        };
        self.text.get(offset(span.range.start)..offset(span.range.end)).unwrap_or_default()
    }

    /// Whether the current line is running text or a ruled line, which the layout would cut at arbitrary places.
    fn is_running_text(&self) -> bool {
        let text = self.text.trim_ascii();
        let count =
            |is_counted: fn(&u8) -> bool| text.iter().filter(|byte| is_counted(byte)).count();
        let has_words = text.contains(&b' ') && !text.windows(2).any(|pair| pair == b"  ");
        let has_number = || self.layout.0.iter().any(|span| parse(self.field(span)).is_some());
        let is_introduced = || text.starts_with(b"*") || text.windows(2).any(|pair| pair == b": ");
        let is_prose = has_words
            && count(u8::is_ascii_alphabetic) > 2 * count(u8::is_ascii_digit)
            && self.length() != self.layout.record_length()
            && (is_introduced() || !has_number());
        is_prose || (text.starts_with(b"--") && count(u8::is_ascii_alphanumeric) == 0)
    }

    /// Whether the current line has each field's name in its place, as a header or a page heading does.
    fn is_heading(&self) -> bool {
        self.layout.0.iter().all(|span| self.field(span).eq_ignore_ascii_case(span.name.as_bytes()))
    }
}

impl<R: Read> Table for FixedWidthTable<R> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let spans = &self.layout.0;
        let names = Names::new(spans.iter().map(|span| span.name.as_bytes()));
        let positions: Result<Vec<usize>, _> =
            columns.iter().map(|name| names.find(name)).collect();
        self.selected = positions?.into_iter().filter_map(|at| spans.get(at).cloned()).collect();
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let defect = loop {
            let read = self.read_line();
            let read = read.map_err(|source| DataError::Io { path: Default::default(), source })?;
            let Some(defect) = read else { return Ok(false) };
            let is_blank = self.text.trim_ascii().is_empty() && !self.keeps_blank_rows;
            if self.line > self.lines_above
                && (defect.is_some() || !(is_blank || self.is_heading()))
            {
                break defect;
            }
        };
        row.start(self.line, self.selected.len());
        if let Some(problem) = defect {
            row.set_defect(Defect::Malformed(problem));
            return Ok(true);
        }
        for (at, span) in self.selected.iter().enumerate() {
            let text = self.field(span);
            match with_implied_decimals(text, span.decimals) {
                Some(_) if self.length() < span.range.end => {
                    row.set_defect(Defect::Malformed(CUT_NUMBER));
                }
                Some(number) => row.set_real(at, number),
                None => row.set_text(at, text),
            }
        }
        Ok(true)
    }

    fn whole_row(&self, whole: &mut WholeRow) {
        if self.is_running_text() {
            return whole.set_undivided(self.line, &self.text);
        }
        whole.cells.start(self.line, self.layout.0.len());
        for (at, span) in self.layout.0.iter().enumerate() {
            whole.cells.set_text(at, self.field(span));
        }
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.layout.0.iter().map(|span| span.name.clone()).collect())
    }

    fn notes(&self) -> Notes {
        self.source.get_ref().notes()
    }
}

/// Parses digits with an optional sign as a number with `decimals` implied decimal places. Returns `None` for other
/// texts, or if `decimals` is 0.
fn with_implied_decimals(text: &[u8], decimals: usize) -> Option<f64> {
    let digits = text.strip_prefix(b"-").or_else(|| text.strip_prefix(b"+")).unwrap_or(text);
    if decimals == 0 || digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // Parsing the number with an exponent rounds once, whereas parsing the digits and dividing by a power of ten could
    // round twice.
    format!("{}e-{decimals}", std::str::from_utf8(text).ok()?).parse().ok()
}
