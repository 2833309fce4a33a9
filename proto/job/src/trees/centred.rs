//! The training vector of tree method `centred`: each record's gradient times the centred split indicators (features)
//! of its leaves.
//!
//! Each tree level has one split, whose feature is `2 (right - share)`. `right` is 1 if the record takes the right
//! branch and 0 otherwise, and `share` is the estimated fraction of records that take the right branch. Each pair of
//! levels has a further feature, the product of the two levels' features. Without centring, the sum of an unbalanced
//! split would mostly repeat the mean gradient and use up the clip norm; here one intercept per output carries the
//! mean. Features are scaled so that a record's features from all candidate trees and the intercept together have an
//! expected squared norm of 1.
//!
//! The sum is indexed as `[tree][feature][output]`, followed by the intercepts `[output]`. Only `+ - * / sqrt` on f64
//! are used, in a fixed order, so all parties compute bit-identical results.

use crate::family::trees::LeafContrast;
use crate::family::trees::forest::{Forest, Split};

/// The intercept feature's share of the expected squared norm of all features.
const INTERCEPT_SHARE: f64 = 0.03;

/// Factor that shrinks the noisy estimate of each split's right-branch fraction towards one half. The fraction then
/// lies in `[0.05, 0.95]`, so an unscaled split feature is at most 1.9 in magnitude.
const SHARE_SHRINKAGE: f64 = 0.9;

/// The features of the next round's candidate trees.
#[derive(Debug, Clone)]
pub struct CentredContrasts {
    /// The splits of each tree.
    pub splits: Vec<Vec<Split>>,
    /// Feature values, indexed as `[tree][leaf][feature]`.
    features: Vec<f64>,
    leaves: usize,
    /// Number of features per leaf.
    per_leaf: usize,
}

impl CentredContrasts {
    /// The features of a forest's candidate trees.
    #[must_use]
    pub fn new(forest: &Forest<'_>) -> Self {
        let shape = forest.shape();
        let (contrasts, leaves) = (LeafContrast::for_depth(shape.depth()), shape.leaves());
        let splits: Vec<_> =
            (0..shape.candidate_count()).map(|tree| forest.candidate(tree)).collect();
        let mut features = Vec::with_capacity(splits.len() * leaves * contrasts.len());
        let mut expected_squared_norm = 0.0;
        let weight =
            |c: &LeafContrast| if c.level().is_some() { 1.0 } else { forest.pair_weight() };
        for tree in &splits {
            // The fractions are indexed by bit position in the leaf index, where the root has the highest bit.
            let shares: Vec<f64> = tree.iter().rev().map(|s| right_share(forest, s)).collect();
            for contrast in &contrasts {
                let variances = contrast.bits().map(|bit| 4.0 * shares[bit] * (1.0 - shares[bit]));
                expected_squared_norm +=
                    weight(contrast) * weight(contrast) * variances.product::<f64>();
            }
            for leaf in 0..leaves {
                let level = |bit: usize| 2.0 * ((leaf >> bit & 1) as f64 - shares[bit]);
                let feature = |c: &LeafContrast| weight(c) * c.bits().map(level).product::<f64>();
                features.extend(contrasts.iter().map(feature));
            }
        }
        let scale = ((1.0 - INTERCEPT_SHARE) / expected_squared_norm).sqrt();
        features.iter_mut().for_each(|feature| *feature *= scale);
        Self { splits, features, leaves, per_leaf: contrasts.len() }
    }

    /// Returns the constant intercept feature, which is the same for every record.
    #[must_use]
    pub fn intercept() -> f64 {
        INTERCEPT_SHARE.sqrt()
    }

    /// The features of one leaf.
    #[must_use]
    pub fn features(&self, tree: usize, leaf: usize) -> &[f64] {
        &self.features[(tree * self.leaves + leaf) * self.per_leaf..][..self.per_leaf]
    }

    /// Turns sums of gradients `[tree][leaf][output]` into a training vector, which is indexed as the module's
    /// documentation describes.
    #[must_use]
    pub fn project(&self, by_leaf: &[f64], outputs: usize) -> Vec<f64> {
        let per_tree = self.per_leaf * outputs;
        let mut sums = vec![0.0; self.splits.len() * per_tree + outputs];
        let (trees, intercepts) = sums.split_at_mut(self.splits.len() * per_tree);
        for (index, gradients) in by_leaf.chunks_exact(outputs).enumerate() {
            let (tree, leaf) = (index / self.leaves, index % self.leaves);
            let add = |sums: &mut [f64], feature: f64| {
                sums.iter_mut().zip(gradients).for_each(|(sum, g)| *sum += feature * g);
            };
            let tree_sums = trees[tree * per_tree..].chunks_exact_mut(outputs);
            tree_sums
                .zip(self.features(tree, leaf))
                .for_each(|(sums, feature)| add(sums, *feature));
            // Every record is in exactly one leaf of the first tree.
            if tree == 0 {
                add(intercepts, Self::intercept());
            }
        }
        sums
    }

    /// Applies the transpose of [`Self::project`] for one tree, mapping the round's sum to leaf values
    /// `[leaf][output]`.
    pub(super) fn leaf_values(&self, tree: usize, sums: &[f64], outputs: usize) -> Vec<f64> {
        let (tree_sums, intercept_offset) =
            (&sums[tree * self.per_leaf * outputs..], sums.len() - outputs);
        let value = |index: usize| {
            let (leaf, output) = (index / outputs, index % outputs);
            let parts = self
                .features(tree, leaf)
                .iter()
                .zip(tree_sums.iter().skip(output).step_by(outputs));
            let intercept =
                if tree == 0 { Self::intercept() * sums[intercept_offset + output] } else { 0.0 };
            parts.map(|(feature, sum)| feature * sum).sum::<f64>() + intercept
        };
        (0..self.leaves * outputs).map(value).collect()
    }
}

/// Returns the estimated fraction of records that take a split's right branch. The result is in `[0.05, 0.95]` even if
/// the model's parameters hold invalid bin fractions.
fn right_share(forest: &Forest<'_>, split: &Split) -> f64 {
    let bins = forest.marginal(split.column).iter().zip(&split.right);
    let share: f64 = bins.filter(|(_, right)| **right).map(|(share, _)| f64::from(*share)).sum();
    0.5 + SHARE_SHRINKAGE * (if share.is_nan() { 0.5 } else { share.clamp(0.0, 1.0) } - 0.5)
}
