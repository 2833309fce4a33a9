//! The sum of the privacy units' gradients, weighted by their clip factors, using only tensor operations. It serves
//! networks on a GPU, whose memory `kernels.rs` cannot read, and f64 test oracles.
//!
//! Units are processed one at a time with identical shapes, so no unit affects another unit's gradient. Only norms and
//! the final sums leave the device.

use tch::{Kind, Tensor};

use super::ops::GradientForm;
use super::sums::Sums;
use super::{ParameterId, PerSampleError};

/// One parameter's shape and its per-unit gradients in factored form, such as the two sides of an outer product. These
/// factors are unrelated to clip factors.
pub(super) struct ParameterFactors {
    pub(super) id: ParameterId,
    pub(super) shape: Vec<i64>,
    pub(super) forms: Vec<GradientForm>,
}

/// As [`Gradients::add_to`](super::gradient::Gradients::add_to).
pub(super) fn add_to(
    parts: &[ParameterFactors],
    gaps: &[bool],
    sums: &mut Sums,
    mut weigh: impl FnMut(usize, f64) -> Option<f64>,
) -> Result<(), PerSampleError> {
    let mut totals: Vec<Tensor> = Vec::new();
    for unit in (0..gaps.len()).filter(|unit| !gaps[*unit]) {
        let gradients: Vec<Tensor> =
            parts.iter().map(|part| part.gradient(unit as i64)).collect::<Result<_, _>>()?;
        let squares: Vec<Tensor> = gradients
            .iter()
            .map(|gradient| gradient.f_square()?.f_sum(Kind::Double))
            .collect::<Result<_, _>>()?;
        let squared_norm = Tensor::f_stack(&squares, 0)?.f_sum(Kind::Double)?.f_double_value(&[])?;
        // Memory use must not depend on whether a gradient is finite, because a node's trial may have no finite one.
        if totals.is_empty() {
            totals = gradients.iter().map(Tensor::f_zeros_like).collect::<Result<_, _>>()?;
        }
        let Some(weight) = weigh(unit, squared_norm) else { continue };
        for (total, mut gradient) in totals.iter_mut().zip(gradients) {
            drop(total.f_add_(&gradient.f_mul_scalar_(weight)?)?);
        }
    }
    for (part, total) in parts.iter().zip(totals) {
        let values = Vec::<f64>::try_from(&total)?;
        sums.slice_mut(part.id).iter_mut().zip(values).for_each(|(sum, v)| *sum += v);
    }
    Ok(())
}

impl ParameterFactors {
    /// Returns one unit's flattened gradient in f64. Sums within the unit use the network's data type.
    fn gradient(&self, unit: i64) -> Result<Tensor, PerSampleError> {
        let mut total: Option<Tensor> = None;
        for form in &self.forms {
            let part = match form {
                GradientForm::Outer { left, right } => left
                    .f_select(0, unit)?
                    .f_transpose(0, 1)?
                    .f_matmul(&right.f_select(0, unit)?)?,
                GradientForm::Windowed { left, right } => left
                    .f_select(0, unit)?
                    .f_transpose(0, 1)?
                    .f_matmul(&right.row(unit)?.unfold()?.f_select(0, 0)?)?,
                GradientForm::Table { indices, values } => {
                    let values = values.f_select(0, unit)?;
                    let indices = indices.f_select(0, unit)?.f_to_kind(Kind::Int64)?;
                    let options = (values.kind(), values.device());
                    let mut table = Tensor::f_zeros(&self.shape[..], options)?;
                    table.f_index_put_(&[Some(indices)], &values, true)?
                }
                GradientForm::Vector { values } => {
                    values.f_select(0, unit)?.f_sum_dim_intlist(0, false, None::<Kind>)?
                }
            };
            let part = part.f_flatten(0, -1)?;
            total = Some(match total {
                Some(total) => total.f_add(&part)?,
                None => part,
            });
        }
        let total = total.ok_or_else(|| {
            PerSampleError::Network("a parameter has no recorded use in the forward pass".into())
        })?;
        Ok(total.f_to_kind(Kind::Double)?)
    }
}
