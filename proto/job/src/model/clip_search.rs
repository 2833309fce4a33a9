//! The search for a clip norm that suits the scale of a network's own loss (`privacy.adaptive_clip.fixed_multiple`).
//!
//! The first training rounds bisect the quantile of the gradient norms with the noisy count of adaptive clipping. They take
//! no step, because their noise may be far too large. The norm is then fixed: one that followed the quantile would shrink as
//! the common class is learned, until it suppressed the rare one. This module uses no libm.

use crate::spec::JobSpec;

/// The factors by which successive rounds raise or lower the clip norm. They overlap, so later rounds correct a decision
/// that was wrong because the norm was close to the quantile.
const STEPS: [f64; 6] = [64.0, 16.0, 4.0, 4.0, 2.0, 1.5];

/// Returns the steps that are left before a training round (counted from 0). The round trains if there are none.
pub(crate) fn remaining_steps(spec: &JobSpec, training_round: u32) -> &'static [f64] {
    let searches = spec.privacy.adaptive_clip.is_some_and(|rule| rule.fixed_multiple.is_some());
    let rounds = if searches { spec.training.rounds as usize / 4 } else { 0 };
    let first = STEPS.len().saturating_sub(rounds).saturating_add(training_round as usize);
    STEPS.get(first..).unwrap_or_default()
}

/// Returns the factor by which a round changes the clip norm.
pub(crate) fn change(remaining_steps: &[f64], is_below_quantile: bool, multiple: f64) -> f64 {
    let Some((step, later)) = remaining_steps.split_first() else { return 1.0 };
    let step = if is_below_quantile { *step } else { 1.0 / step };
    if later.is_empty() { step * multiple } else { step }
}

/// Returns the least default noise of the count. It exceeds the noise multiplier, which may not be calibrated yet, so that
/// the count takes little of the budget even in a small batch. `releases` is the number of sums that the job pays for.
pub(crate) fn min_count_noise(spec: &JobSpec, releases: u32) -> f64 {
    let privacy = &spec.privacy;
    let exposure = privacy.sampling_rate * f64::from(releases).sqrt();
    let estimate = privacy.epsilon.map(|epsilon| 1.0 + 8.0 * exposure / epsilon);
    privacy.noise_multiplier.or(estimate).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_ends_near_the_multiple_of_any_quantile() {
        for quantile in [3e-5, 0.002, 0.7, 1.0, 1.1, 90.0, 3e4] {
            let mut norm = 1.0;
            for round in 0..10 {
                norm *= change(STEPS.get(round..).unwrap_or_default(), norm < quantile, 2.0);
            }
            let ratio = norm / (2.0 * quantile);
            assert!((0.6..=1.7).contains(&ratio), "{quantile}: {norm}");
        }
    }
}
