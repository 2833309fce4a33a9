//! Sorts the categories of a column by outcome for greedy trees, without letting the order memorise the labels.
//!
//! An order that is estimated on the records that also choose the splits looks like the best feature if there are many
//! small categories. The statistics round therefore counts each fold of the records separately. In training, a record's
//! small category is replaced by its *stand-in*: the category that has, in the model's order, the rank that the other
//! folds give to the record's category. Predictions use the true category. Stand-ins hide interactions, so large or few
//! categories keep their identity, and get a common rate if they differ only by chance. Only `+ - * /` on f64 are used,
//! in a fixed order, so all parties compute bit-identical results.

use super::estimates::{Outcomes, order_along, principal_direction};

/// The ratio of the observed variance between categories to that expected by chance, below which they are pooled.
/// Below 2 a category's own rate predicts new records worse than the common rate does; trees shrink it, and so gain from
/// a slightly lower ratio.
const MIN_VARIANCE_RATIO: f64 = 1.75;

/// From this variance ratio on, chance has so little effect on the order that stand-ins would cost more than they save.
const CLEAR_VARIANCE_RATIO: f64 = 8.0;

/// The ratio between the sizes of the largest and the smallest categories that are tested together. Large categories
/// with real effects must not vouch for small ones.
const SIZE_RATIO: f64 = 4.0;

/// A category is small below this number of independent records. It is a boundary between two groups of sizes.
const SMALL_SIZE: f64 = 128.0;

/// A column gets stand-ins if it has at least this many small categories.
const MIN_SMALL_CATEGORIES: usize = 40;

/// A pooled category keeps its own rate if the rate is this many standard errors from the common rate.
const OUTLIER_DEVIATIONS: f64 = 4.0;

/// Sorts the columns of one job.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sorter<'a> {
    /// The overall frequency of each outcome.
    shares: &'a [f64],
    /// The variance of the weight that a numeric or count label gives to an outcome. For other labels it follows from
    /// the outcome's rate.
    variance: Option<f64>,
}

/// A sorted column.
#[derive(Debug)]
pub(super) struct Sorted {
    /// The categories by increasing outcome.
    pub(super) order: Vec<usize>,
    /// For each fold and category, the index of the stand-in minus the category's own index.
    pub(super) stand_ins: Vec<f32>,
}

/// Categories of similar size.
struct Group {
    members: Vec<usize>,
    /// The common frequency of each outcome.
    rates: Vec<f64>,
}

impl<'a> Sorter<'a> {
    /// For a numeric or count label, `moments` starts with the number of records, and the sums of their scaled labels
    /// and of the squares.
    pub(super) fn new(kind: Outcomes, shares: &'a [f64], moments: &[f64]) -> Self {
        let variance = moments.first_chunk().map(|[count, sum, squares]| {
            let mean = sum / count.max(1.0);
            (squares / count.max(1.0) - mean * mean).max(0.0)
        });
        let variance = match kind {
            // The weight is half the scaled label, plus a constant.
            Outcomes::Number => variance.map(|variance| variance / 4.0),
            Outcomes::Count(_) => variance,
            Outcomes::Classes(_) | Outcomes::Times(_) => None,
        };
        Self { shares, variance }
    }

