//! Elementwise steps of custom networks.
//!
//! A record's result must be bit-identical, whatever the other records of its batch are.

use tch::{TchError, Tensor};
use tributary_job::family::graph::{Function, Map, Operator};

use crate::private::PerSampleError;
use crate::private::nn::SIMD_BLOCK;

/// Whether inexact functions keep records in separate SIMD registers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Padding {
    /// See [`apply_padded`].
    PerRecord,
    /// For a simulation that [allows batching](tributary_training::Trainer::allow_batching).
    Omitted,
}

impl Padding {
    /// Applies an elementwise function to a tensor `[records, ..]`.
    pub(super) fn apply(
        self,
        x: &Tensor,
        f: impl FnOnce(&Tensor) -> Result<Tensor, TchError>,
    ) -> Result<Tensor, PerSampleError> {
        match self {
            Self::PerRecord => apply_padded(x, f),
            Self::Omitted => Ok(f(x)?),
        }
    }
}

/// Applies a unary function elementwise, with PyTorch's definition and default arguments.
pub(super) fn map(x: &Tensor, step: &Map, padding: Padding) -> Result<Tensor, PerSampleError> {
    let f = |x: &Tensor| apply_function(x, step.f, &step.with);
    if is_exact(step.f) { Ok(f(x)?) } else { padding.apply(x, f) }
}

/// Whether a function rounds at most once, so that its result is bit-identical with any instruction set.
fn is_exact(f: Function) -> bool {
    use Function::{Abs, Clamp, Detach, Floor, Hardtanh, Isnan, LeakyRelu, Neg, Not, Relu};
    matches!(f, Abs | Clamp | Detach | Floor | Hardtanh | Isnan | LeakyRelu | Neg | Not | Relu)
}

fn apply_function(x: &Tensor, f: Function, arguments: &[f64]) -> Result<Tensor, TchError> {
    let first_argument = arguments.first().copied();
    match f {
        Function::Relu => x.f_relu(),
        Function::Gelu => x.f_gelu("none"),
        Function::GeluTanh => x.f_gelu("tanh"),
        Function::Sigmoid => x.f_sigmoid(),
        Function::Tanh => x.f_tanh(),
        Function::Silu => x.f_silu(),
        Function::Selu => x.f_selu(),
        Function::Elu => {
            // Clamp first: the exponential of a positive value may overflow and give a NaN gradient.
            let negative_branch =
                x.f_clamp_max(0.0)?.f_expm1()?.f_mul_scalar(first_argument.unwrap_or(1.0))?;
            x.f_where_self(&x.f_gt(0.0)?, &negative_branch)
        }
        Function::LeakyRelu => {
            x.f_where_self(&x.f_gt(0.0)?, &x.f_mul_scalar(first_argument.unwrap_or(0.01))?)
        }
        Function::Hardswish => x.f_hardswish(),
        Function::Hardsigmoid => x.f_hardsigmoid(),
        Function::Hardtanh => x.f_hardtanh(),
        Function::Softplus => x.f_softplus(),
        Function::Mish => x.f_mish(),
        Function::Neg => x.f_neg(),
        Function::Abs => x.f_abs(),
        Function::Exp => x.f_exp(),
        Function::Log => x.f_log(),
        Function::Sqrt => x.f_sqrt(),
        Function::Rsqrt => x.f_rsqrt(),
        Function::Reciprocal => x.f_reciprocal(),
        Function::Sin => x.f_sin(),
        Function::Cos => x.f_cos(),
        Function::Clamp => match arguments {
            [low, high, ..] => x.f_clamp(*low, *high),
            _ => x.f_clamp_min(first_argument.unwrap_or(f64::NEG_INFINITY)),
        },
        Function::Not => x.f_eq(0.0)?.f_to_kind(x.kind()),
        Function::Isnan => x.f_isnan()?.f_to_kind(x.kind()),
        Function::Floor => x.f_floor(),
        Function::Detach => x.f_detach(),
        Function::Pow => x.f_pow_tensor_scalar(first_argument.unwrap_or(1.0)),
    }
}

