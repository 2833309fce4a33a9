//! Sweeps: grids of simulated runs that differ in settings and seed, on one machine or on a cluster.
//!
//! This crate expands a grid into its runs, caches their results and writes tables and plots. Numeric loops over model
//! parameters belong in other crates, because this one is compiled with little optimisation.

pub mod benchmarks;
mod cells;
pub mod cluster;
pub mod experiment;
