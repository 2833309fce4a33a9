//! What the first records of a table look like, against which every row is judged.

use std::collections::BTreeSet;

use super::view::{Content, RowView};
use super::words::{is_placeholder, is_prose};

/// The numbers of a column's cells of each kind among the first records.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ColumnShape {
    pub(super) filled: usize,
    pub(super) numbers: usize,
    codes: usize,
    /// Texts other than placeholders and captions.
    pub(super) texts: usize,
    prose: usize,
    /// Whether all numbers are whole and most of them recur, as codes do.
    pub(super) repeats_whole_numbers: bool,
}

impl ColumnShape {
    /// Whether nearly all values begin with a digit, as numbers and dates do.
    pub(super) fn holds_digits(self) -> bool {
        self.numbers + self.codes > 9 * self.texts
    }

    /// Whether the column holds sentences, so that a sentence in it is no sign of a note.
    pub(super) fn holds_prose(self) -> bool {
        self.prose > 1 && 5 * self.prose > self.filled
    }
}

/// What the first records of a table look like.
#[derive(Debug, Default)]
pub(super) struct Shape {
    pub(super) rows: usize,
    pub(super) columns: Vec<ColumnShape>,
}

impl Shape {
    pub(super) fn new(sample: &[RowView], width: usize) -> Self {
        let is_regular = |row: &&RowView| !(row.is_note || row.is_header || row.whole.is_ragged);
        let has_digits = |row: &&RowView| row.has_number() || row.contents.contains(&Content::Code);
        let mut records: Vec<&RowView> = sample.iter().filter(is_regular).collect();
        // A row of labels has no digits, and must not count as an example of a record.
        if 4 * records.iter().copied().filter(has_digits).count() >= records.len() {
            records.retain(has_digits);
        }
        let mut columns = vec![ColumnShape::default(); width];
        for row in &records {
            for (at, column) in columns.iter_mut().enumerate() {
                let content = row.content(at);
                column.filled += usize::from(content != Content::Empty);
                column.numbers += usize::from(matches!(content, Content::Number(_)));
                column.codes += usize::from(content == Content::Code);
                if content == Content::Text && row.caption.is_none_or(|(_, own)| own != at) {
                    column.texts += usize::from(!is_placeholder(row.text(at)));
                    column.prose += usize::from(is_prose(row.text(at)));
                }
            }
        }
        for (at, column) in columns.iter_mut().enumerate() {
            let numbers = || records.iter().filter_map(|row| row.number(at));
            let distinct: BTreeSet<u64> = numbers().map(f64::to_bits).collect();
            column.repeats_whole_numbers = 2 * distinct.len() <= column.numbers
                && numbers().all(|number| number.fract() == 0.0);
        }
        Self { rows: records.len(), columns }
    }

    pub(super) fn column(&self, at: usize) -> ColumnShape {
        self.columns.get(at).copied().unwrap_or_default()
    }

    pub(super) fn numeric_columns(&self) -> impl Iterator<Item = usize> {
        (0..self.columns.len()).filter(|at| self.column(*at).numbers > self.column(*at).texts)
    }

    /// Returns the columns that are empty in this row, although at least half of the records fill them.
    pub(super) fn gaps<'a>(&'a self, row: &'a RowView) -> impl Iterator<Item = usize> + 'a {
        let is_usually_filled = |at: &usize| 2 * self.column(*at).filled >= self.rows.max(1);
        (0..self.columns.len())
            .filter(|at| row.content(*at) == Content::Empty)
            .filter(is_usually_filled)
    }
}
