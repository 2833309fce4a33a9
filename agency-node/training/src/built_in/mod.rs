//! The built-in trainer: fully connected networks in plain Rust.
//!
//! It defines what other trainers must compute, and trains every fully connected network at nodes and in simulations.
//! The forward and backward passes run in f32, and the sums over records in f64. A record's result is bitwise
//! independent of its position in the batch and of the other records. Results do not depend on the thread count either:
//! each thread computes the gradients of whole microbatches, and then sums the gradients for its own range of
//! coordinates.

mod descent;
pub(crate) mod design;
mod images;
mod last_layer;
mod network;
mod norms;
mod outer;
mod panels;
mod pass;
mod product;
mod records;
mod scratch;
mod sparse_layer;
mod sums;
mod texts;
mod threads;
mod tiled;
mod words;

use std::fmt;
use std::num::NonZeroUsize;
use std::ops::Range;

use pulp::Arch;
use tributary_data::Dataset;
use tributary_data::sparse::SparseRows;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, ModelSpec};

use crate::batch::{Batch, MICROBATCH, Rows};
use crate::numerics::clipping::{ClipNorm, Weighting};
use crate::numerics::mlp::MlpShape;
use crate::numerics::target::Target;
use crate::selected_units::SelectedUnits;
use crate::trainer::{Batches, ClippedSum, Trainer, TrainerError, check_call, check_parameters};
use descent::{Descent, MAX_ROWS};
pub use images::image_trainer;
pub use last_layer::{LastLayer, last_layer};
use network::{Layers, Network};
use pass::Pass;
use scratch::ScratchBuffers;
use sums::{Column, SumPartition};
pub(crate) use texts::read_text;
pub use texts::text_trainer;
use threads::run_in_parallel;
use tiled::{MAX_COPIED_PARAMETERS, TiledNetwork};
use words::{SparseNetwork, read_dense};

const NAME: &str = "reference";

/// The pure-Rust trainer.
#[derive(Debug, Clone)]
pub struct BuiltInTrainer {
    shape: MlpShape,
    target: Target,
    /// If the inputs include words: the most inputs of a record that are not zero.
    sparse_entries: Option<usize>,
    /// Whether sparse rows are computed without their padding, which changes only the time.
    is_packed: bool,
    threads: NonZeroUsize,
    scratch: ScratchBuffers,
    descent: DescentBuffers,
}

/// The buffers of the last local SGD run, for reuse. A clone is empty, and `Debug` hides the contents.
#[derive(Default)]
struct DescentBuffers(Option<Descent>);

impl Clone for DescentBuffers {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl fmt::Debug for DescentBuffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DescentBuffers").finish_non_exhaustive()
    }
}

impl BuiltInTrainer {
    /// Creates a single-threaded trainer with the dimensions and objective of `data`.
    pub fn from_spec(model: &ModelSpec, data: &DataSpec) -> Self {
        Self::with_text_inputs(model, data.token_width(), data)
    }

    /// As [`Self::from_spec`], for the features of `data` followed by `text_inputs` values that stand for its text.
    pub(crate) fn with_text_inputs(model: &ModelSpec, text_inputs: usize, data: &DataSpec) -> Self {
        let classifier = Self::new(model, data.feature_width() + text_inputs, data.output_width());
        Self {
            sparse_entries: data.has_words().then(|| data.max_nonzero_inputs() + text_inputs),
            target: Target::from_spec(data).unwrap_or_else(|| classifier.target.clone()),
            ..classifier
        }
    }

    /// Creates a single-threaded trainer for a classifier with `inputs` features and `outputs` logits.
    pub fn new(model: &ModelSpec, inputs: usize, outputs: usize) -> Self {
        let shape = MlpShape::new(model, inputs, outputs);
        Self {
            shape,
            target: Target::classes(outputs),
            sparse_entries: None,
            is_packed: false,
            threads: NonZeroUsize::MIN,
            scratch: ScratchBuffers::default(),
            descent: DescentBuffers::default(),
        }
    }

    /// Sets the maximum number of threads per call. Results are bit-identical for any number.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    /// Returns the memory, in bytes, that each thread needs for its microbatch.
    pub fn bytes_per_thread(&self) -> u64 {
        Pass::bytes(&self.shape, MICROBATCH) as u64
    }

