//! The direction round, which estimates how the fairness gap (the difference in mean predicted probability) between two
//! groups depends on the training records.
//!
//! It computes an influence function for the last layer (Koh and Liang 2017, "Understanding black-box predictions via
//! influence functions", section 2.1). Let x be that layer's input with a trailing 1, and p the predicted probability.
//! The Hessian H is the sum of `p (1 - p) x x^T`. The gap's gradient g is the difference between the two groups' means
//! of `p (1 - p) x`. The direction is `H^-1 g`.
//!
//! x is normalised to unit length, so all records have equal weight. Records whose gradients exceed the training clip
//! norm are excluded from H (`clipping.rs`). The next round's sum depends on the result, so only `+ - * / sqrt` are
//! used, which round identically on every machine.

use std::f64::consts::SQRT_2;

use super::clipping::Clipping;
use super::constants::{
    MAX_RIDGE_DOUBLINGS, MAX_SCORE, MIN_RIDGE, PRIMARY_WEIGHT, RIDGE_MARGIN, SECONDARY_WEIGHT,
};
use super::gate::Gap;
use super::inputs::AttributionInputs;
use super::solve::{Cholesky, product};
use crate::spec::JobSpec;

/// Computes a record's contribution to the direction round.
#[derive(Debug, Clone, PartialEq)]
pub struct Direction {
    pub(super) gap: Gap,
    /// The number of last-layer inputs, including the trailing 1.
    width: usize,
    /// Share of the records that is held out.
    holdout: f64,
    /// `None` if the job's attribution does not account for the gradient clipping of training.
    clipping: Option<Clipping>,
}

/// A record's input to the last layer, with a trailing 1.
pub(super) struct Inputs {
    /// The input normalised to unit length.
    pub(super) scaled: Vec<f64>,
    /// The L2 norm before normalisation.
    length: f64,
}

/// The solved direction `H^-1 g` and its score bound.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Influence {
    pub(super) direction: Vec<f64>,
    /// Bound on the absolute value of a record's influence score.
    pub(super) max_score: f64,
}

impl Direction {
    /// Prepares the round for a job with attribution; `None` before the fairness round or if there is no gap to
    /// explain.
    pub(crate) fn from_inputs(spec: &JobSpec, inputs: &AttributionInputs<'_>) -> Option<Self> {
        let gap = inputs.gate.gap(inputs.fairness_sum).filter(|_| inputs.gate.spec.attribution)?;
        let holdout = spec.evaluation?.holdout;
        let clipping = Clipping::from_inputs(spec, inputs);
        Some(Self { gap, width: width(spec)?, holdout, clipping })
    }

    /// Returns the number of values in the round's sum, or `None` if the job has no direction round.
    pub(crate) fn coordinates(spec: &JobSpec) -> Option<usize> {
        spec.fairness.as_ref().filter(|fairness| fairness.attribution)?;
        let width = width(spec)?;
        Some(triangle_len(width) + width)
    }

    /// Returns the number of last-layer inputs, including the trailing 1.
    #[must_use]
    pub fn width(&self) -> usize {
        self.width
    }

    /// Adds a record to the Hessian. `x` is the last layer's input without the 1, and `p` the predicted probability.
    /// Non-finite or wrongly sized inputs add nothing.
    ///
    /// This method and [`Self::add_to_gradient`] write to separate parts of the same vector `out`. Both receive
    /// training records as well as held-out records, because with held-out records alone, noise would dominate the
    /// gap's gradient. Together the two methods add at most 1 in L2 norm per record.
    pub fn add_to_hessian(&self, label: bool, x: &[f32], p: f64, out: &mut [f64]) {
        let Some((inputs, curvature)) = self.inputs(x).zip(curvature(p)) else { return };
        // The sensitivity bound holds: the outer product has norm 1, and is scaled by `PRIMARY_WEIGHT` and a curvature
        // of at most 1. The label only determines whether the outer product is added.
        if self.clip_factor(&inputs, p, label) < 1.0 {
            return;
        }
        let (x, weight) = (inputs.scaled, PRIMARY_WEIGHT * curvature);
        let mut rest = out;
        for (i, x_i) in x.iter().enumerate() {
            let Some((row, later_rows)) = rest.split_at_mut_checked(x.len() - i) else { return };
            let mut values = row.iter_mut().zip(x.iter().skip(i));
            if let Some((target, diagonal_input)) = values.next() {
                *target += weight * x_i * diagonal_input;
            }
            // Each off-diagonal value represents two matrix entries. The factor `sqrt(2)` makes the vector's L2 norm
            // equal the matrix's Frobenius norm.
            let off_diagonal_weight = SQRT_2 * weight * x_i;
            values.for_each(|(target, x_j)| *target += off_diagonal_weight * x_j);
            rest = later_rows;
        }
    }

