//! [`Trainer`] for boosted trees, in plain Rust.
//!
//! A round sums the records' gradients on each side of candidate splits that all parties share. Sums are in fixed
//! point, so they do not depend on record order or thread count, and each record's contribution is exact. The trainer
//! must not depend on data sources, noise or peers.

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
use tributary_job::family::trees::{Forest, Outcomes, SumKind};
use tributary_job::spec::DataSpec;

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

/// The trainer of family `trees`; the same with and without libtorch.
#[derive(Debug)]
pub struct TreesTrainer {
    trees: Trees,
    target: Target,
    times: Option<SurvivalTimes>,
    outcomes: Outcomes,
    outputs: usize,
    dimension: usize,
    threads: NonZeroUsize,
    cache: OutputCache,
}

impl TreesTrainer {
    /// Creates a single-threaded trainer.
    pub fn new(trees: &Trees, data: &DataSpec) -> Self {
        let times = SurvivalTimes::new(&trees.intervals);
        let target = match times {
            Some(_) => Target::event(),
            None => Target::from_spec(data).unwrap_or_else(|| Target::classes(data.output_width())),
        };
        let outputs = target.outputs();
        let (threads, cache) = (NonZeroUsize::MIN, OutputCache::default());
        let dimension = trees.parameter_count(outputs);
        let (trees, outcomes) = (trees.clone(), Outcomes::from_data(trees, data));
        // Without noise, gradients need no bound.
        let target = if trees.sum_kind().is_newton() { target } else { target.bounded() };
        Self { trees, target, times, outcomes, outputs, dimension, threads, cache }
    }

    /// Sets the number of threads.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    /// Applies the link function to raw outputs, `[rows, outputs]`.
    fn to_predictions(&self, forest: &Forest<'_>, mut all: Vec<f32>) -> Vec<f32> {
        all.chunks_exact_mut(self.outputs)
            .for_each(|outputs| self.target.convert_to_predictions(outputs));
        if self.times.is_some() {
            let baseline = forest.baseline();
            all.iter_mut()
                .for_each(|output| *output = SurvivalTimes::probability(baseline, *output));
        }
        all
    }

    fn sum(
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
        let (width, times) = (batch.label_width(), &self.times);
        let labels = |rows: &[u32]| {
            let label = |row: &u32| &batch.labels()[*row as usize * width..][..width];
            let labels: Vec<f32> = rows.iter().flat_map(label).copied().collect();
            match times {
                Some(times) => (times.training_labels(forest.baseline(), &labels), 2),
                None => (labels, width),
            }
        };
        let round = (&self.trees, &self.target, &forest, weighting);
        Ok(sum_round(round, records, &units, labels, self.threads))
    }
}

/// The sum of a round of training, by the method of these trees.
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
        _ => LeafSum::new(trees, target, forest, weighting).sum(records, units, labels, threads),
    }
}

/// Reads a model's parameters.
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
        self.sum(parameters, batch, Weighting::Clip(ClipNorm::new(clip_norm)?))
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let total = self.sum(parameters, batch, Weighting::Plain)?;
        match total.non_finite {
            0 => Ok(total.sum),
            _ => Err(TrainerError::NonFinite),
        }
    }

    fn supports_table_sums(&self) -> bool {
        true
    }

    /// Each record's outputs are cached, so a round evaluates only the newly added trees.
    fn table_sum(
        &mut self,
        parameters: &[f32],
        (table, norm): (&Dataset, &Normalisation),
        units: &SelectedUnits,
        clip_norm: f64,
    ) -> Result<Option<ClippedSum>, TrainerError> {
        let weighting = Weighting::Clip(ClipNorm::new(clip_norm)?);
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_table(&self.trees, &forest, table, self.threads);
        let (width, times) = (self.target.label_width(), &self.times);
        let labels = |rows: &[u32]| {
            let labels = table.training_targets(rows, norm);
            let survival_labels =
                |times: &SurvivalTimes| times.training_labels(forest.baseline(), &labels);
            (times.as_ref().map(survival_labels).unwrap_or(labels), width)
        };
        let round = (&self.trees, &self.target, &forest, weighting);
        Ok(Some(sum_round(round, records, units, labels, self.threads)))
    }

    /// How many records there are in each bin of each column, by outcome.
    fn table_counts(
        &mut self,
        table: &Dataset,
        units: &SelectedUnits,
        clip_norm: f64,
    ) -> Result<Option<Vec<f64>>, TrainerError> {
        let weighting = Weighting::Clip(ClipNorm::new(clip_norm)?);
        let label_kind = (self.outcomes, self.times.as_ref());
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

    fn event_losses(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        let Some(times) = &self.times else {
            let what = "compute survival losses";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        };
        check_call(self.dimension, self.trees.inputs(), parameters, batch.rows())?;
        let forest = forest(&self.trees, self.outputs, parameters)?;
        let records = self.cache.for_rows(&self.trees, &forest, batch.rows(), self.threads);
        let mut total = EventLosses::default();
        for record in records.outputs.iter().copied().zip(batch.labels().iter().copied()) {
            times.add_loss(forest.baseline(), record, &mut total);
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests;
