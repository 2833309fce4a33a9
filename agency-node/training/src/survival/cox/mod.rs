//! A pure Rust [`Trainer`] for time-to-event data, which fits a piecewise-exponential proportional hazards model.
//!
//! Cox's partial likelihood compares each event with all records still at risk, so each record appears in the
//! likelihood terms of other records: no record has a gradient of its own to clip, and the agencies' gradients do not
//! add up to the gradient on the pooled data. The full likelihood with a baseline hazard that is constant within each
//! of the job's intervals has neither problem. It equals the likelihood of independent Poisson counts (Holford 1980,
//! "The analysis of rates and of survivorship using log-linear models", section 2; Friedman 1982, "Piecewise
//! exponential models for survival data with covariates", section 2), so each record's loss depends on that record
//! alone.
//!
//! With x the features, beta the coefficients, alpha_j the log of the baseline's cumulative hazard over interval j, e_j
//! the share of interval j for which the record was followed, and d_j equal to 1 if its event fell into interval j and
//! 0 otherwise: `loss = sum_j e_j exp(alpha_j + beta x) - d_j (alpha_j + beta x)`. All arithmetic is in f64; a privacy
//! unit's gradient is materialised, clipped, and added. The trainer must not depend on data sources, noise or peers.

use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_job::family::Cox;

use crate::batch::{Batch, MICROBATCH, Rows};
use crate::numerics::clipping::{ClipNorm, Weighting};
use crate::survival::follow_up::Intervals;
use crate::trainer::{ClippedSum, EventLosses, Trainer, TrainerError, check_call};

const NAME: &str = "cox";

/// The trainer for the model family `cox`. It does not use libtorch.
#[derive(Debug, Clone)]
pub struct CoxTrainer {
    intervals: Intervals,
    inputs: usize,
}

impl CoxTrainer {
    /// Creates a trainer for a model with `inputs` features.
    ///
    /// # Errors
    /// [`TrainerError::Unsupported`] unless the interval ends are positive and strictly increasing.
    pub fn new(model: &Cox, inputs: usize) -> Result<Self, TrainerError> {
        match Intervals::new(&model.intervals) {
            Some(intervals) => Ok(Self { intervals, inputs }),
            None => {
                let what = "train on survival data";
                Err(TrainerError::Unsupported { trainer: NAME, what })
            }
        }
    }

    /// The logarithm of a record's cumulative hazard over each whole interval.
    fn log_hazards(&self, parameters: &[f32], row: &[f32]) -> Vec<f64> {
        let (coefficients, baseline) = parameters.split_at(self.inputs);
        let score = score(coefficients, row);
        baseline.iter().map(|alpha| f64::from(*alpha) + score).collect()
    }

    /// Adds one record's gradient to `out`, or fills `out` with NaN if the label is not finite.
    fn add_gradient(&self, parameters: &[f32], row: &[f32], label: f32, out: &mut [f64]) {
        let Some(follow_up) = self.intervals.follow_up(label) else {
            out.fill(f64::NAN);
            return;
        };
        let expected = follow_up.expected_events(&self.log_hazards(parameters, row));
        let events = if follow_up.event.is_some() { 1.0 } else { 0.0 };
        let residual = expected.iter().sum::<f64>() - events;
        let (coefficient_gradient, baseline_gradient) = out.split_at_mut(self.inputs);
        coefficient_gradient.iter_mut().zip(row).for_each(|(g, x)| *g += residual * f64::from(*x));
        baseline_gradient.iter_mut().zip(&expected).for_each(|(g, m)| *g += m);
        if let Some(g) = follow_up.event.and_then(|j| baseline_gradient.get_mut(j)) {
            *g -= 1.0;
        }
    }

    fn sum_gradients(
        &self,
        parameters: &[f32],
        batch: &Batch<'_>,
        weighting: Weighting,
    ) -> Result<ClippedSum, TrainerError> {
        let dimension = self.dimension();
        check_call(dimension, self.inputs, parameters, batch.rows())?;
        // Allow for the rounding error of summing `dimension` squares in f64.
        let rounding_margin = 1.0 + (dimension + 64) as f64 * f64::EPSILON;
        let mut total = ClippedSum::zeros(dimension);
        let (mut unit_gradient, mut microbatch_sum) = (vec![0.0; dimension], vec![0.0; dimension]);
        let rows: Vec<&[f32]> = batch.rows().values().chunks_exact(self.inputs).collect();
        let units: Vec<_> = batch.unit_ranges().collect();
        for group in units.chunks(MICROBATCH) {
            microbatch_sum.fill(0.0);
            for unit in group {
                unit_gradient.fill(0.0);
                for (row, label) in rows[unit.clone()].iter().zip(&batch.labels()[unit.clone()]) {
                    self.add_gradient(parameters, row, *label, &mut unit_gradient);
                }
                let squared_norm: f64 = unit_gradient.iter().map(|v| v * v).sum();
                let Some(factor) = weighting.factor(squared_norm * rounding_margin) else {
                    total.non_finite += 1;
                    continue;
                };
                total.unclipped += usize::from(factor == 1.0);
                microbatch_sum
                    .iter_mut()
                    .zip(&unit_gradient)
                    .for_each(|(sum, v)| *sum += factor * v);
            }
            total.sum.iter_mut().zip(&microbatch_sum).for_each(|(sum, v)| *sum += v);
        }
        Ok(total)
    }
}

/// Returns the linear predictor `beta x`, summed in f64 in feature order.
fn score(coefficients: &[f32], row: &[f32]) -> f64 {
    coefficients.iter().zip(row).map(|(b, x)| f64::from(*b) * f64::from(*x)).sum()
}

impl Trainer for CoxTrainer {
    fn name(&self) -> &'static str {
        NAME
    }

    fn dimension(&self) -> usize {
        self.inputs + self.intervals.count()
    }

    fn outputs(&self) -> usize {
        1
    }

    fn table_scores(
        &mut self,
        parameters: &[f32],
        (table, normalisation): (&Dataset, &Normalisation),
        rows: &[u32],
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        let mut inputs = Vec::new();
        table.features(rows, normalisation, &mut inputs);
        check_call(
            self.dimension(),
            self.inputs,
            parameters,
            Rows::new(&inputs, table.input_width())?,
        )?;
        let scores = inputs.chunks_exact(self.inputs).map(|row| score(parameters, row) as f32);
        Ok(Some(scores.collect()))
    }

    fn baseline_hazards(&self, parameters: &[f32]) -> Vec<f32> {
        parameters.iter().skip(self.inputs).map(|log_hazard| log_hazard.exp()).collect()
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

    /// The probability of the event by the end of the last interval, `1 - exp(-sum_j exp(alpha_j + beta x))`.
    fn predict(
        &mut self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        check_call(self.dimension(), self.inputs, parameters, features)?;
        let rows = features.values().chunks_exact(self.inputs);
        let probability =
            |row| self.intervals.probability(&self.log_hazards(parameters, row)) as f32;
        Ok(rows.map(probability).collect())
    }

    fn event_losses(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        check_call(self.dimension(), self.inputs, parameters, batch.rows())?;
        let mut total = EventLosses::default();
        let rows = batch.rows().values().chunks_exact(self.inputs);
        for (row, label) in rows.zip(batch.labels()) {
            self.intervals.add_loss(&self.log_hazards(parameters, row), *label, &mut total);
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests;
