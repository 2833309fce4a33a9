//! Predictions of a forest for a sample of rows in which one column is replaced, for permutation importance and partial
//! dependence.
//!
//! Trees are oblivious (they have one split per level), so each bit of a leaf index depends on one column. Replacing a
//! row's value in a column with another row's value therefore amounts to copying that column's bits from the other
//! row's leaf index. Trees that do not split on the column are skipped.

use tributary_data::Dataset;
use tributary_job::family::Trees;
use tributary_job::family::trees::Forest;
use tributary_job::spec::DataSpec;

use super::binned::{BinnedTable, Selection};
use super::{TreesTrainer, forest};
use crate::trainer::TrainerError;

/// A forest with the leaf of every sampled row in every tree.
#[derive(Debug)]
pub struct ForestProbe<'a> {
    trainer: TreesTrainer,
    forest: Forest<'a>,
    trees: Vec<ProbedTree<'a>>,
    /// For each column, the trees that split on it, each with the bits of the leaf index that the column decides.
    trees_by_column: Vec<Vec<(usize, u16)>>,
    /// Raw outputs of the unchanged rows, `[rows, outputs]`.
    outputs: Vec<f64>,
}

#[derive(Debug)]
struct ProbedTree<'a> {
    /// Leaf values, `[leaves, outputs]`.
    values: &'a [f32],
    weight: f64,
    /// Leaf index of each row.
    leaves: Vec<u16>,
}

