//! Steps that change a shape, take numbers together, or bring some along.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;
use crate::serde_defaults::{is_default, is_number, number};

/// The same numbers in another shape.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reshape {
    /// The value.
    pub x: Value,
    /// The whole shape; no -1.
    pub to: Vec<u32>,
}

/// Values one behind another.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cat {
    /// The values.
    pub x: Vec<Value>,
    /// Along which dimension.
    pub dim: u32,
}

/// Dimensions in another order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Permute {
    /// The value.
    pub x: Value,
    /// The old number of each new dimension.
    pub to: Vec<u32>,
}

/// A part of a value along one dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Slice {
    /// The value.
    pub x: Value,
    /// The dimension.
    pub dim: u32,
    /// The first that is kept.
    pub from: u32,
    /// The first after the last.
    pub to: u32,
    /// Every so many.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub step: u32,
}

/// Dimensions taken together. They stay with size 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reduce {
    /// The value.
    pub x: Value,
    /// How.
    pub f: Reduction,
    /// Which.
    pub dims: Vec<u32>,
}

/// What becomes of dimensions that are taken together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "they say it")]
pub enum Reduction {
    Mean,
    Sum,
    Max,
    Min,
    /// Without Bessel's correction.
    Variance,
}

/// Softmax along one dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Softmax {
    /// The value.
    pub x: Value,
    /// The dimension.
    pub dim: u32,
    /// Whether its logarithm is taken.
    #[serde(default, skip_serializing_if = "is_default")]
    pub log: bool,
}

/// Numbers that stand in the job: positions, masks, frequencies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Constant {
    /// Their shape.
    pub shape: Vec<u32>,
    /// The numbers, row by row; one alone stands for all.
    pub values: Vec<f64>,
}

/// Dimensions of size 1 repeated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expand {
    /// The value.
    pub x: Value,
    /// The whole shape.
    pub to: Vec<u32>,
}

/// A tensor of the model as a value, in its own shape.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Parameter {
    /// Its name.
    pub weight: String,
}
