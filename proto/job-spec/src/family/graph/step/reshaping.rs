//! Operations (steps) of a custom network that reshape or reduce values, or introduce constants and parameters.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;
use crate::serde_defaults::{is_default, is_number, number};

/// Reshapes a value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reshape {
    /// The input value.
    pub x: Value,
    /// The full output shape; -1 is not allowed.
    pub to: Vec<u32>,
}

/// Concatenates values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cat {
    /// The input values.
    pub x: Vec<Value>,
    /// The dimension along which to concatenate.
    pub dim: u32,
}

/// Reorders dimensions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Permute {
    /// The input value.
    pub x: Value,
    /// The input dimension for each output dimension.
    pub to: Vec<u32>,
}

/// A part of a value along one dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Slice {
    /// The input value.
    pub x: Value,
    /// The dimension.
    pub dim: u32,
    /// Start index, inclusive.
    pub from: u32,
    /// End index, exclusive.
    pub to: u32,
    /// The stride.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub step: u32,
}

/// Reduces dimensions, keeping them with size 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reduce {
    /// The input value.
    pub x: Value,
    /// The reduction.
    pub f: Reduction,
    /// The dimensions to reduce.
    pub dims: Vec<u32>,
}

/// A reduction function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "self-explanatory")]
pub enum Reduction {
    Mean,
    Sum,
    Max,
    Min,
    /// The population variance, without Bessel's correction.
    Variance,
}

/// Softmax along one dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Softmax {
    /// The input value.
    pub x: Value,
    /// The dimension.
    pub dim: u32,
    /// Whether to compute the log-softmax.
    #[serde(default, skip_serializing_if = "is_default")]
    pub log: bool,
}

/// A constant tensor, such as positions, a mask or frequencies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Constant {
    /// The constant's shape.
    pub shape: Vec<u32>,
    /// The elements in row-major order, or a single number that is used for every element.
    pub values: Vec<f64>,
}

/// Repeats dimensions of size 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expand {
    /// The input value.
    pub x: Value,
    /// The full output shape.
    pub to: Vec<u32>,
}

/// Outputs a weight tensor unchanged, so that later steps can use it as an operand.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Parameter {
    /// The tensor's name.
    pub weight: String,
}

/// Selects elements along one dimension, as `torch.gather` does. An index that is not a position in that dimension
/// gives NaN, so the record is skipped.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Gather {
    /// The input value.
    pub x: Value,
    /// The dimension.
    pub dim: u32,
    /// The positions, in the shape of the output. It equals the shape of `x` in all other dimensions.
    pub index: Value,
}

/// The positions that sort a value along one dimension, ascending. Equal elements keep their order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Argsort {
    /// The input value.
    pub x: Value,
    /// The dimension.
    pub dim: u32,
}
