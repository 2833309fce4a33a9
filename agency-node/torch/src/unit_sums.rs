//! A network with its parameters, and sums of gradients over batches of any kind of input.
//!
//! Two ways to a clipped sum, chosen by what a unit is:
//!
//! * **Units are rows**: one backward pass for all units of a microbatch, which has one fixed shape
//!   ([`crate::private`]). A row's bits must not depend on the other rows of its microbatch nor on its
//!   place among them. libtorch promises neither, so this machine is tried once for every network
//!   ([`independence`]); where it does not hold, rows are computed one by one, which makes it true.
//! * **Units are persons**: each person's gradient by itself, in microbatches of that person's rows
//!   alone, so that no other person is ever in the same tensor. It is one ordinary backward pass and
//!   costs what training without privacy costs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use tch::{Device, Tensor, no_grad};
use tributary_job::ParameterLayout;
use tributary_training::clipping::{ClipNorm, Weighting};
use tributary_training::{ClippedSum, TrainerError};

use crate::compute::Chosen;
use crate::inputs::Inputs;
use crate::private::gradient::gradients;
use crate::private::kernels::{add_row, squared_norm};
use crate::private::nn::VALUES;
use crate::private::sums::Sums;
use crate::private::units::Grouping;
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

/// How a network is computed.
#[derive(Debug)]
pub struct Shape {
    /// Names the network in what was tried.
    pub(crate) name: String,
    /// Rows computed at a time, as the job has it.
    pub(crate) microbatch: u32,
    /// Values of a row by which the sizes of all tensors can be divided that go through functions like the
    /// exponential; 0 if none does.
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
            let message = "the network's tensors are not those of the job's layout".into();
            return Err(TrainerError::Backend { trainer: crate::NAME, message });
        }
        let chosen = crate::compute::chosen().microbatch;
        let microbatch = chosen.unwrap_or(shape.microbatch as usize).max(1);
        Ok(Self { network, parameters, microbatch, shape })
    }

    /// A pass without gradients over whatever `read` takes; it is told where tensors must lie.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&N, &mut Tape<'_>, Device) -> Result<T, PrivateError>,
    ) -> Result<T, TrainerError> {
        let parameters = &self.parameters;
        let pass = || read(&self.network, &mut Tape::plain(parameters), parameters.device());
        no_grad(pass).map_err(crate::failed)
    }

    /// What `read` makes of each row by itself, in order. An evaluation counts what is said about a record, and
    /// that must not depend on which others are asked about.
    pub(crate) fn each<T: Send>(
        &self,
        inputs: &Inputs,
        read: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<T, PrivateError> + Sync,
    ) -> Result<Vec<T>, TrainerError> {
        self.in_groups(inputs, 1, read)
    }

    /// What `read` makes of so many rows at a time, in order; the last group may have fewer.
    pub(crate) fn in_groups<T: Send>(
        &self,
        inputs: &Inputs,
        size: usize,
        read: impl Fn(&N, &mut Tape<'_>, &[Tensor]) -> Result<T, PrivateError> + Sync,
    ) -> Result<Vec<T>, TrainerError> {
        let start = || (self.worker(), Vec::new());
        let parts = fold(0, inputs.len().div_ceil(size), start, |(worker, out), group| {
            let Worker { network, parameters } = worker;
            let (row, end) = (group * size, inputs.len().min((group + 1) * size));
            let tensors = inputs.tensors(row, end, end - row, parameters.device())?;
            let value = no_grad(|| read(*network, &mut Tape::plain(parameters), &tensors))?;
            out.push((row, value));
            Ok::<_, PrivateError>(())
        });
        let parts = parts.map_err(crate::failed)?.into_iter();
        let mut all: Vec<_> = parts.flat_map(|(_, values)| values).collect();
        all.sort_by_key(|(row, _)| *row);
        Ok(all.into_iter().map(|(_, value)| value).collect())
    }

    /// Sum of the units' gradients, each clipped. `probe` makes rows that are unlike each other.
    pub(crate) fn clipped(
        &self,
        inputs: &Inputs,
        clip_norm: f64,
        probe: impl FnOnce() -> Result<Inputs, TrainerError>,
    ) -> Result<ClippedSum, TrainerError> {
        let weighting = Weighting::Clip(ClipNorm::new(clip_norm)?);
        let sum = match inputs.units() {
            Some(_) => self.by_person(inputs, weighting),
            None => {
                let rows = self.private_microbatch(probe)?;
                self.by_row(inputs, weighting, rows)
            }
        };
        sum.map_err(crate::failed)
    }

    /// Without clipping.
    pub(crate) fn plain(&self, inputs: &Inputs) -> Result<Vec<f64>, TrainerError> {
        let start = || (self.worker(), vec![0.0; self.parameters.dimension()]);
        let size = self.microbatch;
        let count = inputs.len().div_ceil(size);
        let parts = fold(self.parameters.dimension(), count, start, |(worker, sum), number| {
            let rows = number * size..inputs.len().min((number + 1) * size);
            worker.read_gradient(inputs, rows, |first, values| {
                add_row(values, 1.0, &mut sum[first..])
            })
        });
        let sum = total(parts.map_err(crate::failed)?.into_iter().map(|(_, sum)| sum).collect());
        match sum.iter().all(|v| v.is_finite()) && !inputs.any_bad() {
            true => Ok(sum),
            false => Err(TrainerError::NonFinite),
        }
    }

    /// A step along the mean gradient of some rows, where the parameters lie.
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
            added.map_err(|error| crate::failed(error.into()))?;
        }
        no_grad(|| self.parameters.add_scaled(&mut sums, factor)).map_err(crate::failed)
    }

    fn worker(&self) -> Worker<'_, N> {
        Worker { network: &self.network, parameters: self.parameters.shared() }
    }

    /// Rows computed at a time where each is a unit: at most what was chosen, or one where this machine's kernels
    /// would let rows see each other.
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
        // The last values of a tensor would be rounded otherwise, and only some show it.
        let fits = |many: &usize| (many * self.shape.positions).is_multiple_of(VALUES as usize);
        let microbatch = match (2..=self.microbatch).rev().find(fits) {
            None => 1,
            Some(many) => {
                let rows = probe()?;
                let seen = || {
                    // With the parameters that a job begins with, where adapters are zero, little would be
                    // seen.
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

    /// Each row is a unit. Every microbatch has the same shape, filled up with rows that count nothing,
    /// so that no kernel sees how many were drawn.
    fn by_row(
        &self,
        inputs: &Inputs,
        weighting: Weighting,
        rows: usize,
    ) -> Result<ClippedSum, PrivateError> {
        let start = || (self.worker(), Sums::zeros(&self.parameters), 0, 0);
        let (dimension, count) = (self.parameters.dimension(), inputs.len().div_ceil(rows));
        let parts = fold(dimension, count, start, |(worker, sums, non_finite, within), number| {
            let start = number * rows;
            let real = rows.min(inputs.len() - start);
            let Worker { network, parameters } = worker;
            let tensors = inputs.tensors(start, start + real, rows, parameters.device())?;
            let grouping = Grouping::single_rows(rows);
            let mut gradients = gradients(*network, parameters, &tensors, rows, &grouping)?;
            gradients.add_to(sums, |row, squared| {
                // What fills up is no record, whatever it loses. Where parameters are not finite, nothing times
                // them still is not, and that must not be added either.
                if row >= real {
                    return None;
                }
                let bad = inputs.is_bad(start + row);
                let weight = if bad { None } else { weighting.factor(squared) };
                *non_finite += usize::from(weight.is_none());
                *within += usize::from(weight == Some(1.0));
                weight
            })
        })?;
        let part = |(_, sums, non_finite, within): (_, Sums, _, _)| ClippedSum {
            sum: sums.into_flat(),
            non_finite,
            within,
        };
        Ok(together(parts.into_iter().map(part).collect()))
    }

    /// Each unit is a person, whose gradient is computed apart from everybody else's and summed in f64.
    ///
    /// The sum over units has one term a unit, each rounded once from a gradient that depends on that
    /// unit alone, so `tributary_training::float_error` bounds it.
    fn by_person(&self, inputs: &Inputs, weighting: Weighting) -> Result<ClippedSum, PrivateError> {
        let dimension = self.parameters.dimension();
        // What summing so many squares in f64 may lose.
        let rounding = 1.0 + (dimension + 64) as f64 * f64::EPSILON;
        let mut end = 0;
        let person = |length: &usize| {
            end += length;
            end - length..end
        };
        let persons: Vec<_> = inputs.units().unwrap_or_default().iter().map(person).collect();
        let microbatch = self.microbatch;
        let start = || (self.worker(), ClippedSum::zeros(dimension), vec![0.0f32; dimension]);
        let parts = fold(dimension, persons.len(), start, |(worker, out, own), number| {
            let rows = persons[number].clone();
            let factor = match rows.clone().any(|row| inputs.is_bad(row)) {
                true => None,
                false => {
                    own.fill(0.0);
                    for first in rows.clone().step_by(microbatch) {
                        let rows = first..rows.end.min(first + microbatch);
                        worker.read_gradient(inputs, rows, |first, values| {
                            own[first..].iter_mut().zip(values).for_each(|(sum, v)| *sum += v);
                        })?;
                    }
                    weighting.factor(squared_norm(own) * rounding)
                }
            };
            match factor {
                Some(factor) => add_row(own, factor, &mut out.sum),
                None => out.non_finite += 1,
            }
            out.within += usize::from(factor == Some(1.0));
            Ok::<_, PrivateError>(())
        })?;
        Ok(together(parts.into_iter().map(|(_, sum, _)| sum).collect()))
    }
}

/// What one thread works with.
struct Worker<'a, N> {
    network: &'a N,
    parameters: Parameters,
}

impl<N: Network> Worker<'_, N> {
    /// Calls `with` with every parameter's part of the gradient of some rows, and where it begins in the
    /// flat vector.
    fn read_gradient(
        &self,
        inputs: &Inputs,
        rows: Range<usize>,
        mut with: impl FnMut(usize, &[f32]),
    ) -> Result<(), PrivateError> {
        let device = self.parameters.device();
        let tensors = inputs.tensors(rows.start, rows.end, rows.len(), device)?;
        let (mut first, mut values) = (0, Vec::new());
        for gradient in plain_gradient(self.network, &self.parameters, &tensors)? {
            let length = gradient.numel();
            values.resize(length, 0.0);
            gradient.f_copy_data(&mut values, length)?;
            with(first, &values);
            first += length;
        }
        Ok(())
    }
}

/// The sums of several threads as one.
fn together(parts: Vec<ClippedSum>) -> ClippedSum {
    let non_finite = parts.iter().map(|part| part.non_finite).sum();
    let within = parts.iter().map(|part| part.within).sum();
    ClippedSum { sum: total(parts.into_iter().map(|part| part.sum).collect()), non_finite, within }
}
