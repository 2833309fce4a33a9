//! Decoders that learn the next token.

use std::marker::PhantomData;

use tch::Tensor;
use tributary_job::family::{self, Family as _, NormKind};
use tributary_training::trainer::WINDOWS_AT_ONCE;
use tributary_training::{Batch, Rows, TokenLosses, TrainerError};

use super::{token_losses, windows};
use crate::inputs::Inputs;
use crate::kept::Kept;
use crate::private::models::{Decoder, decoder};
use crate::private::nn::{AttentionOptions, BlockOptions, cross_entropy};
use crate::private::{Network, PrivateError, Tape, exactly};
use crate::unit_sums::{Core, Shape};
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{compute, failed};

/// Trains decoders.
pub type LanguageTrainer = UnitTrainer<Decoders<Decoder>>;

/// A network that predicts the next token of a text.
pub trait CausalNetwork: std::fmt::Debug + Send + Sync {
    /// Tokens `[B, T]` to logits `[B, T, tokens]`.
    ///
    /// # Errors
    /// A token outside the vocabulary, or a failure of libtorch.
    fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PrivateError>;

    /// Tokens `[B, T]` to next-token logits, `[B, tokens]`.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    fn next(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PrivateError>;

    /// Returns logits with their targets `[B, ..]`. Negative targets are ignored, and an implementation may omit their
    /// positions.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    fn answers(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<(Tensor, Tensor), PrivateError> {
        Ok((self.logits(tape, tokens)?, targets.shallow_clone()))
    }

    /// Returns the losses of each of the windows `[B, T]`, which may be batched.
    ///
    /// # Errors
    /// As [`logits`](Self::logits).
    fn batched_losses(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<Vec<TokenLosses>, PrivateError> {
        let rows = tokens.f_split(1, 0)?.into_iter().zip(targets.f_split(1, 0)?);
        let one = |(tokens, targets): (Tensor, Tensor)| {
            let (logits, targets) = self.answers(tape, &tokens, &targets)?;
            token_losses(&logits, &targets)
        };
        rows.map(one).collect()
    }

    /// As [`Network::cache`].
    fn cache(&self) -> Option<&Kept> {
        None
    }
}

impl CausalNetwork for Decoder {
    fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PrivateError> {
        Self::logits(self, tape, tokens)
    }

    fn next(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PrivateError> {
        Self::next(self, tape, tokens)
    }
}

/// The family of decoders, for windows of `context` tokens plus the next token.
#[derive(Debug)]
pub struct Decoders<N> {
    context: usize,
    tokens: usize,
    network: PhantomData<fn() -> N>,
}

impl<N> Decoders<N> {
    pub(super) fn new(context: usize, tokens: usize) -> Self {
        Self { context, tokens, network: PhantomData }
    }
}

/// A decoder whose loss is divided by the context's length, so that neither learning rates nor clip
/// norms depend on it.
#[derive(Debug)]
pub struct Scaled<N> {
    pub(super) network: N,
    pub(super) context: f64,
}

impl<N: CausalNetwork> Network for Scaled<N> {
    fn cache(&self) -> Option<&Kept> {
        self.network.cache()
    }

    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PrivateError> {
        let [tokens, targets] = exactly(inputs)?;
        let (logits, targets) = self.network.answers(tape, tokens, targets)?;
        Ok(cross_entropy(&logits, &targets)?.f_div_scalar(self.context)?)
    }
}

impl LanguageTrainer {
    /// A trainer for a decoder over windows of `inputs` tokens (the last only a label) and a
    /// vocabulary of `outputs`.
    ///
    /// # Errors
    /// A network that does not fit the job's layout, or a failure of libtorch.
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
        let mut parameters = compute::parameters();
        let network = decoder(&mut parameters, outputs as i64, model.layers as usize, options);
        let network = network.map_err(failed)?;
        let context = inputs.saturating_sub(1).max(1);
        let network = Scaled { network, context: context as f64 };
        let shape = Shape {
            name: format!("{model:?} {inputs} {outputs}"),
            microbatch: model.microbatch,
            positions: context,
        };
        let layout = model.layout(inputs, outputs);
        let core = Core::new(network, parameters, shape, &layout)?;
        Ok(Self { core, family: Decoders::new(context, outputs) })
    }
}

impl<N: CausalNetwork> UnitTrainer<Decoders<N>> {
    /// Returns the next-token logits at every position, `[rows, context, tokens]`, row major.
    ///
    /// # Errors
    /// As [`predict`](tributary_training::Trainer::predict).
    pub fn logits(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.begin(parameters, rows)?;
        let windows = windows::of(rows, self.family.tokens);
        let logits = self.core.each(&windows, |network, tape, inputs| {
            Ok(crate::tensors::to_f32(&network.network.logits(tape, &inputs[0])?)?)
        })?;
        Ok(logits.concat())
    }
}

impl<N: CausalNetwork> Family for Decoders<N> {
    type Network = Scaled<N>;

    fn width(&self) -> usize {
        self.context + 1
    }

    fn outputs(&self) -> usize {
        self.tokens
    }

    fn inputs(&self, batch: &Batch<'_>, _: &[f32]) -> Inputs {
        windows::of(batch.rows(), self.tokens).in_units_of(batch)
    }

    fn probe_inputs(&self) -> Result<Inputs, TrainerError> {
        Ok(windows::probe_inputs(self.context, self.tokens))
    }

    fn window_losses(
        &self,
        core: &Core<Scaled<N>>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        core.each(&windows::of(rows, self.tokens), |network, tape, inputs| {
            let [tokens, targets] = exactly(inputs)?;
            let (logits, targets) = network.network.answers(tape, tokens, targets)?;
            token_losses(&logits, &targets)
        })
    }

    fn batched_window_losses(
        &self,
        core: &Core<Scaled<N>>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let windows = windows::of(rows, self.tokens);
        let groups = core.in_groups(&windows, WINDOWS_AT_ONCE, |network, tape, inputs| {
            let [tokens, targets] = exactly(inputs)?;
            network.network.batched_losses(tape, tokens, targets)
        })?;
        Ok(groups.into_iter().flatten().collect())
    }

    fn next_logits(
        &self,
        core: &Core<Scaled<N>>,
        texts: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let known = |token: &f32| *token >= 0.0 && (*token as usize) < self.tokens;
        if !texts.values().iter().all(known) || texts.width() > self.context {
            return Err(failed("a text has tokens outside the vocabulary or is longer than the context"));
        }
        let read: Vec<i64> = texts.values().iter().map(|token| *token as i64).collect();
        core.read(|network, tape, device| {
            let shape = [texts.len() as i64, texts.width() as i64];
            let tokens = Tensor::f_from_slice(&read)?.f_view(shape)?;
            let logits = network.network.next(tape, &tokens.f_to(device)?)?;
            Ok(crate::tensors::to_f32(&logits)?)
        })
    }

    fn window_tokens(&self) -> usize {
        self.context
    }
}