    /// Returns the network on sparse inputs, if they include words. The parameters must have been checked.
    fn sparse_network(&self, parameters: &[f32]) -> Option<SparseNetwork> {
        let entries =
            self.sparse_entries.map(|entries| if self.is_packed { 0 } else { entries })?;
        Some(SparseNetwork::new(&self.shape, &self.target, parameters, entries))
    }

    /// As [`Trainer::table_sum`], where `read` appends the inputs of some of the table's rows. The parameters must have been
    /// checked.
    pub(crate) fn sum_sparse_rows(
        &self,
        parameters: &[f32],
        (table, norm): (&Dataset, &Normalisation),
        units: &SelectedUnits,
        clip_norm: f64,
        read: &dyn Fn(&[u32], &mut SparseRows),
    ) -> Result<Option<ClippedSum>, TrainerError> {
        let Some(mut network) = self.sparse_network(parameters) else { return Ok(None) };
        let (rows, lengths) = (units.all_rows(), units.lengths());
        let labels = table.training_targets(rows, norm);
        // The batch supplies only labels and units, so its labels also stand in for its rows.
        let batch =
            Batch::with_units(Rows::new(&labels, self.target.label_width())?, &labels, &lengths)?;
        let read = |records: Range<usize>, out: &mut _| read(&rows[records], out);
        Ok(Some(network.sum(&batch, &read, Weighting::Clip(ClipNorm::new(clip_norm)?))))
    }

    /// Returns the sum of the batch's gradients, each scaled according to `weighting`.
    fn weighted_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        weighting: Weighting,
    ) -> Result<ClippedSum, TrainerError> {
        check_call(self.shape.dimension(), self.shape.inputs(), parameters, batch.rows())?;
        if !batch.is_empty() && batch.label_width() != self.target.label_width() {
            let (rows, labels) = (batch.len(), batch.labels().len());
            return Err(TrainerError::LabelCount { rows, labels });
        }
        let mut centred_rows = Vec::new();
        let batch = batch.centre_rows(&mut centred_rows);
        if let Some(mut network) = self.sparse_network(parameters) {
            return Ok(network.sum(&batch, &read_dense(batch.rows()), weighting));
        }
        let microbatches: Vec<_> = batch.microbatches().collect();
        if microbatches.is_empty() {
            return Ok(ClippedSum::zeros(self.shape.dimension()));
        }
        let (mut non_finite, mut unclipped) = (0, 0);
        let mut biases: Vec<_> =
            self.shape.layers().iter().map(|layer| vec![0.0; layer.bias.len()]).collect();
        let (shape, target) = (&self.shape, &self.target);
        let network: Box<dyn Layers + '_> = if shape.dimension() > MAX_COPIED_PARAMETERS {
            Box::new(TiledNetwork { shape, target, parameters })
        } else {
            Box::new(Network::new(shape, target, parameters, true))
        };
        let threads = self.threads.get().min(microbatches.len());
        let mut sum = vec![0.0; shape.dimension()];
        let mut thread_sums = ThreadSum::split(shape, &mut sum, threads);
        let rows = microbatches.iter().map(Batch::len).max().unwrap_or_default();
        let microbatches_per_thread = if threads == 1 {
            1
        } else {
            ScratchBuffers::microbatches_per_thread(&self.shape, rows)
        };
        let group_size = microbatches.len().min(threads * microbatches_per_thread);
        let passes = self.scratch.acquire(&self.shape, rows, group_size);
        for microbatches in microbatches.chunks(group_size) {
            let passes = &mut passes[..microbatches.len()];
            let per_thread = microbatches.len().div_ceil(threads);
            run_in_parallel(
                passes.chunks_mut(per_thread).zip(microbatches.chunks(per_thread)),
                |(passes, microbatches)| {
                    for (pass, microbatch) in passes.iter_mut().zip(microbatches) {
                        pass.compute_weighted_gradients(&*network, microbatch, weighting);
                    }
                },
            );
            run_in_parallel(&mut thread_sums, |thread_sum| thread_sum.add(passes));
            for pass in passes.iter() {
                non_finite += pass.non_finite;
                unclipped += pass.unclipped;
                for (sum, layer) in biases.iter_mut().zip(&pass.layers) {
                    let bias = layer.bias.iter().flat_map(|lanes| lanes.0);
                    sum.iter_mut().zip(bias).for_each(|(sum, value)| *sum += value);
                }
            }
        }
        self.scratch.free_if_large(&self.shape);
        for (layer, bias) in self.shape.layers().iter().zip(&biases) {
            sum[layer.bias.clone()].copy_from_slice(bias);
        }
        Ok(ClippedSum { sum, non_finite, unclipped, zero: 0 })
    }
}

