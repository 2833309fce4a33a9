//! Narrows the bounds of a heavy-tailed numeric target for a differentially private job.
//!
//! The first round estimates the target's mean and standard deviation with noise that is proportional to the width of
//! its bounds, and later rounds standardise the target with these estimates. If a few extreme rows make the bounds many
//! standard deviations wide, noise dominates the estimate and the model is worse than a constant. Clamping those rows
//! (winsorising) costs a small bias instead.

use crate::counts::Measurements;

/// Coefficient of the noise floor, the smallest standard deviation that the first round can estimate. The floor is
/// `sqrt(NOISE_FLOOR_COEFFICIENT / (epsilon * rows))` half-widths of the bounds, with five agencies and the default
/// noise.
const NOISE_FLOOR_COEFFICIENT: f64 = 700.0;

/// Maximum ratio of the noise floor to the target's true standard deviation.
const MAX_NOISE_FLOOR_RATIO: f64 = 1.5;

/// Bounds at most this many standard deviations wide are never narrowed, so a target without a heavy tail keeps its
/// full range.
const MIN_WIDTH: f64 = 8.0;

/// Maximum fraction of rows that the narrowed bounds may clamp.
const MAX_CLAMPED_SHARE: f64 = 0.02;
/// Maximum shift of the target's mean by clamping, as a fraction of the mean absolute deviation from the median.
const MAX_MEAN_SHIFT: f64 = 0.1;

/// Returns the narrowed lower and upper bounds and the fraction of rows outside them, or `None` if narrowing is
/// unnecessary or would exceed `MAX_CLAMPED_SHARE` or `MAX_MEAN_SHIFT`.
pub(super) fn narrow_bounds(
    numbers: &Measurements,
    rows: u64,
    epsilon: f64,
) -> Option<(f64, f64, f64)> {
    let (values, count) = (&numbers.sorted, numbers.sorted.len() as f64);
    let (median, mean) = (*values.get(values.len() / 2)?, numbers.mean());
    let mean_absolute_deviation =
        values.iter().map(|value| (value - median).abs()).sum::<f64>() / count;
    let noise_floor = (NOISE_FLOOR_COEFFICIENT / (epsilon * rows as f64)).sqrt();
    let max_width_in_deviations = (2.0 * MAX_NOISE_FLOOR_RATIO / noise_floor).max(MIN_WIDTH);
    let (mut half_width, mut bounds) = ((numbers.max - median).max(median - numbers.min), None);
    // Start from the full range, and shrink it towards the median until it is narrow enough or the bias is too large.
    for step in 0..100 {
        let (low, high) =
            ((median - half_width).max(numbers.min), (median + half_width).min(numbers.max));
        let clamped = values.iter().map(|value| value.clamp(low, high));
        let clamped_mean = clamped.clone().sum::<f64>() / count;
        let deviation =
            (clamped.map(|value| (value - clamped_mean).powi(2)).sum::<f64>() / count).sqrt();
        let clamped_share =
            values.iter().filter(|value| !(low..=high).contains(*value)).count() as f64 / count;
        if clamped_share > MAX_CLAMPED_SHARE
            || (clamped_mean - mean).abs() > MAX_MEAN_SHIFT * mean_absolute_deviation
        {
            break;
        }
        bounds = (step > 0).then_some((low, high, clamped_share));
        if high - low <= max_width_in_deviations * deviation {
            break;
        }
        half_width *= 0.8;
    }
    bounds
}
