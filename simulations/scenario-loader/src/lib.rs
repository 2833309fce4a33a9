//! Reads and checks scenario files and the jobs that they name.
//!
//! This crate must not run a federation or loop over records: it is compiled with little optimisation.

pub mod keys;
pub mod scenario;
