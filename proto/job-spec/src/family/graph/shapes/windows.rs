//! Shape rules for convolution, pooling, resizing and padding.

use super::super::step::{Conv, Interpolation, Pad, Pool, Pooling, Resize};
use super::{Scope, Shape, ShapeResult, checked_shape, concat_shapes, reshaping};

/// A convolution's parameters along one dimension.
struct ConvAxis {
    size: u64,
    kernel: u64,
    stride: u64,
    padding: u64,
    dilation: u64,
    output_padding: u64,
}

pub(super) fn conv(step: &Conv, scope: &Scope<'_>) -> ShapeResult {
    let (x, weight) = (scope.shape(step.x)?, scope.tensor(&step.weight)?);
    // The weight is `[out, in / groups, ..]`, or `[in, out / groups, ..]` for a transposed convolution.
    let [first, second, kernel @ ..] = weight else {
        return Err(format!(
            "`weight` has shape {weight:?}, expected [out, channels / groups, ..]"
        ));
    };
    let ([n, channels], sizes) = split_spatial(x, kernel.len())?;
    let per_axis =
        |name: &str, list: &[u32], default| per_dimension(name, list, sizes.len(), default);
    let (stride, dilation) =
        (per_axis("stride", &step.stride, 1)?, per_axis("dilation", &step.dilation, 1)?);
    let padding = per_axis("padding", &step.padding, 0)?;
    let output_padding = per_axis("output_padding", &step.output_padding, 0)?;
    if !step.transposed && !step.output_padding.is_empty() {
        return Err(
            "`output_padding` applies only to transposed convolutions: remove it".to_owned()
        );
    }
    let groups = u64::from(step.groups);
    let (in_channels, out_channels) = if step.transposed {
        (Some(*first), second.checked_mul(groups))
    } else {
        (second.checked_mul(groups), Some(*first))
    };
    let is_divisible = |channels: u64| channels.is_multiple_of(groups);
    let fits = |out_channels: &u64| {
        in_channels == Some(channels) && is_divisible(channels) && is_divisible(*out_channels)
    };
    let out_channels = out_channels.filter(fits).ok_or_else(|| {
        format!("a weight of {weight:?} with `groups` = {groups} does not match {channels} input channels")
    })?;
    scope.check_tensors([&step.bias], &[out_channels])?;
    let axis = |i: usize| {
        Some(ConvAxis {
            size: *sizes.get(i)?,
            kernel: *kernel.get(i)?,
            stride: *stride.get(i)?,
            padding: *padding.get(i)?,
            dilation: *dilation.get(i)?,
            output_padding: *output_padding.get(i)?,
        })
    };
    let output_sizes = (0..sizes.len()).map(|i| {
        if step.transposed { axis(i)?.transposed_output_size() } else { axis(i)?.output_size() }
    });
    let output_sizes = output_sizes.collect::<Option<Shape>>().ok_or_else(|| if step.transposed {
        format!(
            "the output for {x:?} is empty or invalid: use less `padding`, or an `output_padding` below `stride` or `dilation`"
        )
    } else {
        format!("windows of {kernel:?} do not fit into {x:?}: use smaller ones, or more `padding`")
    })?;
    Ok(concat_shapes(&[n, out_channels], &output_sizes))
}

impl ConvAxis {
    /// Returns the dilated kernel size.
    fn dilated_kernel(&self) -> Option<u64> {
        self.kernel.checked_sub(1)?.checked_mul(self.dilation)?.checked_add(1)
    }

    fn output_size(&self) -> Option<u64> {
        let padded = self.size.checked_add(self.padding.checked_mul(2)?)?;
        padded.checked_sub(self.dilated_kernel()?)?.checked_div(self.stride)?.checked_add(1)
    }

    fn transposed_output_size(&self) -> Option<u64> {
        let last_window_start = self.size.checked_sub(1)?.checked_mul(self.stride)?;
        let padded = last_window_start
            .checked_add(self.dilated_kernel()?)?
            .checked_add(self.output_padding)?;
        let size = padded.checked_sub(self.padding.checked_mul(2)?)?;
        let fits = size > 0 && self.output_padding < self.stride.max(self.dilation);
        fits.then_some(size)
    }
}

