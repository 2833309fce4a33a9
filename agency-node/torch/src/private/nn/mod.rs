//! Neural network layers: linear layers with adapters, normalisation, attention and transformer blocks. They run on the
//! tape, which records operations to compute per-row gradients.
//!
//! This module is independent of clipping.

mod attention;
mod block;
mod linear;
mod norm;

pub use attention::{Attention, AttentionOptions, Rotary};
pub use block::{Block, BlockOptions};
pub use linear::{Linear, Lora};
pub use norm::Norm;

use tch::{Kind, Tensor};

use super::PerSampleError;

/// A multiple of the SIMD block size of libtorch's elementwise functions on every processor. The values after a
/// tensor's last whole block take a different code path, which may round differently.
pub(crate) const SIMD_BLOCK: i64 = 64;

/// Returns the losses `[B]` of `B` batch rows, each the cross-entropy summed over the row's positions. Takes logits
/// `[B, ..., classes]`, targets `[B, ...]` (i64); positions with the target -100 are ignored.
///
/// # Errors
/// Shapes that do not fit, or a failure of libtorch.
pub fn cross_entropy(logits: &Tensor, targets: &Tensor) -> Result<Tensor, PerSampleError> {
    let size = logits.size();
    let classes = size.last().copied().unwrap_or(0);
    let none = None::<Tensor>;
    let losses = logits.f_reshape([-1, classes])?.f_cross_entropy_loss(
        &targets.f_reshape([-1])?,
        none,
        tch::Reduction::None,
        -100,
        0.0,
    )?;
    match size.len() {
        0..=2 => Ok(losses),
        _ => {
            let rows = losses.f_view([size[0], -1])?;
            Ok(rows.f_sum_dim_intlist(1, false, None::<Kind>)?)
        }
    }
}

/// Returns the losses `[B]` of `B` rows, from logits `[B, outputs]` and labels `[B]` (i64, -100 for ignored rows). The
/// loss is binary cross-entropy for one output, and softmax cross-entropy for several.
///
/// # Errors
/// Shapes that do not fit, or a failure of libtorch.
pub fn label_loss(logits: &Tensor, labels: &Tensor) -> Result<Tensor, PerSampleError> {
    if logits.size().last().is_some_and(|outputs| *outputs > 1) {
        return cross_entropy(logits, labels);
    }
    // libtorch may round the elements after a tensor's last whole SIMD block differently. Pad to whole blocks, so that
    // there are no such elements.
    let rows = labels.numel() as i64;
    let padding = (SIMD_BLOCK - rows % SIMD_BLOCK) % SIMD_BLOCK;
    let pad = |values: &Tensor| values.f_constant_pad_nd([0, padding]);
    let (logit, labels) = (pad(&logits.f_squeeze_dim(1)?)?, pad(labels)?);
    let is_labelled = labels.f_ge(0)?.f_to_kind(logit.kind())?;
    let label = labels.f_clamp_min(0)?.f_to_kind(logit.kind())?;
    let none = None::<Tensor>;
    let loss = logit.f_binary_cross_entropy_with_logits(
        &label,
        none.as_ref(),
        none.as_ref(),
        tch::Reduction::None,
    )?;
    Ok(loss.f_mul(&is_labelled)?.f_narrow(0, 0, rows)?)
}
