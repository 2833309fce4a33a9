//! Applies a released model: predicts the rows of a table, generates text, compares the model with training alone,
//! and adapts a language model or a classifier to one agency's records.
//!
//! A node's commands and the researcher's commands share this crate. Each supplies its tables, public files and trainer
//! as a [`Host`]. The crate reads records, so it must have no network access, and it runs no federation.

pub mod adapt;
mod classifier;
pub mod compare;
mod error;
pub mod generate;
mod held_out;
mod host;
mod learning;
pub mod prediction;
mod source;
mod unfinished;

pub use error::InferenceError;
pub use held_out::HeldOut;
pub use host::{Host, ReadSource, Rows};
pub use source::{Source, explain_error, records_with_detected_format};
pub use unfinished::{exported_state_warning, unfinished_warning};
