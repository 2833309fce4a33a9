//! A network with its parameters, and gradient sums over batches of any kind of input.
//!
//! The gradient of an input row (one example) must be bit-identical regardless of the other rows in its microbatch and
//! of its position among them. libtorch guarantees neither, so the independence probe ([`probe_independence`]) tests
//! both on this machine, once per network. If the probe fails, rows are computed one at a time, which guarantees
//! independence.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tch::{Device, Tensor, no_grad};
use tributary_job::ParameterLayout;
use tributary_training::numerics::clipping::ClipNorm;
use tributary_training::{ClippedSum, TrainerError};

use crate::compute::ComputeSettings;
use crate::frozen_cache::FrozenCache;
use crate::inputs::Inputs;
use crate::private::kernels::add_row;
use crate::private::nn::SIMD_BLOCK;
use crate::private::step::{clipped_sum, read_gradient};
use crate::private::{
    Network, Parameters, PerSampleError, Tape, plain_gradient, probe_independence,
};
use crate::workers::{fold, sum_vectors};

/// With batching, a pass may exceed the microbatch while it has at most this many activations, and at most this many rows.
/// The time of a small network goes to starting its operations, whatever the number of rows.
const BATCHED_PASS: (usize, usize) = (1 << 20, 256);

/// A network with its parameters.
#[derive(Debug)]
pub struct TrainerCore<N> {
    pub(crate) network: N,
    pub(crate) parameters: Parameters,
    /// Number of rows that are computed at a time.
    microbatch: usize,
    batching: BatchingSpec,
    /// See [`Trainer::allow_batching`](tributary_training::Trainer::allow_batching).
    pub(crate) may_batch: bool,
    /// Number of activations of one row, if it is known.
    pub(crate) row_activations: Option<usize>,
}

/// Metadata that determines how a network's rows are batched.
#[derive(Debug)]
pub struct BatchingSpec {
    /// The network's name in the key under which the result of the independence probe is cached.
    pub(crate) name: String,
    /// The job's microbatch size.
    pub(crate) microbatch: u32,
    /// A common divisor of the per-row sizes of all tensors that pass through transcendental functions such as `exp`; 0
    /// if there are none.
    pub(crate) row_size_divisor: usize,
}

impl<N: Network> TrainerCore<N> {
    /// Wraps a network, after checking that its trainable tensors match the job's layout in name, shape and order.
    pub(crate) fn new(
        network: N,
        parameters: Parameters,
        batching_spec: BatchingSpec,
        layout: &ParameterLayout,
    ) -> Result<Self, TrainerError> {
        let actual = parameters.trainable().map(|(_, name, value)| (name, value.size()));
        let expected = layout.tensors().iter().map(|tensor| {
            let shape = tensor.shape.iter().map(|size| *size as i64).collect();
            (tensor.name.as_str(), shape)
        });
        if !actual.eq(expected) {
            return Err(crate::backend_error(
                "the network's tensors do not match the job's parameter layout",
            ));
        }
        let configured = crate::compute::settings().microbatch;
        let microbatch = configured.unwrap_or(batching_spec.microbatch as usize).max(1);
        Ok(Self {
            network,
            parameters,
            microbatch,
            batching: batching_spec,
            may_batch: false,
            row_activations: None,
        })
    }

    /// As [`Network::cache`].
    pub(crate) fn cache(&self) -> Option<&FrozenCache> {
        self.network.cache()
    }

