//! An agency's contribution to the evaluation of a time-to-event model.
//!
//! A record's count and loss depend only on that record and the public model. The result is sensitive, and the caller adds
//! the noise.

use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_job::evaluation::{Bins, LOSS_CAP};
use tributary_job::sum::BoundedSum;

use super::quality::sum_counts;
use crate::batch::{Batch, Rows};
use crate::survival::follow_up::Intervals;
use crate::trainer::{Trainer, TrainerError};

/// The counts of [`Bins::Times`].
#[derive(Debug, Clone, Copy)]
pub struct EventCounts<'a> {
    /// The ends of the model's intervals.
    pub ends: &'a [f64],
    /// Number of periods, at least 1.
    pub periods: u32,
    /// Number of risk bins in each period, at least 1.
    pub risks: usize,
}

impl EventCounts<'_> {
    /// Returns the counts of censored records, those of events, and the negative log-likelihood. The arguments and the
    /// bound are those of [`contribution`](super::quality::contribution).
    ///
    /// # Errors
    /// As [`Trainer::event_losses`].
    pub fn contribution(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        (data, normalisation): (&Dataset, &Normalisation),
        units: &[&[u32]],
        min_divisor: Option<f64>,
    ) -> Result<BoundedSum, TrainerError> {
        let (intervals, periods) = (Intervals::new(self.ends), self.periods as usize);
        let place = |((risk, loss), label): ((f32, f64), &f32)| {
            let follow_up = intervals.as_ref()?.follow_up(*label)?;
            let period = follow_up.full_intervals * (periods - 1) / self.ends.len();
            let row = period + if follow_up.event.is_some() { periods } else { 0 };
            let bin = Bins::Times { periods: self.periods }.bin(f64::from(risk), self.risks);
            let is_valid = risk.is_finite() && !loss.is_nan();
            is_valid.then(|| (row * self.risks + bin, loss.clamp(0.0, LOSS_CAP) / LOSS_CAP))
        };
        let mut inputs = Vec::new();
        sum_counts(periods * self.risks, units, min_divisor, |rows| {
            let mut places = Vec::new();
            for part in rows.chunks(data.rows_per_call()) {
                data.features(part, normalisation, &mut inputs);
                let labels = data.labels(part);
                let batch = Batch::new(Rows::new(&inputs, data.input_width())?, &labels)?;
                let risks = trainer.predict(parameters, batch.rows())?;
                let losses = trainer.event_loss_by_row(parameters, &batch)?;
                places.extend(risks.into_iter().zip(losses).zip(&labels).map(place));
            }
            Ok(places)
        })
    }
}
