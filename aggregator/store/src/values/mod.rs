//! Large values (round sums and model states), which are stored in pieces in the database or in an object store.

pub(crate) mod object_rows;
pub mod parts;
pub(crate) mod piecewise;
