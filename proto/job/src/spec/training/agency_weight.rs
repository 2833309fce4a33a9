//! `training.max_agency_weight`, which keeps a large agency from dominating a language model's gradient.
//!
//! Weights depend only on declared counts, which are public. They are at most 1, so they never raise the sensitivity.

use super::TrainingSpec;
use crate::spec::{JobSpec, SpecError, require};

impl TrainingSpec {
    /// Returns the factor, at most 1, by which an agency that declares `records` multiplies its sum of clipped gradients.
    #[must_use]
    pub fn gradient_weight(&self, records: u64) -> f64 {
        let limit = self.max_agency_weight.filter(|limit| *limit < records);
        limit.map_or(1.0, |limit| limit as f64 / records as f64)
    }
}

/// Checks the setting. Other models estimate means and counts from their sums, which weights would bias.
pub(in crate::spec) fn check(job: &JobSpec) -> Result<(), SpecError> {
    let Some(limit) = job.training.max_agency_weight else { return Ok(()) };
    let field = "training.max_agency_weight";
    require(limit > 0, field, "must be at least 1")?;
    let problem = "applies only to a language model without training.local: remove it";
    require(job.data.is_language_model() && job.training.local.is_none(), field, problem)
}
