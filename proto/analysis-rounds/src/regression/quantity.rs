//! A number that a model computes from one column, and its label.

use serde::{Deserialize, Serialize};

/// A number that is computed from one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quantity {
    /// The column's name.
    pub column: String,
    /// The operations that are applied to the cell, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<Transformation>,
}

/// One step of a transformation. Comparisons give 1 or 0.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Transformation {
    /// Adds a constant.
    Add(f64),
    /// Multiplies by a constant.
    Multiply(f64),
    /// Divides by a constant.
    Divide(f64),
    /// Raises to a constant power.
    Power(f64),
    /// The natural logarithm.
    Log,
    /// The logarithm to base 2.
    Log2,
    /// The logarithm to base 10.
    Log10,
    /// The square root.
    Sqrt,
    /// Whether the number is below a constant.
    Below(f64),
    /// Whether the number is at most a constant.
    AtMost(f64),
    /// Whether the number is above a constant.
    Above(f64),
    /// Whether the number is at least a constant.
    AtLeast(f64),
    /// Whether the number equals a constant.
    Equals(f64),
    /// Whether the number differs from a constant.
    Differs(f64),
    /// Whether a categorical column has this value. This transformation must come first in `Quantity::operations`.
    Is(String),
    /// Whether a categorical column has one of the other values that the job declares for that column. This
    /// transformation must come first in `Quantity::operations`.
    IsNot(String),
}

impl Quantity {
    /// Creates a quantity from a column, without transformations.
    pub fn from_column(column: &str) -> Self {
        Self { column: column.to_owned(), operations: Vec::new() }
    }

    /// Returns the quantity as R writes it: `age`, `log(pay + 1)`, `I(age^2)`.
    pub fn label(&self) -> String {
        // Binding strength of the outermost operator: 0 comparison, 1 sum, 2 product, 3 power, 4 none.
        let (mut text, mut strength) = (self.column.clone(), 4);
        for operation in &self.operations {
            // Appends an operator and its right operand (`rest`). The text so far is parenthesised if its binding
            // strength is below `needed`.
            let infix = |needed: u8, precedence: u8, rest: String| {
                (
                    if strength < needed {
                        format!("({text}){rest}")
                    } else {
                        format!("{text}{rest}")
                    },
                    precedence,
                )
            };
            (text, strength) = match operation {
                Transformation::Add(value) if *value < 0.0 => infix(1, 1, format!(" - {}", -value)),
                Transformation::Add(value) => infix(1, 1, format!(" + {value}")),
                Transformation::Multiply(value) => infix(2, 2, format!(" * {value}")),
                Transformation::Divide(value) => infix(2, 2, format!("/{value}")),
                Transformation::Power(value) => infix(4, 3, format!("^{value}")),
                Transformation::Log => (format!("log({text})"), 4),
                Transformation::Log2 => (format!("log2({text})"), 4),
                Transformation::Log10 => (format!("log10({text})"), 4),
                Transformation::Sqrt => (format!("sqrt({text})"), 4),
                Transformation::Below(value) => infix(1, 0, format!(" < {value}")),
                Transformation::AtMost(value) => infix(1, 0, format!(" <= {value}")),
                Transformation::Above(value) => infix(1, 0, format!(" > {value}")),
                Transformation::AtLeast(value) => infix(1, 0, format!(" >= {value}")),
                Transformation::Equals(value) => infix(1, 0, format!(" == {value}")),
                Transformation::Differs(value) => infix(1, 0, format!(" != {value}")),
                // A derived condition such as `I(a > b)` already says when it is 1.
                Transformation::Is(value) if value == "true" && text.starts_with("I(") => continue,
                Transformation::Is(value) => infix(1, 0, format!(" == {value:?}")),
                Transformation::IsNot(value) => infix(1, 0, format!(" != {value:?}")),
            };
        }
        if strength < 4 { format!("I({text})") } else { text }
    }
}
