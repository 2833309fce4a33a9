//! A linear map over the last dimension: `y = x W^T + b`.
//!
//! The gradient of a row with respect to W is the sum over positions of `g_t x_t^T`, and with respect to b the sum of
//! `g_t`.

use std::sync::LazyLock;

use tch::{Device, Kind, Tensor};

use super::{GradientForm, positions};
use crate::private::PerSampleError;

/// Input `[B, ..., in]`, weight `[out, in]`; the product is computed in the data type `products`, and the output has
/// the input's type.
pub(crate) fn forward(
    input: &Tensor,
    weight: &Tensor,
    bias: Option<&Tensor>,
    products: Kind,
) -> Result<Tensor, PerSampleError> {
    if products == input.kind() {
        let uses_onednn = *ONEDNN_IS_FASTER && weight.numel() >= MIN_ONEDNN_WEIGHTS;
        let images = if uses_onednn { as_images(input, weight)? } else { None };
        return match images {
            Some(images) => convolved(&images, input, weight, bias),
            None => Ok(input.f_linear(weight, bias)?),
        };
    }
    let (low_precision, weight) = (input.f_to_kind(products)?, weight.f_to_kind(products)?);
    let output = low_precision.f_linear(&weight, None::<&Tensor>)?.f_to_kind(input.kind())?;
    Ok(match bias {
        Some(bias) => output.f_add(bias)?,
        None => output,
    })
}

/// Below this many weights, oneDNN's setup takes longer than the product.
const MIN_ONEDNN_WEIGHTS: usize = 64 * 64;

/// The batch size at which libtorch dispatches a single-threaded convolution to oneDNN.
const ONEDNN_BATCH: i64 = 16;

/// Reshapes rows into images, so that a 1x1 convolution computes the matrix product. On AMD processors, oneDNN's
/// convolution uses 512-bit instructions and MKL's product does not. On Intel processors, MKL is faster.
fn as_images(input: &Tensor, weight: &Tensor) -> Result<Option<Tensor>, PerSampleError> {
    let (size, kind) = (input.size(), input.kind());
    let width = size.last().copied().unwrap_or(0).max(1);
    let points = input.numel() as i64 / width;
    let fits = kind == Kind::Float && points % ONEDNN_BATCH == 0 && points > 0 && weight.dim() == 2;
    if !fits || input.device() != Device::Cpu {
        return Ok(None);
    }
    let images = input.f_reshape([ONEDNN_BATCH, points / ONEDNN_BATCH, 1, width])?;
    Ok(Some(images.f_permute([0, 3, 1, 2])?))
}

fn convolved(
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

pub(crate) fn forms(
    input: &Tensor,
    gradient: &Tensor,
    (weight, bias): (bool, bool),
) -> Result<(Option<GradientForm>, Option<GradientForm>), PerSampleError> {
    let (left, right) = (positions(gradient)?, positions(input)?);
    let bias = bias.then(|| GradientForm::Vector { values: left.shallow_clone() });
    Ok((weight.then_some(GradientForm::Outer { left, right }), bias))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On any machine, both paths give the same outputs and gradients.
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
            let ways = [
                convolved(&images, &input, &weight, bias.as_ref()).unwrap(),
                input.linear(&weight, bias.as_ref()),
            ];
            let [found, wanted] = ways.map(|output| {
                let loss = (&output * values(&output.size(), 9.0)).sum(Kind::Float);
                let gradients = Tensor::run_backward(&[loss], &[&input, &weight], false, false);
                std::iter::once(output).chain(gradients).collect::<Vec<_>>()
            });
            assert_eq!(found.len(), wanted.len());
            for (found, wanted) in found.iter().zip(&wanted) {
                assert_eq!(found.size(), wanted.size());
                assert!(found.allclose(wanted, 1e-5, 1e-4, false), "{found} {wanted}");
            }
            Some(())
        };
        assert!(
            compare_paths(&[4, 8, 12], true).is_some() && compare_paths(&[16, 12], false).is_some()
        );
        // An input that cannot be split into that many images.
        assert!(compare_paths(&[5, 3, 12], true).is_none());
    }
}
