//! Expands an oblivious tree (one split per level) into the nodes of an ordinary one, with covers and gains.
//!
//! A node's cover (`sum_hessian`) is the estimated share of the training records that reach it, with columns taken as
//! independent. A split's gain (`loss_changes`) is the variance of the tree's output that it explains under those shares.

use std::cmp::Reverse;
use std::ops::Range;

use serde::Serialize;
use tributary_job::family::trees::{Split, bin};

use super::categories::Categories;
use super::column::Column;

/// XGBoost's sentinel for the root's parent.
const NO_PARENT: usize = i32::MAX as usize;

/// Minimum cover of a node. TreeSHAP divides by covers, so a cover must not round to zero.
const MIN_COVER: f32 = 1e-30;

/// Splits on columns with more categories than this are moved towards the root, because XGBoost keeps a copy of the
/// category list for every node in memory.
const MAX_VALUES_IN_PLACE: usize = 32;

/// Data shared by all trees of a model.
pub(super) struct Context<'a> {
    pub(super) columns: &'a [Column],
    pub(super) categories: &'a Categories,
    /// The fraction of records in each bin, indexed as `[column][bin]`.
    pub(super) shares: &'a [Vec<f64>],
    pub(super) outputs: usize,
}

/// The nodes of one tree, children after their parents.
pub(super) struct Tree {
    nodes: Vec<Node>,
    structure: Structure,
}

#[derive(Default)]
struct Node {
    parent: usize,
    cover: f64,
    /// The index of the left child; the right child has the next index. `None` in a leaf.
    left: Option<usize>,
    /// For a leaf node, the index of the corresponding leaf of the oblivious tree.
    leaf: usize,
    test: SplitCondition,
}

/// The split condition of an inner node, in XGBoost's terms.
#[derive(Default, Clone)]
struct SplitCondition {
    column: usize,
    threshold: f32,
    /// For a categorical split, the range within `Structure::categories` that holds the category codes that go right.
    /// All nodes of a level share this range.
    codes: Range<usize>,
    missing_goes_left: bool,
}

/// A level of the oblivious tree.
struct Level {
    split: Split,
    /// The bit that going right sets in the leaf index.
    bit: usize,
    test: SplitCondition,
    /// Whether XGBoost's left and right branches are the reverse of the model's.
    is_swapped: bool,
    /// The shares of all records that go left and right.
    shares: [f64; 2],
}

/// The arrays of XGBoost's schema that are the same for every output.
#[derive(Default, Serialize)]
struct Structure {
    categories: Vec<usize>,
    categories_nodes: Vec<usize>,
    categories_segments: Vec<usize>,
    categories_sizes: Vec<usize>,
    default_left: Vec<u8>,
    left_children: Vec<i64>,
    right_children: Vec<i64>,
    parents: Vec<usize>,
    split_indices: Vec<usize>,
    split_type: Vec<u8>,
    sum_hessian: Vec<f32>,
    tree_param: serde_json::Value,
}

/// One output's tree in XGBoost's schema.
#[derive(Serialize)]
pub(super) struct OutputTree<'a> {
    id: usize,
    base_weights: Vec<f32>,
    loss_changes: Vec<f32>,
    split_conditions: Vec<f32>,
    #[serde(flatten)]
    structure: &'a Structure,
}

impl Tree {
    /// Expands an oblivious tree whose `leaves` are indexed as `[leaf][output]`. Splits with an unreachable branch, or
    /// with no effect on any output, are omitted.
    pub(super) fn new(splits: Vec<Split>, leaves: &[f32], context: &Context<'_>) -> Self {
        let (bits, mut codes) = ((0..splits.len()).rev().map(|level| 1 << level), Vec::new());
        let level = |(split, bit)| Level::new(split, bit, context, &mut codes);
        let levels: Vec<Level> = splits.into_iter().zip(bits).map(level).collect();
        let mut levels: Vec<&Level> = levels.iter().collect();
        levels.sort_by_key(|level| {
            Reverse(context.columns[level.split.column].values.len().max(MAX_VALUES_IN_PLACE))
        });
        let root = Node { parent: NO_PARENT, cover: 1.0, ..Node::default() };
        let mut builder = Builder { context, leaves, nodes: vec![root] };
        builder.expand(0, &levels, 0, 0);
        let structure = Structure::new(&builder.nodes, codes, context.columns.len());
        Self { nodes: builder.nodes, structure }
    }