    /// Sorts a column. The counts of each fold, and their `totals`, are indexed as `[category][outcome]`.
    pub(super) fn sort(self, totals: &[f64], folds: &[&[f64]]) -> Sorted {
        let (outcomes, clustering) = (self.shares.len(), self.clustering(totals, folds));
        let categories: Vec<&[f64]> = totals.chunks_exact(outcomes).collect();
        let is_small = |category: &usize| size(categories[*category]) < SMALL_SIZE * clustering;
        let groups = group_by_size(&categories, outcomes);
        let small = groups.iter().flat_map(|group| &group.members).filter(|c| is_small(c)).count();
        let (mut pooled, mut is_cross_fitted) = (totals.to_vec(), vec![false; categories.len()]);
        for Group { members, rates } in &groups {
            let mean_square = |outcome: usize| {
                let square = |c: &usize| self.squared_distance(categories[*c], rates, outcome, 0.0);
                members.iter().map(square).sum::<f64>() / (members.len().max(2) - 1) as f64
            };
            let ratio = (0..outcomes).map(mean_square).fold(0.0, f64::max) / clustering;
            for category in members {
                let counts = categories[*category];
                // The slack is one record, because a single rare event is many standard errors.
                let is_outlier = |outcome: usize| {
                    self.squared_distance(counts, rates, outcome, 1.0)
                        > OUTLIER_DEVIATIONS * OUTLIER_DEVIATIONS * clustering
                };
                if small >= MIN_SMALL_CATEGORIES && is_small(category) {
                    is_cross_fitted[*category] = ratio < CLEAR_VARIANCE_RATIO;
                } else if ratio < MIN_VARIANCE_RATIO && !(0..outcomes).any(is_outlier) {
                    let pooled = pooled[category * outcomes..].iter_mut();
                    pooled.zip(rates).for_each(|(count, rate)| *count = rate * size(counts));
                }
            }
        }
        // All folds share one direction, because the sign of a principal component is arbitrary.
        let direction = principal_direction(&pooled, self.shares, 0.0);
        let sort = |counts: &[f64]| order_along(&direction, counts, self.shares, 0.0);
        let order = sort(&pooled);
        let mut stand_ins = vec![0.0; folds.len() * categories.len()];
        for (fold, stand_ins) in folds.iter().zip(stand_ins.chunks_mut(categories.len().max(1))) {
            let others: Vec<f64> = totals.iter().zip(*fold).map(|(all, own)| all - own).collect();
            let places = order.iter().filter(|category| is_cross_fitted[**category]);
            let ranked = sort(&others).into_iter().filter(|category| is_cross_fitted[*category]);
            for (category, stand_in) in ranked.zip(places) {
                stand_ins[category] = *stand_in as f32 - category as f32;
            }
        }
        Sorted { order, stand_ins }
    }

    /// Returns the factor, at least 1, by which the folds of a category differ more than independent records would. A
    /// person's records are in one fold, so it is about the number of records that count as one.
    fn clustering(self, totals: &[f64], folds: &[&[f64]]) -> f64 {
        let outcomes = self.shares.len();
        let (mut observed, mut expected) = (0.0, 0.0);
        for (category, all) in totals.chunks_exact(outcomes).enumerate() {
            let parts = folds.iter().map(|fold| &fold[category * outcomes..][..outcomes]);
            let parts = parts.filter(|part| size(part) >= 0.5);
            for (outcome, share) in self.shares.iter().enumerate() {
                for part in parts.clone() {
                    let excess = part[outcome] - all[outcome] / size(all) * size(part);
                    observed += excess * excess / size(part);
                }
                expected += parts.clone().skip(1).count() as f64 * self.record_variance(*share);
            }
        }
        if expected > 0.0 { (observed / expected).max(1.0) } else { 1.0 }
    }

    /// Returns the squared distance of a count from its expectation, in standard errors, after `slack` is subtracted.
    fn squared_distance(self, counts: &[f64], rates: &[f64], outcome: usize, slack: f64) -> f64 {
        let (rate, size) = (rates[outcome], size(counts));
        let excess = ((counts[outcome] - rate * size).abs() - slack).max(0.0);
        excess * excess / (size * self.record_variance(rate))
    }

    fn record_variance(self, rate: f64) -> f64 {
        self.variance.unwrap_or(rate * (1.0 - rate)).max(1e-12)
    }
}

fn size(counts: &[f64]) -> f64 {
    counts.iter().sum()
}

