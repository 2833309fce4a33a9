//! What a simulation's trainer can leave to the researcher's own PyTorch module. A node's trainers have no such module.
//!
//! A module sees whole batches, so a record's gradient may depend on other records. It must never train a job whose privacy
//! unit is a record or a person.

use tributary_job::Normalisation;
use tributary_job::family::graph::MAX_METRICS;

use super::descent::{Optimiser, Trained};
use crate::error::TrainerError;
use crate::selected_units::Source;

/// One local training, with its batches already drawn.
#[derive(Debug)]
pub struct Descent<'a> {
    /// The records.
    pub sources: &'a [Source<'a>],
    /// The standardisation of their features.
    pub normalisation: &'a Normalisation,
    /// For each step, the positions of its records among those of all sources.
    pub batches: Vec<Vec<u32>>,
    /// The update rule.
    pub optimiser: Optimiser,
    /// The coefficient of FedProx's proximal term.
    pub proximal: f32,
    /// The seed of the module's random numbers.
    pub seed: u64,
    /// What is added to the mean gradient of every step, or nothing.
    pub shift: &'a [f64],
}

/// The gradient of the loss on one batch.
#[derive(Debug)]
pub struct BatchGradient {
    /// One value for each parameter. A buffer has its old minus its new value.
    pub values: Vec<f32>,
    /// The number of records that were left out.
    pub skipped: usize,
}

/// A batch's gradient, counted once for each of its records.
#[derive(Debug)]
pub struct BatchSum {
    /// One value for each parameter.
    pub values: Vec<f64>,
    /// The records that count.
    pub used: usize,
    /// Those of them that were clipped, which are all or none.
    pub clipped: usize,
}

impl BatchGradient {
    /// Clips the gradient of a batch of `records`, and multiplies it by the number of those that were not left out.
    #[must_use]
    pub fn to_sum(&self, records: usize, clip_norm: f64) -> BatchSum {
        let used = records.saturating_sub(self.skipped);
        let norm = self.values.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt();
        let factor = used as f64 * (clip_norm / norm).min(1.0);
        let values = self.values.iter().map(|value| f64::from(*value) * factor).collect();
        BatchSum { values, used, clipped: if norm > clip_norm { used } else { 0 } }
    }
}

/// What a module has measured on a test set. A loss that is not a number is absent.
#[derive(Debug)]
pub struct ModuleScores {
    /// The loss on all records as one batch.
    pub loss: Option<f64>,
    /// The job's own metrics, in their order.
    pub metrics: [Option<f64>; MAX_METRICS],
    /// The number of records without a finite prediction.
    pub failed_predictions: usize,
    /// The loss on each part of the test set.
    pub part_losses: Vec<Option<f64>>,
}

/// A module that takes the place of a trainer's gradients.
pub trait ModuleTraining {
    /// Trains from `initial`, and leaves out the records without a finite gradient.
    ///
    /// # Errors
    /// [`TrainerError::NonFinite`] if the training diverges.
    fn descend(&mut self, initial: &[f32], descent: &Descent<'_>) -> Result<Trained, TrainerError>;

    /// Takes all of these records as one batch.
    ///
    /// # Errors
    /// If the module's process does not answer.
    fn gradient(
        &mut self,
        model: (&[f32], &Normalisation),
        batch: Source<'_>,
    ) -> Result<BatchGradient, TrainerError>;
}

/// A module that takes the place of a trainer's scores.
pub trait ModuleScoring {
    /// Returns the loss and metrics on all of `test` as one batch, and the loss on each of the `parts`, which list positions in
    /// `test.rows`.
    ///
    /// # Errors
    /// If the module's process does not answer.
    fn score(
        &mut self,
        model: (&[f32], &Normalisation),
        test: Source<'_>,
        parts: &[Vec<u32>],
    ) -> Result<ModuleScores, TrainerError>;
}
