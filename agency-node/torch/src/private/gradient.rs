//! Processes one microbatch: a forward pass, one backward pass, and the sum of the privacy units' gradients, weighted
//! by their clip factors.
//!
//! The caller divides the batch into microbatches.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use tch::{Device, Kind, Tensor, no_grad};

use super::by_tensor::{self, ParameterFactors};
use super::contribution::{UnitGradients, merge};
use super::ops::{GradientForm, gradient_forms};
use super::sums::Sums;
use super::tape::{Network, Tape};
use super::{ParameterId, Parameters, PerSampleError};

/// Maximum number of per-unit gradient coordinates in memory at once. It is exceeded if necessary to hold `MIN_UNITS`
/// units.
const MAX_HELD_VALUES: usize = 1 << 21;
/// Minimum number of units whose gradients are computed before they are added. More units mean fewer passes over the
/// sum.
pub(crate) const MIN_UNITS: usize = 4;

/// The per-unit gradients of one microbatch for every trainable parameter that was used.
pub(crate) struct Gradients {
    by_parameter: Parts,
    /// For each row of the microbatch, whether it only fills a gap. The costly kinds of gradient are not computed for those.
    pub(super) gaps: Vec<bool>,
    dimension: usize,
}

/// The per-unit gradients of each parameter, in the representation that suits the device and data type.
enum Parts {
    /// In main memory and in f32, for the loops of `kernels.rs`.
    Kernels(Vec<(ParameterId, Box<dyn UnitGradients>)>),
    /// On another device, or in f64.
    Tensors(Vec<ParameterFactors>),
}

/// Runs the forward pass and one backward pass over `rows` rows, and returns their per-row gradients.
pub(crate) fn gradients(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
    rows: usize,
) -> Result<Gradients, PerSampleError> {
    let mut by_parameter: BTreeMap<ParameterId, Vec<GradientForm>> = BTreeMap::new();
    for (parameter_id, form) in row_forms(network, parameters, inputs, rows)? {
        by_parameter.entry(parameter_id).or_default().push(form);
    }
    let uses_kernels = parameters.kind() == Kind::Float && parameters.device() == Device::Cpu;
    let by_parameter = if uses_kernels || by_parameter.is_empty() {
        let merged =
            |(id, forms)| -> Result<_, PerSampleError> { Ok((id, no_grad(|| merge(forms))?)) };
        Parts::Kernels(by_parameter.into_iter().map(merged).collect::<Result<_, _>>()?)
    } else {
        let part = |(id, forms)| -> Result<_, PerSampleError> {
            Ok(ParameterFactors { id, shape: parameters.value(id)?.size(), forms })
        };
        Parts::Tensors(by_parameter.into_iter().map(part).collect::<Result<_, _>>()?)
    };
    Ok(Gradients { by_parameter, gaps: vec![false; rows], dimension: parameters.dimension() })
}

/// Returns the per-row gradients in factored form, with one entry for each use of a parameter, in the order of the
/// forward pass.
pub(super) fn row_forms(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
    rows: usize,
) -> Result<Vec<(ParameterId, GradientForm)>, PerSampleError> {
    let mut tape = Tape::recording(parameters, rows as i64);
    let losses = network.losses(&mut tape, inputs)?;
    if losses.size() != [rows as i64] {
        let message = format!(
            "the losses have the shape {:?}, expected one for each of {rows} rows",
            losses.size()
        );
        return Err(PerSampleError::Network(message));
    }
    let tape_entries = tape.into_records();
    let outputs: Vec<&Tensor> = tape_entries.iter().map(|tape_entry| &tape_entry.output).collect();
    if outputs.is_empty() {
        return Err(PerSampleError::Network("the forward pass uses no trainable parameter".into()));
    }
    let gradients = backward(&losses, &outputs)?;
    let mut parameter_forms = Vec::new();
    for (tape_entry, gradient) in tape_entries.iter().zip(&gradients) {
        // An output that the loss does not depend on has no gradient.
        if !gradient.defined() {
            continue;
        }
        let (weight, bias) = no_grad(|| gradient_forms(tape_entry, gradient))?;
        parameter_forms.extend(tape_entry.weight.zip(weight));
        parameter_forms.extend(tape_entry.bias.zip(bias));
    }
    Ok(parameter_forms)
}

/// Returns the gradient of the sum of `losses` with respect to each of `inputs`, or an undefined tensor where there is none.
///
/// libtorch refuses a loss that has no gradient at all. A node would then fail exactly if its sample has a usable row, which
/// would reveal that row.
pub(super) fn backward<T: Borrow<Tensor>>(
    losses: &Tensor,
    inputs: &[T],
) -> Result<Vec<Tensor>, PerSampleError> {
    let loss = losses.f_sum(losses.kind())?;
    if !loss.requires_grad() {
        return Ok(inputs.iter().map(|_| Tensor::new()).collect());
    }
    crate::calling_thread::keep_backward_passes();
    Ok(Tensor::f_run_backward(&[loss], inputs, false, false)?)
}

impl Gradients {
    /// Adds each unit's gradient, times its weight, to the sums. `weigh` is called in order with each unit's index and
    /// an upper bound on its gradient's squared norm. That bound is non-finite if any value of that gradient is
    /// non-finite. If `weigh` returns `None`, the unit is skipped, as a gap must be.
    ///
    /// Gradients are materialised for a few units at a time and added while they are in the CPU cache. This takes as
    /// much memory as a few gradients of the whole network.
    pub(crate) fn add_to(
        &mut self,
        sums: &mut Sums,
        mut weigh: impl FnMut(usize, f64) -> Option<f64>,
    ) -> Result<(), PerSampleError> {
        // Allow for the rounding error of summing `dimension` squares in f64, with slack for 64 further roundings.
        let rounding_margin = 1.0 + (self.dimension + 64) as f64 * f64::EPSILON;
        let by_parameter = match &mut self.by_parameter {
            Parts::Kernels(parts) => parts,
            Parts::Tensors(parts) => {
                let weigh = |unit, squared: f64| weigh(unit, squared * rounding_margin);
                return no_grad(|| by_tensor::add_to(parts, &self.gaps, sums, weigh));
            }
        };
        let values_per_unit: usize =
            by_parameter.iter().map(|(_, part)| part.values_per_unit()).sum();
        let units_per_chunk = (MAX_HELD_VALUES / values_per_unit.max(1)).max(MIN_UNITS);
        for start in (0..self.gaps.len()).step_by(units_per_chunk) {
            let units = start..self.gaps.len().min(start + units_per_chunk);
            let mut squared = vec![0.0; units.len()];
            for (_, part) in by_parameter.iter_mut() {
                part.compute(units.clone(), &self.gaps[units.clone()], &mut squared)?;
            }
            let weights: Vec<Option<f64>> = units
                .zip(squared)
                .map(|(unit, squared)| weigh(unit, squared * rounding_margin))
                .collect();
            for (id, part) in by_parameter.iter_mut() {
                part.add(&weights, sums.slice_mut(*id));
            }
        }
        Ok(())
    }
}
