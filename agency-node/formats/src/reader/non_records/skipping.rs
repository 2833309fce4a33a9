//! The table adapters that apply the setting `skip_rows` while a table is read.

use super::listed::ListedValues;
use super::rules::SkipRows;
use super::view::{Header, RowView};
use crate::error::DataError;
use crate::reader::survey::select_all;
use crate::reader::table::WholeRow;
use crate::{Notes, Row, SkippedRows, Table};

/// A table without the rows that the rules match. The rules see all cells of a row, so every selection of columns has
/// the same rows.
pub(crate) struct SkippingTable {
    table: Box<dyn Table>,
    rules: SkipRows,
    listed: ListedValues,
    header: Header,
    view: RowView,
    skipped: Option<SkippedRows>,
}

impl SkippingTable {
    pub(crate) fn new(table: Box<dyn Table>, rules: SkipRows, listed: ListedValues) -> Self {
        let header = Header::new(table.as_ref());
        Self { table, rules, listed, header, view: RowView::default(), skipped: None }
    }

    /// Decides whether the row that was just read is skipped, and counts it if so.
    fn skips_latest_row(&mut self) -> bool {
        self.view.load(self.table.as_ref(), &self.header);
        let is_skipped = self.rules.matches(&self.view, &self.header, &self.listed);
        if is_skipped {
            SkippedRows::count(&mut self.skipped, self.view.line());
        }
        is_skipped
    }
}

impl Table for SkippingTable {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.table.as_ref())
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        while self.table.next(row)? {
            if !self.skips_latest_row() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next_texts(
        &mut self,
        on_text: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        loop {
            let mut texts = Vec::new();
            let mut keep = |name: &str, text: &[u8]| texts.push((name.to_owned(), text.to_owned()));
            let Some(is_readable) = self.table.next_texts(&mut keep)? else { return Ok(None) };
            if !self.skips_latest_row() {
                texts.iter().for_each(|(name, text)| on_text(name, text));
                return Ok(Some(is_readable));
            }
        }
    }

    fn notes(&self) -> Notes {
        let notes = self.table.notes();
        let non_records = notes.non_records.into_iter().chain(self.skipped).reduce(|a, b| {
            SkippedRows { rows: a.rows + b.rows, first_line: a.first_line.min(b.first_line) }
        });
        Notes { non_records, ..notes }
    }
}

/// Provides [`Table::whole_row`] for a columnar table, which otherwise reads only the selected columns.
pub(crate) struct AllColumns {
    table: Box<dyn Table>,
    names: Vec<String>,
    /// The columns that are read in addition to the selected ones, which come first in `row`.
    extra: Vec<String>,
    /// The position in `names` of each extra column.
    positions: Vec<usize>,
    selected: usize,
    row: Row,
}

impl AllColumns {
    /// Wraps a table, of which those of `columns` are read that have a supported type.
    pub(crate) fn new(mut table: Box<dyn Table>, columns: Vec<String>) -> Self {
        let names = table.names().unwrap_or_default();
        let extra = select_all(table.as_mut(), columns).unwrap_or_default();
        let position = |column: &String| names.iter().position(|name| name == column);
        let positions = extra.iter().map(|column| position(column).unwrap_or(usize::MAX)).collect();
        Self { table, names, extra, positions, selected: 0, row: Row::default() }
    }
}

impl Table for AllColumns {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.table.as_ref())
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.selected = columns.len();
        self.table.select(&[columns, &self.extra].concat())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let found = self.table.next(&mut self.row)?;
        row.start(self.row.line(), self.selected);
        (0..self.selected).for_each(|at| row.copy(at, &self.row, at));
        self.row.defect().into_iter().for_each(|defect| row.set_defect(defect));
        Ok(found)
    }

    fn whole_row(&self, whole: &mut WholeRow) {
        whole.cells.start(self.row.line(), self.names.len());
        for (from, to) in (self.selected..).zip(&self.positions) {
            whole.cells.copy(*to, &self.row, from);
        }
    }
}
