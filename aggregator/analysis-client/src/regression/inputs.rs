//! Resolves the parts of a formula that denote one column: predictors, categories and binary outcomes.

use anyhow::{Result, ensure};
use tributary_analysis_rounds::regression::{Input, MAX_EXACT_TERMS, Quantity, Transformation};
use tributary_drafting::event::{FormulaEvent, Model};

use crate::expression::quantity::{
    column_kind, find_level, is_comparison, level_literal, resolve_quantity,
};
use crate::expression::syntax::{Expression, FormulaPart as _, Node};
use crate::{ColumnKind, Schema};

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
    if let Some(input) = super::spline::resolve(expression, schema)? {
        return Ok(input);
    }
    let quantity = resolve_quantity(expression, schema)?;
    let levels = match column_kind(schema, &quantity.column)? {
        ColumnKind::Category { values } if quantity.operations.is_empty() => values.clone(),
        _ => Vec::new(),
    };
    Ok(Input { quantity, levels, spline: None })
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
