//! The trainer of a model with `model.text_features`. Any trainer computes the frozen encoder's token states, and the
//! built-in one trains a linear layer on the features. The inputs of `data.features` pass through unchanged, and come first.
//!
//! A text's features depend only on that text and on the job, so the built-in trainer's sensitivity bound holds unchanged.

mod features;
mod reader;
#[cfg(test)]
mod tests;

use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::ops::DerefMut;
use std::sync::Arc;

use tributary_data::sparse::SparseRows;
use tributary_data::{Assets, Dataset, PADDING};
use tributary_job::Normalisation;
use tributary_job::family::Mlp;
use tributary_job::spec::{DataSpec, ModelSpec};

use crate::batch::{Batch, Rows};
use crate::built_in::BuiltInTrainer;
use crate::cache::CacheStatus;
use crate::selected_units::SelectedUnits;
use crate::trainer::{ClippedSum, FrozenEncoder, Trainer, TrainerError, Trial, check_call};
use reader::Reader;

/// Who may use the features that a trainer has cached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CacheScope {
    /// Only this trainer, as at a node.
    Trainer,
    /// Also later trainers of the same model, such as a simulation's other agencies, baselines and seeds.
    Process,
}

/// Returns the model and data for which the encoder's trainer is opened, if the model has text features.
pub(super) fn encoder_spec(model: &ModelSpec, data: &DataSpec) -> Option<(ModelSpec, DataSpec)> {
    let shape = model.text_features().and(model.state_shape())?;
    let (mut model, mut data) = (model.clone(), data.clone());
    *model.text_features_mut()? = None;
    (data.features, data.dates) = Default::default();
    let text = data.text.as_mut()?;
    text.context = text.context.min(shape.positions);
    Some((model, data))
}

/// Puts a [`TextHead`] on the trainer of a model with text features, and returns any other trainer as it is.
///
/// # Errors
/// As [`TextHead::open`].
pub fn attach(
    trainer: Box<dyn Trainer>,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
    scope: CacheScope,
) -> Result<Box<dyn Trainer>, String> {
    if model.0.text_features().is_none() {
        return Ok(trainer);
    }
    Ok(Box::new(TextHead::open(trainer, model, assets, scope)?))
}

/// A linear classifier on text features. `E` owns or borrows the encoder's trainer.
pub struct TextHead<E> {
    encoder: E,
    reader: Arc<Reader>,
    head: BuiltInTrainer,
    /// The number of a row's inputs before its text.
    table_inputs: usize,
    writes_cache: bool,
    expects_features: bool,
}

impl<E: DerefMut<Target: Trainer>> TextHead<E> {
    /// Encodes the names of the classes, and creates the head.
    ///
    /// # Errors
    /// The model has no valid text features, its tokenizer is missing, or the encoder fails.
    pub fn open(
        mut encoder: E,
        model: (&ModelSpec, &DataSpec),
        assets: &Assets,
        scope: CacheScope,
    ) -> Result<Self, String> {
        let reader = match scope {
            CacheScope::Trainer => Reader::open(&mut *encoder, model, assets)?,
            CacheScope::Process => Reader::open_shared(&mut *encoder, model, assets)?,
        };
        let linear = ModelSpec::Mlp(Mlp { hidden: Vec::new() });
        let head = BuiltInTrainer::with_text_inputs(&linear, reader.width(), model.1);
        Ok(Self::new(encoder, reader, head, model.1.feature_width()))
    }

    fn new(encoder: E, reader: Arc<Reader>, head: BuiltInTrainer, table_inputs: usize) -> Self {
        Self { encoder, reader, head, table_inputs, writes_cache: true, expects_features: false }
    }

    fn head_inputs(&self) -> usize {
        self.table_inputs + self.reader.width()
    }

    /// Returns `[rows, head_inputs]`.
    fn read(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        if self.expects_features {
            check_call(self.head.dimension(), self.head_inputs(), parameters, rows)?;
            return Ok(rows.values().to_vec());
        }
        let (start, context) = (self.table_inputs, self.reader.context);
        check_call(self.head.dimension(), start + context, parameters, rows)?;
        let records = || rows.values().chunks_exact(rows.width());
        let tokens = Vec::from_iter(records().flat_map(|row| &row[start..]).copied());
        let encoded = self.read_texts(Rows::new(&tokens, context)?, self.writes_cache)?;
        let mut inputs = Vec::with_capacity(rows.len() * self.head_inputs());
        for (row, encoded) in records().zip(encoded.chunks_exact(self.reader.width())) {
            inputs.extend_from_slice(&row[..start]);
            inputs.extend_from_slice(encoded);
        }
        Ok(inputs)
    }

    /// As [`Reader::read`]. Beside other inputs a text may be empty, and then gives zeros.
    fn read_texts(
        &mut self,
        texts: Rows<'_>,
        writes_cache: bool,
    ) -> Result<Vec<f32>, TrainerError> {
        let mut encoded = self.reader.read(&mut *self.encoder, texts, writes_cache)?;
        let rows = texts.values().chunks_exact(texts.width());
        for (tokens, features) in rows.zip(encoded.chunks_exact_mut(self.reader.width())) {
            if self.table_inputs > 0 && tokens.iter().all(|token| *token == PADDING) {
                features.fill(0.0);
            }
        }
        Ok(encoded)
    }
}

