//! Per-leaf gradient sums for a round's candidate trees, projected to contrasts and clipped per unit.

use std::num::NonZeroUsize;

use tributary_job::family::Trees;
use tributary_job::family::trees::{CentredContrasts, Contrast, Forest, Split, Way};

use super::codes::Selection;
use super::kept::Records;
use super::parallel::{blocks, in_parts};
use crate::chosen::ChosenUnits;
use crate::numerics::clipping::Weighting;
use crate::numerics::target::Target;
use crate::trainer::ClippedSum;

/// The fixed-point representation of 1. A unit adds at most [`MOST`] to a value, so 2^26 units cannot overflow.
pub(super) const STEPS: f64 = (1u64 << 28) as f64;

/// A unit's maximum contribution to one value: 1 for each record that a unit may have.
const MOST: f64 = 256.0;

/// The candidate trees and settings of one round's sum.
pub(super) struct Summing<'a> {
    trees: &'a Trees,
    target: &'a Target,
    weighting: Weighting,
    candidates: Vec<Vec<Split>>,
    projection: Projection,
    leaves: usize,
    /// Number of values that a record adds to its leaf: gradients, plus second derivatives if leaf sums are released
    /// directly.
    told: usize,
}

/// How sums by leaf become the round's sum.
enum Projection {
    /// The leaf sums are used unchanged.
    Leaves,
    Contrasts(Vec<Contrast>),
    Centred {
        contrasts: CentredContrasts,
        /// The squared norm of each leaf's features, `[tree][leaf]`.
        squares: Vec<f64>,
        /// The factor applied to gradients.
        gain: f32,
    },
}

/// A running sum in fixed point.
struct Total {
    /// The sum over one-record units, `[tree][leaf][value]`.
    alone: Vec<i64>,
    /// The sum over multi-record units, already projected.
    several: Vec<i64>,
    non_finite: usize,
    within: usize,
}

/// Labels of records, row major.
pub(super) struct Labels<'a> {
    pub(super) values: &'a [f32],
    pub(super) width: usize,
}

impl<'a> Summing<'a> {
    pub(super) fn new(
        trees: &'a Trees,
        target: &'a Target,
        forest: &Forest<'_>,
        weighting: Weighting,
    ) -> Self {
        let shape = forest.shape();
        let way = trees.way();
        let projection = match way {
            Way::Leaves | Way::Histograms => Projection::Leaves,
            Way::Contrasts => Projection::Contrasts(Contrast::of(shape.depth())),
            Way::Centred => {
                let (contrasts, leaves) = (CentredContrasts::new(forest), shape.leaves());
                let square = |at: usize| {
                    contrasts.features(at / leaves, at % leaves).iter().map(|f| f * f).sum()
                };
                let squares = (0..shape.drawn() * leaves).map(square).collect();
                Projection::Centred {
                    contrasts,
                    squares,
                    gain: 1.0 / forest.gradient_scale() as f32,
                }
            }
        };
        Self {
            trees,
            target,
            weighting,
            candidates: (0..shape.drawn()).map(|number| forest.candidate(number)).collect(),
            projection,
            leaves: shape.leaves(),
            told: shape.outputs() * if way == Way::Leaves { 2 } else { 1 },
        }
    }

    /// Sums the contributions of `units`. `labels` returns the given rows' labels and the number of values per label.
    pub(super) fn sum(
        &self,
        records: &Records,
        units: &ChosenUnits,
        labels: impl Fn(&[u32]) -> (Vec<f32>, usize) + Sync,
        threads: NonZeroUsize,
    ) -> ClippedSum {
        let compute = |range| {
            let mut total = self.nothing();
            for block in blocks(range) {
                // How a unit is added depends on that unit alone.
                let (alone, several): (Vec<&[u32]>, Vec<&[u32]>) =
                    block.map(|unit| units.rows(unit)).partition(|rows| rows.len() == 1);
                let told = |rows: &[u32]| {
                    let (values, width) = labels(rows);
                    self.told(records, rows, &Labels { values: &values, width })
                };
                let rows = alone.concat();
                self.add_records(records, &rows, &told(&rows), &mut total);
                let rows = several.concat();
                let lengths = several.iter().map(|rows| rows.len());
                self.add_units(records, &rows, lengths, &told(&rows), &mut total);
            }
            total
        };
        let mut total = self.nothing();
        in_parts(units.len(), threads, compute).iter().for_each(|part| total.add(part));
        let alone = self.of_leaves(total.alone.iter().map(|steps| *steps as f64 / STEPS).collect());
        let several = total.several.iter().map(|steps| *steps as f64 / STEPS);
        let sum = alone.iter().zip(several).map(|(a, b)| a + b).collect();
        ClippedSum { sum, non_finite: total.non_finite, within: total.within }
    }

    fn nothing(&self) -> Total {
        let alone = vec![0; self.candidates.len() * self.leaves * self.told];
        let several = vec![0; self.trees.sum_len(self.target.outputs())];
        Total { alone, several, non_finite: 0, within: 0 }
    }

    /// Returns the derivatives that each record adds to its leaves. An invalid label or a non-finite model gives NaN.
    fn told(&self, records: &Records, rows: &[u32], labels: &Labels<'_>) -> Vec<f32> {
        let outputs = self.target.outputs();
        let mut told = Vec::with_capacity(rows.len() * self.told);
        for (row, label) in rows.iter().zip(labels.values.chunks_exact(labels.width)) {
            let own = &records.outputs[*row as usize * outputs..(*row as usize + 1) * outputs];
            let start = told.len();
            told.extend_from_slice(own);
            if let Projection::Centred { gain, .. } = self.projection {
                self.target.normalised_gradient(&mut told[start..], label);
                told[start..].iter_mut().for_each(|gradient| *gradient *= gain);
            } else {
                self.target.gradient(&mut told[start..], label);
            }
            if let Projection::Leaves = self.projection {
                let start = told.len();
                told.extend_from_slice(own);
                self.target.curvature(&mut told[start..], label);
            }
        }
        told
    }

