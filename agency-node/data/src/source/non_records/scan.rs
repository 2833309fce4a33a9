//! One pass over a table that learns what its records look like from the first rows, and then collects the rows that
//! differ from them. Memory does not grow with the number of records.

use std::collections::BTreeMap;

use super::aggregates::{Aggregate, Aggregates};
use super::findings::{Certainty, Kind, Suspect};
use super::footer::Footer;
use super::shape::Shape;
use super::texts::TextRows;
use super::totals::Totals;
use super::view::{Header, RowView};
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

/// The result of a pass.
pub(super) struct Scan {
    /// The rows that do not look like records, by line.
    pub(super) suspects: BTreeMap<u64, Suspect>,
    /// The categories that are sums of the others. Their rows become suspects in [`Scan::locate_aggregates`].
    pub(super) aggregates: Vec<Aggregate>,
    /// Whether one of the first or last rows has a number that may be the total of a table of which this is a part.
    pub(super) has_outsized_edge: bool,
    pub(super) shape: Shape,
    pub(super) names: Vec<String>,
}

impl Scan {
    /// Reads the table again, and adds the rows of the aggregates to the suspects.
    pub(super) fn locate_aggregates(&mut self, rows: &mut Rows<'_>) -> Result<(), DataError> {
        let (mut lines, mut names) =
            (vec![Vec::<u64>::new(); self.aggregates.len()], self.names.clone());
        while rows.advance()? {
            rows.view.align(&mut names);
            for (aggregate, lines) in self.aggregates.iter().zip(&mut lines) {
                lines.extend(aggregate.includes(&rows.view).then_some(rows.view.line()));
            }
        }
        for (aggregate, lines) in self.aggregates.iter().zip(lines) {
            let known = lines.iter().filter_map(|line| self.suspects.get(line));
            let certain = known.filter(|own| own.certainty == Certainty::Certain).count();
            // If most of the rows are certain totals by themselves, so are the rest.
            let certainty =
                if 2 * certain > lines.len() { Certainty::Certain } else { aggregate.certainty };
            for line in lines {
                let own =
                    self.suspects.entry(line).or_insert(Suspect { kind: Kind::Total, certainty });
                own.certainty = own.certainty.max(certainty);
            }
        }
        Ok(())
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
    let (mut texts, mut totals) = (TextRows::new(&shape, names.clone()), Totals::new(&shape));
    let mut suspects = BTreeMap::new();
    let (mut aggregates, mut footer) = (Aggregates::new(&shape), Footer::default());
    let mut observe = |row: &RowView| {
        footer.add(row, &shape);
        if row.whole.declared.is_some() || (row.whole.is_ragged && row.is_marked_as_total()) {
            let kind =
                if row.is_marked_as_total() || row.whole.declared == Some(Declared::TotalsRow) {
                    Kind::Total
                } else {
                    Kind::Note
                };
            suspects.insert(row.line(), Suspect { kind, certainty: Certainty::Certain });
        } else if !texts.claim(row) && !row.whole.is_ragged {
            aggregates.add(row);
            if !totals.claim(row) {
                texts.add_record(row);
            }
        }
    };
    sample.iter().for_each(&mut observe);
    while has_more && rows.advance()? {
        rows.view.align(&mut names);
        observe(&rows.view);
    }
    let has_outsized_edge = totals.has_outsized_edge() || aggregates.has_outsized_category();
    let totals = totals.finish().into_iter();
    suspects
        .extend(totals.map(|(line, certainty)| (line, Suspect { kind: Kind::Total, certainty })));
    suspects.extend(texts.finish());
    for line in footer.finish() {
        suspects
            .entry(line)
            .or_insert(Suspect { kind: Kind::Summary, certainty: Certainty::Doubtful });
    }
    Ok(Scan { suspects, aggregates: aggregates.finish(), has_outsized_edge, shape, names })
}
