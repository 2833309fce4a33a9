//! Convolutions of custom networks: in one to three dimensions, grouped, dilated or transposed.
//!
//! Unfolded, a convolution is a linear map over its `L` output positions. A transposed convolution is that map's
//! transpose, so its output gradient is unfolded instead of its input. Each channel group has its own linear map, so
//! the gradient of a grouped weight is computed in full here, instead of being returned as two factors. Predefined
//! networks use `conv.rs`.

use tch::Tensor;

use super::GradientForm;
use crate::private::PerSampleError;

/// The geometry of a convolution. Each vector has one entry per spatial dimension.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Convolution {
    /// The step between successive kernel positions.
    pub stride: Vec<i64>,
    /// Zeros added on each side.
    pub padding: Vec<i64>,
    /// The spacing between kernel elements.
    pub dilation: Vec<i64>,
    /// Number of independent channel groups.
    pub groups: i64,
    /// The output padding of a transposed convolution; `None` for an ordinary one.
    pub transposed: Option<Vec<i64>>,
}

/// Convolves `[B, n, channels, ..]`, which has `n` images for each of the batch's `B` rows, to `[B, n, out, ..]`.
pub(crate) fn forward(
    input: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
    convolution: &Convolution,
) -> Result<Tensor, PerSampleError> {
    let Convolution { stride, padding, dilation, groups, transposed } = convolution;
    let no_padding = vec![0; stride.len()];
    let output_padding = transposed.as_ref().unwrap_or(&no_padding);
    let images = input.f_flatten(0, 1)?;
    let output = images.f_convolution(
        weight,
        bias,
        stride,
        padding,
        dilation,
        transposed.is_some(),
        output_padding,
        *groups,
    )?;
    let size = input.size().into_iter().take(2).chain(output.size().into_iter().skip(1));
    Ok(output.f_reshape(size.collect::<Vec<_>>())?)
}

/// Returns the factored gradients of the weight and of the bias, each only if its flag (`weight` or `bias`) is true.
/// `gradient` is the output gradient, and `kernel` is the weight's shape.
pub(crate) fn gradient_forms(
    (input, gradient): (&Tensor, &Tensor),
    kernel: &[i64],
    convolution: &Convolution,
    (weight, bias): (bool, bool),
) -> Result<(Option<GradientForm>, Option<GradientForm>), PerSampleError> {
    let rows = input.size().first().copied().unwrap_or(0);
    let bias =
        if bias { Some(GradientForm::Vector { values: positions(gradient)? }) } else { None };
    if !weight {
        return Ok((None, bias));
    }
    // The weight's first dimension indexes the channels of `pointwise`, and its other dimensions index a window of
    // `windowed`. `pointwise` is the output gradient and `windowed` is the input; a transposed convolution swaps them.
    let (pointwise, windowed) = match convolution.transposed {
        None => (gradient, input),
        Some(_) => (input, gradient),
    };
    let (left, right) = (positions(pointwise)?, windows(windowed, pointwise, kernel, convolution)?);
    if convolution.groups == 1 {
        return Ok((Some(GradientForm::Outer { left, right }), bias));
    }
    let by_group =
        |factor: &Tensor| factor.f_reshape([rows, factor.size()[1], convolution.groups, -1]);
    let (left, right) = (by_group(&left)?, by_group(&right)?);
    let group_gradients =
        left.f_permute([0, 2, 3, 1])?.f_matmul(&right.f_permute([0, 2, 1, 3])?)?;
    Ok((Some(GradientForm::Vector { values: group_gradients.f_reshape([rows, 1, -1])? }), bias))
}

/// Reshapes `[B, n, channels, ..]` to `[B, n * L, channels]`.
fn positions(values: &Tensor) -> Result<Tensor, PerSampleError> {
    let &[rows, _, channels, ..] = &values.size()[..] else {
        return Err(shape_error(values));
    };
    Ok(values.f_flatten(3, -1)?.f_transpose(2, 3)?.f_reshape([rows, -1, channels])?)
}

/// Unfolds the window of `windowed` for each position of `pointwise`, giving `[B, n * L, channels * kernel]`.
fn windows(
    windowed: &Tensor,
    pointwise: &Tensor,
    kernel: &[i64],
    convolution: &Convolution,
) -> Result<Tensor, PerSampleError> {
    let (size, pointwise_shape) = (windowed.size(), pointwise.size());
    let (&[rows, _, channels, ..], Some(kernel_sizes)) = (&size[..], kernel.get(2..)) else {
        return Err(shape_error(windowed));
    };
    // libtorch expects padding from the last dimension to the first.
    let padding: Vec<i64> = convolution.padding.iter().rev().flat_map(|p| [*p, *p]).collect();
    let mut windows = windowed.f_flatten(0, 1)?;
    if padding.iter().any(|p| *p > 0) {
        windows = windows.f_constant_pad_nd(padding)?;
    }
    let steps = convolution.stride.iter().zip(&convolution.dilation);
    for ((dim, kernel_size), (stride, dilation)) in (2..).zip(kernel_sizes).zip(steps) {
        windows = windows.f_unfold(dim, dilation * (kernel_size - 1) + 1, *stride)?;
        // A transposed convolution's output padding may add surplus windows.
        let position_count = pointwise_shape.get(dim as usize + 1).copied().unwrap_or(0);
        windows = windows.f_narrow(dim, 0, position_count)?;
        if *dilation > 1 {
            windows = windows.f_slice(-1, None::<i64>, None::<i64>, *dilation)?;
        }
    }
    // The shape is now `[B * n, channels, L.., kernel..]`. Copy it with the positions last, because a copy whose
    // innermost dimension is that of a small kernel is slow.
    let dims = kernel_sizes.len() as i64;
    let order = [0, 1].into_iter().chain(2 + dims..2 + 2 * dims).chain(2..2 + dims);
    let (images, width) = (rows * size[1], channels * kernel_sizes.iter().product::<i64>());
    let windows = windows.f_permute(order.collect::<Vec<_>>())?.f_reshape([images, width, -1])?;
    Ok(windows.f_transpose(1, 2)?.f_reshape([rows, -1, width])?)
}

fn shape_error(values: &Tensor) -> PerSampleError {
    PerSampleError::Network(format!("a convolution was given the shape {:?}", values.size()))
}
