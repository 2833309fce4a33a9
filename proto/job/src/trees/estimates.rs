//! Derives the quantiles, category ranks and outcome frequencies of a tree model from the counts of the statistics
//! round.
//!
//! Only `+ - * /` on f64 are used, in a fixed order, so all parties compute bit-identical results.

use super::cross_fit::Sorter;
use crate::arithmetic::ln;
use crate::data::{DataSpec, LabelValues};
use crate::family::trees::Method;
use crate::family::trees::Trees;
use crate::family::trees::bins;
use crate::family::trees::forest::{CUTS, Shape};

/// Outcome frequencies are clamped to at least this distance from 0 and 1. The trees can learn more extreme rates.
pub(super) const MIN_SHARE: f64 = 0.005;

/// Strength of the shrinkage towards the mean outcome, which is `PRIOR.0 + PRIOR.1 * noise` pseudo-records for a noise
/// standard deviation of `noise`.
pub(super) const PRIOR: (f64, f64) = (20.0, 2.0);

/// The kind of label, which determines the outcomes. The statistics round counts the records per outcome. A class label
/// has one outcome per class, and every other kind of label has two outcomes. A record with a numeric label counts as
/// `1 - w` towards outcome 0 and as `w` towards outcome 1, where `w` rises from 0 at the label's lower bound to 1 at
/// its upper bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcomes {
    /// The number of classes.
    Classes(usize),
    /// A continuous label.
    Number,
    /// A count label, with its number of label columns: 1, or 2 with an exposure.
    Count(usize),
    /// A time to event, with the number of intervals. Let `f` be the fraction of the intervals during which a record
    /// was observed. A record with an event counts as `f / 2` towards outcome 0 (low risk) and as `1 - f / 2` towards
    /// outcome 1 (high risk). A censored record counts as `f` towards outcome 0 only.
    Times(usize),
}

impl Outcomes {
    /// Derives the outcomes from a job's label.
    #[must_use]
    pub fn from_data(trees: &Trees, data: &DataSpec) -> Self {
        match data.label.values {
            _ if data.label.duration.is_some() => Self::Times(trees.intervals.len()),
            LabelValues::Number { .. } => Self::Number,
            LabelValues::Count { .. } => Self::Count(data.label.standardised().count()),
            _ => Self::Classes(data.output_width().max(2)),
        }
    }

    /// Returns the number of outcomes.
    #[must_use]
    pub fn count(self) -> usize {
        if let Self::Classes(classes) = self { classes } else { 2 }
    }

    /// Returns the number of label statistics: count, sum and sum of squares for each label column. For time to event
    /// they are the number of records last observed at each interval boundary (including time 0) and the number of
    /// events per interval; a record last observed between two boundaries counts partly towards each.
    #[must_use]
    pub fn moments(self) -> usize {
        match self {
            Self::Classes(_) => 0,
            Self::Number => 3,
            Self::Count(columns) => 3 * columns,
            Self::Times(intervals) => 2 * intervals + 1,
        }
    }

    /// Returns the squared L2 sensitivity of the label statistics.
    #[must_use]
    pub fn moments_squared_norm(self) -> usize {
        // A record has one last observation and at most one event.
        if let Self::Times(_) = self { 2 } else { self.moments() }
    }
}

impl Outcomes {
    /// Returns the number of counts in the statistics round: one per outcome, one per bin of each numeric column, and
    /// one per combination of bin and outcome of each categorical column, in each of its folds.
    #[must_use]
    pub fn statistics_counts(self, trees: &Trees) -> usize {
        let column_counts = |categories: &u32| match categories {
            0 => trees.numeric_column_counts(),
            _ => trees.column_folds(*categories).max(1) * bins(*categories) * self.count(),
        };
        self.count() + trees.columns.iter().map(column_counts).sum::<usize>()
    }
}

