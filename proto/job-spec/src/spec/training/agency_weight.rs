//! The weights of agencies. `training.max_agency_weight` keeps a large agency from dominating a language model's gradient,
//! and `training.min_weight_share` keeps a job from going on without it.
//!
//! Weights depend only on declared counts, which are public. A gradient weight is the probability that a sampled privacy unit
//! contributes its gradient. The accounting assumes that it always does, so weights change neither noise nor epsilon.

use super::{TrainingSpec, Weighting};
use crate::spec::{JobSpec, SpecError, require};

impl TrainingSpec {
    /// The default of `min_weight_share`.
    pub const DEFAULT_MIN_WEIGHT_SHARE: f64 = 2.0 / 3.0;

    /// Returns how much an agency that declares `records` counts in a training round, relative to the others.
    #[must_use]
    pub fn agency_weight(&self, records: u64) -> f64 {
        let averages_equally = self.local.is_some() && self.weighting != Some(Weighting::Records);
        if averages_equally { 1.0 } else { self.weighted_records(&[records]) }
    }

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

/// Checks both settings. Models other than language models estimate means and counts from their sums, which a limit would bias.
pub(in crate::spec) fn check(job: &JobSpec) -> Result<(), SpecError> {
    let is_share = job.training.min_weight_share.is_none_or(|share| (0.0..=1.0).contains(&share));
    require(
        is_share,
        "training.min_weight_share",
        "must be between 0 and 1, such as 0.8 for 80 %",
    )?;
    let Some(limit) = job.training.max_agency_weight else { return Ok(()) };
    let field = "training.max_agency_weight";
    require(limit > 0, field, "must be at least 1")?;
    let problem = "applies only to a language model without training.local: remove it";
    require(job.data.is_language_model() && job.training.local.is_none(), field, problem)
}
