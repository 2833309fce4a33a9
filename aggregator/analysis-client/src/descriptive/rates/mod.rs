//! `tributary rates`: events per person-time by group, with confidence intervals.

mod report;
#[cfg(test)]
mod tests;
mod unit;

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::Overlap;
use tributary_analysis_rounds::descriptive::Rates;
use tributary_analysis_rounds::regression::Quantity;

use self::unit::{RateUnit, UnitArgs};
use super::event::{compile_event, warn_about_event};
use super::formula::Formula;
use super::groups::{check_weight, compile_groups};
use crate::request::overlap_weight;
use crate::{ColumnKind, Forecast, Outcome, Report, Request, Schema};

/// The options of `tributary rates`.
#[derive(Debug, Clone, clap::Args)]
pub struct RatesArgs {
    /// "Surv(time, event) ~ group" for one rate per group, or "Surv(time, event) ~ 1" for a single rate. For follow-up
    /// that begins late or is split into several rows, write "Surv(start, stop, event)" with two times or two dates. The
    /// event and the groups are written as for `tributary survival`.
    #[arg(value_name = "FORMULA")]
    formula: String,
    /// The dataset's name in the catalogue or, for local files, the TABLE in DATADIR/AGENCY/TABLE.csv.
    #[arg(value_name = "TABLE")]
    table: String,
    #[command(flatten)]
    unit: UnitArgs,
    /// A column of survey weights.
    #[arg(long, value_name = "COLUMN")]
    weight: Option<String>,
    /// The largest number of events that one person can have. Event counts per person are capped to limit the noise,
    /// and this option raises the cap to at least N. A higher cap widens the confidence intervals, but spends no
    /// further budget [default: about twice the largest count per person that can be detected despite the noise].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
    max_events: Option<u32>,
}

impl RatesArgs {
    /// Returns the unit that these options ask for. Reused sums may be those of a job that asked for another.
    fn rate_unit(&self, rates: &Rates, schema: &Schema) -> Result<RateUnit> {
        Ok(RateUnit::from_display(Some(self.unit.resolve(rates, schema)?)))
    }

    /// Returns the warnings about the meaning of the event and of the time.
    fn cautions(&self, rates: &Rates, schema: &Schema) -> Vec<String> {
        let mut cautions = warn_about_event(&self.formula, schema);
        cautions.extend(self.unit.warn_about_conflict(rates, schema));
        cautions
    }
}

impl Request for RatesArgs {
    fn dataset(&self) -> &str {
        &self.table
    }

    fn columns(&self) -> Result<Option<Vec<String>>> {
        Ok(Some(Formula::parse(&self.formula)?.columns(self.weight.as_ref())))
    }

    fn compile(&self, schema: &Schema) -> Result<Analysis> {
        let formula = Formula::resolve(&self.formula, schema)?;
        let entry = formula.entry.as_ref().map(|term| term.resolve(schema)).transpose()?;
        let exit = formula.time.resolve(schema)?;
        check_times(entry.as_ref(), &exit, schema)?;
        check_weight(schema, self.weight.as_deref())?;
        let groups = formula.groups.iter().map(|term| term.resolve(schema));
        let rates = Rates {
            entry,
            exit,
            event_value: compile_event(&self.formula, schema)?,
            groups: compile_groups(schema, &groups.collect::<Result<Vec<_>>>()?)?.0,
            event: formula.event,
            weight: self.weight.as_ref().map(|name| schema.spelling(name)),
            display: None,
        };
        let display = Some(self.unit.resolve(&rates, schema)?);
        Ok(Analysis::Rates(Rates { display, ..rates }))
    }

    fn weighted_by(&self, _overlap: &Overlap) -> Result<Box<dyn Request>> {
        Ok(Box::new(Self { weight: overlap_weight(self.weight.as_deref())?, ..self.clone() }))
    }

    fn forecast(&self, schema: &Schema, forecast: &Forecast) -> Result<Report> {
        let rates = as_rates(&forecast.analysis)?;
        let report = report::forecast(rates, forecast, self.rate_unit(rates, schema)?)?;
        Ok(report.with_cautions(self.cautions(rates, schema)))
    }

    fn finish(&self, schema: &Schema, outcome: &Outcome) -> Result<Report> {
        let rates = as_rates(&outcome.analysis)?;
        let report =
            report::result(rates, outcome, self.rate_unit(rates, schema)?, self.max_events)?;
        Ok(outcome.account_for_rows(report).with_cautions(self.cautions(rates, schema)))
    }
}

/// Computes the rates from the published sum, in the unit that the job's author asked for.
pub(crate) fn report(rates: &Rates, outcome: &Outcome) -> Result<Report> {
    report::result(rates, outcome, RateUnit::from_display(rates.display), None)
}

fn as_rates(analysis: &Analysis) -> Result<&Rates> {
    let Analysis::Rates(rates) = analysis else { bail!("the analysis is not one of rates") };
    Ok(rates)
}

/// Checks that the times are a duration, two numbers or two dates.
fn check_times(entry: Option<&Quantity>, exit: &Quantity, schema: &Schema) -> Result<()> {
    let is_date = |time: &Quantity| match schema.column(&time.column)?.kind {
        ColumnKind::Category { .. } => {
            bail!("{} does not hold numbers, so it cannot be a time in Surv", time.column)
        }
        ColumnKind::Date { .. } => Ok(true),
        ColumnKind::Number { .. } => Ok(false),
    };
    ensure!(
        entry.map(is_date).transpose()?.unwrap_or(false) == is_date(exit)?,
        "Surv needs a duration, two numbers or two dates; for dates, write Surv(start, stop, event)"
    );
    Ok(())
}
