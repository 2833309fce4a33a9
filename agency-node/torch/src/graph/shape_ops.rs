//! Shape operations and reductions of custom networks.
//!
//! A job numbers dimensions without the batch dimension. The tensors here have the batch dimension first, so a
//! dimension's index in a tensor is one higher than its index in the job.

use tch::{Kind, Tensor};
use tributary_job::family::graph::{Constant, Pad, Permute, Reduce, Reduction, Slice, Softmax};

use crate::private::{Parameters, PerSampleError};

/// Converts a job's dimension index to a tensor dimension.
fn tensor_dim(dim: u32) -> i64 {
    i64::from(dim) + 1
}

/// Inserts dimensions of size 1 after the batch dimension until the tensor has `dims` dimensions in total. PyTorch
/// broadcasts from the last dimension, and the batch dimension of one operand must never align with a non-batch
/// dimension of another.
pub(super) fn align_rank(value: &Tensor, dims: usize) -> Result<Tensor, PerSampleError> {
    let size = value.size();
    let missing = dims.saturating_sub(size.len());
    if missing == 0 {
        return Ok(value.shallow_clone());
    }
    let ones = std::iter::repeat_n(1, missing);
    let (rows, shape) = size.split_at(1.min(size.len()));
    let size: Vec<i64> = rows.iter().copied().chain(ones).chain(shape.iter().copied()).collect();
    Ok(value.f_reshape(size)?)
}

/// Broadcasts `x` to `size`.
pub(super) fn expand(x: &Tensor, size: &[i64]) -> Result<Tensor, PerSampleError> {
    Ok(align_rank(x, size.len())?.f_expand(size, false)?)
}

pub(super) fn permute(x: &Tensor, step: &Permute) -> Result<Tensor, PerSampleError> {
    let order: Vec<i64> =
        [0].into_iter().chain(step.to.iter().map(|dim| tensor_dim(*dim))).collect();
    Ok(x.f_permute(order)?)
}

pub(super) fn slice(x: &Tensor, step: &Slice) -> Result<Tensor, PerSampleError> {
    let [from, to, stride] = [step.from, step.to, step.step].map(i64::from);
    Ok(x.f_slice(tensor_dim(step.dim), from, to, stride)?)
}

pub(super) fn cat(values: &[Tensor], dim: u32) -> Result<Tensor, PerSampleError> {
    // libtorch keeps the channels of images last in memory only if they have four dimensions.
    if let (Some(&[rows, images, _, height, width]), 1) =
        (values.first().map(Tensor::size).as_deref(), dim)
    {
        let flat = values.iter().map(|value| value.f_flatten(0, 1));
        let joined = Tensor::f_cat(&flat.collect::<Result<Vec<_>, _>>()?, 1)?;
        return Ok(joined.f_reshape([rows, images, -1, height, width])?);
    }
    Ok(Tensor::f_cat(values, tensor_dim(dim))?)
}

/// Selects elements within each record.
pub(super) fn gather(x: &Tensor, dim: u32, index: &Tensor) -> Result<Tensor, PerSampleError> {
    let dim = tensor_dim(dim);
    let size = x.size().get(dim as usize).copied().unwrap_or(1);
    let (positions, factors) = check_positions(index, size)?;
    Ok(x.f_gather(dim, &positions, false)?.f_mul(&factors)?)
}

/// Returns positions below `size`, and the factors of what they select. An invalid index has the factor NaN, which
/// reaches the result and its gradient. The index never reaches libtorch, which would fail for the whole microbatch.
pub(super) fn check_positions(
    index: &Tensor,
    size: i64,
) -> Result<(Tensor, Tensor), PerSampleError> {
    let index = index.f_detach()?;
    let positions =
        index.f_nan_to_num(0.0, 0.0, 0.0)?.f_clamp(0.0, (size - 1) as f64)?.f_floor()?;
    let factors = index.f_ones_like()?.f_masked_fill(&positions.f_ne_tensor(&index)?, f64::NAN)?;
    Ok((positions.f_to_kind(Kind::Int64)?, factors))
}

pub(super) fn argsort(x: &Tensor, dim: u32) -> Result<Tensor, PerSampleError> {
    Ok(x.f_detach()?.f_argsort_stable(true, tensor_dim(dim), false)?.f_to_kind(x.kind())?)
}

pub(super) fn pad(x: &Tensor, step: &Pad) -> Result<Tensor, PerSampleError> {
    let padding: Vec<i64> = step.by.iter().copied().map(i64::from).collect();
    Ok(x.f_pad(padding, "constant", step.number)?)
}

/// Broadcasts a constant tensor to every record.
pub(super) fn constant(
    step: &Constant,
    size: &[i64],
    parameters: &Parameters,
) -> Result<Tensor, PerSampleError> {
    let mut shape = match step.values.len() {
        1 => vec![1; size.len()],
        _ => size.to_vec(),
    };
    if let Some(rows) = shape.first_mut() {
        *rows = 1;
    }
    let values = Tensor::f_from_slice(&step.values)?.f_to_kind(parameters.kind())?;
    Ok(values.f_reshape(shape)?.f_to(parameters.device())?.f_expand(size, false)?)
}

pub(super) fn reduce(x: &Tensor, step: &Reduce) -> Result<Tensor, PerSampleError> {
    let dims: Vec<i64> = step.dims.iter().map(|dim| tensor_dim(*dim)).collect();
    if dims.is_empty() {
        // With an empty list of dimensions, libtorch would reduce over all dimensions, including the batch.
        return Err(PerSampleError::Network("a reduction needs at least one dimension".into()));
    }
    Ok(match step.f {
        Reduction::Mean => x.f_mean_dim(dims, true, None::<Kind>)?,
        Reduction::Sum => x.f_sum_dim_intlist(dims, true, None::<Kind>)?,
        Reduction::Max => x.f_amax(dims, true)?,
        Reduction::Min => x.f_amin(dims, true)?,
        Reduction::Variance => x.f_var_dim(dims, false, true)?,
    })
}

pub(super) fn softmax(x: &Tensor, step: &Softmax) -> Result<Tensor, PerSampleError> {
    Ok(if step.log {
        x.f_log_softmax(tensor_dim(step.dim), None::<Kind>)?
    } else {
        x.f_softmax(tensor_dim(step.dim), None::<Kind>)?
    })
}
