//! Trains decoders to predict the next token. In shapes, `B` is the batch size and `T` the number of tokens in a window
//! of text.

use std::marker::PhantomData;

use tch::Tensor;
use tributary_job::family::{self, Family as _, NormKind};
use tributary_training::trainer::WINDOW_BATCH_SIZE;
use tributary_training::{Batch, Rows, TokenLosses, TrainerError};

use super::{token_losses, windows};
use crate::frozen_cache::FrozenCache;
use crate::inputs::Inputs;
use crate::private::models::{Decoder, decoder};
use crate::private::nn::{AttentionOptions, BlockOptions, cross_entropy};
use crate::private::{Network, PerSampleError, Tape, expect_inputs};
use crate::unit_sums::TrainerCore;
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{backend_error, compute};

/// Trains decoders.
pub type LanguageTrainer = UnitTrainer<Decoders<Decoder>>;

/// A network that predicts the next token of a text.
pub trait CausalNetwork: std::fmt::Debug + Send + Sync {
    /// Maps tokens `[B, T]` to logits `[B, T, vocabulary]`.
    ///
    /// # Errors
    /// A token outside the vocabulary, or a failure of libtorch.
    fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError>;

    /// Maps tokens `[B, T]` to the logits of the token that follows each row's last one, `[B, vocabulary]`.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    fn next(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError>;

    /// Returns logits with their targets `[B, ..]`. Negative targets are ignored, and an implementation may omit their
    /// positions.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    fn logits_with_targets(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<(Tensor, Tensor), PerSampleError> {
        Ok((self.logits(tape, tokens)?, targets.shallow_clone()))
    }

    /// Returns the losses of each of the windows `[B, T]`. An implementation may compute them in one batch; the default
    /// computes each window separately.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    fn batched_losses(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<Vec<TokenLosses>, PerSampleError> {
        let rows = tokens.f_split(1, 0)?.into_iter().zip(targets.f_split(1, 0)?);
        let losses_of_window = |(tokens, targets): (Tensor, Tensor)| {
            let (logits, targets) = self.logits_with_targets(tape, &tokens, &targets)?;
            token_losses(&logits, &targets)
        };
        rows.map(losses_of_window).collect()
    }

    /// As [`Network::cache`].
    fn cache(&self) -> Option<&FrozenCache> {
        None
    }
}

impl CausalNetwork for Decoder {
    fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        Self::logits(self, tape, tokens)
    }

    fn next(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        Self::next(self, tape, tokens)
    }
}

/// The model family of decoders with the network type `N`, for windows of `context` tokens plus the next token.
#[derive(Debug)]
pub struct Decoders<N> {
    context: usize,
    vocabulary_size: usize,
    network: PhantomData<fn() -> N>,
}

impl<N> Decoders<N> {
    pub(super) fn new(context: usize, vocabulary_size: usize) -> Self {
        Self { context, vocabulary_size, network: PhantomData }
    }
}

/// A decoder whose loss is divided by the configured context length, whatever a window's number of targets, so that
/// neither learning rates nor clip norms depend on that length.
#[derive(Debug)]
pub struct LengthNormalised<N> {
    pub(super) network: N,
    pub(super) context: f64,
}

impl<N: CausalNetwork> Network for LengthNormalised<N> {
    fn cache(&self) -> Option<&FrozenCache> {
        self.network.cache()
    }

    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [tokens, targets] = expect_inputs(inputs)?;
        let (logits, targets) = self.network.logits_with_targets(tape, tokens, targets)?;
        Ok(cross_entropy(&logits, &targets)?.f_div_scalar(self.context)?)
    }
}

