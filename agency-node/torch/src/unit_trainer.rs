//! The [`Trainer`] implementation for all network families whose gradients are clipped per privacy unit by
//! [`TrainerCore`].
//!
//! A [`Family`] converts rows to tensors and interprets the outputs; this module has the shared logic. Parameters are
//! loaded from the flat slice on every call, and no trained state persists between calls.

use std::fmt::Debug;

use tributary_job::Centre;
use tributary_training::cache::CacheStatus;
use tributary_training::decoding::Decoding;
use tributary_training::trainer::{NetworkValues, PassShape, check_call, check_parameters};
use tributary_training::{
    Batch, Batches, ClippedSum, EventLosses, Rows, TokenLosses, Trainer, TrainerError,
};

use crate::frozen_cache::FrozenCache;
use crate::inputs::Inputs;
use crate::private::Network;
use crate::unit_sums::TrainerCore;
use crate::{NAME, backend_error};

/// The behaviour that is specific to one family of networks.
pub trait Family: Debug + Send {
    /// The network.
    type Network: Network + Debug + Send;

    /// Number of input values in each row of a batch.
    fn width(&self) -> usize;

    /// Number of outputs.
    fn outputs(&self) -> usize;

    /// Converts a batch to training inputs.
    fn inputs(&self, batch: &Batch<'_>, parameters: &[f32]) -> Inputs;

    /// Whether [`Family::inputs`] reads the model parameters, from which the random seed of token masking and dropout
    /// is derived.
    fn inputs_use_parameters(&self) -> bool {
        false
    }

    /// Makes the network's passes apply [`Batch::centre`], or stop doing so.
    fn set_centre(_network: &mut Self::Network, _centre: Option<&Centre>) {}

    /// Tells the network of [`Trainer::allow_batching`].
    fn allow_batching(_network: &mut Self::Network, _allowed: bool) {}

    /// As [`Trainer::predict`], with the parameters already loaded.
    fn predict(
        &self,
        _: &TrainerCore<Self::Network>,
        _: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: NAME, what: "predict a label" })
    }

    /// As [`Trainer::window_losses`], with the parameters already loaded.
    fn window_losses(
        &self,
        _: &TrainerCore<Self::Network>,
        _: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let what = "measure a language model's losses";
        Err(TrainerError::Unsupported { trainer: NAME, what })
    }

    /// As [`Trainer::batched_window_losses`], with the parameters already loaded.
    fn batched_window_losses(
        &self,
        core: &TrainerCore<Self::Network>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.window_losses(core, rows)
    }

    /// As [`Trainer::network_values`], with the parameters already loaded.
    fn network_values(
        &self,
        _: &TrainerCore<Self::Network>,
        _: Rows<'_>,
        _: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: NAME, what: "run a custom network" })
    }

    /// As [`Trainer::next_logits`], with the parameters already loaded.
    fn next_logits(
        &self,
        _: &TrainerCore<Self::Network>,
        _: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: NAME, what: "generate text" })
    }

    /// As [`Trainer::token_states`].
    fn token_states(
        &self,
        _: &TrainerCore<Self::Network>,
        _: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: NAME, what: "encode texts" })
    }

    /// As [`Trainer::window_tokens`].
    fn window_tokens(&self) -> usize {
        0
    }

    /// As [`Trainer::event_losses`], with the parameters already loaded.
    fn event_losses(
        &self,
        _: &TrainerCore<Self::Network>,
        _: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        let what = "compute survival losses";
        Err(TrainerError::Unsupported { trainer: NAME, what })
    }
}

/// Trains networks of one family with the settings from [`configure`](crate::configure).
#[derive(Debug)]
pub struct UnitTrainer<F: Family> {
    pub(crate) core: TrainerCore<F::Network>,
    pub(crate) family: F,
}

impl<F: Family> UnitTrainer<F> {
    /// Validates the sizes of `parameters` and `rows`, and loads `parameters` into the network.
    pub(crate) fn prepare_call(
        &mut self,
        parameters: &[f32],
        rows: Rows<'_>,
    ) -> Result<(), TrainerError> {
        check_call(self.dimension(), self.family.width(), parameters, rows)?;
        self.load_parameters(parameters)
    }

    /// Prepares a sum of gradients, and returns its inputs.
    fn prepare_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Inputs, TrainerError> {
        self.prepare_call(parameters, batch.rows())?;
        F::set_centre(&mut self.core.network, batch.centre());
        Ok(self.family.inputs(batch, parameters))
    }

