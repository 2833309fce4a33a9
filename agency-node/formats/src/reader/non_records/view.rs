//! One row with all its cells, and what can be said about it without looking at another row.

use tributary_value::matching::is_missing;
use tributary_value::number::{parse_amount, parse_with_decimal_comma, parse_with_decimal_point};

use super::words::{Caption, caption, is_prose};
use crate::reader::table::{Declared, WholeRow};
use crate::{Cell, Row, Table};

/// Maximum number of keys of JSON lines that are compared between rows.
const MAX_KEYS: usize = 256;

/// The kind of a cell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Content {
    /// Nothing, or a marker such as `NA`.
    Empty,
    Number(f64),
    /// A date, a range or an identifier that begins with a digit.
    Code,
    /// Any other text.
    Text,
}

/// The properties of a table that follow from its header.
#[derive(Debug)]
pub(super) struct Header {
    /// The column names, or `None` if each row names its own cells.
    pub(super) names: Option<Vec<String>>,
    /// Whether `1.234` is more likely to be a whole number, as it is between semicolons.
    prefers_decimal_comma: bool,
}

impl Header {
    pub(super) fn new(table: &dyn Table) -> Self {
        let delimiter = table.notes().dialect.and_then(|dialect| dialect.delimiter);
        Self { names: table.names(), prefers_decimal_comma: delimiter == Some(b';') }
    }
}

/// A row and the kinds of its cells.
#[derive(Debug, Clone, Default)]
pub(super) struct RowView {
    pub(super) whole: WholeRow,
    pub(super) contents: Vec<Content>,
    /// The first cell that is the caption of a total or, without one, the first other caption.
    pub(super) caption: Option<(Caption, usize)>,
    /// Whether the row has the shape of a note, which a record with a single value has too.
    pub(super) is_note: bool,
    /// Whether the row repeats the header.
    pub(super) is_header: bool,
}

impl RowView {
    /// Describes the row that `table` has just returned.
    pub(super) fn load(&mut self, table: &dyn Table, header: &Header) {
        self.whole.clear();
        table.whole_row(&mut self.whole);
        let cells = &self.whole.cells;
        self.contents.clear();
        self.contents.extend((0..cells.len()).map(|at| classify(cells.cell(at), header)));
        self.caption = self.texts().filter_map(|(at, text)| Some((caption(text)?, at))).min();
        let names = header.names.as_ref().unwrap_or(&self.whole.keys);
        let mut named = names.iter().enumerate().filter(|(_, name)| !name.is_empty()).peekable();
        self.is_header = named.peek().is_some() && named.all(|(at, name)| self.holds(at, name));
        self.is_note =
            self.looks_like_note(header.names.as_ref().map_or(names.len().max(2), Vec::len));
    }

    /// Moves the cells of a row that names its own cells to their positions in `names`, and adds new names there.
    pub(super) fn align(&mut self, names: &mut Vec<String>) {
        let keys = std::mem::take(&mut self.whole.keys);
        if keys.is_empty() {
            return;
        }
        for key in &keys {
            if names.len() < MAX_KEYS && !names.contains(key) {
                names.push(key.clone());
            }
        }
        let (mut cells, mut contents) = (Row::default(), vec![Content::Empty; names.len()]);
        cells.start(self.line(), names.len());
        let mut caption = None;
        for (to, (name, content)) in names.iter().zip(&mut contents).enumerate() {
            let Some(from) = keys.iter().position(|key| key == name) else { continue };
            cells.copy(to, &self.whole.cells, from);
            *content = self.content(from);
            caption = self.caption.filter(|(_, at)| *at == from).map(|(c, _)| (c, to)).or(caption);
        }
        (self.whole.cells, self.contents, self.caption) = (cells, contents, caption);
    }

    pub(super) fn line(&self) -> u64 {
        self.whole.cells.line()
    }

    pub(super) fn content(&self, at: usize) -> Content {
        self.contents.get(at).copied().unwrap_or(Content::Empty)
    }

    pub(super) fn number(&self, at: usize) -> Option<f64> {
        if let Content::Number(number) = self.content(at) { Some(number) } else { None }
    }

    /// Returns a text cell. It is empty if the cell is not a text or not UTF-8.
    pub(super) fn text(&self, at: usize) -> &str {
        std::str::from_utf8(self.whole.cells.untrimmed_text(at)).unwrap_or_default().trim()
    }

