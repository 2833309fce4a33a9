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

/// The window of a convolution at each of its positions, without a copy of the overlapping values.
#[derive(Debug)]
pub(crate) struct Windows {
    /// The padded images, `[B, n, .., channels]`, which are contiguous.
    pub(crate) images: Tensor,
    /// A view of `images` as `[B, n, L.., channels, kernel..]`.
    view: Tensor,
}

impl Windows {
    /// Returns the windows of one row, as a batch of one.
    pub(crate) fn row(&self, row: i64) -> Result<Self, PerSampleError> {
        Ok(Self { images: self.images.f_narrow(0, row, 1)?, view: self.view.f_narrow(0, row, 1)? })
    }

    /// Copies the windows into `[B, n * L, channels * kernel]`.
    pub(crate) fn unfold(&self) -> Result<Tensor, PerSampleError> {
        let (size, channels) = (self.view.size(), self.images.dim() - 1);
        // Copy with the positions last, because a copy whose innermost dimension is that of a small kernel is slow.
        let order = [0].into_iter().chain(channels..size.len()).chain(1..channels);
        let reordered = self.view.f_permute(order.map(|dim| dim as i64).collect::<Vec<_>>())?;
        let width: i64 = size[channels..].iter().product();
        Ok(reordered.f_reshape([size[0], width, -1])?.f_transpose(1, 2)?)
    }

    /// Returns the offset of each window in one row of `images`, and the offset of each element in a window.
    pub(crate) fn offsets(&self) -> [Vec<usize>; 2] {
        let (size, stride, channels) =
            (self.view.size(), self.view.stride(), self.images.dim() - 1);
        [1..channels, channels..size.len()].map(|dims| {
            dims.fold(vec![0], |starts: Vec<usize>, dim| {
                let (count, step) = (size[dim] as usize, stride[dim] as usize);
                starts
                    .into_iter()
                    .flat_map(|start| (0..count).map(move |at| start + at * step))
                    .collect()
            })
        })
    }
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
    // With the channels last, this and later steps are faster, but libtorch reorders the weight in every call.
    let is_plain = images.dim() == 4 && *groups == 1 && transposed.is_none();
    let images = if is_plain && images.numel() >= weight.numel() {
        with_channels_last(&images)?
    } else {
        images.f_contiguous()?
    };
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
        return Ok((Some(GradientForm::Windowed { left, right }), bias));
    }
    let by_group =
        |factor: &Tensor| factor.f_reshape([rows, factor.size()[1], convolution.groups, -1]);
    let (left, right) = (by_group(&left)?, by_group(&right.unfold()?)?);
    let group_gradients =
        left.f_permute([0, 2, 3, 1])?.f_matmul(&right.f_permute([0, 2, 1, 3])?)?;
    Ok((Some(GradientForm::Vector { values: group_gradients.f_reshape([rows, 1, -1])? }), bias))
}

/// Returns `[images, channels, height, width]` with the channels last in memory.
fn with_channels_last(images: &Tensor) -> Result<Tensor, PerSampleError> {
    let pixels = images.f_permute([0, 2, 3, 1])?;
    // The flat view also gives a single channel the stride by which libtorch recognises this layout.
    let pixels = pixels.f_contiguous()?.f_view([-1])?.f_reshape(pixels.size())?;
    Ok(pixels.f_permute([0, 3, 1, 2])?)
}

/// Reshapes `[B, n, channels, ..]` to `[B, n * L, channels]`.
fn positions(values: &Tensor) -> Result<Tensor, PerSampleError> {
    let &[rows, _, channels, ..] = &values.size()[..] else {
        return Err(shape_error(values));
    };
    Ok(values.f_flatten(3, -1)?.f_transpose(2, 3)?.f_reshape([rows, -1, channels])?)
}

/// Returns the window of `windowed` for each position of `pointwise`.
fn windows(
    windowed: &Tensor,
    pointwise: &Tensor,
    kernel: &[i64],
    convolution: &Convolution,
) -> Result<Windows, PerSampleError> {
    let pointwise_shape = pointwise.size();
    let kernel_sizes = kernel.get(2..).ok_or_else(|| shape_error(windowed))?;
    let order: Vec<i64> = [0, 1].into_iter().chain(3..windowed.dim() as i64).chain([2]).collect();
    // libtorch expects padding from the last dimension to the first.
    let padding = convolution.padding.iter().rev().flat_map(|p| [*p, *p]);
    let padding: Vec<i64> = [0, 0].into_iter().chain(padding).collect();
    let images = windowed.f_permute(order)?.f_constant_pad_nd(padding)?.f_contiguous()?;
    let mut windows = images.shallow_clone();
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
    Ok(Windows { images, view: windows })
}

fn shape_error(values: &Tensor) -> PerSampleError {
    PerSampleError::Network(format!("a convolution was given the shape {:?}", values.size()))
}
