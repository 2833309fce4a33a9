//! The agency node's program: its commands, and the desk, which offers the data steward's commands as web pages.
//!
//! This crate is compiled without optimisation, so loops over records belong in [`tributary_node_daemon`] or below it.
//! It must not depend on the aggregator's crates.

pub mod commands;
#[cfg(test)]
mod fixtures;
pub mod program;
#[cfg(test)]
mod tests;

use tributary_engine::{budget_ledger, consent, engine, policy};
use tributary_node_daemon::{
    approval, bases, clock, config, data_dir, datasets, monitoring, prepared, problems, serve,
    session, state, stop, trainers, trial,
};
// The engine's fixtures, which this crate compiles too, import `crate::audit`.
#[cfg(test)]
use tributary_engine::audit;
