//! Embedding lookup.
//!
//! The gradient from one example in the batch is `sum_t e_(index_t) g_t^T`, where `e_i` is a one-hot vector and `g_t`
//! is the output gradient at position `t`. The gradients of positions that look up the same row of the embedding table
//! are summed.

use tch::Tensor;

use super::{GradientForm, flatten_positions};
use crate::private::PerSampleError;

/// Looks up indices `[B, ...]` in the embedding table `weight`, `[vocabulary, width]`. With `is_sparse`, an
/// ordinary backward pass gives `weight` a sparse gradient.
pub(crate) fn forward(
    indices: &Tensor,
    weight: &Tensor,
    is_sparse: bool,
) -> Result<Tensor, PerSampleError> {
    Ok(Tensor::f_embedding(weight, indices, -1, false, is_sparse)?)
}

pub(crate) fn gradient_form(
    indices: &Tensor,
    gradient: &Tensor,
) -> Result<GradientForm, PerSampleError> {
    let values = flatten_positions(gradient)?;
    let indices = indices.f_reshape([values.size()[0], values.size()[1]])?;
    Ok(GradientForm::Table { indices, values })
}
