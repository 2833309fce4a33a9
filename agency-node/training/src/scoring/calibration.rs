//! An agency's contribution to a calibration round or a tail round: label totals, or the model's residuals after the
//! adjustment that earlier calibration rounds have fitted.
//!
//! [`tributary_job::calibration`] defines the rounds and their statistics. A record's vector has an L2 norm of at most
//! 1 by construction, so nothing is clipped and the sums are unbiased. A person's total is divided by at least their
//! number of rows. The result is confidential and leaves an agency only through the privacy mechanism. The caller adds the
//! noise.

use tributary_job::calibration::{
    DERIVATIVE_GAIN, DERIVATIVE_WEIGHT, NUMBER_RANGE, Response, SLOPE_WEIGHT, ScoreStatistic,
    Statistic, TaskScores, add_residual,
};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};
use tributary_job::{JobSpec, LabelScale, Normalisation};

use crate::numerics::softmax;
use crate::numerics::target::{Target, sigmoid};
use crate::scoring::evaluation::predict;
use crate::scoring::units::{sum_scored_units, write_rows};
use crate::survival::times::SurvivalTimes;
use crate::trainer::{Trainer, TrainerError};
use tributary_data::dataset::Dataset;

/// Minimum distance of a probability from 0 and 1 before its logarithm is taken. It is the resolution of f32 near 1.
const MIN_PROBABILITY: f32 = 6e-8;

/// Maximum mean curvature of a count label in a calibration round, so that few derivatives are clamped.
const MAX_MEAN_CURVATURE: f64 = 0.125;

/// One calibration round or tail round of a job.
#[derive(Debug)]
pub struct CalibrationRound<'a> {
    /// The job.
    pub spec: &'a JobSpec,
    /// What the round sums.
    pub measurement: ScoreStatistic,
    /// A person's total is divided by this number of rows, or by their own if it is larger.
    pub person_rows: f64,
}

