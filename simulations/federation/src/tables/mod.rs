//! The tables of a simulation: read from users' files, split among agencies, or generated.

pub mod checks;
pub mod data;
pub mod digest;
pub(crate) mod label;
pub mod partition;
pub(crate) mod site_differences;
pub(crate) mod source_rows;
pub(crate) mod spellings;
pub mod synthetic;
pub mod synthetic_income;
pub mod synthetic_text;
pub mod text_table;
pub mod user_tables;
