//! The unit of a number that is computed from dates.

use tributary_value::expression::Arithmetic;

use super::Domain;
use super::step::{Binary, Step, Unary};

/// What is known about a number's unit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeUnit {
    /// `days` or `years`, if the number is a time between dates.
    pub name: Option<&'static str>,
    /// Whether the number is computed from completed years, which lack the last part of a year.
    pub has_completed_years: bool,
}

impl TimeUnit {
    /// The unit of the difference of two dates.
    pub(super) const DAYS: Self = Self { name: Some("days"), has_completed_years: false };

    /// Returns the unit that a step takes from its operands. The slices describe the earlier steps.
    pub(super) fn of_step(step: &Step, units: &[Self], domains: &[Domain]) -> Self {
        use Arithmetic::{Add, Divide, Max, Min, Subtract};
        let is_year = |step: usize| 365.0 <= domains[step].min && domains[step].max <= 365.25;
        let from = |name: Option<&'static str>, operands: &[usize]| Self {
            name,
            has_completed_years: operands.iter().any(|step| units[*step].has_completed_years),
        };
        match *step {
            Step::Binary(Binary::Years, ..) => {
                Self { name: Some("years"), has_completed_years: true }
            }
            Step::Binary(Binary::Arithmetic(Divide), days, year)
                if units[days].name == Some("days") && is_year(year) =>
            {
                from(Some("years"), &[days])
            }
            Step::Binary(Binary::Arithmetic(Add | Subtract | Min | Max), first, second)
            | Step::Select { then: first, otherwise: second, .. }
            | Step::Coalesce(first, second) => {
                from(units[first].name.or(units[second].name), &[first, second])
            }
            Step::Binary(Binary::Arithmetic(_), first, second) => from(None, &[first, second]),
            Step::Unary(Unary::Numeric(_) | Unary::Round(_), value) => from(None, &[value]),
            Step::Clamp { value, .. } => units[value],
            _ => Self::default(),
        }
    }
}
