//! Evaluates a model on local records.
//!
//! This module connects trainer, dataset and metrics. Results on an agency's records are sensitive: they must not leave
//! the agency without differential privacy.

use std::collections::BTreeMap;

use tributary_job::family::graph::{ACCURACY, MAX_METRICS};
use tributary_job::spec::{DataSpec, LabelValues, ModelSpec};
use tributary_job::{JobSpec, Normalisation};

use crate::batch::{Batch, Rows};
use crate::scoring::concordance::concordance;
use crate::scoring::metrics;
use crate::scoring::network::AppliedNetwork;
use crate::scoring::numeric_targets::{self, RegressionErrors};
use crate::scoring::tasks;
use crate::selected_units::Source;
use crate::trainer::module::ModuleScores;
use crate::trainer::{EventLosses, TokenLosses, Trainer, TrainerError};
use tributary_data::PADDING;
use tributary_data::dataset::Dataset;

/// A model's metrics on a set of records. A metric is `None` where it is undefined (see [`crate::scoring::metrics`]). With
/// several targets, each is the [mean over the tasks](tasks::mean).
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Evaluation {
    /// Number of records.
    pub records: usize,
    /// Area under the ROC curve for a binary model, or its generalisation, Harrell's concordance, for a survival model.
    pub auc: Option<f64>,
    /// Fraction of correct predictions: at threshold 0.5, or by the most probable class or token. A survival model
    /// predicts whether the event occurs by the end of the last interval, and records whose outcome is unknown are
    /// ignored. `None` for regression.
    pub accuracy: Option<f64>,
    /// Mean loss: cross-entropy in nats per record or token, negative log-likelihood for survival (each time interval
    /// counts as one unit of time), squared error for a continuous target, or Poisson deviance for counts. The last two
    /// are computed on the label's original scale.
    pub log_loss: Option<f64>,
    /// Regression errors, for numeric and count targets.
    pub errors: Option<RegressionErrors>,
    /// The means of a custom network's own metrics, in the order of [`ModelSpec::own_metric_names`].
    pub own_metrics: [Option<f64>; MAX_METRICS],
    /// The number of records for which a custom network's output is not finite. They count in its metrics.
    pub failed_predictions: usize,
}

impl Evaluation {
    /// Returns a module's scores of a whole test set with this many records.
    pub(super) fn from_module(records: usize, scores: &ModuleScores) -> Self {
        let ModuleScores { loss, metrics, failed_predictions, .. } = *scores;
        Self {
            records,
            log_loss: loss,
            own_metrics: metrics,
            failed_predictions,
            ..Self::default()
        }
    }

    /// Returns the metric by which models of these data are compared, if it is defined.
    pub fn primary_metric(&self, data: &DataSpec) -> Option<f64> {
        let value = match data.label.values {
            _ if has_auc(data) => self.auc,
            LabelValues::Number { .. } | LabelValues::Count { .. } => self.errors?.explained,
            _ if data.targets_are_features() => self.log_loss,
            _ => self.accuracy,
        };
        value.filter(|value| value.is_finite())
    }

    /// Returns the finite means of a custom network's own metrics, by name.
    pub fn own_metrics_by_name(&self, model: &ModelSpec) -> BTreeMap<String, f64> {
        let named = model.own_metric_names().zip(self.own_metrics);
        let finite = |(name, mean): (&str, Option<f64>)| {
            Some((name.to_owned(), mean.filter(|mean| mean.is_finite())?))
        };
        named.filter_map(finite).collect()
    }

    /// Returns a warning if the model has no usable output for some test records.
    pub fn failed_predictions_warning(&self) -> Option<String> {
        (self.failed_predictions > 0).then(|| {
            format!(
                "the model's output is not finite for {} of the {} test records. They count in the metrics as they would in \
                 PyTorch, and the test loss omits those whose loss is NaN. Look for a root, logarithm or division of an input \
                 that can be 0",
                self.failed_predictions, self.records
            )
        })
    }

    /// Returns the accuracy, which for a custom network is its own metric of that name.
    pub fn accuracy_of(&self, model: &ModelSpec) -> Option<f64> {
        self.accuracy.or_else(|| self.own_metrics_by_name(model).remove(ACCURACY))
    }

