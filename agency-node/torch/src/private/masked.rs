//! A masked language model (Devlin et al. 2019, "BERT", section 3.1).
//!
//! Tensors are named and laid out as in Hugging Face's `BertForMaskedLM`: the head has a linear layer, a normalisation
//! and a bias, and its output layer is tied to the word embeddings. The caller chooses the masked tokens. In shapes,
//! `B` is the batch size, `T` the number of tokens per text and `K` the number of masked positions per text.

use tch::Tensor;
use tributary_job::spec::ENCODER_EPSILON;

use super::encoder::{Encoder, EncoderOptions};
use super::nn::{Linear, Norm, cross_entropy};
use super::{Init, Network, ParameterId, Parameters, PerSampleError, Tape, expect_inputs};

/// An encoder with a head that predicts masked tokens.
#[derive(Debug)]
pub struct MaskedEncoder {
    encoder: Encoder,
    transform: Linear,
    norm: Norm,
    /// The output bias, `[vocabulary]`.
    bias: ParameterId,
}

impl MaskedEncoder {
    /// Builds the network, and adds its tensors to `parameters`.
    ///
    /// # Errors
    /// As [`Encoder::new`].
    pub fn new(
        parameters: &mut Parameters,
        options: EncoderOptions,
    ) -> Result<Self, PerSampleError> {
        let EncoderOptions { tokens, width, .. } = options;
        let encoder = Encoder::with_prefix(parameters, "bert.", options)?;
        let bias = parameters.add("cls.predictions.bias", &[tokens], Init::Zeros)?;
        let name = "cls.predictions.transform";
        let transform = Linear::new(parameters, &format!("{name}.dense"), width, width, true)?;
        let norm = format!("{name}.LayerNorm");
        let norm = Norm::layer(parameters, &norm, width, ENCODER_EPSILON)?;
        Ok(Self { encoder, transform, norm, bias })
    }

    /// Maps tokens `[B, T]` (-1 for padding) and positions `[B, K]` to the logits at those positions,
    /// `[B, K, vocabulary]`.
    ///
    /// # Errors
    /// As [`Encoder::forward_until`].
    pub fn logits(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        positions: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        let value = self.encoder.forward_until(tape, tokens, self.encoder.blocks.len())?;
        let width = value.size().last().copied().unwrap_or(1);
        let positions = positions.f_unsqueeze(-1)?.f_expand([-1, -1, width], false)?;
        let value = value.f_gather(1, &positions, false)?;
        let value = self.transform.forward(tape, &value)?.f_gelu("none")?;
        let value = self.norm.forward(tape, &value)?;
        tape.linear(&value, self.encoder.word_embeddings(), Some(self.bias))
    }
}

impl Network for MaskedEncoder {
    /// Inputs are tokens `[B, T]`, masked positions `[B, K]` and their original tokens `[B, K]` (-100 for ignored
    /// positions). Each text's summed loss is divided by K, so that suitable learning rates and clip norms do not
    /// depend on the context length.
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [tokens, positions, targets] = expect_inputs(inputs)?;
        let logits = self.logits(tape, tokens, positions)?;
        let masked_count = targets.size().last().copied().unwrap_or(1).max(1);
        Ok(cross_entropy(&logits, targets)?.f_div_scalar(masked_count as f64)?)
    }
}
