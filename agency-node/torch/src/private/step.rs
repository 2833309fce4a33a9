//! One training step: the sum of the privacy units' gradients over any number of input rows (training examples), with
//! or without clipping each gradient.
//!
//! Memory use depends on the microbatch size and not on the number of rows. The method depends on the privacy unit.
//!
//! If **each row is a unit**, one backward pass serves a whole microbatch of fixed shape. Each row has the
//! [position](tributary_training::positions) that it has drawn, so its gradient may depend on that position. It must not
//! depend on the other rows' values, which is a tested property of the kernels.
//!
//! If **each person is a unit**, each person's gradient is formed separately and then clipped. In a small custom network,
//! the rows of all persons share such microbatches (`row_factors.rs`). Otherwise each person has ordinary backward passes of
//! its own, which take as much computation as non-private training.

use std::ops::Range;

use tch::Tensor;
use tributary_training::ClippedSum;
use tributary_training::numerics::clipping::{ClipNorm, Weighting};

use super::gradient::{backward, gradients};
use super::row_factors::{Buffers, RowFactors};
use super::sums::Sums;
use super::unit_gradient::UnitGradient;
use super::{Network, Parameters, PerSampleError, Tape};
use crate::inputs::Inputs;
use crate::workers::{fold, sum_vectors};

/// Returns the sum of the units' gradients, each clipped in L2 norm (Abadi et al. 2016, Algorithm 1, before the noise),
/// computing `microbatch` rows at a time. An empty input gives exact zeros. Per-person clipping requires an f32
/// network.
///
/// # Errors
/// A microbatch size of zero, an invalid network, or a failure of libtorch.
pub fn clipped_sum(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &Inputs,
    clip_norm: ClipNorm,
    microbatch: usize,
) -> Result<ClippedSum, PerSampleError> {
    if microbatch == 0 {
        return Err(PerSampleError::Examples("the microbatch size is zero".into()));
    }
    let sum_method = if inputs.units().is_some() { sum_by_person } else { sum_by_row };
    sum_method(network, parameters, inputs, Weighting::Clip(clip_norm), microbatch).map(add_parts)
}

/// As [`clipped_sum`], for persons whose rows share microbatches of `width` positions.
///
/// The persons are computed in groups that fit into `factors`. An added person may move others to another group, but their
/// rows keep their positions, in microbatches of the same shape.
pub(crate) fn clipped_sum_of_shared_passes(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &Inputs,
    clip_norm: ClipNorm,
    (factors, width): (&RowFactors, usize),
) -> Result<ClippedSum, PerSampleError> {
    let (dimension, persons) = (parameters.dimension(), inputs.unit_ranges());
    let (mut total, mut first_unit) = (None, 0);
    while let Some(&Range { start, .. }) = persons.get(first_unit) {
        let rest = &persons[first_unit..];
        let group = &rest[..rest.partition_point(|rows| rows.end - start <= factors.capacity())];
        let Some(last) = group.last() else {
            return Err(PerSampleError::Examples("a privacy unit has too many rows".into()));
        };
        factors.compute(network, parameters, (inputs, start..last.end), width)?;
        let add_person =
            |buffers: &mut Buffers, rows: Range<usize>, gradient: &mut UnitGradient| {
                factors.add_unit(rows.start - start..rows.end - start, gradient, buffers);
                Ok(())
            };
        let (weighting, source) = (Weighting::Clip(clip_norm), (Buffers::default, add_person));
        let mut parts = clip_persons(dimension, inputs, (first_unit, group), weighting, source)?;
        parts.extend(total.take());
        total = Some(add_parts(parts));
        first_unit += group.len();
    }
    Ok(total.unwrap_or_else(|| ClippedSum::zeros(dimension)))
}

/// Returns each thread's sum with per-row clipping. Every microbatch is padded to the same shape, so that no kernel
/// depends on the sample size.
fn sum_by_row(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &Inputs,
    weighting: Weighting,
    microbatch: usize,
) -> Result<Vec<ClippedSum>, PerSampleError> {
    let new_thread_state = || (parameters.shared(), Sums::zeros(parameters), ClippedSum::zeros(0));
    let microbatches = inputs.microbatches(0..inputs.len(), microbatch);
    let parts = fold(
        parameters.dimension(),
        microbatches.len(),
        new_thread_state,
        |(parameters, sums, counts), index| {
            let rows = &microbatches[index];
            let tensors = inputs.gather_rows(rows, parameters.device())?;
            let mut gradients = gradients(network, parameters, &tensors, microbatch)?;
            gradients.gaps = rows.iter().map(Option::is_none).collect();
            gradients.add_to(sums, |position, norm_squared| {
                // The gradient of a gap need not be zero, and must not be added.
                let row = rows[position]?;
                // An invalid row contributes nothing, and is counted like a row with a non-finite gradient.
                let norm_squared = if inputs.is_bad(row) { f64::NAN } else { norm_squared };
                weigh_unit(counts, weighting, norm_squared, inputs.is_padding(row))
            })
        },
    )?;
    let part =
        |(_, sums, counts): (_, Sums, ClippedSum)| ClippedSum { sum: sums.into_flat(), ..counts };
    Ok(parts.into_iter().map(part).collect())
}

