//! Verifies a job's evidence (the job log's hash chain and every certificate, sum and state), and computes the privacy
//! cost of its attempts.
//!
//! Auditors, simulations and query clients share this code. It reads only files, needs no database, network connection
//! or agency data, and trusts only the manifest.

#![warn(clippy::indexing_slicing)]

pub mod charges;
mod error;
mod files;
mod lost_rounds;
pub mod record;
pub mod replay;
pub mod roster;
mod sources;
pub mod statement;
mod withdrawals;

pub use error::EvidenceError;
pub use files::{
    COMPARED_STATE, JOB_LOG_FILE, MANIFEST, MODELS, RunDir, START, START_PARAMETERS, STEPS, SUMS,
    StartFiles,
};
pub use sources::{SOURCES, agencies_without_statement, sources};
pub use withdrawals::{WITHDRAWALS, withdrawals};