/// Groups the categories by size. Rounding leaves a trace of a record in an empty category, which is in no group.
fn group_by_size(categories: &[&[f64]], outcomes: usize) -> Vec<Group> {
    let mut by_size: Vec<Vec<usize>> = Vec::new();
    for (category, counts) in categories.iter().enumerate() {
        let limits = std::iter::successors(Some(0.5), |limit| Some(limit * SIZE_RATIO));
        let passed = limits.take(32).filter(|limit| size(counts) >= *limit).count();
        by_size.resize_with(by_size.len().max(passed + 1), Vec::new);
        by_size[passed].push(category);
    }
    let group = |members: Vec<usize>| {
        let total = |outcome: usize| members.iter().map(|c| categories[*c][outcome]).sum::<f64>();
        let totals: Vec<f64> = (0..outcomes).map(total).collect();
        Group { rates: totals.iter().map(|total| total / size(&totals)).collect(), members }
    };
    by_size.into_iter().skip(1).filter(|members| !members.is_empty()).map(group).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::family::trees::draw::SplitRng;

    /// The counts in five folds of towns whose rates alternate between two values. Each fold of a town has `persons`
    /// persons, whose `rows` records have the same label.
    fn folds(towns: usize, persons: usize, rows: f64, rates: [f64; 2]) -> Vec<Vec<f64>> {
        let mut rng = SplitRng::new(1, 0);
        let mut town = |town: usize| {
            let events = (0..persons).filter(|_| rng.uniform_fraction() < rates[town % 2]).count();
            [(persons - events) as f64 * rows, events as f64 * rows]
        };
        (0..5).map(|_| (0..towns).flat_map(&mut town).collect()).collect()
    }

    fn sort(folds: &[Vec<f64>]) -> Sorted {
        let total = |at: usize| folds.iter().map(|fold| fold[at]).sum();
        let totals: Vec<f64> = (0..folds[0].len()).map(total).collect();
        let share = totals.iter().skip(1).step_by(2).sum::<f64>() / size(&totals);
        let folds: Vec<&[f64]> = folds.iter().map(Vec::as_slice).collect();
        Sorter::new(Outcomes::Classes(2), &[1.0 - share, share], &[]).sort(&totals, &folds)
    }

    /// The share of the events that training sees in the upper half of the order.
    fn events_in_upper_half(folds: &[Vec<f64>]) -> f64 {
        let Sorted { order, stand_ins } = sort(folds);
        let (towns, mut upper, mut all) = (order.len(), 0.0, 0.0);
        for (at, offset) in stand_ins.iter().enumerate() {
            let (town, events) = (at % towns, folds[at / towns][at % towns * 2 + 1]);
            let stand_in = (town as f32 + offset) as usize;
            upper += if order[towns / 2..].contains(&stand_in) { events } else { 0.0 };
            all += events;
        }
        upper / all
    }

    #[test]
    fn training_sees_real_differences_but_not_those_of_chance() {
        for (towns, persons, rows) in [(600, 3, 1.0), (300, 2, 30.0), (30, 20, 1.0), (100, 60, 1.0)]
        {
            let useless = events_in_upper_half(&folds(towns, persons, rows, [0.2; 2]));
            assert!((0.45..0.55).contains(&useless), "{towns}: {useless}");
            // A perfect order has 80 % of the events in its upper half.
            let useful = events_in_upper_half(&folds(towns, persons, rows, [0.1, 0.4]));
            assert!((0.66..0.83).contains(&useful), "{towns}: {useful}");
        }
    }

    #[test]
    fn large_few_or_clearly_different_categories_are_their_own_stand_ins() {
        let rates = [0.1, 0.15];
        for folds in
            [folds(100, 60, 1.0, rates), folds(30, 3, 1.0, rates), folds(99, 9, 1.0, [0.05, 0.9])]
        {
            assert!(sort(&folds).stand_ins.iter().all(|offset| *offset == 0.0));
        }
    }

    #[test]
    fn an_extreme_category_keeps_its_rank_among_pooled_ones() {
        let mut folds = folds(100, 60, 1.0, [0.1; 2]);
        folds.iter_mut().for_each(|fold| fold[..2].copy_from_slice(&[48.0, 12.0]));
        let order = sort(&folds).order;
        assert!(order[..99].is_sorted() && order[99] == 0, "{order:?}");
    }
}
