//! Normalisation over the last dimension, with scale and shift.
//!
//! Let `g_t` be the output gradient and `n_t` the normalised input at position `t`. The gradient for one row of the
//! batch (one example) is `sum_t g_t * n_t` for the scale and `sum_t g_t` for the shift.

use tch::{Kind, Tensor};

use super::{GradientForm, flatten_positions};
use crate::private::PerSampleError;

/// Normalises to zero mean and unit variance (Ba et al. 2016), then applies the scale and shift, if given.
pub(crate) fn layer_norm(
    input: &Tensor,
    scale: Option<&Tensor>,
    shift: Option<&Tensor>,
    eps: f64,
) -> Result<Tensor, PerSampleError> {
    let width = input.size().last().copied().unwrap_or(0);
    Ok(input.f_layer_norm([width], scale, shift, eps, false)?)
}

/// Normalises to unit root mean square (Zhang and Sennrich 2019).
pub(crate) fn rms_norm(input: &Tensor, eps: f64) -> Result<Tensor, PerSampleError> {
    let mean_square = input.f_square()?.f_mean_dim(-1, true, None::<Kind>)?;
    Ok(input.f_mul(&mean_square.f_add_scalar(eps)?.f_rsqrt()?)?)
}

/// Returns the gradients of the scale and the shift as per-position terms that are not yet summed, each only if its
/// flag marks it as trainable.
pub(crate) fn gradient_forms(
    normed: &Tensor,
    gradient: &Tensor,
    (scale, shift): (bool, bool),
) -> Result<(Option<GradientForm>, Option<GradientForm>), PerSampleError> {
    let vector_form = |values: &Tensor| -> Result<GradientForm, PerSampleError> {
        Ok(GradientForm::Vector { values: flatten_positions(values)? })
    };
    let scale = if scale { Some(vector_form(&normed.f_mul(gradient)?)?) } else { None };
    let shift = if shift { Some(vector_form(gradient)?) } else { None };
    Ok((scale, shift))
}