/// One thread's share of the sum of the weight gradients.
struct ThreadSum<'a> {
    partitions: Vec<SumPartition<'a>>,
    scratch: Vec<Column>,
}

impl<'a> ThreadSum<'a> {
    /// Divides the weights of every layer in `sum`, which has the layout of the parameters, among the threads.
    fn split(shape: &MlpShape, sum: &'a mut [f64], threads: usize) -> Vec<Self> {
        let new = |_| Self { partitions: Vec::new(), scratch: sums::scratch() };
        let mut thread_sums: Vec<_> = (0..threads).map(new).collect();
        let (mut rest, mut offset) = (sum, 0);
        for (index, layer) in shape.layers().iter().enumerate() {
            let weights;
            (weights, rest) = rest[layer.weight.start - offset..].split_at_mut(layer.weight.len());
            offset = layer.weight.end;
            let partitions = sums::partitions(index, layer, weights, threads);
            for (thread_sum, partition) in thread_sums.iter_mut().zip(partitions) {
                thread_sum.partitions.push(partition);
            }
        }
        thread_sums
    }

    /// Adds the weighted gradients in `passes`, in microbatch order.
    fn add(&mut self, passes: &[Pass]) {
        for pass in passes {
            for partition in &mut self.partitions {
                let layer = &pass.layers[partition.layer];
                partition.add(&layer.inputs, &layer.weighted, pass.rows, &mut self.scratch);
            }
        }
    }
}

impl Trainer for BuiltInTrainer {
    fn name(&self) -> &'static str {
        NAME
    }

    fn dimension(&self) -> usize {
        self.shape.dimension()
    }

    fn outputs(&self) -> usize {
        self.shape.outputs()
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.weighted_sum(parameters, batch, Weighting::Clip(ClipNorm::new(clip_norm)?))
    }

    fn allow_packing(&mut self, allowed: bool) {
        self.is_packed = allowed;
    }

    fn supports_table_sums(&self) -> bool {
        self.sparse_entries.is_some()
    }

    fn table_sum(
        &mut self,
        parameters: &[f32],
        (table, norm): (&Dataset, &Normalisation),
        units: &SelectedUnits,
        clip_norm: f64,
    ) -> Result<Option<ClippedSum>, TrainerError> {
        check_call(
            self.shape.dimension(),
            self.shape.inputs(),
            parameters,
            Rows::new(&[], table.input_width())?,
        )?;
        let read = |rows: &[u32], out: &mut _| table.add_sparse_features(rows, norm, out);
        self.sum_sparse_rows(parameters, (table, norm), units, clip_norm, &read)
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let total = self.weighted_sum(parameters, batch, Weighting::Plain)?;
        if total.non_finite > 0 {
            return Err(TrainerError::NonFinite);
        }
        Ok(total.sum)
    }

    fn try_local_sgd(
        &mut self,
        parameters: &mut [f32],
        learning_rate: f32,
        batches: &mut dyn Batches,
    ) -> Result<bool, TrainerError> {
        let rows = batches.max_rows();
        if rows > MAX_ROWS {
            return Ok(false);
        }
        check_parameters(self.shape.dimension(), parameters)?;
        let mut descent = match self.descent.0.take() {
            Some(mut reused) => {
                reused.restart(&self.shape, parameters, rows);
                reused
            }
            None => Descent::new(&self.shape, &self.target, parameters, rows),
        };
        descent.run(&self.shape, batches, learning_rate, parameters)?;
        self.descent.0 = Some(descent);
        // A fold has no early exit, so the compiler can vectorise it.
        let is_finite = vectorised(
            #[inline(always)]
            || parameters.iter().fold(true, |finite, value| finite & value.is_finite()),
        );
        if is_finite { Ok(true) } else { Err(TrainerError::NonFinite) }
    }

    fn predict(
        &mut self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        check_call(self.shape.dimension(), self.shape.inputs(), parameters, features)?;
        if let Some(mut network) = self.sparse_network(parameters) {
            return Ok(network.predict(features));
        }
        let outputs = self.shape.outputs();
        let mut out = vec![0.0; features.len() * outputs];
        let microbatches: Vec<_> = features.microbatches().collect();
        if microbatches.is_empty() {
            return Ok(out);
        }
        let network = Network::new(&self.shape, &self.target, parameters, false);
        let per_thread = microbatches.len().div_ceil(self.threads.get());
        let rows = microbatches.first().map_or(0, Rows::len);
        let passes =
            self.scratch.acquire(&self.shape, rows, microbatches.len().div_ceil(per_thread));
        let thread_inputs =
            microbatches.chunks(per_thread).zip(out.chunks_mut(per_thread * MICROBATCH * outputs));
        run_in_parallel(passes.iter_mut().zip(thread_inputs), |(pass, (microbatches, out))| {
            for (microbatch, out) in microbatches.iter().zip(out.chunks_mut(MICROBATCH * outputs)) {
                pass.predict(&network, *microbatch, out);
            }
        });
        self.scratch.free_if_large(&self.shape);
        Ok(out)
    }
}

