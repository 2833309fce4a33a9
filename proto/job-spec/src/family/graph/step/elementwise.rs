//! Element-wise operations (steps) of a custom network. Each operand is the index of a network input or of an earlier
//! step's output.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Value;

/// An element-wise function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Map {
    /// The input value.
    pub x: Value,
    /// The function.
    pub f: Function,
    /// The function's parameters, in PyTorch's order: the slope of `leaky_relu` (default 0.01), alpha of `elu` (default
    /// 1), the bounds of `clamp`, or the exponent of `pow`. For `clamp`, a single number is a lower bound with no upper
    /// bound.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<f64>,
}

/// A unary function, named as in PyTorch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "PyTorch's names")]
pub enum Function {
    Relu,
    Gelu,
    /// GELU by its approximation with tanh.
    GeluTanh,
    Sigmoid,
    Tanh,
    Silu,
    Selu,
    Elu,
    LeakyRelu,
    Hardswish,
    Hardsigmoid,
    Hardtanh,
    Softplus,
    Mish,
    Neg,
    Abs,
    Exp,
    Log,
    Sqrt,
    Rsqrt,
    Reciprocal,
    Sin,
    Cos,
    Clamp,
    Pow,
    /// Logical negation: 1 for an input of 0, and 0 otherwise.
    Not,
    /// 1 for a missing element (NaN), and 0 otherwise.
    Isnan,
    /// Rounds down.
    Floor,
    /// The same value, through which no gradient flows.
    Detach,
}

/// An element-wise operation on two values, or a value and a scalar, with PyTorch's broadcasting.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Combine {
    /// The left operand.
    pub x: Value,
    /// The operator.
    pub f: Operator,
    /// The right operand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub y: Option<Value>,
    /// The right operand, if it is a constant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
}

/// A binary operator. Comparisons give 0 or 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "PyTorch's names")]
pub enum Operator {
    Add,
    Sub,
    Mul,
    Div,
    Maximum,
    Minimum,
    Lt,
    Le,
    Gt,
    Ge,
    Eq,
    Ne,
    /// PReLU: `x` where `x` is positive, and `x * y` elsewhere.
    Prelu,
}

impl Operator {
    /// Whether the operator is a comparison.
    pub(in crate::family::graph) fn compares(self) -> bool {
        matches!(self, Self::Lt | Self::Le | Self::Gt | Self::Ge | Self::Eq | Self::Ne)
    }
}

/// Dropout during training. The remaining elements are scaled up to compensate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Dropout {
    /// The input value.
    pub x: Value,
    /// The dropout probability.
    pub share: f64,
}

/// Random numbers, uniform in `[0, 1)`, in training and in evaluation. They are derived from the record and, in
/// training, the model's parameters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Random {
    /// The output shape.
    pub shape: Vec<u32>,
}

/// A masked fill: replaces the elements of `x` where the mask is not 0.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fill {
    /// The input value.
    pub x: Value,
    /// The mask, which is broadcast.
    pub mask: Value,
    /// The scalar to fill with; `"lowest"` means minus infinity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<Filling>,
    /// Alternatively, a value to fill from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub y: Option<Value>,
}

/// The scalar that replaces masked elements.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Filling {
    /// A finite number.
    Number(f64),
    /// The string `"lowest"`, which means minus infinity, since JSON has no such number.
    Word(Lowest),
}

/// Minus infinity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "self-explanatory")]
pub enum Lowest {
    Lowest,
}
