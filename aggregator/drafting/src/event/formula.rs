//! Applies the event rule to the outcome of a formula, for `regress` and `survival`.

use tributary_value::matching::{exact_number, parse_bool};
use tributary_value::terminal::shell_word;

use super::wording::names_event;
use super::{Choice, Pair, Purpose, find_index};
use crate::columns::{ColumnInfo, ColumnKind};

/// Maximum number of values that a refusal lists.
const MAX_SHOWN_VALUES: usize = 10;

/// The kind of analysis whose outcome is a column without a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Model {
    /// A linear or Poisson regression, which codes only a categorical outcome as 0 and 1.
    Mean,
    /// A logistic regression.
    Logistic,
    /// A Cox regression.
    Cox,
    /// Kaplan-Meier curves.
    Curves,
}

/// The value that an analysis takes for the event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormulaEvent {
    /// A level of a categorical column, or a number.
    pub value: String,
    /// A warning in whole sentences, if the choice is only a default.
    pub warning: Option<String>,
}

impl FormulaEvent {
    /// Chooses the event of an outcome. Returns `None` for a column that the model reads as a quantity. `rewrite` returns
    /// the user's formula with the outcome compared to a literal.
    ///
    /// # Errors
    /// If the user has to name the event. The message contains a formula that does.
    pub fn choose(
        column: &ColumnInfo,
        model: Model,
        rewrite: &dyn Fn(&str) -> String,
    ) -> Result<Option<Self>, String> {
        let ColumnInfo { name, kind, card, .. } = column;
        let known = |value: &str| Ok(Some(Self { value: value.to_owned(), warning: None }));
        let formula = |value: &str| quote_formula(&rewrite(&format_literal(value, kind)));
        match (kind, &card.event) {
            (ColumnKind::Number { .. } | ColumnKind::Date { .. }, _) if model == Model::Mean => {
                return Ok(None);
            }
            (ColumnKind::Date { .. }, _) => {
                return Err(format!(
                    "{name} holds dates, but the outcome must say whether the event occurred"
                ));
            }
            (ColumnKind::Number { min, max, .. }, Some(event)) => {
                let is_in_bounds =
                    event.trim().parse().is_ok_and(|number: f64| (*min..=*max).contains(&number));
                return if is_in_bounds {
                    known(event)
                } else {
                    Err(refuse_stated_event(name, event))
                };
            }
            (ColumnKind::Category { values }, Some(event)) => {
                let level = find_index(values, event).and_then(|index| values.get(index));
                return level
                    .map_or_else(|| Err(refuse_stated_event(name, event)), |level| known(level));
            }
            (_, None) => {}
        }
        let is_fractional =
            matches!(kind, ColumnKind::Number { is_whole: Some(false), values: None, .. });
        let pair = Pair::from_card(name, card).filter(|_| !is_fractional);
        if let ColumnKind::Number { min, max, .. } = kind
            && model == Model::Logistic
            && *min >= 0.0
            && *max <= 1.0
            && pair.as_ref().is_none_or(|pair| pair.yes_index().is_none())
        {
            // A logistic model also fits proportions.
            return Ok(None);
        }
        let Some(pair) = pair else {
            return find_constant_event(kind)
                .map_or_else(|| Err(refuse_many_values(column, model, &formula)), known);
        };
        let purpose = match model {
            Model::Mean | Model::Logistic => Purpose::Probability,
            Model::Cox | Model::Curves => Purpose::TimeToEvent,
        };
        let default = if model == Model::Curves {
            pair.yes_index()
        } else {
            Some(find_regression_default(&pair, kind))
        };
        let [first, second] = pair.values();
        match pair.choose(purpose, default) {
            Choice::Known(index) => known(pair.with_event(index).event.trim()),
            Choice::Assumed(index) => {
                let value = pair.with_event(index).event.trim().to_owned();
                let warning = format!(
                    "{} If that is right, write {} or add `event` to the column's card.",
                    pair.describe_assumption(index),
                    formula(&value)
                );
                Ok(Some(Self { value, warning: Some(warning) }))
            }
            Choice::Contradicted(index) => {
                let likely = pair.with_event(index);
                Err(format!(
                    "name the event: {name} has the values {first:?} and {second:?}, and the default, {:?}, seems to mean \
                     that the event did not happen. Write {}, or {} if it is the event",
                    likely.other,
                    formula(&likely.event),
                    formula(&likely.other)
                ))
            }
            Choice::Unknown => Err(format!(
                "name the event: {name} has the values {first:?} and {second:?}, and no card says which is the event. \
                 Write {} or {}",
                formula(second),
                formula(first)
            )),
        }
    }
}

