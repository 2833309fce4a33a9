//! Finds the rows that consist of text where records have values: repeated headers, labels or units, and notes.

use std::collections::{BTreeMap, BTreeSet};

use super::findings::Kind;
use super::shape::Shape;
use super::view::{Content, RowView};
use super::words::{count_words, is_marked_as_note, is_placeholder, is_unit};

/// Maximum number of rows of labels below a header.
const MAX_LABEL_ROWS: usize = 4;

/// Maximum number of consecutive notes. A longer run consists of records with few values.
const MAX_NOTES: usize = 5000;

/// A row with the shape of a note.
struct Note {
    line: u64,
    /// Whether its wording shows that it is a note, and not a record with few values.
    is_worded: bool,
    is_ragged: bool,
}

/// The state of the search.
pub(super) struct TextRows<'a> {
    shape: &'a Shape,
    /// The position of each column name.
    names: BTreeMap<String, usize>,
    suspects: BTreeMap<u64, Kind>,
    /// The rows of labels or units directly below the header, each with the lines at which it occurs.
    labels: Vec<(RowView, Vec<u64>)>,
    /// The possible notes since the latest record.
    notes: Vec<Note>,
    records: usize,
    /// The number of possible notes above the latest record.
    inner_notes: usize,
    previous_line: u64,
}

impl<'a> TextRows<'a> {
    pub(super) fn new(shape: &'a Shape, names: &[String]) -> Self {
        Self {
            shape,
            names: names.iter().cloned().zip(0..).collect(),
            suspects: BTreeMap::new(),
            labels: Vec::new(),
            notes: Vec::new(),
            records: 0,
            inner_notes: 0,
            previous_line: 0,
        }
    }

    /// Returns whether the row may be a header, a row of labels or a note.
    pub(super) fn claim(&mut self, row: &RowView) -> bool {
        let line = row.line();
        let follows_gap = line > std::mem::replace(&mut self.previous_line, line) + 1;
        if row.is_header && (self.names.len() > 1 || self.shape.column(0).holds_digits()) {
            self.suspects.insert(line, Kind::Header);
        } else if self.is_other_header(row) {
            self.suspects.insert(line, Kind::OtherHeader);
        } else if let Some((_, lines)) =
            self.labels.iter_mut().find(|(labels, _)| has_same_texts(labels, row))
        {
            lines.push(line);
        } else if self.is_labels(row) {
            self.labels.push((row.clone(), vec![line]));
        } else if row.is_note {
            if self.notes.len() == MAX_NOTES {
                self.notes.clear();
                self.inner_notes += MAX_NOTES;
            }
            let is_worded = self.is_worded_as_note(row, follows_gap);
            self.notes.push(Note { line, is_worded, is_ragged: row.whole.is_ragged });
        } else {
            return false;
        }
        true
    }

    /// Takes note of a record, which shows that the rows above it are not below the table.
    pub(super) fn add_record(&mut self, row: &RowView) {
        self.records += 1;
        self.inner_notes += self.notes.len();
        // Between records, a row that fits the columns may be a record itself.
        let certain = self.notes.drain(..).filter(|note| note.is_worded && note.is_ragged);
        self.suspects.extend(certain.map(|note| (note.line, Kind::Note)));
        // A word that records also have in a column of numbers is a code, such as "absent".
        let shape = self.shape;
        let shares_word = |(labels, _): &(RowView, Vec<u64>)| {
            words_among_digits(shape, labels).any(|(at, word)| row.text(at) == word)
        };
        if let Some(first) = self.labels.iter().position(shares_word) {
            self.labels.truncate(first);
        }
    }

    pub(super) fn finish(mut self) -> BTreeMap<u64, Kind> {
        let labels = self.labels.iter().flat_map(|(_, lines)| lines);
        self.suspects.extend(labels.map(|line| (*line, Kind::Labels)));
        // One clear note below the table shows what the rows around it are.
        if self.notes.iter().any(|note| note.is_worded) {
            self.suspects.extend(self.notes.iter().map(|note| (note.line, Kind::Note)));
        }
        // In a collection of texts, a lone text is a record.
        if self.inner_notes >= self.records || self.names.len() < 2 {
            self.suspects.retain(|_, kind| *kind != Kind::Note);
        }
        self.suspects
    }

    /// Whether most column names occur in the row, and some of them in another position.
    fn is_other_header(&self, row: &RowView) -> bool {
        if row.has_number() {
            return false;
        }
        let named = row.texts().filter_map(|(at, text)| Some((*self.names.get(text)?, at)));
        let named: BTreeMap<usize, usize> = named.collect();
        let is_moved = named.iter().any(|(column, at)| column != at);
        named.len() > 1 && 2 * named.len() > self.names.len() && is_moved
    }

    /// Whether the row is above the first record, and has labels or units wherever records have digits.
    fn is_labels(&self, row: &RowView) -> bool {
        let is_at_top =
            self.records == 0 && self.notes.is_empty() && self.labels.len() < MAX_LABEL_ROWS;
        let has_code =
            |at| row.content(at) == Content::Code && self.shape.column(at).holds_digits();
        if !is_at_top || row.has_number() || row.whole.is_ragged || row.filled().any(has_code) {
            return false;
        }
        let words: BTreeSet<&str> = words_among_digits(self.shape, row).map(|(_, w)| w).collect();
        let Some(first) = words.first() else { return false };
        // A table with an undetected delimiter has one column, in which only a unit is a label.
        if self.names.len() < 2 {
            return !row.is_note && is_unit(first);
        }
        let lacks_text =
            self.shape.gaps(row).any(|at| self.shape.column(at).texts == self.shape.rows);
        words.len() > 1 || is_unit(first) || count_words(first) > 1 || lacks_text
    }

    fn is_worded_as_note(&self, row: &RowView, follows_gap: bool) -> bool {
        let first = row.filled().next().unwrap_or(0);
        let (text, columns) = (row.text(first), &self.shape.columns);
        let is_misplaced = if row.whole.is_ragged {
            columns.iter().any(|column| column.holds_digits())
        } else {
            words_among_digits(self.shape, row).next().is_some()
        };
        let is_set_apart = count_words(text) > 2 && (follows_gap || is_misplaced);
        !self.shape.column(first).holds_prose() && (is_marked_as_note(text) || is_set_apart)
    }
}

/// Returns the row's words in the columns where records have numbers, dates or numeric codes.
fn words_among_digits<'a>(
    shape: &'a Shape,
    row: &'a RowView,
) -> impl Iterator<Item = (usize, &'a str)> {
    row.texts().filter(|(at, text)| shape.column(*at).holds_digits() && !is_placeholder(text))
}

fn has_same_texts(a: &RowView, b: &RowView) -> bool {
    a.contents == b.contents && a.filled().all(|at| a.text(at) == b.text(at))
}
