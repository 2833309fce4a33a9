//! One block of a transformer: attention and a feed-forward part, each after a normalisation and
//! with a residual connection (pre-norm).

use tch::Tensor;

use super::{Attention, AttentionOptions, Linear, Norm};
use crate::private::{Parameters, PerSampleError, Tape};

/// Shape of a block.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BlockOptions {
    /// The attention layer's options.
    pub attention: AttentionOptions,
    /// Inner width of the feed-forward part.
    pub hidden: i64,
    /// Whether the feed-forward part is gated: `down(silu(gate(x)) * up(x))` (SwiGLU, Shazeer 2020)
    /// instead of `down(gelu(up(x)))`.
    pub gated: bool,
    /// Whether to use root-mean-square normalisation instead of layer normalisation.
    pub rms: bool,
    /// The small constant that the normalisation layers add under the square root for numerical stability.
    pub eps: f64,
}

/// A block: `x + attention(norm(x))`, then `x + feed_forward(norm(x))`.
#[derive(Debug, Clone)]
pub struct Block {
    /// Attention.
    pub attention: Attention,
    /// Gate of the feed-forward part, if it has one.
    pub gate: Option<Linear>,
    /// First linear layer of the feed-forward part.
    pub up: Linear,
    /// Second linear layer of the feed-forward part.
    pub down: Linear,
    norms: [Norm; 2],
}

impl Block {
    /// Adds the block's parameters, with `name` as the prefix of their names.
    ///
    /// # Errors
    /// As [`Attention::new`].
    pub fn new(
        parameters: &mut Parameters,
        name: &str,
        options: BlockOptions,
    ) -> Result<Self, PerSampleError> {
        let BlockOptions { attention, hidden, gated, rms, eps } = options;
        let width = attention.width;
        let norm = |parameters: &mut Parameters, part: &str| {
            if rms {
                Norm::rms(parameters, &format!("{name}.{part}"), width, eps)
            } else {
                Norm::layer(parameters, &format!("{name}.{part}"), width, eps)
            }
        };
        let attention_norm = norm(parameters, "input_layernorm")?;
        let bias = attention.bias;
        let attention = Attention::new(parameters, &format!("{name}.self_attn"), attention)?;
        let feed_forward_norm = norm(parameters, "post_attention_layernorm")?;
        let gate = if gated {
            let name = format!("{name}.mlp.gate_proj");
            Some(Linear::new(parameters, &name, width, hidden, bias)?)
        } else {
            None
        };
        let up = Linear::new(parameters, &format!("{name}.mlp.up_proj"), width, hidden, bias)?;
        let down = Linear::new(parameters, &format!("{name}.mlp.down_proj"), hidden, width, bias)?;
        Ok(Self { attention, gate, up, down, norms: [attention_norm, feed_forward_norm] })
    }

    /// Applies the block to a tensor of shape `[batch, tokens, width]`, preserving the shape. See
    /// [`Attention::forward`] for `mask`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn forward(
        &self,
        tape: &mut Tape<'_>,
        input: &Tensor,
        mask: Option<&Tensor>,
    ) -> Result<Tensor, PerSampleError> {
        let [attention_norm, feed_forward_norm] = &self.norms;
        let normed = attention_norm.forward(tape, input)?;
        let after_attention = input.f_add(&self.attention.forward(tape, &normed, mask)?)?;
        let normed = feed_forward_norm.forward(tape, &after_attention)?;
        let hidden = match &self.gate {
            Some(gate) => {
                let gate = gate.forward(tape, &normed)?.f_silu()?;
                gate.f_mul(&self.up.forward(tape, &normed)?)?
            }
            None => self.up.forward(tape, &normed)?.f_gelu("none")?,
        };
        Ok(after_attention.f_add(&self.down.forward(tape, &hidden)?)?)
    }
}