impl LanguageTrainer {
    /// Creates a trainer for a decoder over windows of `inputs` tokens, the last of which is only a target. `outputs`
    /// is the vocabulary size.
    ///
    /// # Errors
    /// A network that does not fit the job's parameter layout, or a failure of libtorch.
    pub fn new(
        model: &family::Decoder,
        inputs: usize,
        outputs: usize,
    ) -> Result<Self, TrainerError> {
        let attention = AttentionOptions {
            width: i64::from(model.width),
            heads: i64::from(model.heads),
            causal: true,
            bias: false,
            rotary_base: Some(model.rotary_base),
        };
        let options = BlockOptions {
            attention,
            hidden: i64::from(model.hidden),
            gated: true,
            rms: model.norm == NormKind::Rms,
            eps: NormKind::EPSILON,
        };
        let mut parameters = compute::empty_parameters();
        let network = decoder(&mut parameters, outputs as i64, model.layers as usize, options);
        let network = network.map_err(backend_error)?;
        let context = inputs.saturating_sub(1).max(1);
        let network = LengthNormalised { network, context: context as f64 };
        let layout = model.layout(inputs, outputs);
        let core = TrainerCore::new(network, parameters, model.microbatch, &layout)?;
        Ok(Self { core, family: Decoders::new(context, outputs) })
    }
}

impl<N: CausalNetwork> UnitTrainer<Decoders<N>> {
    /// Returns the next-token logits at every position, `[rows, context, vocabulary]`, row major.
    ///
    /// # Errors
    /// As [`predict`](tributary_training::Trainer::predict).
    pub fn logits(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.prepare_call(parameters, rows)?;
        let windows = windows::make_inputs(rows, self.family.vocabulary_size);
        let logits = self.core.infer_rows(&windows, |network, tape, inputs| {
            Ok(crate::tensors::to_f32(&network.network.logits(tape, &inputs[0])?)?)
        })?;
        Ok(logits.concat())
    }
}

impl<N: CausalNetwork> Family for Decoders<N> {
    type Network = LengthNormalised<N>;

    fn width(&self) -> usize {
        self.context + 1
    }

    fn outputs(&self) -> usize {
        self.vocabulary_size
    }

    fn inputs(&self, batch: &Batch<'_>, _: &[f32]) -> Inputs {
        windows::make_inputs(batch.rows(), self.vocabulary_size).with_units_of(batch)
    }

    fn window_losses(
        &self,
        core: &TrainerCore<LengthNormalised<N>>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        core.infer_rows(
            &windows::make_inputs(rows, self.vocabulary_size),
            |network, tape, inputs| {
                let [tokens, targets] = expect_inputs(inputs)?;
                let (logits, targets) =
                    network.network.logits_with_targets(tape, tokens, targets)?;
                token_losses(&logits, &targets)
            },
        )
    }

    fn batched_window_losses(
        &self,
        core: &TrainerCore<LengthNormalised<N>>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let windows = windows::make_inputs(rows, self.vocabulary_size);
        let groups = core.infer_groups(&windows, WINDOW_BATCH_SIZE, |network, tape, inputs| {
            let [tokens, targets] = expect_inputs(inputs)?;
            network.network.batched_losses(tape, tokens, targets)
        })?;
        Ok(groups.into_iter().flatten().collect())
    }

    fn next_logits(
        &self,
        core: &TrainerCore<LengthNormalised<N>>,
        texts: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let is_in_vocabulary =
            |token: &f32| *token >= 0.0 && (*token as usize) < self.vocabulary_size;
        if !texts.values().iter().all(is_in_vocabulary) {
            return Err(backend_error("a text has tokens outside the vocabulary"));
        }
        let token_ids: Vec<i64> = texts.values().iter().map(|token| *token as i64).collect();
        core.infer(|network, tape, device| {
            let shape = [texts.len() as i64, texts.width() as i64];
            let tokens = Tensor::f_from_slice(&token_ids)?.f_view(shape)?;
            let logits = network.network.next(tape, &tokens.f_to(device)?)?;
            Ok(crate::tensors::to_f32(&logits)?)
        })
    }

    fn window_tokens(&self) -> usize {
        self.context
    }
}
