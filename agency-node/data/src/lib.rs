//! Dataset loading: reads tables, texts and images into in-memory labels, features and per-person groups, and produces
//! local data quality reports.
//!
//! This crate depends on the job's types, and is independent of trainers, models, networking, protocols, noise and
//! privacy budgets. Errors name lines and columns but never include a cell's value.

pub mod assets;
pub mod card_file;
pub mod dataset;
pub mod dropout;
pub mod language;
pub mod mapping;
mod person_sample;
pub mod persons;
pub mod query;
pub mod records;
pub mod report;
pub mod sparse;
pub mod sums;

mod chunked;
mod holdout;
mod structure;
mod table;

use tributary_formats::{error, prefetch};

pub use assets::Assets;
pub use dataset::{CategoryCoverage, DataError, Dataset, TextProblem};
pub use language::detokenizer::Detokenizer;
pub use language::prompt_encoder::PromptEncoder;
pub use language::token_file::{TokenizerCache, Vocabulary};
pub use language::tokens::{PADDING, input_only_token, read_token};
pub use mapping::periods;
pub use persons::Persons;
pub use structure::{check_counted, check_structure, check_table};
pub use table::bad_rows::Skipped;
pub use table::classes::Classes;
pub use table::date_parts::DatePartsTable;
pub use table::missing_markers;
pub use table::targets::{CodeIndex, CodeLabel};
pub use tributary_formats::{self as source, identifier};
