//! The profile of each column, collected in one pass over the table.

pub(crate) mod columns;
pub(crate) mod missing_markers;
pub(crate) mod numbers;
