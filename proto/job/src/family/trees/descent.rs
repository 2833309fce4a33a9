//! The noisy step of method `random`: gradient descent on the contrasts of all candidate trees, and the per-feature
//! statistics.
//!
//! Only `+ - * / sqrt` on f64 in a fixed order, so that every party has the same bits.

use super::contrasts::Contrast;
use super::forest::{FOUND, MOMENTUM};
use super::grow::{Growth, Step};

/// Total step length over all rounds as a function of the signal-to-noise ratio S: `0.4 S` for large S, `S^2 / 1000`
/// for small S. Tuned on eighteen public tables of 3,000 to 260,000 records.
const REACH: (f64, f64) = (0.4, 1000.0);

/// Maximum step per round. The curvature is at most 1, and descent with this momentum is stable up to 18.
const FURTHEST: f64 = 15.0;

impl Growth {
    /// Takes one gradient step on all contrasts and returns each candidate's leaf values. The sum is
    /// `[tree][contrast][output]`.
    pub(super) fn all(
        &self,
        sums: &[f64],
        information: f64,
        step: &Step,
    ) -> Vec<(usize, Vec<f32>)> {
        let contrasts = Contrast::of(self.shape.depth());
        let (outputs, leaves) = (self.shape.outputs(), self.shape.leaves());
        let norm = self.trees.weight();
        let rounds = f64::from(self.rounds.max(1));
        // The square of the largest gradient.
        let largest = if outputs > 1 { 2.0 } else { 1.0 };
        let mut reach = FURTHEST * rounds / largest;
        if step.noise > 0.0 {
            let told = (norm * largest * rounds).sqrt() / step.noise * information;
            reach = reach.min(REACH.0 * told).min(told * told / REACH.1);
        }
        let momentum = f64::from(MOMENTUM);
        let rate = f64::from(step.learning_rate) * (1.0 - momentum) * reach
            / (rounds * information * norm);
        let tree = |sums: &[f64]| {
            let mut values = Vec::with_capacity(leaves * outputs);
            for leaf in 0..leaves {
                for output in 0..outputs {
                    let parts = contrasts.iter().zip(sums.chunks_exact(outputs));
                    let part = |(contrast, sums): (&Contrast, &[f64])| {
                        contrast.weight * contrast.sign(leaf) * sums[output]
                    };
                    values.push((-rate * parts.map(part).sum::<f64>()) as f32);
                }
            }
            values
        };
        sums.chunks_exact(contrasts.len() * outputs).map(tree).enumerate().collect()
    }

    /// Records, for each split's column, how far its single-level contrast exceeds the noise.
    pub(super) fn note(&self, parameters: &mut [f32], sums: &[f64], noise: f64) {
        if noise <= 0.0 {
            return;
        }
        let (depth, outputs) = (self.shape.depth(), self.shape.outputs());
        let contrasts = Contrast::of(depth);
        let trees = sums.chunks_exact(contrasts.len() * outputs).take(self.shape.drawn());
        for (number, tree) in trees.enumerate() {
            for (contrast, sums) in contrasts.iter().zip(tree.chunks_exact(outputs)) {
                let Some(level) = contrast.level() else { continue };
                let split = self.shape.candidate(number).start + 3 * (depth - 1 - level);
                let at = self.shape.found().start + FOUND * parameters[split] as usize;
                let found: f64 = sums.iter().map(|sum| sum * sum / (noise * noise) - 1.0).sum();
                parameters[at] += 1.0;
                parameters[at + 1] += (found / outputs as f64) as f32;
            }
        }
    }
}