    fn load_parameters(&mut self, parameters: &[f32]) -> Result<(), TrainerError> {
        F::set_centre(&mut self.core.network, None);
        self.core.parameters.set_flat(parameters).map_err(backend_error)
    }
}

impl<F: Family> Trainer for UnitTrainer<F> {
    fn name(&self) -> &'static str {
        NAME
    }

    fn dimension(&self) -> usize {
        self.core.parameters.dimension()
    }

    fn outputs(&self) -> usize {
        self.family.outputs()
    }

    fn cache_status(&mut self) -> Result<Option<CacheStatus>, TrainerError> {
        Ok(self.core.cache().map(FrozenCache::status))
    }

    fn token_states(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.family.token_states(&self.core, texts)
    }

    fn allow_cache_writes(&mut self, allowed: bool) {
        if let Some(cache) = self.core.cache() {
            cache.allow_writes(allowed);
        }
    }

    fn allow_batching(&mut self, allowed: bool) {
        self.core.may_batch = allowed;
        F::allow_batching(&mut self.core.network, allowed);
    }

    fn largest_passes(&self) -> Vec<PassShape> {
        vec![PassShape::from_full_rows(self.core.microbatch, crate::compute::settings().threads)]
    }

    fn allow_packing(&mut self, allowed: bool) {
        self.core.may_pack = allowed;
    }

    fn uses_positions(&self) -> bool {
        !(self.core.may_pack || self.core.may_batch)
    }

    fn network_values(
        &mut self,
        parameters: &[f32],
        rows: Rows<'_>,
        wanted: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.prepare_call(parameters, rows)?;
        self.family.network_values(&self.core, rows, wanted)
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        let inputs = self.prepare_sum(parameters, batch)?;
        let inputs = if self.uses_positions() { inputs.with_positions_of(batch) } else { inputs };
        self.core.clipped_gradient_sum(&inputs, clip_norm)
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let inputs = self.prepare_sum(parameters, batch)?;
        self.core.gradient_sum(&inputs)
    }

    fn try_local_sgd(
        &mut self,
        parameters: &mut [f32],
        learning_rate: f32,
        batches: &mut dyn Batches,
    ) -> Result<bool, TrainerError> {
        check_parameters(self.dimension(), parameters)?;
        self.load_parameters(parameters)?;
        let mut current_parameters = Vec::new();
        while let Some(batch) = batches.next()? {
            check_call(self.dimension(), self.family.width(), parameters, batch.rows())?;
            if self.family.inputs_use_parameters() {
                current_parameters = self.core.parameters.flat().map_err(backend_error)?;
            }
            let inputs = self.family.inputs(&batch, &current_parameters);
            self.core.step(&inputs, learning_rate)?;
        }
        parameters.copy_from_slice(&self.core.parameters.flat().map_err(backend_error)?);
        if parameters.iter().all(|value| value.is_finite()) {
            Ok(true)
        } else {
            Err(TrainerError::NonFinite)
        }
    }

    fn predict(
        &mut self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.prepare_call(parameters, features)?;
        self.family.predict(&self.core, features)
    }

    fn window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.prepare_call(parameters, windows)?;
        self.family.window_losses(&self.core, windows)
    }

    fn batched_window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.prepare_call(parameters, windows)?;
        self.family.batched_window_losses(&self.core, windows)
    }

    fn next_logits(
        &mut self,
        parameters: &[f32],
        texts: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        check_parameters(self.dimension(), parameters)?;
        self.load_parameters(parameters)?;
        self.family.next_logits(&self.core, texts)
    }

    fn generate(
        &mut self,
        parameters: &[f32],
        text: &[f32],
        decoding: &Decoding,
    ) -> Result<Vec<u32>, TrainerError> {
        check_parameters(self.dimension(), parameters)?;
        self.load_parameters(parameters)?;
        decoding.continue_text(text, |text| {
            tributary_training::remote::report_progress();
            let mut logits = self.family.next_logits(&self.core, Rows::new(text, text.len())?)?;
            // A base may have more embeddings than its tokenizer has tokens.
            logits.truncate(self.family.outputs());
            Ok(logits)
        })
    }

    fn window_tokens(&self) -> usize {
        self.family.window_tokens()
    }

    fn event_losses(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        self.prepare_call(parameters, batch.rows())?;
        self.family.event_losses(&self.core, batch)
    }
}
