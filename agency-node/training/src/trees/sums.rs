//! Per-leaf gradient sums for a round's candidate trees, projected to contrasts (signed, weighted combinations of a
//! tree's leaves) and clipped per privacy unit.

use std::num::NonZeroUsize;

use tributary_job::family::Trees;
use tributary_job::family::trees::{Forest, LeafContrast, Split, SumKind};
use tributary_job::trees::CentredContrasts;

use super::binned::Selection;
use super::output_cache::CachedRecords;
use super::parallel::{blocks, map_ranges};
use crate::numerics::clipping::Weighting;
use crate::numerics::target::Target;
use crate::selected_units::SelectedUnits;
use crate::trainer::ClippedSum;

/// The fixed-point representation of 1. A privacy unit adds at most [`MAX_CONTRIBUTION`] to a value, so a sum over 2^26
/// units cannot overflow.
pub(super) const FIXED_POINT_SCALE: f64 = (1u64 << 28) as f64;

/// A unit's maximum contribution to one value of the sum. This allows a contribution of 1 from each of a unit's at most
/// 256 records.
const MAX_CONTRIBUTION: f64 = 256.0;

/// The candidate trees and settings of one round's sum.
pub(super) struct LeafSum<'a> {
    trees: &'a Trees,
    target: &'a Target,
    weighting: Weighting,
    candidates: Vec<Vec<Split>>,
    projection: Projection,
    leaves: usize,
    /// Number of values that a record adds to its leaf: gradients, plus second derivatives if leaf sums are released
    /// directly.
    values_per_record: usize,
}

/// The linear map from per-leaf sums to the vector that the round releases.
enum Projection {
    /// The leaf sums are used unchanged.
    Leaves,
    /// Fixed contrasts, which depend only on the trees' depth.
    Contrasts(Vec<LeafContrast>),
    /// Contrasts that are centred on the fraction of records in each branch.
    Centred {
        contrasts: CentredContrasts,
        /// The squared norm of each leaf's features (its coefficients in the contrasts), `[tree][leaf]`.
        squares: Vec<f64>,
        /// The factor applied to gradients, `1 / Forest::gradient_scale`. It is unrelated to the gain of a split.
        gain: f32,
    },
}

/// A running sum in fixed point.
struct FixedPointSum {
    /// The sum over one-record units, `[tree][leaf][value]`.
    single_record: Vec<i64>,
    /// The sum over multi-record units, already projected.
    multi_record: Vec<i64>,
    /// The number of privacy units that were left out because their norm is not finite.
    non_finite: usize,
    /// The number of privacy units whose clip factor was 1.
    unclipped: usize,
}

/// Labels of records, row major.
pub(super) struct Labels<'a> {
    pub(super) values: &'a [f32],
    pub(super) width: usize,
}