/// Returns each thread's sum with per-person clipping, where each person has passes of its own.
fn sum_by_person(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &Inputs,
    weighting: Weighting,
    microbatch: usize,
) -> Result<Vec<ClippedSum>, PerSampleError> {
    let add_person =
        |parameters: &mut Parameters, rows: Range<usize>, gradient: &mut UnitGradient| {
            rows.clone().step_by(microbatch).try_for_each(|first| {
                let rows = first..rows.end.min(first + microbatch);
                read_gradient(network, parameters, inputs, rows, |first, values| {
                    gradient.add(first, values);
                })
            })
        };
    let (persons, shared) = (inputs.unit_ranges(), || parameters.shared());
    clip_persons(parameters.dimension(), inputs, (0, &persons), weighting, (shared, add_person))
}

/// Returns each thread's sum of the clipped gradients of `persons`, who are the units from `first_unit` on. `add_person`
/// adds the gradients of a person's rows, with the state that `new_state` has created for its thread.
///
/// The sum over units is in f64 and has one term per unit, each rounded once from a gradient that depends on that unit
/// alone, so `tributary_training::numerics::float_error` bounds the sum's rounding error.
fn clip_persons<S: Send>(
    dimension: usize,
    inputs: &Inputs,
    (first_unit, persons): (usize, &[Range<usize>]),
    weighting: Weighting,
    (new_state, add_person): (
        impl Fn() -> S,
        impl Fn(&mut S, Range<usize>, &mut UnitGradient) -> Result<(), PerSampleError> + Sync,
    ),
) -> Result<Vec<ClippedSum>, PerSampleError> {
    // Allow for the rounding error of summing `dimension` squares in f64, with slack for 64 further roundings.
    let rounding_margin = 1.0 + (dimension + 64) as f64 * f64::EPSILON;
    let new_thread_state =
        || (new_state(), ClippedSum::zeros(dimension), UnitGradient::zeros(dimension));
    let parts =
        fold(dimension, persons.len(), new_thread_state, |(state, out, gradient), index| {
            let rows = persons[index].clone();
            // An invalid unit is computed too, so that a failure does not show whether a valid one exists.
            let is_bad = rows.clone().any(|row| inputs.is_bad(row));
            add_person(state, rows, gradient)?;
            let norm_squared =
                if is_bad { f64::NAN } else { gradient.squared_norm() * rounding_margin };
            let is_padding = inputs.is_padding(first_unit + index);
            let factor = weigh_unit(out, weighting, norm_squared, is_padding);
            gradient.move_to(&mut out.sum, factor);
            Ok::<_, PerSampleError>(())
        })?;
    Ok(parts.into_iter().map(|(_, sum, _)| sum).collect())
}

/// Adds sums and their counts in order.
fn add_parts(parts: Vec<ClippedSum>) -> ClippedSum {
    let non_finite = parts.iter().map(|part| part.non_finite).sum();
    let unclipped = parts.iter().map(|part| part.unclipped).sum();
    let zero = parts.iter().map(|part| part.zero).sum();
    let sum = sum_vectors(parts.into_iter().map(|part| part.sum).collect());
    ClippedSum { sum, non_finite, unclipped, zero }
}

/// Counts a unit, and returns the factor of its gradient, or `None` if the gradient is not finite.
fn weigh_unit(
    counts: &mut ClippedSum,
    weighting: Weighting,
    norm_squared: f64,
    is_padding: bool,
) -> Option<f64> {
    let factor = weighting.factor(norm_squared);
    if is_padding {
        // Adding zeros takes as long as adding a sampled unit.
        return factor.map(|_| 0.0);
    }
    counts.non_finite += usize::from(factor.is_none());
    counts.unclipped += usize::from(factor == Some(1.0));
    counts.zero += usize::from(factor == Some(1.0) && norm_squared == 0.0);
    factor
}

