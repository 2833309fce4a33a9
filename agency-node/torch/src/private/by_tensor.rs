//! The sum of the privacy units' gradients, weighted by their clip factors, using only tensor operations. It serves
//! networks on a GPU, whose memory `kernels.rs` cannot read, and f64 test oracles.
//!
//! Units are processed one at a time with identical shapes, so no unit affects another unit's gradient. Only norms and
//! the final sums leave the device.

use tch::{Kind, Tensor};

use super::ops::GradientForm;
use super::sums::Sums;
use super::{ParameterId, PerSampleError};

/// The most values of units' gradients that are held at once, unless one gradient has more.
const MAX_HELD_VALUES: usize = 1 << 26;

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
    let units: Vec<usize> = (0..gaps.len()).filter(|unit| !gaps[*unit]).collect();
    let dimension: usize = parts.iter().map(|part| sums.slice_mut(part.id).len()).sum();
    // Reading waits for the device, so up to half of a microbatch's gradients are held while their norms are read together.
    let held = gaps.len().div_ceil(2).min(MAX_HELD_VALUES / dimension.max(1));
    let mut total: Option<Tensor> = None;
    for units in units.chunks(held.max(1)) {
        let (mut gradients, mut squares) = (Vec::new(), Vec::new());
        for unit in units {
            let own = parts.iter().map(|part| part.gradient(*unit as i64));
            let gradient = Tensor::f_cat(&own.collect::<Result<Vec<_>, _>>()?, 0)?;
            squares.push(gradient.f_to_kind(Kind::Double)?.f_square()?.f_sum(Kind::Double)?);
            gradients.push(gradient);
        }
        let squares = Vec::<f64>::try_from(&Tensor::f_stack(&squares, 0)?)?;
        let mut sum = match total.take() {
            Some(sum) => sum,
            None => Tensor::f_zeros([dimension as i64], (Kind::Double, gradients[0].device()))?,
        };
        for ((unit, gradient), squared_norm) in units.iter().zip(&gradients).zip(squares) {
            // Memory use must not depend on whether a gradient is finite, because a node's trial may have no finite one.
            let mut gradient = gradient.f_to_kind(Kind::Double)?;
            let Some(weight) = weigh(*unit, squared_norm) else { continue };
            drop(sum.f_add_(&gradient.f_mul_scalar_(weight)?)?);
        }
        total = Some(sum);
    }
    if let Some(total) = total {
        let mut values = Vec::<f64>::try_from(&total)?.into_iter();
        for part in parts {
            sums.slice_mut(part.id).iter_mut().zip(&mut values).for_each(|(sum, v)| *sum += v);
        }
    }
    Ok(())
}

impl ParameterFactors {
    /// Returns one unit's flattened gradient, in the network's data type.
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
        total.ok_or_else(|| {
            PerSampleError::Network("a parameter has no recorded use in the forward pass".into())
        })
    }
}
