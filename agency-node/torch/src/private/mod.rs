//! Private training of neural networks on libtorch: per-unit gradients from one backward pass.
//!
//! A forward pass goes through a [`Tape`], which records for each operation with parameters its
//! kind, input and pre-activation. The parameters carry no `requires_grad`; the first
//! pre-activations are the leaves. One backward pass of the summed loss towards the pre-activations
//! yields all terms of the per-unit norms and the clipped sum (Goodfellow 2015; Bu et al.
//! 2023, "book-keeping"); there is no second one.
//!
//! # Guarantees
//! * A unit is one row of the examples, or several consecutive ones summed before the norm.
//! * Parameters used several times (tied embeddings) are summed before the norm. Frozen parameters cost nothing; below
//!   the first trainable one nothing is recorded.
//! * A norm is an upper bound of the norm of the numbers that are added. A unit with a value that is not finite
//!   contributes exact zeros.
//! * Within a unit sums are made in f32 and depend on that unit alone; over units they are made in f64, and
//!   [`float_error`] bounds what rounding adds to their sensitivity.
//! * Memory depends on the microbatch and not on the batch; a few units' gradients are held at a time.
//!
//! There is no batch normalisation, because it mixes records. Dropout seeds arrive with the rows, so this module draws
//! no random numbers. It must not depend on noise, budgets, files or peers.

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
mod probe;
pub mod step;
mod sums;
mod tape;
#[cfg(test)]
mod tests;

pub use ops::conv::Geometry;
pub use ops::convolution::Convolution;
pub use parameters::{Init, ParameterId, Parameters};
pub use probe::{Independence, probe_independence};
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
    let other = |_| PerSampleError::Examples(format!("{} inputs, not {N}", inputs.len()));
    inputs.try_into().map_err(other)
}
