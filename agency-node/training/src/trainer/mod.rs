//! The contract between a node and the trainer that computes its gradients.
//!
//! A trainer holds no parameters and no randomness between calls: every call is a pure function of its arguments. Its
//! per-record cache (at most [`crate::cache::MAX_CACHE_BYTES`]) saves time and leaves results bit-identical. A
//! trainer must not depend on noise, budgets or peers.

pub(crate) mod descent;
pub mod module;

use std::fmt::Debug;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tributary_data::Dataset;
use tributary_data::sparse::SparseRows;
pub use tributary_data::sums::MAX_RECORDS;
use tributary_job::Normalisation;

use crate::batch::{Batch, Rows};
use crate::cache::CacheStatus;
use crate::decoding::Decoding;
pub use crate::error::TrainerError;
use crate::selected_units::SelectedUnits;
use module::{ModuleScoring, ModuleTraining};

/// Maximum number of token windows that [`Trainer::batched_window_losses`] may compute together.
pub const WINDOW_BATCH_SIZE: usize = 16;

/// Computes gradients and predictions of one model family from a flat parameter vector.
///
/// # Contract
/// * Parameters are ordered as in `tributary_job::ParameterLayout`.
/// * A fully connected network has ReLU between its layers. Its output is one logit with binary cross-entropy, K logits
///   with softmax cross-entropy, a number, or a log rate. [`Target`](crate::Target) defines each loss.
///   With several targets, a record has a label for each task, NaN if it is missing, and its loss is the sum over the others.
/// * A decoder's row is a window of tokens plus the next token. Its loss is the summed cross-entropy divided by the
///   context length. Labels are ignored.
/// * An encoder's row is a text to classify or, if the job has no label, a window in which
///   [`tributary_data::language::masking`] masks some tokens. Without a label, the loss is the masked tokens' summed
///   cross-entropy divided by the maximum number of masked tokens per window.
/// * A convolutional network reads a row as an image. A survival model has the loss of [`crate::survival::cox`]. A
///   model that predicts values of the row itself has their mean squared error as its loss, and ignores labels.
/// * If a batch has a [centre](Batch::with_centre), gradient sums apply it to the input of the model's only trained
///   layer. Only linear classifiers on rows or on a frozen encoder get such a batch.
/// * Clipping applies to a privacy unit (see [`Batch`]): the sum of its records' gradients.
/// * A record's gradient and its unit's clip factor depend, bit for bit, only on that unit, its
///   [draws](crate::positions) and the parameters, not on other units or on their order. The sensitivity bound relies on
///   this. (The order in which a unit's records are added may depend on the unit's position;
///   [`unit_float_error`](crate::unit_float_error()) holds for any order.)
/// * A whole unit contributes exact zeros if one of its records has a non-finite gradient or a label that is not a
///   class.
/// * Sums are accumulated as [`float_error`](crate::float_error()) assumes: in f64, per [`crate::MICROBATCH`], then
///   over microbatches.
///
/// The suite in `tests/conformance` tests this contract.
pub trait Trainer: Send {
    /// Name of the implementation, such as `"torch"`, `"reference"` or `"cox"`.
    fn name(&self) -> &'static str;

    /// Number of parameters.
    fn dimension(&self) -> usize;

    /// Length of the vector that is summed over records. It equals the number of parameters unless rounds sum something
    /// other than gradients.
    fn sum_len(&self) -> usize {
        self.dimension()
    }

    /// Number of outputs: 1 for binary and numeric targets, the number of classes for a multiclass model, and 0 for a
    /// model that predicts values of its own input row instead of a label.
    fn outputs(&self) -> usize;

    /// Sum over the batch of the units' gradients, each clipped to `clip_norm` in L2 (Abadi et al. 2016, Algorithm 1,
    /// before the noise). The sum has `sum_len()` values, which are exact zeros for an empty batch.
    ///
    /// # Errors
    /// Parameters or features of the wrong length, a clip norm that is not within `1e-30..=1e30`,
    /// more than [`MAX_RECORDS`] records, or a failure of the tensor library.
    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError>;

