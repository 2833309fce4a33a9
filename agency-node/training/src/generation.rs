//! Autoregressive text generation with a decoder.

use crate::batch::Rows;
use crate::trainer::{Trainer, TrainerError};

/// Generates `count` texts of `context` tokens, each continuing the prompt token `first`, which is not part of the
/// returned text. At each position, `choose` is called once per text with the next-token logits, and returns the token
/// to append.
///
/// # Errors
/// As [`Trainer::next_logits`].
pub fn generate_texts(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    (first, count, context): (u32, usize, usize),
    mut choose: impl FnMut(&[f32]) -> u32,
) -> Result<Vec<Vec<u32>>, TrainerError> {
    let mut texts = vec![vec![first]; count];
    for length in 1..=context {
        // Tokens are below 2^24, so f32 represents them exactly.
        let prefixes: Vec<f32> = texts.iter().flatten().map(|token| *token as f32).collect();
        let logits = trainer.next_logits(parameters, Rows::new(&prefixes, length)?)?;
        for (text, logits) in texts.iter_mut().zip(logits.chunks_exact(trainer.outputs().max(1))) {
            text.push(choose(logits));
        }
    }
    Ok(texts.into_iter().map(|text| text.into_iter().skip(1).collect()).collect())
}
