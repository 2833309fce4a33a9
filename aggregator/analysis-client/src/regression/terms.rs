//! Expands the right side of a formula into the columns of the design matrix, by R's rules.

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::regression::{
    Factor, Input, MAX_EXACT_TERMS, MAX_INTERACTION_ORDER, MAX_NOISY_TERMS, Quantity,
    Transformation,
};

use super::inputs;
use crate::Schema;
use crate::expression::quantity::{is_comparison, resolve_quantity};
use crate::expression::syntax::{Expression, FormulaPart as _, Node};

/// Maximum number of columns that the refusal of a large model names.
const MAX_NAMED_COLUMNS: usize = 3;

/// A main effect or an interaction: ascending indices of inputs.
type Effect = Vec<usize>;

/// The right side of a formula.
pub(super) struct RightSide {
    pub inputs: Vec<Input>,
    /// The columns of the design matrix other than the intercept. Each column is the product of its [`Factor`]s, each
    /// of which is a numeric input, a spline's column or the indicator of one level of a categorical input.
    pub terms: Vec<Vec<Factor>>,
    pub intercept: bool,
    /// The exposure in the term `offset(log(exposure))`, if the formula has one.
    pub exposure: Option<Quantity>,
    /// Warnings about terms that R would read differently.
    pub cautions: Vec<String>,
}

struct Expansion<'a> {
    schema: &'a Schema,
    /// The columns that are excluded when a `.` in the formula ("all other columns") is expanded.
    reserved_columns: &'a [String],
    inputs: Vec<Input>,
    /// The inputs that the formula lists directly as main effects, for detecting duplicates.
    summands: Vec<usize>,
    intercept: bool,
    exposure: Option<Quantity>,
    cautions: Vec<String>,
}

/// Expands the right side of a formula. `has_baseline` is set for Cox models, whose baseline hazard absorbs a constant
/// even without an intercept.
pub(super) fn expand(
    right: &Expression,
    schema: &Schema,
    reserved: &[String],
    has_baseline: bool,
) -> Result<RightSide> {
    let mut expansion = Expansion {
        schema,
        reserved_columns: reserved,
        inputs: Vec::new(),
        summands: Vec::new(),
        intercept: true,
        exposure: None,
        cautions: Vec::new(),
    };
    let mut effects = expansion.expand_sum(right)?;
    effects.sort_by_key(Vec::len);
    let Expansion { inputs: all_inputs, intercept, exposure, mut cautions, .. } = expansion;
    // Drop inputs that no remaining effect uses, so that their missing values do not exclude rows.
    let used_inputs: Vec<usize> = (0..all_inputs.len())
        .filter(|input| effects.iter().any(|effect| effect.contains(input)))
        .collect();
    effects
        .iter_mut()
        .flatten()
        .for_each(|input| *input = used_inputs.partition_point(|other| other < input));
    let inputs: Vec<Input> = used_inputs.iter().map(|input| all_inputs[*input].clone()).collect();
    if let Some(input) = inputs.iter().find(|input| input.levels.len() == 1) {
        bail!(
            "{} has only one level, so it is constant and collinear with the intercept; remove it",
            input.quantity.label()
        );
    }
    let has_constant = intercept || has_baseline;
    let limit = if schema.is_exact { MAX_EXACT_TERMS } else { MAX_NOISY_TERMS };
    let terms = encode_contrasts(&effects, &inputs, has_constant)?;
    ensure!(terms.len() <= limit, describe_excess(&terms.len().to_string(), &inputs));
    cautions.extend(warn_about_comparisons(&effects, &inputs));
    cautions.dedup();
    Ok(RightSide { inputs, terms, intercept, exposure, cautions })
}

/// Stops an expansion that is far beyond the limit on terms. The limit itself is checked once the formula is fully
/// expanded.
fn check_count(count: usize, inputs: &[Input]) -> Result<()> {
    ensure!(count <= 10 * MAX_EXACT_TERMS, describe_excess("too many", inputs));
    Ok(())
}

/// Words the refusal of a model with too many terms, and names the categorical columns that have the most levels.
fn describe_excess(count: &str, inputs: &[Input]) -> String {
    let mut categories: Vec<&Input> =
        inputs.iter().filter(|input| input.levels.len() > 2).collect();
    categories.sort_by_key(|input| std::cmp::Reverse(input.levels.len()));
    let describe = |input: &&Input| {
        // Among numbers, the first word shows why the column is not numeric.
        let words: Vec<&String> =
            input.levels.iter().filter(|level| level.parse::<f64>().is_err()).collect();
        let cause = words.first().filter(|_| 2 * words.len() < input.levels.len());
        let cause =
            cause.map(|word| format!(" (it is categorical, because {word:?} is not a number)"));
        format!(
            "{} has {} levels{}",
            input.quantity.label(),
            input.levels.len(),
            cause.unwrap_or_default()
        )
    };
    let largest: Vec<String> = categories.iter().take(MAX_NAMED_COLUMNS).map(describe).collect();
    let remedy = if largest.is_empty() {
        "Remove columns or interactions".to_owned()
    } else {
        format!(
            "Remove interactions, or categorical columns that have many levels: {}",
            largest.join(", ")
        )
    };
    format!(
        "the model has {count} terms; at most {MAX_NOISY_TERMS} are possible with noise and {MAX_EXACT_TERMS} without. {remedy}"
    )
}

