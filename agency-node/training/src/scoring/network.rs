//! Scores a custom network without a label, and the constant predictions that it is compared with.
//!
//! Results on an agency's records are sensitive. The caller adds the noise.

use std::collections::BTreeSet;

use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_job::evaluation::NetworkScoring;
use tributary_job::family::graph::MAX_METRICS;
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use super::units::sum_scored_units;
use crate::batch::Rows;
use crate::trainer::{NetworkValues, TokenLosses, Trainer, TrainerError};

/// Maximum number of input values in one call.
const VALUES_PER_CALL: usize = 1 << 22;

/// Number of records whose outputs are averaged for a constant prediction.
const RECORDS_FOR_MEAN: usize = 256;

/// A model with the table that it is applied to.
pub struct AppliedNetwork<'a> {
    /// The model's trainer.
    pub trainer: &'a mut dyn Trainer,
    /// The model's parameters.
    pub parameters: &'a [f32],
    /// The table.
    pub data: &'a Dataset,
    /// The standardisation of the table's features.
    pub normalisation: &'a Normalisation,
}

impl AppliedNetwork<'_> {
    /// Returns the wanted values of `rows`. Each row is padded with zeros to `width` values, so a table for predictions needs
    /// no targets.
    ///
    /// # Errors
    /// As [`Trainer::network_values`].
    pub fn values(
        &mut self,
        rows: &[u32],
        width: usize,
        wanted: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let (mut values, mut inputs) = (Vec::new(), Vec::new());
        for part in rows.chunks((VALUES_PER_CALL / width.max(1)).max(1)) {
            inputs.clear();
            for (count, row) in (1..).zip(part) {
                self.data.add_features(&[*row], self.normalisation, &mut inputs);
                inputs.resize(count * width, 0.0);
            }
            let part = Rows::new(&inputs, width)?;
            values.extend(self.trainer.network_values(self.parameters, part, wanted)?);
        }
        Ok(values)
    }

    /// Returns an agency's sum for an evaluation round. `units` lists each privacy unit's rows. The constants depend on the
    /// model and on no record.
    ///
    /// # Errors
    /// As [`Trainer::network_values`].
    pub fn contribution(
        &mut self,
        scoring: &NetworkScoring<'_>,
        units: &[&[u32]],
    ) -> Result<BoundedSum, TrainerError> {
        let (constants, count) = (self.public_constants(scoring)?, scoring.score_count());
        let width = self.data.input_width();
        let sum = Accumulator::new(scoring.vector_len(), Bound::new(scoring.record_norm()));
        let score = |rows: &[u32]| self.values(rows, width, NetworkValues::Scores(&constants));
        sum_scored_units(sum, units, count, score, |scores: &[f32], out| {
            for scores in scores.chunks_exact(count) {
                out.add_all(&scoring.contribution(scores));
            }
        })
    }

    /// Returns each row's [`NetworkScoring::loss_fraction`].
    pub(super) fn losses(
        &mut self,
        scoring: &NetworkScoring<'_>,
        rows: &[u32],
    ) -> Result<Vec<Option<f64>>, TrainerError> {
        let constants = self.public_constants(scoring)?;
        let scores =
            self.values(rows, self.data.input_width(), NetworkValues::Scores(&constants))?;
        Ok(scores
            .chunks_exact(scoring.score_count())
            .map(|row| scoring.loss_fraction(row))
            .collect())
    }

    /// Returns the constant predictions of an evaluation round.
    fn public_constants(&mut self, scoring: &NetworkScoring<'_>) -> Result<Vec<f32>, TrainerError> {
        let record = scoring.public_record();
        let record = Rows::new(&record, self.data.input_width())?;
        let output =
            self.trainer.network_values(self.parameters, record, NetworkValues::Outputs)?;
        Ok(scoring.candidates(&output))
    }

    /// Returns those of the rows without a finite loss for which the network gives no usable output. The others lack their targets.
    pub(super) fn find_failed<'a>(
        &mut self,
        losses: impl Iterator<Item = (&'a u32, &'a TokenLosses)>,
    ) -> Result<BTreeSet<u32>, TrainerError> {
        // Only custom networks skip rows or have metrics. An infinite loss shows in the mean loss, but not in the metrics.
        let has_metrics = self.trainer.own_metric_count() > 0;
        let unscored =
            losses.filter(|(_, loss)| loss.tokens == 0 || (has_metrics && !loss.nats.is_finite()));
        let rows = Vec::from_iter(unscored.map(|(row, _)| *row));
        if rows.is_empty() || self.data.is_language_model() {
            return Ok(BTreeSet::new());
        }
        let outputs = self.values(&rows, self.data.input_width(), NetworkValues::Outputs)?;
        // Minus infinity is an ordinary logit of an impossible class.
        let has_failed = |output: &[f32]| {
            output.iter().any(|value| value.is_nan() || *value == f32::INFINITY)
                || !output.iter().any(|value| value.is_finite())
        };
        let by_row = rows.iter().zip(outputs.chunks((outputs.len() / rows.len()).max(1)));
        Ok(by_row.filter(|(_, output)| has_failed(output)).map(|(row, _)| *row).collect())
    }

    /// Returns the mean of each of the network's own metrics over the `rows` that have a finite loss or have `failed`. Other models
    /// have none.
    pub(super) fn own_metrics(
        &mut self,
        rows: &[u32],
        failed: &BTreeSet<u32>,
    ) -> Result<[Option<f64>; MAX_METRICS], TrainerError> {
        let count = self.trainer.own_metric_count();
        if count == 0 || rows.is_empty() {
            return Ok([None; MAX_METRICS]);
        }
        // A row's scores are its loss and then its metrics.
        let mut scores = self.values(rows, self.data.input_width(), NetworkValues::Scores(&[]))?;
        for (row, scores) in rows.iter().zip(scores.chunks_exact_mut(1 + count)) {
            if failed.contains(row) {
                // As in PyTorch, a metric that has no value for a failed prediction has no mean.
                let undefined = scores.iter_mut().filter(|score| score.is_nan());
                undefined.for_each(|score| *score = f32::INFINITY);
            } else if !scores[0].is_finite() {
                scores.fill(f32::NAN);
            }
        }
        let means = column_means(&scores, 1 + count);
        Ok(std::array::from_fn(|index| means.get(1 + index).copied()))
    }

    /// Returns the mean of each score over the rows where it is a number, without bounds or privacy. The model's own
    /// candidate is its mean output.
    ///
    /// # Errors
    /// As [`Trainer::network_values`].
    pub fn mean_scores(&mut self, scoring: &NetworkScoring<'_>) -> Result<Vec<f64>, TrainerError> {
        let (rows, width) = (Vec::from_iter(0..self.data.len() as u32), self.data.input_width());
        let step = rows.len().div_ceil(RECORDS_FOR_MEAN).max(1);
        let sample = Vec::from_iter(rows.iter().copied().step_by(step));
        let outputs = self.values(&sample, width, NetworkValues::Outputs)?;
        let mean = column_means(&outputs, outputs.len() / sample.len().max(1));
        let constants = scoring.candidates(&Vec::from_iter(mean.into_iter().map(|v| v as f32)));
        let scores = self.values(&rows, width, NetworkValues::Scores(&constants))?;
        Ok(column_means(&scores, scoring.score_count()))
    }
}

/// Returns the mean of each column of `[rows, width]`, ignoring NaN.
fn column_means(values: &[f32], width: usize) -> Vec<f64> {
    let mut totals = vec![(0.0, 0.0); width];
    for row in values.chunks_exact(width.max(1)) {
        for ((sum, count), value) in totals.iter_mut().zip(row).filter(|(_, value)| !value.is_nan())
        {
            (*sum, *count) = (*sum + f64::from(*value), *count + 1.0);
        }
    }
    totals.into_iter().map(|(sum, count): (f64, f64)| sum / count).collect()
}