    /// Returns the counters of the per-record cache of frozen-layer outputs, or `None` if the trainer has no such
    /// cache.
    ///
    /// # Errors
    /// A failure of the trainer program.
    fn cache_status(&mut self) -> Result<Option<CacheStatus>, TrainerError> {
        Ok(None)
    }

    /// Sets whether calls add records to the cache. By default they do. Reads are always enabled.
    fn allow_cache_writes(&mut self, _allowed: bool) {}

    /// Returns the frozen part of the model, if its output for each record can be prepared before the rounds.
    fn frozen_encoder(&mut self) -> Option<&mut dyn FrozenEncoder> {
        None
    }

    /// Lets a custom network compute any number of rows together. The last bits of a row's results then depend on the other rows,
    /// so a node never allows this.
    fn allow_batching(&mut self, _allowed: bool) {}

    /// Lets clipped sums pack the rows in order, without gaps or padding. An added record then moves the others, which may change
    /// their gradients, and the time depends on the records, so a node never allows this.
    fn allow_packing(&mut self, _allowed: bool) {}

    /// Whether clipped sums follow [`Batch::draws`] and [`Batch::padding`].
    fn uses_positions(&self) -> bool {
        false
    }

    /// Returns the passes that may need the most memory, or nothing if each thread computes one row at a time.
    fn largest_passes(&self) -> Vec<PassShape> {
        Vec::new()
    }

    /// Runs `trial` in all of the trainer's processes at once, and returns their combined rows per second. After a restart
    /// or a failure, a process must pass it again before it gets another call. Returns `None` and does nothing if the
    /// trainer has no process of its own.
    ///
    /// # Errors
    /// A process fails the trial.
    fn require_trial(&mut self, _trial: &Arc<dyn Trial>) -> Result<Option<f64>, TrainerError> {
        Ok(None)
    }

    /// Returns the researcher's module, if it trains in place of this trainer.
    fn module_training(&mut self) -> Option<&mut dyn ModuleTraining> {
        None
    }

    /// Returns the researcher's module, if it computes the loss and metrics of test sets in place of this trainer.
    fn module_scoring(&mut self) -> Option<&mut dyn ModuleScoring> {
        None
    }

    /// Whether [`Trainer::table_sum`] and [`Trainer::table_counts`] are supported.
    fn supports_table_sums(&self) -> bool {
        false
    }

    /// Computes [`Trainer::clipped_gradient_sum`] on the selected privacy units of a table, without building a
    /// [`Batch`]. Returns `None` unless the trainer caches per-record state between rounds, or reads sparse rows.
    ///
    /// # Errors
    /// As [`Trainer::clipped_gradient_sum`].
    fn table_sum(
        &mut self,
        _parameters: &[f32],
        (_table, _norm): (&Dataset, &Normalisation),
        _units: &SelectedUnits,
        _clip_norm: f64,
    ) -> Result<Option<ClippedSum>, TrainerError> {
        Ok(None)
    }

    /// Returns the counts that a tree model needs before training (records per bin of each column, by outcome), summed
    /// over privacy units with each unit's counts clipped. Returns `None` for models that use means and variances
    /// instead.
    ///
    /// # Errors
    /// An unusable clip norm.
    fn table_counts(
        &mut self,
        _table: &Dataset,
        _units: &SelectedUnits,
        _clip_norm: f64,
    ) -> Result<Option<Vec<f64>>, TrainerError> {
        Ok(None)
    }

    /// Returns the unclipped sum of the records' gradients, with `sum_len()` values. Non-private baselines and the
    /// privacy mode `none` use it.
    ///
    /// # Errors
    /// As [`Trainer::clipped_gradient_sum`], and [`TrainerError::NonFinite`] if any record has a gradient that is not
    /// finite.
    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError>;

    /// Runs plain gradient descent: after each batch, `parameters -= learning_rate * mean gradient`. Returns false and
    /// does nothing if the trainer has no specialised implementation; the caller then uses [`Trainer::gradient_sum`].
    /// This is for non-private training within an agency, and its floating-point rounding may differ from that of
    /// [`Trainer::gradient_sum`].
    ///
    /// # Errors
    /// As [`Trainer::gradient_sum`]; [`TrainerError::NonFinite`] if the final parameters are not finite.
    fn try_local_sgd(
        &mut self,
        _parameters: &mut [f32],
        _learning_rate: f32,
        _batches: &mut dyn Batches,
    ) -> Result<bool, TrainerError> {
        Ok(false)
    }

