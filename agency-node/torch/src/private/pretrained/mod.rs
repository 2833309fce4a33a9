//! Pretrained GPT-2-style and Llama-style decoders with adapters on a frozen base, computed as in the transformers
//! library.
//!
//! Tensors keep their checkpoint names. There is no dropout. The caller loads the weights.

mod block;
mod losses;
mod past;

use std::sync::{Mutex, PoisonError};

use tch::{Device, Kind, Tensor, no_grad};
use tributary_job::family::LoraSpec;
use tributary_job::family::pretrained::{DecoderKind, DecoderNetwork, PREFIX, RotaryScaling};

use super::nn::{Norm, Rotary};
use super::{Init, ParameterId, Parameters, PrivateError, Tape};
use crate::kept::Kept;
use block::{Block, norm};
use past::Past;

/// The network: token indices `[B, T]` to logits.
#[derive(Debug)]
pub struct PretrainedDecoder {
    tokens: ParameterId,
    /// Learned positions, `[positions, width]`.
    positions: Option<ParameterId>,
    blocks: Vec<Block>,
    norm: Norm,
    /// The output layer, unless it is tied to the embedding.
    output: Option<ParameterId>,
    network: DecoderNetwork,
    /// Number of blocks below the first adapter.
    frozen: usize,
    /// The cache of the frozen blocks' output for each text.
    pub(crate) kept: Option<Kept>,
    /// The key-value cache of the most recent text, for generation.
    past: Mutex<Past>,
}

impl PretrainedDecoder {
    /// Adds the base's parameters; all of them are to be set from its files, and frozen.
    ///
    /// # Errors
    /// Duplicate parameter names, or a failure of libtorch.
    pub fn new(
        parameters: &mut Parameters,
        network: &DecoderNetwork,
    ) -> Result<Self, PrivateError> {
        let [width, vocabulary, positions] =
            [network.width, network.vocabulary, network.positions].map(i64::from);
        let mut table = |name: &str, rows: i64| parameters.add(name, &[rows, width], Init::Zeros);
        let (tokens, positions, last) = match network.kind {
            DecoderKind::Gpt2 => {
                let tokens = table("transformer.wte.weight", vocabulary)?;
                (tokens, Some(table("transformer.wpe.weight", positions)?), "transformer.ln_f")
            }
            DecoderKind::Llama => {
                (table("model.embed_tokens.weight", vocabulary)?, None, "model.norm")
            }
        };
        let output = match network.tied {
            true => None,
            false => Some(table("lm_head.weight", vocabulary)?),
        };
        let blocks =
            (0..network.layers).map(|i| Block::new(parameters, &network.block(i), network));
        let blocks = blocks.collect::<Result<_, _>>()?;
        let norm = norm(parameters, last, network, width)?;
        let (network, past) = (network.clone(), Mutex::default());
        Ok(Self { tokens, positions, blocks, norm, output, network, frozen: 0, kept: None, past })
    }

    /// Returns the weights that are used only in matrix products.
    pub(crate) fn maps(&self) -> Vec<ParameterId> {
        let linear = self.blocks.iter().flat_map(Block::maps).map(|map| map.weight);
        linear.chain(self.output).collect()
    }

    /// Adds adapters to the target layers, in the order of the job's layout.
    ///
    /// # Errors
    /// As [`Linear::adapt`](super::nn::Linear::adapt), and targets that the network does not have.
    pub fn adapt(
        &mut self,
        parameters: &mut Parameters,
        lora: &LoraSpec,
    ) -> Result<(), PrivateError> {
        for number in lora.blocks(self.network.layers) {
            let own = self.network.block(number);
            for map in self.network.adapted(number, &lora.targets) {
                let part = map.name.strip_prefix(&own).unwrap_or_default().trim_start_matches('.');
                let block = self.blocks.get_mut(number as usize);
                let linear = block.and_then(|block| block.map(part));
                let linear = linear.ok_or_else(|| {
                    PrivateError::Network(format!("there is no linear layer {}", map.name))
                })?;
                let name = format!("{PREFIX}.{}", map.name);
                linear.adapt(parameters, &name, i64::from(lora.rank), lora.alpha)?;
            }
        }
        Ok(())
    }

    /// Enables caching of the frozen blocks' output. `base` must identify everything besides the text that the output
    /// depends on.
    pub(crate) fn keep(&mut self, lora: &LoraSpec, base: &str) {
        self.frozen = lora.blocks(self.network.layers).start as usize;
        self.kept = (self.frozen > 0).then(|| Kept::of(format!("{base} {}", self.frozen)));
    }

