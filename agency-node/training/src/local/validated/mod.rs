//! Non-private training in which validation records choose the parameters, lower the learning rate and end the training.
//!
//! This module reads no files, and must not depend on a simulation or a node.

mod passes;
mod steps;

use tributary_job::Normalisation;

use super::Source;
use crate::scoring::evaluation::evaluate;
use crate::trainer::{Trainer, TrainerError};

pub(crate) use passes::WholePasses;
pub use steps::{AveragedSteps, Settings};

/// The records of a training.
#[derive(Debug, Clone, Copy)]
pub struct Records<'a> {
    /// The records whose gradients are followed.
    pub training: &'a [Source<'a>],
    /// The records that score the parameters.
    pub validation: &'a [Source<'a>],
    /// The standardisation of their features.
    pub normalisation: &'a Normalisation,
    /// Whether a pass visits the sources in turn, instead of mixing their records.
    pub is_cyclic: bool,
}

/// The state of a training. Losses are those of [`mean_loss`] on the validation records.
#[derive(Debug, Clone, PartialEq)]
pub struct Training {
    /// The parameters with the lowest loss so far, which may be the initial ones.
    pub parameters: Vec<f32>,
    /// The loss of those parameters.
    pub loss: f64,
    /// The loss of the initial parameters.
    pub initial_loss: f64,
    /// Number of passes so far, including those whose result was discarded.
    pub passes: f64,
    /// Whether validation ended the training, as opposed to the limit on passes.
    pub has_converged: bool,
}

/// The optimiser's steps between two validations, and its response to a validation.
pub trait Schedule {
    /// Whether the initial parameters may be the result, as those of a pretrained model may.
    fn may_keep_initial(&self) -> bool;

    /// Whether the limit on passes has been reached.
    fn is_exhausted(&self) -> bool;

    /// Returns the next parameters to validate, or `None` if they have diverged. `on_step` receives the number of passes so
    /// far.
    ///
    /// # Errors
    /// As [`Trainer::gradient_sum`].
    fn advance(
        &mut self,
        trainer: &mut dyn Trainer,
        on_step: &mut dyn FnMut(f64),
    ) -> Result<Option<Vec<f32>>, TrainerError>;

    /// Responds to a validation that has lowered the best loss by `gain`. Returns whether the training has converged.
    fn respond(&mut self, gain: f64, best: &[f32]) -> bool;
}

/// Trains by a schedule that starts from `initial`, and reports the progress to `on_step`.
///
/// # Errors
/// As [`Schedule::advance`], and [`TrainerError::NonFinite`] if initial parameters that may be kept have no finite loss.
pub fn train(
    trainer: &mut dyn Trainer,
    records: Records<'_>,
    initial: Vec<f32>,
    schedule: &mut dyn Schedule,
    on_step: &mut dyn FnMut(&Training),
) -> Result<Training, TrainerError> {
    let validate = |trainer: &mut dyn Trainer, parameters: &[f32]| {
        mean_loss(trainer, parameters, records.validation, records.normalisation)
    };
    let mut loss = f64::INFINITY;
    if schedule.may_keep_initial() {
        loss = validate(trainer, &initial)?.ok_or(TrainerError::NonFinite)?;
    }
    let mut training = Training {
        parameters: initial,
        loss,
        initial_loss: loss,
        passes: 0.0,
        has_converged: false,
    };
    while !schedule.is_exhausted() && !training.has_converged {
        let candidate = schedule.advance(trainer, &mut |passes| {
            training.passes = passes;
            on_step(&training);
        })?;
        let mut gain = 0.0;
        if let Some(candidate) = candidate
            && let Some(loss) = validate(trainer, &candidate)?
            && loss < training.loss
        {
            gain = training.loss - loss;
            (training.parameters, training.loss) = (candidate, loss);
        }
        training.has_converged = schedule.respond(gain, &training.parameters);
    }
    Ok(training)
}

/// Returns the mean of [`Evaluation::log_loss`](crate::Evaluation::log_loss), or `None` unless it is finite.
///
/// # Errors
/// As [`evaluate`].
pub fn mean_loss(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    sources: &[Source<'_>],
    normalisation: &Normalisation,
) -> Result<Option<f64>, TrainerError> {
    let (mut total, mut records) = (0.0, 0.0);
    for Source { dataset, rows } in sources {
        if let Some(loss) = evaluate(trainer, parameters, dataset, rows, normalisation)?.log_loss {
            total += loss * rows.len() as f64;
            records += rows.len() as f64;
        }
    }
    Ok(Some(total / records).filter(|loss: &f64| loss.is_finite()))
}
