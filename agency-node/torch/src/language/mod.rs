//! [`Trainer`](tributary_training::Trainer) implementations for text on libtorch.
//!
//! [`LanguageTrainer`] trains a decoder to predict the next token, and [`PretrainedTrainer`] trains adapters on a
//! pretrained decoder. [`MaskedTrainer`] trains an encoder to predict masked tokens. [`ClassifierTrainer`] trains a
//! classification head, together with either a whole encoder or adapters on a frozen one. `unit_trainer.rs` and
//! `unit_sums.rs` have the code shared with the image trainer.
//!
//! No trained state persists between calls. Each cached activation (`frozen_cache.rs`) depends only on one text and the
//! public base model. Memory use depends on the job's `microbatch` and not on the batch size.

mod checkpoint;
mod classifier;
mod decoder;
mod frozen_blocks;
mod masked;
mod masking;
mod pretrained;
mod texts;
mod windows;

use tch::{Kind, Tensor};
use tributary_training::TokenLosses;

use crate::private::PerSampleError;
use crate::private::nn::cross_entropy;
pub use classifier::ClassifierTrainer;
pub use decoder::LanguageTrainer;
pub use masked::MaskedTrainer;
pub use pretrained::PretrainedTrainer;

/// Computes the losses of one window of `T` tokens from logits `[1, T, vocabulary]` and targets `[1, T]`. Positions
/// whose target token ID is below 0 are ignored.
fn token_losses(logits: &Tensor, targets: &Tensor) -> Result<TokenLosses, PerSampleError> {
    let nats = cross_entropy(logits, targets)?.f_sum(Kind::Double)?;
    let count = |mask: Tensor| -> Result<u64, PerSampleError> {
        Ok(mask.f_sum(Kind::Int64)?.f_int64_value(&[])?.unsigned_abs())
    };
    Ok(TokenLosses {
        nats: nats.f_double_value(&[])?,
        tokens: count(targets.f_ge(0)?)?,
        correct: count(logits.f_argmax(-1, false)?.f_eq_tensor(targets)?)?,
    })
}

#[cfg(test)]
mod classifier_tests;
#[cfg(test)]
mod hugging_face_tests;
#[cfg(test)]
mod masked_tests;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
