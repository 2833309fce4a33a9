//! What a continuation keeps of the plan that it completes, whatever its agencies declare now.
//!
//! Every party derives these values again from the interrupted job's manifest. This module does not depend on plans.

use serde::{Deserialize, Serialize};

use crate::spec::JobSpec;

/// The derived values of an interrupted job's plan.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Continuation {
    /// Whether the plan's first job started from another job's model.
    pub had_start: bool,
    /// The number of that job's agencies.
    pub agencies: usize,
    /// Their declared records, to which the statistics refer.
    pub declared_records: u64,
    /// The noise multiplier of training.
    pub noise_multiplier: f64,
    /// The noise of the count for adaptive clipping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count_noise: Option<f64>,
    /// The noise that early stopping and the choice of the best model assume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection_noise: Option<f64>,
}

impl JobSpec {
    /// Returns the first round that the job runs, which is 0 unless it completes another job's plan.
    #[must_use]
    pub fn first_round(&self) -> u32 {
        self.continuation.and(self.from_round).unwrap_or(0)
    }

    /// Whether the job's statistics include agencies that no longer take part.
    pub fn has_lost_agencies(&self) -> bool {
        self.continuation.is_some_and(|kept| kept.agencies != self.agencies.len())
    }
}