/// Computes the gradient of `rows`, and calls `visit` with each parameter tensor's offset in the flat vector and its
/// gradient values. A sparse gradient is visited once for each lookup, so its rows may repeat.
pub(crate) fn read_gradient(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &Inputs,
    rows: Range<usize>,
    mut visit: impl FnMut(usize, &[f32]),
) -> Result<(), PerSampleError> {
    let tensors = inputs.tensors(rows.start, rows.end, rows.len(), parameters.device())?;
    let (mut offset, mut values) = (0, Vec::new());
    let mut gradients = leaf_gradients(network, parameters, &tensors)?;
    if parameters.device().is_cuda() {
        // Each copy waits for the device.
        gradients = vec![Tensor::f_flatten_dense_tensors(&gradients)?];
    }
    for gradient in gradients {
        if gradient.is_sparse() {
            let (_, width) = gradient.size2()?;
            let indices = Vec::<i64>::try_from(&gradient.f_internal_indices()?.f_flatten(0, -1)?)?;
            copy_values(&gradient.f_internal_values()?, &mut values)?;
            for (index, row) in indices.iter().zip(values.chunks_exact(width.max(1) as usize)) {
                visit(offset + (index * width) as usize, row);
            }
        } else {
            copy_values(&gradient, &mut values)?;
            visit(offset, &values);
        }
        offset += gradient.numel();
    }
    Ok(())
}

fn copy_values(tensor: &Tensor, values: &mut Vec<f32>) -> Result<(), PerSampleError> {
    let length = tensor.numel();
    values.resize(length, 0.0);
    Ok(tensor.f_copy_data(values, length)?)
}

/// Returns the unclipped sum of the rows' gradients from an ordinary backward pass, as one tensor per trainable
/// parameter in the network's data type. Baselines and non-private training use it.
///
/// # Errors
/// Inputs that do not fit the network, or a failure of libtorch.
pub fn plain_gradient(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
) -> Result<Vec<Tensor>, PerSampleError> {
    let to_dense = |gradient: Tensor| {
        Ok(if gradient.is_sparse() { gradient.f_to_dense(None, false)? } else { gradient })
    };
    leaf_gradients(network, parameters, inputs)?.into_iter().map(to_dense).collect()
}

/// As [`plain_gradient`], except that a table that only [`Tape::sparse_embedding`] reads may have a sparse gradient.
fn leaf_gradients(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
) -> Result<Vec<Tensor>, PerSampleError> {
    let mut tape = Tape::differentiable(parameters)?;
    let losses = network.losses(&mut tape, inputs)?;
    let leaves = tape.leaves();
    let gradients = backward(&losses, &leaves)?;
    let zero_if_undefined = |(gradient, leaf): (Tensor, &Tensor)| {
        if gradient.defined() { Ok(gradient) } else { Ok(leaf.f_detach()?.f_zeros_like()?) }
    };
    gradients.into_iter().zip(&leaves).map(zero_if_undefined).collect()
}

/// Returns the relative increase eta in the sensitivity of [`clipped_sum`] that rounding causes. For two inputs that
/// differ in one unit, the computed sums differ by at most `clip_norm * (1 + eta)` in L2 norm, provided that a unit's
/// gradient is bitwise independent of the other units.
///
/// # Derivation
/// As in `tributary_training::numerics::float_error`. Every unit adds one term to each coordinate of the sum: its clip
/// factor times a gradient value that depends on that unit alone. The clip factor comes from the norm of exactly those
/// values, so a unit's terms have L2 norm at most `clip_norm`. However the summation is grouped, a term is rounded at
/// most once per unit, plus a few more times.
pub fn float_error(max_units: usize) -> f64 {
    const UNIT_ROUNDOFF: f64 = f64::EPSILON / 2.0;
    let units = max_units.max(1) as f64;
    // With `k = units + 8` roundings of unit roundoff `u`, a term's relative error is at most `k u / (1 - k u)`. Each
    // of the two sums has up to `units` terms. The last factor covers the rounding of this formula itself.
    let total_roundoff = (units + 8.0) * UNIT_ROUNDOFF;
    2.0 * units * total_roundoff / (1.0 - total_roundoff) * (1.0 + 1e-9)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_training::batch::SUM_GROUP_ROWS;
    use tributary_training::table_float_error;

    #[test]
    fn float_error_is_within_the_planned_bound() {
        assert!(float_error(10_000) < 1e-7 && float_error(1) > 0.0);
        // A node passes at most `SUM_GROUP_ROWS` rows per call, and the node's bound on the rounding error
        // (`table_float_error`) must cover that of one call.
        assert!(float_error(SUM_GROUP_ROWS) <= table_float_error(SUM_GROUP_ROWS));
    }
}
