//! Turns the evidence of a run (its manifest, job log and sums) into its results folder ([`finish`]), and verifies runs
//! and signed releases.
//!
//! This crate works on evidence alone and treats simulated and real runs alike. Loops over records or parameters belong
//! in `tributary-model-assessment`, because `tributary-results` is compiled with little optimisation.

pub mod card;
pub mod finish;
pub mod lineage;
pub mod report;
pub mod results_folder;
pub mod signed_release;
pub mod statement;
pub mod summary;
pub mod verify;
