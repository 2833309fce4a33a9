//! Prepares the public data on flights from New York in 2013 as tables of ten agencies, in the user's cache.
//!
//! `cargo xtask` and `tributary demo` share this crate. The crate downloads one pinned file through pip ([`pip`]) and
//! builds the tables from it ([`prepare()`]). Both commands are interactive, so errors state the remedy. The crate
//! depends on no other crate of the workspace. It also has the other download that both programs share: [`libtorch`].

pub mod archive;
pub mod cache;
mod calendar;
pub mod columns;
pub mod digest;
mod fields;
pub mod files;
mod join;
pub mod libtorch;
mod manifest;
pub mod packages;
pub mod pip;
pub mod prepare;
pub mod python;
mod tables;
pub mod weather;
mod write;

pub use cache::Cache;
pub use prepare::{AGENCIES, FOLDER, needs_download, prepare};

/// A cancellation check that is called repeatedly during the download and the preparation of the tables. If it returns
/// an error, that work stops.
pub type CancelCheck = fn() -> anyhow::Result<()>;
