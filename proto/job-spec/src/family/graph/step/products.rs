//! Operations (steps) of a custom network: linear layers, normalisation, embeddings, attention, recurrent layers and
//! matrix products.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;
use crate::serde_defaults::{is_default, is_number, number};

/// A linear layer: `x W^T + b` over the last dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Linear {
    /// The input value, of shape `[.., in]`.
    pub x: Value,
    /// Name of the weight tensor, of shape `[out, in]`.
    pub weight: String,
    /// Name of the bias tensor, of shape `[out]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bias: Option<String>,
}

/// A normalisation within one record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Norm {
    /// The input value. For kind `group`, its shape is `[n, channels, ..]`.
    pub x: Value,
    /// The type of normalisation.
    pub kind: NormOver,
    /// For group normalisation only: the number of channel groups. One group per channel is instance normalisation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<u32>,
    /// For layer and RMS normalisation: the number of trailing dimensions to normalise; 1 by default.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub dims: u32,
    /// Added to the variance.
    pub eps: f64,
    /// Name of the scale tensor, whose shape is `[channels]` for group normalisation, and otherwise that of the
    /// normalised dimensions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<String>,
    /// Name of the shift tensor, which has the same shape as the scale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bias: Option<String>,
}

/// The type of a normalisation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NormOver {
    /// Group normalisation, over each group of channels and all their positions.
    Group,
    /// Layer normalisation, over the trailing dimensions.
    Layer,
    /// RMS normalisation, over the trailing dimensions.
    Rms,
}

/// An embedding lookup.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Embedding {
    /// The indices: a network input of the kind `token` or `index`, which may have been reshaped, sliced or
    /// concatenated.
    pub x: Value,
    /// Name of the embedding table, of shape `[rows, width]`.
    pub weight: String,
}

/// Scaled dot-product attention.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Attention {
    /// The queries, of shape `[.., queries, width]`.
    pub q: Value,
    /// The keys, of shape `[.., keys, width]`.
    pub k: Value,
    /// The values, of shape `[.., keys, value_width]`.
    pub v: Value,
    /// A mask, broadcast to `[.., queries, keys]`: 1 where a query may attend, 0 elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mask: Option<Value>,
    /// Whether the mask is added to the attention scores, instead of being read as 1 (attend) or 0 (ignore).
    #[serde(default, skip_serializing_if = "is_default")]
    pub adds_mask: bool,
    /// Whether a causal mask prevents each query from attending to later keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub causal: bool,
    /// The factor by which the attention scores are multiplied; `1 / sqrt(width)` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<f64>,
}

/// A unidirectional recurrent layer with a zero initial state. The output is the hidden state at every time step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Recurrent {
    /// The input value, of shape `[n, time_steps, in]`. The output is `[n, time_steps, width]`.
    pub x: Value,
    /// The cell type.
    pub kind: Cell,
    /// Name of the input-to-hidden weight, of shape `[gates * width, in]`, with gates in PyTorch's order.
    pub input_weight: String,
    /// Name of the hidden-to-hidden weight, of shape `[gates * width, width]`.
    pub state_weight: String,
    /// Name of the input-to-hidden bias, of shape `[gates * width]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_bias: Option<String>,
    /// Name of the hidden-to-hidden bias, of shape `[gates * width]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bias: Option<String>,
    /// Whether the sequence is processed in reverse.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backwards: bool,
    /// For an LSTM: whether the output is the cell state instead of the hidden state.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cell_state: bool,
}

/// Cells of recurrent layers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cell {
    /// An LSTM cell, with four gates.
    Lstm,
    /// A GRU cell, with three gates.
    Gru,
    /// A plain RNN cell with tanh.
    Rnn,
}

/// A matrix product over the last two dimensions. Leading dimensions are broadcast.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Matmul {
    /// The left operand, of shape `[.., n, k]`.
    pub x: Value,
    /// The right operand, of shape `[.., k, m]`.
    pub y: Value,
}
