//! What a dataset is and how it is read: tables of any format, texts and images become labels, inputs and
//! persons in memory, and what the operator wants to know of them is reported.
//!
//! Knows the job's types and nothing of trainers, models, networks, protocols, noise or budgets. Errors name lines
//! and columns and never repeat a cell.

pub mod assets;
pub mod byte_pairs;
pub mod dataset;
pub mod dropout;
pub mod mapping;
pub mod masking;
pub mod persons;
pub mod query;
pub mod records;
pub mod report;
pub mod source;
pub mod sparse;
pub mod sums;

mod amount;
mod asking;
mod bad_rows;
mod cells;
mod classes;

mod columns;
mod detokenizer;
mod error;
mod groups;
mod holdout;
mod prompts;
mod structure;
mod table;
mod text;
mod token_file;
mod tokens;

pub use asking::Asking;
pub use assets::Assets;
pub use bad_rows::Skipped;
pub use dataset::{DataError, Dataset, ListUse};
pub use detokenizer::Detokenizer;
pub use persons::Persons;
pub use structure::{check_counted, check_structure, check_table};
pub use token_file::{KeptTokenizers, count_tokens};
pub use tokens::{PADDING, read_token};
