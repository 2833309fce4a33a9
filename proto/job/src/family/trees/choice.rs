//! The noiseless step of method `random`: keeps the candidate trees with the highest gain, with Newton leaf values.
//!
//! Only `+ - * /` on f64 in a fixed order, so that every party has the same bits.

use super::grow::{Growth, Step};

/// Settings by table size: upper limit of the total curvature, tree depth, combined learning rate of a round's trees,
/// and L2 penalty.
const LEAVES: [(f64, usize, f64, f64); 3] =
    [(5000.0, 4, 0.1, 20.0), (20_000.0, 5, 0.24, 20.0), (f64::INFINITY, 6, 0.4, 5.0)];

/// Maximum leaf value before the learning rate is applied.
const MOST: f64 = 2.0;

impl Growth {
    /// Returns the candidates with the highest gain and their Newton leaf values. The sum is
    /// `[tree][leaf][gradients, second derivatives]`. For small tables the deepest levels are merged.
    pub(super) fn best(
        &self,
        sums: &[f64],
        information: f64,
        step: &Step,
    ) -> Vec<(usize, Vec<f32>)> {
        let usual = LEAVES.iter().find(|(below, ..)| information < *below);
        let (_, levels, rate, prior) = usual.copied().unwrap_or(LEAVES[LEAVES.len() - 1]);
        let rate = rate * f64::from(step.learning_rate) / self.shape.each().max(1) as f64;
        let (outputs, leaves) = (self.shape.outputs(), self.shape.leaves());
        let together = 1 << self.shape.depth().saturating_sub(levels);
        let tree = |sums: &[f64]| {
            let (mut gain, mut values) = (0.0, Vec::with_capacity(leaves * outputs));
            for group in sums.chunks(together * 2 * outputs) {
                let total =
                    |at: usize| group.chunks_exact(2 * outputs).map(|leaf| leaf[at]).sum::<f64>();
                let mut own = Vec::with_capacity(outputs);
                for output in 0..outputs {
                    let (gradient, curvature) = (total(output), total(outputs + output));
                    let under = curvature.max(0.0) + prior;
                    gain += gradient * gradient / under;
                    own.push((-rate * (gradient / under).clamp(-MOST, MOST)) as f32);
                }
                (0..together).for_each(|_| values.extend_from_slice(&own));
            }
            (gain, values)
        };
        let length = leaves * 2 * outputs;
        let mut trees: Vec<_> = sums.chunks_exact(length).map(tree).enumerate().collect();
        trees.sort_by(|(_, (a, _)), (_, (b, _))| b.total_cmp(a));
        trees.truncate(self.shape.each());
        trees.into_iter().map(|(number, (_, values))| (number, values)).collect()
    }
}
