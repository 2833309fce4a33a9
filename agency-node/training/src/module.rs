//! What a simulation's trainer can leave to the researcher's own PyTorch module. A node's trainers have no such module.
//!
//! A module sees whole batches, so a record's gradient may depend on other records. It must never train a job whose privacy
//! unit is a record or a person.

use tributary_job::Normalisation;

use crate::local::{LocalTraining, Source, Trained};
use crate::scoring::evaluation::Evaluation;
use crate::trainer::TrainerError;

/// One local training, with its batches already drawn.
#[derive(Debug)]
pub struct Descent<'a> {
    /// The records.
    pub sources: &'a [Source<'a>],
    /// The standardisation of their features.
    pub normalisation: &'a Normalisation,
    /// For each step, the positions of its records among those of all sources.
    pub batches: Vec<Vec<u32>>,
    /// The optimiser and the seed.
    pub settings: &'a LocalTraining,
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
    ) -> Result<(Evaluation, Vec<Evaluation>), TrainerError>;
}
