//! Gives less weight to rows whose terms are so extreme that their scores would be clipped (Mallows weights).
//!
//! Clipping a score depends on the outcome. Among the rows with a rare exposure, it shrinks the events and keeps the
//! others, which can reverse the exposure's effect. A factor that depends only on a row's terms and sampling weight
//! treats both alike, so the estimating equation stays unbiased wherever the model holds.

use crate::linear_algebra::sum_squares;

/// The limit on a row's leverage: its sampling weight times the norm of its whitened terms.
#[derive(Debug, Clone)]
pub(super) struct LeverageLimit {
    pub max_leverage: f64,
    /// A smaller sampling weight counts as this one. Where weights depend on the outcome, as in a case-cohort study, the
    /// factor would otherwise do so too.
    pub min_weight: f64,
    /// The multiple of the clip norm that an ordinary row's score has for each unit of its sampling weight; 0 in a model
    /// without weights. By this, a row whose weight is capped counts as an outlier whatever its outcome.
    pub clip_ratio_per_weight: f64,
    /// What a Cox model's baseline hazard typically adds to the squared norm. The row's own interval cannot be used,
    /// because it depends on the outcome.
    pub baseline_squared_norm: f64,
    /// Whether the factor applies to the information too. It does not while the whitening is still being updated,
    /// because less information would increase the same rows' leverage in the next round.
    pub applies_to_information: bool,
    /// For each term, the factor from its whitened value to standard deviations; 0 for a product of indicators.
    pub deviation_factors: Vec<f64>,
}

/// The numeric term that is farthest from its centre, given the terms before it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ExtremeTerm {
    pub term: usize,
    /// The distance in standard deviations.
    pub deviations: f64,
}

impl LeverageLimit {
    /// Returns the factor, at most 1, that keeps a row within the limit.
    #[inline]
    pub fn row_factor(&self, weight: f64, whitened: &[f64]) -> f64 {
        let weight = weight.max(self.min_weight);
        let leverage = weight * (sum_squares(whitened) + self.baseline_squared_norm).sqrt();
        (self.max_leverage / leverage).min(1.0)
    }

    /// Replaces `extreme` if this row has a more extreme term.
    #[inline]
    pub fn track_extreme(&self, whitened: &[f64], extreme: &mut ExtremeTerm) {
        for (term, (value, factor)) in whitened.iter().zip(&self.deviation_factors).enumerate() {
            let deviations = value.abs() * factor;
            if deviations > extreme.deviations {
                *extreme = ExtremeTerm { term, deviations };
            }
        }
    }
}
