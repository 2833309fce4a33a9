//! Pretrained GPT-2-style and Llama-style decoders with adapters on a frozen base, computed as in the transformers
//! library.
//!
//! Tensors keep their checkpoint names. There is no dropout. The caller loads the weights.

mod block;
mod kv_cache;
mod losses;

use std::sync::{Mutex, PoisonError};

use tch::{Device, Kind, Tensor, no_grad};
use tributary_job::family::LoraSpec;
use tributary_job::family::pretrained::{DecoderKind, DecoderNetwork, PREFIX, RotaryScaling};

use super::nn::{Norm, Rotary};
use super::{Init, ParameterId, Parameters, PerSampleError, Tape};
use crate::frozen_cache::FrozenCache;
use block::{Block, norm};
use kv_cache::KvCache;

/// A pretrained decoder, which maps token indices `[B, T]` (`B` texts of `T` tokens each) to logits.
#[derive(Debug)]
pub struct PretrainedDecoder {
    token_embeddings: ParameterId,
    /// The learned position embeddings, `[positions, width]`, if the architecture has them.
    positions: Option<ParameterId>,
    blocks: Vec<Block>,
    norm: Norm,
    /// The output layer's weight, or `None` if it is tied to the token embeddings.
    output: Option<ParameterId>,
    network: DecoderNetwork,
    /// Number of blocks below the first adapter.
    frozen_blocks: usize,
    /// The cached output of the first `frozen_blocks` blocks for each text.
    pub(crate) frozen_cache: Option<FrozenCache>,
    /// The key-value cache of the most recent text, for generation.
    kv_cache: Mutex<KvCache>,
}

impl PretrainedDecoder {
    /// Creates the decoder, and adds the base model's tensors to `parameters`. The caller must load them from the
    /// checkpoint and freeze them.
    ///
    /// # Errors
    /// Duplicate parameter names, or a failure of libtorch.
    pub fn new(
        parameters: &mut Parameters,
        network: &DecoderNetwork,
    ) -> Result<Self, PerSampleError> {
        let [width, vocabulary, positions] =
            [network.width, network.vocabulary, network.positions].map(i64::from);
        let mut table = |name: &str, rows: i64| parameters.add(name, &[rows, width], Init::Zeros);
        let (tokens, positions, final_norm_name) = match network.kind {
            DecoderKind::Gpt2 => {
                let tokens = table("transformer.wte.weight", vocabulary)?;
                (tokens, Some(table("transformer.wpe.weight", positions)?), "transformer.ln_f")
            }
            DecoderKind::Llama => {
                (table("model.embed_tokens.weight", vocabulary)?, None, "model.norm")
            }
        };
        let output = if network.tied { None } else { Some(table("lm_head.weight", vocabulary)?) };
        let blocks =
            (0..network.layers).map(|i| Block::new(parameters, &network.block_name(i), network));
        let blocks = blocks.collect::<Result<_, _>>()?;
        let norm = norm(parameters, final_norm_name, network, width)?;
        let (network, kv_cache) = (network.clone(), Mutex::default());
        Ok(Self {
            token_embeddings: tokens,
            positions,
            blocks,
            norm,
            output,
            network,
            frozen_blocks: 0,
            frozen_cache: None,
            kv_cache,
        })
    }

    /// Returns the weights that are used only in matrix products.
    pub(crate) fn linear_weights(&self) -> Vec<ParameterId> {
        let linear = self.blocks.iter().flat_map(Block::linear_layers).map(|layer| layer.weight);
        linear.chain(self.output).collect()
    }

