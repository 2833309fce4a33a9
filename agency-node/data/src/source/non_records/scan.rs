//! One pass over a table that learns what its records look like from the first rows, and then collects the rows that
//! differ from them. Memory does not grow with the number of records.

use std::collections::BTreeMap;

use super::findings::{Certainty, Kind, Suspect};
use super::texts::TextRows;
use super::totals::Totals;
use super::view::{Content, Header, RowView};
use super::words::{is_placeholder, is_prose};
use crate::error::DataError;
use crate::source::table::Declared;
use crate::source::{Notes, Row, Table};

/// Maximum numbers of rows and of cells from which the [`Shape`] is learned.
const MAX_SAMPLE_ROWS: usize = 1000;
const MAX_SAMPLE_CELLS: usize = 50_000;

/// The rows of a table, each with all its cells.
pub(super) struct Rows<'a> {
    table: Box<dyn Table + 'a>,
    pub(super) header: Header,
    pub(super) view: RowView,
    row: Row,
}

impl<'a> Rows<'a> {
    pub(super) fn new(mut table: Box<dyn Table + 'a>) -> Result<Self, DataError> {
        table.select(&[])?;
        let header = Header::new(table.as_ref());
        Ok(Self { table, header, view: RowView::default(), row: Row::default() })
    }

    /// Loads the next row that is not empty into `view`. Returns `false` after the last one.
    pub(super) fn advance(&mut self) -> Result<bool, DataError> {
        while self.table.next(&mut self.row)? {
            self.view.load(self.table.as_ref(), &self.header);
            if self.view.filled().next().is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn notes(&self) -> Notes {
        self.table.notes()
    }
}

/// The numbers of a column's cells of each kind among the first records.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ColumnShape {
    pub(super) filled: usize,
    pub(super) numbers: usize,
    codes: usize,
    /// Texts other than placeholders and captions.
    pub(super) texts: usize,
    prose: usize,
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
    fn new(sample: &[RowView], width: usize) -> Self {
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
        Self { rows: records.len(), columns }
    }

    pub(super) fn column(&self, at: usize) -> ColumnShape {
        self.columns.get(at).copied().unwrap_or_default()
    }

    /// Returns the columns that are empty in this row, although at least half of the records fill them.
    pub(super) fn gaps<'a>(&'a self, row: &'a RowView) -> impl Iterator<Item = usize> + 'a {
        let is_usually_filled = |at: &usize| 2 * self.column(*at).filled >= self.rows.max(1);
        (0..self.columns.len())
            .filter(|at| row.content(*at) == Content::Empty)
            .filter(is_usually_filled)
    }
}

/// The result of a pass.
pub(super) struct Scan {
    /// The rows that do not look like records, by line.
    pub(super) suspects: BTreeMap<u64, Suspect>,
    /// Whether one of the first or last rows has a number that may be the total of a table of which this is a part.
    pub(super) has_outsized_edge: bool,
    pub(super) shape: Shape,
    pub(super) names: Vec<String>,
}

/// Reads all rows.
pub(super) fn scan(rows: &mut Rows<'_>) -> Result<Scan, DataError> {
    let mut names = rows.header.names.clone().unwrap_or_default();
    let (mut sample, mut cells) = (Vec::new(), 0);
    let mut has_more = true;
    while has_more
        && sample.len() < MAX_SAMPLE_ROWS
        && (cells < MAX_SAMPLE_CELLS || sample.len() < 20)
    {
        has_more = rows.advance()?;
        if has_more {
            rows.view.align(&mut names);
            cells += rows.view.contents.len();
            sample.push(rows.view.clone());
        }
    }
    let shape = Shape::new(&sample, names.len());
    let (mut texts, mut totals) = (TextRows::new(&shape, names.clone()), Totals::new(&shape));
    let mut suspects = BTreeMap::new();
    let mut observe = |row: &RowView| {
        if row.whole.declared.is_some() || (row.whole.is_ragged && row.is_marked_as_total()) {
            let kind =
                if row.is_marked_as_total() || row.whole.declared == Some(Declared::TotalsRow) {
                    Kind::Total
                } else {
                    Kind::Note
                };
            suspects.insert(row.line(), Suspect { kind, certainty: Certainty::Certain });
        } else if !texts.claim(row) && !row.whole.is_ragged && !totals.claim(row) {
            texts.add_record(row);
        }
    };
    sample.iter().for_each(&mut observe);
    while has_more && rows.advance()? {
        rows.view.align(&mut names);
        observe(&rows.view);
    }
    let has_outsized_edge = totals.has_outsized_edge();
    let totals = totals.finish().into_iter();
    suspects
        .extend(totals.map(|(line, certainty)| (line, Suspect { kind: Kind::Total, certainty })));
    suspects.extend(texts.finish());
    Ok(Scan { suspects, has_outsized_edge, shape, names })
}
