//! Size limits for custom networks, and per-record memory and compute estimates, so that a job's resource use can be
//! checked before it runs.
//!
//! The estimates are independent of hardware. Overflow saturates at `u64::MAX`.

use std::collections::BTreeMap;

use super::Graph;
use super::shapes::element_count;
use super::step::{Argsort, Attention, Conv, Linear, Matmul, Pool, Recurrent, Step, Value};
use crate::validation::{ErrorCollector, SpecError, require};
use tributary_ledger::canonical_json;

/// Maximum size as canonical JSON, in bytes. ResNet-18 takes 8 KiB.
const MAX_BYTES: usize = 256 << 10;

/// Maximum number of inputs.
const MAX_INPUTS: usize = 256;

/// Maximum number of steps (operations in the network's graph).
const MAX_STEPS: usize = 4096;

/// Maximum number of trained and frozen weight tensors together.
const MAX_TENSORS: usize = 4096;

/// Maximum total number of elements in `constant` steps.
const MAX_CONSTANTS: usize = 65_536;

/// Approximate tensor operations per time step of a recurrent layer.
const OPERATIONS_PER_TIME_STEP: u64 = 16;

/// Approximate cost of one random number, in multiply-adds.
const MULTIPLY_ADDS_PER_RANDOM_NUMBER: u64 = 64;

/// The memory and compute cost of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordCost {
    /// Elements of all activations and of the intermediates kept for the gradient.
    pub activations: u64,
    /// Multiply-adds of the forward pass, plus the elements read by pooling windows and the comparisons of sorting.
    pub multiply_adds: u64,
    /// Sequential tensor operations. Each has a fixed overhead, regardless of the number of records.
    pub operations: u64,
}

impl Graph {
    /// Checks the network's size limits.
    pub(super) fn check_size(&self) -> Result<(), SpecError> {
        let constants = self.steps.iter().map(|step| match step {
            Step::Constant(constant) => constant.values.len(),
            _ => 0,
        });
        let constants: usize = constants.sum();
        let mut errors = ErrorCollector::default();
        for (field, what, count, max) in [
            ("model.inputs", "inputs", self.inputs.len(), MAX_INPUTS),
            ("model.steps", "steps", self.steps.len(), MAX_STEPS),
            ("model.steps", "numbers in \"constant\" steps", constants, MAX_CONSTANTS),
            ("model.tensors", "tensors", self.tensor_shapes().count(), MAX_TENSORS),
        ] {
            errors.require(
                count <= max,
                field,
                &format!("there are {count} {what}; the maximum is {max}"),
            );
        }
        errors.into_result()?;
        // The section of the tensor file only repeats names.
        let bytes = canonical_json(&Self { tensor_file: None, ..self.clone() })
            .map_or(usize::MAX, |text| text.len());
        let problem = format!(
            "the network takes {bytes} bytes as JSON; the maximum is {MAX_BYTES}: long names and constants usually \
             take the most space"
        );
        require(bytes <= MAX_BYTES, "model", problem)
    }

    /// Returns the per-record cost of the trained part, which runs in every round, and of the frozen part, whose
    /// outputs are computed once per record and cached across rounds.
    pub fn record_costs(&self) -> [RecordCost; 2] {
        let max =
            RecordCost { activations: u64::MAX, multiply_adds: u64::MAX, operations: u64::MAX };
        let Ok(shapes) = self.shapes() else { return [max; 2] };
        let tensors = self
            .tensor_shapes()
            .map(|(name, shape)| (name, shape.iter().copied().map(u64::from).collect()));
        let estimator = CostEstimator { shapes: &shapes, tensors: tensors.collect() };
        let zero = RecordCost { activations: 0, multiply_adds: 0, operations: 0 };
        let tables = self.lookup_tables(&shapes);
        let outputs = (0..).zip(&shapes).skip(self.inputs.len());
        let steps = self.steps.iter().zip(outputs).map(|(step, (value, output))| {
            if tables.contains_key(&value) {
                return zero;
            }
            estimator.step_cost(step, output).unwrap_or(max)
        });
        let inputs = shapes.iter().take(self.inputs.len()).map(|shape| RecordCost {
            activations: element_count(shape).unwrap_or(u64::MAX),
            ..zero
        });
        let add = |total: RecordCost, cost: RecordCost| RecordCost {
            activations: total.activations.saturating_add(cost.activations),
            multiply_adds: total.multiply_adds.saturating_add(cost.multiply_adds),
            operations: total.operations.saturating_add(cost.operations),
        };
        let costs = inputs.chain(steps).zip(self.frozen_values());
        costs.fold([zero; 2], |[trained, frozen], (cost, is_frozen)| {
            if is_frozen { [trained, add(frozen, cost)] } else { [add(trained, cost), frozen] }
        })
    }
}

