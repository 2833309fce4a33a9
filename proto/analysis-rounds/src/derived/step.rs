//! The steps of a compiled expression, and what each computes for one row.
//!
//! No step is skipped: both branches of a condition are computed, a list is compared to its end, and a value that is
//! missing or undefined takes part as a placeholder number.

use std::hint::select_unpredictable as select;

use tributary_value::calendar::{Moment, SECONDS_PER_DAY};
use tributary_value::expression::{Arithmetic, Comparison, DatePart, Numeric, round_to_places};

/// The number in a value that is not present. No function takes a shortcut for it, as some do for 0, 1 and NaN.
const PLACEHOLDER: f64 = 1.5;

/// Larger magnitudes are undefined, and smaller ones are 0. Products and quotients then never become subnormal numbers,
/// on which processors are many times slower.
const MAX_MAGNITUDE: f64 = 1e150;
const MIN_MAGNITUDE: f64 = 1e-150;

/// The argument of `exp` is limited to this magnitude. The result is then beyond the magnitudes above, but not subnormal.
const MAX_EXPONENT: f64 = 400.0;

/// Day numbers are limited to this magnitude, which covers the years up to 9999.
const MAX_DAYS: f64 = 3e6;

/// Whether there is a value. A result has the greatest state of its operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// There is a value.
    Present,
    /// A cell on which the value depends is missing.
    Missing,
    /// The value does not exist, as after a division by zero, or depends on a cell that cannot be parsed.
    Undefined,
}

/// A cell or an intermediate result.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Value {
    /// A number, a date in days since 1970-01-01, 0 or 1 for a condition, or a level's index. The index after the last
    /// level stands for a value that is not listed.
    pub number: f64,
    /// Whether `number` means anything.
    pub state: State,
    /// Whether `clamp` has changed a number on which the value depends.
    pub is_clamped: bool,
}

/// One step. Its operands are the indices of earlier steps.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Input(usize),
    Constant(Value),
    Unary(Unary, usize),
    Binary(Binary, usize, usize),
    /// `or` if `decisive` is true, and otherwise `and`.
    Logic {
        decisive: bool,
        left: usize,
        right: usize,
    },
    IsMissing(usize),
    Select {
        condition: usize,
        then: usize,
        otherwise: usize,
    },
    Coalesce(usize, usize),
    Clamp {
        value: usize,
        low: f64,
        high: f64,
    },
    /// The table's entry for a level.
    Lookup(usize, Vec<Value>),
}

/// A function of one number.
#[derive(Debug, Clone)]
pub(super) enum Unary {
    Numeric(Numeric),
    Round(i32),
    /// Rounds days to the second, so that equal durations and equal moments are equal numbers.
    ToSecond,
    Part(DatePart),
    /// The number's index in a list, or the length of the list.
    Position(Vec<f64>),
    /// The index of the interval between ascending breaks. An interval includes only its upper end.
    Interval(Vec<f64>),
}

/// A function of two numbers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Binary {
    Arithmetic(Arithmetic),
    Compare(Comparison),
    Years,
}

impl Value {
    /// A missing value.
    pub const MISSING: Self =
        Self { number: PLACEHOLDER, state: State::Missing, is_clamped: false };
    /// An undefined value.
    pub const UNDEFINED: Self = Self { state: State::Undefined, ..Self::MISSING };

    /// Returns a value that is present, unless the number is not finite.
    #[inline]
    pub fn from_number(number: f64) -> Self {
        Self { state: State::Present, ..Self::MISSING }.with_number(number)
    }

    /// Returns the date and time that the number stands for.
    pub fn to_date(self) -> Moment {
        to_date(self.number)
    }

    /// Replaces the number of a value that is present.
    #[inline]
    fn with_number(self, number: f64) -> Self {
        let is_kept = (number.abs() <= MAX_MAGNITUDE) | (self.state != State::Present);
        let state = select(is_kept, self.state, State::Undefined);
        let number = select(number.abs() < MIN_MAGNITUDE, 0.0, number);
        Self { number: select(state == State::Present, number, PLACEHOLDER), state, ..self }
    }

    /// Returns a result that depends on both values.
    #[inline]
    fn join(self, other: Self, number: f64) -> Self {
        let (state, is_clamped) = (self.state.max(other.state), self.is_clamped | other.is_clamped);
        Self { number, state, is_clamped }.with_number(number)
    }

    /// Returns `result` if this value is present, and otherwise this value.
    #[inline]
    fn and_then(self, result: Self) -> Self {
        let result = Self { is_clamped: self.is_clamped | result.is_clamped, ..result };
        select(self.state == State::Present, result, self)
    }
}

