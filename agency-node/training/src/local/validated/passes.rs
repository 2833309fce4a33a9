//! The schedule for networks that learn from scratch on tables, arrays or pictures, whose records are many and cheap.

use super::{Records, Schedule};
use crate::local::encoded::EncodedRecords;
use crate::local::{self, LocalTraining, Optimiser};
use crate::trainer::{Trainer, TrainerError};

/// Records per optimiser step.
const BATCH_SIZE: usize = 256;
/// Maximum passes over the records, unless the network is trained to convergence.
const MAX_PASSES: u32 = 12;
/// Training stops after this many consecutive passes without a better validation loss. Training to convergence uses
/// `CONVERGENCE_PATIENCE` instead.
const PATIENCE: u32 = 2;
/// Minimum steps per pass. Small tables are repeated to reach it.
const MIN_STEPS: usize = 100;
/// Learning rate of the first pass. Except in training to convergence, pass `p` (from 0) uses this rate divided by
/// `1 + p / 2`.
const LEARNING_RATE: f32 = 0.05;
/// Heavy-ball momentum.
const MOMENTUM: f32 = 0.9;
/// Learning rate for a network without a label, which uses Adam because Adam's steps do not grow with the unbounded
/// residuals.
const ADAM_RATE: f32 = 0.005;
/// Maximum passes when a network is trained to convergence.
const MAX_CONVERGENCE_PASSES: u32 = 60;
/// Training to convergence stops once this many passes, consecutive or not, have failed to improve the validation loss.
/// After each failed pass but the last, training restores the best parameters and halves the learning rate.
const CONVERGENCE_PATIENCE: u32 = 5;

/// Large batches, with a validation after each pass.
pub(crate) struct WholePasses<'a> {
    records: Records<'a>,
    /// The training records, unless they are too many or each pass visits their sources in turn.
    encoded: Option<EncodedRecords>,
    parameters: Vec<f32>,
    /// Whether the training stops after a few passes, instead of converging.
    is_brief: bool,
    passes: u32,
    stalls: u32,
}

impl<'a> WholePasses<'a> {
    pub(crate) fn new(records: Records<'a>, initial: &[f32], is_brief: bool) -> Self {
        let Records { training, normalisation, is_cyclic, .. } = records;
        let encoded = if is_cyclic { None } else { EncodedRecords::new(training, normalisation) };
        Self { records, encoded, parameters: initial.to_vec(), is_brief, passes: 0, stalls: 0 }
    }

    fn optimiser(&self) -> Optimiser {
        let divisor = if self.is_brief {
            1.0 + self.passes as f32 / 2.0
        } else {
            2f32.powi(self.stalls as i32)
        };
        if self.records.training.iter().all(|source| source.dataset.has_labels()) {
            // Adam would overfit an agency's rare feature values, and generalise worse to other agencies' records.
            Optimiser::Sgd { learning_rate: LEARNING_RATE / divisor, momentum: MOMENTUM }
        } else {
            Optimiser::Adam { learning_rate: ADAM_RATE / divisor }
        }
    }
}

impl Schedule for WholePasses<'_> {
    fn may_keep_initial(&self) -> bool {
        false
    }

    fn is_exhausted(&self) -> bool {
        self.passes == if self.is_brief { MAX_PASSES } else { MAX_CONVERGENCE_PASSES }
    }

    fn advance(
        &mut self,
        trainer: &mut dyn Trainer,
        on_step: &mut dyn FnMut(f64),
    ) -> Result<Option<Vec<f32>>, TrainerError> {
        let Records { training, normalisation, is_cyclic, .. } = self.records;
        for sources in training.chunks(if is_cyclic { 1 } else { training.len().max(1) }) {
            let count: usize = sources.iter().map(|source| source.rows.len()).sum();
            let settings = LocalTraining {
                epochs: (MIN_STEPS * BATCH_SIZE).div_ceil(count.max(1)).min(MIN_STEPS) as u32,
                steps: None,
                batch_size: BATCH_SIZE,
                optimiser: self.optimiser(),
                seed: self.passes.into(),
                proximal: 0.0,
            };
            let start = std::mem::take(&mut self.parameters);
            let encoded = self.encoded.as_ref().filter(|_| trainer.module_training().is_none());
            self.parameters = match encoded {
                Some(encoded) => encoded.train(trainer, start, &settings)?,
                None => local::train(trainer, sources, normalisation, start, &settings)?,
            };
        }
        self.passes += 1;
        on_step(self.passes.into());
        Ok(Some(self.parameters.clone()))
    }

    fn respond(&mut self, gain: f64, best: &[f32]) -> bool {
        if self.is_brief {
            self.stalls = if gain > 0.0 { 0 } else { self.stalls + 1 };
            return self.stalls == PATIENCE;
        }
        if gain <= 0.0 {
            self.stalls += 1;
            self.parameters = best.to_vec();
        }
        self.stalls == CONVERGENCE_PATIENCE
    }
}
