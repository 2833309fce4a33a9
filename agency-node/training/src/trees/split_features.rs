//! Derives one indicator feature per split, so that a forest's output is approximately a linear function of these
//! features; see [`Trees::attribution_splits`].

use tributary_job::family::Trees;
use tributary_job::family::trees::{Forest, Split};
use tributary_job::spec::DataSpec;

use super::binned::BinnedTable;
use super::{TreesTrainer, forest};
use crate::batch::Rows;
use crate::built_in::LastLayer;
use crate::trainer::{Trainer as _, TrainerError};

/// Returns each record's prediction, and the branch that the record takes at each of the forest's most recent splits: 1
/// for right, -1 for left.
///
/// # Errors
/// As [`Trainer::predict`](crate::Trainer::predict).
pub(crate) fn last_splits(
    (trees, data): (&Trees, &DataSpec),
    parameters: &[f32],
    features: Rows<'_>,
) -> Result<LastLayer, TrainerError> {
    let probabilities = TreesTrainer::new(trees, data).predict(parameters, features)?;
    let forest = forest(trees, data.output_width(), parameters)?;
    let (splits, width) =
        (recent_splits(&forest, trees.attribution_splits()), trees.attribution_splits());
    let (binned_table, mut inputs) =
        (BinnedTable::from_rows(trees, features), vec![0.0; features.len() * width]);
    for (record, inputs) in inputs.chunks_exact_mut(width.max(1)).enumerate() {
        for (input, split) in inputs.iter_mut().zip(&splits) {
            let (column, right) = (split.column, &split.right);
            let is_right = right.get(binned_table.bin(record as u32, column)) == Some(&true);
            *input = if is_right { 1.0 } else { -1.0 };
        }
    }
    Ok(LastLayer { inputs, width, probabilities })
}

/// Returns up to `count` splits in total, starting with the tree that was added last.
fn recent_splits(forest: &Forest<'_>, count: usize) -> Vec<Split> {
    let trees = (0..forest.tree_count()).rev();
    trees.flat_map(|tree_index| forest.tree(tree_index).0).take(count).collect()
}
