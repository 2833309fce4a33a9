//! A trainer that computes record by record, for any `Network`.
//!
//! Each record has its own forward and backward pass, so its gradient depends, bit for bit, only on that record and the
//! parameters. Sums over privacy units are in f64, first within a microbatch and then over microbatches, on several
//! threads.

mod gradient;

use std::fmt;
use std::num::NonZeroUsize;

use tributary_job::Centre;

use super::threads::run_in_parallel;
use crate::batch::{Batch, MICROBATCH, Rows};
use crate::cache::CacheStatus;
use crate::numerics::clipping::{ClipNorm, Weighting};
use crate::numerics::softmax;
use crate::numerics::target::sigmoid;
use crate::trainer::{Batches, ClippedSum, Trainer, TrainerError, check_call, check_parameters};
pub(super) use gradient::Gradient;

/// A network that processes one record at a time.
pub(super) trait Network: Send + Sync {
    /// [`Trainer::name`].
    const NAME: &'static str;

    /// Minimum number of records per prediction thread.
    const MIN_RECORDS_PER_THREAD: usize = MICROBATCH;

    /// The parameters, in the memory layout that `forward` and `backward` read.
    type Weights: Send + Sync;

    /// Activations and gradients of one record, and other buffers.
    type Pass: Send;

    fn sizes(&self) -> Sizes;

    /// Returns the row and column count of each matrix of a gradient.
    fn matrices(&self) -> Vec<[usize; 2]>;

    fn weights(&self, parameters: &[f32]) -> Self::Weights;

    /// Makes passes with these weights apply [`Batch::centre`].
    fn set_centre(_weights: &mut Self::Weights, _centre: Option<&Centre>) {}

    /// Allocates the buffers for one record's forward and backward pass.
    fn pass(&self) -> Self::Pass;

    /// [`Trainer::cache_status`].
    fn cache_status(&self) -> Option<CacheStatus> {
        None
    }

    /// [`Trainer::allow_cache_writes`].
    fn allow_cache_writes(&mut self, _allowed: bool) {}

    /// [`Trainer::token_states`] of one text; `None` if it is invalid, or if the network is no encoder.
    fn token_states(&self, _text: &[f32]) -> Option<Vec<f32>> {
        None
    }

    /// Computes the logits of a record.
    fn forward<'a>(
        &self,
        weights: &Self::Weights,
        pass: &'a mut Self::Pass,
        record: &[f32],
    ) -> &'a [f32];

    /// Adds the gradient of the record's loss to `out`. Call this after [`Network::forward`].
    fn backward(
        &self,
        weights: &Self::Weights,
        pass: &mut Self::Pass,
        label: f32,
        out: &mut Gradient<f32>,
    );

    /// Adds `factor` times `gradient` to the weights.
    fn step(&self, weights: &mut Self::Weights, gradient: &Gradient<f32>, factor: f32);

    /// Writes weights back into the flat parameter vector.
    fn write(&self, weights: &Self::Weights, parameters: &mut [f32]);

    /// Copies a gradient sum to `out`, in the order of the flat parameter vector.
    fn flatten(&self, sum: &Gradient<f64>, out: &mut [f64]);
}

/// The numbers of inputs per record, of logits and of trainable parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub(super) inputs: usize,
    pub(super) outputs: usize,
    pub(super) dimension: usize,
}

/// A trainer that processes one record at a time.
pub(super) struct RecordTrainer<N: Network> {
    network: N,
    sizes: Sizes,
    threads: NonZeroUsize,
    workers: Vec<Worker<N::Pass>>,
}

/// The buffers and counters of one thread.
struct Worker<P> {
    pass: P,
    /// The gradient of the current privacy unit or, in local SGD, of the current batch.
    unit_gradient: Gradient<f32>,
    sum: Gradient<f64>,
    /// Number of privacy units in the last microbatch that were left out because their gradient is not finite.
    non_finite: usize,
    /// Number of privacy units in the last microbatch whose gradient was not scaled down.
    unclipped: usize,
}

impl<N: Network> RecordTrainer<N> {
    /// Creates a trainer that uses up to `threads` threads per call. Results are bit-identical for any thread count.
    pub(super) fn new(network: N, threads: NonZeroUsize) -> Self {
        let sizes = network.sizes();
        Self { network, sizes, threads, workers: Vec::new() }
    }

    fn ensure_workers(&mut self, count: usize) {
        let (network, matrices) = (&self.network, self.network.matrices());
        let new_worker = || Worker {
            pass: network.pass(),
            unit_gradient: Gradient::new(&matrices),
            sum: Gradient::new(&matrices),
            non_finite: 0,
            unclipped: 0,
        };
        let missing = count.saturating_sub(self.workers.len());
        self.workers.extend((0..missing).map(|_| new_worker()));
    }

    fn weighted_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        weighting: Weighting,
    ) -> Result<ClippedSum, TrainerError> {
        check_call(self.sizes.dimension, self.sizes.inputs, parameters, batch.rows())?;
        let mut out = ClippedSum::zeros(self.sizes.dimension);
        let microbatches: Vec<Batch<'_>> = batch.microbatches().collect();
        if microbatches.is_empty() {
            return Ok(out);
        }
        let threads = self.threads.get().min(microbatches.len());
        self.ensure_workers(threads);
        let Self { network, workers, .. } = self;
        let mut weights = network.weights(parameters);
        N::set_centre(&mut weights, batch.centre());
        let mut total = Gradient::new(&network.matrices());
        for microbatches in microbatches.chunks(threads) {
            let pieces = workers.iter_mut().zip(microbatches);
            run_in_parallel(pieces, |(worker, microbatch)| {
                worker.sum_microbatch(network, &weights, microbatch, weighting)
            });
            for worker in &mut workers[..microbatches.len()] {
                total.merge(&worker.sum);
                out.non_finite += worker.non_finite;
                out.unclipped += worker.unclipped;
            }
        }
        network.flatten(&total, &mut out.sum);
        Ok(out)
    }
}

