//! The network operations that have weights or biases: their forward passes and factored gradients.
//!
//! Each kind of operation has its own module. The gradient of one row of a batch is always a sum over sequence or image
//! positions, whose terms are outer products, rows of an embedding table, or vectors ([`GradientForm`]). Clipping needs
//! to handle only these three forms.

pub(crate) mod affine;
pub mod conv;
pub mod convolution;
pub(crate) mod embedding;
pub(crate) mod linear;

use tch::Tensor;

use super::PerSampleError;
use super::tape::RecordedOp;

/// The kind of an operation that the tape recorded during the forward pass.
#[derive(Debug, Clone)]
pub(crate) enum Op {
    /// A linear layer, whose gradient consists of outer products of output gradients and inputs.
    Linear,
    /// A 2D convolution, whose gradient consists of outer products of output gradients and unfolded inputs.
    Conv { geometry: conv::Geometry, kernel: Vec<i64> },
    /// A convolution in any number of dimensions; `kernel` is the weight's shape.
    Convolution { convolution: convolution::Convolution, kernel: Vec<i64> },
    /// A lookup in an embedding table.
    Embedding,
    /// Normalised inputs times a scale, plus a shift.
    LayerNorm { eps: f64 },
    /// Inputs times a scale, plus a shift.
    Scale,
    /// A copy of a whole parameter tensor for each row of the batch.
    Copy,
}

/// The factored gradients of R batch rows with respect to one parameter tensor. Each row's gradient is a sum over T
/// positions, in the network's data type.
#[derive(Debug)]
pub(crate) enum GradientForm {
    /// `sum_t left_t right_t^T`: left `[R, T, d]`, right `[R, T, p]`.
    Outer { left: Tensor, right: Tensor },
    /// As `Outer`, where `right_t` is a convolution's window.
    Windowed { left: Tensor, right: convolution::Windows },
    /// `sum_t e_(index_t) value_t^T`, where `e_i` is a one-hot vector: indices `[R, T]`, values `[R, T, d]`.
    Table { indices: Tensor, values: Tensor },
    /// `sum_t value_t`: `[R, T, n]`.
    Vector { values: Tensor },
}

/// Returns the factored gradients of an operation's weight and bias, each only if it is trainable. `gradient` is the
/// gradient of the summed loss with respect to the operation's output.
pub(crate) fn gradient_forms(
    record: &RecordedOp,
    gradient: &Tensor,
) -> Result<(Option<GradientForm>, Option<GradientForm>), PerSampleError> {
    let is_trainable = (record.weight.is_some(), record.bias.is_some());
    let input = &record.input;
    match &record.op {
        Op::Linear => linear::gradient_forms(input, gradient, is_trainable),
        Op::Conv { geometry, kernel } => {
            let right = conv::unfold(input, kernel, *geometry)?;
            linear::gradient_forms(&right, &conv::as_positions(gradient)?, is_trainable)
        }
        Op::Convolution { convolution, kernel } => {
            convolution::gradient_forms((input, gradient), kernel, convolution, is_trainable)
        }
        Op::Embedding => Ok((Some(embedding::gradient_form(input, gradient)?), None)),
        Op::LayerNorm { eps } => {
            let normed = affine::layer_norm(input, None, None, *eps)?;
            affine::gradient_forms(&normed, gradient, is_trainable)
        }
        Op::Scale => affine::gradient_forms(input, gradient, is_trainable),
        Op::Copy => {
            let rows = gradient.size().first().copied().unwrap_or(0);
            Ok((Some(GradientForm::Vector { values: gradient.f_reshape([rows, 1, -1])? }), None))
        }
    }
}

/// Reshapes `[B, ..., n]` to `[B, T, n]` by flattening the middle dimensions. `T` is 1 if there are none.
pub(crate) fn flatten_positions(values: &Tensor) -> Result<Tensor, PerSampleError> {
    let size = values.size();
    match size[..] {
        [_, _, _] => Ok(values.shallow_clone()),
        [rows, width] => Ok(values.f_view([rows, 1, width])?),
        [rows, .., width] => Ok(values.f_reshape([rows, -1, width])?),
        _ => Err(PerSampleError::Network(format!(
            "a recorded value needs at least two dimensions, but has the shape {size:?}"
        ))),
    }
}
