//! Reads text cells according to the type that their column had when the dataset was registered.
//!
//! Programs such as pandas change the notation of a whole column because of one cell: `50` becomes `50.0` when a value
//! is missing. This module reverses the changes that are evident from the cell itself. A cell's restored value depends
//! only on the cell and the column type that was stored at registration. The module must never consult other rows,
//! because one row could then change the value of all others, which would break the sensitivity bound.

use tributary_value::calendar::{Moment, Pattern};
use tributary_value::number::{parse_with_decimal_comma, parse_with_decimal_point};

use crate::batch::CellLayout;
use crate::error::DataError;
use crate::{Batch, Cell, ColumnType, ColumnTypes, Number, Row, Table, Zone};

/// Reads columns of an unregistered table as a node reads those that hold numbers, so that `1001.0` is `1001`.
pub fn restore_numbers(table: Box<dyn Table>, columns: Vec<String>) -> Box<dyn Table> {
    let types = columns.into_iter().map(|column| (column, ColumnType::Numbers)).collect();
    let zone = table.zone();
    Box::new(TypeRestoringTable::new(table, ColumnTypes::new(&types), zone))
}

/// A table whose text cells are read according to stored column types.
pub(crate) struct TypeRestoringTable {
    table: Box<dyn Table>,
    stored_types: ColumnTypes,
    zone: Zone,
    /// Positions and stored types of the selected columns that have a type.
    typed: Vec<(usize, ColumnType)>,
}

impl TypeRestoringTable {
    pub(crate) fn new(table: Box<dyn Table>, stored_types: ColumnTypes, zone: Zone) -> Self {
        Self { table, stored_types, zone, typed: Vec::new() }
    }

    fn restore(&self, row: &mut Row, cells: CellLayout) {
        for (column, stored) in &self.typed {
            for at in cells.column_cells(*column) {
                let (Cell::Text(text), None) = (row.cell(at), row.number_override(at)) else {
                    continue;
                };
                if *stored == ColumnType::Dates {
                    if let Some((moment, offset)) = unambiguous_date(text) {
                        row.set_text(at, self.zone.to_local(moment, offset).to_string().as_bytes());
                    }
                } else if let Some(number) = parse_integer_with_zero_fraction(text) {
                    row.set_integer(at, number);
                } else if let Some(number) = unambiguous_comma_number(text) {
                    // The cell keeps its original text as well, because a job may list that text as a category.
                    row.override_number(at, Number::Finite(number));
                }
            }
        }
    }
}

/// Parses `50.0` or `50,0` as an integer. Returns `None` if exactly three zeros follow the mark, because the point or
/// comma in `50.000` or `50,000` may be a thousands separator.
pub(crate) fn parse_integer_with_zero_fraction(text: &[u8]) -> Option<i64> {
    let text = text.trim_ascii();
    let mark = text.iter().position(|byte| matches!(byte, b'.' | b','))?;
    let (integer_part, zeros) = (text.get(..mark)?, text.get(mark + 1..)?);
    let is_zero = !matches!(zeros.len(), 0 | 3) && zeros.iter().all(|byte| *byte == b'0');
    std::str::from_utf8(integer_part).ok().filter(|_| is_zero)?.parse().ok()
}

/// The value of a text that parses as a number only in the notation with a decimal comma and points as thousands
/// separators: `12,5` or `1.234.567`, but not `1,234`.
fn unambiguous_comma_number(text: &[u8]) -> Option<f64> {
    let points = || text.iter().filter(|byte| **byte == b'.').count();
    if text.is_ascii() && !text.contains(&b',') && points() < 2 {
        return None;
    }
    let text = std::str::from_utf8(text).ok()?;
    parse_with_decimal_comma(text).filter(|_| parse_with_decimal_point(text).is_none())
}

/// A timestamp, with its UTC offset in seconds if the text has one.
type Instant = (Moment, Option<i32>);

/// Patterns of dates whose order of day and month is ambiguous: day first and month first, for each separator.
pub(crate) const DATE_ORDERS: [[&str; 2]; 2] = [["D/M/YYYY", "M/D/YYYY"], ["D-M-YYYY", "M-D-YYYY"]];

/// Returns the index of the [`DATE_ORDERS`] entry that parses a text, with the day-first and month-first results.
pub(crate) fn date_in_both_orders(text: &[u8]) -> Option<(usize, [Option<Instant>; 2])> {
    let is_separator = |at: usize| matches!(text.get(at), Some(b'/' | b'-'));
    if text.is_ascii() && !is_separator(1) && !is_separator(2) {
        return None;
    }
    let text = std::str::from_utf8(text).ok()?;
    let read = |pattern: &str| Pattern::new(pattern, None).ok()?.read(text);
    let mut readings = DATE_ORDERS.into_iter().map(|patterns| patterns.map(read)).enumerate();
    readings.find(|(_, interpretations)| interpretations.iter().any(Option::is_some))
}

/// Parses a date that has only one valid interpretation, such as `31/1/2024` or `1/1/2024`. Returns `None` for
/// `3/4/2024`.
fn unambiguous_date(text: &[u8]) -> Option<Instant> {
    match date_in_both_orders(text)?.1 {
        [Some(day_first), Some(month_first)] => (day_first == month_first).then_some(day_first),
        [day_first, month_first] => day_first.or(month_first),
    }
}

impl Table for TypeRestoringTable {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.table.as_ref())
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)?;
        let types = columns.iter().map(|column| self.stored_types.get(column)).enumerate();
        self.typed = types.filter_map(|(at, stored)| Some((at, stored?))).collect();
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let found = self.table.next(row)?;
        self.restore(row, CellLayout::Row);
        Ok(found)
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        if !self.table.next_batch(batch)? {
            return Ok(false);
        }
        batch.transform_new_cells(|row, cells| self.restore(row, cells));
        Ok(true)
    }

    fn next_texts(
        &mut self,
        found: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        self.table.next_texts(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unambiguous_numbers_and_dates_are_reinterpreted() {
        for (text, number) in [
            ("12,5", Some(12.5)),
            ("1.234,5", Some(1234.5)),
            ("1.234.567", Some(1_234_567.0)),
            ("1,234", None),
            ("1.234", None),
            ("1,234.5", None),
        ] {
            assert_eq!(unambiguous_comma_number(text.as_bytes()), number, "{text}");
        }
        for (text, date) in [
            ("31/1/2024", Some("2024-01-31")),
            ("1-31-2024", Some("2024-01-31")),
            ("1/1/2024", Some("2024-01-01")),
            ("3/4/2024", None),
            ("31/1/24", None),
        ] {
            let found = unambiguous_date(text.as_bytes()).map(|(moment, _)| moment.to_string());
            assert_eq!(found.as_deref(), date, "{text}");
        }
    }
}
