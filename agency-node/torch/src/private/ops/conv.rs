//! Two-dimensional convolution.
//!
//! After unfolding (im2col), a convolution is a linear layer applied at each of the `L` output positions, so its
//! gradient has the same form as that of a linear layer. Tensors use libtorch's channels-last layout, in which pooling
//! and convolution are faster.

use tch::Tensor;

use crate::private::PerSampleError;

/// Stride and zero padding of a convolution, the same for height and width.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Geometry {
    /// The step between successive kernel positions.
    pub stride: i64,
    /// Zeros added on each side.
    pub padding: i64,
}

/// Input `[B, C, H, W]`, weight `[out, C, kernel, kernel]`; output `[B, out, H', W']`.
pub(crate) fn forward(
    input: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
    geometry: Geometry,
) -> Result<Tensor, PerSampleError> {
    let Geometry { stride, padding } = geometry;
    Ok(input.f_conv2d(weight, bias, [stride; 2], [padding; 2], [1, 1], 1)?)
}

/// Returns the input patch of each output position, `[B, L, C * h * w]`. `kernel` is the weight's shape,
/// `[out, C, h, w]`.
pub(crate) fn unfold(
    input: &Tensor,
    kernel: &[i64],
    geometry: Geometry,
) -> Result<Tensor, PerSampleError> {
    let Geometry { stride, padding } = geometry;
    let input = match padding {
        0 => input.shallow_clone(),
        p => input.f_constant_pad_nd([p, p, p, p])?,
    };
    let (&[_, channels, height, width], &[rows, ..]) = (kernel, &input.size()[..]) else {
        return Err(shape_error(input.size(), kernel));
    };
    let windows = input.f_unfold(2, height, stride)?.f_unfold(3, width, stride)?;
    let windows = windows.f_permute([0, 2, 3, 1, 4, 5])?;
    Ok(windows.f_reshape([rows, -1, channels * height * width])?)
}

/// Height and width of the output.
pub(crate) fn output_size(
    input: &Tensor,
    kernel: &[i64],
    geometry: Geometry,
) -> Result<[i64; 2], PerSampleError> {
    let (&[_, _, height, width], &[_, _, h, w]) = (&input.size()[..], kernel) else {
        return Err(shape_error(input.size(), kernel));
    };
    let length = |size: i64, k: i64| (size + 2 * geometry.padding - k) / geometry.stride + 1;
    Ok([length(height, h), length(width, w)])
}

/// The convolution of an unfolded input: `[B, L, out]`.
pub(crate) fn forward_unfolded(
    unfolded: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
) -> Result<Tensor, PerSampleError> {
    Ok(unfolded.f_linear(&weight.f_flatten(1, -1)?, bias)?)
}

/// Views `[B, L, out]` as `[B, out, H, W]` with channels-last memory layout.
pub(crate) fn as_image(output: &Tensor, size: &[i64; 2]) -> Result<Tensor, PerSampleError> {
    let &[rows, _, channels] = &output.size()[..] else {
        return Err(shape_error(output.size(), size));
    };
    Ok(output.f_view([rows, size[0], size[1], channels])?.f_permute([0, 3, 1, 2])?)
}

/// Reshapes `[B, out, H, W]` to `[B, L, out]`, without a copy if the memory layout is channels-last.
pub(crate) fn as_positions(gradient: &Tensor) -> Result<Tensor, PerSampleError> {
    let &[rows, channels, ..] = &gradient.size()[..] else {
        return Err(shape_error(gradient.size(), &[]));
    };
    Ok(gradient.f_permute([0, 2, 3, 1])?.f_reshape([rows, -1, channels])?)
}

fn shape_error(input: Vec<i64>, kernel: &[i64]) -> PerSampleError {
    let message =
        format!("a convolution with kernel shape {kernel:?} cannot take the input shape {input:?}");
    PerSampleError::Network(message)
}
