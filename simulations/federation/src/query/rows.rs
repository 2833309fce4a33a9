//! A table adapter for simulated queries, which reports unreadable rows instead of skipping them.
//!
//! Nodes tolerate unreadable rows and cells, because a query's success must not depend on one cell. In a simulation the
//! user owns the files, so errors can be shown.

use tributary_data::DataError;
use tributary_data::mapping::CardRules;
use tributary_data::source::{Batch, Cell, Number, Row, Table};

use crate::tables::spellings::SpellingCounter;

/// A table in which an unreadable row is an error. Batches carry no line numbers, so after reading batches the caller
/// must call [`StrictTable::finish`] to get that error.
pub(super) struct StrictTable<'a> {
    table: Box<dyn Table + 'a>,
    /// The card's rules, if the table has a mapping, which may give a cell a numeric value that differs from its text.
    card_rules: Option<&'a CardRules>,
    /// Whether the last selected column identifies the person to whom a row belongs.
    has_person_column: bool,
    /// The spellings in the person column.
    pub(super) spellings: SpellingCounter,
    columns: Vec<String>,
    /// Line of the first row without a valid person identifier.
    first_unidentified: Option<u64>,
    /// Whether any batch was read.
    had_batches: bool,
    /// Whether a batch may have had an unreadable row.
    had_unreadable: bool,
}

impl<'a> StrictTable<'a> {
    pub(super) fn new(
        table: Box<dyn Table + 'a>,
        card_rules: Option<&'a CardRules>,
        has_person_column: bool,
    ) -> Self {
        let (columns, first_unidentified) = (Vec::new(), None);
        let (had_batches, had_unreadable) = (false, false);
        Self {
            table,
            card_rules,
            has_person_column,
            spellings: SpellingCounter::default(),
            columns,
            first_unidentified,
            had_batches,
            had_unreadable,
        }
    }

    /// Returns the line of the first row without a valid person identifier. Call this after reading the whole table.
    /// `unread` is the number of rows that the caller skipped. `reopen` opens the table again to find the line numbers
    /// that batches lack.
    pub(super) fn finish(
        self,
        unread: u64,
        reopen: impl FnOnce() -> Result<Self, DataError>,
    ) -> Result<Option<u64>, DataError> {
        if !(self.had_unreadable || (self.had_batches && unread > 0)) {
            return Ok(self.first_unidentified);
        }
        let (mut table, mut row) = (reopen()?, Row::default());
        table.select(&self.columns)?;
        while (self.had_unreadable || table.first_unidentified.is_none()) && table.next(&mut row)? {
        }
        Ok(table.first_unidentified)
    }

    /// Replaces cells by their mapped numbers. Format detection (`ColumnSurvey`) parses text, and would not recognise
    /// `12,5` as a number. A coded number such as `90+` keeps its text, which a query may name.
    fn apply_number_overrides(&self, row: &mut Row) {
        let Some(card_rules) = self.card_rules else { return };
        let is_coded =
            |cell: Cell<'_>| matches!(cell, Cell::Text(text) if card_rules.is_coded_number(text));
        for at in 0..row.len() {
            match row.number_override(at) {
                Some(Number::Finite(number))
                    if row.cell(at).number() != Number::Finite(number)
                        && !is_coded(row.cell(at)) =>
                {
                    row.set_real(at, number);
                }
                Some(Number::Missing) => row.set_text(at, b""),
                _ => {}
            }
        }
    }
}

impl Table for StrictTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.table.as_ref())
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.columns = columns.to_vec();
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if !self.table.next(row)? {
            return Ok(false);
        }
        if let Some(error) = DataError::from_row(row) {
            return Err(error);
        }
        self.apply_number_overrides(row);
        let person = self.columns.len().checked_sub(1).filter(|_| self.has_person_column);
        if person.is_some_and(|at| !row.is_valid_identifier(at)) {
            self.first_unidentified.get_or_insert(row.line());
        }
        if let Some(at) = person {
            self.spellings.observe(self.table.identifier_rule(), row, at);
        }
        Ok(true)
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        if !self.table.next_batch(batch)? {
            return Ok(false);
        }
        self.had_batches = true;
        self.had_unreadable |= !batch.is_readable();
        batch.new_cells().for_each(|cells| self.apply_number_overrides(cells));
        if let Some(cells) = batch.new_cells().last().filter(|_| self.has_person_column) {
            let rule = self.table.identifier_rule();
            (0..cells.len()).for_each(|at| self.spellings.observe(rule, cells, at));
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tributary_data::source::CsvTable;

    use super::*;

    /// Reads a table with a person column in batches, and finishes it with `unread` skipped rows.
    fn read_and_finish(text: &'static [u8], unread: u64) -> Result<Option<u64>, DataError> {
        let open = || Ok(StrictTable::new(Box::new(CsvTable::new(text, b',')?), None, true));
        let (mut table, mut batch) = (open()?, Batch::default());
        table.select(&["x".to_owned(), "who".to_owned()])?;
        assert!(table.next_batch(&mut batch)?);
        assert!(!table.next_batch(&mut batch)?);
        table.finish(unread, open)
    }

    #[test]
    fn skipped_rows_report_line_numbers() {
        assert_eq!(read_and_finish(b"x,who\n1,a\n2,b\n", 0).unwrap(), None);
        assert_eq!(read_and_finish(b"x,who\n1,a\n2,\n3,\n", 2).unwrap(), Some(3));
        // An unreadable row is reported even if a row without a person identifier precedes it.
        for text in [&b"x,who\n1,\n2,b\n3\n"[..], b"x,who\n1,\n2,b\n3,\xfc\n"] {
            let error = read_and_finish(text, 2).unwrap_err().to_string();
            assert!(error.contains("line 4"), "{error}");
        }
    }
}
