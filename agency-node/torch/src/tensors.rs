//! Conversion of tensors to vectors.

use tch::{TchError, Tensor};

/// The values of a tensor, row major.
pub(crate) fn to_f32(tensor: &Tensor) -> Result<Vec<f32>, TchError> {
    Vec::try_from(tensor.f_flatten(0, -1)?)
}