    /// Adds a record to the gap's gradient if its group and label are those that the gap compares: see
    /// [`Self::add_to_hessian`]. `groups` has a byte for each column that defines groups, as in
    /// [`Cells::add`](super::Cells::add).
    pub fn add_to_gradient(&self, groups: &[u8], label: bool, x: &[f32], p: f64, out: &mut [f64]) {
        let is_relevant = self.gap.label.is_none_or(|required_label| required_label == label);
        let Some(side) = self.gap.side(groups).filter(|_| is_relevant) else { return };
        let Some((inputs, curvature)) = self.inputs(x).zip(curvature(p)) else { return };
        // `side` is the index, 0 or 1, of the record's group among the two that are compared. `share` gives both groups
        // the same total weight, and is at most 1.
        let share = self.gap.smaller_group_size() / self.gap.records[side];
        let sign = if side == 0 { 1.0 } else { -1.0 };
        let weight = sign * SECONDARY_WEIGHT * share * curvature;
        let gradient = out.iter_mut().skip(triangle_len(self.width));
        gradient.zip(inputs.scaled).for_each(|(target, value)| *target += weight * value);
    }

    /// Returns the factor by which training clips a record's gradient; see [`Clipping::clip_factor`].
    pub(super) fn clip_factor(&self, inputs: &Inputs, p: f64, label: bool) -> f64 {
        let error = p - f64::from(u8::from(label));
        self.clipping.map_or(1.0, |clipping| clipping.clip_factor(error, inputs.length))
    }

    /// Appends a 1 to `x` and scales the result to unit length; `None` if they have the wrong width or are not finite.
    pub(super) fn inputs(&self, x: &[f32]) -> Option<Inputs> {
        let squares = x.iter().map(|v| f64::from(*v) * f64::from(*v)).sum::<f64>() + 1.0;
        if x.len() + 1 != self.width || !squares.is_finite() {
            return None;
        }
        let length = squares.sqrt();
        let scaled = x.iter().map(|v| f64::from(*v)).chain([1.0]).map(|v| v / length).collect();
        Some(Inputs { scaled, length })
    }

    /// Solves for the direction from a sum with noise standard deviation `sigma` per value. `None` if there is no
    /// usable solution.
    pub(super) fn solve(&self, sum: &[f64], sigma: f64) -> Option<Influence> {
        let (mut rest, gradient) = sum.split_at_checked(triangle_len(self.width))?;
        let (mut matrix, mut trace) = (Vec::with_capacity(self.width), 0.0);
        for i in 0..self.width {
            let (row, later_rows) = rest.split_at_checked(self.width - i)?;
            let (diagonal, others) = row.split_first()?;
            let others = others.iter().map(|value| value / (PRIMARY_WEIGHT * SQRT_2));
            let row: Vec<f64> = [diagonal / PRIMARY_WEIGHT].into_iter().chain(others).collect();
            trace += diagonal / PRIMARY_WEIGHT;
            matrix.push(row);
            rest = later_rows;
        }
        let trace = trace.max(1.0);
        // Turn the gradient's sum into a mean. The group size counts only held-out records, so it is divided by
        // `holdout`. Also divide the gradient by `1 - holdout`, because the Hessian sums over all records while the
        // model was trained only on those that are not held out.
        let gradient_scale = self.holdout
            / ((1.0 - self.holdout) * self.gap.smaller_group_size())
            / SECONDARY_WEIGHT;
        let gradient: Vec<f64> = gradient.iter().map(|value| value * gradient_scale).collect();
        let ridge_for_noise =
            sigma / PRIMARY_WEIGHT * ((2.0 * self.width as f64).sqrt() + RIDGE_MARGIN);
        let mut ridge = ridge_for_noise.max(MIN_RIDGE * trace);
        let bound_factor = self.clipping.map_or(MAX_SCORE, |clipping| clipping.max_score());
        for _ in 0..=MAX_RIDGE_DOUBLINGS {
            if let Some(direction) = solve_refined(&matrix, ridge, &gradient) {
                let direction_dot_gradient: f64 =
                    direction.iter().zip(&gradient).map(|(d, g)| d * g).sum();
                let max_score = bound_factor * (direction_dot_gradient / trace).sqrt();
                return (max_score.is_finite() && max_score > 0.0)
                    .then_some(Influence { direction, max_score });
            }
            ridge *= 2.0;
        }
        None
    }
}

/// Solves `(matrix + ridge I) x = rhs`, then takes one step of iterative refinement towards `matrix x = rhs`, which
/// removes most of the ridge's shrinkage of the solution towards zero.
fn solve_refined(matrix: &[Vec<f64>], ridge: f64, rhs: &[f64]) -> Option<Vec<f64>> {
    let factor = Cholesky::factorise(matrix, ridge)?;
    let solution = factor.solve(rhs)?;
    let residual = rhs.iter().zip(product(matrix, &solution)).map(|(rhs, product)| rhs - product);
    let correction = factor.solve(&residual.collect::<Vec<f64>>())?;
    Some(
        solution
            .iter()
            .zip(correction)
            .map(|(solution, correction)| solution + correction)
            .collect(),
    )
}

/// Returns the number of last-layer inputs plus 1; `None` if the family does not expose that layer.
fn width(spec: &JobSpec) -> Option<usize> {
    Some(spec.model.family().last_layer(spec.data.input_width())?.inputs + 1)
}

/// Returns the size of the upper triangle of a `width` by `width` matrix.
fn triangle_len(width: usize) -> usize {
    width * (width + 1) / 2
}

/// `4 p (1 - p)`, which is at most 1. The factor 4 cancels out in the direction.
fn curvature(p: f64) -> Option<f64> {
    (0.0..=1.0).contains(&p).then_some(4.0 * p * (1.0 - p))
}

#[cfg(test)]
mod tests;
