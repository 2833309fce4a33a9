//! The paired difference between two models' losses, for every evaluation that has no layout for two models of its own.
//!
//! A privacy unit's difference `d` lies between `-LOSS_CAP` and [`LOSS_CAP`], but is usually small. Noise for the whole range
//! would hide it, and clipping it would hide the few records on which the models differ most. So it is summed on two scales,
//! each with the limit `L` and the block `(a, b x, c x^2)` for `x = d / L`:
//!
//! | scale | takes | `L` | `a`, `b`, `c` | squared norm at most |
//! |---|---|---|---|---|
//! | near | `abs(d) <= 1.75` | 1.75 | 0.3, 0.85, 0.43 | 0.9974 |
//! | far | `abs(d) >= 3.5` | 8 | 0.8, 0.55, 0.23 | 0.9954 |
//!
//! A unit in between is shared between the near scale at 1.75 and the far scale at 3.5, so that its mean is `d`. Nothing is clipped.
//!
//! **Sensitivity.** `abs(x) <= 1`, and a unit's vector is a weighted mean of the two blocks. Its norm is thus below 1.
//!
//! The far scale has seven times the noise, so it is read only if the sum shows that some units are on it. No private measurement
//! can tell a few such units from none.

#[cfg(test)]
mod tests;

use serde::Serialize;

use super::LOSS_CAP;
use super::interval::Interval;
use crate::arithmetic::hypotenuse;

/// Length of the vector.
pub const DIFFERENCE_LEN: usize = 6;

const NEAR: Scale = Scale { limit: 1.75, weights: [0.3, 0.85, 0.43] };
const FAR: Scale = Scale { limit: LOSS_CAP, weights: [0.8, 0.55, 0.23] };

/// The standard deviations of noise by which the far scale's count, or else its total, must exceed zero for that scale to be
/// read. Noise alone does that about once in 45 evaluations.
const FAR_COUNT_DEVIATIONS: f64 = 2.05;
const FAR_TOTAL_DEVIATIONS: f64 = 3.0;

/// How an evaluation's vector continues after the model's own metrics: with the same metrics for the other model, if
/// they are measured, and then with the sum of [`difference_vector`].
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Pairing {
    /// Whether all metrics of the other model are measured, and not only the difference in loss.
    pub measures_both: bool,
    /// The factor on the sum of differences, which is also that sum's sensitivity.
    pub weight: f64,
}

impl Pairing {
    /// Creates the layout for metrics whose vector has the sensitivity `norm`. The difference gets half of the budget if both
    /// models are measured, and a third otherwise.
    #[must_use]
    pub fn new(measures_both: bool, norm: f64) -> Self {
        let factor: f64 = if measures_both { 2.0 } else { 0.5 };
        Self { measures_both, weight: norm * factor.sqrt() }
    }

    /// Returns the sensitivity of the whole vector.
    #[must_use]
    pub fn norm(&self, metrics_norm: f64) -> f64 {
        let both = hypotenuse(metrics_norm, metrics_norm);
        hypotenuse(if self.measures_both { both } else { metrics_norm }, self.weight)
    }

    /// Returns the length of the whole vector.
    #[must_use]
    pub fn vector_len(&self, metrics_len: usize) -> usize {
        metrics_len * self.measured_models() + DIFFERENCE_LEN
    }

    /// The inverse of [`Self::vector_len`].
    #[must_use]
    pub fn metrics_len(&self, vector_len: usize) -> usize {
        vector_len.saturating_sub(DIFFERENCE_LEN) / self.measured_models()
    }

    fn measured_models(&self) -> usize {
        1 + usize::from(self.measures_both)
    }
}

/// Returns the vector of a privacy unit whose loss under the model exceeds that under the other model by `difference`.
#[must_use]
pub fn difference_vector(difference: f64) -> [f64; DIFFERENCE_LEN] {
    let far_share = (difference.abs() / NEAR.limit - 1.0).clamp(0.0, 1.0);
    let far_value = difference.abs().max(2.0 * NEAR.limit).copysign(difference);
    let ([a, b, c], [d, e, f]) =
        (NEAR.block(difference, 1.0 - far_share), FAR.block(far_value, far_share));
    [a, b, c, d, e, f]
}

