//! A small decoder that is trained from scratch.

use tch::Tensor;

use super::nn::{Block, BlockOptions, Norm, cross_entropy};
use super::{Init, Network, ParameterId, Parameters, PerSampleError, Tape, expect_inputs};

/// A decoder of pre-norm blocks with tied embeddings. Its inputs are the IDs of the input tokens and the IDs of the
/// tokens to predict, each `[B, T]` for `B` texts of `T` tokens.
#[derive(Debug)]
pub struct Decoder {
    /// The token embedding, which is tied to the output layer.
    pub table: ParameterId,
    /// The transformer blocks.
    pub blocks: Vec<Block>,
    norm: Norm,
}

/// Builds a decoder with `blocks` transformer blocks. `tokens` is the vocabulary size.
///
/// # Errors
/// As [`Block::new`].
pub fn decoder(
    parameters: &mut Parameters,
    tokens: i64,
    blocks: usize,
    options: BlockOptions,
) -> Result<Decoder, PerSampleError> {
    let width = options.attention.width;
    let init = Init::Uniform(1.0 / (width.max(1) as f64).sqrt());
    let table = parameters.add("model.embed_tokens.weight", &[tokens, width], init)?;
    let blocks = (0..blocks)
        .map(|i| Block::new(parameters, &format!("model.layers.{i}"), options))
        .collect::<Result<_, _>>()?;
    let norm = if options.rms {
        Norm::rms(parameters, "model.norm", width, options.eps)?
    } else {
        Norm::layer(parameters, "model.norm", width, options.eps)?
    };
    Ok(Decoder { table, blocks, norm })
}

impl Decoder {
    /// Maps tokens `[B, T]` to logits `[B, T, vocabulary]`.
    ///
    /// # Errors
    /// A token outside the vocabulary, or a failure of libtorch.
    pub fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        let value = self.blocks(tape, tokens)?;
        let value = self.norm.forward(tape, &value)?;
        tape.linear(&value, self.table, None)
    }

    /// Maps tokens `[B, T]` to the logits of the next token, `[B, vocabulary]`.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    pub fn next(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        let value = self.blocks(tape, tokens)?.f_select(1, -1)?;
        let value = self.norm.forward(tape, &value)?;
        tape.linear(&value, self.table, None)
    }

    fn blocks(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        let mut value = tape.embedding(tokens, self.table)?;
        for block in &self.blocks {
            value = block.forward(tape, &value, None)?;
        }
        Ok(value)
    }
}

impl Network for Decoder {
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [input, targets] = expect_inputs(inputs)?;
        cross_entropy(&self.logits(tape, input)?, targets)
    }
}