    /// Returns predictions `[rows, outputs]`, row major: the probability of the positive class, of every class, or of
    /// an event occurring by the end of a survival model's last time interval. A non-finite model gives NaN. For
    /// numeric and count targets the result is the raw output, whose unit [`LabelScale`](tributary_job::LabelScale)
    /// defines.
    ///
    /// # Errors
    /// Parameters or features of the wrong length, or a failure of the tensor library.
    fn predict(&mut self, parameters: &[f32], features: Rows<'_>)
    -> Result<Vec<f32>, TrainerError>;

    /// Computes [`Trainer::predict`] for rows of a table, with bit-identical results. Returns `None` unless the trainer
    /// caches each record's output between calls.
    ///
    /// # Errors
    /// As [`Trainer::predict`].
    fn predict_table(
        &mut self,
        _parameters: &[f32],
        _table: &Dataset,
        _rows: &[u32],
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        Ok(None)
    }

    /// Returns the raw scores `[rows, outputs]` of rows of a table: logits, or log hazard ratios relative to the
    /// baseline hazard. Returns `None` if the trainer supports only [`Trainer::predict`]; the caller then derives the
    /// scores from the predictions.
    ///
    /// # Errors
    /// As [`Trainer::predict`].
    fn table_scores(
        &mut self,
        _parameters: &[f32],
        (_table, _norm): (&Dataset, &Normalisation),
        _rows: &[u32],
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        Ok(None)
    }

    /// Returns the expected number of events per time interval for a record whose log hazard ratio is 0. The result is
    /// empty except for proportional hazards models.
    fn baseline_hazards(&self, _parameters: &[f32]) -> Vec<f32> {
        Vec::new()
    }

    /// Returns a language model's losses on each window of tokens.
    ///
    /// A window's losses depend, bit for bit, only on that window and the parameters. An encoder's masked positions
    /// depend only on the window, so that different models are scored on the same tokens. For a model that predicts
    /// values of the row itself, each row is a window, each value counts as a token, `nats` holds the squared errors,
    /// and no token counts as correct.
    ///
    /// # Errors
    /// As [`Trainer::predict`], and [`TrainerError::Unsupported`] if the model has no such losses.
    fn window_losses(
        &mut self,
        _parameters: &[f32],
        _windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let what = "measure a language model's losses";
        Err(TrainerError::Unsupported { trainer: self.name(), what })
    }

    /// As [`Trainer::window_losses`], for evaluations that need no privacy guarantee, such as those of a simulation. Up
    /// to [`WINDOW_BATCH_SIZE`] adjacent windows may be batched, which is fastest when their lengths are similar. The
    /// last bits of a window's losses then depend on the other windows, so nothing derived from these losses may leave
    /// an agency.
    ///
    /// # Errors
    /// As [`Trainer::window_losses`].
    fn batched_window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.window_losses(parameters, windows)
    }