    /// Returns every defined metric under the name that sweeps and callbacks use. `loss` is always the model's mean loss, so
    /// a network's own metric of that name becomes `metric_loss`.
    pub fn by_name(&self, job: &JobSpec) -> BTreeMap<String, f64> {
        let mut all = self.own_metrics_by_name(&job.model);
        let shadowed = all.remove("loss").map(|mean| ("metric_loss".to_owned(), mean));
        let is_squared_error = job.data.has_numeric_predictions() && !job.model.has_own_loss();
        let nats = self.log_loss.filter(|_| job.data.is_language_model());
        let built_in = [
            ("loss", self.log_loss),
            (ACCURACY, self.accuracy),
            ("auc", self.auc),
            ("explained", self.errors.and_then(|errors| errors.explained)),
            ("squared_error", self.log_loss.filter(|_| is_squared_error)),
            ("bits", nats.map(|nats| nats / std::f64::consts::LN_2)),
        ];
        let defined = built_in.into_iter().filter_map(|(name, value)| {
            Some((name.to_owned(), value.filter(|value| value.is_finite())?))
        });
        all.extend(defined.chain(shadowed));
        all
    }

    /// Computes classification metrics from each record's positive-class probability or class probabilities.
    pub(crate) fn from_probabilities(
        probabilities: &[f32],
        outputs: usize,
        labels: &[f32],
    ) -> Self {
        let records = labels.len();
        if outputs > 1 {
            return Self {
                records,
                auc: None,
                accuracy: metrics::class_accuracy(probabilities, outputs, labels),
                log_loss: metrics::class_log_loss(probabilities, outputs, labels),
                ..Self::default()
            };
        }
        Self {
            records,
            auc: metrics::auc(probabilities, labels),
            accuracy: metrics::accuracy(probabilities, labels),
            log_loss: metrics::log_loss(probabilities, labels),
            ..Self::default()
        }
    }

    /// Computes the metrics of a model without a label from the losses of some of a dataset's rows.
    pub(super) fn from_token_losses<'a>(
        dataset: &Dataset,
        windows: impl Iterator<Item = &'a TokenLosses>,
    ) -> Self {
        let (mut total, mut records) = (TokenLosses::default(), 0);
        for TokenLosses { nats, tokens, correct } in windows {
            total.nats += nats;
            total.tokens += tokens;
            total.correct += correct;
            records += 1;
        }
        let mean = |sum: f64| (total.tokens > 0).then(|| sum / total.tokens as f64);
        let accuracy = mean(total.correct as f64).filter(|_| dataset.is_language_model());
        Self { records, accuracy, log_loss: mean(total.nats), ..Self::default() }
    }

    /// Computes survival metrics from summed losses and per-record risks on any scale.
    pub(crate) fn from_event_losses(total: &EventLosses, risks: &[f32], labels: &[f32]) -> Self {
        let records = labels.len();
        Self {
            records,
            auc: concordance(risks, labels),
            accuracy: (total.known_outcomes > 0)
                .then(|| total.correct as f64 / total.known_outcomes as f64),
            log_loss: (records > 0).then(|| total.nats / records as f64),
            ..Self::default()
        }
    }
}

/// Whether models of these data are compared by their AUC: the label is binary, or one of several targets has no classes.
pub fn has_auc(data: &DataSpec) -> bool {
    match &data.label.values {
        LabelValues::Targets(targets) => targets.iter().any(|target| target.classes.is_empty()),
        values => matches!(values, LabelValues::Binary { .. }),
    }
}

/// Number of rows that are encoded as model inputs at a time.
pub const CHUNK: usize = 4096;

/// Evaluates a model on the given records. Text windows may be batched; see [`Trainer::batched_window_losses`].
///
/// # Errors
/// As [`Trainer::predict`].
pub fn evaluate(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    normalisation: &Normalisation,
) -> Result<Evaluation, TrainerError> {
    evaluate_in_parts(trainer, parameters, (dataset, rows), normalisation, (CHUNK, &mut |_| {}))
}

/// The maximum number of rows per trainer call, and a callback that receives the number of rows completed.
pub type EvaluationProgress<'a> = (usize, &'a mut dyn FnMut(usize));

