//! Fixed-width text: one record per line, with each field at the positions that a [`Layout`] gives.
//!
//! Positions count characters. A line may end early, because many programs trim trailing blanks. The fields beyond its
//! end are then missing.

mod layout;

use std::io::{self, BufRead, BufReader, Read};

pub use self::layout::{Field, Layout};
use self::layout::{MAX_RECORD_BYTES, Span};
use crate::error::DataError;
use crate::source::decode::Utf8Reader;
use crate::source::names::Names;
use crate::source::row::{Defect, Row};
use crate::source::{Notes, ReadOptions, Table};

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
    /// The byte offset of each character of `text` and of its end. Empty if each character is one byte.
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
        self.offsets.clear();
        // A line that is not UTF-8 is in a single-byte encoding, so its bytes are its characters.
        if !self.text.is_ascii()
            && let Ok(text) = std::str::from_utf8(&self.text)
        {
            self.offsets.extend(text.char_indices().map(|(at, _)| at).chain([text.len()]));
        }
        let is_cut =
            self.checks_last_line && !has_break && self.length() < self.layout.record_length();
        Ok(Some(match self.text.trim_ascii() {
            [] => None,
            text if text.contains(&b'\r') => Some(NO_LINE_BREAKS),
            _ => is_cut.then_some(TRUNCATED),
        }))
    }

    /// Returns the number of characters in the current line.
    fn length(&self) -> usize {
        self.offsets.len().checked_sub(1).unwrap_or(self.text.len())
    }

    /// A field of the current line, without the blanks that pad it.
    fn field(&self, span: &Span) -> &[u8] {
        let offset = |position: usize| {
            let position = position.min(self.length());
            self.offsets.get(position).copied().unwrap_or(position)
        };
        self.text
            .get(offset(span.range.start)..offset(span.range.end))
            .unwrap_or_default()
            .trim_ascii()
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