/// Runs `work` with the processor's widest instruction set. Without the `FnOnce` bound, a closure would be called through
/// a shim that is compiled only for the baseline.
fn vectorised<T>(work: impl FnOnce() -> T) -> T {
    Arch::new().dispatch(work)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::family;

    #[test]
    fn logistic_gradient_matches_a_hand_computation() {
        // w = (1, -2), b = 0.5, x = (2, 1): z = 0.5; y = 1: gradient (sigma(0.5) - 1) * (2, 1, 1).
        let mut trainer =
            BuiltInTrainer::new(&ModelSpec::Mlp(family::Mlp { hidden: vec![] }), 2, 1);
        let values = [2.0, 1.0];
        let batch = Batch::new(Rows::new(&values, 2).unwrap(), &[1.0]).unwrap();
        let g = trainer.gradient_sum(&[1.0, -2.0, 0.5], &batch).unwrap();
        let residual = 1.0 / (1.0 + (-0.5f64).exp()) - 1.0;
        for (found, x) in g.iter().zip([2.0, 1.0, 1.0]) {
            assert!((found - residual * x).abs() < 1e-6);
        }
    }

    #[test]
    fn results_are_bit_identical_for_any_thread_count() {
        let (inputs, outputs) = (19, 3);
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![33, 9] });
        let parameters = tributary_job::ParameterLayout::from_model(&model, inputs, outputs)
            .initial_parameters(3);
        let rows = 19 * MICROBATCH + 5;
        let values: Vec<f32> = (0..rows * inputs).map(|i| (i as f32 * 0.37).sin() * 2.0).collect();
        let labels: Vec<f32> = (0..rows).map(|i| (i % outputs) as f32).collect();
        let features = Rows::new(&values, inputs).unwrap();
        // Group the rows into privacy units of one to five rows.
        let lengths: Vec<u32> = (0..rows).map(|i| i as u32 % 5 + 1).collect();
        let mut covered = 0;
        let lengths: Vec<u32> = lengths
            .into_iter()
            .map_while(|n| {
                let remaining = rows as u32 - covered;
                covered += n.min(remaining);
                (remaining > 0).then_some(n.min(remaining))
            })
            .collect();
        let batches = [
            Batch::new(features, &labels).unwrap(),
            Batch::with_units(features, &labels, &lengths).unwrap(),
        ];
        let results = |threads| {
            let trainer = BuiltInTrainer::new(&model, inputs, outputs);
            let mut trainer = trainer.with_threads(NonZeroUsize::new(threads).unwrap());
            let clipped =
                batches.map(|b| trainer.clipped_gradient_sum(&parameters, &b, 0.1).unwrap());
            (clipped, trainer.predict(&parameters, features).unwrap())
        };
        let single_threaded = results(1);
        assert!([2, 3, 64].iter().all(|threads| results(*threads) == single_threaded));
    }
}
