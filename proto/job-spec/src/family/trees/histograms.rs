//! The training vector of greedy trees: histograms of gradients for the trees that are growing, and the per-leaf sums
//! of the one tree whose splits are all chosen.
//!
//! A split can be chosen only when the split above it is known, which takes a round. So `depth + 1` trees are in a
//! pipeline: the tree at stage `s` has `s` levels, and the round chooses its next level. The tree at stage `depth` gets
//! its leaf values and joins the forest. Every round thus adds one tree.
//!
//! The sum is `[stage][column][leaf][bucket][sketch, curvature]`, followed by `[leaf][gradients, curvatures]`.

use std::ops::Range;

use super::Trees;
use super::bins::bins;
use super::draw::SplitRng;
use super::forest::{CUTS, Forest, QUERY_LEN};

/// Number of buckets per histogram. The last bucket holds missing values. Bucket thresholds vary between trees, so the
/// forest as a whole still uses every quantile cut of a column.
pub const BUCKETS: usize = 16;

/// With more classes than this, splits are chosen by this many random projections of the gradient (Iosipoi and
/// Vakhrushev 2022, "SketchBoost"). Histograms then do not grow with the number of classes; leaves still get a value
/// for each class.
const MAX_SKETCH: usize = 3;

/// The layout of a round's sum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Histograms {
    depth: usize,
    /// The number of candidate columns that each stage examines.
    columns: usize,
    outputs: usize,
}

/// A request for one column's histogram at one pipeline stage, with the thresholds between its buckets.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// Position of the column.
    pub column: usize,
    /// The ascending lower limit of every bucket but the first: a bin index for a numeric column, or a category's rank
    /// by outcome for a categorical one. Bins are a column's fine subdivision; a bucket merges bins. An outcome is a
    /// class of the label; any other label has two outcomes, low and high (see `estimates`). With two outcomes,
    /// categories are ranked by their rate of the second. With more, they are ranked by the first principal component
    /// of their outcome rates.
    pub thresholds: Vec<u32>,
}

impl Histograms {
    /// The layout for greedy trees with the given number of outputs.
    #[must_use]
    pub fn new(trees: &Trees, outputs: usize) -> Self {
        let depth = trees.depth.min(super::MAX_DEPTH) as usize;
        Self { depth, columns: trees.candidates as usize, outputs: outputs.max(1) }
    }

    /// Returns the number of values per bucket: the gradients or their sketch (random projection), then the mean
    /// curvature.
    #[must_use]
    pub fn width(self) -> usize {
        self.outputs.min(MAX_SKETCH) + 1
    }

    /// Returns the number of histograms to which one record contributes.
    #[must_use]
    pub fn per_record(self) -> usize {
        self.depth * self.columns
    }

    /// Returns the range, within the round's sum, of the histogram for a stage's candidate column with index `query`.
    /// It is indexed as `[leaf][bucket][width]`.
    #[must_use]
    pub fn histogram(self, stage: usize, query: usize) -> Range<usize> {
        let per_leaf = BUCKETS * self.width();
        // Stage `s` has `2^s` leaves, so all earlier stages together have `2^stage - 1` leaves.
        let start = (self.columns * ((1 << stage) - 1) + (query << stage)) * per_leaf;
        start..start + (per_leaf << stage)
    }

    /// Returns the range of the per-leaf sums of the tree whose splits are all chosen, `[leaf][2 * outputs]`. They end
    /// the vector.
    #[must_use]
    pub fn leaves(self) -> Range<usize> {
        let start = self.histogram(self.depth, 0).start;
        start..start + ((2 * self.outputs) << self.depth)
    }

    /// Returns the random projection matrix, `[width - 1][outputs]`, for the round after `tree_count` trees. It
    /// preserves a gradient's expected squared norm.
    #[must_use]
    pub fn sketch(self, tree_count: usize) -> Vec<f32> {
        let (rows, outputs) = (self.width() - 1, self.outputs);
        if rows == outputs {
            return (0..rows * rows).map(|index| f32::from(index / rows == index % rows)).collect();
        }
        let (mut rng, magnitude) =
            (SplitRng::new(u64::MAX, tree_count), 1.0 / (rows as f32).sqrt());
        (0..rows * outputs)
            .map(|_| if rng.uniform_index(2) == 0 { magnitude } else { -magnitude })
            .collect()
    }
}

impl Forest<'_> {
    /// The columns whose histograms the next round sums for a stage of greedy trees.
    #[must_use]
    pub fn queries(&self, stage: usize) -> Vec<Query> {
        let stored = self.parameters()[self.shape().queries(stage)].chunks_exact(QUERY_LEN);
        stored.map(|query| self.query(self.column(query[0]), query[1])).collect()
    }

    /// The bucket of each bin of a query's column.
    #[must_use]
    pub fn buckets(&self, query: &Query) -> Vec<u8> {
        let bucket = |position: u32| query.thresholds.partition_point(|t| *t <= position) as u8;
        let mut buckets: Vec<u8> = match self.category_count(query.column) {
            // A column without categories is numeric. Its last bin, for missing values, is added below.
            0 => (0..bins(0) as u32 - 1).map(bucket).collect(),
            _ => self.ranks(query.column).iter().map(|rank| bucket(*rank as u32)).collect(),
        };
        buckets.push(BUCKETS as u8 - 1);
        buckets
    }

    /// Returns whether a column is categorical with few enough categories for each to have its own bucket.
    pub fn is_small_category(&self, column: usize) -> bool {
        (1..BUCKETS as u32).contains(&self.category_count(column))
    }

    /// Builds a column's query from all distinct cuts if they fit into the buckets, and otherwise from evenly spaced
    /// quantiles, which are shifted by `offset / CUTS` of their spacing. `offset` is in `0..CUTS`.
    fn query(&self, column: usize, offset: f32) -> Query {
        let categories = self.category_count(column);
        if self.is_small_category(column) {
            return Query { column, thresholds: (1..categories).collect() };
        }
        // A numeric cut is the last bin of the left branch, whereas a categorical cut is the first rank of the right
        // branch.
        let threshold = |cut: &f32| (*cut as u32).saturating_add(u32::from(categories == 0));
        let all_thresholds: Vec<u32> = self.column_cuts(column).iter().map(threshold).collect();
        let (mut thresholds, max_thresholds) = (all_thresholds.clone(), BUCKETS - 2);
        thresholds.dedup();
        if thresholds.len() > max_thresholds {
            let offset = (offset as usize).min(CUTS - 1);
            thresholds = (0..max_thresholds)
                .map(|index| all_thresholds[(index * CUTS + offset) / max_thresholds])
                .collect();
            thresholds.dedup();
        }
        Query { column, thresholds }
    }
}
