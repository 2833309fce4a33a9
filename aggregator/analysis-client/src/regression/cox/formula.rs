//! Reads `Surv()` and `strata()` from a formula, and refuses the mistakes in them that the schema shows.

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::regression::{Input, Quantity, Regression, Transformation};

use crate::expression::syntax::{Expression, FormulaPart as _, Node};
use crate::regression::inputs;
use crate::{ColumnInfo, ColumnKind, Schema};

/// The arguments of `Surv(time, event)` or `Surv(start, stop, event)`.
pub(in crate::regression) struct Surv {
    pub entry: Option<Expression>,
    pub time: Expression,
    pub event: Expression,
}

impl Surv {
    /// Returns `None` unless a formula's left side is a call of `Surv`. The arguments may have R's names.
    pub fn parse(left: &Expression) -> Result<Option<Self>> {
        let Node::Call(function, arguments) = &left.node else { return Ok(None) };
        if function != "Surv" {
            return Ok(None);
        }
        let names: &[&str] =
            if arguments.len() == 3 { &["time", "time2", "event"] } else { &["time", "event"] };
        let mut unnamed = arguments.iter().filter(|(name, _)| name.is_none());
        let values = names.iter().map(|wanted| {
            let named = arguments.iter().find(|(name, _)| name.as_deref() == Some(*wanted));
            named.or_else(|| unnamed.next()).map(|(_, value)| value.clone())
        });
        let values: Option<Vec<Expression>> = values.collect();
        let (entry, time, event) = match values.as_deref().filter(|_| arguments.len() <= 3) {
            Some([time, event]) => (None, time, event),
            Some([entry, time, event]) => (Some(entry.clone()), time, event),
            _ => return Err(left.error("expected Surv(time, event) or Surv(start, stop, event)")),
        };
        Ok(Some(Self { entry, time: time.clone(), event: event.clone() }))
    }
}

/// Whether a time is a derived variable whose bounds admit negative values, as those of a difference of dates do. A negative
/// value then means that the row's entry is after its exit.
pub(in crate::regression) fn may_be_negative_duration(time: &Quantity, schema: &Schema) -> bool {
    let keeps_sign = |operation: &Transformation| matches!(operation, Transformation::Multiply(factor) | Transformation::Divide(factor) if *factor > 0.0);
    let is_signed = |column: &ColumnInfo| {
        column.is_derived && matches!(column.kind, ColumnKind::Number { min, .. } if min < 0.0)
    };
    time.operations.iter().all(keeps_sign) && schema.column(&time.column).is_ok_and(is_signed)
}

/// Moves the arguments of each `strata()` in a right side to `strata`, and returns the other terms.
pub(in crate::regression) fn take_strata(
    right: Expression,
    strata: &mut Vec<Expression>,
) -> Result<Expression> {
    let intercept = right.with_node(Node::Number(1.0));
    Ok(remove_strata(right, strata)?.unwrap_or(intercept))
}

fn remove_strata(sum: Expression, strata: &mut Vec<Expression>) -> Result<Option<Expression>> {
    let place = sum.with_node(Node::Dot);
    let join = |sign, left, right| place.with_node(Node::Binary(sign, Box::new(left), right));
    match sum.node {
        Node::Call(ref function, ref arguments) if function == "strata" => {
            if arguments.is_empty() || arguments.iter().any(|(name, _)| name.is_some()) {
                return Err(
                    sum.error("strata() takes one or more columns, as in strata(site, sex)")
                );
            }
            strata.extend(arguments.iter().map(|(_, argument)| argument.clone()));
            Ok(None)
        }
        Node::Binary("+", left, right) => {
            Ok(match (remove_strata(*left, strata)?, remove_strata(*right, strata)?) {
                (Some(left), Some(right)) => Some(join("+", left, Box::new(right))),
                (left, right) => left.or(right),
            })
        }
        Node::Binary("-", left, right) => {
            refuse_special_terms(&right)?;
            Ok(Some(join("-", take_strata(*left, strata)?, right)))
        }
        _ => refuse_special_terms(&sum).map(|()| Some(sum)),
    }
}