    /// Adds adapters to the target layers, in the order of the job's parameter layout.
    ///
    /// # Errors
    /// As [`Linear::adapt`](super::nn::Linear::adapt), and targets that the network does not have.
    pub fn adapt(
        &mut self,
        parameters: &mut Parameters,
        lora: &LoraSpec,
    ) -> Result<(), PerSampleError> {
        for block_index in lora.blocks(self.network.layers) {
            let block_name = self.network.block_name(block_index);
            for layer in self.network.adapted_layers(block_index, &lora.targets) {
                let part = layer
                    .name
                    .strip_prefix(&block_name)
                    .unwrap_or_default()
                    .trim_start_matches('.');
                let block = self.blocks.get_mut(block_index as usize);
                let linear = block.and_then(|block| block.linear_layer_mut(part));
                let linear = linear.ok_or_else(|| {
                    PerSampleError::Network(format!("there is no linear layer {}", layer.name))
                })?;
                let name = format!("{PREFIX}.{}", layer.name);
                linear.adapt(parameters, &name, i64::from(lora.rank), lora.alpha)?;
            }
        }
        Ok(())
    }

    /// Enables caching of the output of the frozen blocks, which are those below the first adapter. `base` is part of
    /// the cache's key. It must identify everything that affects this output, except the input text.
    pub(crate) fn enable_cache(&mut self, lora: &LoraSpec, base: &str) {
        self.frozen_blocks = lora.blocks(self.network.layers).start as usize;
        self.frozen_cache = (self.frozen_blocks > 0)
            .then(|| FrozenCache::shared(format!("{base} {}", self.frozen_blocks)));
    }

    /// Returns the final hidden states, `[B, T, width]`.
    ///
    /// # Errors
    /// More tokens than the model's maximum sequence length, or a failure of libtorch.
    pub fn hidden_states(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        let value = match &self.frozen_cache {
            Some(frozen_cache) => self.frozen_outputs(tape.parameters(), tokens, frozen_cache)?,
            None => self.embed(tape.parameters(), tokens, 0)?,
        };
        let value = self.run_blocks(tape, value, self.frozen_blocks..self.blocks.len())?;
        self.norm.forward(tape, &value)
    }

    /// Returns the output of the frozen blocks, which is the input of the first block with adapters. Each text that is
    /// not yet cached is computed separately.
    fn frozen_outputs(
        &self,
        parameters: &Parameters,
        tokens: &Tensor,
        frozen_cache: &FrozenCache,
    ) -> Result<Tensor, PerSampleError> {
        let rows = tokens.size().first().copied().unwrap_or(0);
        let mut outputs = Vec::new();
        for row in 0..rows {
            let row_index = Tensor::f_from_slice(&[row])?.f_to(parameters.device())?;
            let row_tokens = tokens.f_index_select(0, &row_index)?;
            let cache_key = crate::tensors::to_f32(&row_tokens)?;
            let compute = || {
                let value = self.embed(parameters, &row_tokens, 0)?;
                Ok(vec![self.run_blocks(
                    &mut Tape::plain(parameters),
                    value,
                    0..self.frozen_blocks,
                )?])
            };
            outputs.extend(frozen_cache.fetch_or_compute(&cache_key, || no_grad(compute))?);
        }
        Ok(Tensor::f_cat(&outputs, 0)?.f_to(parameters.device())?)
    }

    /// Embeds tokens `[B, T]` that start at position `first`. The embeddings are always frozen.
    fn embed(
        &self,
        parameters: &Parameters,
        tokens: &Tensor,
        first: i64,
    ) -> Result<Tensor, PerSampleError> {
        let &[_, length] = &tokens.size()[..] else {
            return Err(PerSampleError::Examples(format!(
                "tokens must have two dimensions, but have the shape {:?}",
                tokens.size()
            )));
        };
        if first + length > i64::from(self.network.positions) {
            let (total_length, limit) = (first + length, self.network.positions);
            let message = format!(
                "the text has {total_length} tokens, but the base model accepts at most {limit}"
            );
            return Err(PerSampleError::Examples(message));
        }
        let mut tape = Tape::plain(parameters);
        let value = tape.embedding(tokens, self.token_embeddings)?;
        let Some(positions) = self.positions else { return Ok(value) };
        Ok(value.f_add(&parameters.value(positions)?.f_narrow(0, first, length)?)?)
    }

