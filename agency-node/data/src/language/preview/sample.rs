//! The first rows of a table, kept in memory so that they can be tokenized more than once.

use crate::error::DataError;
use crate::source::{Row, Table};

/// Maximum number of rows.
const MAX_ROWS: usize = 200;

/// The bytes of text after which no further row is read.
const MAX_BYTES: usize = 1 << 19;

/// A table that starts again at each selection. Every selection must name the same columns.
pub(super) struct Sample<'a> {
    /// The whole table, until its first rows have been read.
    source: Option<&'a mut dyn Table>,
    rows: Vec<Row>,
    next: usize,
}

impl<'a> Sample<'a> {
    pub(super) fn new(source: &'a mut dyn Table) -> Self {
        Self { source: Some(source), rows: Vec::new(), next: 0 }
    }

    pub(super) fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Returns the bytes of text in the longest row.
    pub(super) fn max_row_bytes(&self) -> usize {
        self.rows.iter().map(count_bytes).max().unwrap_or(0)
    }
}

impl Table for Sample<'_> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.next = 0;
        let Some(source) = self.source.take() else { return Ok(()) };
        source.select(columns)?;
        let (mut row, mut bytes) = (Row::default(), 0);
        while self.rows.len() < MAX_ROWS && bytes < MAX_BYTES && source.next(&mut row)? {
            bytes += count_bytes(&row);
            self.rows.push(row.clone());
        }
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let Some(stored) = self.rows.get(self.next) else { return Ok(false) };
        row.clone_from(stored);
        self.next += 1;
        Ok(true)
    }
}

fn count_bytes(row: &Row) -> usize {
    (0..row.len()).map(|at| row.list(at).unwrap_or(row.untrimmed_text(at)).len()).sum()
}
