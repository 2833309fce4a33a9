//! The boosting step of the tree method `random` when `candidates > trees_per_round`, which is meant for jobs without
//! noise: keeps the candidate trees with the highest gain, with Newton leaf values.
//!
//! Only `+ - * /` on f64 are used, in a fixed order, so all parties compute bit-identical results.

use super::grow::{ForestGrower, Step};

/// Settings by table size, which is measured by the total curvature (records times the mean second derivative of the
/// loss). Each entry has: the total curvature below which it applies, tree depth, combined learning rate of a round's
/// trees, and L2 penalty.
const SETTINGS_BY_SIZE: [(f64, usize, f64, f64); 3] =
    [(5000.0, 4, 0.1, 20.0), (20_000.0, 5, 0.24, 20.0), (f64::INFINITY, 6, 0.4, 5.0)];

/// Maximum absolute leaf value before the learning rate is applied.
const MAX_LEAF_VALUE: f64 = 2.0;

impl ForestGrower {
    /// Returns the indices of the candidates with the highest gain and their Newton leaf values. `sums` has the layout
    /// `[tree][leaf][gradients, second derivatives]`. If the trees are deeper than the depth in `SETTINGS_BY_SIZE`, all
    /// leaves below the same tree node at that depth share the same values.
    pub(super) fn select_best_trees(
        &self,
        sums: &[f64],
        total_curvature: f64,
        step: &Step,
    ) -> Vec<(usize, Vec<f32>)> {
        let settings = SETTINGS_BY_SIZE.iter().find(|(limit, ..)| total_curvature < *limit);
        let (_, levels, rate, l2_penalty) =
            settings.copied().unwrap_or(SETTINGS_BY_SIZE[SETTINGS_BY_SIZE.len() - 1]);
        let rate =
            rate * f64::from(step.learning_rate) / self.shape.trees_per_round().max(1) as f64;
        let (outputs, leaves) = (self.shape.outputs(), self.shape.leaves());
        let leaves_per_group = 1 << self.shape.depth().saturating_sub(levels);
        let fit_tree = |sums: &[f64]| {
            let (mut gain, mut values) = (0.0, Vec::with_capacity(leaves * outputs));
            for group in sums.chunks(leaves_per_group * 2 * outputs) {
                let total = |index: usize| {
                    group.chunks_exact(2 * outputs).map(|leaf| leaf[index]).sum::<f64>()
                };
                let mut leaf_values = Vec::with_capacity(outputs);
                for output in 0..outputs {
                    let (gradient, curvature) = (total(output), total(outputs + output));
                    let denominator = curvature.max(0.0) + l2_penalty;
                    gain += gradient * gradient / denominator;
                    leaf_values.push(
                        (-rate * (gradient / denominator).clamp(-MAX_LEAF_VALUE, MAX_LEAF_VALUE))
                            as f32,
                    );
                }
                (0..leaves_per_group).for_each(|_| values.extend_from_slice(&leaf_values));
            }
            (gain, values)
        };
        let length = leaves * 2 * outputs;
        let mut trees: Vec<_> = sums.chunks_exact(length).map(fit_tree).enumerate().collect();
        trees.sort_by(|(_, (a, _)), (_, (b, _))| b.total_cmp(a));
        trees.truncate(self.shape.trees_per_round());
        trees.into_iter().map(|(number, (_, values))| (number, values)).collect()
    }
}