/// Applies an elementwise function to a tensor `[records, ..]` so that no record affects another's result.
///
/// libtorch processes one SIMD register at a time. One large value can send the whole register down a code path with
/// different rounding (this happens in the sine and cosine of SLEEF, libtorch's vector maths library, and in GELU on
/// ARM), and the elements after a tensor's last whole register take another path too. Each record is therefore padded
/// to whole registers, so that no register spans two records.
pub(super) fn apply_padded(
    x: &Tensor,
    f: impl FnOnce(&Tensor) -> Result<Tensor, TchError>,
) -> Result<Tensor, PerSampleError> {
    let size = x.size();
    let rows = size.first().copied().unwrap_or(1).max(1);
    let elements_per_record = x.numel() as i64 / rows;
    let padding = (SIMD_BLOCK - elements_per_record % SIMD_BLOCK) % SIMD_BLOCK;
    if padding == 0 {
        // A network can arrange that the records' values alternate in memory.
        let strides = x.stride();
        let are_apart = strides.first() == Some(&elements_per_record)
            && strides.iter().all(|stride| *stride <= elements_per_record);
        return Ok(if are_apart { f(x)? } else { f(&x.f_contiguous()?)? });
    }
    let padded = x.f_reshape([rows, elements_per_record])?.f_constant_pad_nd([0, padding])?;
    Ok(f(&padded)?.f_narrow(1, 0, elements_per_record)?.f_reshape(size)?)
}

/// Applies a binary operator elementwise, with broadcasting.
pub(super) fn combine(x: &Tensor, f: Operator, y: &Tensor) -> Result<Tensor, PerSampleError> {
    let comparison = match f {
        Operator::Add => return Ok(x.f_add(y)?),
        Operator::Sub => return Ok(x.f_sub(y)?),
        Operator::Mul => return Ok(x.f_mul(y)?),
        Operator::Div => return Ok(x.f_div(y)?),
        Operator::Maximum => return Ok(x.f_maximum(y)?),
        Operator::Minimum => return Ok(x.f_minimum(y)?),
        Operator::Prelu => return Ok(x.f_where_self(&x.f_gt(0.0)?, &x.f_mul(y)?)?),
        Operator::Lt => x.f_lt_tensor(y)?,
        Operator::Le => x.f_le_tensor(y)?,
        Operator::Gt => x.f_gt_tensor(y)?,
        Operator::Ge => x.f_ge_tensor(y)?,
        Operator::Eq => x.f_eq_tensor(y)?,
        Operator::Ne => x.f_ne_tensor(y)?,
    };
    Ok(comparison.f_to_kind(x.kind())?)
}

/// Returns `x` with the elements where `mask` is nonzero replaced by those of `other`.
pub(super) fn fill(x: &Tensor, mask: &Tensor, other: &Tensor) -> Result<Tensor, PerSampleError> {
    Ok(other.f_where_self(&mask.f_ne(0.0)?, x)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Mimics a library whose result depends on the largest value in a register.
    fn register_dependent_function(x: &Tensor) -> Result<Tensor, TchError> {
        let registers = x.f_reshape([-1, SIMD_BLOCK])?;
        registers.f_add(&registers.f_amax([1], true)?)?.f_reshape(x.size())
    }

    #[test]
    fn records_that_alternate_in_memory_are_separated() {
        let alternating = Tensor::from_slice(&[1.0_f32; 3 * 64]).view([64, 3]).transpose(0, 1);
        assert_eq!(apply_padded(&alternating, Tensor::f_sin).unwrap().stride(), [64, 1]);
    }

    #[test]
    fn no_register_holds_numbers_of_two_records() {
        for width in [1, 5, 64, 100] {
            let with_neighbour = |other: f32| {
                let records = Tensor::from_slice(&[1.0, other, 1.0]).view([3, 1, 1]);
                let records = records.expand([3, 1, width], false).contiguous();
                let found = apply_padded(&records, register_dependent_function).unwrap();
                assert_eq!(found.size(), [3, 1, width]);
                [0, 2].map(|record| found.narrow(0, record, 1))
            };
            let (small, large) = (with_neighbour(1.0), with_neighbour(1e6));
            assert!(small.iter().zip(&large).all(|(a, b)| a.equal(b)), "{width}");
        }
    }
}
