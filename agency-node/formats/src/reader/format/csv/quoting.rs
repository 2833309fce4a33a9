//! The quoting convention of a CSV file, and the evidence from which the convention is inferred when a dataset is
//! registered. A *text* is a quoted cell, and a *mark* is a quotation mark.
//!
//! A line that opens a text, k lines that look like rows, and a line that closes the text are either one row or k + 2
//! rows; the bytes alone are ambiguous. By default the reader follows RFC 4180 and treats them as one row. A valid row
//! closes every text that it opens, so adding or removing it never changes how other rows are parsed. However, a pair
//! of stray marks then absorbs the rows between them, so a file with a stray closing mark can be registered only with
//! an explicit `quoting` setting.

use memchr::{memchr_iter, memmem};
use schemars::JsonSchema;
use serde::Deserialize;

use super::line::{AfterQuote, Escape, Line, parse_cells};
use super::record::Record;

/// The quoting convention of a CSV file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Quoting {
    /// As in RFC 4180: a quoted cell may span lines, and a quotation mark in it is doubled.
    Standard,
    /// Like `standard`, but a backslash escapes a quotation mark, as in exports from Spark and MySQL.
    Backslash,
    /// Every line is one row, so no cell can contain a line break. Use this for files from programs that do not escape
    /// quotation marks.
    SingleLine,
}

impl Quoting {
    /// Returns the value of the `quoting` setting that selects this convention in a dataset's mapping.
    pub fn name(self) -> &'static str {
        match self {
            Self::Standard => "standard",
            Self::Backslash => "backslash",
            Self::SingleLine => "single-line",
        }
    }
}

/// The line number of the first row of each kind that matters for the choice of a [`Quoting`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuoteEvidence {
    /// A row with a stray mark that could close a text that another row leaves open, such as the inch sign in `6"`.
    pub stray_mark: Option<u64>,
    /// A row that escapes marks with a backslash.
    pub backslash: Option<u64>,
    /// A row that would be read differently if a backslash were an escape.
    pub literal_backslash: Option<u64>,
    /// A multi-line row whose lines all look like rows, as they do between two stray marks. It is recorded only when
    /// the file is read with [`Quoting::Standard`] or [`Quoting::Backslash`], whether set explicitly or inferred
    /// earlier.
    pub row_like_text: Option<u64>,
}

impl QuoteEvidence {
    /// Updates the evidence for a single-line row, given how it was parsed.
    pub(super) fn add_line(
        &mut self,
        line: &[u8],
        (parsed, escape): (Line, Escape),
        delimiter: u8,
        line_number: u64,
    ) {
        let parse =
            |escape, within| parse_cells(line, delimiter, escape, within, &mut Record::default());
        let closes_text = |escape| {
            let continued = parse(escape, Some(AfterQuote::Text));
            continued.is_proper && continued.open.is_none()
        };
        if !parsed.is_proper && (closes_text(Escape::Doubled) || closes_text(Escape::Backslash)) {
            self.stray_mark.get_or_insert(line_number);
        }
        if escape == Escape::Backslash {
            self.backslash.get_or_insert(line_number);
        } else if line.contains(&b'\\') && parse(Escape::Backslash, None).open.is_some() {
            self.literal_backslash.get_or_insert(line_number);
        }
    }

    /// Records a valid multi-line row of a table with `width` columns, so that the node's operator can be warned if it
    /// may have absorbed other rows.
    pub(super) fn add_valid_multiline_row(
        &mut self,
        row: &[u8],
        (delimiter, width): (u8, usize),
        line_number: u64,
    ) {
        let is_row = |line: &[u8]| memchr_iter(delimiter, line).count() + 1 >= width;
        if width > 1
            && memchr_iter(b'\n', row).count() > 1
            && row.split(|byte| *byte == b'\n').all(is_row)
        {
            self.row_like_text.get_or_insert(line_number);
        }
    }

    /// Records a row of several lines, given whether all of its marks are in proper places.
    pub(super) fn add_multiline_row(
        &mut self,
        row: &[u8],
        (is_proper, escape): (bool, Escape),
        line_number: u64,
    ) {
        let has = |pair: &[u8]| memmem::find(row, pair).is_some();
        if !is_proper {
            self.stray_mark.get_or_insert(line_number);
        }
        if escape == Escape::Backslash {
            self.backslash.get_or_insert(line_number);
        } else if has(b"\\\"") || has(b"\\\\") {
            self.literal_backslash.get_or_insert(line_number);
        }
    }
}
