//! What a dataset is and how it is read: tables of any format, texts and images become labels, inputs and
//! persons in memory, and what the operator wants to know of them is reported.
//!
//! Knows the job's types and nothing of trainers, models, networks, protocols, noise or budgets. Errors name lines
//! and columns and never repeat a cell.

pub mod assets;
pub mod dataset;
pub mod dropout;
pub mod language;
pub mod mapping;
pub mod persons;
pub mod query;
pub mod records;
pub mod report;
pub mod source;
pub mod sparse;
pub mod sums;

mod error;
mod holdout;
mod structure;
mod table;

pub use assets::Assets;
pub use dataset::{DataError, Dataset, ListUse};
pub use language::asking::Asking;
pub use language::detokenizer::Detokenizer;
pub use language::token_file::{KeptTokenizers, Vocabulary};
pub use language::tokens::{PADDING, only_read, read_token};
pub use persons::Persons;
pub use structure::{check_counted, check_structure, check_table};
pub use table::bad_rows::Skipped;
