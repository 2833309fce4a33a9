//! Resolves arithmetic and comparisons on one column against the schema.

use anyhow::{Result, bail};
use tributary_analysis_rounds::regression::{Quantity, Transformation};

use super::syntax::{Expression, FormulaPart as _, Node};
use super::text::numeric_constant;
use crate::{ColumnKind, Schema};

pub(crate) fn column_kind<'a>(schema: &'a Schema, name: &str) -> Result<&'a ColumnKind> {
    Ok(&schema.column(name)?.kind)
}

/// Returns the text of a literal that names a category level.
pub(crate) fn level_literal(expression: &Expression) -> Result<String> {
    match (&expression.node, numeric_constant(expression)) {
        (Node::Text(text), _) => Ok(text.clone()),
        (_, Some(number)) => Ok(number.to_string()),
        _ => Err(expression.error("expected a number, or a value in quotes")),
    }
}

/// Returns the index of the level named in the formula. Numeric levels match by value, so `1` matches `1.0`.
pub(crate) fn find_level(levels: &[String], wanted: &str, column: &str) -> Result<usize> {
    let is_same_number =
        |level: &String| level.parse::<f64>().is_ok_and(|number| wanted.parse() == Ok(number));
    match levels
        .iter()
        .position(|level| level == wanted)
        .or_else(|| levels.iter().position(is_same_number))
    {
        Some(index) => Ok(index),
        None => bail!("{column} has no level {wanted:?}; its levels are: {}", levels.join(", ")),
    }
}

/// Resolves arithmetic on one column, such as `log(pay + 1)` or `status == "dead"`.
pub(crate) fn resolve_quantity(expression: &Expression, schema: &Schema) -> Result<Quantity> {
    let extend = |inner: &Expression, operations: &[Transformation]| -> Result<Quantity> {
        let mut quantity = resolve_quantity(inner, schema)?;
        quantity.operations.extend_from_slice(operations);
        Ok(quantity)
    };
    let unsupported = || {
        expression.error(
            "this cannot be computed here; name the expression with --derive, or write a:b for a product of columns",
        )
    };
    match &expression.node {
        Node::Name(name) => column_kind(schema, name).map(|_| Quantity::from_column(name)),
        Node::Negation(inner) => extend(inner, &[Transformation::Multiply(-1.0)]),
        Node::Call(function, arguments) => {
            let operations: &[Transformation] = match function.trim_start_matches("np.") {
                "I" => &[],
                "log" => &[Transformation::Log],
                "log1p" => &[Transformation::Add(1.0), Transformation::Log],
                "log2" => &[Transformation::Log2],
                "log10" => &[Transformation::Log10],
                "sqrt" => &[Transformation::Sqrt],
                _ => {
                    let known = "I, log, log1p, log2, log10, sqrt and those of derived variables, such as cut, ifelse, \
                        recode and addNA; C, factor, relevel, ns, rcs and offset can be applied \
                        only to a whole predictor";
                    return Err(expression.error(format!(
                        "{function}() cannot be used here; the functions are {known}"
                    )));
                }
            };
            match arguments.as_slice() {
                [(None, inner)] => extend(inner, operations),
                _ => Err(expression.error(format!("{function}() takes one argument"))),
            }
        }
        Node::Binary(symbol, left, right) => {
            if let (Node::Name(column), "==" | "!=") = (&left.node, *symbol)
                && let ColumnKind::Category { values } = column_kind(schema, column)?
            {
                let value = values[find_level(values, &level_literal(right)?, column)?].clone();
                return extend(
                    left,
                    &[if *symbol == "==" {
                        Transformation::Is(value)
                    } else {
                        Transformation::IsNot(value)
                    }],
                );
            }
            match (*symbol, numeric_constant(left), numeric_constant(right)) {
                ("+", None, Some(value)) => extend(left, &[Transformation::Add(value)]),
                ("-", None, Some(value)) => extend(left, &[Transformation::Add(-value)]),
                ("*", None, Some(value)) => extend(left, &[Transformation::Multiply(value)]),
                ("/", None, Some(value)) => extend(left, &[Transformation::Divide(value)]),
                ("^", None, Some(value)) => extend(left, &[Transformation::Power(value)]),
                ("<", None, Some(value)) => extend(left, &[Transformation::Below(value)]),
                ("<=", None, Some(value)) => extend(left, &[Transformation::AtMost(value)]),
                (">", None, Some(value)) => extend(left, &[Transformation::Above(value)]),
                (">=", None, Some(value)) => extend(left, &[Transformation::AtLeast(value)]),
                ("==", None, Some(value)) => extend(left, &[Transformation::Equals(value)]),
                ("!=", None, Some(value)) => extend(left, &[Transformation::Differs(value)]),
                ("+", Some(value), None) => extend(right, &[Transformation::Add(value)]),
                ("-", Some(value), None) => {
                    extend(right, &[Transformation::Multiply(-1.0), Transformation::Add(value)])
                }
                ("*", Some(value), None) => extend(right, &[Transformation::Multiply(value)]),
                ("/", Some(value), None) => {
                    extend(right, &[Transformation::Power(-1.0), Transformation::Multiply(value)])
                }
                _ => Err(unsupported()),
            }
        }
        Node::Number(_) | Node::Text(_) | Node::Dot => {
            Err(expression.error("expected a column; put unusual column names in `backquotes`"))
        }
    }
}

/// Whether an operation gives 1 or 0.
pub(crate) fn is_comparison(operation: &Transformation) -> bool {
    use Transformation::{Above, AtLeast, AtMost, Below, Differs, Equals, Is, IsNot};
    matches!(
        operation,
        Above(_) | AtLeast(_) | AtMost(_) | Below(_) | Differs(_) | Equals(_) | Is(_) | IsNot(_)
    )
}
