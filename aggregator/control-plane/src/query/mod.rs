//! SQL queries over the agencies' data: a table's public schema, the eligible agencies, and the job that queries them.
//!
//! Agencies receive only the compiled query. This module works from dataset cards, job statuses and evidence. It uses
//! no connection or store, so it runs in both the user's command-line client and the aggregator.

mod columns;
mod coverage;
pub mod driver;
#[cfg(test)]
mod driver_tests;
mod earlier_query;
mod example;
mod outliers;
mod prepared;
mod refusals;
mod repeated;
mod roster;
mod standing;
mod subject;
#[cfg(test)]
mod tests;
mod verified_answer;
mod wait_outcome;
mod waiting;

pub use columns::{card_doubts, card_warnings};
pub use coverage::Coverage;
pub use earlier_query::{EarlierQuery, find_earlier_query, is_manifest_of};
pub use example::example;
pub use prepared::{
    Agency, DEFAULT_NOISE, Noise, PreparedQuery, UnreachableAccuracy, few_agencies_warning,
    format_agency_count, person_column, protects_persons,
};
pub use refusals::{OUTSIDE_PROJECT, QueryRefusal};
pub use subject::{Subject, analysis_schema};
pub use verified_answer::{AnswerContent, VerifiedAnswer};
pub use wait_outcome::{RECONNECT_GRACE, WaitOutcome};
pub use waiting::{MissingAgencies, ProgressMessages};
