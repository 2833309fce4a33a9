//! Two models that read the same table, and the difference between their losses on each row. Each result depends on that row
//! alone.

use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_job::evaluation::{Bins, LOSS_CAP, NetworkScoring};

use super::evaluation::predict;
use super::network::AppliedNetwork;
use super::numeric_targets;
use super::record_counts::{coordinate_and_loss, score_tasks};
use crate::batch::{Batch, Rows};
use crate::trainer::{Trainer, TrainerError};

/// A model's parameters and the standardisation of its features.
pub type Model<'a> = (&'a [f32], &'a Normalisation);

/// Two models that read the same table.
pub struct ModelPair<'a> {
    /// The trainer of the first model.
    pub trainer: &'a mut dyn Trainer,
    /// The first model. Its scale of a numeric label is the unit of both models' losses.
    pub model: Model<'a>,
    /// The trainer of the second model, if that needs its own.
    pub other_trainer: Option<Box<dyn Trainer>>,
    /// The second model.
    pub other: Model<'a>,
}

impl ModelPair<'_> {
    /// Returns the trainer of the second model.
    pub fn trainer_of_other(&mut self) -> &mut dyn Trainer {
        match &mut self.other_trainer {
            Some(own) => own.as_mut(),
            None => &mut *self.trainer,
        }
    }

    /// Returns for each row the first model's loss minus the second's, as a fraction of the cap, or `None` if neither can score
    /// it. If only one model fails on a row, that model's loss is the cap.
    pub(super) fn differences(
        &mut self,
        data: &Dataset,
        rows: &[u32],
        scoring: Option<&NetworkScoring<'_>>,
    ) -> Result<Vec<Option<f64>>, TrainerError> {
        let (model, other) = (self.model, self.other);
        let scorer = LossScorer { data, scoring, unit: model.1 };
        let own = scorer.losses(self.trainer, model, rows)?;
        let others = scorer.losses(self.trainer_of_other(), other, rows)?;
        if own.len() != others.len() {
            return Err(TrainerError::ScoreCount);
        }
        let subtract = |(own, other): (Option<f64>, Option<f64>)| {
            own.or(other).map(|_| own.unwrap_or(1.0) - other.unwrap_or(1.0))
        };
        Ok(own.into_iter().zip(others).map(subtract).collect())
    }
}

/// Computes the losses that an evaluation round sums.
struct LossScorer<'a> {
    data: &'a Dataset,
    scoring: Option<&'a NetworkScoring<'a>>,
    /// The normalisation whose scale of a numeric label divides the errors.
    unit: &'a Normalisation,
}

impl LossScorer<'_> {
    /// Returns each row's loss as a fraction of its cap, or `None` if the row has no label or no valid prediction.
    fn losses(
        &self,
        trainer: &mut dyn Trainer,
        (parameters, normalisation): Model<'_>,
        rows: &[u32],
    ) -> Result<Vec<Option<f64>>, TrainerError> {
        let data = self.data;
        let fraction = |loss: f64| (!loss.is_nan()).then(|| loss.clamp(0.0, LOSS_CAP) / LOSS_CAP);
        if let Some(scoring) = self.scoring {
            return AppliedNetwork { trainer, parameters, data, normalisation }
                .losses(scoring, rows);
        }
        if data.has_durations() {
            let (mut inputs, mut losses) = (Vec::new(), Vec::new());
            for part in rows.chunks(data.rows_per_call()) {
                data.features(part, normalisation, &mut inputs);
                let labels = data.labels(part);
                let batch = Batch::new(Rows::new(&inputs, data.input_width())?, &labels)?;
                losses.extend(trainer.event_loss_by_row(parameters, &batch)?);
            }
            return Ok(losses.into_iter().map(fraction).collect());
        }
        if data.has_numeric_label() {
            let model = (parameters, normalisation);
            let losses = numeric_targets::losses(trainer, model, data, rows, self.unit)?;
            return Ok(losses.into_iter().map(fraction).collect());
        }
        let probabilities = predict(trainer, parameters, data, rows, normalisation)?;
        let predictions = probabilities.chunks(trainer.outputs());
        if let tasks @ [_, ..] = data.tasks() {
            let mean = |(row, labels): (&[f32], &[f32])| {
                let scores = score_tasks(tasks, row, labels, 2);
                let count = scores.iter().flatten().count();
                let total: f64 = scores.iter().flatten().map(|(_, loss)| loss).sum();
                (count > 0).then(|| total / count as f64)
            };
            return Ok(predictions
                .zip(data.task_labels(rows).chunks(tasks.len()))
                .map(mean)
                .collect());
        }
        let loss = |(row, label)| Some(coordinate_and_loss(row, label, (Bins::Confidence, 1))?.1);
        Ok(predictions.zip(data.labels(rows)).map(loss).collect())
    }
}
