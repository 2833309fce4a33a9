//! Prepares the public data on flights from New York in 2013 as tables of ten agencies, in the user's cache.
//!
//! `cargo xtask` and `tributary demo` share this crate. It downloads one pinned file through pip, and builds the tables
//! from it ([`prepare()`]). Both commands are interactive, so errors state the remedy.

pub mod archive;
mod calendar;
pub mod columns;
mod fields;
mod join;
mod manifest;
pub mod prepare;
mod tables;
pub mod weather;
mod write;

pub use prepare::{AGENCIES, FOLDER, needs_download, prepare};
