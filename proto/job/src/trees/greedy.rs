//! The update step of tree method `greedy`, by Newton's method (Chen and Guestrin 2016, "XGBoost", equations 5 and 7).
//!
//! Trees are oblivious: one split serves a whole level. They grow in a pipeline, where the tree at stage `k` has `k`
//! levels. Each round chooses the next split of every incomplete tree and fits the leaves of the complete one. In this
//! module, a query names a column whose gradient histogram a stage needs.
//!
//! Only `+ - * /` on f64 are used, in a fixed order, so all parties compute bit-identical results.

use super::grow::{ForestGrower, Step};
use crate::family::trees::bins;
use crate::family::trees::draw::SplitRng;
use crate::family::trees::forest::{
    CUTS, FEATURE_STATS_LEN, Forest, ONE_VERSUS_REST, QUERY_LEN, SPLIT_LEN,
};
use crate::family::trees::{BUCKETS, Histograms, Query};

/// Shrinkage of every tree when `training.learning_rate` is 1.
const SHRINKAGE: f64 = 0.2;

/// L2 penalty on leaf values, in units of curvature (the loss's second derivative). It equals the curvature of ten
/// records with a binary label and prediction `p = 0.5`: `10 * p * (1 - p)`.
const L2_PENALTY: f64 = 2.5;

/// Limit on the absolute value of a leaf before shrinkage.
const MAX_LEAF: f64 = 4.0;

/// Maximum fraction by which a column's gain is randomly lowered. The trees in the pipeline see nearly the same
/// gradients, and would otherwise choose the same splits.
const GAIN_JITTER: f64 = 0.3;

/// Weight of the newest gain in a column's running mean.
const GAIN_UPDATE: f32 = 0.3;

/// A split in its stored form, with its gain (loss reduction).
#[derive(Debug, Clone, Copy)]
struct SplitChoice {
    split: [f32; SPLIT_LEN],
    gain: f64,
}

impl ForestGrower {
    /// Adds the pipeline's complete tree to the model. Each incomplete tree gets its next level and moves to the next
    /// stage.
    pub(super) fn add_greedy(&self, parameters: &mut [f32], sums: &[f64], step: &Step) {
        let Some(forest) = Forest::new(&self.trees, self.shape.outputs(), parameters) else {
            return;
        };
        let (layout, grown) =
            (Histograms::new(&self.trees, self.shape.outputs()), forest.tree_count());
        // Raise the penalty so that quantisation error cannot dominate a leaf with few records.
        let (penalty, depth) = (L2_PENALTY + 4.0 * step.rounding, self.shape.depth());
        let choose = |stage: usize| -> Vec<SplitChoice> {
            let queries = forest.queries(stage).into_iter().enumerate();
            let histogram = |index: usize| (&sums[layout.histogram(stage, index)], layout.width());
            queries
                .map(|(index, query)| best_split(&forest, &query, histogram(index), penalty))
                .collect()
        };
        let choices: Vec<Vec<SplitChoice>> = (0..depth).map(choose).collect();
        if grown < self.trees.trees as usize {
            let (splits, leaves) = self.shape.tree(grown);
            let rate = SHRINKAGE * f64::from(step.learning_rate);
            let values = leaf_values(&sums[layout.leaves()], self.shape.outputs(), penalty);
            parameters[leaves]
                .iter_mut()
                .zip(values)
                .for_each(|(leaf, v)| *leaf = (rate * v) as f32);
            parameters.copy_within(self.shape.candidate(depth), splits.start);
            // `parameters[0]` stores the number of trees added to the model so far.
            parameters[0] = (grown + 1) as f32;
        }
        let mut rng = SplitRng::new(!self.seed, grown);
        for (stage, choices) in choices.iter().enumerate().rev() {
            let mut best = (f64::NEG_INFINITY, [0.0; SPLIT_LEN]);
            for choice in choices {
                self.record_gain(parameters, choice, stage);
                let gain = choice.gain * (1.0 - GAIN_JITTER * rng.uniform_fraction());
                if gain > best.0 {
                    best = (gain, choice.split);
                }
            }
            let next = self.shape.candidate(stage + 1).start;
            parameters.copy_within(self.shape.candidate(stage), next);
            parameters[next + stage * SPLIT_LEN..][..SPLIT_LEN].copy_from_slice(&best.1);
        }
        self.draw_queries(parameters, &mut rng);
    }

    /// Chooses the columns that each stage examines next. If the table has more than `candidates` columns, half of the
    /// chosen columns are those with the highest running mean gains, and the others are random. A column that was never
    /// examined counts as having infinite gain.
    pub(super) fn draw_queries(&self, parameters: &mut [f32], rng: &mut SplitRng) {
        let statistics = &parameters[self.shape.feature_stats()];
        let priority = |column: usize| {
            if statistics[column * FEATURE_STATS_LEN] > 0.0 {
                statistics[column * FEATURE_STATS_LEN + 1]
            } else {
                f32::INFINITY
            }
        };
        let mut ranked: Vec<usize> = (0..self.trees.columns.len()).collect();
        ranked.sort_by(|a, b| priority(*b).total_cmp(&priority(*a)));
        let unseen = ranked.iter().take_while(|column| priority(**column) == f32::INFINITY).count();
        let query_count = (self.trees.candidates as usize).min(ranked.len());
        for stage in 0..self.shape.depth() {
            let (mut order, chosen_by_gain) = (ranked.clone(), query_count / 2);
            // Each stage starts with different unexamined columns.
            order[..unseen].rotate_left(stage * chosen_by_gain % unseen.max(1));
            for index in chosen_by_gain..query_count {
                let other = index + rng.uniform_index(order.len() - index);
                order.swap(index, other);
            }
            let queries = parameters[self.shape.queries(stage)].chunks_exact_mut(QUERY_LEN);
            for (query, column) in queries.zip(order) {
                // A query is a column and a random offset for the quantiles that delimit its histogram's buckets.
                query.copy_from_slice(&[column as f32, rng.uniform_index(CUTS) as f32]);
            }
        }
    }