    /// Returns the tree of one output. `value` maps a leaf's index in the oblivious tree to its value.
    pub(super) fn with_values(&self, id: usize, value: impl Fn(usize) -> f32) -> OutputTree<'_> {
        let count = self.nodes.len();
        let (mut means, mut gains) = (vec![0.0f32; count], vec![0.0f32; count]);
        for (index, node) in self.nodes.iter().enumerate().rev() {
            let Some(left) = node.left else {
                means[index] = value(node.leaf);
                continue;
            };
            let right_share = self.nodes[left + 1].cover / node.cover;
            let mean_difference = f64::from(means[left + 1]) - f64::from(means[left]);
            means[index] = (f64::from(means[left]) + right_share * mean_difference) as f32;
            gains[index] =
                (self.nodes[left].cover * right_share * mean_difference * mean_difference)
                    .min(f32::MAX.into()) as f32;
        }
        let condition =
            |(node, mean): (&Node, &f32)| node.left.map_or(*mean, |_| node.test.threshold);
        let split_conditions = self.nodes.iter().zip(&means).map(condition).collect();
        let structure = &self.structure;
        OutputTree { id, base_weights: means, loss_changes: gains, split_conditions, structure }
    }
}

impl Level {
    /// Converts a split to a level. For a categorical split, appends the category codes that go right in XGBoost to
    /// `codes`.
    fn new(mut split: Split, bit: usize, context: &Context<'_>, codes: &mut Vec<usize>) -> Self {
        let (column, missing) = (split.column, split.right.len() - 1);
        let (mut test, mut is_swapped) =
            (SplitCondition { column, ..SplitCondition::default() }, false);
        if let Some(number) = &context.columns[column].number {
            if number.missing_is_zero {
                // A missing value takes the same branch as the number 0. The category count 0 denotes a numeric column.
                split.right[missing] = split.right[bin(0, 0.0)];
            }
            let first = split.right[..missing].iter().position(|right| *right);
            test.threshold = first.map_or(f32::MAX, |first| number.thresholds[first]);
        } else {
            let [left, right] = [false, true]
                .map(|side| context.categories.codes(column, |value| split.right[value] == side));
            // Store the shorter of the two branches' category lists. If that list is empty, which XGBoost rejects,
            // store the other.
            is_swapped = right.is_empty() || (!left.is_empty() && left.len() < right.len());
            let start = codes.len();
            codes.extend(if is_swapped { left } else { right });
            test.codes = start..codes.len();
        }
        test.missing_goes_left = split.right[missing] == is_swapped;
        let shares = branch_shares(&split, &context.shares[column], |_| true);
        Self { split, bit, test, is_swapped, shares }
    }
}

/// Sums `shares` over the bins that go left and over those that go right, skipping bins for which `reaches` is false.
/// The two sums are not renormalised.
fn branch_shares(split: &Split, shares: &[f64], reaches: impl Fn(usize) -> bool) -> [f64; 2] {
    let mut sides = [0.0; 2];
    for (bin, (share, right)) in shares.iter().zip(&split.right).enumerate() {
        if reaches(bin) {
            sides[usize::from(*right)] += share;
        }
    }
    sides
}

struct Builder<'a> {
    context: &'a Context<'a>,
    leaves: &'a [f32],
    nodes: Vec<Node>,
}

impl Builder<'_> {
    /// Builds the subtree of `node`. The first `depth` levels lie above it, and the bits of `leaf` record the branches
    /// taken there.
    fn expand(&mut self, node: usize, levels: &[&Level], depth: usize, leaf: usize) {
        let (above, below) = levels.split_at(depth);
        let Some((Level { split, bit, test, is_swapped, shares }, rest)) = below.split_first()
        else {
            self.nodes[node].leaf = leaf;
            return;
        };
        // Earlier splits on the same column make some of its bins unreachable at this node.
        let earlier: Vec<_> =
            above.iter().filter(|level| level.split.column == split.column).collect();
        let reaches = |bin: usize| {
            earlier.iter().all(|level| level.split.right[bin] == (leaf & level.bit != 0))
        };
        let shares = if earlier.is_empty() {
            *shares
        } else {
            branch_shares(split, &self.context.shares[split.column], reaches)
        };
        if shares.contains(&0.0) {
            let leaf = if shares[0] == 0.0 { leaf | bit } else { leaf };
            return self.expand(node, levels, depth + 1, leaf);
        }
        if self.are_equal(leaf, leaf | bit, rest) {
            // Both subtrees are identical, so drop this level. It no longer restricts which records reach the nodes
            // below.
            let remaining_levels = [above, rest].concat();
            return self.expand(node, &remaining_levels, depth, leaf);
        }
        self.nodes[node].test = test.clone();
        let (left, cover) = (self.nodes.len(), self.nodes[node].cover);
        self.nodes[node].left = Some(left);
        let sides = [*is_swapped, !is_swapped];
        for side in sides {
            let cover = cover * shares[usize::from(side)] / (shares[0] + shares[1]);
            self.nodes.push(Node { parent: node, cover, ..Node::default() });
        }
        for (child, side) in (left..).zip(sides) {
            self.expand(child, levels, depth + 1, if side { leaf | bit } else { leaf });
        }
    }

    /// Whether two subtrees, both split by `levels`, have the same leaf values. `first` and `second` are the subtrees'
    /// lowest leaf indices.
    fn are_equal(&self, first: usize, second: usize, levels: &[&Level]) -> bool {
        let values = |leaf: usize| self.leaves.chunks_exact(self.context.outputs).nth(leaf);
        match levels.split_first() {
            None => values(first) == values(second),
            Some((Level { bit, .. }, rest)) => {
                self.are_equal(first, second, rest)
                    && self.are_equal(first | bit, second | bit, rest)
            }
        }
    }
}