/// Warns about each comparison in an interaction that would have other terms if the comparison were a factor, as it is
/// in R.
fn warn_about_comparisons(effects: &[Effect], inputs: &[Input]) -> Vec<String> {
    let is_used_without_margin = |input: usize| {
        effects.iter().enumerate().any(|(position, effect)| {
            effect.len() > 1
                && effect.contains(&input)
                && !has_margin(&effects[..position], effect, input, inputs)
        })
    };
    let comparisons = inputs.iter().enumerate().filter(|(index, input)| {
        input.levels.is_empty()
            && input.quantity.operations.last().is_some_and(is_comparison)
            && is_used_without_margin(*index)
    });
    let warning = |(_, input): (usize, &Input)| {
        let Quantity { column, operations } = &input.quantity;
        let label = input.quantity.label();
        let remedy = match operations.first() {
            Some(Transformation::Is(_) | Transformation::IsNot(_)) => {
                format!("{column} for a term for each of its levels")
            }
            _ => format!("factor({label}) for R's model"),
        };
        format!(
            "{label} is used as the number 0 or 1. R treats it as a factor, and so gives its interaction more terms. Write \
             {remedy}."
        )
    };
    comparisons.map(warning).collect()
}

/// Whether the earlier effects span the margin of an interaction, which is the interaction without `input`. An earlier
/// effect also does if it adds only categorical inputs to the margin, because their indicators add up to 1.
fn has_margin(earlier: &[Effect], effect: &Effect, input: usize, inputs: &[Input]) -> bool {
    let margin: Effect = effect.iter().copied().filter(|other| *other != input).collect();
    earlier.iter().any(|other| {
        margin.iter().all(|member| other.contains(member))
            && other
                .iter()
                .all(|member| margin.contains(member) || !inputs[*member].levels.is_empty())
    })
}

fn union(mut left: Vec<Effect>, right: Vec<Effect>) -> Result<Vec<Effect>> {
    for effect in right {
        if !left.contains(&effect) {
            left.push(effect);
            check_count(left.len(), &[])?;
        }
    }
    Ok(left)
}

/// Returns the interaction of each effect in `left` with each effect in `right`.
fn interact(left: &[Effect], right: &[Effect]) -> Result<Vec<Effect>> {
    let merge = |a: &Effect, b: &Effect| {
        a.iter().chain(b).copied().collect::<std::collections::BTreeSet<_>>().into_iter().collect()
    };
    left.iter().try_fold(Vec::new(), |accumulated, a| {
        union(accumulated, right.iter().map(|b| merge(a, b)).collect())
    })
}

