//! A forest stored as one flat parameter vector: the trees so far, the next round's candidate trees and per-feature
//! statistics.
//!
//! The tensors, in order (a tensor with tree-building methods in parentheses exists only for those variants of
//! `Method`):
//!
//! - `grown`: the number of trees so far.
//! - `start`: the intercept of each output.
//! - `spread`: the mean second derivative of the loss at the intercept.
//! - `found`: for each column, how often it was evaluated for a split, and its total gain.
//! - `baseline`: for time to event, the baseline hazard integrated over each interval (not a running total).
//! - `cuts`: each column's quantiles, from which splits are drawn.
//! - `ranks`: each category's position when its column's categories are sorted by their rate of the highest-numbered
//!   outcome (the last class, a high numeric label or high risk; see `estimates.rs`) or, for centred and greedy trees
//!   with more than two outcomes, by the first principal component of their outcome rates.
//! - `marginals` (centred and greedy): the fraction of records in each bin of each column.
//! - `trends` (centred): each column's number of threshold splits so far, and for each output the total of those
//!   splits' contrasts (signed gradient sums over the two branches), in noise standard deviations.
//! - `tuning` (centred): the gradient scale and the weight of interactions between the splits of two tree levels.
//! - `queries` (greedy): the columns and quantile offsets that each pipeline stage examines next.
//! - `stand_ins` (greedy, with `model.folds`): for each wide column, fold and category, the index of the category that
//!   replaces it in training, minus its own index (see `cross_fit.rs`).
//! - `candidates`: the splits of the trees that the next round sums over.
//! - `trees`: one row per tree, with its splits and then its leaf values.
//!
//! In a job that continues another job's model, `trees` is longer and all other tensors keep their size.

use std::ops::Range;

use super::Trees;
use super::bins::{bins, edges};
use super::draw::random_subset;
use super::method::Method;

/// Number of quantile cuts per column.
pub const CUTS: usize = 127;

/// Values per stored split: the column, the cut and the branch that missing values take. For a numeric column, the cut
/// is the index of the last bin that goes left. For a categorical column, it is the lowest rank that goes right or, if
/// negative, the negated seed of a random subset of the categories.
pub const SPLIT_LEN: usize = 3;

/// Marks a one-versus-rest split of greedy trees, in which only the value whose rank equals the cut goes right. The
/// marker is stored in the field that otherwise holds the branch for missing values.
pub const ONE_VERSUS_REST: f32 = 2.0;

/// Values per histogram query of greedy trees: the column, and the offset in `0..CUTS` at which the evenly spaced
/// quantiles that delimit the histogram's buckets start.
pub const QUERY_LEN: usize = 2;

/// Length of the `tuning` tensor.
const TUNING_LEN: usize = 2;

/// The widest gradient scale that tail rounds can choose.
pub const MAX_GRADIENT_SCALE: f32 = 32.0;

/// Number of statistics per feature: how often the feature was evaluated for a split, and its total gain.
pub const FEATURE_STATS_LEN: usize = 2;

/// Momentum of gradient steps. Newton steps (`SumKind::is_newton`) use no momentum.
pub const MOMENTUM: f32 = 0.8;

/// The dimensions of a forest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    columns: usize,
    total_categories: usize,
    depth: usize,
    trees_per_round: usize,
    candidate_count: usize,
    /// The maximum number of trees that the forest can hold.
    trees: usize,
    outputs: usize,
    intervals: usize,
    method: Method,
    /// Total number of bins of all columns.
    bins: usize,
    /// Number of columns examined per stage. Greedy trees grow in a pipeline, where stage `k` chooses level `k` of one
    /// tree.
    columns_per_stage: usize,
    stand_ins: usize,
}

/// The split condition that all nodes of one tree level share.
#[derive(Debug, Clone, PartialEq)]
pub struct Split {
    /// Index of the column.
    pub column: usize,
    /// For each [bin](super::bin) of the column, whether its records take the right branch.
    pub right: Vec<bool>,
}

/// A read-only view of a forest's parameters.
#[derive(Debug, Clone, Copy)]
pub struct Forest<'a> {
    trees: &'a Trees,
    shape: Shape,
    parameters: &'a [f32],
}

impl Shape {
    /// Computes the dimensions for the given number of outputs.
    #[must_use]
    pub fn new(trees: &Trees, outputs: usize) -> Self {
        let is_greedy = trees.method == Method::Greedy;
        Self {
            method: trees.method,
            bins: trees.columns.iter().map(|categories| bins(*categories)).sum(),
            columns_per_stage: if is_greedy { trees.candidates as usize } else { 0 },
            stand_ins: trees.stand_in_count(trees.columns.len()),
            columns: trees.columns.len(),
            total_categories: trees.columns.iter().map(|categories| *categories as usize).sum(),
            depth: trees.depth as usize,
            trees_per_round: trees.trees_per_round as usize,
            candidate_count: if is_greedy {
                trees.depth as usize + 1
            } else {
                trees.candidates as usize
            },
            trees: trees.trees as usize,
            outputs: outputs.max(1),
            intervals: trees.intervals.len(),
        }
    }

