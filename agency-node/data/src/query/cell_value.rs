//! The value of a cell, as a query interprets it.

/// An interpreted cell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum CellValue {
    /// The cell is missing, or is an invalid number or date.
    Missing,
    /// A number, or the requested part of a date.
    Number(f64),
    /// The text's index in the query's list of values for this column.
    Listed(usize),
    /// An unlisted text.
    Other,
}
