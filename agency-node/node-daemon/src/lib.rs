//! The daemon that runs beside an agency's data, with the stored state and the datasets that the node's commands share.
//!
//! [`tributary_engine`] makes the decisions without I/O, [`state::storage`] persists them, and [`session`] exchanges
//! frames over an outbound connection. This crate must not depend on the commands or on the aggregator's crates.

pub mod approval;
pub mod bases;
pub mod clock;
pub mod config;
pub mod data_dir;
pub mod datasets;
#[cfg(test)]
mod fixtures;
pub mod monitoring;
pub mod prepared;
pub mod problems;
pub mod renewal;
#[warn(clippy::indexing_slicing)]
pub mod serve;
#[warn(clippy::indexing_slicing)]
pub mod session;
pub mod state;
pub mod stop;
#[cfg(test)]
mod tests;
pub mod trainers;
pub mod trial;

use tributary_engine::{budget_ledger, consent, engine, policy};
// The engine's fixtures, which this crate compiles too, import `crate::audit`.
#[cfg(test)]
use tributary_engine::audit;