    /// Returns a cell as text, also if the format stores it as a number.
    pub(super) fn written(&self, at: usize) -> String {
        String::from_utf8_lossy(self.whole.cells.cell(at).text(&mut Vec::new())).into_owned()
    }

    /// Returns the cells of the kind [`Content::Text`], with their positions.
    pub(super) fn texts(&self) -> impl Iterator<Item = (usize, &str)> {
        self.filled().filter(|at| self.content(*at) == Content::Text).map(|at| (at, self.text(at)))
    }

    /// Returns the positions of the cells that are not empty.
    pub(super) fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.contents.len()).filter(|at| self.content(*at) != Content::Empty)
    }

    pub(super) fn has_number(&self) -> bool {
        self.contents.iter().any(|content| matches!(content, Content::Number(_)))
    }

    /// Whether a cell is the caption of a total, or has a formula that summarises its column.
    pub(super) fn is_marked_as_total(&self) -> bool {
        matches!(self.caption, Some((Caption::Total, _)))
            || self.whole.declared == Some(Declared::Summary)
    }

    /// Whether a cell is this column name. The first cell of a concatenated file may begin with a byte order mark.
    pub(super) fn holds(&self, at: usize, name: &str) -> bool {
        match self.whole.cells.cell(at) {
            Cell::Text(_) => {
                let text = self.text(at);
                let text =
                    text.strip_prefix('\u{feff}').map_or(text, |text| text.trim_matches('"'));
                text.eq_ignore_ascii_case(name)
            }
            Cell::Missing => false,
            Cell::Integer(_) | Cell::Real(_) => name.parse().ok() == self.number(at),
        }
    }

    /// Whether the row has the shape of a note in a table of `width` columns. Registered datasets depend on this rule.
    fn looks_like_note(&self, width: usize) -> bool {
        let Some(first) = self.filled().next() else { return false };
        let filled = self.filled().count();
        let begins_with_prose =
            || self.content(first) == Content::Text && is_prose(self.text(first));
        let is_sparse_text = || filled <= (width / 3).max(1) && self.texts().count() == filled;
        if self.whole.is_ragged {
            return filled == 1 || is_sparse_text() || begins_with_prose();
        }
        // The commas of an unquoted sentence split it into cells that begin with a space.
        let is_continued = |at| self.whole.cells.untrimmed_text(at).starts_with(b" ");
        let is_split =
            || filled > 1 && self.filled().skip(1).all(is_continued) && begins_with_prose();
        let is_caption_and_value =
            || filled == 2 && self.text(first).ends_with(':') && self.caption.is_none();
        width > 1 && (is_sparse_text() || is_split() || is_caption_and_value())
    }
}

fn classify(cell: Cell<'_>, header: &Header) -> Content {
    let text = match cell {
        Cell::Integer(number) => return Content::Number(number as f64),
        Cell::Real(number) if number.is_finite() => return Content::Number(number),
        Cell::Missing | Cell::Real(_) => return Content::Empty,
        Cell::Text(text) if is_missing(text) => return Content::Empty,
        Cell::Text([first, ..]) if first.is_ascii_alphabetic() => return Content::Text,
        Cell::Text(text) => text,
    };
    let has_mark = |byte: &u8| matches!(byte, b'.' | b',');
    let with = |parse: fn(&str) -> Option<f64>| parse(std::str::from_utf8(text).ok()?);
    let is_continental = header.prefers_decimal_comma && text.iter().any(has_mark);
    let number = is_continental.then(|| with(parse_with_decimal_comma)).flatten();
    let number = number.or_else(|| parse_amount(text)).or_else(|| {
        let parse = || with(parse_with_decimal_point).or_else(|| with(parse_with_decimal_comma));
        text.contains(&b',').then(parse).flatten()
    });
    let has_words = || {
        text.contains(&b' ') && text.iter().filter(|byte| byte.is_ascii_alphabetic()).count() > 5
    };
    match (number, text) {
        (Some(number), _) => Content::Number(number),
        (None, [b'0'..=b'9' | b'<' | b'>', ..]) if !has_words() => Content::Code,
        (None, _) => Content::Text,
    }
}
