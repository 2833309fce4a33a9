//! Detects columns that identify rows or persons.
//!
//! A column's name alone never suffices: the values must also be distributed like identifiers.

use super::leaks::MANY_VALUES;
use crate::counts::Column;
use crate::proposal::codes::Name;

/// Minimum number of non-missing cells. With fewer, distinct values are no evidence of an identifier.
const MIN_CELLS: u64 = 21;

/// A column's values count as unique up to this average number of rows per distinct value, which allows for a few
/// duplicated rows.
const MAX_ROWS_PER_UNIQUE_VALUE: f64 = 1.05;

/// Numbers that never repeat count as assigned identifiers if random draws would be expected to give at least this many
/// ties (pairs of equal numbers). The probability of no tie is then below 1e-4.
const EXPECTED_TIES: f64 = 10.0;

/// The kind of identifier that a column's values and name suggest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Identifier {
    /// The column identifies rows.
    OfRows,
    /// The column may identify rows. The only evidence is that its integers are distinct, and either strictly increase
    /// or lie so close together that measured values would have ties.
    Possible,
    /// The column identifies persons who have several rows.
    OfPersons,
    /// The column identifies another entity that has several rows, such as a clinic or a machine.
    OfGroups,
}

/// The kind of identifier that a column is, if any. `is_numeric` is true if the column would be read as numbers.
pub(super) fn identifier(column: &Column, is_numeric: bool) -> Option<Identifier> {
    let (name, numbers) = (Name::new(&column.name), &column.numbers);
    if column.present() < MIN_CELLS
        || (is_numeric && (numbers.count < MIN_CELLS || !numbers.all_integers))
    {
        return None;
    }
    let rows_per_value = column.rows_per_value();
    if rows_per_value > MAX_ROWS_PER_UNIQUE_VALUE {
        let has_many = column.values().count() >= MANY_VALUES;
        return match name {
            Name::OfPerson if has_many => Some(Identifier::OfPersons),
            Name::OfPerson | Name::OfIdentifier => Some(Identifier::OfGroups),
            Name::OfCode | Name::Neutral => None,
        };
    }
    if !is_numeric || matches!(name, Name::OfPerson | Name::OfIdentifier) {
        return Some(Identifier::OfRows);
    }
    if rows_per_value > 1.0 {
        return None;
    }
    let nearly_fills_range = numbers.count as f64 >= 0.9 * (numbers.max() - numbers.min() + 1.0);
    let has_too_few_ties = expected_ties(column) >= EXPECTED_TIES;
    if nearly_fills_range || (has_too_few_ties && numbers.strictly_increasing) {
        Some(Identifier::OfRows)
    } else {
        (has_too_few_ties || numbers.strictly_increasing).then_some(Identifier::Possible)
    }
}

/// Whether the distinct whole numbers of a column fill at least half of their range, as serial numbers do.
pub(super) fn is_dense(column: &Column) -> bool {
    let numbers = &column.numbers;
    numbers.all_integers && 2.0 * column.values().count() as f64 > numbers.max() - numbers.min()
}

/// Returns a lower estimate of the number of ties among independent draws of integers with the column's quartiles (the
/// birthday problem).
fn expected_ties(column: &Column) -> f64 {
    let mut numbers: Vec<f64> = column.values().filter_map(|value| value.number()).collect();
    numbers.sort_unstable_by(f64::total_cmp);
    let middle = numbers.get(numbers.len() / 4..numbers.len() * 3 / 4).unwrap_or_default();
    let (Some(first), Some(last)) = (middle.first(), middle.last()) else { return 0.0 };
    (middle.len() as f64).powi(2) / (2.0 * (last - first + 1.0))
}