impl Expansion<'_> {
    /// Expands the outermost sum, which may also contain `1` (intercept), `0` (no intercept) and an offset.
    fn expand_sum(&mut self, expression: &Expression) -> Result<Vec<Effect>> {
        let (mut effects, sign, last_term) = match &expression.node {
            Node::Binary(sign @ ("+" | "-"), left, right) => {
                (self.expand_sum(left)?, *sign, &**right)
            }
            Node::Negation(inner) => (Vec::new(), "-", &**inner),
            _ => (Vec::new(), "+", expression),
        };
        match &last_term.node {
            Node::Number(number) if *number == 0.0 || *number == 1.0 => {
                self.intercept = (*number == 1.0) == (sign == "+")
            }
            Node::Call(function, arguments) if function == "offset" && sign == "+" => {
                let is_log = |function: &str| function.trim_start_matches("np.") == "log";
                let exposure = match arguments.as_slice() {
                    [(None, Expression { node: Node::Call(function, inner), .. })]
                        if is_log(function) && inner.len() == 1 =>
                    {
                        &inner[0].1
                    }
                    _ => {
                        return Err(
                            last_term.error("an offset must have the form offset(log(exposure))")
                        );
                    }
                };
                if self.exposure.replace(resolve_quantity(exposure, self.schema)?).is_some() {
                    return Err(last_term.error("only one offset is allowed"));
                }
            }
            _ if sign == "-" => {
                let removed = self.expand_effects(last_term)?;
                let count = effects.len();
                effects.retain(|effect| !removed.contains(effect));
                if effects.len() == count {
                    return Err(last_term.error("the subtracted term is not in the model; put names with a hyphen in `backquotes`"));
                }
                self.summands.retain(|input| !removed.contains(&vec![*input]));
            }
            Node::Name(_) | Node::Call(..) => {
                let input = self.register_input(last_term)?;
                if self.summands.contains(&input) {
                    let label = self.inputs[input].label();
                    return Err(last_term.error(format!(
                        "{label} occurs twice, and would be collinear with itself"
                    )));
                }
                self.summands.push(input);
                effects = union(effects, vec![vec![input]])?;
            }
            _ => effects = union(effects, self.expand_effects(last_term)?)?,
        }
        Ok(effects)
    }

    fn expand_effects(&mut self, expression: &Expression) -> Result<Vec<Effect>> {
        let (symbol, left, right) = match &expression.node {
            Node::Binary(symbol, left, right) => (*symbol, self.expand_effects(left)?, right),
            Node::Dot => {
                let (schema, reserved) = (self.schema, self.reserved_columns);
                let others =
                    schema.columns.iter().filter(|column| !reserved.contains(&column.name));
                let names =
                    others.map(|column| expression.with_node(Node::Name(column.name.clone())));
                return names.map(|name| Ok(vec![self.register_input(&name)?])).collect();
            }
            Node::Negation(_) => return Err(expression.error("expected a column, but found -")),
            _ => return Ok(vec![vec![self.register_input(expression)?]]),
        };
        if symbol == "^" {
            return match right.node {
                Node::Number(order)
                    if left.len() > 1
                        && order.fract() == 0.0
                        && (1.0..=MAX_INTERACTION_ORDER as f64).contains(&order) =>
                {
                    (1..order as usize).try_fold(left.clone(), |accumulated, _| {
                        union(accumulated.clone(), interact(&accumulated, &left)?)
                    })
                }
                _ => Err(expression.error(
                    "write I(x^2) for a power, or (a + b + c)^2 for all two-way interactions",
                )),
            };
        }
        if !matches!(symbol, "+" | "-" | ":" | "*" | "/") || matches!(right.node, Node::Number(_)) {
            return Err(expression
                .error(format!("put arithmetic and comparisons into I(), as in I(x {symbol} 2)")));
        }
        let right = self.expand_effects(right)?;
        match symbol {
            "+" => union(left, right),
            "-" => Ok(left.into_iter().filter(|effect| !right.contains(effect)).collect()),
            ":" => interact(&left, &right),
            "*" => union(union(left.clone(), right.clone())?, interact(&left, &right)?),
            // `/` is R's nesting operator: `a/b` means `a + a:b`.
            _ => union(left.clone(), interact(&[left.concat()], &right)?),
        }
    }

    /// Returns the input's index in `inputs`, adding the input if it is new. If the formula sets a categorical column's
    /// levels in one place, they also apply wherever the column appears by its name alone.
    fn register_input(&mut self, expression: &Expression) -> Result<usize> {
        let input = inputs::resolve_input(expression, self.schema, &mut self.cautions)?;
        let is_same_column = |known: &Input| {
            known.quantity == input.quantity
                && known.levels.is_empty() == input.levels.is_empty()
                && known.spline.is_some() == input.spline.is_some()
        };
        let Some(index) = self.inputs.iter().position(is_same_column) else {
            self.inputs.push(input);
            return Ok(self.inputs.len() - 1);
        };
        if self.inputs[index].spline != input.spline {
            let known = self.inputs[index].call();
            return Err(expression.error(format!(
                "the formula already has {known}; use the same spline everywhere"
            )));
        }
        if self.inputs[index] != input && !matches!(expression.node, Node::Name(_)) {
            let bare_column = expression.with_node(Node::Name(input.quantity.column.clone()));
            if inputs::resolve_input(&bare_column, self.schema, &mut Vec::new())?
                != self.inputs[index]
            {
                return Err(expression.error(format!(
                    "{} has different levels or a different reference level elsewhere in the formula",
                    input.quantity.label()
                )));
            }
            self.inputs[index] = input;
        }
        Ok(index)
    }
}

/// Codes categorical inputs by treatment contrasts. An input's reference level gets an indicator only in an effect
/// whose margin, the effect without that input, is not in the model (Chambers and Hastie, Statistical Models in S,
/// section 2.4.1).
fn encode_contrasts(
    effects: &[Effect],
    inputs: &[Input],
    mut has_constant: bool,
) -> Result<Vec<Vec<Factor>>> {
    let mut terms = Vec::new();
    for (position, effect) in effects.iter().enumerate() {
        let mut products = vec![Vec::new()];
        // Whether the effect's columns add up to 1 in every row. If the model already has a constant, the first of
        // these columns is redundant and is dropped.
        let mut spans_constant = true;
        for &input in effect {
            let has_margin = if effect.len() == 1 {
                has_constant
            } else {
                has_margin(&effects[..position], effect, input, inputs)
            };
            let levels: Vec<Option<usize>> = match inputs[input].levels.len() {
                0 => vec![None],
                count => (usize::from(has_margin)..count).map(Some).collect(),
            };
            let spline = inputs[input].spline.as_ref();
            let levels =
                spline.map_or(levels, |spline| (0..spline.column_count()).map(Some).collect());
            spans_constant &= spline.is_none() && levels.first() == Some(&Some(0));
            check_count(terms.len() + products.len() * levels.len(), inputs)?;
            let extend = |level: Option<usize>| {
                products.iter().map(move |product: &Vec<Factor>| {
                    [product.as_slice(), &[Factor { input, level }]].concat()
                })
            };
            products = levels.into_iter().flat_map(extend).collect();
        }
        terms.extend(products.into_iter().skip(usize::from(spans_constant && has_constant)));
        has_constant |= spans_constant;
    }
    Ok(terms)
}
