//! Chooses the bounds and the transform of a numeric feature so that its values spread over many of the fixed histogram
//! bins of boosted trees.
//!
//! The full range is preferred. `log1p` is tried next, and tails are clamped only if most rows would share a few bins.

use tributary_job::family::trees::edges;
use tributary_job::spec::Transform;

use crate::counts::Measurements;

/// A column is skewed if its largest value is more than this many times its mean.
const MIN_SKEW_RATIO: f64 = 20.0;

/// The largest acceptable [`Bins::coarseness`]: that of 26 equally filled bins. A normally distributed column has about
/// a quarter of this coarseness.
const MAX_COARSENESS: f64 = 1.5e-3;

/// Shares of the rows that may be clamped, separately at each end of the range, in the order in which they are tried.
const CLAMPED_SHARES: [f64; 6] = [0.0, 0.001, 0.004, 0.01, 0.025, 0.05];

/// Penalty per fraction of clamped rows, in units of coarseness. Clamping 1 % of the rows costs as much as
/// [`MAX_COARSENESS`].
const CLAMPING_COST: f64 = 0.15;

/// A candidate scale replaces the best earlier one only if its cost (coarseness plus clamping penalty) is below this
/// fraction of that one's cost.
const MIN_IMPROVEMENT: f64 = 0.85;

/// A tail is not clamped if a linear fit within the tail explains more than this share of a numeric target's variance.
const MAX_LOST_VARIANCE: f64 = 0.005;

/// Room between the most extreme unclamped value and a bound at which sentinels (placeholders such as -999) are
/// clamped, as a share of the range. It gives the sentinels a bin of their own.
const SENTINEL_MARGIN: f64 = 0.02;

/// The scale of a numeric feature.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Scale {
    pub min: f64,
    pub max: f64,
    pub transform: Transform,
}

/// Chooses the bounds and transform for `numbers`. `with_target` holds (feature, target) pairs, and is empty unless the
/// target is numeric.
pub(super) fn scale(numbers: &Measurements, with_target: &[(f64, f64)]) -> Scale {
    let is_skewed = numbers.min >= 0.0 && numbers.max > MIN_SKEW_RATIO * numbers.mean();
    let mut transforms = [Transform::Identity, Transform::Log1p];
    if is_skewed {
        transforms.reverse();
    }
    let bins = Bins::new(&numbers.sorted);
    let full_range_scale = Scale::new((numbers.min, numbers.max), transforms[0], numbers);
    // The best scale so far, and its cost.
    let mut best = (full_range_scale, bins.coarseness(full_range_scale));
    if best.1 <= MAX_COARSENESS {
        return full_range_scale;
    }
    for (clamped_share, range) in ranges(numbers, with_target) {
        let allowed = transforms
            .iter()
            .filter(|transform| **transform == Transform::Identity || range.0 >= 0.0);
        let mut candidates: Vec<Scale> =
            allowed.map(|transform| Scale::new(range, *transform, numbers)).collect();
        if numbers.sentinels.iter().all(|(number, _)| *number > range.0) {
            // Also try a more finely rounded lower bound. The trees' narrowest bins are next to that bound, and the
            // usual rounding may move it away from values that cluster at the minimum.
            let min = round_to_digits(range.0, (range.1 - range.0) / 1000.0, f64::floor);
            candidates.push(Scale { min, ..Scale::new(range, Transform::Identity, numbers) });
        }
        for candidate in candidates {
            let cost = bins.coarseness(candidate) + CLAMPING_COST * clamped_share;
            if cost < MIN_IMPROVEMENT * best.1 {
                best = (candidate, cost);
            }
            if best.1 <= MAX_COARSENESS {
                return best.0;
            }
        }
    }
    best.0
}

/// Returns candidate ranges, each paired with an upper bound on the share of rows that it clamps at both ends together,
/// in ascending order of that share.
fn ranges(numbers: &Measurements, with_target: &[(f64, f64)]) -> Vec<(f64, (f64, f64))> {
    let sorted = &numbers.sorted;
    // `sign` is -1 for the lower end and 1 for the upper end.
    let candidate_bounds = |extreme: f64, sign: f64| {
        let quantile = |share: f64| {
            let skipped = (share * sorted.len() as f64) as usize;
            let at = if sign < 0.0 { skipped } else { sorted.len().saturating_sub(skipped + 1) };
            (share, sorted.get(at).copied().filter(|_| skipped > 0).unwrap_or(extreme))
        };
        let is_harmless = |(share, end): &(f64, f64)| {
            *share == 0.0
                || explained_share(with_target, |x| sign * x >= sign * end) <= MAX_LOST_VARIANCE
        };
        CLAMPED_SHARES.into_iter().map(quantile).take_while(is_harmless).collect::<Vec<_>>()
    };
    let (lows, highs) = (candidate_bounds(numbers.min, -1.0), candidate_bounds(numbers.max, 1.0));
    let mut ranges: Vec<(f64, (f64, f64))> = Vec::new();
    for (below, low) in &lows {
        let highs_above_low = highs.iter().filter(|(_, high)| low < high);
        ranges.extend(highs_above_low.map(|(above, high)| (below + above, (*low, *high))));
    }
    ranges.sort_by(|a, b| a.0.total_cmp(&b.0));
    ranges
}

