//! Convolutions of custom networks: in one to three dimensions, grouped, dilated or transposed.
//!
//! Unfolded, a convolution is a linear map over its output positions. A transposed convolution is that map's transpose,
//! so its output gradient is unfolded instead of its input. Each group has its own map, so the gradient of a grouped
//! weight is materialised here. Predefined networks use `conv.rs`.

use tch::Tensor;

use super::GradientForm;
use crate::private::PerSampleError;

/// How a convolution moves over its input; one number for each dimension.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Convolution {
    /// Distance of neighbouring positions.
    pub stride: Vec<i64>,
    /// Zeros added on each side.
    pub padding: Vec<i64>,
    /// Distance of neighbouring weights.
    pub dilation: Vec<i64>,
    /// Number of independent channel groups.
    pub groups: i64,
    /// The output padding of a transposed convolution; `None` for an ordinary one.
    pub transposed: Option<Vec<i64>>,
}

/// Input `[B, n, channels, ..]`: n images of each row. Output `[B, n, out, ..]`.
pub(crate) fn forward(
    input: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
    convolution: &Convolution,
) -> Result<Tensor, PerSampleError> {
    let Convolution { stride, padding, dilation, groups, transposed } = convolution;
    let none = vec![0; stride.len()];
    let output_padding = transposed.as_ref().unwrap_or(&none);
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

/// Returns the factored gradients; `kernel` is the weight's shape.
pub(crate) fn forms(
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
    // The weight's first dimension pairs with one operand, and its other dimensions with windows over the other
    // operand.
    let (one, other) = match convolution.transposed {
        None => (gradient, input),
        Some(_) => (input, gradient),
    };
    let (left, right) = (positions(one)?, windows(other, one, kernel, convolution)?);
    if convolution.groups == 1 {
        return Ok((Some(GradientForm::Outer { left, right }), bias));
    }
    let by_group = |side: &Tensor| side.f_reshape([rows, side.size()[1], convolution.groups, -1]);
    let (left, right) = (by_group(&left)?, by_group(&right)?);
    let made = left.f_permute([0, 2, 3, 1])?.f_matmul(&right.f_permute([0, 2, 1, 3])?)?;
    Ok((Some(GradientForm::Vector { values: made.f_reshape([rows, 1, -1])? }), bias))
}

/// `[B, n, channels, ..]` as `[B, n * L, channels]`.
fn positions(values: &Tensor) -> Result<Tensor, PerSampleError> {
    let &[rows, _, channels, ..] = &values.size()[..] else {
        return Err(shape_error(values));
    };
    Ok(values.f_flatten(3, -1)?.f_transpose(2, 3)?.f_reshape([rows, -1, channels])?)
}

/// Unfolds the window of `other` for each position of `one`: `[B, n * L, channels * kernel]`.
fn windows(
    other: &Tensor,
    one: &Tensor,
    kernel: &[i64],
    convolution: &Convolution,
) -> Result<Tensor, PerSampleError> {
    let (size, counts) = (other.size(), one.size());
    let (&[rows, _, channels, ..], Some(sides)) = (&size[..], kernel.get(2..)) else {
        return Err(shape_error(other));
    };
    // libtorch expects padding from the last dimension to the first.
    let padding: Vec<i64> = convolution.padding.iter().rev().flat_map(|p| [*p, *p]).collect();
    let mut windows = other.f_flatten(0, 1)?;
    if padding.iter().any(|p| *p > 0) {
        windows = windows.f_constant_pad_nd(padding)?;
    }
    let steps = convolution.stride.iter().zip(&convolution.dilation);
    for ((at, side), (stride, dilation)) in (2..).zip(sides).zip(steps) {
        windows = windows.f_unfold(at, dilation * (side - 1) + 1, *stride)?;
        // A transposed convolution's output padding may add surplus windows.
        let count = counts.get(at as usize + 1).copied().unwrap_or(0);
        windows = windows.f_narrow(at, 0, count)?;
        if *dilation > 1 {
            windows = windows.f_slice(-1, None::<i64>, None::<i64>, *dilation)?;
        }
    }
    // `[B * n, channels, L.., kernel..]`, positions first.
    let dims = sides.len() as i64;
    let order = [0].into_iter().chain(2..2 + dims).chain([1]).chain(2 + dims..2 + 2 * dims);
    let width = channels * sides.iter().product::<i64>();
    Ok(windows.f_permute(order.collect::<Vec<_>>())?.f_reshape([rows, -1, width])?)
}

fn shape_error(values: &Tensor) -> PerSampleError {
    PerSampleError::Network(format!("a convolution was given the shape {:?}", values.size()))
}
