//! One block of a pretrained decoder.

use tch::Tensor;
use tributary_job::family::pretrained::{DecoderKind, DecoderNetwork};

use super::kv_cache::BlockCache;
use crate::private::nn::{Linear, Norm, Rotary};
use crate::private::{Parameters, PerSampleError, Tape};

/// A block: `x + attention(norm(x))`, then `x + feed_forward(norm(x))`.
#[derive(Debug)]
pub(super) struct Block {
    /// The normalisation layers before the attention and before the feed-forward network.
    norms: [Norm; 2],
    /// The query, key and value projections: one fused layer, or three separate ones.
    attention: Vec<Linear>,
    /// The normalisation layers of the queries and of the keys, applied to each attention head separately.
    head_norms: Option<[Norm; 2]>,
    output: Linear,
    /// The gate projection of Llama's feed-forward network (SwiGLU). GPT-2 has none.
    gate: Option<Linear>,
    up: Linear,
    down: Linear,
}

/// Creates the architecture's normalisation layer and registers its tensors in `parameters`: layer norm for GPT-2, and
/// RMS norm for Llama.
pub(super) fn norm(
    parameters: &mut Parameters,
    name: &str,
    network: &DecoderNetwork,
    width: i64,
) -> Result<Norm, PerSampleError> {
    match network.kind {
        DecoderKind::Gpt2 => Norm::layer(parameters, name, width, network.epsilon),
        DecoderKind::Llama => Norm::rms(parameters, name, width, network.epsilon),
    }
}

impl Block {
    pub(super) fn new(
        parameters: &mut Parameters,
        name: &str,
        network: &DecoderNetwork,
    ) -> Result<Self, PerSampleError> {
        let [width, hidden, heads, kv_heads, head_width] = [
            network.width,
            network.hidden,
            network.heads,
            network.key_value_heads,
            network.head_width,
        ]
        .map(i64::from);
        let (query_width, key_width) = (heads * head_width, kv_heads * head_width);
        let full_name = |part: &str| format!("{name}.{part}");
        let mut linear = |part: &str, inputs, outputs, bias| {
            Linear::new(parameters, &full_name(part), inputs, outputs, bias)
        };
        let (bias, feed_forward_bias) = (network.query_bias, network.hidden_bias);
        let (attention, output, gate, up, down, norms) = match network.kind {
            DecoderKind::Gpt2 => (
                vec![linear("attn.c_attn", width, 3 * width, bias)?],
                linear("attn.c_proj", width, width, network.output_bias)?,
                None,
                linear("mlp.c_fc", width, hidden, feed_forward_bias)?,
                linear("mlp.c_proj", hidden, width, feed_forward_bias)?,
                ["ln_1", "ln_2"],
            ),
            DecoderKind::Llama => (
                vec![
                    linear("self_attn.q_proj", width, query_width, bias)?,
                    linear("self_attn.k_proj", width, key_width, bias)?,
                    linear("self_attn.v_proj", width, key_width, bias)?,
                ],
                linear("self_attn.o_proj", query_width, width, network.output_bias)?,
                Some(linear("mlp.gate_proj", width, hidden, feed_forward_bias)?),
                linear("mlp.up_proj", width, hidden, feed_forward_bias)?,
                linear("mlp.down_proj", hidden, width, feed_forward_bias)?,
                ["input_layernorm", "post_attention_layernorm"],
            ),
        };
        let [first, second] = norms.map(|part| norm(parameters, &full_name(part), network, width));
        let head_norms = if network.head_norm {
            let [query, key] = ["self_attn.q_norm", "self_attn.k_norm"]
                .map(|part| norm(parameters, &full_name(part), network, head_width));
            Some([query?, key?])
        } else {
            None
        };
        let norms = [first?, second?];
        Ok(Self { norms, attention, head_norms, output, gate, up, down })
    }

    /// Returns all of the block's linear layers.
    pub(super) fn linear_layers(&self) -> impl Iterator<Item = &Linear> {
        let others = [Some(&self.output), self.gate.as_ref(), Some(&self.up), Some(&self.down)];
        self.attention.iter().chain(others.into_iter().flatten())
    }

