//! Element-wise steps.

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
    /// Its parameters, in PyTorch's order: the slope of `leaky_relu` (0.01), alpha of `elu` (1), the bounds of `clamp`,
    /// the exponent of `pow`. Infinity is left out: `clamp` with one number is a lower bound.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<f64>,
}

/// Functions of one number.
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
    /// 1 for 0, and 0 for all else.
    Not,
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
    /// `x` where it is positive, `x y` elsewhere.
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
    /// Minus infinity, which JSON has no number for.
    Word(Lowest),
}

/// Minus infinity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "self-explanatory")]
pub enum Lowest {
    Lowest,
}
