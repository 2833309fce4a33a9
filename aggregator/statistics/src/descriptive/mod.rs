//! The commands `survival` and `table1`: their options, and the estimates and reports that follow from their one sum.

pub(crate) mod display;
mod groups;
pub(crate) mod survival;
pub(crate) mod table1;
mod totals;

#[cfg(test)]
pub(crate) mod testing;
