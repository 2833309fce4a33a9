//! Decides which value of the event column in `Surv(time, event)` is the event.

use anyhow::{Context as _, Result, bail};
use tributary_analysis_rounds::{Context, VariableKind};
use tributary_drafting::event::{FormulaEvent, Model, find_index};
use tributary_value::matching::parse_bool;

use super::formula::{Formula, name_event};
use super::groups::variable_kind;
use crate::{ColumnInfo, ColumnKind, Schema};

/// Returns the event of a formula as agencies encode it: a number, or a category's index.
pub(super) fn compile_event(text: &str, schema: &Schema) -> Result<f64> {
    let formula = Formula::resolve(text, schema)?;
    encode_event(schema.column(&formula.event)?, &choose_event(text, &formula, schema)?.value)
}

/// Returns the warning, if any, about the event of a formula that has been compiled.
pub(super) fn warn_about_event(text: &str, schema: &Schema) -> Vec<String> {
    let event =
        Formula::resolve(text, schema).and_then(|formula| choose_event(text, &formula, schema));
    event.into_iter().filter_map(|event| event.warning).collect()
}

/// Returns the value of a column that an encoded event stands for.
pub(super) fn decode_event(column: &str, code: f64, context: &Context) -> String {
    match variable_kind(context, column) {
        Some(VariableKind::Category { values }) => {
            values.get(code as usize).cloned().unwrap_or_default()
        }
        _ => code.to_string(),
    }
}

/// Returns a sentence that names the event, unless it is a plain "yes".
pub(super) fn describe_event(column: &str, value: &str) -> Option<String> {
    (parse_bool(value.as_bytes()) != Some(true))
        .then(|| format!("The event is the value {value:?} of {column}."))
}

/// Returns the event that the formula names, or else the one that the event rule chooses.
fn choose_event(text: &str, formula: &Formula, schema: &Schema) -> Result<FormulaEvent> {
    if let Some(value) = formula.event_level.clone() {
        return Ok(FormulaEvent { value, warning: None });
    }
    let rewrite = |literal: &str| name_event(text, literal);
    let event = FormulaEvent::choose(schema.column(&formula.event)?, Model::Curves, &rewrite);
    event.map_err(anyhow::Error::msg)?.with_context(|| format!("{} names no event", formula.event))
}

fn encode_event(column: &ColumnInfo, value: &str) -> Result<f64> {
    let name = &column.name;
    match &column.kind {
        ColumnKind::Category { values } => {
            find_index(values, value).map(|index| index as f64).with_context(|| {
                format!("{name} is never {value:?}: its values are {}", values.join(", "))
            })
        }
        ColumnKind::Number { min, max, values, .. } => {
            // A flag in which the event never occurs is valid.
            let occurs = |number: &f64| match values.as_deref() {
                Some([0.0]) | None => (min..=max).contains(&number),
                Some(values) => values.contains(number),
            };
            let number = value.trim().parse().ok().filter(occurs);
            number.with_context(|| {
                format!("{name} is never {value}: it holds numbers from {min} to {max}")
            })
        }
        ColumnKind::Date { .. } => {
            bail!("{name} holds dates; the second argument of Surv says whether the event occurred")
        }
    }
}
