//! Layer operations of custom networks: normalisation, attention, matrix products and recurrent layers.
//!
//! Operations with parameters go through the tape, which records the forward pass to compute per-record gradients.

use tch::Tensor;
use tributary_job::family::graph::{Attention, Cell, Norm, NormOver, Recurrent};

use super::elementwise::Padding;
use super::shape_ops::{align_rank, expand};
use crate::private::{ParameterId, PerSampleError, Tape};

/// The weight and optional bias of a recurrent layer's input-to-hidden and hidden-to-hidden projections.
pub(super) struct Gates {
    pub(super) input: (ParameterId, Option<ParameterId>),
    pub(super) state: (ParameterId, Option<ParameterId>),
}

/// Normalises `x`, then applies scale and shift.
pub(super) fn norm(
    tape: &mut Tape<'_>,
    x: &Tensor,
    step: &Norm,
    (weight, bias): (Option<ParameterId>, Option<ParameterId>),
) -> Result<Tensor, PerSampleError> {
    let (none, size) = (None::<&Tensor>, x.size());
    if step.kind == NormOver::Group {
        let groups = step.groups.unwrap_or(1).into();
        // With the channels last in memory, libtorch computes the variance less accurately.
        let normed =
            x.f_flatten(0, 1)?.f_contiguous()?.f_group_norm(groups, none, none, step.eps, false)?;
        // The scale is per channel, so move the channels last and back again.
        let normed = normed.f_reshape(size)?.f_transpose(2, -1)?;
        return Ok(tape.scale(&normed, weight, bias)?.f_transpose(2, -1)?);
    }
    let flat = x.f_flatten(-i64::from(step.dims), -1)?;
    let width = [flat.size().last().copied().unwrap_or(1)];
    let normed = match step.kind {
        NormOver::Rms => flat.f_rms_norm(width, none, step.eps)?,
        _ => flat.f_layer_norm(width, none, none, step.eps, false)?,
    };
    Ok(tape.scale(&normed, weight, bias)?.f_reshape(size)?)
}

/// Multiplies matrices, broadcasting the leading dimensions.
pub(super) fn matmul(x: &Tensor, y: &Tensor) -> Result<Tensor, PerSampleError> {
    let dims = x.dim().max(y.dim());
    Ok(align_rank(x, dims)?.f_matmul(&align_rank(y, dims)?)?)
}

/// Computes scaled dot-product attention with an optional mask. The result has shape `size`.
pub(super) fn attention(
    [q, k, v]: [&Tensor; 3],
    mask: Option<&Tensor>,
    step: &Attention,
    size: &[i64],
) -> Result<Tensor, PerSampleError> {
    let [leading_dims @ .., _, _] = size else {
        return Err(PerSampleError::Network(format!(
            "attention has an invalid output shape {size:?}"
        )));
    };
    let (rows, heads) =
        (leading_dims.first().copied().unwrap_or(1), leading_dims.iter().skip(1).product::<i64>());
    // libtorch's fused attention kernels need all heads along a single tensor dimension.
    let flatten_heads =
        |value: &Tensor, heads: i64, leading_dims: &[i64]| -> Result<Tensor, PerSampleError> {
            let size_from_end = |from_end: usize| {
                let size = value.size();
                size.len().checked_sub(from_end).and_then(|at| size.get(at)).copied().unwrap_or(1)
            };
            let (length, width) = (size_from_end(2), size_from_end(1));
            let broadcast = expand(value, &[leading_dims, &[length, width]].concat())?;
            Ok(broadcast.f_reshape([rows, heads, length, width])?)
        };
    let mask = match mask {
        None => None,
        Some(mask) => {
            let mask = align_rank(mask, size.len())?;
            // Most masks are the same for all heads, and need not be expanded to one copy per head.
            let is_shared_by_heads =
                mask.size().iter().take(leading_dims.len()).skip(1).all(|size| *size == 1);
            let mask = if is_shared_by_heads {
                flatten_heads(&mask, 1, &mask.size()[..leading_dims.len()])?
            } else {
                flatten_heads(&mask, heads, leading_dims)?
            };
            Some(if step.adds_mask { mask } else { mask.f_ne(0.0)? })
        }
    };
    let attended = Tensor::f_scaled_dot_product_attention(
        &flatten_heads(q, heads, leading_dims)?,
        &flatten_heads(k, heads, leading_dims)?,
        &flatten_heads(v, heads, leading_dims)?,
        mask.as_ref(),
        0.0,
        step.causal,
        step.scale,
        false,
    )?;
    Ok(attended.f_reshape(size)?)
}

