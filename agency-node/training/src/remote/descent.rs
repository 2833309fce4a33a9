//! Packs consecutive batches of gradient descent into calls to a trainer that runs as a separate program.

use crate::batch::{Batch, Rows};
use crate::trainer::{Batches, TrainerError};

/// Number of feature values (64 MiB) at which a call is full. The remaining batches go into further calls.
const MAX_VALUES: usize = 1 << 24;

/// Several batches, concatenated.
#[derive(Debug, Default)]
pub(super) struct PackedBatches {
    pub(super) values: Vec<f32>,
    pub(super) labels: Vec<f32>,
    /// Number of records in each batch.
    pub(super) lengths: Vec<u32>,
    /// Whether packing stopped at the size limit, so that batches may remain.
    pub(super) may_have_more: bool,
}

impl PackedBatches {
    /// Packs the next batches, whose rows must have `width` values.
    pub(super) fn pack_next(batches: &mut dyn Batches, width: usize) -> Result<Self, TrainerError> {
        let mut packed = Self::default();
        while let Some(batch) = batches.next()? {
            let (expected, found) = (width, batch.rows().width());
            if found != expected {
                return Err(TrainerError::FeatureWidth { expected, found });
            }
            packed.values.extend_from_slice(batch.rows().values());
            packed.labels.extend_from_slice(batch.labels());
            packed.lengths.push(u32::try_from(batch.len()).unwrap_or(u32::MAX));
            if packed.values.len() >= MAX_VALUES {
                packed.may_have_more = true;
                break;
            }
        }
        Ok(packed)
    }
}

/// Iterates over the batches of a received call.
pub(super) struct ReceivedBatches<'a> {
    rows: Rows<'a>,
    labels: &'a [f32],
    lengths: std::slice::Iter<'a, u32>,
    max_rows: usize,
    /// The number of rows in the batches that were already returned.
    consumed: usize,
}

impl<'a> ReceivedBatches<'a> {
    pub(super) fn new(rows: Rows<'a>, labels: &'a [f32], lengths: &'a [u32]) -> Self {
        let max_rows = lengths.iter().copied().max().unwrap_or(0) as usize;
        Self { rows, labels, lengths: lengths.iter(), max_rows, consumed: 0 }
    }
}

impl Batches for ReceivedBatches<'_> {
    fn max_rows(&self) -> usize {
        self.max_rows
    }

    fn next(&mut self) -> Result<Option<Batch<'_>>, TrainerError> {
        let Some(length) = self.lengths.next() else { return Ok(None) };
        let (first, width) = (self.consumed, self.rows.width());
        self.consumed = first.saturating_add(*length as usize);
        let values = self.rows.values().get(first * width..self.consumed.saturating_mul(width));
        let labels = self.labels.get(first..self.consumed);
        let (Some(values), Some(labels)) = (values, labels) else {
            let (rows, labels) = (self.rows.len(), self.labels.len());
            return Err(TrainerError::LabelCount { rows, labels });
        };
        Batch::new(Rows::new(values, width)?, labels).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_batches_round_trip() {
        let (values, labels, lengths) = ([1.0, 2.0, 3.0, 4.0, 5.0, 6.0], [0.0, 1.0, 1.0], [2, 1]);
        let rows = Rows::new(&values, 2).unwrap();
        let packed =
            PackedBatches::pack_next(&mut ReceivedBatches::new(rows, &labels, &lengths), 2)
                .unwrap();
        assert_eq!((&packed.values[..], &packed.labels[..]), (&values[..], &labels[..]));
        assert!(packed.lengths == lengths && !packed.may_have_more);
        assert!(
            PackedBatches::pack_next(&mut ReceivedBatches::new(rows, &labels, &lengths), 3)
                .is_err()
        );
        let mut truncated = ReceivedBatches::new(rows, &labels, &[2, 7]);
        assert!(truncated.next().is_ok() && truncated.next().is_err());
    }
}