/// Refuses `strata()` within another term, and those special terms of R's `coxph` that are written differently here.
fn refuse_special_terms(term: &Expression) -> Result<()> {
    let function = if let Node::Call(function, _) = &term.node { function.as_str() } else { "" };
    Err(term.error(match function {
        "strata" => {
            "strata() must be a term of its own; for an effect in each stratum, write x:C(site) + strata(site)"
        }
        "cluster" => {
            "use --person instead of cluster(), which also protects each person's rows together"
        }
        "tt" => {
            "tt() is not supported; for an effect that changes with time, split the follow-up and write \
             Surv(start, stop, event)"
        }
        _ => return term.children().into_iter().try_for_each(refuse_special_terms),
    }))
}

/// Resolves the stratifying variables, each of which is categorical as if it were written in `C()`.
pub(in crate::regression) fn resolve_strata(
    strata: &[Expression],
    schema: &Schema,
    cautions: &mut Vec<String>,
) -> Result<Vec<Input>> {
    let mut resolved: Vec<Input> = Vec::new();
    for variable in strata {
        let category =
            variable.with_node(Node::Call("C".to_owned(), vec![(None, variable.clone())]));
        // A variable that is valid as a number, but not as a category, has too many values.
        let is_number = inputs::resolve_input(variable, schema, &mut Vec::new()).is_ok();
        let input = match inputs::resolve_input(&category, schema, cautions) {
            Err(error) if is_number => {
                bail!("{error}. For bands, write strata(cut(x, c(-Inf, 40, 60, Inf)))")
            }
            result => result?,
        };
        if resolved.iter().any(|known| known.quantity == input.quantity) {
            return Err(variable.error(format!("{} occurs twice in strata()", input.label())));
        }
        refuse_empty_strata(&input, schema)?;
        resolved.push(input);
    }
    Ok(resolved)
}

/// Refuses a level that is listed twice, or that the card of a numeric column excludes. The levels of a categorical column
/// have already been found on its card.
fn refuse_empty_strata(input: &Input, schema: &Schema) -> Result<()> {
    let (label, kind) = (input.label(), &schema.column(&input.quantity.column)?.kind);
    for (index, level) in input.levels.iter().enumerate() {
        ensure!(
            !input.levels[..index].contains(level),
            "the stratum {label}={level} is listed twice; remove one"
        );
        if let ColumnKind::Number { min, max, values, .. } = kind
            && let Ok(number) = level.parse::<f64>()
            && input.quantity.operations.is_empty()
        {
            let is_listed = values.as_ref().is_none_or(|values| values.contains(&number));
            ensure!(
                is_listed && (*min..=*max).contains(&number),
                "the stratum {label}={level} is empty, because the column has no such value; remove it from levels="
            );
        }
    }
    Ok(())
}

/// Refuses strata that depend on the outcome, and terms that are constant within every stratum.
pub(in crate::regression) fn check_terms(model: &Regression) -> Result<()> {
    let (event, time) = model.response.quantities();
    for stratifier in &model.cox.strata {
        let column = &stratifier.quantity.column;
        if time.into_iter().chain([event]).any(|response| response.column == *column) {
            bail!("{column} is on both sides of ~; remove it from strata()");
        }
    }
    let is_stratifier = |input: &Input| {
        model.cox.strata.iter().any(|stratifier| {
            let is_whole_column = stratifier.quantity.operations.is_empty()
                && stratifier.quantity.column == input.quantity.column;
            is_whole_column || stratifier.quantity == input.quantity
        })
    };
    for term in &model.terms {
        let inputs = || term.iter().filter_map(|factor| model.inputs.get(factor.input));
        if inputs().all(is_stratifier) {
            let label = inputs().map(Input::label).collect::<Vec<_>>().join(":");
            bail!(
                "{label} is constant within each stratum, so the baseline hazards absorb its effect; remove it from \
                 the terms or from strata()"
            );
        }
    }
    Ok(())
}
