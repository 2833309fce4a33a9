//! SQL queries over the agencies' data: a table's public schema, the eligible agencies, and the job that queries them.
//!
//! Agencies receive only the compiled query. This module works from dataset cards, job statuses and evidence. It uses
//! no connection or store, so it runs in both the client and the aggregator.

mod answered;
mod columns;
pub mod driver;
#[cfg(test)]
mod driver_tests;
mod ended;
mod example;
mod inquiry;
mod outliers;
mod refusals;
mod remembered;
mod repeated;
mod subject;
#[cfg(test)]
mod tests;
mod units;
mod waiting;

pub use answered::{AnswerContent, Answered};
pub use ended::{Ended, PATIENCE};
pub use example::example;
pub use inquiry::{
    Agency, Inquiry, LEAST_AGENCIES, LeftOut, Noise, USUAL_NOISE, UnreachableAccuracy,
    agencies_in_words, few, protects_persons,
};
pub use refusals::{OUTSIDE_PROJECT, Refused};
pub use remembered::{Remembered, is_of, remembered};
pub use subject::{Subject, analysis_schema};
pub use units::mixed_units;
pub use waiting::{Missing, Words};
