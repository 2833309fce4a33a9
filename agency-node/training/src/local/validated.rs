//! Non-private training of a language model in which validation texts choose the parameters, lower the learning rate
//! and end the training.
//!
//! This module reads no files, and must not depend on a simulation or a node.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use tributary_job::Normalisation;

use super::{Optimiser, OptimiserState, Source, shuffle};
use crate::batch::{Batch, Rows};
use crate::scoring::evaluation::evaluate;
use crate::trainer::{Trainer, TrainerError};

/// Number of token windows in a step.
const BATCH_SIZE: usize = 16;

/// Minimum number of steps between two validations, which are otherwise half a pass apart.
const MIN_INTERVAL: usize = 8;

/// Number of steps over which the learning rate rises after a start, because Adam's first steps are its largest.
const WARM_UP_STEPS: usize = 4;

/// The smallest fall of the validation loss that counts as progress, in nats per token.
const MIN_GAIN: f64 = 0.002;

/// The divisor of the learning rate after a validation without progress.
const RATE_DIVISOR: f32 = 3.0;

/// Number of validations without progress that end the training. Before the first progress, they suggest that the initial
/// rate was too high, so they have their own count and limit.
const MAX_STALLS: u32 = 2;
const MAX_FALSE_STARTS: u32 = 3;

/// The settings of [`train`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// Adam's initial learning rate.
    pub learning_rate: f32,
    /// Maximum number of passes over the training windows.
    pub max_passes: f64,
    /// Seed of the shuffles.
    pub seed: u64,
}

/// The state of a training. Losses are mean cross-entropies of the validation texts, in nats per token.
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

/// Trains with Adam, and calls `on_step` after each step.
///
/// Each validation scores the mean of the parameters since the one before it (Polyak and Juditsky 1992), which has less of
/// the minibatches' noise than the last parameters. Without progress, or after a gradient that is not finite, training
/// returns to the best parameters and continues at a lower rate.
///
/// # Errors
/// As [`Trainer::gradient_sum`], but [`TrainerError::NonFinite`] only if the initial parameters have no finite loss.
pub fn train(
    trainer: &mut dyn Trainer,
    (texts, validation): (Source<'_>, Source<'_>),
    initial: Vec<f32>,
    settings: &Settings,
    on_step: &mut dyn FnMut(&Training),
) -> Result<Training, TrainerError> {
    let loss = mean_loss(trainer, &initial, validation)?.ok_or(TrainerError::NonFinite)?;
    let mut training = Training {
        parameters: initial,
        loss,
        initial_loss: loss,
        passes: 0.0,
        has_converged: false,
    };
    let (count, batch_size) = (texts.rows.len(), texts.rows.len().clamp(1, BATCH_SIZE));
    let interval = count.div_ceil(2 * batch_size).max(MIN_INTERVAL);
    let mut steps_left = (settings.max_passes * count as f64 / batch_size as f64).ceil() as usize;
    let mut rng = ChaCha20Rng::seed_from_u64(settings.seed);
    let shuffle_rows = || {
        let mut rows = texts.rows.to_vec();
        shuffle(&mut rows, &mut rng);
        rows
    };
    // A batch may span two passes, so that every step has a full batch.
    let mut order = std::iter::repeat_with(shuffle_rows).flatten();
    let mut descent = Descent::new(&training.parameters, settings.learning_rate);
    let (mut used, mut stalls, mut false_starts, mut has_progressed) = (0, 0, 0, false);
    while steps_left > 0 && !training.has_converged {
        let steps = interval.min(steps_left);
        let (mut mean, mut is_finite) = (vec![0.0; training.parameters.len()], true);
        for step in 1..=steps {
            let rows: Vec<u32> = order.by_ref().take(batch_size).collect();
            (used, steps_left) = (used + rows.len(), steps_left - 1);
            training.passes = used as f64 / count as f64;
            match descent.take_step(trainer, Source { rows: &rows, ..texts }) {
                Err(TrainerError::NonFinite) => {
                    is_finite = false;
                    break;
                }
                result => result?,
            }
            for (mean, value) in mean.iter_mut().zip(&descent.parameters) {
                *mean += (value - *mean) / step as f32;
            }
            on_step(&training);
        }
        let loss = if is_finite { mean_loss(trainer, &mean, validation)? } else { None };
        let is_progress = loss.is_some_and(|loss| loss < training.loss - MIN_GAIN);
        if let Some(loss) = loss.filter(|loss| *loss < training.loss) {
            (training.parameters, training.loss) = (mean, loss);
        }
        has_progressed |= is_progress;
        if !is_progress {
            *(if has_progressed { &mut stalls } else { &mut false_starts }) += 1;
            training.has_converged = stalls == MAX_STALLS || false_starts == MAX_FALSE_STARTS;
            descent = Descent::new(&training.parameters, descent.learning_rate / RATE_DIVISOR);
        }
    }
    Ok(training)
}

/// A run of Adam at one learning rate.
struct Descent {
    parameters: Vec<f32>,
    learning_rate: f32,
    optimiser: OptimiserState,
    steps: usize,
}

impl Descent {
    fn new(start: &[f32], learning_rate: f32) -> Self {
        let optimiser = OptimiserState::new(Optimiser::Adam { learning_rate }, start.len());
        Self { parameters: start.to_vec(), learning_rate, optimiser, steps: 0 }
    }

    fn take_step(
        &mut self,
        trainer: &mut dyn Trainer,
        Source { dataset, rows }: Source<'_>,
    ) -> Result<(), TrainerError> {
        let (mut windows, labels) = (Vec::new(), dataset.labels(rows));
        dataset.features(rows, &Normalisation::identity(0), &mut windows);
        let batch = Batch::new(Rows::new(&windows, dataset.input_width())?, &labels)?;
        let sum = trainer.gradient_sum(&self.parameters, &batch)?;
        self.steps += 1;
        let share = self.steps.min(WARM_UP_STEPS) as f32 / WARM_UP_STEPS as f32;
        self.optimiser.rule = Optimiser::Adam { learning_rate: share * self.learning_rate };
        self.optimiser.apply(&mut self.parameters, &sum, rows.len() as f64);
        Ok(())
    }
}

/// Returns the mean loss per token, or `None` unless it is finite.
///
/// # Errors
/// As [`Trainer::window_losses`].
pub fn mean_loss(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    Source { dataset, rows }: Source<'_>,
) -> Result<Option<f64>, TrainerError> {
    let scores = evaluate(trainer, parameters, dataset, rows, &Normalisation::identity(0))?;
    Ok(scores.log_loss.filter(|loss| loss.is_finite()))
}
