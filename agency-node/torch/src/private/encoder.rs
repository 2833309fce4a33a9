//! An encoder of post-norm blocks (Devlin et al. 2019, "BERT", and its variants), with mean pooling over a text's
//! tokens.
//!
//! Tensors are named and laid out as in Hugging Face's `BertModel` without its pooler. The pooling is that of
//! sentence-transformers. There is no dropout.

use tch::{Kind, Tensor};
use tributary_job::family::{EncoderKind, Pooling};

use super::nn::{Attention, AttentionOptions, Linear, Norm};
use super::{Init, ParameterId, Parameters, PerSampleError, Tape};

/// Sizes of an encoder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EncoderOptions {
    /// The BERT variant.
    pub kind: EncoderKind,
    /// Vocabulary size.
    pub tokens: i64,
    /// Maximum sequence length.
    pub positions: i64,
    /// Number of transformer blocks.
    pub layers: usize,
    /// Embedding width, a multiple of `heads`.
    pub width: i64,
    /// Number of attention heads.
    pub heads: i64,
    /// Inner width of the feed-forward part.
    pub hidden: i64,
}

/// An encoder over token indices `[B, T]`, for `B` texts that are padded with -1 to length `T`.
#[derive(Debug)]
pub struct Encoder {
    /// Token and position embeddings.
    tables: [ParameterId; 2],
    /// Token type embeddings.
    types: Option<ParameterId>,
    norm: Norm,
    /// The transformer blocks.
    pub blocks: Vec<EncoderBlock>,
    options: EncoderOptions,
}

/// A block: `norm(x + attention(x))`, then `norm(x + down(gelu(up(x))))`.
#[derive(Debug)]
pub struct EncoderBlock {
    /// Attention.
    pub attention: Attention,
    /// First linear layer of the feed-forward part.
    pub up: Linear,
    /// Second linear layer of the feed-forward part.
    pub down: Linear,
    norms: [Norm; 2],
}

impl Encoder {
    /// Builds the encoder, and adds its tensors to `parameters`.
    ///
    /// # Errors
    /// A width that is not a multiple of the number of heads, duplicate parameter names, or a failure of libtorch.
    pub fn new(
        parameters: &mut Parameters,
        options: EncoderOptions,
    ) -> Result<Self, PerSampleError> {
        Self::with_prefix(parameters, "", options)
    }

    /// As [`Encoder::new`], with `prefix` before every parameter's name.
    ///
    /// # Errors
    /// As [`Encoder::new`].
    pub fn with_prefix(
        parameters: &mut Parameters,
        prefix: &str,
        options: EncoderOptions,
    ) -> Result<Self, PerSampleError> {
        let EncoderOptions { kind, tokens, positions, layers, width, .. } = options;
        let mut table = |part: &str, rows: i64| {
            let name = format!("{prefix}embeddings.{part}_embeddings.weight");
            parameters.add(&name, &[rows, width], Init::Uniform(0.05))
        };
        let position_offset = i64::from(kind.skipped_positions());
        let tables = [table("word", tokens)?, table("position", positions + position_offset)?];
        let types = match i64::from(kind.token_types()) {
            0 => None,
            types => Some(table("token_type", types)?),
        };
        let norm = format!("{prefix}embeddings.LayerNorm");
        let norm = Norm::layer(parameters, &norm, width, kind.epsilon())?;
        let blocks = (0..layers)
            .map(|i| EncoderBlock::new(parameters, &format!("{prefix}encoder.layer.{i}"), options))
            .collect::<Result<_, _>>()?;
        Ok(Self { tables, types, norm, blocks, options })
    }

    /// The word embeddings `[vocabulary, width]`.
    pub fn word_embeddings(&self) -> ParameterId {
        let [word, ..] = self.tables;
        word
    }

