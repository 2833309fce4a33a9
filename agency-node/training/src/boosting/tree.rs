//! A single regression tree, grown from per-record gradients.
//!
//! A record's side of a split is unpredictable, so the loops over records compute with it instead of branching on it.

use std::hint::select_unpredictable;

use super::columns::{Bins, Column};
use super::split::{LAMBDA, Split, Sums, add, find_best_split, find_total};

/// Maximum tree depth.
const MAX_DEPTH: usize = 5;
/// Number of leaves of a complete tree.
const LEAVES: usize = 1 << MAX_DEPTH;
/// Number of the root. The children of node `n` are `2 n` and `2 n + 1`, so leaf `i` is node `LEAVES + i`.
const ROOT: usize = 1;
/// Number of records that descend a tree, or enter a histogram, together. The processor overlaps their memory accesses.
const GROUP: usize = 8;
/// A bin's sum of second derivatives below this value is treated as rounding error.
const CURVATURE_TOLERANCE: f64 = 1e-7;

/// The inputs for growing a tree.
#[derive(Debug, Clone, Copy)]
pub(super) struct TreeBuilder<'a> {
    pub(super) columns: &'a [Column],
    pub(super) bins: &'a Bins,
    /// First and second derivative of each record's loss.
    pub(super) gradients: &'a [[f32; 2]],
    /// Learning rate, which scales the leaf values.
    pub(super) learning_rate: f64,
}

/// A complete binary tree. Below a node without a split, all leaves have the same value, and the nodes repeat the root's split.
#[derive(Debug)]
pub(super) struct Tree {
    /// Each inner node's column, and where its split starts in `goes_second`.
    splits: [(u32, u32); LEAVES],
    /// For each bin of each split, whether it goes to the second child.
    goes_second: Vec<bool>,
    leaves: [f32; LEAVES],
}

impl Tree {
    /// Grows a tree on `records`, and reorders them.
    pub(super) fn grow(builder: TreeBuilder<'_>, records: &mut [u32]) -> Self {
        let mut tree =
            Self { splits: [(0, 0); LEAVES], goes_second: Vec::new(), leaves: [0.0; LEAVES] };
        builder.grow_node(&mut tree, ROOT, records, builder.histogram(records, builder.columns));
        tree.goes_second.shrink_to_fit();
        tree
    }

    /// Adds the tree's prediction for each record to `scores[record * outputs + output]`.
    pub(super) fn add_to_scores(
        &self,
        bins: &Bins,
        scores: &mut [f32],
        (output, outputs): (usize, usize),
    ) {
        let levels = if self.goes_second.is_empty() { 0 } else { MAX_DEPTH };
        for (group, scores) in scores.chunks_mut(GROUP * outputs).enumerate() {
            // A short group repeats its last record.
            let last = scores.len() / outputs - 1;
            let rows: [&[u16]; GROUP] =
                std::array::from_fn(|at| bins.row(group * GROUP + at.min(last)));
            let mut nodes = [ROOT; GROUP];
            for _ in 0..levels {
                for (node, row) in nodes.iter_mut().zip(&rows) {
                    let (column, start) = self.splits[*node % LEAVES];
                    let bin = usize::from(row[column as usize]);
                    *node = 2 * *node + usize::from(self.goes_second[start as usize + bin]);
                }
            }
            for (at, node) in nodes.iter().enumerate().take(last + 1) {
                scores[at * outputs + output] += self.leaves[node % LEAVES];
            }
        }
    }

    /// Makes `node` and its descendants predict `value`.
    fn set_leaf(&mut self, node: usize, value: f32) {
        if node >= LEAVES {
            self.leaves[node - LEAVES] = value;
        } else {
            self.splits[node] = self.splits[ROOT];
            self.set_leaf(2 * node, value);
            self.set_leaf(2 * node + 1, value);
        }
    }
}

impl TreeBuilder<'_> {
    /// Grows the subtree at `node`. `sums` is the gradient histogram of `records`.
    fn grow_node(self, tree: &mut Tree, node: usize, records: &mut [u32], mut sums: Vec<Sums>) {
        let split = if node < LEAVES { find_best_split(self.columns, &sums) } else { None };
        let Some(split) = split else {
            let [gradient, curvature] = find_total(self.columns, &sums);
            tree.set_leaf(node, (-self.learning_rate * gradient / (curvature + LAMBDA)) as f32);
            return;
        };
        tree.splits[node] = (split.column as u32, tree.goes_second.len() as u32);
        tree.goes_second.extend(&split.goes_second);
        let (first_rows, second_rows) = self.partition(records, &split);
        // A leaf needs only its totals, which any one column gives.
        let columns = if 2 * node < LEAVES { self.columns } else { &self.columns[..1] };
        // The larger child's histogram is the parent's minus the smaller child's.
        let first_is_smaller = first_rows.len() < second_rows.len();
        let smaller =
            self.histogram(if first_is_smaller { first_rows } else { second_rows }, columns);
        for (sum, subtracted) in sums.iter_mut().zip(&smaller) {
            let rest = [sum[0] - subtracted[0], sum[1] - subtracted[1]];
            *sum = select_unpredictable(rest[1] >= CURVATURE_TOLERANCE, rest, [0.0; 2]);
        }
        let (first_sums, second_sums) =
            if first_is_smaller { (smaller, sums) } else { (sums, smaller) };
        self.grow_node(tree, 2 * node, first_rows, first_sums);
        self.grow_node(tree, 2 * node + 1, second_rows, second_sums);
    }

    /// Reorders `records`, and returns those of the first and of the second child.
    fn partition<'r>(
        self,
        records: &'r mut [u32],
        split: &Split,
    ) -> (&'r mut [u32], &'r mut [u32]) {
        // Both children keep the records in ascending order, so that the processor can prefetch their rows.
        let (mut second, mut first_count) = (vec![0; records.len()], 0);
        for at in 0..records.len() {
            let record = records[at];
            (records[first_count], second[at - first_count]) = (record, record);
            let bin = self.bins.cell(record as usize, split.column);
            first_count += usize::from(!split.goes_second[usize::from(bin)]);
        }
        let second_count = records.len() - first_count;
        records[first_count..].copy_from_slice(&second[..second_count]);
        records.split_at_mut(first_count)
    }

    /// Returns the gradient histogram of `records` over the bins of `columns`, which are the table's first columns.
    fn histogram(self, records: &[u32], columns: &[Column]) -> Vec<Sums> {
        let mut sums = vec![[0.0; 2]; columns.last().map_or(0, |column| column.bins.end)];
        let (groups, rest) = records.as_chunks::<GROUP>();
        groups.iter().for_each(|group| self.add_records(group, columns, &mut sums));
        rest.iter().for_each(|record| self.add_records(&[*record], columns, &mut sums));
        sums
    }

    fn add_records<const COUNT: usize>(
        self,
        records: &[u32; COUNT],
        columns: &[Column],
        sums: &mut [Sums],
    ) {
        let (mut rows, mut gradients) = ([&[][..]; COUNT], [[0.0; 2]; COUNT]);
        for (at, record) in records.iter().enumerate() {
            let [gradient, curvature] = self.gradients[*record as usize];
            gradients[at] = [f64::from(gradient), f64::from(curvature)];
            rows[at] = &self.bins.row(*record as usize)[..columns.len()];
        }
        for (index, column) in columns.iter().enumerate() {
            let sums = &mut sums[column.bins.start..column.bins.end];
            for at in 0..COUNT {
                let sum = &mut sums[usize::from(rows[at][index])];
                *sum = add(*sum, &gradients[at]);
            }
        }
    }
}
