//! Names the column for which a regression leaves a row out. Only [`Design::read`] decides whether it does.

use super::design::Design;
use super::reader::Reader;
use super::spec::{Family, Regression};
use crate::account::{Fate, Finding, Omission, RowCheck};
use crate::{Context, VariableKind};

/// Returns the check of a model's rows.
pub(super) fn row_check<'a>(model: &'a Regression, context: &'a Context) -> RowCheck<'a> {
    let Ok(design) = Design::new(model, context) else { return Box::new(|_, _| ()) };
    let position = |name: &str| context.variables.iter().position(|variable| variable.name == name);
    let (outcome, duration) = model.response.quantities();
    let is_poisson = design.family == Family::Poisson;
    let inputs = model.inputs.iter().zip(&design.inputs);
    let inputs = inputs.map(|(input, reader)| (&input.quantity.column, reader, false));
    let duration = duration.zip(design.duration.as_ref());
    let duration = duration.map(|(quantity, reader)| (&quantity.column, reader, is_poisson));
    let weight = model.weight.as_ref().zip(design.weight.as_ref());
    let sources = [(&outcome.column, &design.outcome, false)].into_iter().chain(duration);
    let cox = model.cox.quantities().zip(design.cox.entry.iter().chain(&design.cox.stratifiers));
    let sources = sources.chain(cox.map(|(quantity, reader)| (&quantity.column, reader, false)));
    let sources = sources.chain(inputs).chain(weight.map(|(name, reader)| (name, reader, true)));
    let sources = sources.filter_map(|(name, reader, is_positive)| {
        let variable = position(name)?;
        let has_list = !reader.codes.is_empty()
            || matches!(context.variables.get(variable)?.kind, VariableKind::Category { .. });
        let reason = if has_list { Omission::Unlisted } else { Omission::Invalid };
        Some(Source { variable, reader: reader.clone(), is_positive, reason })
    });
    let sources: Vec<Source> = sources.collect();
    let exit = model.exit_column().and_then(position);
    let mut inputs = vec![0.0; design.inputs.len()];
    Box::new(move |row, findings| {
        if design.read(row, 0, &mut inputs).is_none() {
            let cause = sources.iter().find(|source| !source.accepts(row));
            if let Some(variable) = exit.filter(|_| cause.is_none() && !is_in_order(&design, row)) {
                let reason = Omission::of_early_exit(design.cox.entry.is_some());
                return findings.push(Finding { fate: Fate::LeftOut(reason), variable });
            }
            // If every cell can be read, the outcome, which is the first source, does not suit the family.
            let cause = cause.or(sources.first());
            findings
                .extend(cause.map(|cause| Finding::unusable(row, cause.variable, cause.reason)));
        }
    })
}

/// Whether a row of a Cox model enters before its exit.
fn is_in_order(design: &Design, row: &[f64]) -> bool {
    let exit = design.duration.as_ref().and_then(|time| time.read(row, 0));
    let times = design.cox.read_entry(row, 0).zip(exit);
    times.is_none_or(|(entry, exit)| design.cox.is_in_order(entry, exit))
}

/// A quantity that the model reads from a column.
struct Source {
    variable: usize,
    reader: Reader,
    /// Whether the model needs a positive value.
    is_positive: bool,
    /// Why a value that is not missing can be unusable.
    reason: Omission,
}

impl Source {
    fn accepts(&self, row: &[f64]) -> bool {
        self.reader.read(row, 0).is_some_and(|value| value > 0.0 || !self.is_positive)
    }
}
