//! Multi-head self-attention (Vaswani et al. 2017), optionally causal and with rotary positions.

use tch::{Device, Kind, Tensor};

use super::Linear;
use crate::private::{Parameters, PerSampleError, Tape};

/// Shape of an attention layer.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AttentionOptions {
    /// Embedding width, a multiple of `heads`.
    pub width: i64,
    /// Number of attention heads.
    pub heads: i64,
    /// Whether a position sees only itself and earlier ones.
    pub causal: bool,
    /// Whether the projections have a bias.
    pub bias: bool,
    /// Base of the rotary position embedding (usually 10000), or `None` to disable it.
    pub rotary_base: Option<f64>,
}

/// A self-attention layer. Its only parameters are those of its four projections.
#[derive(Debug, Clone)]
pub struct Attention {
    /// Query projection.
    pub query: Linear,
    /// Key projection.
    pub key: Linear,
    /// Value projection.
    pub value: Linear,
    /// Output projection.
    pub output: Linear,
    options: AttentionOptions,
}

/// Rotary position embedding (Su et al. 2021, section 3.2.2). As in Hugging Face's models, each coordinate in the first
/// half of a head is paired with its counterpart in the second half.
#[derive(Debug)]
pub struct Rotary {
    cos: Tensor,
    /// The sine table, `[positions, head width]`, with the first half of each row negated.
    sin: Tensor,
}

impl Rotary {
    /// Builds the sine and cosine tables for `positions` positions and heads of even `width`, with the given data type
    /// and device.
    ///
    /// # Errors
    /// An odd width, or a failure of libtorch.
    pub fn new(
        positions: i64,
        width: i64,
        base: f64,
        (kind, device): (Kind, Device),
    ) -> Result<Self, PerSampleError> {
        if width % 2 != 0 {
            let message = format!("rotary positions need heads of even width, not {width}");
            return Err(PerSampleError::Network(message));
        }
        let options = (Kind::Double, Device::Cpu);
        let steps = Tensor::f_arange(width / 2, options)?.f_mul_scalar(2.0 / width as f64)?;
        let frequencies = steps.f_mul_scalar(-base.ln())?.f_exp()?;
        Self::from_frequencies(positions, &frequencies, (kind, device))
    }

    /// Builds the tables from each coordinate pair's angle per position, `[width / 2]` in f64.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub fn from_frequencies(
        positions: i64,
        frequencies: &Tensor,
        (kind, device): (Kind, Device),
    ) -> Result<Self, PerSampleError> {
        let options = (Kind::Double, Device::Cpu);
        let angles = Tensor::f_arange(positions, options)?.f_outer(frequencies)?;
        let (cos, sin) = (angles.f_cos()?, angles.f_sin()?);
        let make_table = |halves: [&Tensor; 2]| -> Result<Tensor, PerSampleError> {
            Ok(Tensor::f_cat(&halves, 1)?.f_to_kind(kind)?.f_to(device)?)
        };
        Ok(Self { cos: make_table([&cos, &cos])?, sin: make_table([&sin.f_neg()?, &sin])? })
    }

    /// Drops the positions before `first`.
    ///
    /// # Errors
    /// `first` is out of range, or a failure of libtorch.
    pub fn starting_at(self, first: i64) -> Result<Self, PerSampleError> {
        let rest = |angles: &Tensor| {
            let length = angles.size().first().copied().unwrap_or(0);
            angles.f_narrow(0, first, length - first)
        };
        Ok(Self { cos: rest(&self.cos)?, sin: rest(&self.sin)? })
    }

    /// Applies the rotation to `[B, heads, T, width]`, for B sequences of T positions. `width` is that of one head.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn rotate(&self, values: &Tensor) -> Result<Tensor, PerSampleError> {
        let halves = values.f_chunk(2, -1)?;
        let [first, second] = &halves[..] else {
            return Err(PerSampleError::Network(
                "an attention head cannot be split into two halves".into(),
            ));
        };
        let swapped = Tensor::f_cat(&[second, first], -1)?;
        Ok(values.f_mul(&self.cos)?.f_addcmul(&swapped, &self.sin)?)
    }
}

impl Attention {
    /// Creates the layer, and adds its projections to `parameters` as `{name}.q_proj`, `{name}.k_proj`, `{name}.v_proj`
    /// and `{name}.o_proj`.
    ///
    /// # Errors
    /// A width that is not a multiple of the number of heads, duplicate parameter names, or a failure of libtorch.
    pub fn new(
        parameters: &mut Parameters,
        name: &str,
        options: AttentionOptions,
    ) -> Result<Self, PerSampleError> {
        let AttentionOptions { width, bias, .. } = options;
        let mut projection =
            |part: &str| Linear::new(parameters, &format!("{name}.{part}"), width, width, bias);
        Self::from_projections(
            [
                projection("q_proj")?,
                projection("k_proj")?,
                projection("v_proj")?,
                projection("o_proj")?,
            ],
            options,
        )
    }

    /// Builds the layer from existing query, key, value and output projections.
    ///
    /// # Errors
    /// A width that is not a multiple of the number of heads.
    pub fn from_projections(
        [query, key, value, output]: [Linear; 4],
        options: AttentionOptions,
    ) -> Result<Self, PerSampleError> {
        let AttentionOptions { width, heads, .. } = options;
        if heads < 1 || width % heads != 0 {
            return Err(PerSampleError::Network(format!(
                "a width of {width} cannot be divided among {heads} attention heads"
            )));
        }
        Ok(Self { query, key, value, output, options })
    }

    /// Applies self-attention to `[B, T, width]`, preserving the shape. The boolean `mask`, `[B, 1, 1, T]`, is false at
    /// padding positions. A mask cannot be combined with `causal`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn forward(
        &self,
        tape: &mut Tape<'_>,
        input: &Tensor,
        mask: Option<&Tensor>,
    ) -> Result<Tensor, PerSampleError> {
        let AttentionOptions { width, heads, causal, rotary_base, .. } = self.options;
        if causal && mask.is_some() {
            let message = "causal attention takes no mask: pad at the end of the sequence";
            return Err(PerSampleError::Network(message.into()));
        }
        let &[rows, positions, _] = &input.size()[..] else {
            let message = format!(
                "attention needs an input with three dimensions, but was given the shape {:?}",
                input.size()
            );
            return Err(PerSampleError::Network(message));
        };
        let split = |values: Tensor| {
            values.f_view([rows, positions, heads, width / heads])?.f_transpose(1, 2)
        };
        let mut query = split(self.query.forward(tape, input)?)?;
        let mut key = split(self.key.forward(tape, input)?)?;
        let value = split(self.value.forward(tape, input)?)?;
        if let Some(base) = rotary_base {
            let rotary =
                Rotary::new(positions, width / heads, base, (input.kind(), input.device()))?;
            (query, key) = (rotary.rotate(&query)?, rotary.rotate(&key)?);
        }
        let attended = Tensor::f_scaled_dot_product_attention(
            &query, &key, &value, mask, 0.0, causal, None, false,
        )?;
        let joined = attended.f_transpose(1, 2)?.f_reshape([rows, positions, width])?;
        self.output.forward(tape, &joined)
    }
}