    /// Runs `forward` without gradients, and passes it the device on which to create its tensors.
    pub(crate) fn infer<T>(
        &self,
        forward: impl FnOnce(&N, &mut Tape<'_>, Device) -> Result<T, PerSampleError>,
    ) -> Result<T, TrainerError> {
        let parameters = &self.parameters;
        let pass = || forward(&self.network, &mut Tape::plain(parameters), parameters.device());
        no_grad(pass).map_err(crate::backend_error)
    }

    /// Applies `forward` to each row separately, and returns the results in row order. Evaluation rounds require that a
    /// record's prediction does not depend on other records.
    pub(crate) fn infer_rows<T: Send>(
        &self,
        inputs: &Inputs,
        forward: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<T, PerSampleError> + Sync,
    ) -> Result<Vec<T>, TrainerError> {
        self.infer_groups(inputs, 1, forward)
    }

    /// Returns each row's values from a `forward` that gives `[rows, values]`. The rows are computed separately, unless
    /// batching is allowed.
    pub(crate) fn infer_values(
        &self,
        inputs: &Inputs,
        forward: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<Tensor, PerSampleError> + Sync,
    ) -> Result<Vec<Vec<f32>>, TrainerError> {
        let size = if self.may_batch { self.batched_rows(inputs) } else { 1 };
        let groups = self.infer_groups(inputs, size, |network, tape, inputs| {
            let values = forward(network, tape, inputs)?;
            let (_, width) = values.size2()?;
            let values = crate::tensors::to_f32(&values)?;
            Ok(values.chunks(width.max(1) as usize).map(<[f32]>::to_vec).collect::<Vec<_>>())
        })?;
        Ok(groups.into_iter().flatten().collect())
    }

    /// Applies `forward` to groups of `size` consecutive rows, and returns the results in row order. The last group may
    /// be smaller.
    pub(crate) fn infer_groups<T: Send>(
        &self,
        inputs: &Inputs,
        size: usize,
        forward: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<T, PerSampleError> + Sync,
    ) -> Result<Vec<T>, TrainerError> {
        let (network, new_thread_state) =
            (&self.network, || (self.parameters.shared(), Vec::new()));
        let parts =
            fold(0, inputs.len().div_ceil(size), new_thread_state, |(parameters, out), group| {
                let (row, end) = (group * size, inputs.len().min((group + 1) * size));
                let tensors = inputs.tensors(row, end, end - row, parameters.device())?;
                let value = no_grad(|| forward(network, &mut Tape::plain(parameters), &tensors))?;
                out.push((row, value));
                Ok::<_, PerSampleError>(())
            });
        let parts = parts.map_err(crate::backend_error)?.into_iter();
        let mut results: Vec<_> = parts.flat_map(|(_, values)| values).collect();
        results.sort_by_key(|(row, _)| *row);
        Ok(results.into_iter().map(|(_, value)| value).collect())
    }

    /// Returns the sum of the privacy units' clipped gradients. `probe` generates distinct rows for the independence
    /// probe.
    pub(crate) fn clipped_gradient_sum(
        &self,
        inputs: &Inputs,
        clip_norm: f64,
        probe: impl FnOnce() -> Result<Inputs, TrainerError>,
    ) -> Result<ClippedSum, TrainerError> {
        let clip_norm = ClipNorm::new(clip_norm)?;
        // If `inputs` groups its rows into privacy units, such as persons, no microbatch mixes two units, so the probe
        // is not needed.
        let microbatch = match inputs.units() {
            Some(_) => self.microbatch,
            None if self.may_batch => self.batched_rows(inputs),
            None => self.private_microbatch(probe)?,
        };
        clipped_sum(&self.network, &self.parameters, inputs, clip_norm, microbatch)
            .map_err(crate::backend_error)
    }

    /// Returns the sum of the unclipped gradients.
    pub(crate) fn gradient_sum(&self, inputs: &Inputs) -> Result<Vec<f64>, TrainerError> {
        let new_thread_state =
            || (self.parameters.shared(), vec![0.0; self.parameters.dimension()]);
        let (network, size) = (&self.network, self.microbatch);
        let count = inputs.len().div_ceil(size);
        let parts = fold(
            self.parameters.dimension(),
            count,
            new_thread_state,
            |(parameters, sum), microbatch_index| {
                let rows = microbatch_index * size..inputs.len().min((microbatch_index + 1) * size);
                read_gradient(network, parameters, inputs, rows, |first, values| {
                    add_row(values, 1.0, &mut sum[first..])
                })
            },
        );
        let sum = sum_vectors(
            parts.map_err(crate::backend_error)?.into_iter().map(|(_, sum)| sum).collect(),
        );
        if sum.iter().all(|v| v.is_finite()) && !inputs.any_bad() {
            Ok(sum)
        } else {
            Err(TrainerError::NonFinite)
        }
    }

    /// Updates the parameters in place by one gradient descent step with the mean gradient of `inputs`.
    pub(crate) fn step(&mut self, inputs: &Inputs, learning_rate: f32) -> Result<(), TrainerError> {
        if inputs.any_bad() {
            return Err(TrainerError::NonFinite);
        }
        let factor = -f64::from(learning_rate) / inputs.len().max(1) as f64;
        let device = self.parameters.device();
        let mut sums: Vec<Tensor> = Vec::new();
        let add = |sum: &mut Tensor, part: Tensor| no_grad(|| sum.f_add_(&part)).map(drop);
        for first in (0..inputs.len()).step_by(self.microbatch) {
            let end = inputs.len().min(first + self.microbatch);
            let gradients = || {
                let tensors = inputs.tensors(first, end, end - first, device)?;
                plain_gradient(&self.network, &self.parameters, &tensors)
            };
            let gradients = gradients().map_err(crate::backend_error)?;
            if sums.is_empty() {
                sums = gradients;
                continue;
            }
            let added = sums.iter_mut().zip(gradients).try_for_each(|(sum, part)| add(sum, part));
            added.map_err(crate::backend_error)?;
        }
        no_grad(|| self.parameters.add_scaled(&mut sums, factor)).map_err(crate::backend_error)
    }

    /// Returns the rows per pass if batching is allowed. The passes are of about equal size, so that little padding is needed.
    fn batched_rows(&self, inputs: &Inputs) -> usize {
        let (activations, rows) = BATCHED_PASS;
        let fitting = self.row_activations.map_or(0, |row| (activations / row.max(1)).min(rows));
        let passes = inputs.len().div_ceil(fitting.max(self.microbatch)).max(1);
        inputs.len().div_ceil(passes).max(1)
    }

    /// Returns the microbatch size for per-record clipping: at most the configured size, or 1 unless the probe shows
    /// that this machine's kernels compute rows independently.
    ///
    /// # Errors
    /// As [`probe_independence`].
    fn private_microbatch(
        &self,
        probe: impl FnOnce() -> Result<Inputs, TrainerError>,
    ) -> Result<usize, TrainerError> {
        static PROBED_SIZES: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());
        let mut probed_sizes = PROBED_SIZES.lock().unwrap_or_else(PoisonError::into_inner);
        let ComputeSettings { device, matmul_kind, .. } = crate::compute::settings();
        let cache_key =
            format!("{} {} {device:?} {matmul_kind:?}", self.batching.name, self.microbatch);
        if let Some(microbatch) = probed_sizes.get(&cache_key) {
            return Ok(*microbatch);
        }
        // Elements after a tensor's last whole SIMD block are rounded differently, and the probe may miss that. Allow
        // only microbatch sizes that leave no such elements.
        let fills_simd_blocks = |size: &usize| {
            (size * self.batching.row_size_divisor).is_multiple_of(SIMD_BLOCK as usize)
        };
        let microbatch = match (2..=self.microbatch).rev().find(fills_simd_blocks) {
            None => 1,
            Some(size) => {
                let rows = probe()?;
                let run_probe = || {
                    // Probe with perturbed parameters, because LoRA adapters start at zero, which would hide most
                    // dependence between rows.
                    let parameters = self.parameters.perturbed()?;
                    let rows = rows.tensors(0, rows.len(), rows.len(), parameters.device())?;
                    probe_independence(&self.network, &parameters, &rows, size)
                };
                let found = run_probe().map_err(crate::backend_error)?;
                if found.is_conclusive && found.of_other_rows && found.of_position {
                    size
                } else {
                    1
                }
            }
        };
        probed_sizes.insert(cache_key, microbatch);
        Ok(microbatch)
    }
}