/// Reads the mean difference from a sum of [`difference_vector`]s whose values have noise with the standard deviation `sigma`.
/// `clustering` is the factor on the sampling variance if the units are not independent, and `deviations` the z-score.
///
/// Returns `None` if the sum has another length, or if noise dominates its count of units.
#[must_use]
pub fn mean_difference(
    sum: &[f64],
    sigma: f64,
    clustering: f64,
    deviations: f64,
) -> Option<Interval> {
    read_scales(sum, (sigma, clustering, deviations), false)
}

/// As [`mean_difference`], but always with the far scale. The interval is wider, and also holds if noise hides a few units with
/// large differences. A verdict on which model is better needs it.
#[must_use]
pub fn mean_of_all_differences(
    sum: &[f64],
    sigma: f64,
    clustering: f64,
    deviations: f64,
) -> Option<Interval> {
    read_scales(sum, (sigma, clustering, deviations), true)
}

fn read_scales(
    sum: &[f64],
    (sigma, clustering, deviations): (f64, f64, f64),
    always_reads_far: bool,
) -> Option<Interval> {
    let ([near, far], []) = sum.as_chunks::<3>() else { return None };
    let (near, far) = (NEAR.read(near, sigma), FAR.read(far, sigma));
    let has_far_units = far.count > FAR_COUNT_DEVIATIONS * far.count_noise
        || far.total.abs() > FAR_TOTAL_DEVIATIONS * far.total_noise;
    let all = if has_far_units || always_reads_far { near.plus(&far) } else { near };
    let units = all.count;
    if !(sum.iter().all(|value| value.is_finite()) && units >= 0.5_f64.max(3.0 * all.count_noise)) {
        return None;
    }
    let value = (all.total / units).clamp(-LOSS_CAP, LOSS_CAP);
    // One unit at the near limit is added, so that a small sample without variation has an interval too.
    let variance = (all.max_squares / units - value * value).max(0.0) + NEAR.limit.powi(2) / units;
    let noise = hypotenuse(all.total_noise, value * all.count_noise) / units;
    let margin = deviations * (clustering * variance / units + noise * noise).sqrt();
    Some(Interval { value, low: value - margin, high: value + margin })
}

/// A range of differences, with the weights of their count, their total and their squares.
struct Scale {
    limit: f64,
    weights: [f64; 3],
}

/// What a sum says about the units of a scale. Each noise is a standard deviation.
struct Totals {
    count: f64,
    count_noise: f64,
    total: f64,
    total_noise: f64,
    /// The sum of the squared differences, plus one standard deviation of its noise.
    max_squares: f64,
}

impl Scale {
    fn block(&self, difference: f64, share: f64) -> [f64; 3] {
        let ([a, b, c], x) = (self.weights, (difference / self.limit).clamp(-1.0, 1.0));
        [a, b * x, c * x * x].map(|value| share * value)
    }

    fn read(&self, [count, total, squares]: &[f64; 3], sigma: f64) -> Totals {
        let [a, b, c] = self.weights;
        // No unit's square exceeds 1, so the count bounds them too.
        let squares = ((squares + sigma) / c).min((count + sigma) / a).max(0.0);
        Totals {
            count: count / a,
            count_noise: sigma / a,
            total: self.limit * total / b,
            total_noise: self.limit * sigma / b,
            max_squares: self.limit * self.limit * squares,
        }
    }
}

impl Totals {
    fn plus(&self, other: &Self) -> Self {
        Self {
            count: self.count + other.count,
            count_noise: hypotenuse(self.count_noise, other.count_noise),
            total: self.total + other.total,
            total_noise: hypotenuse(self.total_noise, other.total_noise),
            max_squares: self.max_squares + other.max_squares,
        }
    }
}
