//! Steps with weights over the last dimensions, and attention.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;
use crate::serde_defaults::{is_default, is_number, number};

/// `x W^T + b` over the last dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Linear {
    /// `[.., in]`.
    pub x: Value,
    /// Name of a tensor `[out, in]`.
    pub weight: String,
    /// Name of a tensor `[out]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bias: Option<String>,
}

/// A normalisation within one record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Norm {
    /// The value; `[n, channels, ..]` for `group`.
    pub x: Value,
    /// Over what.
    pub kind: NormOver,
    /// Groups of channels, of `group` alone; as many as channels make it an instance norm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<u32>,
    /// How many of the last dimensions, of `layer` and `rms`; 1 if left out.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub dims: u32,
    /// Added to the variance.
    pub eps: f64,
    /// Scale: `[channels]`, or the shape of the last dimensions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<String>,
    /// Shift, of the same shape.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bias: Option<String>,
}

/// What a normalisation takes its moments over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NormOver {
    /// Each group of channels with all their positions.
    Group,
    /// The last dimensions.
    Layer,
    /// The same by the root mean square alone.
    Rms,
}

/// Rows of a table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Embedding {
    /// Numbers of rows: an input of the kind `token` or `index`, reshaped, sliced or joined.
    pub x: Value,
    /// `[rows, width]`.
    pub weight: String,
}

/// Scaled dot-product attention.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Attention {
    /// `[.., queries, width]`.
    pub q: Value,
    /// `[.., keys, width]`.
    pub k: Value,
    /// `[.., keys, values]`.
    pub v: Value,
    /// `[.., queries, keys]`, shapes made to fit: 1 where a query may look, 0 where not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mask: Option<Value>,
    /// Whether the mask is added to the scores instead.
    #[serde(default, skip_serializing_if = "is_default")]
    pub adds_mask: bool,
    /// Whether a query sees no later key.
    #[serde(default, skip_serializing_if = "is_default")]
    pub causal: bool,
    /// Of the scores; one over the root of the width if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<f64>,
}

/// A recurrent layer in one direction, which begins with zeros. Gives its state at every time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Recurrent {
    /// `[n, times, in]`; the result is `[n, times, width]`.
    pub x: Value,
    /// Its cell.
    pub kind: Cell,
    /// `[gates * width, in]`, gates in PyTorch's order.
    pub input_weight: String,
    /// `[gates * width, width]`.
    pub state_weight: String,
    /// `[gates * width]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_bias: Option<String>,
    /// `[gates * width]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bias: Option<String>,
    /// Whether it begins at the last time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backwards: bool,
}

/// Cells of recurrent layers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cell {
    /// Four gates.
    Lstm,
    /// Three gates.
    Gru,
    /// One, with tanh.
    Rnn,
}

/// A product of matrices in the last two dimensions; those before are made to fit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Matmul {
    /// `[.., n, k]`.
    pub x: Value,
    /// `[.., k, m]`.
    pub y: Value,
}
