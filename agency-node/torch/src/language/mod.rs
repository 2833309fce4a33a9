//! [`Trainer`](tributary_training::Trainer) for text on libtorch.
//!
//! [`LanguageTrainer`] learns the next token with a decoder, [`PretrainedTrainer`] with adapters on a pretrained one,
//! [`MaskedTrainer`] masked tokens with an encoder, [`ClassifierTrainer`] a text's label with an encoder or with
//! adapters on a frozen one; `unit_trainer.rs` and `unit_sums.rs` have the code shared with images.
//!
//! No trained state persists between calls. Each cached value (`frozen_cache.rs`) is a function of a text and a
//! public file. Memory depends on the job's `microbatch` and not on the batch.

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

/// Computes a window's losses from logits `[1, T, tokens]` and targets `[1, T]`. Negative targets are ignored.
fn token_losses(logits: &Tensor, targets: &Tensor) -> Result<TokenLosses, PerSampleError> {
    let nats = cross_entropy(logits, targets)?.f_sum(Kind::Double)?;
    let count = |which: Tensor| -> Result<u64, PerSampleError> {
        Ok(which.f_sum(Kind::Int64)?.f_int64_value(&[])?.unsigned_abs())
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
