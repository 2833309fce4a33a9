//! The simulator's commands, with their options, the progress display and the privacy calculators.
//!
//! The work is done by the other crates of `simulations/`. This one must not depend on the daemons.

pub mod calculator;
mod cli;
mod commands;
mod pinning;
pub mod plan_report;
pub mod program;
mod progress;
mod released;
pub mod tokenizer;
pub mod tuning_plan;
