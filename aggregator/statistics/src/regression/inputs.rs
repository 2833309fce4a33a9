//! Resolves the parts of a formula that denote one column: transformations, categories and binary outcomes.

use anyhow::{Result, bail, ensure};
use tributary_analyses::regression::{Input, MAX_EXACT_TERMS, Quantity, Transformation};
use tributary_drafting::event::{FormulaEvent, Model};

use super::syntax::{Expression, Node};
use crate::{ColumnKind, Schema};

pub(super) fn column_kind<'a>(schema: &'a Schema, name: &str) -> Result<&'a ColumnKind> {
    Ok(&schema.column(name)?.kind)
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

/// Resolves the outcome, and adds a warning to `cautions` if its event is only a default. `rewrite` returns the formula
/// with the outcome compared to a literal.
pub(super) fn resolve_outcome(
    expression: &Expression,
    schema: &Schema,
    model: Model,
    rewrite: &dyn Fn(&str) -> String,
    cautions: &mut Vec<String>,
) -> Result<Quantity> {
    let mut quantity = resolve_quantity(expression, schema)?;
    if !quantity.operations.is_empty() {
        return Ok(quantity);
    }
    let column = schema.column(&quantity.column)?;
    let Some(FormulaEvent { value, warning }) =
        FormulaEvent::choose(column, model, rewrite).map_err(anyhow::Error::msg)?
    else {
        return Ok(quantity);
    };
    cautions.extend(warning);
    quantity.operations.extend(match column.kind {
        ColumnKind::Number { min, max, .. } => {
            let event: f64 = value.trim().parse()?;
            let is_indicator = event == 1.0 && min >= 0.0 && max <= 1.0;
            (!is_indicator).then_some(Transformation::Equals(event))
        }
        _ => Some(Transformation::Is(value)),
    });
    Ok(quantity)
}

/// Whether an operation gives 1 or 0.
pub(super) fn is_comparison(operation: &Transformation) -> bool {
    use Transformation::{Above, AtLeast, AtMost, Below, Differs, Equals, Is, IsNot};
    matches!(
        operation,
        Above(_) | AtLeast(_) | AtMost(_) | Below(_) | Differs(_) | Equals(_) | Is(_) | IsNot(_)
    )
}

/// Resolves a numeric or categorical predictor on the right side of a formula. `cautions` receives a warning if R would
/// read the predictor differently.
pub(super) fn resolve_input(
    expression: &Expression,
    schema: &Schema,
    cautions: &mut Vec<String>,
) -> Result<Input> {
    if let Node::Call(function, arguments) = &expression.node
        && matches!(function.as_str(), "C" | "factor" | "as.factor" | "relevel")
        && let Some(((None, inner), options)) = arguments.split_first()
    {
        let input = resolve_input(inner, schema, cautions)?;
        if let ("relevel", [(name, Expression { node: Node::Number(number), .. })]) =
            (function.as_str(), options)
            && matches!(name.as_deref(), None | Some("ref"))
        {
            return relevel_by_number(
                apply_category_options(input, &[], schema)?,
                *number,
                cautions,
            );
        }
        return apply_category_options(input, options, schema);
    }
    let quantity = resolve_quantity(expression, schema)?;
    let levels = match column_kind(schema, &quantity.column)? {
        ColumnKind::Category { values } if quantity.operations.is_empty() => values.clone(),
        _ => Vec::new(),
    };
    Ok(Input { quantity, levels })
}

/// Applies `relevel(x, ref = number)`. The number names the level with that value, or else, as in R, the level at that
/// position.
fn relevel_by_number(mut input: Input, number: f64, cautions: &mut Vec<String>) -> Result<Input> {
    let label = input.quantity.label();
    let by_position = (0..input.levels.len()).find(|index| (index + 1) as f64 == number);
    let index = match (find_level(&input.levels, &number.to_string(), &label), by_position) {
        (Ok(by_value), Some(by_position)) if by_value != by_position => {
            let in_r = &input.levels[by_position];
            cautions.push(format!(
                "The reference level of {label} is the value {number}, but R would take level number {number}, which is \
                 {in_r}. Write ref='{number}' or ref='{in_r}'."
            ));
            by_value
        }
        (Err(_), Some(by_position)) => by_position,
        (by_value, _) => by_value?,
    };
    input.levels[..=index].rotate_right(1);
    Ok(input)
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
    let column = schema.column(&quantity.column)?;
    let values = match &column.kind {
        ColumnKind::Number { .. } if quantity.operations.last().is_some_and(is_comparison) => {
            vec![0.0, 1.0]
        }
        _ if !quantity.operations.is_empty() => Vec::new(),
        ColumnKind::Number { values: Some(_), .. } => column.numeric_levels().unwrap_or_default(),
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
