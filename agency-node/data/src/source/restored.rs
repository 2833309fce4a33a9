//! A table of texts whose columns are read as what they were when its dataset was registered, however a program has written them
//! since: see [`super::changed`].

use super::batch::Places;
use super::changed::{MOST_TEXTS, Texts, restore};
use super::column_format::ColumnFormat;
use super::{Batch, Cell, ColumnType, ColumnTypes, Row, Table, Zone};
use crate::error::DataError;

/// Cells that are looked at in all columns together.
const MOST_CELLS: usize = 200_000;

/// Fewest rows that are.
const LEAST_ROWS: usize = 20;

/// Opens the same table once more.
type Again = Box<dyn Fn() -> Result<Box<dyn Table>, DataError>>;

/// The table.
pub(super) struct Restored {
    table: Box<dyn Table>,
    again: Again,
    known: ColumnTypes,
    zone: Zone,
    /// Chosen columns that are written otherwise now, with their places.
    changed: Vec<(usize, ColumnType, ColumnFormat)>,
    /// Places of chosen columns that held numbers.
    numbers: Vec<usize>,
}

impl Restored {
    /// Of a table that `again` opens once more.
    pub(super) fn new(table: Box<dyn Table>, again: Again, known: ColumnTypes, zone: Zone) -> Self {
        Self { table, again, known, zone, changed: Vec::new(), numbers: Vec::new() }
    }

    /// Makes cells what they were.
    fn restore(&self, row: &mut Row, cells: Places) {
        for (column, was, format) in &self.changed {
            cells
                .of(*column)
                .for_each(|at| restore((&mut *row, at), *was, Some(format), &self.zone));
        }
        for at in self.numbers.iter().flat_map(|column| cells.of(*column)) {
            if let Cell::Text(text) = row.cell(at)
                && let Some(number) = without_decimals(text)
            {
                row.set_integer(at, number);
            }
        }
    }

    /// Looks at the first rows.
    fn look(
        &self,
        columns: &[String],
    ) -> Result<Vec<(usize, ColumnType, ColumnFormat)>, DataError> {
        let known = columns.iter().enumerate();
        let known: Vec<(usize, ColumnType)> =
            known.filter_map(|(at, column)| Some((at, self.known.of(column)?))).collect();
        // Of whole numbers each cell tells by itself.
        let known: Vec<_> =
            known.into_iter().filter(|(_, was)| *was != ColumnType::Whole).collect();
        if known.is_empty() {
            return Ok(Vec::new());
        }
        let mut table = (self.again)()?;
        let names: Vec<String> =
            known.iter().filter_map(|(at, _)| columns.get(*at).cloned()).collect();
        table.select(&names)?;
        let mut texts: Vec<Texts> = known.iter().map(|_| Texts::default()).collect();
        let (mut row, rows) = (Row::default(), (MOST_CELLS / known.len()).max(LEAST_ROWS));
        for _ in 0..rows.min(MOST_TEXTS as usize) {
            if !table.next(&mut row)? {
                break;
            }
            for (at, (texts, (_, was))) in texts.iter_mut().zip(&known).enumerate() {
                if let (Cell::Text(text), None) = (row.cell(at), row.defect()) {
                    texts.add(text, *was);
                }
            }
        }
        // With points before decimals numbers are written as ever.
        let is_new = |format: &ColumnFormat| format.decimal != Some('.');
        let changed = known.into_iter().zip(texts);
        let changed = changed
            .filter_map(|((at, was), texts)| Some((at, was, texts.format(was).filter(is_new)?)));
        Ok(changed.collect())
    }
}

/// The whole number that a program has written with decimals, as all others of its column, for the sake of one that is missing or
/// is none: `50.0` or `50,0`. With three zeros they may be thousands.
pub(super) fn without_decimals(text: &[u8]) -> Option<i64> {
    let text = text.trim_ascii();
    let mark = text.iter().position(|byte| matches!(byte, b'.' | b','))?;
    let (whole, zeros) = (text.get(..mark)?, text.get(mark + 1..)?);
    let is_zero = !matches!(zeros.len(), 0 | 3) && zeros.iter().all(|byte| *byte == b'0');
    std::str::from_utf8(whole).ok().filter(|_| is_zero)?.parse().ok()
}

impl Table for Restored {
    fn below(&self) -> Option<&dyn Table> {
        Some(self.table.as_ref())
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)?;
        self.changed = self.look(columns)?;
        let is_number =
            |column: &String| self.known.of(column).is_some_and(|was| was != ColumnType::Dates);
        let places = columns.iter().enumerate().filter(|(_, column)| is_number(column));
        self.numbers = places.map(|(at, _)| at).collect();
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let found = self.table.next(row)?;
        self.restore(row, Places::OfRow);
        Ok(found)
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        if !self.table.next_batch(batch)? {
            return Ok(false);
        }
        batch.change(|row, cells| self.restore(row, cells));
        Ok(true)
    }

    fn next_texts(
        &mut self,
        found: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        self.table.next_texts(found)
    }
}
