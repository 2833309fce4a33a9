//! A text classifier that caches the output of the encoder blocks that precede the first block with an adapter.
//!
//! Those blocks are frozen, so their output depends only on the text, and training runs only the remaining blocks. Each
//! text is computed separately and without padding, so its cached output cannot depend on other texts in the batch. In
//! shapes, `B` is the batch size and `T` the number of token positions.

use tch::{Kind, Tensor, no_grad};
use tributary_job::Centre;
use tributary_job::family::Pooling;

use crate::frozen_cache::FrozenCache;
use crate::private::encoder::Encoder;
use crate::private::nn::{Linear, label_loss};
use crate::private::{Network, Parameters, PerSampleError, Tape};

/// An encoder whose first `frozen_blocks` blocks are frozen, with a classification head that has one logit (binary
/// cross-entropy) or one per class.
#[derive(Debug)]
pub struct EncoderClassifier {
    encoder: Encoder,
    head: Linear,
    frozen_blocks: usize,
    cache: FrozenCache,
    pooling: Pooling,
    /// The L2 norm to which the head's input is scaled, if it is scaled.
    embedding_norm: Option<f64>,
    /// The map from a scaled embedding to the head's input, in the current call.
    pub(super) centre: Option<Centre>,
}

impl EncoderClassifier {
    /// Creates the classifier. `base` names the shared cache, and must identify everything besides the text that the
    /// frozen blocks' output depends on.
    pub(super) fn new(encoder: Encoder, head: Linear, base: &str, frozen_blocks: usize) -> Self {
        let cache = FrozenCache::shared(format!("{base} {frozen_blocks}"));
        Self {
            encoder,
            head,
            frozen_blocks,
            cache,
            pooling: Pooling::Mean,
            embedding_norm: None,
            centre: None,
        }
    }

    /// Sets how each text's embedding is pooled, and the L2 norm to which it is scaled before the head reads it.
    pub(super) fn with_embedding(self, pooling: Pooling, embedding_norm: Option<f64>) -> Self {
        Self { pooling, embedding_norm, ..self }
    }

    /// Scales each row of `[B, width]` as [`tributary_job::spec::scale_to_norm`] does, and then centres it.
    fn scaled(&self, embeddings: Tensor) -> Result<Tensor, PerSampleError> {
        let Some(norm) = self.embedding_norm else { return Ok(embeddings) };
        let squares = embeddings.f_square()?.f_sum_dim_intlist(1, true, None::<Kind>)?;
        // The lower limit keeps the zeros of a padding row, and its derivative, finite.
        let found = squares.f_clamp_min(1e-20)?.f_sqrt()?;
        let scaled = embeddings.f_div(&found)?.f_mul_scalar(norm)?;
        let Some(Centre { mean, scale }) = &self.centre else { return Ok(scaled) };
        let mean = Tensor::f_from_slice(mean)?.f_to(scaled.device())?.f_to_kind(scaled.kind())?;
        Ok(scaled.f_sub(&mean)?.f_mul_scalar(f64::from(*scale))?)
    }

    /// Each text's pooled output of the encoder, `[B, width]`.
    pub(super) fn embedding(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        let value = match self.frozen_blocks {
            0 => self.encoder.forward_until(tape, tokens, 0)?,
            _ => self.frozen_outputs(tape.parameters(), tokens)?,
        };
        self.encoder.pooled_from(tape, value, tokens, (self.frozen_blocks, self.pooling))
    }

    /// Returns the frozen blocks' output for one text, `[length, width]`, without using the cache.
    pub(super) fn token_states(
        &self,
        parameters: &Parameters,
        tokens: &[i64],
    ) -> Result<Vec<f32>, PerSampleError> {
        let row = Tensor::f_from_slice(tokens)?.f_unsqueeze(0)?.f_to(parameters.device())?;
        let states = no_grad(|| {
            self.encoder.forward_until(&mut Tape::plain(parameters), &row, self.frozen_blocks)
        })?;
        Ok(crate::tensors::to_f32(&states.f_to_kind(Kind::Float)?)?)
    }

    /// Returns logits `[B, outputs]`. For a text pair, the head reads the cosine similarity of the embeddings.
    pub(super) fn logits(
        &self,
        tape: &mut Tape<'_>,
        texts: &[Tensor],
    ) -> Result<Tensor, PerSampleError> {
        let head_input = match texts {
            [text] => self.scaled(self.embedding(tape, text)?)?,
            [first, second] => {
                let (first, second) = (self.embedding(tape, first)?, self.embedding(tape, second)?);
                Tensor::f_cosine_similarity(&first, &second, 1, 1e-8)?.f_unsqueeze(1)?
            }
            _ => {
                return Err(PerSampleError::Examples(format!(
                    "found {} texts per row, expected 1 or 2",
                    texts.len()
                )));
            }
        };
        self.head.forward(tape, &head_input)
    }

    /// Returns the input of the first block with adapters, `[B, T, width]`, padded with zeros.
    fn frozen_outputs(
        &self,
        parameters: &Parameters,
        tokens: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        let positions = tokens.size().last().copied().unwrap_or(0);
        let token_ids = Vec::<i64>::try_from(tokens.f_flatten(0, -1)?)?;
        let mut texts = Vec::new();
        for row in token_ids.chunks_exact(positions.max(1) as usize) {
            let length = row.iter().take_while(|token| **token >= 0).count();
            let value = self.frozen_output(parameters, &row[..length])?;
            let padding = positions - length as i64;
            texts.push(value.f_constant_pad_nd([0, 0, 0, padding])?);
        }
        Ok(Tensor::f_stack(&texts, 0)?.f_to(parameters.device())?)
    }

    /// Returns the frozen blocks' output for one text, `[length, width]`, in main memory.
    fn frozen_output(
        &self,
        parameters: &Parameters,
        tokens: &[i64],
    ) -> Result<Tensor, PerSampleError> {
        if tokens.is_empty() {
            let options = (parameters.kind(), tch::Device::Cpu);
            return Ok(Tensor::f_zeros([0, self.encoder.width()], options)?);
        }
        let record: Vec<f32> = tokens.iter().map(|token| *token as f32).collect();
        let outputs = self.cache.fetch_or_compute(&record, || {
            let row = Tensor::f_from_slice(tokens)?.f_unsqueeze(0)?.f_to(parameters.device())?;
            let run_frozen_blocks = || {
                self.encoder.forward_until(&mut Tape::plain(parameters), &row, self.frozen_blocks)
            };
            Ok(vec![no_grad(run_frozen_blocks)?.f_squeeze_dim(0)?])
        })?;
        outputs
            .into_iter()
            .next()
            .ok_or_else(|| PerSampleError::Examples("the cache entry of a text is empty".into()))
    }
}

impl Network for EncoderClassifier {
    fn cache(&self) -> Option<&FrozenCache> {
        (self.frozen_blocks > 0).then_some(&self.cache)
    }

    /// The inputs are tokens `[B, T]`, then the second text's tokens for text pairs, then labels `[B]` (i64, -100 for
    /// ignored rows).
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let Some((labels, texts)) = inputs.split_last() else {
            return Err(PerSampleError::Examples(
                "found no inputs, expected tokens and labels".into(),
            ));
        };
        label_loss(&self.logits(tape, texts)?, labels)
    }
}
