//! The numbers that a step can give if every column is within its public bounds, by interval arithmetic.

use serde::{Deserialize, Serialize};
use tributary_value::expression::{Arithmetic, DatePart, Numeric};

use super::step::{Binary, State, Step, Unary, Value};

/// Maximum number of values that a domain lists.
const MAX_LISTED_VALUES: usize = 100;

/// Maximum number of pairs of listed values on which a function of two numbers is tried.
const MAX_PAIRS: usize = 400;

/// The possible values of a number or a date.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Domain {
    /// The lower bound, which may be infinite. It exceeds `max` if there is never a value.
    pub min: f64,
    /// The upper bound, which may be infinite.
    pub max: f64,
    /// Whether all values are known to be whole numbers.
    pub is_whole: bool,
    /// The values in ascending order, if they are known and few.
    pub values: Option<Vec<f64>>,
}

impl Domain {
    /// Creates the domain between two bounds.
    pub fn from_bounds(min: f64, max: f64, is_whole: bool) -> Self {
        if is_whole && min <= max && max - min < MAX_LISTED_VALUES as f64 {
            let numbers = (0..MAX_LISTED_VALUES).map(|step| min.ceil() + step as f64);
            return Self::from_values(numbers.filter(|number| *number <= max));
        }
        Self { min, max, is_whole, values: None }
    }

    /// Creates the domain of the finite numbers among these.
    pub fn from_values(numbers: impl IntoIterator<Item = f64>) -> Self {
        // Adding 0.0 turns -0.0 into 0.0.
        let finite =
            numbers.into_iter().filter(|number| number.is_finite()).map(|number| number + 0.0);
        let mut values: Vec<f64> = finite.collect();
        values.sort_by(f64::total_cmp);
        values.dedup();
        Self {
            min: values.first().copied().unwrap_or(f64::INFINITY),
            max: values.last().copied().unwrap_or(f64::NEG_INFINITY),
            is_whole: values.iter().all(|value| value.fract() == 0.0),
            values: (values.len() <= MAX_LISTED_VALUES).then_some(values),
        }
    }

    /// Returns the domain of a step that is not an input. `earlier` has those of the earlier steps.
    pub(super) fn of_step(step: &Step, earlier: &[Self]) -> Self {
        let unbounded = Self::from_bounds(f64::NEG_INFINITY, f64::INFINITY, false);
        let of = |step: &usize| earlier.get(*step).unwrap_or(&unbounded);
        let present = |value: &Value| (value.state == State::Present).then_some(value.number);
        match step {
            Step::Input(_) => unbounded.clone(),
            Step::Constant(value) => Self::from_values(present(value)),
            Step::Lookup(_, table) => Self::from_values(table.iter().filter_map(present)),
            Step::Logic { .. } | Step::IsMissing(_) | Step::Binary(Binary::Compare(_), ..) => {
                Self::from_values([0.0, 1.0])
            }
            Step::Select { then: first, otherwise: second, .. } | Step::Coalesce(first, second) => {
                of(first).union(of(second))
            }
            Step::Clamp { value, low, high } => {
                let is_whole =
                    [low, high].iter().all(|end| end.is_infinite() || end.fract() == 0.0);
                of(value).map(|number| number.max(*low).min(*high), is_whole && of(value).is_whole)
            }
            Step::Unary(function, operand) => of(operand).after_unary(function),
            Step::Binary(function, left, right) => of(left).after_binary(*function, of(right)),
        }
    }

    fn union(&self, other: &Self) -> Self {
        match (&self.values, &other.values) {
            (Some(own), Some(others)) => Self::from_values(own.iter().chain(others).copied()),
            _ => Self {
                min: self.min.min(other.min),
                max: self.max.max(other.max),
                is_whole: self.is_whole && other.is_whole,
                values: None,
            },
        }
    }

    fn after_unary(&self, function: &Unary) -> Self {
        let is_whole = match function {
            Unary::Part(DatePart::Month) => return Self::from_bounds(1.0, 12.0, true),
            Unary::Part(DatePart::Day) => return Self::from_bounds(1.0, 31.0, true),
            Unary::Part(DatePart::Weekday) => return Self::from_bounds(1.0, 7.0, true),
            Unary::Part(DatePart::Hour) => return Self::from_bounds(0.0, 23.0, true),
            Unary::Position(list) | Unary::Interval(list) => {
                return Self::from_bounds(0.0, list.len() as f64, true);
            }
            Unary::Numeric(Numeric::Floor | Numeric::Ceiling | Numeric::Truncate)
            | Unary::Round(0)
            | Unary::Part(_) => true,
            Unary::Numeric(Numeric::Abs) | Unary::Round(_) | Unary::ToSecond => self.is_whole,
            Unary::Numeric(_) => false,
        };
        self.map(|number| function.apply(number), is_whole)
    }