impl Step {
    /// Returns what the step counts towards the limit on work. Library functions have shortcuts for special operands,
    /// so they count more: the limit then also bounds how much a row's values can change its time.
    pub(super) fn cost(&self) -> usize {
        match self {
            _ if self.is_slow_call() => 100,
            Self::Unary(..) | Self::Binary(Binary::Years, ..) => 10,
            _ => 1,
        }
    }

    /// Whether the step is a power, an exponential or a logarithm.
    pub(super) fn is_slow_call(&self) -> bool {
        matches!(
            self,
            Self::Unary(
                Unary::Numeric(Numeric::Exp | Numeric::Ln | Numeric::Log2 | Numeric::Log10),
                _,
            ) | Self::Binary(Binary::Arithmetic(Arithmetic::Power), ..)
        )
    }

    /// Computes the step from a row's inputs and the results of the earlier steps.
    #[inline]
    pub(super) fn run(&self, inputs: &[Value], earlier: &[Value]) -> Value {
        let result = |step: &usize| earlier.get(*step).copied().unwrap_or(Value::UNDEFINED);
        match self {
            Self::Input(index) => inputs.get(*index).copied().unwrap_or(Value::UNDEFINED),
            Self::Constant(value) => *value,
            Self::Unary(function, operand) => {
                let operand = result(operand);
                operand.with_number(function.apply(operand.number))
            }
            Self::Binary(function, left, right) => {
                let (left, right) = (result(left), result(right));
                left.join(right, function.apply(left.number, right.number))
            }
            Self::Logic { decisive, left, right } => {
                let (left, right, decisive) = (result(left), result(right), f64::from(*decisive));
                // The placeholder is neither 0 nor 1.
                let undecided = left.join(right, 1.0 - decisive);
                select(
                    left.number == decisive,
                    left,
                    select(right.number == decisive, right, undecided),
                )
            }
            Self::IsMissing(operand) => {
                let operand = result(operand);
                let answer = Value::from_number(f64::from(operand.state == State::Missing));
                select(operand.state == State::Undefined, operand, answer)
            }
            Self::Select { condition, then, otherwise } => {
                let condition = result(condition);
                condition.and_then(select(condition.number == 1.0, result(then), result(otherwise)))
            }
            Self::Coalesce(first, second) => {
                select(result(first).state == State::Missing, result(second), result(first))
            }
            Self::Clamp { value, low, high } => {
                let value = result(value);
                let number = value.number.max(*low).min(*high);
                value.and_then(Value {
                    is_clamped: number != value.number,
                    ..value.with_number(number)
                })
            }
            Self::Lookup(level, table) => {
                let level = result(level);
                level
                    .and_then(table.get(level.number as usize).copied().unwrap_or(Value::UNDEFINED))
            }
        }
    }
}

impl Unary {
    /// Returns the result, which is not finite if it is undefined.
    #[inline]
    pub(super) fn apply(&self, number: f64) -> f64 {
        match self {
            // `libm` gives the same bits at every agency, which matters where numbers become levels.
            Self::Numeric(Numeric::Exp) => libm::exp(number.clamp(-MAX_EXPONENT, MAX_EXPONENT)),
            Self::Numeric(Numeric::Ln) => libm::log(number),
            Self::Numeric(Numeric::Log2) => libm::log2(number),
            Self::Numeric(Numeric::Log10) => libm::log10(number),
            Self::Numeric(function) => function.apply(number),
            Self::Round(places) => round_to_places(number, *places),
            Self::ToSecond => (number * SECONDS_PER_DAY as f64).round() / SECONDS_PER_DAY as f64,
            Self::Part(part) => part.extract(to_date(number)).unwrap_or(f64::NAN),
            Self::Position(list) => {
                let find =
                    |found, (index, listed): (usize, &f64)| select(*listed == number, index, found);
                list.iter().enumerate().fold(list.len(), find) as f64
            }
            Self::Interval(breaks) => {
                let below: usize = breaks.iter().map(|end| usize::from(*end < number)).sum();
                select((below > 0) & (below < breaks.len()), below as f64 - 1.0, f64::NAN)
            }
        }
    }
}

impl Binary {
    /// Returns the result, which is not finite if it is undefined.
    #[inline]
    pub(super) fn apply(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Arithmetic(Arithmetic::Power) => libm::pow(left, right),
            Self::Arithmetic(function) => function.apply(left, right),
            Self::Compare(comparison) => {
                f64::from(comparison.holds((left > right).cmp(&(left < right))))
            }
            Self::Years => to_date(left).years_to(to_date(right)) as f64,
        }
    }
}

fn to_date(days: f64) -> Moment {
    let (days, length) = (days.clamp(-MAX_DAYS, MAX_DAYS), SECONDS_PER_DAY as f64);
    let seconds = ((days - days.floor()) * length).round().min(length - 1.0);
    Moment { days: days.floor() as i64, seconds: Some(seconds as u32) }
}