impl Structure {
    fn new(nodes: &[Node], categories: Vec<usize>, columns: usize) -> Self {
        let tree_param = serde_json::json!({
            "num_deleted": "0",
            "num_feature": columns.to_string(),
            "num_nodes": nodes.len().to_string(),
            "size_leaf_vector": "1",
        });
        let mut structure = Self { categories, tree_param, ..Self::default() };
        for (index, node) in nodes.iter().enumerate() {
            if !node.test.codes.is_empty() {
                structure.categories_nodes.push(index);
                structure.categories_segments.push(node.test.codes.start);
                structure.categories_sizes.push(node.test.codes.len());
            }
            structure.default_left.push(node.test.missing_goes_left.into());
            structure.left_children.push(node.left.map_or(-1, |left| left as i64));
            structure.right_children.push(node.left.map_or(-1, |left| left as i64 + 1));
            structure.parents.push(node.parent);
            structure.split_indices.push(node.test.column);
            structure.split_type.push((!node.test.codes.is_empty()).into());
            structure.sum_hessian.push((node.cover as f32).max(MIN_COVER));
        }
        structure
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec};

    use super::super::column::Inputs;
    use super::*;

    /// Covers, gains and means of a tree over one categorical column. Its values "a", "b" and "c" have the shares 0.5,
    /// 0.2 and 0.2, and missing values have 0.1. `sides` gives, for each level, which of these four go right.
    fn expanded(sides: &[[bool; 4]], leaves: &[f32]) -> [Vec<f32>; 3] {
        let values = ["a", "b", "c"].map(str::to_owned).to_vec();
        let features = vec![FeatureSpec::Category { column: "k".into(), values }];
        let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), features);
        let columns = &Column::all(&data, Inputs::AsInTable);
        let (categories, shares) = (&Categories::new(columns), &[vec![0.5, 0.2, 0.2, 0.1]]);
        let splits = sides.iter().map(|right| Split { column: 0, right: right.to_vec() });
        let context = Context { columns, categories, shares, outputs: 1 };
        let tree = Tree::new(splits.collect(), leaves, &context);
        let output = tree.with_values(0, |leaf| leaves[leaf]);
        [output.structure.sum_hessian.clone(), output.loss_changes, output.base_weights]
    }

    #[test]
    fn covers_are_shares_and_gains_sum_to_the_variance() {
        // The third leaf cannot be reached: "a" goes right at both levels.
        let sides = [[true, false, false, false], [true, true, false, false]];
        let [covers, gains, means] = expanded(&sides, &[0.0, 5.0, 99.0, 4.0]);
        // The second level stores its shorter category list, "c", so "c" and missing values form XGBoost's right
        // child.
        assert_eq!(covers, [1.0, 0.5, 0.5, 0.2, 0.3]);
        assert_eq!((means[0], gains), (3.0, vec![1.0, 3.0, 0.0, 0.0, 0.0]));
    }

    #[test]
    fn a_split_that_changes_nothing_is_left_out() {
        let sides = [[true, false, false, false], [true, true, false, false]];
        let [covers, _, means] = expanded(&sides, &[1.0, 2.0, 1.0, 2.0]);
        assert_eq!((covers, &means[1..]), (vec![1.0, 0.7, 0.3], &[2.0, 1.0][..]));
    }
}
