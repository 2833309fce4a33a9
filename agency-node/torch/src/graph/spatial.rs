//! Spatial operations of custom networks over the last one, two or three dimensions: convolution, pooling and resizing.
//!
//! Inputs have the shape `[B, n, channels, ..]`, for `B` records with `n` images each. libtorch expects one batch
//! dimension, so the images of all records are concatenated during an operation.

use tch::Tensor;
use tributary_job::family::graph::{Conv, Interpolation, Pool, Pooling, Resize};

use crate::private::{Convolution, PerSampleError};

/// Returns the stride, padding and dilation of a convolution over `dims` dimensions.
pub(super) fn convolution(step: &Conv, dims: usize) -> Convolution {
    Convolution {
        stride: pad_dims(&step.stride, dims, 1),
        padding: pad_dims(&step.padding, dims, 0),
        dilation: pad_dims(&step.dilation, dims, 1),
        groups: step.groups.into(),
        transposed: step.transposed.then(|| pad_dims(&step.output_padding, dims, 0)),
    }
}

/// Pools `[B, n, channels, ..]`. The result has shape `size`.
pub(super) fn pool(x: &Tensor, step: &Pool, size: &[i64]) -> Result<Tensor, PerSampleError> {
    let images = flatten_to_images(x)?;
    let dims = images.dim().saturating_sub(2);
    let window = pad_dims(&step.size, dims, 1);
    let stride =
        if step.stride.is_empty() { window.clone() } else { pad_dims(&step.stride, dims, 1) };
    let padding = pad_dims(&step.padding, dims, 0);
    let (output_size, ceil, count_padding) =
        (pad_dims(&step.to, dims, 1), step.ceil, !step.without_padding);
    let divisor_override = None::<i64>;
    // A pooling operation with an output size (`to`) uses adaptive pooling.
    let pooled = match (step.f, step.to.is_empty(), dims) {
        (Pooling::Max, true, 3) => images.f_max_pool3d(window, stride, padding, [1; 3], ceil),
        (Pooling::Max, true, _) => images.f_max_pool2d(window, stride, padding, [1; 2], ceil),
        (Pooling::Mean, true, 3) => {
            images.f_avg_pool3d(window, stride, padding, ceil, count_padding, divisor_override)
        }
        (Pooling::Mean, true, _) => {
            images.f_avg_pool2d(window, stride, padding, ceil, count_padding, divisor_override)
        }
        (Pooling::Max, false, 3) => {
            images.f_adaptive_max_pool3d(output_size).map(|(pooled, _)| pooled)
        }
        (Pooling::Max, false, _) => {
            images.f_adaptive_max_pool2d(output_size).map(|(pooled, _)| pooled)
        }
        (Pooling::Mean, false, 3) => images.f_adaptive_avg_pool3d(output_size),
        (Pooling::Mean, false, _) => images.f_adaptive_avg_pool2d(output_size),
    };
    Ok(pooled?.f_reshape(size)?)
}

/// Resizes `[B, n, channels, ..]`. The result has shape `size`.
pub(super) fn resize(x: &Tensor, step: &Resize, size: &[i64]) -> Result<Tensor, PerSampleError> {
    let images = flatten_to_images(x)?;
    let dims = images.dim().saturating_sub(2);
    let (output_size, align_corners, no_scale_factor) =
        (pad_dims(&step.to, dims, 1), step.align_corners, None::<f64>);
    let resized = match (step.f, dims) {
        (Interpolation::Nearest, 3) => images.f_upsample_nearest3d(
            output_size,
            no_scale_factor,
            no_scale_factor,
            no_scale_factor,
        ),
        (Interpolation::Nearest, _) => {
            images.f_upsample_nearest2d(output_size, no_scale_factor, no_scale_factor)
        }
        (Interpolation::Cubic, _) => images.f_upsample_bicubic2d(
            output_size,
            align_corners,
            no_scale_factor,
            no_scale_factor,
        ),
        (Interpolation::Linear, 3) => images.f_upsample_trilinear3d(
            output_size,
            align_corners,
            no_scale_factor,
            no_scale_factor,
            no_scale_factor,
        ),
        (Interpolation::Linear, _) => images.f_upsample_bilinear2d(
            output_size,
            align_corners,
            no_scale_factor,
            no_scale_factor,
        ),
    };
    Ok(resized?.f_reshape(size)?)
}

/// Flattens the batch to `[B * n, channels, ..]`. One-dimensional signals get a height of 1, as in PyTorch's 1D
/// functions.
fn flatten_to_images(x: &Tensor) -> Result<Tensor, PerSampleError> {
    let images = x.f_flatten(0, 1)?;
    Ok(if images.dim() == 3 { images.f_unsqueeze(2)? } else { images })
}

/// Extends `given` to `dims` entries by prepending the neutral value.
fn pad_dims(given: &[u32], dims: usize, neutral: i64) -> Vec<i64> {
    let missing = std::iter::repeat_n(neutral, dims.saturating_sub(given.len()));
    missing.chain(given.iter().copied().map(i64::from)).collect()
}