/// As [`evaluate`], with progress reports for slow models. Regression and survival models are evaluated in one part.
/// All part sizes that are multiples of [`WINDOW_BATCH_SIZE`](crate::trainer::WINDOW_BATCH_SIZE) rows give
/// bit-identical results.
///
/// # Errors
/// As [`Trainer::predict`].
pub fn evaluate_in_parts(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    (dataset, rows): (&Dataset, &[u32]),
    normalisation: &Normalisation,
    (rows_per_part, report_progress): EvaluationProgress<'_>,
) -> Result<Evaluation, TrainerError> {
    if let Some(module) = trainer.module_scoring() {
        let scores = module.score((parameters, normalisation), Source { dataset, rows }, &[])?;
        return Ok(Evaluation::from_module(rows.len(), &scores));
    }
    if !dataset.has_labels() {
        let progress = (rows_per_part, report_progress);
        let windows =
            measure_windows(trainer, parameters, (dataset, rows), normalisation, progress)?;
        let losses = windows.iter().map(|(_, losses)| losses);
        let mut network = AppliedNetwork { trainer, parameters, data: dataset, normalisation };
        let failed = network.find_failed(windows.iter().map(|(row, losses)| (row, losses)))?;
        let (own_metrics, failed_predictions) = (network.own_metrics(rows, &failed)?, failed.len());
        return Ok(Evaluation {
            own_metrics,
            failed_predictions,
            ..Evaluation::from_token_losses(dataset, losses)
        });
    }
    if dataset.has_numeric_label() {
        return numeric_targets::evaluate(trainer, parameters, dataset, rows, normalisation);
    }
    if dataset.has_durations() {
        return evaluate_survival(trainer, parameters, dataset, rows, normalisation);
    }
    let (mut probabilities, mut completed) = (Vec::with_capacity(rows.len()), 0);
    for part in rows.chunks(rows_per_part.max(1)) {
        probabilities.extend(predict(trainer, parameters, dataset, part, normalisation)?);
        completed += part.len();
        report_progress(completed);
    }
    if !dataset.tasks().is_empty() {
        let scores = tasks::evaluate(dataset.tasks(), &probabilities, &dataset.task_labels(rows));
        return Ok(tasks::mean(scores.iter(), rows.len()));
    }
    Ok(Evaluation::from_probabilities(&probabilities, trainer.outputs(), &dataset.labels(rows)))
}

/// Returns the output of [`Trainer::predict`] for the given records, in the order of `rows`.
///
/// # Errors
/// As [`Trainer::predict`].
pub fn predict(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    normalisation: &Normalisation,
) -> Result<Vec<f32>, TrainerError> {
    if let Some(cached) = trainer.predict_table(parameters, dataset, rows)? {
        return Ok(cached);
    }
    let mut probabilities = Vec::with_capacity(rows.len());
    let mut inputs = Vec::new();
    for chunk in rows.chunks(CHUNK.min(dataset.rows_per_call())) {
        dataset.features(chunk, normalisation, &mut inputs);
        let view = Rows::new(&inputs, dataset.input_width())?;
        probabilities.extend(trainer.predict(parameters, view)?);
    }
    Ok(probabilities)
}

fn evaluate_survival(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    normalisation: &Normalisation,
) -> Result<Evaluation, TrainerError> {
    let (mut total, mut risks, mut inputs) = (EventLosses::default(), Vec::new(), Vec::new());
    for chunk in rows.chunks(CHUNK.min(dataset.rows_per_call())) {
        dataset.features(chunk, normalisation, &mut inputs);
        let labels = dataset.labels(chunk);
        let batch = Batch::new(Rows::new(&inputs, dataset.input_width())?, &labels)?;
        risks.extend(trainer.predict(parameters, batch.rows())?);
        let EventLosses { nats, known_outcomes: known, correct } =
            trainer.event_losses(parameters, &batch)?;
        total.nats += nats;
        total.known_outcomes += known;
        total.correct += correct;
    }
    Ok(Evaluation::from_event_losses(&total, &risks, &dataset.labels(rows)))
}

/// Returns each row with its losses under a language model, or under a model that predicts values of its own input row. The
/// order of the rows may change.
pub(super) fn measure_windows(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    (dataset, rows): (&Dataset, &[u32]),
    normalisation: &Normalisation,
    (rows_per_part, report_progress): EvaluationProgress<'_>,
) -> Result<Vec<(u32, TokenLosses)>, TrainerError> {
    let (mut losses, mut windows) = (Vec::with_capacity(rows.len()), Vec::new());
    let mut rows = rows.to_vec();
    if dataset.is_language_model() {
        // Sort by length, because batched windows are padded to the longest.
        rows.sort_by_cached_key(|row| {
            dataset.features(&[*row], normalisation, &mut windows);
            windows.iter().filter(|value| **value != PADDING).count()
        });
    }
    for part in rows.chunks(rows_per_part.clamp(1, CHUNK).min(dataset.rows_per_call())) {
        dataset.features(part, normalisation, &mut windows);
        let view = Rows::new(&windows, dataset.input_width())?;
        losses.extend(part.iter().copied().zip(trainer.batched_window_losses(parameters, view)?));
        report_progress(losses.len());
    }
    Ok(losses)
}

#[cfg(test)]
mod tests;