/// Estimates step costs from validated value and tensor shapes.
struct CostEstimator<'a> {
    shapes: &'a [Vec<u64>],
    tensors: BTreeMap<&'a str, Vec<u64>>,
}

impl CostEstimator<'_> {
    /// Returns the cost of a step with the given output shape; `None` on overflow.
    fn step_cost(&self, step: &Step, output: &[u64]) -> Option<RecordCost> {
        let (size, mut operations) = (element_count(output)?, 1);
        let (saved_for_gradient, multiply_adds) = match step {
            Step::Linear(Linear { x, .. }) | Step::Matmul(Matmul { x, .. }) => {
                (0, size.checked_mul(*self.value(*x)?.last()?)?)
            }
            Step::Conv(Conv { x, weight, transposed, groups, .. }) => {
                // Each output element sums over one filter. In a transposed convolution, each input element is spread
                // over one filter.
                let weight = self.tensors.get(weight.as_str())?;
                let filter = element_count(weight.get(1..)?)?;
                let filter_applications =
                    if *transposed { element_count(self.value(*x)?)? } else { size };
                let multiply_adds = filter_applications.checked_mul(filter)?;
                // The gradient needs all unfolded windows (im2col) and, if `groups > 1`, a per-record weight gradient.
                // Each element of the windows and of that weight gradient adds 1/2 to `activations`.
                let windows = multiply_adds.checked_div(*weight.first()?)?;
                let windows = windows.checked_mul(u64::from(*groups))?;
                let weight_gradient = if *groups > 1 { element_count(weight)? } else { 0 };
                (windows.checked_add(weight_gradient)?.div_ceil(2), multiply_adds)
            }
            // `to` is the output size of adaptive pooling, and is empty for a fixed window.
            Step::Pool(Pool { size: window, to, .. }) if to.is_empty() => {
                let mut sides = window.iter().copied().map(u64::from);
                (0, sides.try_fold(size, |total, side| total.checked_mul(side))?)
            }
            Step::Pool(Pool { x, .. }) => {
                // Adaptive windows cover the input and overlap by at most two elements per dimension.
                let mut sides = self.value(*x)?.iter().zip(output).skip(2);
                let planes = element_count(output.get(..2)?)?;
                let read = sides.try_fold(planes, |total, (input, output)| {
                    total.checked_mul(input.checked_add(output.checked_mul(2)?)?)
                });
                (0, read?)
            }
            Step::Attention(Attention { q, k, .. }) => {
                let ([.., width], [.., keys, _]) = (self.value(*q)?, self.value(*k)?) else {
                    return None;
                };
                let value_width = output.last()?;
                let scores = size.checked_div(*value_width)?.checked_mul(*keys)?;
                (scores, scores.checked_mul(width.checked_add(*value_width)?)?)
            }
            Step::Recurrent(Recurrent { x, kind, input_weight, state_weight, .. }) => {
                let weight = |name: &String| element_count(self.tensors.get(name.as_str())?);
                let weights_per_time_step =
                    weight(input_weight)?.checked_add(weight(state_weight)?)?;
                let sequences = self.value(*x)?;
                let time_steps = element_count(sequences.get(..2)?)?;
                operations = sequences.get(1)?.checked_mul(OPERATIONS_PER_TIME_STEP)?;
                (size.checked_mul(kind.gates())?, time_steps.checked_mul(weights_per_time_step)?)
            }
            // The 64-bit positions take the space of two elements each, and the check of their range that of another two.
            Step::Gather(_) => (size.checked_mul(4)?, 0),
            Step::Argsort(Argsort { dim, .. }) => {
                let comparisons = output.get(*dim as usize)?.checked_ilog2()? + 1;
                (size.checked_mul(3)?, size.checked_mul(comparisons.into())?)
            }
            Step::Random(_) => (0, size.checked_mul(MULTIPLY_ADDS_PER_RANDOM_NUMBER)?),
            _ => (0, 0),
        };
        Some(RecordCost {
            activations: size.checked_add(saved_for_gradient)?,
            multiply_adds,
            operations,
        })
    }

    fn value(&self, value: Value) -> Option<&[u64]> {
        self.shapes.get(value as usize).map(|shape| &**shape)
    }
}
