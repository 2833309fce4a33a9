//! A network with its parameters, and sums of gradients over batches of any kind of input.
//!
//! A row's bits must not depend on the other rows of its microbatch nor on its place among them. libtorch guarantees
//! neither, so this machine is probed once for every network ([`independence`]); if the probe fails, rows are computed
//! one at a time, which guarantees independence.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tch::{Device, Tensor, no_grad};
use tributary_job::ParameterLayout;
use tributary_training::numerics::clipping::ClipNorm;
use tributary_training::{ClippedSum, TrainerError};

use crate::compute::Chosen;
use crate::inputs::Inputs;
use crate::kept::Kept;
use crate::private::kernels::add_row;
use crate::private::nn::VALUES;
use crate::private::step::{clipped_sum, read_gradient};
use crate::private::{Network, Parameters, PrivateError, Tape, independence, plain_gradient};
use crate::workers::{fold, total};

/// A network with its parameters.
#[derive(Debug)]
pub struct Core<N> {
    network: N,
    pub(crate) parameters: Parameters,
    /// Rows computed at a time.
    microbatch: usize,
    shape: Shape,
}

/// Metadata that determines how a network's rows are batched.
#[derive(Debug)]
pub struct Shape {
    /// The key under which the network's probe result is cached.
    pub(crate) name: String,
    /// The job's microbatch size.
    pub(crate) microbatch: u32,
    /// A common divisor of the per-row sizes of all tensors that pass through transcendental functions such as `exp`; 0
    /// if there are none.
    pub(crate) positions: usize,
}

impl<N: Network> Core<N> {
    /// A network whose trained parameters must be those that the job lays out, in that order.
    pub(crate) fn new(
        network: N,
        parameters: Parameters,
        shape: Shape,
        layout: &ParameterLayout,
    ) -> Result<Self, TrainerError> {
        let ours = parameters.trainable().map(|(_, name, value)| (name, value.size()));
        let theirs = layout.tensors().iter().map(|tensor| {
            let shape = tensor.shape.iter().map(|size| *size as i64).collect();
            (tensor.name.as_str(), shape)
        });
        if !ours.eq(theirs) {
            return Err(crate::failed("the network's tensors are not those of the job's layout"));
        }
        let chosen = crate::compute::chosen().microbatch;
        let microbatch = chosen.unwrap_or(shape.microbatch as usize).max(1);
        Ok(Self { network, parameters, microbatch, shape })
    }

    /// As [`Network::cache`].
    pub(crate) fn cache(&self) -> Option<&Kept> {
        self.network.cache()
    }