/// Maps `[B, n, time steps, features]`, for `B` records with `n` sequences each, to the hidden or cell states of all time
/// steps. The tape sums the recurrent weights' gradients over the time steps.
pub(super) fn recurrent(
    tape: &mut Tape<'_>,
    x: &Tensor,
    step: &Recurrent,
    gates: &Gates,
    padding: Padding,
) -> Result<Tensor, PerSampleError> {
    let inputs = tape.linear(x, gates.input.0, gates.input.1)?;
    let (rows, sequences, length, _) = inputs.size4()?;
    let by_time = |values: &Tensor| values.f_flatten(0, 1)?.f_unbind(1);
    let stack =
        |states: &[Tensor]| Tensor::f_stack(states, 1)?.f_reshape([rows, sequences, length, -1]);
    // A GRU does not simply add its two projections.
    let (offsets, separate_inputs) = match step.kind {
        Cell::Gru => (inputs.f_zeros_like()?, by_time(&inputs)?),
        Cell::Lstm | Cell::Rnn => (inputs, Vec::new()),
    };
    tape.recurrence(&offsets, gates.state, |offsets, weight| {
        let zeros = Tensor::f_zeros([rows * sequences, weight.size2()?.1], (x.kind(), x.device()))?;
        let (mut state, mut cell_state) = (zeros.shallow_clone(), zeros);
        let (offsets, weight) = (by_time(offsets)?, weight.f_transpose(0, 1)?);
        let (mut results, mut earlier_states) = (Vec::new(), Vec::new());
        for count in 0..offsets.len() {
            let time = if step.backwards { offsets.len() - 1 - count } else { count };
            let projected = offsets[time].f_addmm(&state, &weight)?;
            earlier_states.push(state.f_detach()?);
            (state, cell_state) = match step.kind {
                Cell::Lstm => lstm(&projected, &cell_state, padding)?,
                Cell::Gru => {
                    (gru(&separate_inputs[time], &projected, &state, padding)?, cell_state)
                }
                Cell::Rnn => (tanh(&projected, padding)?, cell_state),
            };
            results.push(if step.cell_state { &cell_state } else { &state }.shallow_clone());
        }
        if step.backwards {
            results.reverse();
            earlier_states.reverse();
        }
        Ok((stack(&results)?, stack(&earlier_states)?))
    })
}

/// Returns the hidden and cell states (Hochreiter and Schmidhuber 1997, with a forget gate); gates in the order input,
/// forget, cell, output.
fn lstm(
    gates: &Tensor,
    cell_state: &Tensor,
    padding: Padding,
) -> Result<(Tensor, Tensor), PerSampleError> {
    let [input, forget, cell, output] = split_gates(gates)?;
    let [input, forget, output] = match padding {
        // Padding each gate separately would cost more than the unused sigmoid of the cell gate.
        Padding::PerRecord => {
            let [input, forget, _, output] = split_gates(&sigmoid(gates, padding)?)?;
            [input, forget, output]
        }
        Padding::Omitted => [input.f_sigmoid()?, forget.f_sigmoid()?, output.f_sigmoid()?],
    };
    let cell_state = forget.f_mul(cell_state)?.f_add(&input.f_mul(&tanh(&cell, padding)?)?)?;
    Ok((output.f_mul(&tanh(&cell_state, padding)?)?, cell_state))
}

/// Returns a GRU's next hidden state (Cho et al. 2014), with the reset gate applied after the linear map, as in
/// PyTorch; gates in the order reset, update, new. `input` and `hidden` are the linear projections of the time step's
/// input and of the previous hidden state, `state`.
fn gru(
    input: &Tensor,
    hidden: &Tensor,
    state: &Tensor,
    padding: Padding,
) -> Result<Tensor, PerSampleError> {
    let ([reset, update, new], [hidden_reset, hidden_update, hidden_new]) =
        (split_gates(input)?, split_gates(hidden)?);
    let reset = sigmoid(&reset.f_add(&hidden_reset)?, padding)?;
    let update = sigmoid(&update.f_add(&hidden_update)?, padding)?;
    let new = tanh(&new.f_add(&reset.f_mul(&hidden_new)?)?, padding)?;
    Ok(new.f_add(&update.f_mul(&state.f_sub(&new)?)?)?)
}

fn split_gates<const N: usize>(gates: &Tensor) -> Result<[Tensor; N], PerSampleError> {
    let parts = gates.f_chunk(N as i64, -1)?;
    <[Tensor; N]>::try_from(parts).map_err(|parts| {
        PerSampleError::Network(format!("found {} gates, expected {N}", parts.len()))
    })
}

fn sigmoid(x: &Tensor, padding: Padding) -> Result<Tensor, PerSampleError> {
    padding.apply(x, Tensor::f_sigmoid)
}

fn tanh(x: &Tensor, padding: Padding) -> Result<Tensor, PerSampleError> {
    // libtorch calls its vector library once for each contiguous piece.
    padding.apply(x, |x| x.f_contiguous()?.f_tanh())
}
