//! What the first pass over a table reads of each row. The mapped table fills these types.

use crate::mapping::periods::{DateRule, Month};
use crate::source::Row;

/// The columns that decide what becomes of a row.
#[derive(Clone, Copy, Default)]
pub(in crate::mapping) struct ScannedColumns<'a> {
    pub(in crate::mapping) identifier: Option<&'a str>,
    pub(in crate::mapping) date: Option<&'a DateRule>,
    pub(in crate::mapping) order: Option<&'a str>,
}

/// What a row has in those columns.
#[derive(Default)]
pub(in crate::mapping) struct ScannedRow<'a> {
    pub(in crate::mapping) line: u64,
    /// Differs among the rows of one record, and is the same in every pass.
    pub(in crate::mapping) location: u32,
    pub(in crate::mapping) path: Option<&'a str>,
    pub(in crate::mapping) identifier: Option<&'a [u8]>,
    pub(in crate::mapping) month: Option<Month>,
    /// The row with the cell that orders versions, and that cell's position.
    pub(in crate::mapping) order: Option<(&'a Row, usize)>,
    /// Whether the mapping's row filter keeps it. Without an answer it does not.
    pub(in crate::mapping) verdict: Option<bool>,
    pub(in crate::mapping) is_malformed: bool,
}
