//! Converts between the description of a column on a card and its type in an expression.

use anyhow::{Result, ensure};
use tributary_analysis_rounds::derived::{Domain, Output, Type};
use tributary_job::catalogue::{CategoryCard, ColumnCard, DateCard, NumberCard};
use tributary_job::query::{Column, TimePart, TimeUnit};
use tributary_value::calendar::Moment;

use crate::{ColumnInfo, ColumnKind};

/// Maximum magnitude of a derived variable's bounds, which is that of a regression's inputs.
const MAX_BOUND: f64 = 1e30;

/// Maximum magnitude of a derived date's day number.
const MAX_DAYS: f64 = 700_000.0;

/// Returns a column as a query lists it for an analysis or an expression.
pub(crate) fn query_column(column: &ColumnInfo) -> Column {
    match &column.kind {
        ColumnKind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
        ColumnKind::Date { min, max } => Column::Time {
            column: column.name.clone(),
            part: TimePart::Unit(TimeUnit::Day),
            min: *min,
            max: *max,
        },
        ColumnKind::Category { values } => Column::Text { values: values.clone() },
    }
}

pub(super) fn input_type(column: &ColumnInfo) -> Type {
    match &column.kind {
        ColumnKind::Number { values: Some(values), .. } => {
            Type::Number(Domain::from_values(values.iter().copied()))
        }
        ColumnKind::Number { min, max, is_whole, .. } => {
            Type::Number(Domain::from_bounds(*min, *max, *is_whole == Some(true)))
        }
        ColumnKind::Date { min, max } => Type::Date(Domain::from_bounds(*min, *max, true)),
        ColumnKind::Category { values } => Type::Category(values.clone()),
    }
}

/// Describes a derived variable as a card would.
pub(super) fn describe_output(Output { name, kind, unit, .. }: &Output) -> Result<ColumnCard> {
    let mut card = ColumnCard::default();
    match kind {
        Type::Category(levels) => {
            ensure!(!levels.is_empty(), "{name} is always missing; check its expression");
            card.event = Column::is_boolean(levels).then(|| "true".to_owned());
            card.category = Some(CategoryCard::from_values(levels.clone()));
        }
        Type::Number(domain) => {
            check_bounds(name, domain, MAX_BOUND)?;
            let (min, max) = round_outwards(domain);
            let (unit, values) =
                (unit.unwrap_or_default().to_owned(), domain.values.clone().unwrap_or_default());
            card.number = Some(NumberCard {
                min,
                max,
                unit,
                whole: domain.is_whole,
                values,
                ..NumberCard::default()
            });
        }
        Type::Date(domain) => {
            check_bounds(name, domain, MAX_DAYS)?;
            let date = |days: f64| Moment { days: days.floor() as i64, seconds: None }.to_string();
            card.date =
                Some(DateCard { min: date(domain.min), max: date(domain.max), time: false });
        }
    }
    Ok(card)
}

fn check_bounds(name: &str, Domain { min, max, .. }: &Domain, limit: f64) -> Result<()> {
    ensure!(
        min <= max,
        "{name} has no value within the bounds on the dataset cards; check its expression"
    );
    ensure!(
        min.abs().max(max.abs()) <= limit,
        "the bounds on the dataset cards give {name} no usable bounds, for example because a divisor or the argument \
         of a logarithm can be near 0. State limits in its expression, as in clamp(weight / height^2, 10, 80)"
    );
    Ok(())
}

/// Returns the bounds of a continuous number, widened to about three significant digits.
fn round_outwards(domain: &Domain) -> (f64, f64) {
    let Domain { min, max, is_whole: false, values: None } = *domain else {
        return (domain.min, domain.max);
    };
    let round = |bound: f64, direction: fn(f64) -> f64| {
        let exponent = bound.abs().min(max - min).log10().floor() - 2.0;
        // Dividing by a power of ten that is exact gives the number nearest to a short decimal.
        let power = 10_f64.powi(exponent.abs() as i32);
        let rounded = if exponent < 0.0 {
            direction(bound * power) / power
        } else {
            direction(bound / power) * power
        };
        if rounded.is_finite() { rounded } else { bound }
    };
    (round(min, f64::floor), round(max, f64::ceil))
}