    /// Maps tokens `[B, T]` to the input of block `block`, `[B, T, width]`.
    ///
    /// # Errors
    /// More positions than the encoder has, or a failure of libtorch.
    pub fn forward_until(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        block: usize,
    ) -> Result<Tensor, PerSampleError> {
        let &[_, positions] = &tokens.size()[..] else {
            return Err(PerSampleError::Examples(format!(
                "tokens must have two dimensions, but have the shape {:?}",
                tokens.size()
            )));
        };
        if positions > self.options.positions {
            let limit = self.options.positions;
            let message = format!(
                "the text has {positions} tokens, but the encoder has only {limit} positions"
            );
            return Err(PerSampleError::Examples(message));
        }
        let mask = attention_mask(tokens)?;
        let tokens = tokens.f_clamp_min(0)?;
        let [word, position] = self.tables;
        let position_offset = i64::from(self.options.kind.skipped_positions());
        let kind_and_device = (Kind::Int64, tokens.device());
        let position_ids =
            Tensor::f_arange_start(position_offset, position_offset + positions, kind_and_device)?;
        let position_ids = position_ids.f_unsqueeze(0)?.f_expand_as(&tokens)?.f_contiguous()?;
        let mut value =
            tape.embedding(&tokens, word)?.f_add(&tape.embedding(&position_ids, position)?)?;
        if let Some(types) = self.types {
            value = value.f_add(&tape.embedding(&tokens.f_zeros_like()?, types)?)?;
        }
        let mut value = self.norm.forward(tape, &value)?;
        for block in self.blocks.iter().take(block) {
            value = block.forward(tape, &value, &mask)?;
        }
        Ok(value)
    }

    /// Passes `value` through the blocks from index `block` onwards, and returns each text's pooled output,
    /// `[B, width]`. An empty text gives zeros.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn pooled_from(
        &self,
        tape: &mut Tape<'_>,
        mut value: Tensor,
        tokens: &Tensor,
        (block, pooling): (usize, Pooling),
    ) -> Result<Tensor, PerSampleError> {
        let mask = attention_mask(tokens)?;
        for block in self.blocks.iter().skip(block) {
            value = block.forward(tape, &value, &mask)?;
        }
        let weights = tokens.f_ge(0)?.f_to_kind(value.kind())?.f_unsqueeze(-1)?;
        if pooling == Pooling::First {
            return Ok(value.f_mul(&weights)?.f_select(1, 0)?);
        }
        let count = weights.f_sum_dim_intlist(1, false, None::<Kind>)?.f_clamp_min(1.0)?;
        let sum = value.f_mul(&weights)?.f_sum_dim_intlist(1, false, None::<Kind>)?;
        Ok(sum.f_div(&count)?)
    }

    /// Width of the encoder's output.
    pub fn width(&self) -> i64 {
        self.options.width
    }
}

/// Returns the boolean attention mask `[B, 1, 1, T]`. A padding row without tokens attends to its first position, which
/// avoids NaN; its loss is ignored.
fn attention_mask(tokens: &Tensor) -> Result<Tensor, PerSampleError> {
    let first = Tensor::f_from_slice(&[0i64])?.f_to(tokens.device())?;
    let positions = tokens.size().last().copied().unwrap_or(0);
    Ok(tokens.f_ge(0)?.f_index_fill(1, &first, 1)?.f_view([-1, 1, 1, positions])?)
}

impl EncoderBlock {
    fn new(
        parameters: &mut Parameters,
        name: &str,
        options: EncoderOptions,
    ) -> Result<Self, PerSampleError> {
        let EncoderOptions { kind, width, heads, hidden, .. } = options;
        let epsilon = kind.epsilon();
        let mut linear = |part: &str, inputs, outputs| {
            Linear::new(parameters, &format!("{name}.{part}"), inputs, outputs, true)
        };
        let query = linear("attention.self.query", width, width)?;
        let key = linear("attention.self.key", width, width)?;
        let value = linear("attention.self.value", width, width)?;
        let output = linear("attention.output.dense", width, width)?;
        let options =
            AttentionOptions { width, heads, causal: false, bias: true, rotary_base: None };
        let attention = Attention::from_projections([query, key, value, output], options)?;
        let first =
            Norm::layer(parameters, &format!("{name}.attention.output.LayerNorm"), width, epsilon)?;
        let mut linear = |part: &str, inputs, outputs| {
            Linear::new(parameters, &format!("{name}.{part}"), inputs, outputs, true)
        };
        let up = linear("intermediate.dense", width, hidden)?;
        let down = linear("output.dense", hidden, width)?;
        let second = Norm::layer(parameters, &format!("{name}.output.LayerNorm"), width, epsilon)?;
        Ok(Self { attention, up, down, norms: [first, second] })
    }

    fn forward(
        &self,
        tape: &mut Tape<'_>,
        input: &Tensor,
        mask: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        let [first, second] = &self.norms;
        let attended = self.attention.forward(tape, input, Some(mask))?;
        let value = first.forward(tape, &input.f_add(&attended)?)?;
        let hidden = self.up.forward(tape, &value)?.f_gelu("none")?;
        let feed_forward = self.down.forward(tape, &hidden)?;
        second.forward(tape, &value.f_add(&feed_forward)?)
    }
}
