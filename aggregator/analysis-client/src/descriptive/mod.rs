//! The `survival` and `table1` commands: their options, and the estimates and reports that each computes from a single
//! securely aggregated sum.

pub(crate) mod display;
pub(crate) mod groups;
pub(crate) mod survival;
pub(crate) mod table1;
mod totals;

#[cfg(test)]
pub(crate) mod testing;