    /// Returns the number of levels per tree.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.depth
    }

    /// Returns the number of leaves per tree.
    #[must_use]
    pub fn leaves(&self) -> usize {
        1 << self.depth
    }

    /// Returns the number of model outputs.
    #[must_use]
    pub fn outputs(&self) -> usize {
        self.outputs
    }

    /// Returns the number of trees that a round adds.
    #[must_use]
    pub fn trees_per_round(&self) -> usize {
        self.trees_per_round
    }

    /// Returns the number of candidate trees in a round's sum.
    #[must_use]
    pub fn candidate_count(&self) -> usize {
        self.candidate_count
    }

    /// Returns the names and shapes of the tensors, in order.
    pub(super) fn tensors(&self) -> Vec<(&'static str, Vec<usize>)> {
        let mut tensors = vec![
            ("grown", vec![1]),
            ("start", vec![self.outputs]),
            ("spread", vec![1]),
            ("found", vec![self.columns, FEATURE_STATS_LEN]),
            ("baseline", vec![self.intervals]),
            ("cuts", vec![self.columns, CUTS]),
            ("ranks", vec![self.total_categories]),
        ];
        match self.method {
            Method::Random => {}
            Method::Centred => tensors.extend([
                ("marginals", vec![self.bins]),
                ("trends", vec![self.columns, self.outputs + 1]),
                ("tuning", vec![TUNING_LEN]),
            ]),
            Method::Greedy => tensors.extend([
                ("marginals", vec![self.bins]),
                ("queries", vec![self.depth, self.columns_per_stage, QUERY_LEN]),
            ]),
        }
        if self.stand_ins > 0 {
            tensors.push(("stand_ins", vec![self.stand_ins]));
        }
        tensors.push(("candidates", vec![self.candidate_count, self.depth, SPLIT_LEN]));
        tensors.push(("trees", vec![self.trees, self.tree_len()]));
        tensors
    }

    /// Counts the parameters without building a layout; `None` if the dimensions are too large.
    pub(super) fn parameters(trees: &Trees, outputs: u64) -> Option<u64> {
        // Within these limits, no parameter offset overflows.
        let is_small = trees.depth <= 16 && outputs <= 1 << 24 && trees.candidates <= 1 << 24;
        let shape = is_small.then(|| Self::new(trees, outputs as usize))?;
        let tree_parameters = (shape.tree_len() as u64).checked_mul(trees.trees.into())?;
        tree_parameters.checked_add(shape.tree(0).0.start as u64)
    }

    /// Number of parameters.
    #[must_use]
    pub fn total(&self) -> usize {
        self.tree(self.trees).0.start
    }

    /// Returns the number of parameters per tree.
    #[must_use]
    pub fn tree_len(&self) -> usize {
        self.depth * SPLIT_LEN + self.leaves() * self.outputs
    }

    /// Returns the index range of each output's initial score.
    pub fn intercepts(&self) -> Range<usize> {
        1..1 + self.outputs
    }

    /// Returns the index of the mean curvature, which is stored as the tensor `spread`.
    pub fn curvature(&self) -> usize {
        self.intercepts().end
    }

    /// Returns the index range of the per-feature statistics, which are stored as the tensor `found`.
    pub fn feature_stats(&self) -> Range<usize> {
        let start = self.curvature() + 1;
        start..start + self.columns * FEATURE_STATS_LEN
    }

    /// Returns the index range of the baseline hazard of time-to-event trees.
    pub fn baseline(&self) -> Range<usize> {
        let start = self.feature_stats().end;
        start..start + self.intervals
    }

    /// Returns the index range of each column's cuts.
    pub fn cuts(&self) -> Range<usize> {
        let start = self.baseline().end;
        start..start + self.columns * CUTS
    }

    /// Returns the index range of the ranks of all categories.
    pub fn ranks(&self) -> Range<usize> {
        let start = self.cuts().end;
        start..start + self.total_categories
    }

    /// Returns the index range of each bin's share of the records; empty with method `random`.
    pub fn marginals(&self) -> Range<usize> {
        let start = self.ranks().end;
        start..start + if self.method == Method::Random { 0 } else { self.bins }
    }

    /// Returns the index range of each column's trend; empty unless the method is `centred`.
    pub fn trends(&self) -> Range<usize> {
        self.centred_part(self.marginals().end, self.columns * (self.outputs + 1))
    }

    /// Returns the index range of the step's own settings; empty unless the method is `centred`.
    pub fn tuning(&self) -> Range<usize> {
        self.centred_part(self.trends().end, TUNING_LEN)
    }

    /// Returns the range of a tensor that is empty unless the method is `centred`.
    fn centred_part(&self, start: usize, length: usize) -> Range<usize> {
        start..start + if self.method == Method::Centred { length } else { 0 }
    }

    /// Returns the range of the histogram queries of one pipeline stage of greedy trees; empty for other methods.
    pub fn queries(&self, stage: usize) -> Range<usize> {
        let (start, length) = (self.tuning().end, self.columns_per_stage * QUERY_LEN);
        start + stage * length..start + (stage + 1) * length
    }

    /// Returns the index range of the stand-ins of cross-fitted categories.
    pub fn stand_ins(&self) -> Range<usize> {
        let start = self.queries(self.depth).start;
        start..start + self.stand_ins
    }

    /// Returns the index range of each tree's leaf values in the parameter vector, including trees that are not grown
    /// yet.
    pub fn all_leaves(&self) -> impl Iterator<Item = Range<usize>> {
        (0..self.trees).map(|number| self.tree(number).1)
    }

    /// Returns the range of a candidate tree's splits.
    pub fn candidate(&self, number: usize) -> Range<usize> {
        let (start, length) = (self.stand_ins().end, self.depth * SPLIT_LEN);
        start + number * length..start + (number + 1) * length
    }

    /// Returns the index ranges, in the parameter vector, of a tree's splits and of its leaf values.
    pub fn tree(&self, number: usize) -> (Range<usize>, Range<usize>) {
        let start = self.candidate(self.candidate_count).start + number * self.tree_len();
        let leaves = start + self.depth * SPLIT_LEN;
        (start..leaves, leaves..start + self.tree_len())
    }
}