impl<P> Worker<P> {
    /// Overwrites `self.sum` with the sum of the microbatch's gradients, each scaled according to `weighting`.
    fn sum_microbatch<N: Network<Pass = P>>(
        &mut self,
        network: &N,
        weights: &N::Weights,
        batch: &Batch<'_>,
        weighting: Weighting,
    ) {
        let Self { pass, unit_gradient, sum, non_finite, unclipped } = self;
        let Sizes { inputs, dimension, .. } = network.sizes();
        (*non_finite, *unclipped) = (0, 0);
        sum.clear();
        for rows in batch.unit_ranges() {
            unit_gradient.clear();
            for row in rows {
                let record = &batch.rows().values()[row * inputs..(row + 1) * inputs];
                network.forward(weights, pass, record);
                network.backward(weights, pass, batch.labels()[row], unit_gradient);
            }
            let weight = weighting.factor(unit_gradient.squared_norm(dimension));
            match weight {
                Some(weight) => sum.add(unit_gradient, weight),
                None => *non_finite += 1,
            }
            *unclipped += usize::from(weight == Some(1.0));
        }
    }
}

impl<N: Network> Trainer for RecordTrainer<N> {
    fn name(&self) -> &'static str {
        N::NAME
    }

    fn dimension(&self) -> usize {
        self.sizes.dimension
    }

    fn outputs(&self) -> usize {
        self.sizes.outputs
    }

    fn cache_status(&mut self) -> Result<Option<CacheStatus>, TrainerError> {
        Ok(self.network.cache_status())
    }

    fn token_states(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        check_call(0, self.sizes.inputs, &[], texts)?;
        let (network, width) = (&self.network, texts.width());
        let per_thread = texts.len().div_ceil(self.threads.get()).max(1);
        let mut states: Vec<Option<Vec<f32>>> = vec![None; texts.len()];
        let pieces = texts.values().chunks(per_thread * width).zip(states.chunks_mut(per_thread));
        run_in_parallel(pieces, |(texts, states)| {
            for (text, states) in texts.chunks_exact(width).zip(states) {
                *states = network.token_states(text);
            }
        });
        let states: Option<Vec<Vec<f32>>> = states.into_iter().collect();
        states
            .map(|states| states.concat())
            .ok_or(TrainerError::Unsupported { trainer: N::NAME, what: "encode these rows" })
    }

    fn allow_cache_writes(&mut self, allowed: bool) {
        self.network.allow_cache_writes(allowed);
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.weighted_sum(parameters, batch, Weighting::Clip(ClipNorm::new(clip_norm)?))
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let total = self.weighted_sum(parameters, batch, Weighting::Plain)?;
        if total.non_finite > 0 { Err(TrainerError::NonFinite) } else { Ok(total.sum) }
    }

    fn try_local_sgd(
        &mut self,
        parameters: &mut [f32],
        learning_rate: f32,
        batches: &mut dyn Batches,
    ) -> Result<bool, TrainerError> {
        check_parameters(self.sizes.dimension, parameters)?;
        self.ensure_workers(1);
        let Self { network, workers, sizes, .. } = self;
        let Some(Worker { pass, unit_gradient, .. }) = workers.first_mut() else {
            return Ok(false);
        };
        let mut weights = network.weights(parameters);
        while let Some(batch) = batches.next()? {
            if batch.rows().width() != sizes.inputs {
                let (expected, found) = (sizes.inputs, batch.rows().width());
                return Err(TrainerError::FeatureWidth { expected, found });
            }
            unit_gradient.clear();
            let records = batch.rows().values().chunks_exact(sizes.inputs);
            for (record, label) in records.zip(batch.labels()) {
                network.forward(&weights, pass, record);
                network.backward(&weights, pass, *label, unit_gradient);
            }
            network.step(&mut weights, unit_gradient, -learning_rate / batch.len().max(1) as f32);
        }
        network.write(&weights, parameters);
        if parameters.iter().fold(true, |finite, value| finite & value.is_finite()) {
            Ok(true)
        } else {
            Err(TrainerError::NonFinite)
        }
    }

    fn predict(
        &mut self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let Sizes { inputs, outputs, dimension } = self.sizes;
        check_call(dimension, inputs, parameters, features)?;
        let mut out = vec![0.0; features.len() * outputs];
        let per_thread = features.len().div_ceil(self.threads.get()).max(N::MIN_RECORDS_PER_THREAD);
        self.ensure_workers(features.len().div_ceil(per_thread));
        let Self { network, workers, .. } = self;
        let weights = network.weights(parameters);
        let pieces =
            features.values().chunks(per_thread * inputs).zip(out.chunks_mut(per_thread * outputs));
        run_in_parallel(workers.iter_mut().zip(pieces), |(worker, (records, out))| {
            for (record, out) in records.chunks_exact(inputs).zip(out.chunks_exact_mut(outputs)) {
                out.copy_from_slice(network.forward(&weights, &mut worker.pass, record));
                match out {
                    [logit] => *logit = sigmoid(*logit),
                    row => softmax::softmax(row),
                }
            }
        });
        Ok(out)
    }
}

impl<N: Network> fmt::Debug for RecordTrainer<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, threads) = (N::NAME, self.threads);
        f.debug_struct("RecordTrainer").field("name", &name).field("threads", &threads).finish()
    }
}
