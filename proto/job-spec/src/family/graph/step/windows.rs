//! Spatial operations (steps) of a custom network: convolution, pooling, resizing and padding.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;
use crate::serde_defaults::{is_default, is_number, number};

/// A 1D, 2D or 3D convolution. The number of spatial dimensions is the weight's rank minus two.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Conv {
    /// The input value, of shape `[n, channels, ..]`.
    pub x: Value,
    /// Name of the weight tensor, of shape `[out, channels / groups, ..]`, or `[channels, out / groups, ..]` if
    /// transposed.
    pub weight: String,
    /// Name of the bias tensor, of shape `[out]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bias: Option<String>,
    /// The stride per dimension; 1 by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stride: Vec<u32>,
    /// Zero padding on each side; none by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub padding: Vec<u32>,
    /// The dilation per dimension; 1 by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dilation: Vec<u32>,
    /// Number of independent channel groups.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub groups: u32,
    /// Whether the convolution is transposed (upsampling).
    #[serde(default, skip_serializing_if = "is_default")]
    pub transposed: bool,
    /// Size added to one side of a transposed convolution's output; none by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output_padding: Vec<u32>,
}

/// Max or mean pooling over the last one, two or three dimensions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pool {
    /// The input value, of shape `[n, channels, ..]`.
    pub x: Value,
    /// `max` or `mean`.
    pub f: Pooling,
    /// The window size, one number per pooled dimension.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub size: Vec<u32>,
    /// The stride per dimension; the window size by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stride: Vec<u32>,
    /// Padding on each side; none by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub padding: Vec<u32>,
    /// Whether the last window may extend past the input (PyTorch's `ceil_mode`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub ceil: bool,
    /// Whether mean pooling excludes padding elements from the mean.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_padding: bool,
    /// The output size for adaptive pooling, one number per pooled dimension. It cannot be combined with `size`,
    /// `stride`, `padding`, `ceil` or `without_padding`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<u32>,
}

/// A pooling function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "self-explanatory")]
pub enum Pooling {
    Max,
    Mean,
}

/// Resizes the last one, two or three dimensions by interpolation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Resize {
    /// The input value, of shape `[n, channels, ..]`.
    pub x: Value,
    /// The size of the result.
    pub to: Vec<u32>,
    /// The interpolation method: `nearest`, `linear` or `cubic`. `cubic` requires exactly two resized dimensions.
    pub f: Interpolation,
    /// Whether the corner pixels of input and output are aligned. Not allowed with `nearest`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub align_corners: bool,
}

/// An interpolation method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "self-explanatory")]
pub enum Interpolation {
    Nearest,
    Linear,
    Cubic,
}

/// Pads a value with a constant.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pad {
    /// The input value.
    pub x: Value,
    /// Two numbers per padded dimension: how many elements to add at its start and at its end. The list starts with the
    /// last dimension and proceeds backwards, as in PyTorch.
    pub by: Vec<u32>,
    /// The padding value; 0 by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub number: f64,
}