impl<E: DerefMut<Target: Trainer> + Send> Trainer for TextHead<E> {
    fn name(&self) -> &'static str {
        self.encoder.name()
    }

    fn dimension(&self) -> usize {
        self.head.dimension()
    }

    fn outputs(&self) -> usize {
        self.head.outputs()
    }

    fn cache_status(&mut self) -> Result<Option<CacheStatus>, TrainerError> {
        Ok((!self.expects_features).then(|| self.reader.cache.status()))
    }

    fn frozen_encoder(&mut self) -> Option<&mut dyn FrozenEncoder> {
        Some(self)
    }

    fn allow_cache_writes(&mut self, allowed: bool) {
        self.writes_cache = allowed;
    }

    fn require_trial(&mut self, trial: &Arc<dyn Trial>) -> Result<Option<f64>, TrainerError> {
        let trial: Arc<dyn Trial> = Arc::new(EncoderTrial {
            trial: trial.clone(),
            reader: self.reader.clone(),
            head: self.head.clone(),
            table_inputs: self.table_inputs,
        });
        // A cached synthetic text would not reach the encoder in a later trial.
        self.writes_cache = false;
        self.encoder.require_trial(&trial)
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        let inputs = self.read(parameters, batch.rows())?;
        let batch = batch.with_rows(Rows::new(&inputs, self.head_inputs())?);
        self.head.clipped_gradient_sum(parameters, &batch, clip_norm)
    }

    fn allow_packing(&mut self, allowed: bool) {
        self.head.allow_packing(allowed);
    }

    fn supports_table_sums(&self) -> bool {
        self.head.supports_table_sums()
    }

    fn table_sum(
        &mut self,
        parameters: &[f32],
        (table, norm): (&Dataset, &Normalisation),
        units: &SelectedUnits,
        clip_norm: f64,
    ) -> Result<Option<ClippedSum>, TrainerError> {
        if !self.supports_table_sums() {
            return Ok(None);
        }
        if self.expects_features {
            return self.head.table_sum(parameters, (table, norm), units, clip_norm);
        }
        let (context, width) = (self.reader.context, self.reader.width());
        let no_rows = Rows::new(&[], table.input_width())?;
        check_call(self.head.dimension(), self.table_inputs + context, parameters, no_rows)?;
        let (head, this, failure) = (self.head.clone(), RefCell::new(self), OnceCell::new());
        let read = |rows: &[u32], out: &mut SparseRows| {
            let (tokens, mut this) = (table.tokens(rows), this.borrow_mut());
            let writes_cache = this.writes_cache;
            let encoded =
                Rows::new(&tokens, context).and_then(|texts| this.read_texts(texts, writes_cache));
            let encoded = encoded.unwrap_or_else(|error| {
                _ = failure.set(error);
                vec![f32::NAN; rows.len() * width]
            });
            for (row, text) in rows.iter().zip(encoded.chunks_exact(width)) {
                table.add_with_text(*row, norm, text, out);
            }
        };
        let sum = head.sum_sparse_rows(parameters, (table, norm), units, clip_norm, &read);
        failure.into_inner().map_or(sum, Err)
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let inputs = self.read(parameters, batch.rows())?;
        let batch = batch.with_rows(Rows::new(&inputs, self.head_inputs())?);
        self.head.gradient_sum(parameters, &batch)
    }

    fn predict(&mut self, parameters: &[f32], texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        let (mut inputs, width) = (self.read(parameters, texts)?, self.head_inputs());
        // As with the other trainers of texts, the bias alone predicts an invalid row.
        inputs
            .chunks_exact_mut(width)
            .filter(|row| row[width - 1].is_nan())
            .for_each(|row| row.fill(0.0));
        self.head.predict(parameters, Rows::new(&inputs, width)?)
    }
}

impl<E: DerefMut<Target: Trainer>> FrozenEncoder for TextHead<E> {
    fn identity(&self) -> &str {
        &self.reader.identity
    }

    fn width(&self) -> usize {
        self.reader.width()
    }

    fn encode(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        check_call(0, self.reader.context, &[], texts)?;
        self.read_texts(texts, false)
    }

    fn expect_features(&mut self, expects: bool) {
        self.expects_features = expects;
    }
}

/// A trial of the whole model, which the encoder's trainer can repeat after a restart.
struct EncoderTrial {
    trial: Arc<dyn Trial>,
    reader: Arc<Reader>,
    head: BuiltInTrainer,
    table_inputs: usize,
}

impl Trial for EncoderTrial {
    fn run(&self, encoder: &mut dyn Trainer) -> Result<f64, TrainerError> {
        let (reader, head) = (self.reader.clone(), self.head.clone());
        self.trial.run(&mut TextHead::new(encoder, reader, head, self.table_inputs))
    }
}

impl fmt::Debug for EncoderTrial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.trial, f)
    }
}