    /// Returns the final hidden states, `[B, T, width]`.
    ///
    /// # Errors
    /// More tokens than it has positions for, or a failure of libtorch.
    pub fn read(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PrivateError> {
        let value = match &self.kept {
            Some(kept) => self.read_once(tape.parameters(), tokens, kept)?,
            None => self.enter(tape.parameters(), tokens, 0)?,
        };
        let value = self.pass(tape, value, self.frozen..self.blocks.len())?;
        self.norm.forward(tape, &value)
    }

    /// Returns the cached input of the first block with adapters. Each text is computed separately.
    fn read_once(
        &self,
        parameters: &Parameters,
        tokens: &Tensor,
        kept: &Kept,
    ) -> Result<Tensor, PrivateError> {
        let rows = tokens.size().first().copied().unwrap_or(0);
        let mut texts = Vec::new();
        for row in 0..rows {
            let place = Tensor::f_from_slice(&[row])?.f_to(parameters.device())?;
            let own = tokens.f_index_select(0, &place)?;
            let record = crate::tensors::to_f32(&own)?;
            let make = || {
                let value = self.enter(parameters, &own, 0)?;
                Ok(vec![self.pass(&mut Tape::plain(parameters), value, 0..self.frozen)?])
            };
            texts.extend(kept.or_make(&record, || no_grad(make))?);
        }
        Ok(Tensor::f_cat(&texts, 0)?)
    }

    /// Embeds tokens `[B, T]` that start at position `first`. The embeddings are always frozen.
    fn enter(
        &self,
        parameters: &Parameters,
        tokens: &Tensor,
        first: i64,
    ) -> Result<Tensor, PrivateError> {
        let &[_, places] = &tokens.size()[..] else {
            return Err(PrivateError::Examples(format!("tokens of shape {:?}", tokens.size())));
        };
        if first + places > i64::from(self.network.positions) {
            let (all, most) = (first + places, self.network.positions);
            let message = format!("{all} tokens, but the base model reads at most {most}");
            return Err(PrivateError::Examples(message));
        }
        let mut tape = Tape::plain(parameters);
        let value = tape.embedding(tokens, self.tokens)?;
        let Some(positions) = self.positions else { return Ok(value) };
        Ok(value.f_add(&parameters.value(positions)?.f_narrow(0, first, places)?)?)
    }

    /// Runs a range of blocks.
    fn pass(
        &self,
        tape: &mut Tape<'_>,
        mut value: Tensor,
        blocks: std::ops::Range<usize>,
    ) -> Result<Tensor, PrivateError> {
        let places = value.size().get(1).copied().unwrap_or(0);
        let rotary = self.rotary(places, (value.kind(), value.device()))?;
        for block in self.blocks.get(blocks).unwrap_or_default() {
            value = block.forward(tape, &value, rotary.as_ref(), &self.network, None)?;
        }
        Ok(value)
    }

    /// Returns the hidden state of one text's last position, `[1, width]`. If the text extends the previous one by a
    /// token, only that token is processed.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn read_last(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PrivateError> {
        let text = Vec::<i64>::try_from(tokens.f_flatten(0, -1)?)?;
        let mut last = self.past.lock().unwrap_or_else(PoisonError::into_inner);
        let mut past = std::mem::take(&mut *last).before(&text, tape.parameters())?;
        let (first, all) = (past.len() as i64, text.len() as i64);
        let new = tokens.f_narrow(1, first, all - first)?;
        let mut value = self.enter(tape.parameters(), &new, first)?;
        let rotary = self.rotary(all, (value.kind(), value.device()))?;
        let rotary = rotary.map(|rotary| rotary.from(first)).transpose()?;
        for (number, block) in self.blocks.iter().enumerate() {
            let seen = Some(past.of_block(number));
            value = block.forward(tape, &value, rotary.as_ref(), &self.network, seen)?;
        }
        *last = past.with(text);
        self.norm.forward(tape, &value.f_select(1, -1)?)
    }

    /// Projects hidden states `[.., width]` to logits `[.., tokens]`.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub fn told(&self, tape: &mut Tape<'_>, value: &Tensor) -> Result<Tensor, PrivateError> {
        tape.linear(value, self.output.unwrap_or(self.tokens), None)
    }

    fn rotary(&self, places: i64, options: (Kind, Device)) -> Result<Option<Rotary>, PrivateError> {
        let Some(base) = self.network.rotary_base else { return Ok(None) };
        let frequencies = frequencies(self.network.head_width, base, self.network.rotary_scaling);
        Rotary::of_frequencies(places, &Tensor::f_from_slice(&frequencies)?, options).map(Some)
    }
}

/// Angles per position, one for each pair of coordinates of a head.
fn frequencies(width: u32, base: f64, scaling: Option<RotaryScaling>) -> Vec<f64> {
    let usual = (0..width / 2).map(|i| base.powf(-2.0 * f64::from(i) / f64::from(width)));
    match scaling {
        None => usual.collect(),
        Some(RotaryScaling::Linear { factor }) => usual.map(|angle| angle / factor).collect(),
        Some(RotaryScaling::Llama3 {
            factor,
            low_frequency_factor: low,
            high_frequency_factor: high,
            original_positions,
        }) => {
            let scaled = |angle: f64| {
                // Interpolate by the number of wavelengths that fit the original training context.
                let waves = f64::from(original_positions) * angle / std::f64::consts::TAU;
                let part = ((waves - low) / (high - low)).clamp(0.0, 1.0);
                (1.0 - part) * angle / factor + part * angle
            };
            usual.map(scaled).collect()
        }
    }
}