impl<'a> Forest<'a> {
    /// Wraps a parameter vector; `None` if its length or tree count is invalid.
    #[must_use]
    pub fn new(trees: &'a Trees, outputs: usize, parameters: &'a [f32]) -> Option<Self> {
        let shape = Shape::new(trees, outputs);
        let forest = Self { trees, shape, parameters };
        let fits = shape.total() == parameters.len();
        (fits && forest.tree_count() <= shape.trees).then_some(forest)
    }

    /// Returns the forest's dimensions.
    #[must_use]
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Number of trees so far.
    #[must_use]
    pub fn tree_count(&self) -> usize {
        self.parameters[0] as usize
    }

    /// Returns the number of boosting rounds so far.
    #[must_use]
    pub fn rounds(&self) -> usize {
        self.tree_count().div_ceil(self.shape.trees_per_round.max(1))
    }

    /// Returns the intercept of each output.
    #[must_use]
    pub fn intercepts(&self) -> &'a [f32] {
        &self.parameters[self.shape.intercepts()]
    }

    /// Returns the hazard integrated over each interval (not a running total) for a model output of 0; empty unless the
    /// model predicts time to event.
    #[must_use]
    pub fn baseline(&self) -> &'a [f32] {
        &self.parameters[self.shape.baseline()]
    }

    /// Returns the end points of the baseline hazard's time intervals.
    #[must_use]
    pub fn intervals(&self) -> &'a [f64] {
        &self.trees.intervals
    }

    /// The parameters of all trees so far, one after the other.
    #[must_use]
    pub fn grown_parameters(&self) -> &'a [f32] {
        &self.parameters[self.shape.tree(0).0.start..self.shape.tree(self.tree_count()).0.start]
    }

    /// Returns the momentum.
    #[must_use]
    pub fn momentum(&self) -> f32 {
        self.trees.sum_kind().momentum()
    }

    /// Returns a tree's weight. Momentum adds the tree's leaf values again, with decay, in each later round, so the
    /// weight is `(1 - m^a) / (1 - m)` for momentum `m`, where `a` counts the round that added the tree and all rounds
    /// since.
    #[must_use]
    pub fn weight(&self, number: usize) -> f32 {
        let rounds = self.rounds().saturating_sub(number / self.shape.trees_per_round.max(1));
        let momentum = f64::from(self.momentum());
        let decay = (0..rounds).fold(1.0, |decay, _| decay * momentum);
        ((1.0 - decay) / (1.0 - momentum)) as f32
    }

    /// Returns the maximum size in bytes of the splits that [`Forest::tree`] returns.
    #[must_use]
    pub fn max_split_bytes(&self) -> usize {
        let max_bins =
            self.trees.columns.iter().map(|categories| bins(*categories)).max().unwrap_or(0);
        self.shape.depth * max_bins
    }

    /// Returns a tree's splits from the root down, and its leaf values as `[leaf][output]`. Each level contributes one
    /// bit to a leaf's index: 1 for the right side, with the root in the highest bit.
    #[must_use]
    pub fn tree(&self, number: usize) -> (Vec<Split>, &'a [f32]) {
        let (splits, leaves) = self.shape.tree(number);
        (self.splits(splits), &self.parameters[leaves])
    }

    /// Returns the splits of one of the next round's candidate trees.
    #[must_use]
    pub fn candidate(&self, number: usize) -> Vec<Split> {
        self.splits(self.shape.candidate(number))
    }

    fn splits(&self, at: Range<usize>) -> Vec<Split> {
        self.parameters[at].chunks_exact(SPLIT_LEN).map(|split| self.split(split)).collect()
    }

    /// Decodes a stored split: its column, its cut and the branch of missing values.
    fn split(&self, stored: &[f32]) -> Split {
        let (column, cut) = (self.column(stored[0]), stored[1]);
        let categories = self.category_count(column);
        if categories > 1 && self.trees.method == Method::Greedy && stored[2] == ONE_VERSUS_REST {
            let right = self.ranks(column).iter().map(|rank| *rank == cut).chain([false]);
            return Split { column, right: right.collect() };
        }
        let mut right: Vec<bool> = match categories {
            0 => (0..=edges().len()).map(|bin| bin > cut as usize).collect(),
            _ if cut < 0.0 => random_subset(-cut, categories),
            _ => self.ranks(column).iter().map(|rank| *rank >= cut).collect(),
        };
        // If a categorical column has only one listed value, missing values take the opposite branch to it. Otherwise
        // the split would separate nothing.
        let missing = if categories == 1 { !right[0] } else { stored[2] > 0.0 };
        right.push(missing);
        Split { column, right }
    }

    /// For centred trees, returns the gradient magnitude at which a record's contribution reaches the clip norm.
    #[must_use]
    pub fn gradient_scale(&self) -> f64 {
        self.tuning(0, MAX_GRADIENT_SCALE)
    }

    /// For centred trees, returns the weight of a contrast between leaves that involves the splits of two tree levels,
    /// relative to a contrast that involves one split.
    pub fn pair_weight(&self) -> f64 {
        self.tuning(1, 1.0)
    }

    /// Returns an entry of the `tuning` tensor, or 1 if the stored value is outside `[0.01, max]`.
    fn tuning(&self, at: usize, max: f32) -> f64 {
        let stored = self.parameters[self.shape.tuning()].get(at);
        stored.filter(|value| (0.01..=max).contains(*value)).map_or(1.0, |value| f64::from(*value))
    }

    /// The estimated share of records in each bin of a column; empty with method `random`.
    pub fn marginal(&self, column: usize) -> &'a [f32] {
        let offset: usize =
            self.trees.columns[..column].iter().map(|categories| bins(*categories)).sum();
        let all = &self.parameters[self.shape.marginals()];
        if all.is_empty() { all } else { &all[offset..offset + bins(self.category_count(column))] }
    }

    pub(super) fn parameters(&self) -> &'a [f32] {
        self.parameters
    }

    /// Converts a stored number to a valid column index. Parameters may come from another job's state, so the number is
    /// clamped.
    pub(super) fn column(&self, stored: f32) -> usize {
        (stored as usize).min(self.trees.columns.len().saturating_sub(1))
    }

    /// Returns a column's number of categories, or 0 for a numeric column.
    pub fn category_count(&self, column: usize) -> u32 {
        self.trees.columns[column]
    }

    pub(super) fn column_cuts(&self, column: usize) -> &'a [f32] {
        &self.parameters[self.shape.cuts()][column * CUTS..][..CUTS]
    }

    /// Returns the stand-ins of a column as `[fold][category]`: the index of the category that replaces a category in
    /// training, minus its own index. Empty if the column is not cross-fitted.
    #[must_use]
    pub fn stand_ins(&self, column: usize) -> &'a [f32] {
        let range = self.trees.stand_in_count(column)..self.trees.stand_in_count(column + 1);
        &self.parameters[self.shape.stand_ins()][range]
    }

    /// Returns the stand-ins of all columns.
    #[must_use]
    pub fn all_stand_ins(&self) -> &'a [f32] {
        &self.parameters[self.shape.stand_ins()]
    }

    /// Returns the rank by outcome of each category of a categorical column.
    pub(super) fn ranks(&self, column: usize) -> &'a [f32] {
        let offset: usize = self.trees.columns[..column].iter().map(|v| *v as usize).sum();
        let start = self.shape.ranks().start + offset;
        &self.parameters[start..start + self.trees.columns[column] as usize]
    }
}
