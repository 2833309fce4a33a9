//! Masked language modelling with encoders, on unlabelled text.
//!
//! The masked positions are a function of the record's window of tokens and the model parameters
//! ([`tributary_data::language::masking`]), so a record's gradient depends on nothing else. In evaluation the masked
//! positions depend on the window alone.

use tributary_data::language::masking::{self, Salt};
use tributary_job::family::{Encoder, Family as _};
use tributary_training::{Batch, Rows, TokenLosses, TrainerError};

use super::classifier::options;
use super::masking::Masking;
use super::token_losses;
use crate::inputs::Inputs;
use crate::private::expect_inputs;
use crate::private::masked::MaskedEncoder;
use crate::unit_sums::TrainerCore;
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{NAME, backend_error, compute};

/// Trains masked language models.
pub type MaskedTrainer = UnitTrainer<MaskedLanguageModels>;

/// The family of masked language models.
#[derive(Debug)]
pub struct MaskedLanguageModels(Masking);

impl MaskedTrainer {
    /// Creates a trainer for an encoder over rows of `inputs` values: a window's tokens followed by the mask token.
    ///
    /// # Errors
    /// Fails if `model` is a classifier, if the network does not match the job's parameter layout, or if libtorch
    /// fails.
    pub fn new(model: &Encoder, inputs: usize) -> Result<Self, TrainerError> {
        let Some(mask_rate) = model.masking else {
            let what = "run masked language modelling";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        };
        let options = options(model);
        let context = inputs.saturating_sub(1).max(1);
        let vocabulary = options.tokens as usize;
        let masking = Masking { vocabulary, mask_rate, context };
        let mut parameters = compute::empty_parameters();
        let network = MaskedEncoder::new(&mut parameters, options).map_err(backend_error)?;
        let layout = model.layout(inputs, vocabulary);
        let core = TrainerCore::new(network, parameters, model.microbatch, &layout)?;
        Ok(Self { core, family: MaskedLanguageModels(masking) })
    }

    /// Returns logits `[rows, context, vocabulary]`, row major, for every position, without masking further tokens.
    ///
    /// # Errors
    /// As [`predict`](tributary_training::Trainer::predict).
    pub fn logits(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.prepare_call(parameters, rows)?;
        let Masking { vocabulary, context, .. } = self.family.0;
        let mut tokens: Vec<i64> = Vec::with_capacity(rows.len() * context);
        for (rows_done, row) in (1..).zip(rows.values().chunks_exact(rows.width())) {
            let row_tokens = masking::unmasked_tokens(row, vocabulary).unwrap_or_default();
            tokens.extend(row_tokens.into_iter().map(i64::from));
            // -1 marks a padding position.
            tokens.resize(rows_done * context, -1);
        }
        let positions = (0..rows.len()).flat_map(|_| 0..context as i64).collect();
        let inputs = Inputs::new(vec![false; rows.len()]);
        let inputs = inputs.with_integers(tokens, context, -1).with_integers(positions, context, 0);
        let logits = self.core.infer_rows(&inputs, |network, tape, inputs| {
            Ok(crate::tensors::to_f32(&network.logits(tape, &inputs[0], &inputs[1])?)?)
        })?;
        Ok(logits.concat())
    }
}

impl Family for MaskedLanguageModels {
    type Network = MaskedEncoder;

    fn width(&self) -> usize {
        self.0.context + 1
    }

    fn outputs(&self) -> usize {
        self.0.vocabulary
    }

    fn inputs_use_parameters(&self) -> bool {
        true
    }

    fn inputs(&self, batch: &Batch<'_>, parameters: &[f32]) -> Inputs {
        self.0.mask_windows(batch.rows(), &Salt::from_parameters(parameters)).with_units_of(batch)
    }

    fn window_losses(
        &self,
        core: &TrainerCore<MaskedEncoder>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let windows = self.0.mask_windows(rows, &Salt::fixed());
        core.infer_rows(&windows, |network, tape, inputs| {
            let [tokens, positions, targets] = expect_inputs(inputs)?;
            token_losses(&network.logits(tape, tokens, positions)?, targets)
        })
    }

    fn window_tokens(&self) -> usize {
        self.0.max_masked()
    }
}
