//! An agency's contribution to a calibration round: label totals or residuals of the adjusted model.
//!
//! [`tributary_job::calibration`] defines the rounds and their statistics. A record's vector has an L2 norm of at most
//! 1 by construction, so nothing is clipped and the sums are unbiased. A person adds the mean of their records. The
//! result is sensitive and leaves an agency only in a release. The caller adds the noise.

use tributary_job::calibration::{
    Adjustment, DERIVATIVE_GAIN, DERIVATIVE_WEIGHT, NUMBER_RANGE, Response, SLOPE_WEIGHT, Statistic,
};
use tributary_job::evaluation::RECORD_NORM;
use tributary_job::{JobSpec, Normalisation};

use crate::numerics::softmax;
use crate::numerics::target::{Target, expected_count, sigmoid};
use crate::scoring::evaluation::predict;
use crate::scoring::quality::clipped_sum;
use crate::survival::times::SurvivalTimes;
use crate::trainer::{Trainer, TrainerError};
use tributary_data::dataset::Dataset;

/// Probabilities are kept this far from 0 and 1 before their logarithm is taken: the resolution of f32 next to 1.
const MIN_PROBABILITY: f32 = 6e-8;

/// One calibration round of a job.
#[derive(Debug)]
pub struct CalibrationRound<'a> {
    /// The job.
    pub spec: &'a JobSpec,
    /// The type of response that the model's scores predict.
    pub response: Response,
    /// The statistic that this round sums.
    pub statistic: Statistic,
    /// The correction so far.
    pub adjustment: Adjustment,
}

impl CalibrationRound<'_> {
    /// The sum over units, each with an L2 norm of at most 1; [`Response::coordinates`] values. `units` lists the records of
    /// each. A record whose score or label is not finite adds zeros.
    ///
    /// # Errors
    /// As [`Trainer::predict`].
    pub fn sum(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        (table, norm): (&Dataset, &Normalisation),
        units: &[&[u32]],
    ) -> Result<Vec<f64>, TrainerError> {
        let times = SurvivalTimes::new(self.spec.model.family().intervals());
        let target = Target::from_spec(&self.spec.data).unwrap_or_else(Target::event);
        let baseline = trainer.baseline_hazards(parameters);
        let (outputs, length) = (self.response.outputs(), self.response.coordinates());
        // The shared summation enforces RECORD_NORM on every unit, whatever is computed here.
        let sum = clipped_sum(units, length, true, |rows| {
            let scores = self.scores(trainer, parameters, (table, norm), rows)?;
            let labels = table.training_targets(rows, norm);
            let labels = times
                .as_ref()
                .map(|times| times.training_labels(&baseline, &labels))
                .unwrap_or(labels);
            let mut vectors = vec![0.0; rows.len() * length];
            let records =
                scores.chunks_exact(outputs).zip(labels.chunks_exact(target.label_width()));
            for (vector, (scores, label)) in vectors.chunks_exact_mut(length).zip(records) {
                if scores.iter().chain(label).all(|value| value.is_finite()) {
                    self.write_record(scores, label, vector);
                }
                let factor = RECORD_NORM * f64::from(target.weight(label[0]));
                let is_finite = vector.iter().all(|value| value.is_finite());
                vector
                    .iter_mut()
                    .for_each(|value| *value = if is_finite { *value * factor } else { 0.0 });
            }
            Ok(move |at: usize, unit: &mut [f64]| {
                unit.iter_mut().zip(&vectors[at * length..]).for_each(|(sum, value)| *sum += value);
            })
        })?;
        Ok(sum.into_iter().map(|value| value / RECORD_NORM).collect())
    }

    /// The adjusted scores of rows, `[rows, outputs]`.
    fn scores(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        (table, norm): (&Dataset, &Normalisation),
        rows: &[u32],
    ) -> Result<Vec<f32>, TrainerError> {
        let inverse_link = |p: f32| match self.response {
            Response::Binary => {
                let p = p.clamp(MIN_PROBABILITY, 1.0 - MIN_PROBABILITY);
                (p / (1.0 - p)).ln()
            }
            Response::Classes(_) => p.clamp(f32::MIN_POSITIVE, 1.0).ln(),
            Response::Number | Response::Rate => p,
        };
        let mut scores = match trainer.table_scores(parameters, (table, norm), rows)? {
            Some(scores) => scores,
            None => predict(trainer, parameters, table, rows, norm)?
                .into_iter()
                .map(inverse_link)
                .collect(),
        };
        let Adjustment { scale, shifts, .. } = &self.adjustment;
        for (score, shift) in scores.iter_mut().zip(shifts.iter().cycle()) {
            *score = (scale * f64::from(*score) + shift) as f32;
        }
        Ok(scores)
    }

    /// Writes one record's statistic into a vector of zeros.
    fn write_record(&self, scores: &[f32], label: &[f32], vector: &mut [f64]) {
        let class = match self.response {
            Response::Binary | Response::Classes(_) => {
                let Some(class) = softmax::class(label[0], vector.len()) else { return };
                class
            }
            Response::Number | Response::Rate => 0,
        };
        let (score, truth) = (f64::from(scores[0]), f64::from(label[0]));
        // Residual and curvature of a model with one output.
        let (residual, curvature) = match (self.statistic, self.response) {
            (Statistic::Totals, response) => {
                vector[class] =
                    if response == Response::Rate { truth.clamp(0.0, 1.0) } else { 1.0 };
                return;
            }
            (_, Response::Classes(_)) => return self.write_classes(scores, class, vector),
            (_, Response::Binary) => {
                let p = f64::from(sigmoid(scores[0]));
                (p - truth, p * (1.0 - p))
            }
            (_, Response::Number) => ((score - truth) / NUMBER_RANGE, 1.0 / NUMBER_RANGE),
            (_, Response::Rate) => {
                let expected = f64::from(expected_count(scores[0], label));
                (expected - truth, expected)
            }
        };
        let (residual, distance) = (residual.clamp(-1.0, 1.0), score - self.adjustment.centres[0]);
        match self.statistic {
            Statistic::Slope => {
                write_slope(residual * distance.signum(), curvature * distance.abs(), vector)
            }
            Statistic::Totals | Statistic::Residuals => vector[0] = residual,
        }
    }

    fn write_classes(&self, scores: &[f32], class: usize, vector: &mut [f64]) {
        let mut probabilities = scores.to_vec();
        softmax::softmax(&mut probabilities);
        let probability = |output: usize| f64::from(probabilities[output]);
        let residual = |output: usize| probability(output) - f64::from(output == class);
        if self.statistic == Statistic::Residuals {
            let bound = self.response.residual_bound();
            return vector
                .iter_mut()
                .enumerate()
                .for_each(|(at, value)| *value = residual(at) / bound);
        }
        let distance = |output: usize| f64::from(scores[output]) - self.adjustment.centres[output];
        let outputs = 0..scores.len();
        let top = outputs.clone().max_by(|a, b| distance(*a).total_cmp(&distance(*b))).unwrap_or(0);
        let mean: f64 = outputs.map(|output| probability(output) * distance(output)).sum();
        write_slope(residual(top), probability(top) * (distance(top) - mean), vector);
    }
}

fn write_slope(residual: f64, derivative: f64, vector: &mut [f64]) {
    vector[0] = SLOPE_WEIGHT * residual;
    vector[1] = DERIVATIVE_WEIGHT * (DERIVATIVE_GAIN * derivative).clamp(0.0, 1.0);
}