/// Writes the estimates from noisy counts into a forest's parameters. `noise` is the standard deviation of the noise in
/// each count.
pub(super) fn store_estimates(
    (trees, shape): (&Trees, Shape),
    kind: Outcomes,
    parameters: &mut [f32],
    counts: &[f64],
    moments: &[f64],
    noise: f64,
) {
    let outcomes = kind.count();
    let (totals, mut counts) = counts.split_at(outcomes);
    let shares = outcome_frequencies(totals);
    let intercepts = &mut parameters[shape.intercepts()];
    match intercepts {
        // Only class labels, which have no moments, get an intercept here. For other labels it stays 0.
        _ if kind.moments() > 0 => {}
        [intercept] => *intercept = ln(shares[1] / shares[0]) as f32,
        intercepts => {
            intercepts.iter_mut().zip(&shares).for_each(|(intercept, p)| *intercept = ln(*p) as f32)
        }
    }
    let curvature = match kind {
        Outcomes::Classes(_) => shares.iter().map(|p| p * (1.0 - p)).sum::<f64>() / outcomes as f64,
        Outcomes::Number => trees.sum_kind().unit_curvature().into(),
        Outcomes::Count(_) | Outcomes::Times(_) => 1.0,
    };
    parameters[shape.curvature()] = curvature as f32;
    let (mut rank_offset, mut marginal_offset) = (shape.ranks().start, shape.marginals().start);
    let (sorter, mut stand_in_offset) =
        (Sorter::new(kind, &shares, moments), shape.stand_ins().start);
    for (column, categories) in trees.columns.iter().enumerate() {
        // A column with 0 categories is numeric.
        let counts_per_bin = if *categories == 0 { 1 } else { outcomes };
        let (folds, fold_len) =
            (trees.column_folds(*categories), bins(*categories) * counts_per_bin);
        let (by_fold, rest) = counts.split_at(folds.max(1) * fold_len);
        counts = rest;
        let mut column_counts = by_fold[..fold_len].to_vec();
        for fold in by_fold.chunks_exact(fold_len).skip(1) {
            column_counts.iter_mut().zip(fold).for_each(|(total, count)| *total += count);
        }
        let non_missing_counts = &column_counts[..column_counts.len() - counts_per_bin];
        let index = shape.cuts().start + column * CUTS;
        let cuts = if *categories == 0 {
            quantile_cuts(non_missing_counts.iter().map(|count| (count - noise).max(0.0)))
        } else {
            let order = if folds > 0 {
                let folds = by_fold.chunks_exact(fold_len);
                let folds: Vec<&[f64]> = folds.map(|fold| &fold[..fold_len - outcomes]).collect();
                let sorted = sorter.sort(non_missing_counts, &folds);
                parameters[stand_in_offset..][..sorted.stand_ins.len()]
                    .copy_from_slice(&sorted.stand_ins);
                stand_in_offset += sorted.stand_ins.len();
                sorted.order
            } else if trees.method == Method::Random {
                order_by_outcome(non_missing_counts, outcomes, shares[outcomes - 1], noise)
            } else {
                order_by_principal_component(non_missing_counts, &shares, noise)
            };
            let ranks = &mut parameters[rank_offset..rank_offset + order.len()];
            order.iter().enumerate().for_each(|(place, value)| ranks[*value] = place as f32);
            let count = |value: &usize| {
                non_missing_counts[value * counts_per_bin..(value + 1) * counts_per_bin]
                    .iter()
                    .sum()
            };
            let record_count: f64 = totals.iter().sum();
            // A small floor keeps every category's weight positive.
            let floor = 0.001 * record_count.max(0.0) / order.len() as f64;
            // A categorical cut is the lowest rank that goes to the right-hand child.
            quantile_cuts(
                order.iter().map(count).map(|count: f64| (count - noise).max(0.0) + floor),
            )
            .map(|cut| cut + 1.0)
        };
        parameters[index..index + CUTS].copy_from_slice(&cuts);
        rank_offset += *categories as usize;
        if trees.method != Method::Random {
            let sizes = column_counts
                .chunks_exact(counts_per_bin)
                .map(|bin| bin.iter().sum::<f64>().max(0.0));
            write_rounded_shares(sizes, &mut parameters[marginal_offset..]);
            marginal_offset += bins(*categories);
        }
    }
}

