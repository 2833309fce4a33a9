//! The schedule for texts and pretrained models, whose records are few and costly.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::{Records, Schedule};
use crate::batch::{Batch, Rows};
use crate::local::order::shuffle;
use crate::local::steps::gather;
use crate::local::{Optimiser, OptimiserState};
use crate::trainer::{Trainer, TrainerError};

/// Number of records or token windows in a step.
const BATCH_SIZE: usize = 16;

/// Minimum number of steps between two validations, which are otherwise half a pass apart.
const MIN_INTERVAL: usize = 8;

/// Number of steps over which the learning rate rises after a start, because Adam's first steps are its largest.
const WARM_UP_STEPS: usize = 4;

/// The smallest fall of the validation loss that counts as progress, in nats per record or token.
const MIN_GAIN: f64 = 0.002;

/// The divisor of the learning rate after a validation without progress.
const RATE_DIVISOR: f32 = 3.0;

/// Number of validations without progress that end the training. Before the first progress, they suggest that the initial
/// rate was too high, so they have their own count and limit.
const MAX_STALLS: u32 = 2;
const MAX_FALSE_STARTS: u32 = 3;

/// The settings of [`AveragedSteps`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// Adam's initial learning rate.
    pub learning_rate: f32,
    /// Maximum number of passes over the training records.
    pub max_passes: f64,
    /// Seed of the shuffles.
    pub seed: u64,
}

/// Adam in small batches.
///
/// Each validation scores the mean of the parameters since the one before it (Polyak and Juditsky 1992), which has less of
/// the minibatches' noise than the last parameters. Without progress, or after a gradient that is not finite, training
/// returns to the best parameters and continues at a lower rate.
pub struct AveragedSteps<'a> {
    records: Records<'a>,
    /// The number of training records, and how many the steps have used.
    count: usize,
    used: usize,
    steps_left: usize,
    rng: ChaCha20Rng,
    /// The source and row of each record that remains in this pass, with the next one last.
    queue: Vec<(u32, u32)>,
    descent: Descent,
    stalls: u32,
    has_progressed: bool,
}

impl<'a> AveragedSteps<'a> {
    /// Creates a schedule that starts from `initial`.
    pub fn new(records: Records<'a>, initial: &[f32], settings: &Settings) -> Self {
        let count: usize = records.training.iter().map(|source| source.rows.len()).sum();
        let steps = settings.max_passes * count as f64 / count.clamp(1, BATCH_SIZE) as f64;
        Self {
            records,
            count,
            used: 0,
            steps_left: steps.ceil() as usize,
            rng: ChaCha20Rng::seed_from_u64(settings.seed),
            queue: Vec::new(),
            descent: Descent::new(initial, settings.learning_rate),
            stalls: 0,
            has_progressed: false,
        }
    }

    fn draw_record(&mut self) -> Option<(u32, u32)> {
        if self.queue.is_empty() {
            for (index, source) in (0..).zip(self.records.training) {
                self.queue.extend(source.rows.iter().map(|row| (index, *row)));
            }
            shuffle(&mut self.queue, &mut self.rng);
            if self.records.is_cyclic {
                self.queue.sort_by_key(|(source, _)| *source);
            }
            self.queue.reverse();
        }
        self.queue.pop()
    }
}

impl Schedule for AveragedSteps<'_> {
    fn may_keep_initial(&self) -> bool {
        self.count > 0
    }

    fn is_exhausted(&self) -> bool {
        self.steps_left == 0
    }

    fn advance(
        &mut self,
        trainer: &mut dyn Trainer,
        on_step: &mut dyn FnMut(f64),
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        let batch_size = self.count.clamp(1, BATCH_SIZE);
        let steps = self.count.div_ceil(2 * batch_size).max(MIN_INTERVAL).min(self.steps_left);
        let mut mean = vec![0.0; self.descent.parameters.len()];
        for step in 1..=steps {
            // A batch may span two passes, so that every step has a full batch.
            let batch: Vec<_> = (0..batch_size).filter_map(|_| self.draw_record()).collect();
            self.used += batch_size;
            self.steps_left -= 1;
            on_step(self.used as f64 / self.count as f64);
            match self.descent.take_step(trainer, self.records, &batch) {
                Err(TrainerError::NonFinite) => return Ok(None),
                result => result?,
            }
            for (mean, value) in mean.iter_mut().zip(&self.descent.parameters) {
                *mean += (value - *mean) / step as f32;
            }
        }
        Ok(Some(mean))
    }

    fn respond(&mut self, gain: f64, best: &[f32]) -> bool {
        if gain <= MIN_GAIN {
            self.stalls += 1;
            self.descent = Descent::new(best, self.descent.learning_rate / RATE_DIVISOR);
        } else if !self.has_progressed {
            (self.has_progressed, self.stalls) = (true, 0);
        }
        self.stalls == if self.has_progressed { MAX_STALLS } else { MAX_FALSE_STARTS }
    }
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
        records: Records<'_>,
        rows: &[(u32, u32)],
    ) -> Result<(), TrainerError> {
        let (mut inputs, mut labels) = (Vec::new(), Vec::new());
        gather(
            records.training,
            records.normalisation,
            rows,
            (&mut Vec::new(), &mut inputs, &mut labels),
        );
        let batch = Batch::new(Rows::new(&inputs, inputs.len() / rows.len())?, &labels)?;
        let sum = trainer.gradient_sum(&self.parameters, &batch)?;
        self.steps += 1;
        let share = self.steps.min(WARM_UP_STEPS) as f32 / WARM_UP_STEPS as f32;
        self.optimiser.rule = Optimiser::Adam { learning_rate: share * self.learning_rate };
        self.optimiser.apply(&mut self.parameters, &sum, rows.len() as f64);
        Ok(())
    }
}