    /// Runs a range of blocks.
    fn run_blocks(
        &self,
        tape: &mut Tape<'_>,
        mut value: Tensor,
        blocks: std::ops::Range<usize>,
    ) -> Result<Tensor, PerSampleError> {
        let length = value.size().get(1).copied().unwrap_or(0);
        let rotary = self.rotary(length, (value.kind(), value.device()))?;
        for block in self.blocks.get(blocks).unwrap_or_default() {
            value = block.forward(tape, &value, rotary.as_ref(), &self.network, None)?;
        }
        Ok(value)
    }

    /// Returns the hidden state of one text's last position, `[1, width]`. If the text is the previous call's text plus
    /// one token, only that token is processed.
    ///
    /// # Errors
    /// As [`hidden_states`](Self::hidden_states).
    pub fn last_hidden_state(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        let text = Vec::<i64>::try_from(tokens.f_flatten(0, -1)?)?;
        let mut stored_cache = self.kv_cache.lock().unwrap_or_else(PoisonError::into_inner);
        let mut kv_cache =
            std::mem::take(&mut *stored_cache).reuse_for(&text, tape.parameters())?;
        let (first, total_length) = (kv_cache.len() as i64, text.len() as i64);
        let new_tokens = tokens.f_narrow(1, first, total_length - first)?;
        let mut value = self.embed(tape.parameters(), &new_tokens, first)?;
        let rotary = self.rotary(total_length, (value.kind(), value.device()))?;
        let rotary = rotary.map(|rotary| rotary.starting_at(first)).transpose()?;
        for (block_index, block) in self.blocks.iter().enumerate() {
            let block_cache = Some(kv_cache.block_mut(block_index));
            value = block.forward(tape, &value, rotary.as_ref(), &self.network, block_cache)?;
        }
        *stored_cache = kv_cache.with_tokens(text);
        self.norm.forward(tape, &value.f_select(1, -1)?)
    }

    /// Projects hidden states `[.., width]` to logits `[.., vocabulary]`.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub fn project_to_logits(
        &self,
        tape: &mut Tape<'_>,
        value: &Tensor,
    ) -> Result<Tensor, PerSampleError> {
        tape.linear(value, self.output.unwrap_or(self.token_embeddings), None)
    }

    /// Returns the rotary position embedding for `length` positions, if the architecture uses one.
    fn rotary(
        &self,
        length: i64,
        options: (Kind, Device),
    ) -> Result<Option<Rotary>, PerSampleError> {
        let Some(base) = self.network.rotary_base else { return Ok(None) };
        let frequencies = frequencies(self.network.head_width, base, self.network.rotary_scaling);
        Rotary::from_frequencies(length, &Tensor::f_from_slice(&frequencies)?, options).map(Some)
    }
}

/// Returns the rotary embedding frequencies in radians per position, one for each coordinate pair of an attention head.
fn frequencies(width: u32, base: f64, scaling: Option<RotaryScaling>) -> Vec<f64> {
    let unscaled = (0..width / 2).map(|i| base.powf(-2.0 * f64::from(i) / f64::from(width)));
    match scaling {
        None => unscaled.collect(),
        Some(RotaryScaling::Linear { factor }) => unscaled.map(|angle| angle / factor).collect(),
        Some(RotaryScaling::Llama3 {
            factor,
            low_frequency_factor: low,
            high_frequency_factor: high,
            original_positions,
        }) => {
            let scaled = |angle: f64| {
                // Interpolate between the scaled and the original frequency, by the number of wavelengths that fit the
                // original training context.
                let wavelengths = f64::from(original_positions) * angle / std::f64::consts::TAU;
                let blend = ((wavelengths - low) / (high - low)).clamp(0.0, 1.0);
                (1.0 - blend) * angle / factor + blend * angle
            };
            unscaled.map(scaled).collect()
        }
    }
}
