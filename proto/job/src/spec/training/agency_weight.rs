//! `training.max_agency_weight`, which keeps a large agency from dominating a language model's gradient.
//!
//! Weights depend only on declared counts, which are public. A weight is the probability that a sampled privacy unit
//! contributes its gradient. The accounting assumes that it always does, so weights change neither noise nor epsilon.

use super::TrainingSpec;
use crate::spec::{JobSpec, SpecError, require};

impl TrainingSpec {
    /// Returns the probability with which an agency that declares `records` uses the gradient of a sampled privacy unit.
    #[must_use]
    pub fn gradient_weight(&self, records: u64) -> f64 {
        let limit = self.max_agency_weight.filter(|limit| *limit < records);
        limit.map_or(1.0, |limit| limit as f64 / records as f64)
    }

    /// Returns the total of the agencies' declared records, of which each counts with its agency's weight.
    #[must_use]
    pub fn weighted_records(&self, declared: &[u64]) -> f64 {
        let limit = self.max_agency_weight.unwrap_or(u64::MAX);
        declared.iter().map(|records| limit.min(*records) as f64).sum()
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
