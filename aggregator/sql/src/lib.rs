//! Compiles SQL queries and formats their answers.
//!
//! One `SELECT` over one table becomes a [`QuerySpec`](tributary_job::query::QuerySpec) in two steps:
//! [`ParsedQuery::parse`] needs only the text, and [`ParsedQuery::compile`] needs the table's public schema. SQL that
//! cannot run on federated data is rejected with its location and an alternative.
//!
//! Agencies receive the compiled query and never SQL, so no node links the parser. This crate has no access to records
//! or agencies. Every input yields either a query or a [`Refusal`].
//!
//! [`Forecast`] predicts a query's privacy cost, and [`show`] formats its answer, for real and simulated agencies
//! alike.

mod ast;
mod columns;
mod compare;
mod compile;
mod condition;
mod cost;
mod filters;
mod forecast;
mod operand;
mod refusal;
pub mod report;
mod schema;
mod select;
pub mod show;
mod text;
mod time;
mod value;

pub use ast::ParsedQuery;
pub use compile::Options;
pub use cost::{Cost, DELTA};
pub use forecast::Forecast;
pub use refusal::Refusal;
pub use schema::{Kind, Schema, TimeDomain, Word};

/// The note on every result that states an epsilon for local files.
pub const SIMULATION_NOTE: &str = "This is a simulation on local files, and its epsilon protects nobody: row counts, and \
    any bounds and values that no card gives, come from the files without noise.";

/// The name of the last column of such a result in a format that has only rows.
pub const SIMULATION_COLUMN: &str = "privacy_note";

/// The text in each cell of [`SIMULATION_COLUMN`].
pub const SIMULATION_CELL: &str = "local simulation: its epsilon protects nobody";

#[cfg(test)]
mod tests;