    /// Runs `read` as a forward pass without gradients, and gives it the device for its tensors.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&N, &mut Tape<'_>, Device) -> Result<T, PrivateError>,
    ) -> Result<T, TrainerError> {
        let parameters = &self.parameters;
        let pass = || read(&self.network, &mut Tape::plain(parameters), parameters.device());
        no_grad(pass).map_err(crate::failed)
    }

    /// Applies `read` to each row separately, in order. Evaluation rounds require that a record's prediction does not
    /// depend on other records.
    pub(crate) fn each<T: Send>(
        &self,
        inputs: &Inputs,
        read: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<T, PrivateError> + Sync,
    ) -> Result<Vec<T>, TrainerError> {
        self.in_groups(inputs, 1, read)
    }

    /// Applies `read` to groups of `size` rows, in order. The last group may be smaller.
    pub(crate) fn in_groups<T: Send>(
        &self,
        inputs: &Inputs,
        size: usize,
        read: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<T, PrivateError> + Sync,
    ) -> Result<Vec<T>, TrainerError> {
        let (network, start) = (&self.network, || (self.parameters.shared(), Vec::new()));
        let parts = fold(0, inputs.len().div_ceil(size), start, |(parameters, out), group| {
            let (row, end) = (group * size, inputs.len().min((group + 1) * size));
            let tensors = inputs.tensors(row, end, end - row, parameters.device())?;
            let value = no_grad(|| read(network, &mut Tape::plain(parameters), &tensors))?;
            out.push((row, value));
            Ok::<_, PrivateError>(())
        });
        let parts = parts.map_err(crate::failed)?.into_iter();
        let mut all: Vec<_> = parts.flat_map(|(_, values)| values).collect();
        all.sort_by_key(|(row, _)| *row);
        Ok(all.into_iter().map(|(_, value)| value).collect())
    }

    /// Sum of the units' gradients, each clipped. `probe` generates distinct rows for the independence probe.
    pub(crate) fn clipped(
        &self,
        inputs: &Inputs,
        clip_norm: f64,
        probe: impl FnOnce() -> Result<Inputs, TrainerError>,
    ) -> Result<ClippedSum, TrainerError> {
        let clip_norm = ClipNorm::new(clip_norm)?;
        let rows = match inputs.units() {
            Some(_) => self.microbatch,
            None => self.private_microbatch(probe)?,
        };
        clipped_sum(&self.network, &self.parameters, inputs, clip_norm, rows).map_err(crate::failed)
    }

    /// Returns the sum of the unclipped gradients.
    pub(crate) fn plain(&self, inputs: &Inputs) -> Result<Vec<f64>, TrainerError> {
        let start = || (self.parameters.shared(), vec![0.0; self.parameters.dimension()]);
        let (network, size) = (&self.network, self.microbatch);
        let count = inputs.len().div_ceil(size);
        let parts = fold(self.parameters.dimension(), count, start, |(parameters, sum), number| {
            let rows = number * size..inputs.len().min((number + 1) * size);
            read_gradient(network, parameters, inputs, rows, |first, values| {
                add_row(values, 1.0, &mut sum[first..])
            })
        });
        let sum = total(parts.map_err(crate::failed)?.into_iter().map(|(_, sum)| sum).collect());
        match sum.iter().all(|v| v.is_finite()) && !inputs.any_bad() {
            true => Ok(sum),
            false => Err(TrainerError::NonFinite),
        }
    }

    /// Updates the parameters in place by one step along the mean gradient of `inputs`.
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
            let gradients = gradients().map_err(crate::failed)?;
            if sums.is_empty() {
                sums = gradients;
                continue;
            }
            let added = sums.iter_mut().zip(gradients).try_for_each(|(sum, part)| add(sum, part));
            added.map_err(crate::failed)?;
        }
        no_grad(|| self.parameters.add_scaled(&mut sums, factor)).map_err(crate::failed)
    }

    /// Returns the microbatch size for per-record clipping: at most the configured size, or 1 if this machine's kernels
    /// do not compute rows independently.
    ///
    /// # Errors
    /// As [`independence`].
    fn private_microbatch(
        &self,
        probe: impl FnOnce() -> Result<Inputs, TrainerError>,
    ) -> Result<usize, TrainerError> {
        static FOUND: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());
        let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
        let Chosen { device, products, .. } = crate::compute::chosen();
        let name = format!("{} {} {device:?} {products:?}", self.shape.name, self.microbatch);
        if let Some(microbatch) = found.get(&name) {
            return Ok(*microbatch);
        }
        // A tensor's tail beyond whole SIMD blocks is rounded differently, and the probe may miss that.
        let fits = |many: &usize| (many * self.shape.positions).is_multiple_of(VALUES as usize);
        let microbatch = match (2..=self.microbatch).rev().find(fits) {
            None => 1,
            Some(many) => {
                let rows = probe()?;
                let seen = || {
                    // Adapters start at zero, which would hide most dependence between rows.
                    let parameters = self.parameters.off_zero()?;
                    let rows = rows.tensors(0, rows.len(), rows.len(), parameters.device())?;
                    independence(&self.network, &parameters, &rows, many)
                };
                let seen = seen().map_err(crate::failed)?;
                if seen.of_company && seen.of_place { many } else { 1 }
            }
        };
        found.insert(name, microbatch);
        Ok(microbatch)
    }
}