    /// Returns the image under a function that is monotonic on each side of 0.
    fn map(&self, function: impl Fn(f64) -> f64, is_whole: bool) -> Self {
        if let Some(values) = &self.values {
            return Self::from_values(values.iter().copied().map(function));
        }
        let points = self.critical_points().into_iter();
        Self::hull(points.map(|point| self.exclude_pole(point, function(point))), is_whole)
    }

    /// Returns the image under a function that is monotonic in each operand on each side of 0, so that its extremes
    /// are at pairs of critical points.
    fn after_binary(&self, function: Binary, right: &Self) -> Self {
        let are_whole = self.is_whole && right.is_whole;
        let is_whole = match function {
            Binary::Arithmetic(Arithmetic::Power) if self.min < 0.0 && right.min < right.max => {
                return Self::from_bounds(f64::NEG_INFINITY, f64::INFINITY, false);
            }
            Binary::Arithmetic(Arithmetic::Power) => are_whole && right.min >= 0.0,
            Binary::Arithmetic(Arithmetic::Divide) => false,
            Binary::Arithmetic(_) => are_whole,
            Binary::Compare(_) | Binary::Years => true,
        };
        let results = |lefts: &[f64], rights: &[f64]| -> Vec<f64> {
            let pairs = lefts.iter().flat_map(|a| rights.iter().map(move |b| (*a, *b)));
            let result = |(a, b)| match function {
                Binary::Arithmetic(Arithmetic::Divide) => {
                    right.exclude_pole(b, function.apply(a, b))
                }
                Binary::Arithmetic(Arithmetic::Power) => self.exclude_pole(a, function.apply(a, b)),
                _ => function.apply(a, b),
            };
            pairs.map(result).collect()
        };
        match (&self.values, &right.values) {
            (Some(lefts), Some(rights)) if lefts.len() * rights.len() <= MAX_PAIRS => {
                Self::from_values(results(lefts, rights))
            }
            _ => Self::hull(results(&self.critical_points(), &right.critical_points()), is_whole),
        }
    }

    /// Returns the bounds, 0, and the values next to 0. For a continuous number, those are 0.0 and -0.0, at which a
    /// function gives its limit.
    fn critical_points(&self) -> Vec<f64> {
        let (below, above) = match &self.values {
            Some(values) => (
                values.iter().copied().rfind(|value| *value < 0.0).unwrap_or(0.0),
                values.iter().copied().find(|value| *value > 0.0).unwrap_or(0.0),
            ),
            None if self.is_whole => (-1.0, 1.0),
            None => (-0.0, 0.0),
        };
        let upper = if self.max == 0.0 && self.min < 0.0 { -0.0 } else { self.max };
        let zero = if self.max > 0.0 { 0.0 } else { upper };
        let below = if self.min < 0.0 { below } else { zero };
        let above = if self.max > 0.0 { above } else { zero };
        let points = [self.min + 0.0, upper, zero, below, above].into_iter();
        points.filter(|point| (self.min..=self.max).contains(point)).collect()
    }

    /// Returns NaN instead of an infinite `result` at an isolated 0. That value is undefined, and no others are near.
    fn exclude_pole(&self, operand: f64, result: f64) -> f64 {
        let is_isolated = operand == 0.0 && (self.is_whole || self.values.is_some());
        if is_isolated && result.is_infinite() { f64::NAN } else { result }
    }

    /// Returns the smallest interval that contains the numbers, ignoring NaN.
    fn hull(numbers: impl IntoIterator<Item = f64>, is_whole: bool) -> Self {
        let widen = |(min, max): (f64, f64), number: f64| (min.min(number), max.max(number));
        let (min, max) = numbers.into_iter().fold((f64::INFINITY, f64::NEG_INFINITY), widen);
        Self::from_bounds(min + 0.0, max + 0.0, is_whole)
    }
}