pub(super) fn pool(step: &Pool, scope: &Scope<'_>) -> ShapeResult {
    let x = scope.shape(step.x)?;
    let (batch_and_channels, sizes) = split_spatial(x, step.size.len().max(step.to.len()))?;
    if !step.to.is_empty() {
        let others = [&step.size, &step.stride, &step.padding];
        if others.iter().any(|list| !list.is_empty()) || step.ceil || step.without_padding {
            return Err(
                "`to` (adaptive pooling) cannot be combined with window settings: leave out either `to` or all of \
                 `size`, `stride`, `padding`, `ceil` and `without_padding`"
                    .to_owned(),
            );
        }
        return Ok(concat_shapes(&batch_and_channels, &checked_shape(&step.to)?));
    }
    if step.without_padding && step.f == Pooling::Max {
        return Err("`without_padding` applies only to mean pooling: remove it".to_owned());
    }
    let size = per_dimension("size", &step.size, sizes.len(), 1)?;
    let stride = if step.stride.is_empty() {
        size.clone()
    } else {
        per_dimension("stride", &step.stride, sizes.len(), 1)?
    };
    let padding = per_dimension("padding", &step.padding, sizes.len(), 0)?;
    if padding.iter().zip(&size).any(|(padding, size)| *padding > size / 2) {
        return Err("`padding` must be at most half of the window size".to_owned());
    }
    let windows = size.iter().zip(&stride).zip(&padding);
    let output_sizes = sizes.iter().zip(windows);
    let output_sizes = output_sizes.map(|(input_size, ((size, stride), padding))| {
        pooled_size(*input_size, [*size, *stride, *padding], step.ceil)
    });
    let output_sizes = output_sizes.collect::<Option<Shape>>().ok_or_else(|| {
        format!("windows of {size:?} do not fit into {x:?}: use smaller ones, or more `padding`")
    })?;
    Ok(concat_shapes(&batch_and_channels, &output_sizes))
}

/// Returns the number of windows along a dimension. With `ceil` the last window may extend past the padded input, but
/// it is not counted if it would start in or beyond the trailing padding.
fn pooled_size(input_size: u64, [size, stride, padding]: [u64; 3], ceil: bool) -> Option<u64> {
    let padded = input_size.checked_add(padding.checked_mul(2)?)?;
    let max_overhang = if ceil { stride.checked_sub(1)? } else { 0 };
    let later_windows = padded.checked_add(max_overhang)?.checked_sub(size)?.checked_div(stride)?;
    let begins_outside =
        ceil && later_windows.checked_mul(stride)? >= input_size.checked_add(padding)?;
    later_windows.checked_add(u64::from(!begins_outside))
}

pub(super) fn resize(step: &Resize, scope: &Scope<'_>) -> ShapeResult {
    let (batch_and_channels, _) = split_spatial(scope.shape(step.x)?, step.to.len())?;
    if step.align_corners && step.f == Interpolation::Nearest {
        return Err(
            "`align_corners` does not apply to `nearest`: remove `align_corners`".to_owned()
        );
    }
    if step.f == Interpolation::Cubic && step.to.len() != 2 {
        return Err("`cubic` requires two spatial dimensions: use `linear`".to_owned());
    }
    Ok(concat_shapes(&batch_and_channels, &checked_shape(&step.to)?))
}

pub(super) fn pad(step: &Pad, scope: &Scope<'_>) -> ShapeResult {
    reshaping::check_finite("number", &[step.number])?;
    let mut shape = scope.shape(step.x)?.to_vec();
    let pairs = step.by.chunks_exact(2);
    if !pairs.remainder().is_empty() || pairs.len() > shape.len() {
        return Err(format!(
            "`by` has {} numbers: needs two per padded dimension, for at most as many dimensions as {shape:?} has",
            step.by.len()
        ));
    }
    for (size, padding_pair) in shape.iter_mut().rev().zip(pairs) {
        let sum =
            padding_pair.iter().try_fold(*size, |sum, amount| sum.checked_add(u64::from(*amount)));
        *size = sum.ok_or("the output has too many elements")?;
    }
    Ok(shape)
}

/// Splits a shape into `[n, channels]` and its spatial dimensions.
fn split_spatial(x: &[u64], dimensions: usize) -> Result<([u64; 2], &[u64]), String> {
    match x {
        [n, channels, sizes @ ..] if (1..=3).contains(&dimensions) && sizes.len() == dimensions => {
            Ok(([*n, *channels], sizes))
        }
        _ => Err(format!(
            "cannot process {x:?} with {dimensions} spatial dimensions: there must be one to three, preceded by [n, channels]"
        )),
    }
}

/// Validates a list with one value per dimension. An empty list means `default` for every dimension. `default` is also
/// the smallest allowed value.
fn per_dimension(name: &str, list: &[u32], dimensions: usize, default: u64) -> ShapeResult {
    if list.is_empty() {
        return Ok(vec![default; dimensions]);
    }
    let list: Shape = list.iter().copied().map(u64::from).collect();
    if list.len() != dimensions || list.iter().any(|number| *number < default) {
        return Err(format!(
            "`{name}` is {list:?}: needs one number for each of {dimensions} dimensions, each at least {default}"
        ));
    }
    Ok(list)
}
