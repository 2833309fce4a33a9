//! One pass over a table that learns what its records look like from the first rows, and then collects the rows that
//! differ from them. Memory does not grow with the number of records.

use std::collections::{BTreeMap, BTreeSet};

use super::aggregates::{Aggregate, Aggregates};
use super::findings::Kind;
use super::shape::Shape;
use super::texts::TextRows;
use super::totals::Totals;
use super::view::{Content, Header, RowView};
use crate::error::DataError;
use crate::reader::table::Declared;
use crate::{Notes, Row, Table};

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

/// The result of a pass.
pub(super) struct Scan {
    /// The rows that do not look like records, by line.
    pub(super) suspects: BTreeMap<u64, Kind>,
    /// The categories that are sums of the others. Their rows become suspects in [`Scan::locate_aggregates`].
    pub(super) aggregates: Vec<Aggregate>,
    /// The line of the first row of each aggregate.
    pub(super) first_lines: BTreeSet<u64>,
    /// The rows of aggregates that add nothing to a sum, and so may be records as well as totals.
    pub(super) undecided: BTreeSet<u64>,
    /// Whether a few rows are so large that they may be the totals of a table of which this is a part.
    pub(super) has_outsized_rows: bool,
    pub(super) shape: Shape,
    pub(super) names: Vec<String>,
}

impl Scan {
    /// Reads the table again, and adds the rows of the aggregates to the suspects.
    pub(super) fn locate_aggregates(&mut self, rows: &mut Rows<'_>) -> Result<(), DataError> {
        let (mut names, mut first_lines) = (self.names.clone(), BTreeMap::new());
        while rows.advance()? {
            rows.view.align(&mut names);
            let (row, line) = (&rows.view, rows.view.line());
            for (index, aggregate) in self.aggregates.iter().enumerate() {
                match aggregate.share_of(row) {
                    Some(0.0) => _ = self.undecided.insert(line),
                    Some(_) => {
                        self.suspects.entry(line).or_insert(Kind::Total);
                        first_lines.entry(index).or_insert(line);
                    }
                    None => {}
                }
            }
        }
        self.first_lines = first_lines.into_values().collect();
        Ok(())
    }

    /// Whether the row at this line is a record as far as the scan can tell.
    pub(super) fn is_record(&self, line: u64) -> bool {
        !self.suspects.contains_key(&line) && !self.undecided.contains(&line)
    }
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
    let (mut texts, mut totals) = (TextRows::new(&shape, &names), Totals::new(&shape));
    let mut suspects = BTreeMap::new();
    let mut aggregates = Aggregates::new(&shape);
    let mut observe = |row: &RowView| {
        if row.whole.declared.is_some() || (row.whole.is_ragged && row.is_marked_as_total()) {
            let is_total =
                row.is_marked_as_total() || row.whole.declared == Some(Declared::TotalsRow);
            suspects.insert(row.line(), if is_total { Kind::Total } else { Kind::Note });
        } else if !texts.claim(row) && !row.whole.is_ragged {
            let is_total = totals.claim(row);
            aggregates.add(row, is_total);
            if is_total {
                suspects.insert(row.line(), Kind::Total);
            } else if !row.is_marked_as_total() {
                texts.add_record(row);
            }
        }
    };
    sample.iter().for_each(&mut observe);
    while has_more && rows.advance()? {
        rows.view.align(&mut names);
        observe(&rows.view);
    }
    suspects.extend(texts.finish());
    suspects.extend(totals.final_mean.map(|line| (line, Kind::Total)));
    let is_delimited = rows.notes().dialect.is_some_and(|dialect| dialect.delimiter.is_some());
    if let Some(line) = true_header(&sample, &names).filter(|_| is_delimited) {
        suspects = BTreeMap::from([(line, Kind::TrueHeader)]);
    }
    Ok(Scan {
        suspects,
        aggregates: aggregates.finish(),
        first_lines: BTreeSet::new(),
        undecided: BTreeSet::new(),
        has_outsized_rows: aggregates.has_outsized_category() || totals.has_outsized_end(),
        shape,
        names,
    })
}

/// Returns the line from which nearly all rows have the same number of cells, if that is more than the header has.
fn true_header(sample: &[RowView], names: &[String]) -> Option<u64> {
    // A title has no delimiter to detect, so the cells of a tab-separated table below it are read as one.
    let has_one_name = matches!(names, [name] if !name.contains('\t'));
    let width = |row: &RowView| match row.contents.len() {
        1 if has_one_name => row.text(0).split('\t').count(),
        cells if row.whole.is_ragged => cells,
        _ => 0,
    };
    let usual = width(sample.get(3 * sample.len() / 4)?);
    let first = sample.iter().position(|row| width(row) == usual)?;
    let (header, below) = sample.get(first..)?.split_first()?;
    let fitting = below.iter().filter(|row| width(row) == usual).count();
    // A header that lacks only the name of the first column is no title.
    let is_wider = usual > names.len() + usize::from(!has_one_name);
    let has_rows = fitting >= 3 && 10 * fitting >= 9 * below.len();
    (is_wider && has_rows && header.content(0) == Content::Text).then(|| header.line())
}