impl CalibrationRound<'_> {
    /// Returns the sum of the privacy units' vectors, each of which has [`ScoreStatistic::coordinates`] values and an L2 norm
    /// of at most 1. `units` lists the row indices of each unit. A record whose score or label is not finite
    /// contributes zeros.
    ///
    /// # Errors
    /// As [`Trainer::predict`].
    pub fn sum(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        (table, normalisation): (&Dataset, &Normalisation),
        units: &[&[u32]],
    ) -> Result<BoundedSum, TrainerError> {
        let survival_times = SurvivalTimes::new(self.spec.model.family().intervals());
        let target = Target::from_spec(&self.spec.data).unwrap_or_else(Target::event);
        let baseline = trainer.baseline_hazards(parameters);
        let (outputs, length) = (self.outputs(), self.measurement.coordinates());
        let factor = self.residual_factor(normalisation);
        let score = |rows: &[u32]| {
            let scores = self.scores(trainer, parameters, (table, normalisation), rows)?;
            let labels = table.training_targets(rows, normalisation);
            let labels = survival_times
                .as_ref()
                .map(|survival_times| survival_times.training_labels(&baseline, &labels))
                .unwrap_or(labels);
            let mut vectors = vec![0.0; rows.len() * length];
            let records =
                scores.chunks_exact(outputs).zip(labels.chunks_exact(target.label_width()));
            for (vector, (scores, label)) in vectors.chunks_exact_mut(length).zip(records) {
                self.write_record(&target, scores, label, factor, vector);
                let weight = f64::from(target.weight(label[0])) * self.measurement.task_weight();
                let is_finite = vector.iter().all(|value| value.is_finite());
                vector
                    .iter_mut()
                    .for_each(|value| *value = if is_finite { *value * weight } else { 0.0 });
            }
            Ok(vectors)
        };
        let sum = Accumulator::new(length, Bound::new(1.0));
        sum_scored_units(sum, units, length, score, |vectors, out| {
            write_rows(vectors, length, Some(self.person_rows), out)
        })
    }

    fn outputs(&self) -> usize {
        self.measurement.tasks.iter().map(|task| task.response.outputs()).sum()
    }

    /// Returns the factor on each record's residual, total and derivative.
    fn residual_factor(&self, normalisation: &Normalisation) -> f64 {
        let ScoreStatistic { statistic, residual_factor, .. } = self.measurement;
        let scale = LabelScale::from_data(&self.spec.data, normalisation);
        let mean =
            scale.and_then(|scale| scale.balanced_mean()).filter(|_| statistic != Statistic::Tails);
        mean.map_or(residual_factor, |mean| residual_factor.min(MAX_MEAN_CURVATURE / mean))
    }

    /// Returns the rows' scores (the outputs before the link function is inverted) with the adjustment applied, shaped
    /// `[rows, outputs]`.
    fn scores(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        (table, normalisation): (&Dataset, &Normalisation),
        rows: &[u32],
    ) -> Result<Vec<f32>, TrainerError> {
        let to_score = |p: f32, response: Response| match response {
            Response::Binary => {
                let p = p.clamp(MIN_PROBABILITY, 1.0 - MIN_PROBABILITY);
                (p / (1.0 - p)).ln()
            }
            Response::Classes(_) => p.clamp(f32::MIN_POSITIVE, 1.0).ln(),
            Response::Number | Response::Rate => p,
        };
        let tasks = self.measurement.tasks.iter();
        let outputs =
            tasks.flat_map(|task| task.adjustment.shifts.iter().map(move |shift| (task, shift)));
        let mut scores = match trainer.table_scores(parameters, (table, normalisation), rows)? {
            Some(scores) => scores,
            None => predict(trainer, parameters, table, rows, normalisation)?
                .into_iter()
                .zip(outputs.clone().cycle())
                .map(|(prediction, (task, _))| to_score(prediction, task.response))
                .collect(),
        };
        for (score, (task, shift)) in scores.iter_mut().zip(outputs.cycle()) {
            *score = (task.adjustment.scale * f64::from(*score) + shift) as f32;
        }
        Ok(scores)
    }

    /// Writes one record's statistic for each task into `vector`, which the caller must have filled with zeros. A task without
    /// a label, or with a score that is not finite, keeps its zeros.
    fn write_record(
        &self,
        target: &Target,
        mut scores: &[f32],
        label: &[f32],
        factor: f64,
        mut vector: &mut [f64],
    ) {
        let tasks = &self.measurement.tasks;
        for (task, label) in tasks.iter().zip(label.chunks_exact(label.len() / tasks.len())) {
            let scores = scores.split_off(..task.response.outputs()).unwrap_or_default();
            let vector =
                vector.split_off_mut(..self.measurement.coordinates_of(task)).unwrap_or_default();
            if scores.iter().chain(label).all(|value| value.is_finite()) {
                self.write_task((task, target), scores, label, factor, vector);
            }
        }
    }

    fn write_task(
        &self,
        (task, target): (&TaskScores, &Target),
        scores: &[f32],
        label: &[f32],
        factor: f64,
        vector: &mut [f64],
    ) {
        let class = match task.response {
            Response::Binary | Response::Classes(_) => {
                let Some(class) = softmax::class(label[0], vector.len()) else { return };
                class
            }
            Response::Number | Response::Rate => 0,
        };
        let (score, truth) = (f64::from(scores[0]), f64::from(label[0]));
        // The residual and the curvature (the residual's derivative with respect to the score) of a model with one
        // output.
        let (residual, curvature) = match (self.measurement.statistic, task.response) {
            (Statistic::Totals, response) => {
                let total = if response == Response::Rate { truth } else { 1.0 };
                vector[class] = (factor * total).clamp(0.0, 1.0);
                return;
            }
            (Statistic::Tails, response) => {
                let is_rate = response == Response::Rate;
                let expected = if is_rate {
                    f64::from(target.expected_count(scores[0], label))
                } else {
                    score
                };
                return add_residual(factor * (truth - expected), vector);
            }
            (_, Response::Classes(_)) => {
                return self.write_multiclass_record(task, scores, class, vector);
            }
            (_, Response::Binary) => {
                let p = f64::from(sigmoid(scores[0]));
                (p - truth, p * (1.0 - p))
            }
            (_, Response::Number) => ((score - truth) / NUMBER_RANGE, 1.0 / NUMBER_RANGE),
            (_, Response::Rate) => {
                let expected = f64::from(target.expected_count(scores[0], label));
                (expected - truth, expected)
            }
        };
        let (residual, centred_score) =
            ((factor * residual).clamp(-1.0, 1.0), score - task.adjustment.centres[0]);
        match self.measurement.statistic {
            Statistic::Slope => write_slope(
                residual * centred_score.signum(),
                factor * curvature * centred_score.abs(),
                vector,
            ),
            Statistic::Totals | Statistic::Residuals | Statistic::Tails => vector[0] = residual,
        }
    }

    fn write_multiclass_record(
        &self,
        task: &TaskScores,
        scores: &[f32],
        class: usize,
        vector: &mut [f64],
    ) {
        let mut probabilities = scores.to_vec();
        softmax::softmax(&mut probabilities);
        let probability = |output: usize| f64::from(probabilities[output]);
        let residual = |output: usize| probability(output) - f64::from(output == class);
        if self.measurement.statistic == Statistic::Residuals {
            let bound = task.response.residual_bound();
            return vector
                .iter_mut()
                .enumerate()
                .for_each(|(index, value)| *value = residual(index) / bound);
        }
        let centred_score =
            |output: usize| f64::from(scores[output]) - task.adjustment.centres[output];
        let outputs = 0..scores.len();
        let top_class = outputs
            .clone()
            .max_by(|a, b| centred_score(*a).total_cmp(&centred_score(*b)))
            .unwrap_or(0);
        let mean: f64 = outputs.map(|output| probability(output) * centred_score(output)).sum();
        write_slope(
            residual(top_class),
            probability(top_class) * (centred_score(top_class) - mean),
            vector,
        );
    }
}

/// Writes the two values from which `Adjustment::scale` is fitted: a residual, and its clamped derivative with respect
/// to the logarithm of that scale. Each is multiplied by its constant weight.
fn write_slope(residual: f64, derivative: f64, vector: &mut [f64]) {
    vector[0] = SLOPE_WEIGHT * residual;
    vector[1] = DERIVATIVE_WEIGHT * (DERIVATIVE_GAIN * derivative).clamp(0.0, 1.0);
}
