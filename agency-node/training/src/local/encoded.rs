//! Records whose inputs are computed once, for a training of many passes.
//!
//! The result is bitwise that of [`train`](super::train), except for plain SGD, which a trainer may then compute by itself.

use tributary_job::Normalisation;

use super::{LocalTraining, Source, descend, rows_in_memory};
use crate::trainer::{Trainer, TrainerError};

/// Maximum number of stored inputs, which then take 64 MiB.
const MAX_INPUTS: usize = 1 << 24;

/// The inputs and training targets of some records, in row-major order.
pub(super) struct EncodedRecords {
    count: usize,
    inputs: Vec<f32>,
    targets: Vec<f32>,
    rows_in_memory: usize,
}

impl EncodedRecords {
    /// Encodes the records of all sources. Returns `None` if there are none, or too many.
    pub(super) fn new(sources: &[Source<'_>], norm: &Normalisation) -> Option<Self> {
        let count: usize = sources.iter().map(|source| source.rows.len()).sum();
        let width = sources.first()?.dataset.input_width();
        if count == 0 || count.saturating_mul(width) > MAX_INPUTS {
            return None;
        }
        let (mut inputs, mut targets) = (Vec::with_capacity(count * width), Vec::new());
        for Source { dataset, rows } in sources {
            dataset.add_features(rows, norm, &mut inputs);
            dataset.append_training_targets(rows, norm, &mut targets);
        }
        Some(Self { count, inputs, targets, rows_in_memory: rows_in_memory(sources) })
    }

    /// As [`train`](super::train).
    pub(super) fn train(
        &self,
        trainer: &mut dyn Trainer,
        initial: Vec<f32>,
        settings: &LocalTraining,
    ) -> Result<Vec<f32>, TrainerError> {
        let mut order: Vec<u32> = (0..self.count as u32).collect();
        let mut read = |records: &[u32], inputs: &mut Vec<f32>, targets: &mut Vec<f32>| {
            self.copy_rows(&self.inputs, records, inputs);
            self.copy_rows(&self.targets, records, targets);
        };
        descend(trainer, &mut order, (&mut read, self.rows_in_memory), initial, settings, &[])
    }

    /// Replaces `out` by the given records' rows of `values`.
    fn copy_rows(&self, values: &[f32], records: &[u32], out: &mut Vec<f32>) {
        let width = values.len() / self.count;
        out.clear();
        for record in records {
            out.extend_from_slice(&values[*record as usize * width..][..width]);
        }
    }
}
