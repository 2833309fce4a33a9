//! Resolves the spline terms of a formula, `ns(...)` and `rcs(...)`, with the arguments that they have in R.

use anyhow::{Result, ensure};
use tributary_analysis_rounds::regression::{Basis, Factor, Input, MAX_KNOTS, Regression, Spline};

use crate::expression::quantity::{column_kind, is_comparison, resolve_quantity};
use crate::expression::syntax::{Expression, FormulaPart as _, Node};
use crate::expression::text::numeric_constant;
use crate::{ColumnKind, Schema};

/// The number of knots of `rcs(x)`, as in R's package rms.
const DEFAULT_RCS_KNOTS: usize = 5;

/// Resolves an expression if it is a spline.
pub(super) fn resolve(expression: &Expression, schema: &Schema) -> Result<Option<Input>> {
    let Node::Call(function, arguments) = &expression.node else { return Ok(None) };
    let Some(basis) = [Basis::Ns, Basis::Rcs].into_iter().find(|basis| basis.name() == function)
    else {
        return Ok(None);
    };
    let Some(((None, variable), options)) = arguments.split_first() else {
        return Err(expression
            .error(format!("{function}() begins with a column, as in {function}(age, 4)")));
    };
    let spline = match basis {
        Basis::Ns => parse_ns(options)?,
        Basis::Rcs => parse_rcs(options)?,
    };
    let knot_count = spline.knot_count;
    let input = Input {
        quantity: resolve_quantity(variable, schema)?,
        levels: Vec::new(),
        spline: Some(spline),
    };
    let value_count = match column_kind(schema, &input.quantity.column)? {
        _ if input.quantity.operations.iter().any(is_comparison) => 2.0,
        ColumnKind::Category { .. } => {
            return Err(
                variable.error("a spline needs a numeric column, but this one is categorical")
            );
        }
        ColumnKind::Number { values: Some(values), .. } => values.len() as f64,
        ColumnKind::Number { min, max, is_whole: Some(true), .. } => max.floor() - min.ceil() + 1.0,
        _ => f64::INFINITY,
    };
    ensure!(
        value_count >= knot_count as f64,
        "{} has {knot_count} knots, but {variable} has only {value_count} values; use fewer knots, or C({variable})",
        input.call(),
        variable = input.quantity.label()
    );
    Ok(Some(input))
}

/// Returns the model with a straight line in place of each spline. Whether terms are collinear on any data can be seen
/// from it without knowing the knots.
pub(super) fn straighten(model: &Regression) -> Result<Regression> {
    let is_spline = |factor: &Factor| model.inputs[factor.input].spline.is_some();
    let main_effects = || {
        model.terms.iter().filter(|term| term.len() == 1).map(|term| &model.inputs[term[0].input])
    };
    for spline in main_effects().filter(|input| input.spline.is_some()) {
        let label = spline.quantity.label();
        ensure!(
            !main_effects()
                .any(|input| input.spline.is_none() && input.quantity == spline.quantity),
            "{} already contains a straight line in {label}; remove the term {label}",
            spline.label()
        );
    }
    let mut straight = model.clone();
    straight
        .terms
        .retain(|term| term.iter().all(|factor| !is_spline(factor) || factor.level == Some(0)));
    straight
        .terms
        .iter_mut()
        .flatten()
        .filter(|factor| is_spline(factor))
        .for_each(|factor| factor.level = None);
    straight.inputs.iter_mut().for_each(|input| input.spline = None);
    Ok(straight)
}

/// Parses the options of `ns(x, df, knots, Boundary.knots)`.
fn parse_ns(options: &[(Option<String>, Expression)]) -> Result<Spline> {
    let (mut degrees, mut interior, mut boundary) = (None, Vec::new(), None);
    for (position, (name, option)) in options.iter().enumerate() {
        match (name.as_deref(), position) {
            (Some("df"), _) | (None, 0) if degrees.is_none() => {
                degrees = Some((parse_count(option, "df", 1, MAX_KNOTS - 1)?, option));
            }
            (Some("knots"), _) if interior.is_empty() => interior = parse_knots(option)?,
            (Some("Boundary.knots"), _) if boundary.is_none() => {
                let ends = <[f64; 2]>::try_from(parse_knots(option)?);
                boundary = Some(ends.map_err(|_| {
                    option.error("Boundary.knots takes two numbers, as in c(20, 90)")
                })?);
            }
            _ => {
                return Err(option.error(
                    "ns() takes df, knots and Boundary.knots, once each, as in ns(age, df=3)",
                ));
            }
        }
    }
    let knot_count = match degrees {
        Some((degrees, option)) if !interior.is_empty() && degrees != interior.len() + 1 => {
            return Err(
                option.error("df differs from the number of knots plus 1; give either df or knots")
            );
        }
        Some((degrees, _)) => degrees + 1,
        None => interior.len() + 2,
    };
    Ok(Spline { basis: Basis::Ns, knot_count, interior, boundary })
}

/// Parses the option of `rcs(x, parms)`, which is the number of knots or their list.
fn parse_rcs(options: &[(Option<String>, Expression)]) -> Result<Spline> {
    let open =
        |knot_count| Spline { basis: Basis::Rcs, knot_count, interior: Vec::new(), boundary: None };
    let is_known =
        |name: &Option<String>| matches!(name.as_deref(), None | Some("parms" | "knots" | "nk"));
    match options {
        [] => Ok(open(DEFAULT_RCS_KNOTS)),
        [(name, option)] if is_known(name) => Ok(match option.node {
            Node::Call(..) => Spline::from_knots(Basis::Rcs, &parse_knots(option)?),
            _ => open(parse_count(option, "the number of knots", Basis::Rcs.min_knots(), MAX_KNOTS)?),
        }),
        [.., (_, option)] => {
            Err(option.error("rcs() takes the number of knots or their list, as in rcs(age, 4) or rcs(age, c(30, 50, 70))"))
        }
    }
}

fn parse_count(option: &Expression, name: &str, min: usize, max: usize) -> Result<usize> {
    let count = (min..=max).find(|count| numeric_constant(option) == Some(*count as f64));
    count.ok_or_else(|| option.error(format!("{name} must be a whole number from {min} to {max}")))
}

/// Parses a number or a list of numbers, and sorts them as R does.
fn parse_knots(option: &Expression) -> Result<Vec<f64>> {
    let items: Vec<&Expression> = match &option.node {
        Node::Call(function, items) if function == "c" => {
            items.iter().map(|(_, item)| item).collect()
        }
        _ => vec![option],
    };
    let number = |item: &Expression| {
        numeric_constant(item)
            .ok_or_else(|| item.error("knots must be numbers, as in c(30, 50, 70)"))
    };
    let mut knots = items.into_iter().map(number).collect::<Result<Vec<f64>>>()?;
    knots.sort_by(f64::total_cmp);
    Ok(knots)
}
