//! Predictions for a sample of rows in which one column's values are replaced. One implementation works with any
//! trainer, and a much faster one is specific to boosted trees.

use std::ops::Range;

use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_training::trees::ForestProbe;
use tributary_training::{Batch, Rows, Trainer, TrainerError};

use super::column::Column;
use super::sample::Sample;

/// A column and a permutation of the sample's rows: row `i` takes this column's value from row `permutation[i]`.
pub(super) type Permutation<'a> = (&'a Column<'a>, &'a [usize]);

/// Evaluates a model on a sample with one column replaced.
pub(super) trait Predictor {
    /// Returns the mean loss, optionally with one column permuted. The result is not finite if the loss is undefined.
    fn loss(&mut self, permutation: Option<Permutation<'_>>) -> Result<f64, TrainerError>;

    /// Computes the partial dependence: for each row in `sources`, sets `column` to that row's value in all rows and
    /// returns the mean prediction over the sample for each model output whose index is in `outputs`.
    fn means(
        &mut self,
        column: &Column<'_>,
        sources: &[usize],
        outputs: &[usize],
    ) -> Result<Vec<Vec<f64>>, TrainerError>;
}

/// Rewrites the model inputs and runs the whole model on them again. With several models, their losses or mean
/// predictions are averaged.
pub(super) struct InputPredictor<'a> {
    trainer: &'a mut dyn Trainer,
    models: &'a [Vec<f32>],
    sample: &'a Sample,
    /// The unmodified model inputs, of shape `[rows, width]`.
    original: Vec<f32>,
    /// A copy of `original` in which the inputs derived from at most one table column differ.
    inputs: Vec<f32>,
    width: usize,
}

/// A predictor for boosted trees that re-evaluates only the trees that split on the replaced column.
pub(super) struct ForestPredictor<'a> {
    pub(super) probe: ForestProbe<'a>,
    pub(super) sample: &'a Sample,
}

impl<'a> InputPredictor<'a> {
    pub(super) fn new(
        trainer: &'a mut dyn Trainer,
        models: &'a [Vec<f32>],
        sample: &'a Sample,
        (table, normalisation): (&Dataset, &Normalisation),
    ) -> Self {
        let mut original = Vec::new();
        table.features(sample.rows(), normalisation, &mut original);
        let (inputs, width) = (original.clone(), table.input_width().max(1));
        Self { trainer, models, sample, original, inputs, width }
    }

    /// Overwrites the inputs in the range `column` of every row with the original inputs of row `source(row)`.
    fn replace(&mut self, column: &Range<usize>, source: impl Fn(usize) -> usize) {
        for (row, target) in self.inputs.chunks_exact_mut(self.width).enumerate() {
            let source = self.original.chunks_exact(self.width).nth(source(row));
            let source = source.and_then(|source| source.get(column.clone()));
            if let Some((target, source)) = target.get_mut(column.clone()).zip(source) {
                target.copy_from_slice(source);
            }
        }
    }

    fn current_loss(&mut self) -> Result<f64, TrainerError> {
        let (rows, mut sum) = (Rows::new(&self.inputs, self.width)?, 0.0);
        for parameters in self.models {
            sum += if self.sample.has_durations() {
                let batch = Batch::new(rows, self.sample.labels())?;
                self.trainer.event_losses(parameters, &batch)?.nats / self.sample.len() as f64
            } else {
                self.sample.loss(&self.trainer.predict(parameters, rows)?)
            };
        }
        Ok(sum / self.models.len() as f64)
    }

    fn current_means(&mut self, outputs: &[usize]) -> Result<Vec<f64>, TrainerError> {
        let (rows, mut sums) = (Rows::new(&self.inputs, self.width)?, vec![0.0; outputs.len()]);
        for parameters in self.models {
            let means = self.sample.means(&self.trainer.predict(parameters, rows)?, outputs);
            sums.iter_mut().zip(means).for_each(|(sum, mean)| *sum += mean);
        }
        Ok(sums.into_iter().map(|sum| sum / self.models.len() as f64).collect())
    }
}

impl Predictor for InputPredictor<'_> {
    fn loss(&mut self, permutation: Option<Permutation<'_>>) -> Result<f64, TrainerError> {
        // Permute the column, measure the loss, and restore the column's original values.
        let Some((column, sources)) = permutation else { return self.current_loss() };
        self.replace(&column.inputs, |row| sources.get(row).copied().unwrap_or(row));
        let loss = self.current_loss();
        self.replace(&column.inputs, |row| row);
        loss
    }

    fn means(
        &mut self,
        column: &Column<'_>,
        sources: &[usize],
        outputs: &[usize],
    ) -> Result<Vec<Vec<f64>>, TrainerError> {
        let means = sources.iter().map(|source| {
            self.replace(&column.inputs, |_| *source);
            self.current_means(outputs)
        });
        let means = means.collect();
        self.replace(&column.inputs, |row| row);
        means
    }
}

impl Predictor for ForestPredictor<'_> {
    fn loss(&mut self, permutation: Option<Permutation<'_>>) -> Result<f64, TrainerError> {
        let outputs = match permutation {
            Some((column, sources)) => self.probe.permuted_outputs(column.index, sources),
            None => self.probe.original_outputs(),
        };
        Ok(match self.probe.event_loss(&outputs, self.sample.labels()) {
            Some(nats) => nats / self.sample.len() as f64,
            None => self.sample.loss(&self.probe.predictions(outputs)),
        })
    }

    fn means(
        &mut self,
        column: &Column<'_>,
        sources: &[usize],
        outputs: &[usize],
    ) -> Result<Vec<Vec<f64>>, TrainerError> {
        let means = |raw| self.sample.means(&self.probe.predictions(raw), outputs);
        Ok(self.probe.with_each_value(column.index, sources).map(means).collect())
    }
}
