//! The unit in which rates are shown, such as "per 1,000 person-years". It changes no sum, so another unit costs no
//! privacy budget.

use anyhow::{Result, bail, ensure};
use clap::ValueEnum as _;
use tributary_analysis_rounds::descriptive::{RateDisplay, Rates};
use tributary_analysis_rounds::regression::{Quantity, Transformation};

use crate::descriptive::display::format_count;
use crate::{ColumnKind, Schema};

const DEFAULT_PER: u64 = 1000;

/// A converted time has a named unit if it is within this share of it, as days divided by 365 or by 30 are.
const NAMING_TOLERANCE: f64 = 0.02;

/// The options that choose the unit.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct UnitArgs {
    /// Give the events per N units of person-time.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_PER, value_parser = clap::value_parser!(u64).range(1..))]
    per: u64,
    /// The unit of person-time in the result [default: years, if the unit of the formula's time is known].
    #[arg(long, value_name = "UNIT")]
    unit: Option<TimeUnit>,
    /// The unit of the formula's time [default: the `unit` on the dataset cards; days for dates].
    #[arg(long, value_name = "UNIT")]
    time_in: Option<TimeUnit>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum TimeUnit {
    #[value(aliases = ["year", "yr", "y"])]
    Years,
    #[value(aliases = ["month", "mo"])]
    Months,
    #[value(aliases = ["week", "wk"])]
    Weeks,
    #[value(aliases = ["day", "d"])]
    Days,
    #[value(aliases = ["hour", "hr", "h"])]
    Hours,
    #[value(aliases = ["minute", "min"])]
    Minutes,
}

/// How times and rates are shown.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct RateUnit {
    /// A rate is the number of events in this much time.
    pub(super) per: u64,
    /// The factor that converts the formula's time.
    pub(super) time_factor: f64,
    unit: Option<TimeUnit>,
}

impl UnitArgs {
    pub(super) fn resolve(&self, rates: &Rates, schema: &Schema) -> Result<RateDisplay> {
        let found = find_unit(&rates.exit, schema);
        if let Some(entry) = &rates.entry
            && let Some((start, stop)) = find_unit(entry, schema).zip(found)
        {
            ensure!(
                start == stop || self.time_in.is_some(),
                "{} is in {}, but {} is in {}; convert one of them in the formula",
                entry.label(),
                start.name(),
                rates.exit.label(),
                stop.name()
            );
        }
        let Some(source) = self.time_in.or(found) else {
            if self.unit.is_some() {
                bail!(
                    "--unit needs the unit of {}, which the dataset cards do not state; add it, as in --time-in days",
                    rates.exit.label()
                );
            }
            return Ok(RateDisplay { per: self.per, time_minutes: None, unit_minutes: None });
        };
        Ok(RateDisplay {
            per: self.per,
            time_minutes: Some(source.minutes()),
            unit_minutes: Some(self.unit.unwrap_or(TimeUnit::Years).minutes()),
        })
    }

    /// Returns a warning if `--time-in` contradicts the unit that follows from the cards and the formula.
    pub(super) fn warn_about_conflict(&self, rates: &Rates, schema: &Schema) -> Option<String> {
        let (given, found) = self.time_in.zip(find_unit(&rates.exit, schema))?;
        (given != found).then(|| {
            format!(
                "The rates take {} to be in {}, as --time-in says, but by the cards and the formula it is in {}.",
                rates.exit.label(),
                given.name(),
                found.name()
            )
        })
    }
}

impl RateUnit {
    /// Returns the unit that `display` states, or else the formula's own unit, which has no name.
    pub(super) fn from_display(display: Option<RateDisplay>) -> Self {
        let named = |minutes: Option<u32>| {
            TimeUnit::value_variants().iter().copied().find(|unit| Some(unit.minutes()) == minutes)
        };
        let per = display.map_or(DEFAULT_PER, |display| display.per.max(1));
        let units = display
            .and_then(|display| named(display.time_minutes).zip(named(display.unit_minutes)));
        Self {
            per,
            time_factor: units.map_or(1.0, |(source, unit)| source.days() / unit.days()),
            unit: units.map(|(_, unit)| unit),
        }
    }

    /// Returns the name of the unit of time, such as "years", if it is known.
    pub(super) fn name(self) -> Option<&'static str> {
        self.unit.map(TimeUnit::name)
    }

    /// Returns "person-years" or the like.
    pub(super) fn time_label(self) -> String {
        self.name().map_or("units of person-time".to_owned(), |name| format!("person-{name}"))
    }

    /// Returns "per 1,000 person-years" or the like.
    pub(super) fn rate_label(self) -> String {
        format!("per {} {}", format_count(self.per as f64), self.time_label())
    }

    /// Converts events per unit of the formula's time.
    pub(super) fn convert_rate(self, rate: f64) -> f64 {
        rate * self.per as f64 / self.time_factor
    }
}

impl TimeUnit {
    /// A year has 365.25 days, and a month is a twelfth of that.
    fn minutes(self) -> u32 {
        match self {
            Self::Years => 525_960,
            Self::Months => 43_830,
            Self::Weeks => 10_080,
            Self::Days => 1440,
            Self::Hours => 60,
            Self::Minutes => 1,
        }
    }

    fn days(self) -> f64 {
        f64::from(self.minutes()) / f64::from(Self::Days.minutes())
    }

    fn name(self) -> &'static str {
        match self {
            Self::Years => "years",
            Self::Months => "months",
            Self::Weeks => "weeks",
            Self::Days => "days",
            Self::Hours => "hours",
            Self::Minutes => "minutes",
        }
    }
}

/// Returns the unit of a time, if its card states one and its operations lead to another with a name.
fn find_unit(time: &Quantity, schema: &Schema) -> Option<TimeUnit> {
    let column = schema.column(&time.column).ok()?;
    let stated = match column.kind {
        ColumnKind::Date { .. } => TimeUnit::Days,
        _ => {
            let seconds =
                tributary_value::time_unit::seconds_in(&column.card.number.as_ref()?.unit)?;
            *TimeUnit::value_variants().iter().find(|unit| 60 * unit.minutes() == seconds)?
        }
    };
    let days =
        time.operations.iter().try_fold(stated.days(), |days, operation| match *operation {
            Transformation::Multiply(factor) => Some(days / factor),
            Transformation::Divide(divisor) => Some(days * divisor),
            Transformation::Add(_) => Some(days),
            _ => None,
        })?;
    let mut units = TimeUnit::value_variants().iter().copied();
    units.find(|unit| (days / unit.days() - 1.0).abs() < NAMING_TOLERANCE)
}