/// The share of the target's variance that a straight line through the pairs in a tail explains.
fn explained_share(pairs: &[(f64, f64)], is_in_tail: impl Fn(f64) -> bool) -> f64 {
    let tail = Moments::new(pairs.iter().copied().filter(|(x, _)| is_in_tail(*x)));
    let total = Moments::new(pairs.iter().copied()).yy;
    if tail.xx > 0.0 && total > 0.0 { tail.xy * tail.xy / tail.xx / total } else { 0.0 }
}

/// Sums of squares and products of pairs around their means.
#[derive(Debug, Default)]
pub(super) struct Moments {
    pub xx: f64,
    pub yy: f64,
    pub xy: f64,
}

impl Moments {
    /// Computes the sums with Welford's algorithm, which stays accurate for large means.
    pub fn new(pairs: impl Iterator<Item = (f64, f64)>) -> Self {
        let (mut sums, mut count, mut mean_x, mut mean_y) = (Self::default(), 0.0, 0.0, 0.0);
        for (x, y) in pairs {
            let (dx, dy) = (x - mean_x, y - mean_y);
            count += 1.0;
            mean_x += dx / count;
            mean_y += dy / count;
            sums.xx += dx * (x - mean_x);
            sums.yy += dy * (y - mean_y);
            sums.xy += dx * (y - mean_y);
        }
        sums
    }
}

impl Scale {
    fn new((low, high): (f64, f64), transform: Transform, numbers: &Measurements) -> Self {
        let margin = |has_sentinel| if has_sentinel { SENTINEL_MARGIN * (high - low) } else { 0.0 };
        let below = margin(numbers.sentinels.iter().any(|(number, _)| *number < low));
        let above = margin(numbers.sentinels.iter().any(|(number, _)| *number > high));
        let (min, max) = rounded_outwards(low - below, high + above);
        let min = match transform {
            Transform::Identity => min,
            // On a logarithmic scale, rounding 20,000 down to 0 would waste most bins.
            // With a sentinel below the range, halving the lower bound leaves room for the sentinel's own bin.
            Transform::Log1p if below > 0.0 => round_to_digits(low / 2.0, low, f64::floor),
            Transform::Log1p => round_to_digits(low, low, f64::floor),
        };
        Self { min, max, transform }
    }
}

/// Rounds a range outwards to the second significant digit of its width. The returned upper bound always exceeds the
/// lower one.
pub(super) fn rounded_outwards(min: f64, max: f64) -> (f64, f64) {
    let width = if max > min { max - min } else { min.abs().max(1.0) };
    let (low, high) =
        (round_to_digits(min, width, f64::floor), round_to_digits(max, width, f64::ceil));
    (low, if high > low { high } else { low + width })
}

/// Rounds `value` to the decimal place of the second significant digit of `size`: to a multiple of 100 if `size` is
/// 4,321.
fn round_to_digits(value: f64, size: f64, round: fn(f64) -> f64) -> f64 {
    let exponent = size.log10().floor() - 1.0;
    // Dividing by an integer power of ten avoids floating-point artefacts such as 0.30000000000000004.
    let rounded = if exponent < 0.0 {
        round(value * 10f64.powf(-exponent)) / 10f64.powf(-exponent)
    } else {
        round(value / 10f64.powf(exponent)) * 10f64.powf(exponent)
    };
    if rounded.is_finite() { rounded } else { value }
}

/// A sample, prepared for counting its rows in the bins of many scales.
struct Bins {
    /// Each distinct value with two running sums up to and including it: the sum of each value's share of the rows, and
    /// the sum of the cubes of those shares.
    steps: Vec<(f64, f64, f64)>,
}

impl Bins {
    fn new(sorted: &[f64]) -> Self {
        let (mut shares, mut cubes) = (0.0, 0.0);
        let steps = sorted.chunk_by(|a, b| a == b).map(|equal| {
            let share = equal.len() as f64 / sorted.len() as f64;
            shares += share;
            cubes += share.powi(3);
            (equal[0], shares, cubes)
        });
        Self { steps: steps.collect() }
    }

    /// Twelve times the mean squared error of a row's rank (from 0 to 1) when only its bin is known: the sum of the
    /// cubed shares of the bins, minus the sum of the cubed shares of the distinct values, because no binning separates
    /// equal values.
    fn coarseness(&self, scale: Scale) -> f64 {
        let is_log = scale.transform == Transform::Log1p;
        let [low, high] = [scale.min, scale.max].map(|end| if is_log { end.ln_1p() } else { end });
        // Convert the trees' bin edges from the range -1 to 1 to the column's units.
        let limits = edges().iter().map(|edge| {
            let limit = low + (edge + 1.0) / 2.0 * (high - low);
            if is_log { limit.exp_m1() } else { limit }
        });
        let (mut total, mut previous_sums) = (0.0, (0.0, 0.0));
        for limit in limits.chain([f64::INFINITY]) {
            let below = self.steps.partition_point(|(value, ..)| *value < limit);
            let Some((_, shares, cubes)) = below.checked_sub(1).and_then(|at| self.steps.get(at))
            else {
                continue;
            };
            total += (shares - previous_sums.0).powi(3) - (cubes - previous_sums.1);
            previous_sums = (*shares, *cubes);
        }
        total
    }
}
