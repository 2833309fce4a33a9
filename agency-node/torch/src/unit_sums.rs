//! A network with its parameters, and gradient sums over batches of any kind of input.
//!
//! At a node, the rows of a clipped sum have the [positions](tributary_training::positions) that they have drawn, in
//! microbatches whose width depends only on the job and the settings. Evaluations compute one row at a time.

use std::sync::OnceLock;

use tch::{Device, Tensor, no_grad};
use tributary_job::ParameterLayout;
use tributary_training::numerics::clipping::ClipNorm;
use tributary_training::{ClippedSum, TrainerError};

use crate::frozen_cache::FrozenCache;
use crate::inputs::Inputs;
use crate::private::kernels::add_row;
use crate::private::row_factors::RowFactors;
use crate::private::step::{clipped_sum, clipped_sum_of_shared_passes, read_gradient};
use crate::private::{Network, Parameters, PerSampleError, Tape, plain_gradient};
use crate::subnormals::Flushing;
use crate::workers::{fold, sum_vectors};

/// With batching, a pass may exceed the microbatch while it has at most this many activations, and at most this many rows.
/// The time of a small network goes to starting its operations, whatever the number of rows.
const BATCHED_PASS: (usize, usize) = (1 << 20, 256);

/// A wider microbatch shares the fixed cost of a pass among more rows, but has more gaps. On the CPU, the best width is about
/// the square root of this number divided by the activations of one row.
const BALANCED_ACTIVATIONS: usize = 1 << 25;

/// The widest microbatch with gaps on the CPU. At this width, 256 rows fill about a third of the positions.
const MAX_POSITIONS: usize = 96;

/// The width for the predefined families. They do not pad a row to whole SIMD registers, and on ARM
/// one large value changes how GELU rounds the others in its register.
const DEFAULT_POSITIONS: usize = if cfg!(target_arch = "x86_64") { 32 } else { 1 };

/// A network with its parameters.
#[derive(Debug)]
pub struct TrainerCore<N> {
    pub(crate) network: N,
    pub(crate) parameters: Parameters,
    /// Number of rows that are computed at a time.
    pub(crate) microbatch: usize,
    /// See [`Trainer::allow_packing`](tributary_training::Trainer::allow_packing).
    pub(crate) may_pack: bool,
    /// See [`Trainer::allow_batching`](tributary_training::Trainer::allow_batching).
    pub(crate) may_batch: bool,
    /// Number of activations of one row, if it is known.
    pub(crate) row_activations: Option<usize>,
    /// Whether rows with few activations may have more positions than `microbatch`.
    pub(crate) may_widen: bool,
    /// The room that lets persons share passes, or `None` if each has its own. The first sum over persons decides that,
    /// unless the family has already set `None`.
    pub(crate) row_factors: OnceLock<Option<RowFactors>>,
}

impl<N: Network> TrainerCore<N> {
    /// Wraps a network, after checking that its trainable tensors match the job's layout in name, shape and order.
    pub(crate) fn new(
        network: N,
        parameters: Parameters,
        microbatch: u32,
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
        let microbatch = configured.unwrap_or(microbatch as usize).max(1);
        Ok(Self {
            network,
            parameters,
            microbatch,
            may_pack: false,
            may_batch: false,
            row_activations: None,
            may_widen: false,
            row_factors: OnceLock::from(None),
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
        let _flushing = Flushing::start();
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

    /// Returns the sum of the privacy units' clipped gradients.
    pub(crate) fn clipped_gradient_sum(
        &self,
        inputs: &Inputs,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        let clip_norm = ClipNorm::new(clip_norm)?;
        let (network, parameters) = (&self.network, &self.parameters);
        let width = self.shared_pass_width(inputs);
        let sum = if inputs.units().is_none() {
            clipped_sum(network, parameters, inputs, clip_norm, width)
        } else if let Some(factors) = self.row_factors(inputs)? {
            clipped_sum_of_shared_passes(network, parameters, inputs, clip_norm, (factors, width))
        } else {
            clipped_sum(network, parameters, inputs, clip_norm, self.microbatch)
        };
        sum.map_err(crate::backend_error)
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
        let _flushing = Flushing::start();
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

    /// Returns the room for persons that share passes, if they do.
    fn row_factors(&self, inputs: &Inputs) -> Result<Option<&RowFactors>, TrainerError> {
        if let Some(factors) = self.row_factors.get() {
            return Ok(factors.as_ref());
        }
        let factors = RowFactors::new(&self.network, &self.parameters, inputs);
        let factors = factors.map_err(crate::backend_error)?;
        Ok(self.row_factors.get_or_init(|| factors).as_ref())
    }

    /// Returns the width of a pass that several privacy units share.
    fn shared_pass_width(&self, inputs: &Inputs) -> usize {
        if self.may_batch {
            self.batched_rows(inputs)
        } else if self.may_pack {
            self.microbatch
        } else {
            self.position_count()
        }
    }

    /// Returns the rows per pass if batching is allowed. The passes are of about equal size, so that little padding is needed.
    fn batched_rows(&self, inputs: &Inputs) -> usize {
        let (activations, rows) = BATCHED_PASS;
        let fitting = self.row_activations.map_or(0, |row| (activations / row.max(1)).min(rows));
        let passes = inputs.len().div_ceil(fitting.max(self.microbatch)).max(1);
        inputs.len().div_ceil(passes).max(1)
    }

    /// Returns the width of microbatches whose rows draw their positions. It must not depend on the rows.
    fn position_count(&self) -> usize {
        if self.parameters.device() != Device::Cpu {
            return self.microbatch;
        }
        let balanced = |row: usize| (BALANCED_ACTIVATIONS / row.max(1)).isqrt();
        let width =
            self.row_activations.map_or(DEFAULT_POSITIONS, balanced).clamp(1, MAX_POSITIONS);
        // Matrix products are fastest with a multiple of 16 rows.
        let width = if width > 16 { width.next_multiple_of(16) } else { width };
        if self.may_widen { width } else { width.min(self.microbatch) }
    }
}
