//! Describes the columns that nodes compute from other columns, as dataset cards describe stored ones.

use tributary_catalogue::{CategoryCard, ColumnCard, DateCard, NumberCard};
use tributary_job::analyses::derived::{Domain, Output, Type};
use tributary_job::query::Column;
use tributary_value::calendar::Moment;

/// Maximum magnitude of a derived variable's bounds, which is that of a regression's inputs.
const MAX_BOUND: f64 = 1e30;

/// Maximum magnitude of a derived date's day number.
const MAX_DAYS: f64 = 700_000.0;

/// Describes the column of overlap weights, which are probabilities.
pub fn describe_overlap_weight() -> ColumnCard {
    let number = Some(NumberCard { min: 0.0, max: 1.0, ..NumberCard::default() });
    ColumnCard { number, ..ColumnCard::default() }
}

/// Describes a derived variable as a card would.
///
/// # Errors
/// If the variable has no value or no usable bounds.
pub fn describe_output(Output { name, kind, unit, .. }: &Output) -> Result<ColumnCard, String> {
    let mut card = ColumnCard::default();
    match kind {
        Type::Category(levels) => {
            if levels.is_empty() {
                return Err(format!("{name} is always missing; check its expression"));
            }
            card.event = Column::is_boolean(levels).then(|| "true".to_owned());
            card.category = Some(CategoryCard::from_values(levels.clone()));
        }
        Type::Number(domain) => {
            check_bounds(name, domain, MAX_BOUND)?;
            let (min, max) = round_outwards(domain);
            let (unit, values) = (
                unit.name.unwrap_or_default().to_owned(),
                domain.values.clone().unwrap_or_default(),
            );
            card.number = Some(NumberCard {
                min,
                max,
                unit,
                whole: domain.is_whole,
                values,
                ..NumberCard::default()
            });
        }
        Type::Date(domain) | Type::Timestamp(domain) => {
            check_bounds(name, domain, MAX_DAYS)?;
            let date = |days: f64| Moment { days: days.floor() as i64, seconds: None }.to_string();
            let time = matches!(kind, Type::Timestamp(_));
            card.date = Some(DateCard { min: date(domain.min), max: date(domain.max), time });
        }
    }
    Ok(card)
}

fn check_bounds(name: &str, Domain { min, max, .. }: &Domain, limit: f64) -> Result<(), String> {
    if min > max || min.is_nan() || max.is_nan() {
        return Err(format!(
            "{name} has no value within the bounds on the dataset cards; check its expression"
        ));
    }
    if min.abs().max(max.abs()) > limit {
        return Err(format!(
            "the bounds on the dataset cards give {name} no usable bounds, for example because a divisor or the argument \
         of a logarithm can be near 0. State limits in its expression, as in clamp(weight / height^2, 10, 80)"
        ));
    }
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
