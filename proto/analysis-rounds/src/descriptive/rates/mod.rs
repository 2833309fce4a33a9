//! The sums behind rates per person-time: events and time at risk by group, and their squares and products for the
//! sampling variance.
//!
//! A privacy unit's rows are added up first, to `d[g]` events and the time `t[g]` in each group `g`. The totals over the
//! groups choose the unit's rungs (see `ladder.rs`), with the limits `D >= sum d[g]` and `T >= sum t[g]`. The vectors
//! `d / D` and `t / T`, their elementwise squares and their product have non-negative elements that sum to at most 1, so
//! each has an L2 norm of at most 1, as have the same three moments of the totals. The layout divides a squared
//! norm of 1 among these vectors.

mod estimate;
mod ladder;
mod layout;
mod program;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use self::estimate::{Noisy, Rate, RateEstimates};
use self::ladder::Ladder;
use self::layout::Layout;
use self::program::{Program, Time};
use super::factor::{Factor, GroupReader, describe_groups};
use super::{distinct_names, find_number, find_variable};
use crate::account::RowCheck;
use crate::regression::{Quantity, Reader};
use crate::weight_floor::WeightFloor;
use crate::{AnalysisError, Context, Method, PublishedSum, RoundProgram, Shape};

/// The ladder of times reaches this many halvings below the longest possible time of a row.
const TIME_HALVINGS: usize = 16;

/// With persons as the unit, both ladders reach this many doublings above the most that one row can hold.
const PERSON_DOUBLINGS: usize = 12;

/// The settings of an analysis of rates. It needs manifest version 14.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rates {
    /// The time at which a row's follow-up begins; 0 if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<Quantity>,
    /// The time at which it ends.
    pub exit: Quantity,
    /// The column that says whether it ended in the event.
    pub event: String,
    /// The value of the `event` column that marks an event: a number, or a category's index.
    pub event_value: f64,
    /// The grouping columns. Each combination of their values gets its own rate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Factor>,
    /// The column of survey weights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<String>,
    /// The unit that the job's author asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub display: Option<RateDisplay>,
}

/// How rates are shown. It changes no sum, so jobs that differ only in it answer each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RateDisplay {
    /// A rate is the number of events in this many units of person-time.
    pub per: u64,
    /// The length of the unit of the formula's time, in minutes, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_minutes: Option<u32>,
    /// The length of the unit of person-time, in minutes, if the other is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_minutes: Option<u32>,
}

impl Rates {
    /// Returns the model as a formula, such as `Surv(days, died) ~ arm`.
    pub fn formula(&self) -> String {
        let names: Vec<String> = self.groups.iter().map(Factor::label).collect();
        let groups = if names.is_empty() { "1".to_owned() } else { names.join(" + ") };
        let entry = self.entry.as_ref().map(|entry| entry.label() + ", ").unwrap_or_default();
        format!("Surv({entry}{}, {}) ~ {groups}", self.exit.label(), self.event)
    }

    fn prepare(&self, context: &Context) -> Result<Program<'_>, AnalysisError> {
        let fail = |message: &str| Err(AnalysisError(message.to_owned()));
        if !self.event_value.is_finite() {
            return fail("the event indicator value must be finite");
        }
        let time = |quantity: &Quantity| -> Result<Time, AnalysisError> {
            let position = find_number(context, &quantity.column)?.0;
            Ok(Time { position, reader: Reader::new(quantity, &[], context)? })
        };
        let (entry, exit) = (self.entry.as_ref().map(time).transpose()?, time(&self.exit)?);
        let longest =
            exit.reader.range.1 - entry.as_ref().map_or(0.0, |entry| entry.reader.range.0);
        if longest < 1e-30 {
            return fail(
                "within the columns' bounds, follow-up never ends after it begins; write Surv(time, event) or \
                 Surv(start, stop, event)",
            );
        }
        let weight = self.weight.as_ref().map(|name| find_number(context, name)).transpose()?;
        let max_weight = weight.map_or(1.0, |(_, max)| max);
        if !(1e-30..=1e30).contains(&max_weight) {
            return fail("the weight column needs a positive upper bound");
        }
        let groups = GroupReader::new(&self.groups, context)?;
        let above = if context.records_per_person.is_some() { PERSON_DOUBLINGS } else { 0 };
        let layout = Layout {
            groups: groups.count,
            has_overall: !self.groups.is_empty(),
            events: Ladder { below: 0, above },
            times: Ladder { below: TIME_HALVINGS, above },
            max_weight,
            longest,
        };
        Ok(Program {
            entry,
            exit,
            event_position: find_variable(context, &self.event)?.0,
            event_value: self.event_value,
            weight_position: weight.map(|(position, _)| position),
            weight_floor: WeightFloor::new(max_weight, context),
            groups,
            layout,
            is_exact: context.is_exact,
        })
    }
}

impl Method for Rates {
    fn columns(&self) -> Vec<String> {
        let times = self.entry.iter().chain([&self.exit]).map(|time| &time.column);
        let groups = self.groups.iter().map(|factor| &factor.column);
        distinct_names(times.chain([&self.event]).chain(groups).chain(&self.weight))
    }

    fn shape(&self, context: &Context) -> Result<Shape, AnalysisError> {
        Ok(Shape { rounds: 1, length: self.prepare(context)?.layout.length() })
    }

    fn round<'a>(
        &'a self,
        context: &'a Context,
        _earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram + 'a> {
        Box::new(self.prepare(context).ok())
    }

    fn row_check<'a>(&'a self, context: &'a Context) -> RowCheck<'a> {
        let program = self.prepare(context).ok();
        Box::new(move |row, findings| {
            findings.extend(program.as_ref().and_then(|program| program.read(row).err()));
        })
    }

    fn title(&self) -> String {
        format!("Rates: {}", self.formula())
    }

    fn describe(&self, context: &Context) -> Vec<String> {
        let start = self.entry.as_ref().map_or("0".to_owned(), Quantity::label);
        let unit = if context.records_per_person.is_some() { "person" } else { "record" };
        let mut sentences = vec![
            format!(
                "The analysis estimates rates{}: the number of events (column {}) divided by the time under \
                 observation (from {start} to {}).",
                describe_groups(&self.groups),
                self.event,
                self.exit.label()
            ),
            format!(
                "For each group it releases, summed over all agencies, each {unit}'s events and time, and their squares \
                 and product. The sums are divided by the size of the {unit}'s totals, in steps of a factor of two."
            ),
        ];
        sentences
            .extend(self.weight.iter().map(|name| format!("Each record is weighted by {name}.")));
        if context.is_exact {
            sentences.push(format!(
                "Without noise, the sums can show the time and the group of a single {unit}."
            ));
        }
        sentences
    }
}
