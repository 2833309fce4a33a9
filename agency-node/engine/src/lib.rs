//! What an agency node decides, and nothing of how it is carried out.
//!
//! [`engine`] takes frames and time, and gives out what is to be kept and what may be sent. [`policy`] and [`book`] bound
//! what may ever leave, [`consent`] holds the approvals of jobs and studies, `contribution` makes what is sent from records,
//! and [`audit`] says what was done. It must not know a socket, file, database, runtime or clock: the daemon and
//! simulations drive the same engine.

pub mod audit;
pub mod book;
pub mod consent;
mod contribution;
pub mod engine;
#[cfg(test)]
mod fixtures;
pub mod policy;

pub use contribution::{ContributionError, Scored, computed_rows_per_round, scores_of_each};
