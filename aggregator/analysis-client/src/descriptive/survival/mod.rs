//! `tributary survival`: Kaplan-Meier curves by group, with confidence bands and a log-rank test.

mod curve;
mod forecast;
mod grid;
mod log_rank;
mod report;
mod resolution;

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::Overlap;
use tributary_analysis_rounds::descriptive::Survival;

use self::grid::GridArgs;
pub(crate) use self::report::report;
use super::event::{compile_event, warn_about_event};
use super::formula::Formula;
use super::groups::{check_weight, compile_groups};
use crate::request::overlap_weight;
use crate::{Forecast, Outcome, Report, Request, Schema};

/// The options of `tributary survival`.
#[derive(Debug, Clone, clap::Args)]
pub struct SurvivalArgs {
    /// "Surv(time, event) ~ group" for one curve per group, or "Surv(time, event) ~ 1" for a single curve, where
    /// `time`, `event` and `group` are column names. To name the value that is the event, replace `event` with a
    /// comparison such as `status == 2` or `status == 'dead'`. The time may change its unit, as in `days/365.25`, and a
    /// group may be a comparison, as in `I(age > 65)`.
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
        let formula = Formula::parse(&self.formula)?;
        ensure!(
            formula.entry.is_none(),
            "Kaplan-Meier curves do not support entry times; give Surv(start, stop, event) to `tributary regress` or `tributary rates`"
        );
        self.grid.check()?;
        Ok(Some(formula.columns(self.weight.as_ref())))
    }

    fn compile(&self, schema: &Schema) -> Result<Analysis> {
        self.columns()?;
        let formula = Formula::resolve(&self.formula, schema)?;
        let event_value = compile_event(&self.formula, schema)?;
        let groups = formula.groups.iter().map(|term| term.resolve(schema));
        let (groups, group_count) = compile_groups(schema, &groups.collect::<Result<Vec<_>>>()?)?;
        let time = formula.time.resolve(schema)?;
        check_weight(schema, self.weight.as_deref())?;
        let intervals = self.grid.compile(schema, &time, group_count, self.weight.is_some())?;
        Ok(Analysis::Survival(Survival {
            time: time.column,
            time_operations: time.operations,
            event: formula.event,
            event_value,
            groups,
            intervals,
            weight: self.weight.as_ref().map(|name| schema.spelling(name)),
        }))
    }

    fn weighted_by(&self, _overlap: &Overlap) -> Result<Box<dyn Request>> {
        Ok(Box::new(Self { weight: overlap_weight(self.weight.as_deref())?, ..self.clone() }))
    }

    fn forecast(&self, schema: &Schema, forecast: &Forecast) -> Result<Report> {
        let Analysis::Survival(survival) = &forecast.analysis else {
            bail!("the analysis is not a survival analysis")
        };
        Ok(forecast::report(survival, forecast)?
            .with_cautions(warn_about_event(&self.formula, schema)))
    }

    fn finish(&self, schema: &Schema, outcome: &Outcome) -> Result<Report> {
        Ok(outcome.report()?.with_cautions(warn_about_event(&self.formula, schema)))
    }
}

#[cfg(test)]
mod tests;
