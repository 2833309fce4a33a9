//! Steps over the positions of signals, images and volumes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;
use crate::serde_defaults::{is_default, is_number, number};

/// A convolution over one, two or three dimensions, as many as the weight has beyond two.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Conv {
    /// `[n, channels, ..]`.
    pub x: Value,
    /// `[out, channels / groups, ..]`; transposed `[channels, out / groups, ..]`.
    pub weight: String,
    /// `[out]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bias: Option<String>,
    /// One number for each dimension, all 1 if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stride: Vec<u32>,
    /// Zeros on each side; none if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub padding: Vec<u32>,
    /// All 1 if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dilation: Vec<u32>,
    /// Groups of channels that do not see each other.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub groups: u32,
    /// Whether it is the transposed one, which makes images larger.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transposed: bool,
    /// What a transposed one adds to the size at one side; none if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output_padding: Vec<u32>,
}

/// The largest or mean value of each window over the last one, two or three dimensions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pool {
    /// `[n, channels, ..]`.
    pub x: Value,
    /// `max` or `mean`.
    pub f: Pooling,
    /// The windows' size, one number for each dimension.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub size: Vec<u32>,
    /// The size if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stride: Vec<u32>,
    /// None if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub padding: Vec<u32>,
    /// Whether windows may begin inside and end outside.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ceil: bool,
    /// Whether a mean leaves padding out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_padding: bool,
    /// The size of the result, in place of all others: PyTorch's adaptive pooling.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<u32>,
}

/// What is kept of a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "they say it")]
pub enum Pooling {
    Max,
    Mean,
}

/// Another resolution of the last one, two or three dimensions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Resize {
    /// `[n, channels, ..]`.
    pub x: Value,
    /// The size of the result.
    pub to: Vec<u32>,
    /// `nearest`, `linear`, or `cubic` over two dimensions.
    pub f: Interpolation,
    /// Whether corners stay where they are, but for `nearest`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub align_corners: bool,
}

/// How points between points are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "they say it")]
pub enum Interpolation {
    Nearest,
    Linear,
    Cubic,
}

/// A number around a value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pad {
    /// The value.
    pub x: Value,
    /// Before and after each of the last dimensions, the last one first, as PyTorch has it.
    pub by: Vec<u32>,
    /// The number; 0 if left out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub number: f64,
}