/// Writes each bin's share of the records, with cumulative shares rounded to multiples of `1 / (CUTS + 1)`. Exact
/// shares would reveal single records, such as the oldest patient, in a released model.
fn write_rounded_shares(sizes: impl Iterator<Item = f64> + Clone, shares: &mut [f32]) {
    let (total, steps) = (sizes.clone().sum::<f64>().max(1.0), (CUTS + 1) as f64);
    let (mut sum, mut cumulative) = (0.0, 0.0);
    for (share, size) in shares.iter_mut().zip(sizes) {
        sum += size;
        let up_to = (sum / total * steps).round() / steps;
        (*share, cumulative) = ((up_to - cumulative) as f32, up_to);
    }
}

/// Returns the clamped frequency of each outcome.
fn outcome_frequencies(totals: &[f64]) -> Vec<f64> {
    let record_count: f64 = totals.iter().map(|total| total.max(0.0)).sum();
    let uniform = 1.0 / totals.len() as f64;
    let floor = MIN_SHARE.min(uniform / 2.0);
    let share =
        |total: &f64| if record_count > 0.0 { total.max(0.0) / record_count } else { uniform };
    totals.iter().map(|total| share(total).clamp(floor, 1.0 - floor)).collect()
}

/// Sorts a column's categories by increasing rate of the outcome with the highest index. `share` is that outcome's
/// overall frequency.
fn order_by_outcome(counts: &[f64], outcomes: usize, share: f64, noise: f64) -> Vec<usize> {
    // A category's excess is its rate minus the overall rate, shrunk towards 0 by the prior's pseudo-records.
    let (prior_records, noise_factor) = PRIOR;
    let excess = |bin: &[f64]| {
        let record_count: f64 = bin.iter().sum();
        let last = bin[outcomes - 1];
        (last - share * record_count)
            / (record_count.max(0.0) + prior_records + noise_factor * noise)
    };
    let excesses: Vec<f64> = counts.chunks_exact(outcomes).map(excess).collect();
    let mut order: Vec<usize> = (0..excesses.len()).collect();
    order.sort_by(|a, b| excesses[*a].total_cmp(&excesses[*b]));
    order
}

/// Sorts a column's categories by the first principal component of their class frequencies (Coppersmith, Hong and
/// Hosking 1999, "Partitioning nominal attributes in decision trees"). `counts` is indexed as `[category][outcome]`,
/// and `shares` holds the overall frequency of each outcome.
pub(super) fn order_by_principal_component(
    counts: &[f64],
    shares: &[f64],
    noise: f64,
) -> Vec<usize> {
    let outcomes = shares.len();
    if let [_, last] = shares {
        return order_by_outcome(counts, outcomes, *last, noise);
    }
    order_along(&principal_direction(counts, shares, noise), counts, shares, noise)
}

/// Sorts a column's categories by their position along a direction among the outcomes' frequencies.
pub(super) fn order_along(
    direction: &[f64],
    counts: &[f64],
    shares: &[f64],
    noise: f64,
) -> Vec<usize> {
    let position = |bin: &[f64]| dot(&shrunk_excess(bin, shares, noise).1, direction);
    let positions: Vec<f64> = counts.chunks_exact(shares.len()).map(position).collect();
    let mut order: Vec<usize> = (0..positions.len()).collect();
    order.sort_by(|a, b| positions[*a].total_cmp(&positions[*b]));
    order
}

/// Returns the first principal component of the categories' outcome frequencies.
pub(super) fn principal_direction(counts: &[f64], shares: &[f64], noise: f64) -> Vec<f64> {
    let outcomes = shares.len();
    if outcomes == 2 {
        return vec![0.0, 1.0];
    }
    let excess = |bin: &[f64]| shrunk_excess(bin, shares, noise);
    let values: Vec<(f64, Vec<f64>)> = counts.chunks_exact(outcomes).map(excess).collect();
    // Power iteration. The initial direction must not be constant, because each category's deviations from the overall
    // frequencies sum to 0.
    let mut direction: Vec<f64> = (1..=outcomes).map(|index| 1.0 / index as f64).collect();
    for _ in 0..20 {
        let mut next = vec![0.0; outcomes];
        for (size, excess) in &values {
            let weight = size * dot(excess, &direction);
            next.iter_mut().zip(excess).for_each(|(sum, value)| *sum += weight * value);
        }
        let largest = next.iter().fold(f64::MIN_POSITIVE, |largest, v| v.abs().max(largest));
        direction = next.into_iter().map(|value| value / largest).collect();
    }
    direction
}