    /// Updates a column's number of examinations and its running mean of the gain per leaf.
    fn record_gain(&self, parameters: &mut [f32], choice: &SplitChoice, stage: usize) {
        let index = self.shape.feature_stats().start + FEATURE_STATS_LEN * choice.split[0] as usize;
        let weight = if parameters[index] > 0.0 { GAIN_UPDATE } else { 1.0 };
        let gain = (choice.gain / f64::from(1 << stage)) as f32;
        parameters[index] += 1.0;
        parameters[index + 1] += weight * (gain - parameters[index + 1]);
    }
}

/// Newton steps, `[leaf][output]`, from sums `[leaf][gradients, curvatures]`.
fn leaf_values(sums: &[f64], outputs: usize, penalty: f64) -> impl Iterator<Item = f64> {
    sums.chunks_exact(2 * outputs).flat_map(move |leaf| {
        let (gradients, curvatures) = leaf.split_at(outputs);
        let step = move |(g, h): (&f64, &f64)| -g / (h.max(0.0) + penalty);
        gradients.iter().zip(curvatures).map(step).map(|step| step.clamp(-MAX_LEAF, MAX_LEAF))
    })
}

/// Returns the best split of one column. Each threshold is tried with missing values in either branch. If the column
/// has few categories, each category is also tried alone in one branch, with all others in the other branch. `width` is
/// the number of values per histogram bucket.
fn best_split(
    forest: &Forest<'_>,
    query: &Query,
    (histogram, width): (&[f64], usize),
    penalty: f64,
) -> SplitChoice {
    let score = |sums: &[f64]| {
        let (gradients, curvature) = sums.split_at(width - 1);
        gradients.iter().map(|g| g * g).sum::<f64>() / (curvature[0].max(0.0) + penalty)
    };
    let (categories, bucket_count) =
        (forest.category_count(query.column), query.thresholds.len() + 1);
    let tries_single_values = categories > 2 && forest.is_small_category(query.column);
    // Three gains per bucket: with missing values on the left, with missing values on the right, and for the bucket
    // versus the rest.
    let mut gains = vec![[0.0; 3]; bucket_count];
    let [mut total, mut left, mut side, mut other] = [(); 4].map(|()| vec![0.0; width]);
    for leaf in histogram.chunks_exact(BUCKETS * width) {
        total.fill(0.0);
        leaf.chunks_exact(width).for_each(|bucket| add(&mut total, bucket));
        let (parent_score, missing) = (score(&total), &leaf[(BUCKETS - 1) * width..]);
        let mut gain = |side: &[f64]| {
            other
                .iter_mut()
                .zip(&total)
                .zip(side)
                .for_each(|((rest, all), branch_sum)| *rest = all - branch_sum);
            score(side) + score(&other) - parent_score
        };
        left.fill(0.0);
        for (gains, bucket) in gains.iter_mut().zip(leaf.chunks_exact(width)) {
            add(&mut left, bucket);
            side.copy_from_slice(&left);
            add(&mut side, missing);
            gains[0] += gain(&side);
            gains[1] += gain(&left);
            if tries_single_values {
                gains[2] += gain(bucket);
            }
        }
    }
    // A threshold above the last bucket sends only missing values right.
    let end = bins(categories) as u32 - 1;
    let mut best = SplitChoice { split: [query.column as f32, 0.0, 0.0], gain: f64::NEG_INFINITY };
    for (bucket, gains) in gains.iter().enumerate() {
        let threshold = query.thresholds.get(bucket).copied().unwrap_or(end);
        // A numeric column (no categories) stores the last bin that goes left, and a categorical column the first rank
        // that goes right.
        let cut = threshold.saturating_sub(u32::from(categories == 0)) as f32;
        let splits = [(cut, 0.0), (cut, 1.0), (bucket as f32, ONE_VERSUS_REST)];
        // Indices into `gains` and `splits`. The last bucket skips index 0, which would send every record left.
        let split_kinds =
            usize::from(bucket + 1 == bucket_count)..2 + usize::from(tries_single_values);
        for kind in split_kinds {
            if gains[kind] > best.gain {
                let split = [query.column as f32, splits[kind].0, splits[kind].1];
                best = SplitChoice { split, gain: gains[kind] };
            }
        }
    }
    best
}

fn add(sums: &mut [f64], addends: &[f64]) {
    sums.iter_mut().zip(addends).for_each(|(sum, value)| *sum += value);
}
