//! `tributary survival`: Kaplan-Meier curves by group, with confidence bands and a log-rank test.

mod curve;
mod forecast;
mod formula;
mod grid;
mod log_rank;
mod report;

use anyhow::{Result, bail, ensure};
use tributary_analyses::Analysis;
use tributary_analyses::descriptive::Survival;

use self::formula::Formula;
use self::grid::GridArgs;
pub(crate) use self::report::report;
use super::groups::{check_weight, compile_groups};
use crate::{ColumnKind, Forecast, Outcome, Report, Request, Schema};

/// The options of `tributary survival`.
#[derive(Debug, Clone, clap::Args)]
pub struct SurvivalArgs {
    /// "Surv(time, event) ~ group" for one curve per group, or "Surv(time, event) ~ 1" for a single curve, where
    /// `time`, `event` and `group` are column names. If events are not coded as 1 or true, replace `event` with a
    /// comparison such as `status == 2` or `status == 'dead'`.
    #[arg(value_name = "FORMULA")]
    formula: String,
    /// The dataset's name in the catalogue or, for local files, the TABLE in DATADIR/AGENCY/TABLE.csv.
    #[arg(value_name = "TABLE")]
    table: String,
    #[command(flatten)]
    grid: GridArgs,
    /// A column of survey weights.
    #[arg(long, value_name = "COLUMN")]
    weight: Option<String>,
}

impl Request for SurvivalArgs {
    fn dataset(&self) -> &str {
        &self.table
    }

    fn columns(&self) -> Result<Option<Vec<String>>> {
        let Formula { time, event, groups, .. } = Formula::parse(&self.formula)?;
        self.grid.check()?;
        let names: std::collections::BTreeSet<String> =
            [time, event].into_iter().chain(groups).chain(self.weight.clone()).collect();
        Ok(Some(names.into_iter().collect()))
    }

    fn compile(&self, schema: &Schema) -> Result<Analysis> {
        let formula = Formula::parse(&self.formula)?;
        let event_value = event_value(&formula, schema)?;
        let (groups, group_count) = compile_groups(schema, &formula.groups)?;
        check_weight(schema, self.weight.as_deref())?;
        let intervals =
            self.grid.compile(schema, &formula.time, group_count, self.weight.is_some())?;
        let Formula { time, event, .. } = formula;
        Ok(Analysis::Survival(Survival {
            time,
            event,
            event_value,
            groups,
            intervals,
            weight: self.weight.clone(),
        }))
    }

    fn forecast(&self, _schema: &Schema, forecast: &Forecast) -> Result<Report> {
        let Analysis::Survival(survival) = &forecast.analysis else {
            bail!("the analysis is not a survival analysis")
        };
        forecast::report(survival, forecast)
    }

    fn finish(&self, _schema: &Schema, outcome: &Outcome) -> Result<Report> {
        outcome.report()
    }
}

/// Returns the encoded value of the event column that denotes an event: a number, or a category's index.
fn event_value(formula: &Formula, schema: &Schema) -> Result<f64> {
    let Formula { time, event, event_level, .. } = formula;
    let remedy = format!("specify which value is the event, as in Surv({time}, {event} == VALUE)");
    match (&schema.column(event)?.kind, event_level) {
        (ColumnKind::Category { values }, level) => {
            let position =
                |text: &str| values.iter().position(|value| value.eq_ignore_ascii_case(text));
            let found = match level {
                Some(level) => {
                    values.iter().position(|value| value == level).or_else(|| position(level))
                }
                // If the formula names no event value, the column must be binary, and its value `true`, `1` or `yes`
                // denotes the event.
                None => [("true", "false"), ("1", "0"), ("yes", "no")].into_iter().find_map(
                    |(yes, no)| {
                        position(yes)
                            .filter(|_| values.len() == 1 + usize::from(position(no).is_some()))
                    },
                ),
            };
            let Some(index) = found else {
                bail!("the values of {event} are {}; {remedy}", values.join(", "))
            };
            Ok(index as f64)
        }
        (ColumnKind::Number { min, max, values, .. }, Some(level)) => {
            let occurs = |number: &f64| {
                values
                    .as_ref()
                    .map_or((min..=max).contains(&number), |values| values.contains(number))
            };
            let Some(number) = level.parse().ok().filter(occurs) else {
                bail!("{event} is never {level}: it holds numbers from {min} to {max}; {remedy}")
            };
            Ok(number)
        }
        (ColumnKind::Number { min, max, values, is_whole }, None) => {
            let is_binary = match values {
                Some(values) => values.iter().all(|value| [0.0, 1.0].contains(value)),
                None => (*min, *max) == (0.0, 1.0) && *is_whole != Some(false),
            };
            ensure!(is_binary, "{event} holds numbers other than 0 and 1; {remedy}");
            Ok(1.0)
        }
        (ColumnKind::Date { .. }, _) => bail!(
            "{event} holds dates; the second argument of Surv says whether the event occurred"
        ),
    }
}

#[cfg(test)]
mod tests;