    /// Returns a frozen encoder's last states of all tokens of these texts, `[tokens, width]`, without padding and without
    /// using the cache. Each text is computed alone, and its states are NaN if the encoder fails on it. The rows must be valid.
    ///
    /// # Errors
    /// As [`Trainer::predict`], and [`TrainerError::Unsupported`] for other models.
    fn token_states(&mut self, _texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: self.name(), what: "encode texts" })
    }

    /// Returns the wanted values of a custom network without a label, row major. They are NaN for an invalid row.
    ///
    /// # Errors
    /// As [`Trainer::predict`], and [`TrainerError::Unsupported`] for other models.
    fn network_values(
        &mut self,
        _parameters: &[f32],
        _rows: Rows<'_>,
        _wanted: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: self.name(), what: "run a custom network" })
    }

    /// Returns the number of metrics that follow the loss in [`NetworkValues::Scores`].
    fn own_metric_count(&self) -> usize {
        0
    }

    /// Returns a decoder's next-token logits `[texts, outputs]` for texts of equal length.
    ///
    /// # Errors
    /// As [`Trainer::predict`], and [`TrainerError::Unsupported`] if the model is not a decoder.
    fn next_logits(
        &mut self,
        _parameters: &[f32],
        _texts: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: self.name(), what: "generate text" })
    }

    /// Returns the tokens with which a language model continues `text`, including their ending. An encoder reads the
    /// text's input-only tokens. A pretrained model caches keys and values, and has its base's context length.
    ///
    /// # Errors
    /// As [`Trainer::next_logits`].
    fn generate(
        &mut self,
        _parameters: &[f32],
        _text: &[f32],
        _decoding: &Decoding,
    ) -> Result<Vec<u32>, TrainerError> {
        Err(TrainerError::Unsupported { trainer: self.name(), what: "generate text" })
    }

    /// The sum of [`Trainer::window_losses`].
    ///
    /// # Errors
    /// As [`Trainer::window_losses`].
    fn token_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<TokenLosses, TrainerError> {
        let mut total = TokenLosses::default();
        for TokenLosses { nats, tokens, correct } in self.window_losses(parameters, windows)? {
            total.nats += nats;
            total.tokens += tokens;
            total.correct += correct;
        }
        Ok(total)
    }

    /// Maximum number of tokens (or predicted values) per window that [`Trainer::window_losses`] counts; 0 for models
    /// that do not support that method.
    fn window_tokens(&self) -> usize {
        0
    }

    /// Returns a survival model's negative log-likelihood for each row.
    ///
    /// # Errors
    /// As [`Trainer::event_losses`].
    fn event_loss_by_row(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let (width, mut losses) = (batch.rows().width(), Vec::new());
        for (row, label) in batch.rows().values().chunks(width).zip(batch.labels().chunks(1)) {
            let record = Batch::new(Rows::new(row, width)?, label)?;
            losses.push(self.event_losses(parameters, &record)?.nats);
        }
        Ok(losses)
    }

    /// Returns a survival model's losses on a batch whose labels are encoded as in
    /// [`Dataset::labels`](tributary_data::Dataset::labels). The batch's grouping into privacy units is ignored.
    ///
    /// # Errors
    /// As [`Trainer::predict`], and [`TrainerError::Unsupported`] if the model is not a survival model.
    fn event_losses(
        &mut self,
        _parameters: &[f32],
        _batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        let what = "compute survival losses";
        Err(TrainerError::Unsupported { trainer: self.name(), what })
    }
}

/// The part of a model that maps a text to features, whatever the parameters.
pub trait FrozenEncoder {
    /// Describes everything in the job that the features depend on.
    fn identity(&self) -> &str;

    /// Returns the number of a text's features.
    fn width(&self) -> usize;

    /// Returns the features `[texts, width]`. Each row depends, bit for bit, on its own text alone.
    ///
    /// # Errors
    /// As [`Trainer::token_states`].
    fn encode(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError>;

    /// Sets whether the trainer's rows are results of [`Self::encode`] instead of tokens.
    fn expect_features(&mut self, expects: bool);
}

/// The size of one forward and backward pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassShape {
    /// Number of rows.
    pub rows: u16,
    /// Number of such passes that run at once.
    pub workers: u16,
    /// The tokens of the prompt, and all tokens, of the longest row; `None` if that row fills the model's input.
    pub text: Option<(usize, usize)>,
}

impl PassShape {
    /// Describes passes over rows that fill the model's input.
    pub fn from_full_rows(rows: usize, workers: usize) -> Self {
        let [rows, workers] = [rows, workers].map(|count| u16::try_from(count).unwrap_or(u16::MAX));
        Self { rows, workers, text: None }
    }
}

/// A computation on synthetic records that needs as much memory as any call with real ones.
pub trait Trial: Debug + Send + Sync {
    /// Runs the computation, and returns the rows of full length that the trainer computes per second.
    ///
    /// # Errors
    /// A call fails.
    fn run(&self, trainer: &mut dyn Trainer) -> Result<f64, TrainerError>;
}