/// Formats a value of a column as it is written in a formula.
#[must_use]
pub fn format_literal(value: &str, kind: &ColumnKind) -> String {
    match kind {
        ColumnKind::Category { .. } if value.contains('\'') => format!("\"{value}\""),
        ColumnKind::Category { .. } => format!("'{value}'"),
        ColumnKind::Number { .. } | ColumnKind::Date { .. } => value.to_owned(),
    }
}

/// Returns the value that a regression takes by default, as R does: the larger number, or the text that means yes, or
/// else the later one in the alphabet.
fn find_regression_default(pair: &Pair, kind: &ColumnKind) -> usize {
    let [first, second] = pair.values();
    let rank = |value| (parse_bool(str::as_bytes(value)) == Some(true), value);
    match kind {
        ColumnKind::Category { .. } => usize::from(rank(second) > rank(first)),
        _ => usize::from(exact_number(second) > exact_number(first)),
    }
}

/// Returns the event of a flag in which only one of yes and no occurs.
fn find_constant_event(kind: &ColumnKind) -> Option<&str> {
    match kind {
        ColumnKind::Number { values: Some(values), .. } => {
            matches!(values[..], [0.0 | 1.0]).then_some("1")
        }
        ColumnKind::Category { values } => match values.as_slice() {
            [only] if parse_bool(only.as_bytes()) == Some(true) => Some(only),
            _ => None,
        },
        _ => None,
    }
}

fn refuse_stated_event(name: &str, event: &str) -> String {
    format!(
        "the card gives {event:?} as the event of {name}, which has no such value: correct `event` on the card"
    )
}

/// Quotes a formula for a shell, which gives some characters a meaning even between double quotes.
fn quote_formula(formula: &str) -> String {
    let is_special = formula.contains(['"', '`', '$', '\\', '!']);
    if is_special { shell_word(formula) } else { format!("\"{formula}\"") }
}

/// Words the refusal of an outcome that does not have two values. Its example has a value only if the value's own words
/// name an event, because numbers may as well count events.
fn refuse_many_values(
    column: &ColumnInfo,
    model: Model,
    formula: &dyn Fn(&str) -> String,
) -> String {
    let ColumnInfo { name, kind, .. } = column;
    let values: Vec<String> = match kind {
        ColumnKind::Category { values } => values.clone(),
        ColumnKind::Number { values: Some(values), .. } => {
            values.iter().map(f64::to_string).collect()
        }
        ColumnKind::Number { min, max, .. } | ColumnKind::Date { min, max } => {
            vec![format!("numbers from {min} to {max}")]
        }
    };
    let example = values.iter().find(|value| names_event(value)).map_or("VALUE", String::as_str);
    let shown = values.get(..MAX_SHOWN_VALUES).unwrap_or(&values);
    let is_timed = matches!(model, Model::Cox | Model::Curves);
    let limit = if is_timed { ". Competing risks are not supported" } else { "" };
    let omitted = if shown.len() < values.len() { " and others" } else { "" };
    let exposure = if is_timed { " and the time at risk as the --exposure" } else { "" };
    let counts = match kind {
        ColumnKind::Number { min, .. } if *min >= 0.0 => format!(
            ". If {name} counts events, fit a Poisson regression instead: regress with --family poisson{exposure}"
        ),
        _ => String::new(),
    };
    format!(
        "name the event: {name} must be 0 or 1, or have two values, but it has {}{omitted}. If one value is the event, write {}, which \
         counts every other value as no event{limit}{counts}",
        shown.join(", "),
        formula(example)
    )
}
