//! The agency node: the daemon that runs beside an agency's data.
//!
//! [`tributary_engine`] makes the decisions without I/O, [`state::storage`] persists them, and [`session`] exchanges
//! frames over an outbound connection. `commands` is the command-line interface; `commands/desk` offers the data
//! steward's commands as web pages.

pub mod approval;
mod bases;
mod clock;
pub mod commands;
pub mod config;
pub mod data_dir;
pub mod datasets;
#[cfg(test)]
mod fixtures;
pub mod monitoring;
mod prepared;
mod problems;
pub mod program;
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
mod trial;

use tributary_engine::{budget_ledger, consent, engine, policy};
// The engine's fixtures, which this crate compiles too, import `crate::audit`.
#[cfg(test)]
use tributary_engine::audit;
