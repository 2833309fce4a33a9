//! Narrows the bounds of a heavy-tailed numeric target for a job with noise.
//!
//! The first round estimates the target's mean and spread with noise that is proportional to its bounds, and all later steps
//! are in units of that spread. If a few extreme rows make the bounds many deviations wide, noise hides the spread and the
//! model is worse than a constant. Clamping those rows (winsorising) costs a small bias instead.

use crate::detect::sentinels::Measurements;

/// Noise hides a spread below `sqrt(NOISE / (epsilon * rows))` half-widths of the bounds, with five agencies and the default
/// noise of the first round.
const NOISE: f64 = 700.0;

/// The hidden spread may be this many true standard deviations.
const MAX_HIDDEN_DEVIATIONS: f64 = 1.5;

/// Bounds of this many standard deviations are never narrowed, so targets without a heavy tail keep theirs.
const MIN_WIDTH: f64 = 8.0;

/// Limits of the bias: the share of clamped rows, and the shift of the mean relative to the mean distance from the median.
const MAX_CLAMPED: f64 = 0.02;
const MAX_SHIFT: f64 = 0.1;

/// Bounds that are narrower than the numbers, with the share of rows beyond them; `None` if none are needed or possible.
pub(crate) fn narrowed(numbers: &Measurements, rows: u64, epsilon: f64) -> Option<(f64, f64, f64)> {
    let (values, count) = (&numbers.sorted, numbers.sorted.len() as f64);
    let (median, mean) = (*values.get(values.len() / 2)?, numbers.mean());
    let distance = values.iter().map(|value| (value - median).abs()).sum::<f64>() / count;
    let hidden_spread = (NOISE / (epsilon * rows as f64)).sqrt();
    let allowed = (2.0 * MAX_HIDDEN_DEVIATIONS / hidden_spread).max(MIN_WIDTH);
    let (mut half_width, mut found) = ((numbers.max - median).max(median - numbers.min), None);
    for step in 0..100 {
        let (low, high) =
            ((median - half_width).max(numbers.min), (median + half_width).min(numbers.max));
        let clamped = values.iter().map(|value| value.clamp(low, high));
        let clamped_mean = clamped.clone().sum::<f64>() / count;
        let deviation =
            (clamped.map(|value| (value - clamped_mean).powi(2)).sum::<f64>() / count).sqrt();
        let clamped_share =
            values.iter().filter(|value| !(low..=high).contains(*value)).count() as f64 / count;
        if clamped_share > MAX_CLAMPED || (clamped_mean - mean).abs() > MAX_SHIFT * distance {
            break;
        }
        found = (step > 0).then_some((low, high, clamped_share));
        if high - low <= allowed * deviation {
            break;
        }
        half_width *= 0.8;
    }
    found
}
