//! Custom networks, expressed as a graph of typed steps (tensor operations) over one record.
//!
//! A job carries no code; it can only select built-in steps. Trainers implement the computation.

mod base;
mod data;
mod identity;
mod limits;
mod lookups;
mod loss;
mod parts;
mod pretrained;
mod python;
mod shapes;
mod step;
mod target;
mod tensor_file;
mod uses;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cox::check_intervals;
use super::{Family, Memory, TrainedBy, check_bounded};
use crate::data::DataSpec;
use crate::family::layout::OutputLayer;
use crate::family::layout::{Initial, ParameterLayout};
use crate::serde_defaults::{is_default, is_number, number};
use crate::validation::{SpecError, require};

pub use base::{FrozenTensor, GraphBase};
pub use limits::RecordCost;
pub use loss::{ACCURACY, Loss, LossMetric, MAX_METRICS};
pub use python::PythonModule;
pub use step::*;
pub use target::Target;
pub use tensor_file::{TensorFile, TensorOrigin};

/// Default number of records per microbatch.
const MICROBATCH: u32 = 32;

/// Estimated bytes per activation element until gradients are computed. In six measured networks, the memory used per
/// element was 1.3 to 3.3 times the 4 bytes of an `f32`.
const BYTES_PER_ACTIVATION: u64 = 16;

/// A custom network, which `tributary.export` generates from a PyTorch module. Its steps define the computation for one
/// record. Every node needs libtorch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Graph {
    /// The network's inputs, which consume a record's feature values in order.
    pub inputs: Vec<GraphInput>,
    /// The computation for one record. Without `loss`, the last step produces the network's output, which must have the
    /// shape `[1, outputs]` or, if `target` is set, as many elements as the target.
    pub steps: Vec<Step>,
    /// The trainable tensors, in the order in which the released model file lists them.
    pub tensors: Vec<GraphTensor>,
    /// Pretrained weights, from a public file that every agency holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<GraphBase>,
    /// The module's own tensors, in a file that travels with the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tensor_file: Option<Box<TensorFile>>,
    /// For time-to-event jobs only: end points of the time intervals, in the unit of the durations. The output is the
    /// log hazard of each interval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub intervals: Vec<f64>,
    /// The target of a regression or autoencoder, used instead of a label. The loss is the mean squared error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// The network's own loss, used instead of a label, `target` or `intervals`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// Only in simulations: a module that runs in the researcher's Python process, in place of `steps`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub python: Option<Box<PythonModule>>,
    /// Records per microbatch. It bounds a node's memory use regardless of the batch size.
    #[serde(default = "number::<MICROBATCH>", skip_serializing_if = "is_number::<MICROBATCH>")]
    pub microbatch: u32,
}

/// One input of a network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphInput {
    /// The input's shape for one record, including the leading batch dimension of 1.
    pub shape: Vec<u32>,
    /// The type of the input's values; `number` by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: InputKind,
    /// For `kind = "index"`: the number of rows in the embedding table. The input's features must be of the kind
    /// `block`, with `min` 0 and `max` equal to `count - 1`. They are scaled to between 0 and 1, and the scaled value 1
    /// selects the last row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// With `model.loss`: the column that the input reads, which must be the feature at its position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// With `model.loss`: whether the input is a target, which only the loss and the metrics read. Targets come last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub target: bool,
}

/// The type of an input's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InputKind {
    /// Real numbers.
    #[default]
    Number,
    /// Token IDs of a text, which index an embedding table.
    Token,
    /// Embedding indices: a block of columns with values from 0 to `count - 1`, scaled to between 0 and 1.
    Index,
}

/// One tensor of a network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphTensor {
    /// The tensor's name in PyTorch's `state_dict`.
    pub name: String,
    /// The tensor's shape.
    pub shape: Vec<u32>,
    /// The tensor's initialisation.
    pub initial: GraphInitial,
    /// For a fine-tuned tensor, its name in the base model's file. Only the difference from those weights is trained
    /// and exchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// Aliases of the tensor, as with tied weights.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<String>,
}

/// A tensor's initialisation. Random values are derived from the job's seed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GraphInitial {
    /// Uniformly distributed between minus and plus this bound.
    Uniform(f64),
    /// Normally distributed around 0 with this standard deviation.
    Normal(f64),
    /// A constant.
    Fill(f64),
    /// The value of every element, in row-major order.
    Values(Vec<f64>),
}

