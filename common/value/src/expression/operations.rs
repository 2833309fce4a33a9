//! What the operators and numeric functions of expressions compute from values that are present.

use std::cmp::Ordering;

use crate::calendar::Moment;

/// A function of two numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arithmetic {
    /// `a + b`
    Add,
    /// `a - b`
    Subtract,
    /// `a * b`
    Multiply,
    /// `a / b`
    Divide,
    /// `a ^ b`
    Power,
    /// The smaller number.
    Min,
    /// The larger number.
    Max,
}

/// A function of one number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Numeric {
    /// The absolute value.
    Abs,
    /// Rounds down.
    Floor,
    /// Rounds up.
    Ceiling,
    /// Rounds towards 0.
    Truncate,
    /// The square root.
    Sqrt,
    /// The natural logarithm.
    Ln,
    /// The logarithm to base 2.
    Log2,
    /// The logarithm to base 10.
    Log10,
    /// The exponential function.
    Exp,
}

/// A comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// `==`
    Equal,
    /// `!=`
    Different,
    /// `<`
    Less,
    /// `<=`
    AtMost,
    /// `>`
    Greater,
    /// `>=`
    AtLeast,
}

/// A component of a date or timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DatePart {
    /// The year.
    Year,
    /// The month, from 1 to 12.
    Month,
    /// The day of the month.
    Day,
    /// The day of the week, from 1 for Monday to 7.
    Weekday,
    /// The hour of the day.
    Hour,
}

impl Arithmetic {
    /// Returns the result, which is not finite if it is undefined.
    #[inline]
    pub fn apply(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Power => left.powf(right),
            Self::Min => left.min(right),
            Self::Max => left.max(right),
        }
    }
}

impl Numeric {
    /// Returns the result, which is not finite if it is undefined.
    #[inline]
    pub fn apply(self, number: f64) -> f64 {
        match self {
            Self::Abs => number.abs(),
            Self::Floor => number.floor(),
            Self::Ceiling => number.ceil(),
            Self::Truncate => number.trunc(),
            Self::Sqrt => number.sqrt(),
            Self::Ln => number.ln(),
            Self::Log2 => number.log2(),
            Self::Log10 => number.log10(),
            Self::Exp => number.exp(),
        }
    }
}

impl Comparison {
    /// Whether the comparison holds for operands in this order.
    #[inline]
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::Different => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::AtMost => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::AtLeast => order.is_ge(),
        }
    }

    /// Whether it is `==` or `!=`, which need no order.
    pub fn is_equality(self) -> bool {
        matches!(self, Self::Equal | Self::Different)
    }
}

impl DatePart {
    /// Returns the component, or `None` for the hour of a date without a time.
    pub fn extract(self, moment: Moment) -> Option<f64> {
        match self {
            Self::Year => Some(moment.civil().year as f64),
            Self::Month => Some(moment.civil().month.into()),
            Self::Day => Some(moment.civil().day.into()),
            Self::Weekday => Some(moment.weekday() as f64),
            Self::Hour => moment.hour().map(f64::from),
        }
    }
}

/// Rounds to a number of decimal places. Halves are rounded away from 0.
#[inline]
pub fn round_to_places(number: f64, places: i32) -> f64 {
    let power = 10f64.powi(places);
    (number * power).round() / power
}
