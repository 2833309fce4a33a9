//! The decision logic of an agency node, without any I/O.
//!
//! [`engine`] consumes protocol frames from the aggregator and the current time, and returns the state to persist and
//! the frames to send. [`policy`] and [`budget_ledger`] limit what may leave the agency, [`consent`] holds the
//! approvals of jobs and studies, `contribution` computes the vector to send from the records, and [`audit`] defines
//! the audit events. This crate must not use sockets, files, databases, an async runtime or a clock, because the daemon
//! and simulations drive the same engine.

pub mod audit;
pub mod budget_ledger;
#[warn(clippy::indexing_slicing)]
pub mod consent;
mod contribution;
#[warn(clippy::indexing_slicing)]
pub mod engine;
#[cfg(test)]
mod fixtures;
pub mod policy;

pub use contribution::{ContributionError, RecordInfluence, score_records};
