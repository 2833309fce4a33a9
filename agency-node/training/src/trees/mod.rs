//! [`Trainer`] for boosted trees, in plain Rust.
//!
//! A round sums the records' gradients on each side of candidate splits, which are the same at all parties. Sums are in
//! fixed point, so they do not depend on record order or thread count, and adding up the rounded contributions causes
//! no further rounding error. The trainer must not depend on data sources, noise or peers.

mod binned;
mod counts;
mod histograms;
mod output_cache;
mod parallel;
mod probe;
mod split_features;
mod sums;

use std::num::NonZeroUsize;

use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_job::family::Trees;
use tributary_job::family::trees::{Forest, SumKind};
use tributary_job::spec::DataSpec;
use tributary_job::trees::Outcomes;

use crate::batch::{Batch, Rows};
use crate::numerics::clipping::{ClipNorm, Weighting};
use crate::numerics::target::Target;
use crate::selected_units::SelectedUnits;
use crate::survival::times::SurvivalTimes;
use crate::trainer::{ClippedSum, EventLosses, Trainer, TrainerError, check_call};
use histograms::HistogramSum;
use output_cache::{CachedRecords, OutputCache};
pub use probe::ForestProbe;
pub(crate) use split_features::last_splits;
use sums::LeafSum;

const NAME: &str = "trees";

/// The trainer for the model family `trees`. It does not use libtorch.
#[derive(Debug)]
pub struct TreesTrainer {
    trees: Trees,
    target: Target,
    survival_times: Option<SurvivalTimes>,
    outcomes: Outcomes,
    outputs: usize,
    /// The number of model parameters.
    dimension: usize,
    threads: NonZeroUsize,
    cache: OutputCache,
}

impl TreesTrainer {
    /// Creates a single-threaded trainer.
    pub fn new(trees: &Trees, data: &DataSpec) -> Self {
        let survival_times = SurvivalTimes::new(&trees.intervals);
        let target = match survival_times {
            Some(_) => Target::event(),
            None => Target::from_spec(data).unwrap_or_else(|| Target::classes(data.output_width())),
        };
        let outputs = target.outputs();
        let (threads, cache) = (NonZeroUsize::MIN, OutputCache::default());
        let dimension = trees.parameter_count(outputs);
        let (trees, outcomes) = (trees.clone(), Outcomes::from_data(trees, data));
        // Newton boosting is used only without noise, where gradients need no bound.
        let target = if trees.sum_kind().is_newton() { target } else { target.bounded() };
        Self { trees, target, survival_times, outcomes, outputs, dimension, threads, cache }
    }

    /// Sets the number of threads.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    /// Converts raw outputs, `[rows, outputs]`, to predictions, such as class or event probabilities.
    fn to_predictions(&self, forest: &Forest<'_>, mut scores: Vec<f32>) -> Vec<f32> {
        scores
            .chunks_exact_mut(self.outputs)
            .for_each(|outputs| self.target.convert_to_predictions(outputs));
        if self.survival_times.is_some() {
            let baseline = forest.baseline();
            scores
                .iter_mut()
                .for_each(|output| *output = SurvivalTimes::probability(baseline, *output));
        }
        scores
    }

    fn sum_gradients(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        weighting: Weighting,
    ) -> Result<ClippedSum, TrainerError> {
        check_call(self.dimension, self.trees.inputs(), parameters, batch.rows())?;
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_rows(&self.trees, &forest, batch.rows(), self.threads);
        let mut units = SelectedUnits::default();
        units.append(&(0..batch.len() as u32).collect::<Vec<_>>(), batch.units());
        let (width, survival_times) = (batch.label_width(), &self.survival_times);
        let labels = |rows: &[u32]| {
            let label = |row: &u32| &batch.labels()[*row as usize * width..][..width];
            let labels: Vec<f32> = rows.iter().flat_map(label).copied().collect();
            match survival_times {
                Some(survival_times) => {
                    (survival_times.training_labels(forest.baseline(), &labels), 2)
                }
                None => (labels, width),
            }
        };
        let round = (&self.trees, &self.target, &forest, weighting);
        Ok(sum_round(round, records, &units, labels, self.threads))
    }
}

/// Computes a training round's gradient sum, as histograms or per leaf, depending on the tree-growing method. `labels`
/// returns the labels of the given rows, and the number of values per label.
fn sum_round(
    (trees, target, forest, weighting): (&Trees, &Target, &Forest<'_>, Weighting),
    records: &CachedRecords,
    units: &SelectedUnits,
    labels: impl Fn(&[u32]) -> (Vec<f32>, usize) + Sync,
    threads: NonZeroUsize,
) -> ClippedSum {
    match trees.sum_kind() {
        SumKind::Histograms => {
            HistogramSum::new(trees, target, forest, weighting).sum(records, units, labels, threads)
        }
        SumKind::Centred => {
            let target = target.clone().bounded_at((forest.gradient_scale() as f32).max(1.0));
            LeafSum::new(trees, &target, forest, weighting).sum(records, units, labels, threads)
        }
        _ => LeafSum::new(trees, target, forest, weighting).sum(records, units, labels, threads),
    }
}

/// Interprets a flat parameter vector as a forest.
fn forest<'a>(
    trees: &'a Trees,
    outputs: usize,
    parameters: &'a [f32],
) -> Result<Forest<'a>, TrainerError> {
    let length_error = || TrainerError::ParameterLength {
        expected: trees.parameter_count(outputs),
        found: parameters.len(),
    };
    Forest::new(trees, outputs, parameters).ok_or_else(length_error)
}

