//! The AUC of a noisy histogram of log-odds, as jobs report it from manifest version 14.
//!
//! Most bins are empty and add only noise, so they are left out. The order of the records within a bin is unknown, but
//! the adjacent bins show how much it matters. The result is only reported, and is not an input to any later round.

use super::counts::Counts;
use super::interval::{Interval, SumProperties};

/// A bin is occupied if its count exceeds this many standard deviations of its noise.
const OCCUPIED: f64 = 3.0;

/// The numbers of bins that are kept beyond the occupied ones, at the end where the rarer class is most frequent and at
/// the other end. A few hidden records of the rarer class change the AUC most.
const MARGIN_BINS: [usize; 2] = [3, 1];

/// The other bins at one end are kept too if their total for a class exceeds this many standard deviations of its noise.
const HIDDEN_TOTAL: f64 = 2.0;

/// The factor on the standard error that allows for choosing the bins from the same noisy counts.
const SELECTION_FACTOR: f64 = 1.05;

/// Between these values of [`Counts::ties`] the allowance for binning grows to its worst case, because the predictions
/// then fill too few bins to show their order within a bin.
const CROWDED: [f64; 2] = [0.24, 0.4];

/// The standard error of the correction for binning, as a share of that correction.
const CORRECTION_ERROR: f64 = 0.6;

/// Returns the AUC of a binary model's evaluation sum with its interval, whose z-score is `deviations`. Returns `None` if
/// the sum has no record of one class.
pub(crate) fn smoothed_auc(
    sum: &[f64],
    source: &SumProperties,
    deviations: f64,
) -> Option<Interval> {
    smoothed_auc_with_noise(sum, source, deviations).map(|(auc, _)| auc)
}

/// As [`smoothed_auc`], with the standard deviation that the noise causes.
pub(super) fn smoothed_auc_with_noise(
    sum: &[f64],
    source: &SumProperties,
    deviations: f64,
) -> Option<(Interval, f64)> {
    let (negatives, positives) = Counts::from_sum(sum, source.bins)?.by_bin();
    let kept = kept_bins(negatives, positives, source.sigma);
    let is_kept = |index: usize| kept.contains(&(index % negatives.len()));
    let trimmed: Vec<f64> =
        sum.iter().enumerate().map(|(at, count)| if is_kept(at) { *count } else { 0.0 }).collect();
    let counts = Counts::from_sum(&trimmed, source.bins)?;
    let noise = counts.auc_noise_within(source.sigma, kept.clone())?;
    let ties = counts.ties()?;
    // If the log-odds of the label rise linearly, a pair within one bin is ordered correctly with a third of the excess
    // probability of a pair in adjacent bins.
    let correction = 2.0 * ties * adjacent_excess(counts.by_bin()) / 3.0;
    let crowding = ((ties - CROWDED[0]) / (CROWDED[1] - CROWDED[0])).clamp(0.0, 1.0);
    let auc = (counts.auc()? + correction).clamp(0.0, 1.0);
    let variance = source.weight * counts.auc_sampling_variance()?
        + noise * noise
        + (CORRECTION_ERROR * correction).powi(2);
    let error = SELECTION_FACTOR * variance.sqrt();
    Some((Interval::around(auc, deviations * error + crowding * ties, 1.0), noise))
}

/// Returns the range of bins outside which the counts look like noise.
fn kept_bins(negatives: &[f64], positives: &[f64], sigma: f64) -> std::ops::Range<usize> {
    let bins = negatives.len();
    let is_occupied =
        |bin: &usize| negatives[*bin] + positives[*bin] > OCCUPIED * sigma * 2f64.sqrt();
    let (Some(first), Some(last)) = ((0..bins).find(is_occupied), (0..bins).rfind(is_occupied))
    else {
        return 0..bins;
    };
    let [rare, common] = MARGIN_BINS;
    let has_few_positives = positives.iter().sum::<f64>() < negatives.iter().sum::<f64>();
    let (below, above) = if has_few_positives { (common, rare) } else { (rare, common) };
    let (start, end) = (first.saturating_sub(below), bins.min(last + 1 + above));
    let hides_records = |range: std::ops::Range<usize>| {
        let limit = HIDDEN_TOTAL * sigma * (range.len() as f64).sqrt();
        [negatives, positives].iter().any(|class| class[range.clone()].iter().sum::<f64>() > limit)
    };
    let start = if hides_records(0..start) { 0 } else { start };
    start..if hides_records(end..bins) { bins } else { end }
}

/// Returns the share of correctly ordered pairs among the positive-negative pairs in adjacent bins, minus one half.
fn adjacent_excess((negatives, positives): (&[f64], &[f64])) -> f64 {
    let pairs = |lower: &[f64], upper: &[f64]| {
        lower.iter().zip(upper.iter().skip(1)).map(|(a, b)| a.max(0.0) * b.max(0.0)).sum::<f64>()
    };
    let (concordant, discordant) = (pairs(negatives, positives), pairs(positives, negatives));
    (concordant - discordant) / (2.0 * (concordant + discordant).max(1.0))
}

#[cfg(test)]
mod tests;
