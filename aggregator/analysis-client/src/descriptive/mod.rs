//! The `survival`, `table1` and `rates` commands: their options, and the estimates and reports that each computes from
//! securely aggregated sums.

pub(crate) mod display;
mod event;
mod formula;
pub(crate) mod groups;
pub(crate) mod rates;
pub(crate) mod survival;
pub(crate) mod table1;
mod totals;

#[cfg(test)]
pub(crate) mod testing;