/// What [`Trainer::network_values`] returns for each row.
#[derive(Debug, Clone, Copy)]
pub enum NetworkValues<'a> {
    /// The prediction, which does not depend on the row's targets.
    Outputs,
    /// The loss, each metric, and the loss of each of these constant predictions, `[constants, outputs]`. They are NaN
    /// if all of the row's targets are missing.
    Scores(&'a [f32]),
}

/// A source of successive batches for gradient descent.
pub trait Batches {
    /// Maximum number of records in a batch.
    fn max_rows(&self) -> usize;

    /// Returns the next batch, or `None` after the last.
    ///
    /// # Errors
    /// The rows and labels have inconsistent sizes.
    fn next(&mut self) -> Result<Option<Batch<'_>>, TrainerError>;

    /// As [`Batches::next`], but writes the rows to `inputs` in sparse form. Returns the row width and the labels.
    ///
    /// # Errors
    /// As [`Batches::next`].
    fn next_sparse(
        &mut self,
        inputs: &mut SparseRows,
    ) -> Result<Option<(usize, &[f32])>, TrainerError> {
        inputs.clear();
        let Some(batch) = self.next()? else { return Ok(None) };
        let rows = batch.rows();
        rows.values().chunks_exact(rows.width()).for_each(|row| inputs.push(row));
        Ok(Some((rows.width(), batch.labels())))
    }
}

/// Losses of a survival model, summed over records.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct EventLosses {
    /// Sum of the negative log-likelihoods in nats, with each time interval counted as one unit of time. The sum is
    /// non-finite if any parameter or label is non-finite.
    pub nats: f64,
    /// Number of records whose outcome at the end of the last interval is known.
    pub known_outcomes: u64,
    /// Number of known outcomes that the model predicted correctly.
    pub correct: u64,
}

/// Losses over the tokens of some windows.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct TokenLosses {
    /// Sum of the cross-entropies in nats. It is non-finite if a parameter is.
    pub nats: f64,
    /// Number of target tokens: next tokens or masked tokens.
    pub tokens: u64,
    /// Number of target tokens that the model ranked first.
    pub correct: u64,
}

/// A sum of clipped gradients.
#[derive(Debug, Clone, PartialEq)]
pub struct ClippedSum {
    /// The sum, with `Trainer::sum_len()` values.
    pub sum: Vec<f64>,
    /// Number of units that contributed exact zeros because their gradient was not finite. This local diagnostic
    /// depends on the records and must never leave the agency.
    pub non_finite: usize,
    /// Number of units whose gradient was finite and within the clip norm. Like the sum, it depends on the records and
    /// needs the same privacy protection.
    pub unclipped: usize,
    /// Number of the unclipped units whose gradient was zero, such as records without a target. Only the trainer of
    /// custom networks needs to count them.
    pub zero: usize,
}

impl ClippedSum {
    /// Returns the sum over no units.
    pub fn zeros(dimension: usize) -> Self {
        Self { sum: vec![0.0; dimension], non_finite: 0, unclipped: 0, zero: 0 }
    }
}

/// Validates the sizes of a call's arguments. Every implementation does this before it computes.
///
/// # Errors
/// [`TrainerError::ParameterLength`], [`TrainerError::FeatureWidth`] or
/// [`TrainerError::TooManyRecords`].
pub fn check_call(
    dimension: usize,
    inputs: usize,
    parameters: &[f32],
    rows: Rows<'_>,
) -> Result<(), TrainerError> {
    check_parameters(dimension, parameters)?;
    if rows.width() != inputs {
        return Err(TrainerError::FeatureWidth { expected: inputs, found: rows.width() });
    }
    if rows.len() > MAX_RECORDS {
        return Err(TrainerError::TooManyRecords { found: rows.len() });
    }
    Ok(())
}

/// Validates only the parameter count, for calls that accept rows of any width. See [`check_call`].
///
/// # Errors
/// [`TrainerError::ParameterLength`].
pub fn check_parameters(dimension: usize, parameters: &[f32]) -> Result<(), TrainerError> {
    match parameters.len() {
        found if found == dimension => Ok(()),
        found => Err(TrainerError::ParameterLength { expected: dimension, found }),
    }
}
