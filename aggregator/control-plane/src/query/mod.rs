//! Questions in SQL to real agencies: what is known of a table, who can be asked, and the job that asks them.
//!
//! Agencies get the typed question alone. Everything here follows from their cards, from what the aggregator says of jobs,
//! and from evidence: it knows no connection and no store, and works the same on either side of a line.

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