    /// Adds records that are units of their own. A record's vector is its gradient times the features of its leaves, so its
    /// norm is the product of their norms.
    fn add_records(&self, records: &Records, rows: &[u32], told: &[f32], total: &mut Total) {
        let selection = Selection::new(rows);
        let leaves_of = |splits: &Vec<Split>| {
            let mut leaves = Vec::new();
            records.codes.leaves(splits, &selection, &mut leaves);
            leaves
        };
        let leaves: Vec<Vec<u16>> = self.candidates.iter().map(leaves_of).collect();
        let mut parts = Vec::with_capacity(told.len());
        for (own, weight) in
            told.chunks_exact(self.told).zip(self.feature_squares(&leaves, rows.len()))
        {
            let squared: f64 = own.iter().map(|v| f64::from(*v) * f64::from(*v)).sum();
            let factor = total.factor(self.weighting, squared * weight);
            parts.extend(own.iter().map(|v| factor.map_or(0, |f| steps(f * f64::from(*v)))));
        }
        for (leaves, sums) in
            leaves.iter().zip(total.alone.chunks_exact_mut(self.leaves * self.told))
        {
            if self.told == 1 {
                leaves.iter().zip(&parts).for_each(|(leaf, own)| sums[usize::from(*leaf)] += own);
                continue;
            }
            for (leaf, own) in leaves.iter().zip(parts.chunks_exact(self.told)) {
                let sums = &mut sums[usize::from(*leaf) * self.told..][..self.told];
                sums.iter_mut().zip(own).for_each(|(sum, v)| *sum = sum.wrapping_add(*v));
            }
        }
    }

    /// Returns the squared norm of each record's leaf features. `leaves` is `[tree][record]`.
    fn feature_squares(&self, leaves: &[Vec<u16>], records: usize) -> Vec<f64> {
        let Projection::Centred { squares, .. } = &self.projection else {
            // The norm is the same for every leaf.
            return vec![self.trees.weight(); records];
        };
        let intercept = CentredContrasts::intercept();
        let mut sums = vec![intercept * intercept; records];
        for (leaves, squares) in leaves.iter().zip(squares.chunks_exact(self.leaves)) {
            sums.iter_mut().zip(leaves).for_each(|(sum, leaf)| *sum += squares[usize::from(*leaf)]);
        }
        sums
    }

    /// Adds units of several records, each clipped as one vector.
    fn add_units(
        &self,
        records: &Records,
        rows: &[u32],
        lengths: impl Iterator<Item = usize>,
        told: &[f32],
        total: &mut Total,
    ) {
        let (mut start, mut leaves) = (0, Vec::new());
        for length in lengths {
            let range = start..start + length;
            start += length;
            let selection = Selection::new(&rows[range.clone()]);
            let mut own = vec![0.0; total.alone.len()];
            let sums = own.chunks_exact_mut(self.leaves * self.told);
            for (splits, sums) in self.candidates.iter().zip(sums) {
                records.codes.leaves(splits, &selection, &mut leaves);
                let told = told[range.start * self.told..].chunks_exact(self.told);
                for (leaf, own) in leaves.iter().zip(told) {
                    let sums = &mut sums[usize::from(*leaf) * self.told..];
                    sums.iter_mut().zip(own).for_each(|(sum, v)| *sum += f64::from(*v));
                }
            }
            let own = self.of_leaves(own);
            let squared = own.iter().map(|v| v * v).sum();
            if let Some(factor) = total.factor(self.weighting, squared) {
                total.several.iter_mut().zip(own).for_each(|(sum, v)| *sum += steps(factor * v));
            }
        }
    }

    /// Projects sums of shape `[tree][leaf][value]` to the round's vector.
    fn of_leaves(&self, sums: Vec<f64>) -> Vec<f64> {
        let contrasts = match &self.projection {
            Projection::Leaves => return sums,
            Projection::Centred { contrasts, .. } => return contrasts.project(&sums, self.told),
            Projection::Contrasts(contrasts) => contrasts,
        };
        let mut out = Vec::with_capacity(self.candidates.len() * contrasts.len() * self.told);
        for tree in sums.chunks_exact(self.leaves * self.told) {
            for contrast in contrasts {
                for number in 0..self.told {
                    let leaves = tree.iter().skip(number).step_by(self.told).enumerate();
                    let sum: f64 = leaves.map(|(leaf, v)| contrast.sign(leaf) * v).sum();
                    out.push(contrast.weight * sum);
                }
            }
        }
        out
    }
}

impl Total {
    /// Returns a unit's clip factor, or `None` if it is not finite, and updates the counters.
    fn factor(&mut self, weighting: Weighting, squared: f64) -> Option<f64> {
        let factor = weighting.factor(squared);
        self.non_finite += usize::from(factor.is_none());
        self.within += usize::from(factor == Some(1.0));
        factor
    }

    fn add(&mut self, other: &Self) {
        for (sums, more) in [(&mut self.alone, &other.alone), (&mut self.several, &other.several)] {
            sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
        }
        self.non_finite += other.non_finite;
        self.within += other.within;
    }
}

/// Converts a value to fixed point. Rounding towards zero ensures that no contribution grows.
pub(super) fn steps(value: f64) -> i64 {
    (value.clamp(-MOST, MOST) * STEPS) as i64
}