impl<'a> ForestProbe<'a> {
    /// Computes the leaf of each given row of a table in every tree.
    ///
    /// # Errors
    /// The length of `parameters` does not match `spec`.
    pub fn new(
        (spec, data): (&'a Trees, &DataSpec),
        parameters: &'a [f32],
        table: &Dataset,
        rows: &[u32],
    ) -> Result<Self, TrainerError> {
        let trainer = TreesTrainer::new(spec, data);
        let (forest, width) = (forest(spec, trainer.outputs, parameters)?, trainer.outputs);
        let (binned_table, selection) =
            (BinnedTable::from_table(spec, table), Selection::new(rows));
        let intercepts: Vec<f64> = forest.intercepts().iter().copied().map(f64::from).collect();
        let mut outputs = intercepts.repeat(rows.len());
        let mut trees_by_column = vec![Vec::new(); spec.columns.len()];
        let mut trees = Vec::with_capacity(forest.tree_count());
        for tree_index in 0..forest.tree_count() {
            let (splits, values) = forest.tree(tree_index);
            // The root's split determines the highest bit of the leaf index.
            for (bit, split) in splits.iter().rev().enumerate() {
                let splitting_trees: &mut Vec<(usize, u16)> = &mut trees_by_column[split.column];
                match splitting_trees.last_mut() {
                    Some((tree, mask)) if *tree == tree_index => *mask |= 1 << bit,
                    _ => splitting_trees.push((tree_index, 1 << bit)),
                }
            }
            let (weight, mut leaves) = (f64::from(forest.weight(tree_index)), Vec::new());
            binned_table.leaves(&splits, &selection, &mut leaves);
            for (row, leaf) in outputs.chunks_exact_mut(width).zip(&leaves) {
                let leaf = &values[usize::from(*leaf) * width..];
                row.iter_mut().zip(leaf).for_each(|(sum, v)| *sum += weight * f64::from(*v));
            }
            trees.push(ProbedTree { values, weight, leaves });
        }
        Ok(Self { trainer, forest, trees, trees_by_column, outputs })
    }

    /// Raw outputs of the unchanged rows, `[rows, outputs]`.
    #[must_use]
    pub fn original_outputs(&self) -> Vec<f32> {
        to_f32(&self.outputs)
    }

    /// Returns the raw outputs when row `i` takes its value in `column` from row `sources[i]`. Both indices refer to
    /// the sampled rows, not to the table.
    ///
    /// # Panics
    /// If the column or a source row does not exist.
    #[must_use]
    pub fn permuted_outputs(&self, column: usize, sources: &[usize]) -> Vec<f32> {
        let mut outputs = self.outputs.clone();
        for (tree_index, mask) in &self.trees_by_column[column] {
            let tree = &self.trees[*tree_index];
            let leaf_changes = tree.leaves.iter().zip(sources);
            let leaf_changes = leaf_changes
                .map(|(leaf, source)| (*leaf, leaf & !mask | tree.leaves[*source] & mask));
            tree.move_rows(leaf_changes, &mut outputs, self.trainer.outputs);
        }
        to_f32(&outputs)
    }

    /// Yields, for each source row, the raw outputs when all rows take that row's value in `column`. A tree is
    /// evaluated again only when the next value takes a different branch in it, which for ascending values happens at
    /// most once for each of the tree's splits on `column`.
    ///
    /// # Panics
    /// If the column or a source row does not exist.
    pub fn with_each_value<'s>(
        &'s self,
        column: usize,
        sources: &'s [usize],
    ) -> impl Iterator<Item = Vec<f32>> + 's {
        let (mut outputs, mut previous) = (self.outputs.clone(), None::<usize>);
        sources.iter().map(move |source| {
            for (tree_index, mask) in &self.trees_by_column[column] {
                let tree = &self.trees[*tree_index];
                let bits = tree.leaves[*source] & mask;
                // `leaf & keep_mask | old_bits` is the leaf that `outputs` currently reflects: the row's original leaf
                // for the first source row, and afterwards its leaf with the previous source row's value.
                let (keep_mask, old_bits) = match previous {
                    Some(previous) if tree.leaves[previous] & mask == bits => continue,
                    Some(previous) => (!mask, tree.leaves[previous] & mask),
                    None => (u16::MAX, 0),
                };
                let leaf_changes = tree
                    .leaves
                    .iter()
                    .map(|leaf| (leaf & keep_mask | old_bits, leaf & !mask | bits));
                tree.move_rows(leaf_changes, &mut outputs, self.trainer.outputs);
            }
            previous = Some(*source);
            to_f32(&outputs)
        })
    }

    /// Turns raw outputs into the predictions that [`Trainer::predict`](crate::Trainer::predict) returns.
    #[must_use]
    pub fn predictions(&self, outputs: Vec<f32>) -> Vec<f32> {
        self.trainer.to_predictions(&self.forest, outputs)
    }

    /// The summed negative log-likelihood of raw outputs, in nats; `None` unless the labels are times to an event.
    #[must_use]
    pub fn event_loss(&self, outputs: &[f32], labels: &[f32]) -> Option<f64> {
        let (survival_times, mut total) =
            (self.trainer.survival_times.as_ref()?, Default::default());
        for record in outputs.iter().copied().zip(labels.iter().copied()) {
            survival_times.add_loss(self.forest.baseline(), record, &mut total);
        }
        Some(total.nats)
    }
}

impl ProbedTree<'_> {
    /// Updates the outputs of each row for its move from one leaf to another.
    fn move_rows(
        &self,
        leaf_changes: impl Iterator<Item = (u16, u16)>,
        outputs: &mut [f64],
        width: usize,
    ) {
        let change = |from: f32, to: f32| self.weight * (f64::from(to) - f64::from(from));
        let leaf_changes = leaf_changes.map(|(from, to)| (usize::from(from), usize::from(to)));
        if width == 1 {
            for (output, (from, to)) in outputs.iter_mut().zip(leaf_changes) {
                *output += change(self.values[from], self.values[to]);
            }
            return;
        }
        for (row, (from, to)) in outputs.chunks_exact_mut(width).zip(leaf_changes) {
            if from != to {
                let leaves = self.values[from * width..].iter().zip(&self.values[to * width..]);
                row.iter_mut().zip(leaves).for_each(|(sum, (from, to))| *sum += change(*from, *to));
            }
        }
    }
}

fn to_f32(outputs: &[f64]) -> Vec<f32> {
    outputs.iter().map(|output| *output as f32).collect()
}
