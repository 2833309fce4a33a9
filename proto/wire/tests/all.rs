//! This crate's integration tests as one binary, to save link time.

mod common;
mod generate;
mod refusals;
mod round_trip;
mod snapshot;
