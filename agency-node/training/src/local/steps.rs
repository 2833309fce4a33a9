//! Shuffled batches of local training, for trainers with built-in gradient descent.

use tributary_job::Normalisation;

use super::Source;
use super::order::BatchOrder;
use crate::batch::{Batch, Rows};
use crate::trainer::{Batches, TrainerError};
use tributary_data::dataset::Dataset;
use tributary_data::sparse::SparseRows;

/// The batches of several epochs.
pub(super) struct ShuffledBatches<'a> {
    sources: &'a [Source<'a>],
    norm: &'a Normalisation,
    /// Pairs of source index and row.
    order: BatchOrder<'a, (u32, u32)>,
    /// Scratch buffer for the row indices of consecutive records from one source.
    rows: Vec<u32>,
    inputs: Vec<f32>,
    labels: Vec<f32>,
}

impl<'a> ShuffledBatches<'a> {
    pub(super) fn new(
        (sources, norm): (&'a [Source<'a>], &'a Normalisation),
        order: BatchOrder<'a, (u32, u32)>,
    ) -> Self {
        Self { sources, norm, order, rows: Vec::new(), inputs: Vec::new(), labels: Vec::new() }
    }
}

impl Batches for ShuffledBatches<'_> {
    fn max_rows(&self) -> usize {
        self.order.max_len()
    }

    fn next(&mut self) -> Result<Option<Batch<'_>>, TrainerError> {
        let Some(step) = self.order.next_batch() else { return Ok(None) };
        let count = step.len();
        gather(self.sources, self.norm, step, (&mut self.rows, &mut self.inputs, &mut self.labels));
        let rows = Rows::new(&self.inputs, self.inputs.len() / count)?;
        Batch::new(rows, &self.labels).map(Some)
    }

    fn next_sparse(
        &mut self,
        inputs: &mut SparseRows,
    ) -> Result<Option<(usize, &[f32])>, TrainerError> {
        inputs.clear();
        let Some(step) = self.order.next_batch() else { return Ok(None) };
        let (norm, buffers) = (self.norm, (&mut self.rows, &mut self.labels));
        let mut width = 0;
        for_each_source((self.sources, norm), step, buffers, |dataset, rows| {
            dataset.add_sparse_features(rows, norm, inputs);
            width = dataset.input_width();
        });
        Ok(Some((width, &self.labels)))
    }
}

/// Overwrites the buffers with the features and labels of `records`.
pub(super) fn gather(
    sources: &[Source<'_>],
    norm: &Normalisation,
    records: &[(u32, u32)],
    (rows, inputs, labels): (&mut Vec<u32>, &mut Vec<f32>, &mut Vec<f32>),
) {
    inputs.clear();
    let add = |dataset: &Dataset, rows: &[u32]| dataset.add_features(rows, norm, inputs);
    for_each_source((sources, norm), records, (rows, labels), add);
}

/// Calls `add` for each run of consecutive records from the same source, and replaces `labels` with the labels of all
/// of `records`.
fn for_each_source(
    (sources, norm): (&[Source<'_>], &Normalisation),
    records: &[(u32, u32)],
    (rows, labels): (&mut Vec<u32>, &mut Vec<f32>),
    mut add: impl FnMut(&Dataset, &[u32]),
) {
    labels.clear();
    for source_run in records.chunk_by(|a, b| a.0 == b.0) {
        let dataset = sources[source_run[0].0 as usize].dataset;
        rows.clear();
        rows.extend(source_run.iter().map(|(_, record)| *record));
        add(dataset, rows);
        dataset.append_training_targets(rows, norm, labels);
    }
}
