//! Private training of neural networks on libtorch: the gradient of each privacy unit from one backward pass.
//!
//! A forward pass goes through a [`Tape`], which records the kind, input and pre-activation of each operation with
//! parameters. The parameters do not set `requires_grad`; the pre-activations of the first trainable layers are the
//! autograd leaves. One backward pass of the summed loss to the pre-activations yields all terms of the per-unit norms
//! and of the clipped sum (Goodfellow 2015; Bu et al. 2023, "book-keeping"), so no second backward pass is needed.
//!
//! # Guarantees
//! * A privacy unit is one row of the batch, or consecutive rows whose gradients are summed before the norm is taken.
//! * The gradients of all uses of a parameter (tied embeddings) are summed before the norm is taken.
//! * Frozen parameters need no gradient work, and layers that run before the first trainable one are not recorded on
//!   the tape.
//! * A computed norm is an upper bound on the norm of the values that are added to the sum.
//! * A unit with a non-finite value contributes exact zeros.
//! * Sums within a unit use f32 and depend on that unit alone.
//! * Sums over units use f64, and [`float_error`] bounds the sensitivity that rounding adds.
//! * Memory depends on the microbatch size and not on the batch size; a few units' gradients are held at a time.
//!   Units that share passes also need the fixed room of `row_factors.rs`.
//!
//! There is no batch normalisation, because it mixes records. Dropout seeds arrive with the rows, so this module draws
//! no random numbers. This module must not depend on code that handles noise, privacy budgets, files or peers.

mod by_tensor;
mod contribution;
pub mod convolutional;
pub mod encoder;
pub(crate) mod gradient;
pub(crate) mod kernels;
pub mod masked;
pub mod models;
pub mod nn;
mod ops;
mod parameters;
pub mod pretrained;
pub(crate) mod row_factors;
pub mod step;
mod sums;
mod tape;
#[cfg(test)]
mod tests;
mod unit_gradient;

pub use ops::conv::Geometry;
pub use ops::convolution::Convolution;
pub use parameters::{Init, ParameterId, Parameters};
pub use step::{clipped_sum, float_error, plain_gradient};
pub use tape::{Network, Tape};

use tch::{TchError, Tensor};

/// A failure to compute per-sample gradients.
#[derive(Debug, thiserror::Error)]
pub enum PerSampleError {
    /// The network definition is invalid.
    #[error("network: {0}")]
    Network(String),
    /// The inputs do not match the network.
    #[error("examples: {0}")]
    Examples(String),
    /// libtorch failed.
    #[error("libtorch: {0}")]
    Torch(#[from] TchError),
}

/// Returns the inputs as an array, or an error unless there are exactly `N`.
pub(crate) fn expect_inputs<const N: usize>(
    inputs: &[Tensor],
) -> Result<&[Tensor; N], PerSampleError> {
    let wrong_count =
        |_| PerSampleError::Examples(format!("found {} inputs, expected {N}", inputs.len()));
    inputs.try_into().map_err(wrong_count)
}