/// Returns a category's size with the prior's pseudo-records, and its outcome frequencies minus the overall ones.
fn shrunk_excess(bin: &[f64], shares: &[f64], noise: f64) -> (f64, Vec<f64>) {
    let record_count: f64 = bin.iter().sum();
    let size = record_count.max(0.0) + PRIOR.0 + PRIOR.1 * noise;
    (
        size,
        bin.iter()
            .zip(shares)
            .map(|(count, share)| (count - share * record_count) / size)
            .collect(),
    )
}

fn dot(a: &[f64], b: &[f64]) -> f64 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

/// For each of `CUTS` evenly spaced quantiles, returns the index of the bin whose cumulative count is nearest to that
/// quantile's rank. The cut lies after that bin, so the last of several bins is never chosen.
pub(super) fn quantile_cuts(counts: impl Iterator<Item = f64>) -> [f32; CUTS] {
    let mut cumulative: Vec<f64> = counts
        .scan(0.0, |sum, count| {
            *sum += count;
            Some(*sum)
        })
        .collect();
    let total = cumulative.pop().unwrap_or(0.0);
    if total <= 0.0 {
        return uniform_cuts(cumulative.len() + 1);
    }
    std::array::from_fn(|index| {
        let target_count = total * (index + 1) as f64 / (CUTS + 1) as f64;
        let next = cumulative.partition_point(|sum| *sum < target_count);
        let nearer = |a: usize, b: usize| {
            let distance = |index: usize| {
                cumulative.get(index).map_or(f64::INFINITY, |sum| (sum - target_count).abs())
            };
            if distance(a) <= distance(b) { a } else { b }
        };
        let nearest = next.checked_sub(1).map_or(next, |before| nearer(before, next));
        nearest.min(cumulative.len().saturating_sub(1)) as f32
    })
}

/// Returns evenly spaced cuts, for use without counts.
pub(super) fn uniform_cuts(bins: usize) -> [f32; CUTS] {
    std::array::from_fn(|index| {
        ((index + 1) * bins / (CUTS + 1)).min(bins.saturating_sub(2)) as f32
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn categories_are_ordered_by_outcome_rate() {
        // The numbers of negative and positive records in each of four categories. Overall, about 47 % are positive.
        let counts = [500.0, 500.0, 900.0, 100.0, 10.0, 990.0, 700.0, 300.0];
        assert_eq!(order_by_outcome(&counts, 2, 0.47, 0.0), [1, 3, 0, 2]);
    }

    #[test]
    fn multiclass_ordering_keeps_similar_values_adjacent() {
        // The last class is equally common everywhere; values 0 and 2 favour the first class.
        let counts = [80.0, 10.0, 10.0, 10.0, 80.0, 10.0, 70.0, 20.0, 10.0, 20.0, 70.0, 10.0];
        assert_eq!(order_by_principal_component(&counts, &[0.45, 0.45, 0.1], 0.0), [1, 3, 2, 0]);
    }

    #[test]
    fn stored_shares_do_not_show_a_single_record() {
        let mut shares = [f32::NAN; 4];
        write_rounded_shares([1500.0, 499.0, 0.0, 1.0].into_iter(), &mut shares);
        assert_eq!(shares, [0.75, 0.25, 0.0, 0.0]);
    }

    #[test]
    fn quantile_cuts_divide_records_evenly() {
        let cuts = quantile_cuts([1000.0; 4].into_iter());
        assert_eq!((cuts[0], cuts[CUTS / 2], cuts[CUTS - 1]), (0.0, 1.0, 2.0));
        // Almost all records are in one bin, so every cut is adjacent to it.
        let cuts = quantile_cuts([3.0, 1e6, 2.0, 1.0].into_iter());
        assert!(cuts.iter().all(|cut| *cut <= 1.0), "{cuts:?}");
        assert_eq!(quantile_cuts([5.0].into_iter()), [0.0; CUTS]);
        assert_eq!(quantile_cuts([0.0; 64].into_iter()), uniform_cuts(64));
        assert!(uniform_cuts(64).windows(2).all(|pair| pair[0] <= pair[1]));
    }
}
