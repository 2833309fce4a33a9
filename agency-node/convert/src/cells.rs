//! Converted cells, column by column, and their types.

/// The type of a converted column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    Integer,
    Single,
    Double,
    Text,
    Date,
    Timestamp,
}

/// The converted cells of one column in a chunk of rows. `None` is a missing value.
#[derive(Debug, PartialEq)]
pub(crate) enum Cells {
    Integers(Vec<Option<i64>>),
    Singles(Vec<Option<f32>>),
    Doubles(Vec<Option<f64>>),
    Texts(Vec<Option<String>>),
    /// Days since 1970-01-01.
    Dates(Vec<Option<i32>>),
    /// Milliseconds since 1970-01-01, without a time zone.
    Timestamps(Vec<Option<i64>>),
}