impl Trainer for TreesTrainer {
    fn name(&self) -> &'static str {
        NAME
    }

    fn dimension(&self) -> usize {
        self.dimension
    }

    fn sum_len(&self) -> usize {
        self.trees.sum_len(self.outputs)
    }

    fn outputs(&self) -> usize {
        self.outputs
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.sum_gradients(parameters, batch, Weighting::Clip(ClipNorm::new(clip_norm)?))
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let total = self.sum_gradients(parameters, batch, Weighting::Plain)?;
        match total.non_finite {
            0 => Ok(total.sum),
            _ => Err(TrainerError::NonFinite),
        }
    }

    fn supports_table_sums(&self) -> bool {
        true
    }

    /// The model's raw outputs for each record are cached, so a round evaluates only the newly added trees.
    fn table_sum(
        &mut self,
        parameters: &[f32],
        (table, normalisation): (&Dataset, &Normalisation),
        units: &SelectedUnits,
        clip_norm: f64,
    ) -> Result<Option<ClippedSum>, TrainerError> {
        let weighting = Weighting::Clip(ClipNorm::new(clip_norm)?);
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_training(&self.trees, &forest, table, self.threads);
        let (width, survival_times) = (self.target.label_width(), &self.survival_times);
        let labels = |rows: &[u32]| {
            let labels = table.training_targets(rows, normalisation);
            let survival_labels = |survival_times: &SurvivalTimes| {
                survival_times.training_labels(forest.baseline(), &labels)
            };
            (survival_times.as_ref().map(survival_labels).unwrap_or(labels), width)
        };
        let round = (&self.trees, &self.target, &forest, weighting);
        Ok(Some(sum_round(round, records, units, labels, self.threads)))
    }

    /// Computes a histogram of the outcomes and of each column. The counts of categorical columns are split by outcome.
    fn table_counts(
        &mut self,
        table: &Dataset,
        units: &SelectedUnits,
        clip_norm: f64,
    ) -> Result<Option<Vec<f64>>, TrainerError> {
        let weighting = Weighting::Clip(ClipNorm::new(clip_norm)?);
        let label_kind = (self.outcomes, self.survival_times.as_ref());
        Ok(Some(counts::sum_counts(&self.trees, label_kind, table, units, weighting)))
    }

    fn predict(
        &mut self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        check_call(self.dimension, self.trees.inputs(), parameters, features)?;
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_rows(&self.trees, &forest, features, self.threads);
        let outputs = records.outputs.clone();
        Ok(self.to_predictions(&forest, outputs))
    }

    fn predict_table(
        &mut self,
        parameters: &[f32],
        table: &Dataset,
        rows: &[u32],
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let scores =
            self.cache.for_table(&self.trees, &forest, table, self.threads).outputs_of(rows);
        Ok(Some(self.to_predictions(&forest, scores)))
    }

    fn table_scores(
        &mut self,
        parameters: &[f32],
        (table, _): (&Dataset, &Normalisation),
        rows: &[u32],
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        let forest = forest(&self.trees, self.outputs, parameters)?;
        Ok(Some(self.cache.for_table(&self.trees, &forest, table, self.threads).outputs_of(rows)))
    }

    fn baseline_hazards(&self, parameters: &[f32]) -> Vec<f32> {
        let forest = Forest::new(&self.trees, self.outputs, parameters);
        forest.map(|forest| forest.baseline().to_vec()).unwrap_or_default()
    }

    /// Scores the rows together, because single rows would displace the cached tables.
    fn event_loss_by_row(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let unsupported =
            TrainerError::Unsupported { trainer: NAME, what: "compute survival losses" };
        let survival_times = self.survival_times.as_ref().ok_or(unsupported)?;
        check_call(self.dimension, self.trees.inputs(), parameters, batch.rows())?;
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_rows(&self.trees, &forest, batch.rows(), self.threads);
        let loss = |(output, label): (&f32, &f32)| {
            let mut own = EventLosses::default();
            survival_times.add_loss(forest.baseline(), (*output, *label), &mut own);
            own.nats
        };
        Ok(records.outputs.iter().zip(batch.labels()).map(loss).collect())
    }

    fn event_losses(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        let Some(survival_times) = &self.survival_times else {
            let what = "compute survival losses";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        };
        check_call(self.dimension, self.trees.inputs(), parameters, batch.rows())?;
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_rows(&self.trees, &forest, batch.rows(), self.threads);
        let mut total = EventLosses::default();
        for record in records.outputs.iter().copied().zip(batch.labels().iter().copied()) {
            survival_times.add_loss(forest.baseline(), record, &mut total);
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests;