impl Family for Graph {
    fn name(&self) -> &'static str {
        "graph"
    }

    fn validate(&self) -> Result<(), SpecError> {
        check_bounded("model.microbatch", self.microbatch, 256)?;
        self.check_size()?;
        if let Some(base) = &self.base {
            base.check()?;
            require(
                self.uses_base(),
                "model.base",
                "no tensor uses the base model: remove this setting",
            )?;
        }
        self.check_parts()?;
        self.check_tensor_file()?;
        if !self.intervals.is_empty() {
            check_intervals(&self.intervals)?;
            let problem =
                "cannot be combined with `intervals`, which applies to time-to-event targets";
            require(self.target.is_none(), "model.target", problem)?;
        }
        self.check_loss(&self.shapes()?)
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        if self.loss.is_some() { self.check_columns(data) } else { self.check_data(data) }
    }

    fn intervals(&self) -> &[f64] {
        &self.intervals
    }

    fn targets_are_features(&self) -> bool {
        self.target.is_some() || self.loss.is_some()
    }

    fn custom_network(&self) -> Option<&Graph> {
        Some(self)
    }

    fn parameters(&self, _: u64, _: u64) -> Option<u64> {
        let mut tensors = self.tensors.iter();
        tensors.try_fold(0u64, |total, tensor| total.checked_add(tensor.parameters()?))
    }

    /// Returns the layout of the declared tensors, which validation has already checked against the job's `[data]`
    /// section.
    fn layout(&self, _: usize, _: usize) -> ParameterLayout {
        let mut layout = ParameterLayout::empty();
        for tensor in &self.tensors {
            let shape = tensor.shape.iter().map(|size| *size as usize).collect();
            let initial = match tensor.initial {
                GraphInitial::Uniform(bound) => Initial::UniformWithin(bound),
                GraphInitial::Normal(deviation) => Initial::Normal(deviation),
                GraphInitial::Fill(value) => Initial::Constant(value),
                GraphInitial::Values(_) => Initial::Listed,
            };
            layout.push(tensor.name.clone(), shape, 1, initial);
            layout.list_last(tensor.listed_values());
        }
        layout
    }

    /// Returns the last step, if it is a linear layer whose tensors are trained from scratch and used nowhere else.
    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        let last_step = self.steps.split_last().filter(|_| self.loss.is_none());
        let (Step::Linear(last), earlier) = last_step? else { return None };
        let layout = self.layout(data.input_width(), data.output_width());
        let tensor = |name: &str| {
            let index = self.tensors.iter().position(|t| t.name == name && t.base.is_none())?;
            let is_shared = earlier.iter().any(|step| step.tensors().contains(&name));
            layout.tensors().get(index).filter(|_| !is_shared && self.intervals.is_empty())
        };
        Some(OutputLayer::from_tensors(tensor(&last.weight)?, tensor(last.bias.as_ref()?)?))
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Libtorch
    }

    fn memory(&self, _: &DataSpec) -> Memory {
        let [trainable_cost, frozen_cost] = self.record_costs();
        let activations = trainable_cost.activations.saturating_mul(self.microbatch.into());
        // The frozen part runs one record at a time without gradients. A microbatch holds each record's inputs and the
        // cached outputs of the frozen part.
        let cached_bytes = self.cached_bytes();
        let input_bytes = match &self.base {
            Some(_) => self.input_len().unwrap_or(u64::MAX).saturating_mul(4),
            None => 0,
        };
        let microbatch_input_bytes =
            cached_bytes.saturating_add(input_bytes).saturating_mul(self.microbatch.into());
        let frozen_part_bytes =
            frozen_cost.activations.saturating_mul(4).saturating_add(microbatch_input_bytes);
        Memory {
            microbatch: Some(
                activations.saturating_mul(BYTES_PER_ACTIVATION).saturating_add(frozen_part_bytes),
            ),
            // While the base model's file is being loaded, each tensor read from it is in memory twice.
            frozen: self.base_bytes().saturating_mul(2),
            cached_per_record: cached_bytes,
        }
    }

    fn describe(&self, _: usize) -> String {
        self.describe_network()
    }
}

impl GraphTensor {
    /// Returns the initial values if the job lists them, and otherwise nothing.
    #[must_use]
    pub fn listed_values(&self) -> &[f64] {
        match &self.initial {
            GraphInitial::Values(values) => values,
            _ => &[],
        }
    }

    /// Returns the number of elements; `None` on overflow.
    fn parameters(&self) -> Option<u64> {
        size(&self.shape)
    }
}

/// Returns the number of elements of a shape; `None` on overflow.
fn size(shape: &[u32]) -> Option<u64> {
    shape.iter().try_fold(1u64, |total, size| total.checked_mul(u64::from(*size)))
}

#[cfg(test)]
mod random_tests;
#[cfg(test)]
pub(crate) mod tests;
