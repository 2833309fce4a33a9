//! Resolves the parts of a formula that denote one column: transformations, categories and binary outcomes.

use anyhow::{Result, bail, ensure};
use tributary_analyses::regression::{Input, MAX_EXACT_TERMS, Quantity, Transformation};
use tributary_value::matching::parse_bool;

use super::syntax::{Expression, Node};
use crate::{ColumnKind, Schema, unknown_column};

pub(super) fn column_kind<'a>(schema: &'a Schema, name: &str) -> Result<&'a ColumnKind> {
    let known = schema.columns.iter().map(|column| column.name.as_str());
    schema
        .column(name)
        .map(|column| &column.kind)
        .map_err(|_| unknown_column(&schema.dataset, name, known))
}

fn numeric_constant(expression: &Expression) -> Option<f64> {
    match &expression.node {
        Node::Number(number) => Some(*number),
        Node::Negation(inner) => numeric_constant(inner).map(|number| -number),
        _ => None,
    }
}

/// Returns the text of a literal that names a category level.
fn level_literal(expression: &Expression) -> Result<String> {
    match (&expression.node, numeric_constant(expression)) {
        (Node::Text(text), _) => Ok(text.clone()),
        (_, Some(number)) => Ok(number.to_string()),
        _ => Err(expression.error("expected a number, or a value in quotes")),
    }
}

/// Returns the index of the level named in the formula. Numeric levels match by value, so `1` matches `1.0`.
fn find_level(levels: &[String], wanted: &str, column: &str) -> Result<usize> {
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
pub(super) fn resolve_quantity(expression: &Expression, schema: &Schema) -> Result<Quantity> {
    let extend = |inner: &Expression, operations: &[Transformation]| -> Result<Quantity> {
        let mut quantity = resolve_quantity(inner, schema)?;
        quantity.operations.extend_from_slice(operations);
        Ok(quantity)
    };
    let unsupported = || {
        expression.error(
            "arithmetic must combine one column with constants; write a:b for a product of columns",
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
                    let known = "I, log, log1p, log2, log10 and sqrt; C, factor, relevel and offset can be applied \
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

/// Resolves the outcome. For a categorical column with two values, the value that means "yes" is coded as 1. If neither
/// means "yes", the alphabetically later value is coded as 1, as in R. If `is_binary` is set, and a numeric column has
/// exactly two values and a bound outside 0 to 1, the larger value is coded as 1.
pub(super) fn resolve_outcome(
    expression: &Expression,
    schema: &Schema,
    is_binary: bool,
) -> Result<Quantity> {
    let mut quantity = resolve_quantity(expression, schema)?;
    let name = &quantity.column;
    let operation = match column_kind(schema, name)? {
        _ if !quantity.operations.is_empty() => None,
        ColumnKind::Category { values } => {
            let event = values
                .iter()
                .max_by_key(|value| (parse_bool(value.as_bytes()) == Some(true), *value));
            let example = event.map_or("", String::as_str);
            ensure!(
                values.len() == 2,
                "{name} must be numeric or binary, but its number of distinct values is {}; name the event, as in \
                 I({name} == {example:?})",
                values.len()
            );
            event.cloned().map(Transformation::Is)
        }
        ColumnKind::Number { min, max, values: Some(values), .. }
            if is_binary && (*min < 0.0 || *max > 1.0) =>
        {
            match values[..] {
                [_, larger] => Some(Transformation::Equals(larger)),
                _ => None,
            }
        }
        _ => None,
    };
    quantity.operations.extend(operation);
    Ok(quantity)
}

/// Resolves a numeric or categorical predictor on the right side of a formula.
pub(super) fn resolve_input(expression: &Expression, schema: &Schema) -> Result<Input> {
    if let Node::Call(function, arguments) = &expression.node
        && matches!(function.as_str(), "C" | "factor" | "as.factor" | "relevel")
        && let Some(((None, inner), options)) = arguments.split_first()
    {
        return apply_category_options(resolve_input(inner, schema)?, options, schema);
    }
    let quantity = resolve_quantity(expression, schema)?;
    let levels = match column_kind(schema, &quantity.column)? {
        ColumnKind::Category { values } if quantity.operations.is_empty() => values.clone(),
        _ => Vec::new(),
    };
    Ok(Input { quantity, levels })
}

/// Applies the options of `C(...)`: a list of levels, and a reference level.
fn apply_category_options(
    mut input: Input,
    options: &[(Option<String>, Expression)],
    schema: &Schema,
) -> Result<Input> {
    let label = input.quantity.label();
    let (mut listed_levels, mut reference) = (None, None);
    for (name, option) in options {
        match (name.as_deref(), &option.node) {
            (Some("levels"), Node::Call(function, levels)) if function == "c" => {
                listed_levels = Some(
                    levels
                        .iter()
                        .map(|(_, level)| level_literal(level))
                        .collect::<Result<Vec<_>>>()?,
                );
            }
            (None, Node::Call(function, arguments))
                if function == "Treatment" && arguments.len() == 1 =>
            {
                reference = Some(level_literal(&arguments[0].1)?);
            }
            (None | Some("ref" | "reference"), _) => reference = Some(level_literal(option)?),
            _ => return Err(option.error("expected ref=\"level\" or levels=c(\"a\", \"b\")")),
        }
    }
    input.levels = match listed_levels {
        Some(listed_levels) if input.levels.is_empty() => listed_levels,
        Some(listed_levels) => {
            let resolve = |level: &String| {
                Ok(input.levels[find_level(&input.levels, level, &label)?].clone())
            };
            listed_levels.iter().map(resolve).collect::<Result<_>>()?
        }
        None if input.levels.is_empty() => numeric_levels(&input.quantity, schema)?,
        None => input.levels,
    };
    if let Some(reference) = reference {
        let index = find_level(&input.levels, &reference, &label)?;
        // Move the reference level to the front.
        input.levels[..=index].rotate_right(1);
    }
    Ok(input)
}

/// Returns the values that the schema lists for a numeric column, or else the whole numbers within its bounds.
fn numeric_levels(quantity: &Quantity, schema: &Schema) -> Result<Vec<String>> {
    let label = quantity.label();
    let values = match column_kind(schema, &quantity.column)? {
        _ if !quantity.operations.is_empty() => Vec::new(),
        ColumnKind::Number { values: Some(values), .. } => values.clone(),
        ColumnKind::Number { min, max, is_whole: None | Some(true), .. }
            if max - min <= MAX_EXACT_TERMS as f64 =>
        {
            (0..=MAX_EXACT_TERMS)
                .map(|step| min.ceil() + step as f64)
                .filter(|value| value <= max)
                .collect()
        }
        _ => Vec::new(),
    };
    ensure!(
        !values.is_empty(),
        "{label} cannot be categorical, because its values are too many or not known; use it as a number, or list its \
         levels: C({label}, levels=c(1, 2, 3))"
    );
    Ok(values.iter().map(f64::to_string).collect())
}
