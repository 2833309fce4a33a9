//! Compares the project's results and its Python package with third-party libraries, which serve as test oracles.

mod cox;
mod derived;
mod fairness;
mod hard_designs;
mod noise_targets;
mod notebook;
pub(crate) mod recompute_statement;
mod release;
mod splines;
mod xgboost;

use std::time::Duration;

/// Time limit for a script that fits many models, on a busy machine.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(15 * 60);
