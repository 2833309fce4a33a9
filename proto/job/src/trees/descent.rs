//! The noisy step of tree method `random`: gradient descent on the contrasts (signed sums of gradients over the leaves)
//! of all candidate trees. It also updates each feature's count of evaluated splits and their total gain.
//!
//! Only `+ - * / sqrt` on f64 are used, in a fixed order, so all parties compute bit-identical results.

use super::grow::{ForestGrower, Step};
use crate::family::trees::LeafContrast;
use crate::family::trees::forest::{FEATURE_STATS_LEN, MOMENTUM};

/// The two constants of `min(0.4 S, S^2 / 1000)`, which limits the total step length over all rounds at the
/// signal-to-noise ratio S. They were tuned on eighteen public tables of 3,000 to 260,000 records.
const TOTAL_STEP: (f64, f64) = (0.4, 1000.0);

/// Maximum step size of gradient descent in one round. The curvature is at most 1, so descent with a momentum of 0.8 is
/// stable for steps up to `2 (1 + 0.8) / (1 - 0.8) = 18`.
const MAX_STEP: f64 = 15.0;

impl ForestGrower {
    /// Takes one gradient step on all contrasts and returns each candidate's index and leaf values. `sums` is indexed
    /// as `[tree][contrast][output]`.
    pub(super) fn step_contrasts(
        &self,
        sums: &[f64],
        total_curvature: f64,
        step: &Step,
    ) -> Vec<(usize, Vec<f32>)> {
        let contrasts = LeafContrast::for_depth(self.shape.depth());
        let (outputs, leaves) = (self.shape.outputs(), self.shape.leaves());
        let squared_norm_factor = self.trees.squared_norm_factor();
        let rounds = f64::from(self.rounds.max(1));
        // The upper bound on the squared norm of a record's gradient.
        let max_squared_gradient = if outputs > 1 { 2.0 } else { 1.0 };
        let mut total_step = MAX_STEP * rounds / max_squared_gradient;
        if step.noise > 0.0 {
            let signal_to_noise = (squared_norm_factor * max_squared_gradient * rounds).sqrt()
                / step.noise
                * total_curvature;
            total_step = total_step
                .min(TOTAL_STEP.0 * signal_to_noise)
                .min(signal_to_noise * signal_to_noise / TOTAL_STEP.1);
        }
        let momentum = f64::from(MOMENTUM);
        let rate = f64::from(step.learning_rate) * (1.0 - momentum) * total_step
            / (rounds * total_curvature * squared_norm_factor);
        let tree = |sums: &[f64]| {
            let mut values = Vec::with_capacity(leaves * outputs);
            for leaf in 0..leaves {
                for output in 0..outputs {
                    let parts = contrasts.iter().zip(sums.chunks_exact(outputs));
                    let part = |(contrast, sums): (&LeafContrast, &[f64])| {
                        contrast.weight * contrast.sign(leaf) * sums[output]
                    };
                    values.push((-rate * parts.map(part).sum::<f64>()) as f32);
                }
            }
            values
        };
        sums.chunks_exact(contrasts.len() * outputs).map(tree).enumerate().collect()
    }

    /// Adds the gain of each candidate split to the statistics of the split's column. The gain is
    /// `sum^2 / noise^2 - 1`, averaged over the outputs, where `sum` is the single-level contrast at the split's level.
    pub(super) fn record_gains(&self, parameters: &mut [f32], sums: &[f64], noise: f64) {
        if noise <= 0.0 {
            return;
        }
        let (depth, outputs) = (self.shape.depth(), self.shape.outputs());
        let contrasts = LeafContrast::for_depth(depth);
        let trees = sums.chunks_exact(contrasts.len() * outputs).take(self.shape.candidate_count());
        for (candidate_index, tree) in trees.enumerate() {
            for (contrast, sums) in contrasts.iter().zip(tree.chunks_exact(outputs)) {
                let Some(level) = contrast.level() else { continue };
                // A stored split has three values, of which the first is its column. `level` counts upwards from the
                // tree's deepest level.
                let split = self.shape.candidate(candidate_index).start + 3 * (depth - 1 - level);
                let offset = self.shape.feature_stats().start
                    + FEATURE_STATS_LEN * parameters[split] as usize;
                let summed_gain: f64 =
                    sums.iter().map(|sum| sum * sum / (noise * noise) - 1.0).sum();
                // A feature's two statistics are the number of its evaluated splits and their total gain.
                parameters[offset] += 1.0;
                parameters[offset + 1] += (summed_gain / outputs as f64) as f32;
            }
        }
    }
}