    /// Looks up a linear layer by the suffix of its name.
    pub(super) fn linear_layer_mut(&mut self, part: &str) -> Option<&mut Linear> {
        match part {
            "attn.c_attn" | "self_attn.q_proj" => self.attention.first_mut(),
            "self_attn.k_proj" => self.attention.get_mut(1),
            "self_attn.v_proj" => self.attention.get_mut(2),
            "attn.c_proj" | "self_attn.o_proj" => Some(&mut self.output),
            "mlp.gate_proj" => self.gate.as_mut(),
            "mlp.c_fc" | "mlp.up_proj" => Some(&mut self.up),
            "mlp.c_proj" | "mlp.down_proj" => Some(&mut self.down),
            _ => None,
        }
    }

    pub(super) fn forward(
        &self,
        tape: &mut Tape<'_>,
        input: &Tensor,
        rotary: Option<&Rotary>,
        network: &DecoderNetwork,
        kv_cache: Option<&mut BlockCache>,
    ) -> Result<Tensor, PerSampleError> {
        let [first, second] = &self.norms;
        let normed = first.forward(tape, input)?;
        let attended = self.attend(tape, &normed, (rotary, kv_cache), network)?;
        let value = input.f_add(&self.output.forward(tape, &attended)?)?;
        let normed = second.forward(tape, &value)?;
        let hidden = match &self.gate {
            Some(gate) => {
                let gate = gate.forward(tape, &normed)?.f_silu()?;
                gate.f_mul(&self.up.forward(tape, &normed)?)?
            }
            None => self.up.forward(tape, &normed)?.f_gelu("tanh")?,
        };
        Ok(value.f_add(&self.down.forward(tape, &hidden)?)?)
    }

    /// Applies causal self-attention to `[B, T, width]`, giving `[B, T, heads * head_width]`, for `B` rows of `T`
    /// tokens.
    fn attend(
        &self,
        tape: &mut Tape<'_>,
        input: &Tensor,
        (rotary, kv_cache): (Option<&Rotary>, Option<&mut BlockCache>),
        network: &DecoderNetwork,
    ) -> Result<Tensor, PerSampleError> {
        let &[rows, length, _] = &input.size()[..] else {
            return Err(PerSampleError::Network(format!(
                "attention needs three dimensions, but was given the shape {:?}",
                input.size()
            )));
        };
        let [heads, kv_heads, head_width] =
            [network.heads, network.key_value_heads, network.head_width].map(i64::from);
        let mut parts = Vec::with_capacity(3);
        for linear in &self.attention {
            parts.push(linear.forward(tape, input)?);
        }
        if let [fused] = &parts[..] {
            parts = fused.f_split(heads * head_width, -1)?;
        }
        let split = |values: &Tensor, heads: i64| {
            values.f_reshape([rows, length, heads, head_width])?.f_transpose(1, 2)
        };
        let [query, key, value] = &parts[..] else {
            return Err(PerSampleError::Network(
                "attention needs three projections: query, key and value".into(),
            ));
        };
        let (mut query, mut key) = (split(query, heads)?, split(key, kv_heads)?);
        let mut value = split(value, kv_heads)?;
        if let Some([query_norm, key_norm]) = &self.head_norms {
            (query, key) = (query_norm.forward(tape, &query)?, key_norm.forward(tape, &key)?);
        }
        if let Some(rotary) = rotary {
            (query, key) = (rotary.rotate(&query)?, rotary.rotate(&key)?);
        }
        // With cached keys, the one new token attends to all positions and needs no causal mask.
        let mut is_causal = true;
        if let Some(kv_cache) = kv_cache {
            is_causal = kv_cache.is_none();
            if let Some((keys, values)) = kv_cache.take() {
                key = Tensor::f_cat(&[&keys, &key], 2)?;
                value = Tensor::f_cat(&[&values, &value], 2)?;
            }
            *kv_cache = Some((key.shallow_clone(), value.shallow_clone()));
        }
        // There is no explicit mask, no dropout and no custom scale. The last argument enables grouped-query attention.
        let attended = Tensor::f_scaled_dot_product_attention(
            &query,
            &key,
            &value,
            None::<&Tensor>,
            0.0,
            is_causal,
            None,
            heads != kv_heads,
        )?;
        Ok(attended.f_transpose(1, 2)?.f_reshape([rows, length, heads * head_width])?)
    }
}