impl<'a> LeafSum<'a> {
    pub(super) fn new(
        trees: &'a Trees,
        target: &'a Target,
        forest: &Forest<'_>,
        weighting: Weighting,
    ) -> Self {
        let shape = forest.shape();
        let sum_kind = trees.sum_kind();
        let projection = match sum_kind {
            SumKind::Leaves | SumKind::Histograms => Projection::Leaves,
            SumKind::Contrasts => Projection::Contrasts(LeafContrast::for_depth(shape.depth())),
            SumKind::Centred => {
                let (contrasts, leaves) = (CentredContrasts::new(forest), shape.leaves());
                let square = |at: usize| {
                    contrasts.features(at / leaves, at % leaves).iter().map(|f| f * f).sum()
                };
                let squares = (0..shape.candidate_count() * leaves).map(square).collect();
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
            candidates: (0..shape.candidate_count()).map(|index| forest.candidate(index)).collect(),
            projection,
            leaves: shape.leaves(),
            values_per_record: shape.outputs() * if sum_kind == SumKind::Leaves { 2 } else { 1 },
        }
    }

    /// Sums the contributions of `units`. `labels` returns the given rows' labels and the number of values per label.
    pub(super) fn sum(
        &self,
        records: &CachedRecords,
        units: &SelectedUnits,
        labels: impl Fn(&[u32]) -> (Vec<f32>, usize) + Sync,
        threads: NonZeroUsize,
    ) -> ClippedSum {
        let compute = |range| {
            let mut total = self.zero_total();
            for block in blocks(range) {
                // The code path for a privacy unit depends only on that unit, so other units cannot affect its
                // rounding.
                let (single_record, multi_record): (Vec<&[u32]>, Vec<&[u32]>) =
                    block.map(|unit| units.rows(unit)).partition(|rows| rows.len() == 1);
                let derivatives = |rows: &[u32]| {
                    let (values, width) = labels(rows);
                    self.derivatives(records, rows, &Labels { values: &values, width })
                };
                // `concat` would call `memcpy` for each row.
                let rows = Vec::from_iter(single_record.iter().map(|rows| rows[0]));
                self.add_single_record_units(records, &rows, &derivatives(&rows), &mut total);
                let rows = multi_record.concat();
                let lengths = multi_record.iter().map(|rows| rows.len());
                self.add_multi_record_units(
                    records,
                    &rows,
                    lengths,
                    &derivatives(&rows),
                    &mut total,
                );
            }
            total
        };
        let mut total = self.zero_total();
        map_ranges(units.len(), threads, compute).iter().for_each(|part| total.add(part));
        let single_record = self.project(
            total
                .single_record
                .iter()
                .map(|fixed_point_sum| *fixed_point_sum as f64 / FIXED_POINT_SCALE)
                .collect(),
        );
        let multi_record = total
            .multi_record
            .iter()
            .map(|fixed_point_sum| *fixed_point_sum as f64 / FIXED_POINT_SCALE);
        let sum = single_record.iter().zip(multi_record).map(|(a, b)| a + b).collect();
        ClippedSum { sum, non_finite: total.non_finite, unclipped: total.unclipped, zero: 0 }
    }

    fn zero_total(&self) -> FixedPointSum {
        let single_record = vec![0; self.candidates.len() * self.leaves * self.values_per_record];
        let multi_record = vec![0; self.trees.sum_len(self.target.outputs())];
        FixedPointSum { single_record, multi_record, non_finite: 0, unclipped: 0 }
    }

    /// Returns the derivatives that each record adds to its leaves. An invalid label or a non-finite model gives NaN.
    fn derivatives(&self, records: &CachedRecords, rows: &[u32], labels: &Labels<'_>) -> Vec<f32> {
        let outputs = self.target.outputs();
        let mut derivatives = vec![0.0; rows.len() * self.values_per_record];
        let records_derivatives = derivatives.chunks_exact_mut(self.values_per_record);
        let labels = labels.values.chunks_exact(labels.width);
        for ((row, label), values) in rows.iter().zip(labels).zip(records_derivatives) {
            // The gradient and the curvature both start from the record's outputs.
            let record_outputs = records.outputs[*row as usize * outputs..][..outputs].iter();
            values
                .iter_mut()
                .zip(record_outputs.cycle())
                .for_each(|(value, output)| *value = *output);
            let (gradient, curvature) = values.split_at_mut(outputs);
            match self.projection {
                Projection::Centred { gain, .. } => {
                    self.target.normalised_gradient(gradient, label);
                    gradient.iter_mut().for_each(|gradient| *gradient *= gain);
                }
                Projection::Contrasts(_) => self.target.gradient(gradient, label),
                Projection::Leaves => {
                    self.target.gradient(gradient, label);
                    self.target.curvature(curvature, label);
                }
            }
        }
        derivatives
    }

    /// Adds single-record privacy units. A record's vector is its gradient times its leaves' coefficients in the
    /// contrasts (the leaf features), so the vector's norm is the gradient's norm times the leaf features' norm.
    fn add_single_record_units(
        &self,
        records: &CachedRecords,
        rows: &[u32],
        derivatives: &[f32],
        total: &mut FixedPointSum,
    ) {
        let selection = Selection::new(rows);
        let leaves_of = |splits: &Vec<Split>| {
            let mut leaves = Vec::new();
            records.binned_table.leaves(splits, &selection, &mut leaves);
            leaves
        };
        let leaves: Vec<Vec<u16>> = self.candidates.iter().map(leaves_of).collect();
        let mut clipped = Vec::with_capacity(derivatives.len());
        for (contribution, squared_feature_norm) in derivatives
            .chunks_exact(self.values_per_record)
            .zip(self.squared_feature_norms(&leaves, rows.len()))
        {
            let squared_norm: f64 =
                contribution.iter().map(|v| f64::from(*v) * f64::from(*v)).sum();
            let factor = total.clip_factor(self.weighting, squared_norm * squared_feature_norm);
            clipped.extend(
                contribution
                    .iter()
                    .map(|v| factor.map_or(0, |f| to_fixed_point(f * f64::from(*v)))),
            );
        }
        for (leaves, sums) in leaves
            .iter()
            .zip(total.single_record.chunks_exact_mut(self.leaves * self.values_per_record))
        {
            if self.values_per_record == 1 {
                leaves
                    .iter()
                    .zip(&clipped)
                    .for_each(|(leaf, contribution)| sums[usize::from(*leaf)] += contribution);
                continue;
            }
            for (leaf, contribution) in
                leaves.iter().zip(clipped.chunks_exact(self.values_per_record))
            {
                let sums = &mut sums[usize::from(*leaf) * self.values_per_record..]
                    [..self.values_per_record];
                sums.iter_mut().zip(contribution).for_each(|(sum, v)| *sum = sum.wrapping_add(*v));
            }
        }
    }

    /// Returns the squared norm of each record's leaf features. `leaves` is `[tree][record]`.
    fn squared_feature_norms(&self, leaves: &[Vec<u16>], records: usize) -> Vec<f64> {
        let Projection::Centred { squares, .. } = &self.projection else {
            // The norm is the same for every leaf.
            return vec![self.trees.squared_norm_factor(); records];
        };
        let intercept = CentredContrasts::intercept();
        let mut sums = vec![intercept * intercept; records];
        for (leaves, squares) in leaves.iter().zip(squares.chunks_exact(self.leaves)) {
            sums.iter_mut().zip(leaves).for_each(|(sum, leaf)| *sum += squares[usize::from(*leaf)]);
        }
        sums
    }

    /// Adds units of several records, each clipped as one vector.
    fn add_multi_record_units(
        &self,
        records: &CachedRecords,
        rows: &[u32],
        lengths: impl Iterator<Item = usize>,
        derivatives: &[f32],
        total: &mut FixedPointSum,
    ) {
        let (mut start, mut leaves) = (0, Vec::new());
        for length in lengths {
            let range = start..start + length;
            start += length;
            let selection = Selection::new(&rows[range.clone()]);
            let mut contribution = vec![0.0; total.single_record.len()];
            let sums = contribution.chunks_exact_mut(self.leaves * self.values_per_record);
            for (splits, sums) in self.candidates.iter().zip(sums) {
                records.binned_table.leaves(splits, &selection, &mut leaves);
                let derivatives = derivatives[range.start * self.values_per_record..]
                    .chunks_exact(self.values_per_record);
                for (leaf, contribution) in leaves.iter().zip(derivatives) {
                    let sums = &mut sums[usize::from(*leaf) * self.values_per_record..];
                    sums.iter_mut().zip(contribution).for_each(|(sum, v)| *sum += f64::from(*v));
                }
            }
            let contribution = self.project(contribution);
            let squared_norm = contribution.iter().map(|v| v * v).sum();
            if let Some(factor) = total.clip_factor(self.weighting, squared_norm) {
                total
                    .multi_record
                    .iter_mut()
                    .zip(contribution)
                    .for_each(|(sum, v)| *sum += to_fixed_point(factor * v));
            }
        }
    }

    /// Projects sums of shape `[tree][leaf][value]` to the round's vector.
    fn project(&self, sums: Vec<f64>) -> Vec<f64> {
        let contrasts = match &self.projection {
            Projection::Leaves => return sums,
            Projection::Centred { contrasts, .. } => {
                return contrasts.project(&sums, self.values_per_record);
            }
            Projection::Contrasts(contrasts) => contrasts,
        };
        let mut out =
            Vec::with_capacity(self.candidates.len() * contrasts.len() * self.values_per_record);
        for tree in sums.chunks_exact(self.leaves * self.values_per_record) {
            for contrast in contrasts {
                for index in 0..self.values_per_record {
                    let leaves =
                        tree.iter().skip(index).step_by(self.values_per_record).enumerate();
                    let sum: f64 = leaves.map(|(leaf, v)| contrast.sign(leaf) * v).sum();
                    out.push(contrast.weight * sum);
                }
            }
        }
        out
    }
}

impl FixedPointSum {
    /// Returns a unit's clip factor, or `None` if its norm is not finite, and updates the counters.
    fn clip_factor(&mut self, weighting: Weighting, squared_norm: f64) -> Option<f64> {
        let factor = weighting.factor(squared_norm);
        self.non_finite += usize::from(factor.is_none());
        self.unclipped += usize::from(factor == Some(1.0));
        factor
    }

    fn add(&mut self, other: &Self) {
        for (sums, addend) in [
            (&mut self.single_record, &other.single_record),
            (&mut self.multi_record, &other.multi_record),
        ] {
            sums.iter_mut().zip(addend).for_each(|(sum, addend)| *sum += addend);
        }
        self.non_finite += other.non_finite;
        self.unclipped += other.unclipped;
    }
}

/// Converts a value to fixed point. Rounding towards zero ensures that the conversion never increases a contribution's
/// magnitude.
pub(super) fn to_fixed_point(value: f64) -> i64 {
    (value.clamp(-MAX_CONTRIBUTION, MAX_CONTRIBUTION) * FIXED_POINT_SCALE) as i64
}
