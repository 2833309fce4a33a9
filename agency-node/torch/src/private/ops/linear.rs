//! A linear layer over the last dimension: `y = x W^T + b`.
//!
//! For one row of the batch, let `x_t` be the input and `g_t` the output gradient at position `t`, such as a token.
//! That row's gradient is `sum_t g_t x_t^T` for `W` and `sum_t g_t` for `b`.

use std::sync::LazyLock;

use tch::{Device, Kind, Tensor};

use super::{GradientForm, flatten_positions};
use crate::private::PerSampleError;

/// Applies `weight`, `[out, in]`, to `input`, `[B, ..., in]`. The product is computed in the data type `matmul_kind`,
/// and the output has the input's type.
pub(crate) fn forward(
    input: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
    matmul_kind: Kind,
) -> Result<Tensor, PerSampleError> {
    if matmul_kind == input.kind() {
        let uses_onednn = *ONEDNN_IS_FASTER && weight.numel() >= MIN_ONEDNN_WEIGHTS;
        let images = if uses_onednn { as_images(input, weight)? } else { None };
        return match images {
            Some(images) => linear_via_convolution(&images, input, weight, bias),
            None => Ok(input.f_linear(weight, bias)?),
        };
    }
    let (low_precision, weight) = (input.f_to_kind(matmul_kind)?, weight.f_to_kind(matmul_kind)?);
    let output = low_precision.f_linear(&weight, None::<&Tensor>)?.f_to_kind(input.kind())?;
    Ok(match bias {
        Some(bias) => output.f_add(bias)?,
        None => output,
    })
}

/// If the weight matrix has fewer elements than this, oneDNN's setup takes longer than the product.
const MIN_ONEDNN_WEIGHTS: usize = 64 * 64;

/// The smallest batch size at which libtorch dispatches a single-threaded convolution to oneDNN.
const ONEDNN_BATCH: i64 = 16;

/// Reshapes the input vectors into the pixels of `ONEDNN_BATCH` images, so that a 1x1 convolution computes the matrix
/// product. This is faster on AMD processors, where oneDNN's convolution uses 512-bit instructions and MKL's product
/// does not. On Intel processors, MKL is faster. Returns `None` unless the input is f32 and on the CPU, and its number
/// of vectors (batch rows times positions) is a positive multiple of `ONEDNN_BATCH`.
fn as_images(input: &Tensor, weight: &Tensor) -> Result<Option<Tensor>, PerSampleError> {
    let (size, kind) = (input.size(), input.kind());
    let width = size.last().copied().unwrap_or(0).max(1);
    let vector_count = input.numel() as i64 / width;
    let fits = kind == Kind::Float
        && vector_count % ONEDNN_BATCH == 0
        && vector_count > 0
        && weight.dim() == 2;
    if !fits || input.device() != Device::Cpu {
        return Ok(None);
    }
    let images = input.f_reshape([ONEDNN_BATCH, vector_count / ONEDNN_BATCH, 1, width])?;
    Ok(Some(images.f_permute([0, 3, 1, 2])?))
}

/// Computes the linear layer as a 1x1 convolution of `images`, which `as_images` made from `input`.
fn linear_via_convolution(
    images: &Tensor,
    input: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
) -> Result<Tensor, PerSampleError> {
    let mut size = input.size();
    if let (Some(last), Some(outputs)) = (size.last_mut(), weight.size().first()) {
        *last = *outputs;
    }
    let kernel = weight.f_unsqueeze(-1)?.f_unsqueeze(-1)?;
    let output = images.f_conv2d(&kernel, bias, [1, 1], [0, 0], [1, 1], 1)?;
    Ok(output.f_permute([0, 2, 3, 1])?.f_reshape(size)?)
}

#[cfg(target_arch = "x86_64")]
static ONEDNN_IS_FASTER: LazyLock<bool> = LazyLock::new(|| {
    let vendor = raw_cpuid::CpuId::new().get_vendor_info();
    let amd = vendor.is_some_and(|vendor| vendor.as_str() == "AuthenticAMD");
    amd && std::arch::is_x86_feature_detected!("avx512f")
});

#[cfg(not(target_arch = "x86_64"))]
static ONEDNN_IS_FASTER: LazyLock<bool> = LazyLock::new(|| false);

/// Returns, for each row of the batch, the gradients of the weight and the bias in factored form, each only if its flag
/// (`weight` or `bias`) is true.
pub(crate) fn gradient_forms(
    input: &Tensor,
    gradient: &Tensor,
    (weight, bias): (bool, bool),
) -> Result<(Option<GradientForm>, Option<GradientForm>), PerSampleError> {
    let (left, right) = (flatten_positions(gradient)?, flatten_positions(input)?);
    let bias = bias.then(|| GradientForm::Vector { values: left.shallow_clone() });
    Ok((weight.then_some(GradientForm::Outer { left, right }), bias))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On any machine, the matrix product and the 1x1 convolution give the same outputs and gradients.
    #[test]
    fn pointwise_convolution_equals_the_linear_layer() {
        let values = |size: &[i64], salt: f64| {
            let count = size.iter().product::<i64>();
            ((Tensor::arange(count, (Kind::Float, Device::Cpu)) + salt) * 0.7).sin().view(size)
        };
        let compare_paths = |size: &[i64], bias: bool| {
            let [input, weight] = [values(size, 0.0), values(&[24, 12], 3.0)]
                .map(|tensor| tensor.set_requires_grad(true));
            let bias = bias.then(|| values(&[24], 5.0));
            let images = as_images(&input, &weight).unwrap()?;
            let outputs = [
                linear_via_convolution(&images, &input, &weight, bias.as_ref()).unwrap(),
                input.linear(&weight, bias.as_ref()),
            ];
            let [found, expected] = outputs.map(|output| {
                let loss = (&output * values(&output.size(), 9.0)).sum(Kind::Float);
                let gradients = Tensor::run_backward(&[loss], &[&input, &weight], false, false);
                std::iter::once(output).chain(gradients).collect::<Vec<_>>()
            });
            assert_eq!(found.len(), expected.len());
            for (found, expected) in found.iter().zip(&expected) {
                assert_eq!(found.size(), expected.size());
                assert!(found.allclose(expected, 1e-5, 1e-4, false), "{found} {expected}");
            }
            Some(())
        };
        assert!(
            compare_paths(&[4, 8, 12], true).is_some() && compare_paths(&[16, 12], false).is_some()
        );
        // These 15 vectors cannot be split into `ONEDNN_BATCH` images.
        assert!(compare_paths(&[5, 3, 12], true).is_none());
    }
}
