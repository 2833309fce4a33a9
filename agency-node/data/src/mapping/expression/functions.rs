//! The names and signatures of the expression language's functions.

use super::Node;
use super::evaluate::first_year;
use tributary_value::calendar::{Moment, Pattern};

/// A built-in function.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Function {
    /// `if(condition, then, otherwise)`.
    If,
    /// `coalesce(a, b, ...)`: the first argument that is not missing.
    Coalesce,
    /// `missing(a)`: whether `a` is missing.
    Missing,
    /// `in(a, b, c, ...)`: whether `a` equals any of the other arguments.
    In,
    /// A unary numeric function.
    Numeric(fn(f64) -> f64),
    /// Rounds to the nearest integer, or to a given number of decimal places.
    Round,
    /// A reduction over several numbers, such as `min`.
    Reduce(fn(f64, f64) -> f64),
    /// A component of a date, or missing if the value lacks that component, such as the hour of a date without a time.
    DatePart(fn(Moment) -> Option<f64>),
    /// The time from one date to another.
    DateDifference(fn(Moment, Moment) -> f64),
    /// `date(a, 'DD.MM.YYYY')` parses a date that is not written as YYYY-MM-DD. In `date(a, 'D-MON-YY', 1930)`,
    /// two-digit years mean 1930 to 2029.
    Date,
    /// Concatenates texts.
    Concat,
    /// A unary text function.
    MapText(fn(&str) -> String),
    /// `first(a, n)`: the first n characters.
    First,
    /// `last(a, n)`: the last n characters.
    Last,
    /// `part(a, n)`: a number from 1 to n that is derived from the hash of `a`, for splitting a table by person.
    Part,
}

/// Name, function, and minimum and maximum number of arguments.
#[derive(Clone, Copy)]
pub(super) struct Signature(&'static str, Function, usize, usize);

const FUNCTIONS: &[Signature] = &[
    Signature("if", Function::If, 3, 3),
    Signature("coalesce", Function::Coalesce, 1, 64),
    Signature("missing", Function::Missing, 1, 1),
    Signature("in", Function::In, 2, 1000),
    Signature("abs", Function::Numeric(f64::abs), 1, 1),
    Signature("floor", Function::Numeric(f64::floor), 1, 1),
    Signature("round", Function::Round, 1, 2),
    Signature("sqrt", Function::Numeric(f64::sqrt), 1, 1),
    Signature("ln", Function::Numeric(f64::ln), 1, 1),
    Signature("min", Function::Reduce(f64::min), 2, 64),
    Signature("max", Function::Reduce(f64::max), 2, 64),
    Signature("year", Function::DatePart(|date| Some(date.civil().year as f64)), 1, 1),
    Signature("month", Function::DatePart(|date| Some(date.civil().month.into())), 1, 1),
    Signature("day", Function::DatePart(|date| Some(date.civil().day.into())), 1, 1),
    // 1 for Monday.
    Signature("weekday", Function::DatePart(|date| Some(date.weekday() as f64)), 1, 1),
    Signature("hour", Function::DatePart(|date| date.hour().map(f64::from)), 1, 1),
    Signature("days", Function::DateDifference(Moment::days_to), 2, 2),
    // The number of completed years, as in a person's age.
    Signature("years", Function::DateDifference(|from, to| from.years_to(to) as f64), 2, 2),
    Signature("date", Function::Date, 2, 3),
    Signature("concat", Function::Concat, 1, 64),
    Signature("lower", Function::MapText(str::to_lowercase), 1, 1),
    Signature("upper", Function::MapText(str::to_uppercase), 1, 1),
    Signature("first", Function::First, 2, 2),
    Signature("last", Function::Last, 2, 2),
    Signature("part", Function::Part, 2, 2),
];

impl Signature {
    /// Looks up a function's signature by name.
    pub(super) fn from_name(name: &str) -> Result<Self, String> {
        FUNCTIONS.iter().copied().find(|known| known.0 == name).ok_or_else(|| {
            let known: Vec<&str> = FUNCTIONS.iter().map(|known| known.0).collect();
            format!("unknown function {name}; the available functions are {}", known.join(", "))
        })
    }

    /// Validates the arguments and returns the function.
    pub(super) fn check(self, arguments: &[Node]) -> Result<Function, String> {
        let Self(name, function, min_arguments, max_arguments) = self;
        if !(min_arguments..=max_arguments).contains(&arguments.len()) {
            let wanted = if min_arguments == max_arguments {
                min_arguments.to_string()
            } else {
                format!("{min_arguments} to {max_arguments}")
            };
            return Err(format!("{name} takes {wanted} arguments, not {}", arguments.len()));
        }
        let (min, max) = match (function, arguments.get(1)) {
            (Function::Date, pattern) => {
                return check_date(pattern, arguments.get(2)).map(|()| function);
            }
            (Function::First | Function::Last | Function::Part, _) => (1.0, 1000.0),
            (Function::Round, Some(_)) => (0.0, 9.0),
            _ => return Ok(function),
        };
        match arguments.get(1) {
            Some(Node::Number(n)) if n.fract() == 0.0 && (min..=max).contains(n) => Ok(function),
            _ => Err(format!(
                "the second argument of {name} must be a whole number from {min} to {max}"
            )),
        }
    }
}

/// Validates the pattern and year arguments of `date`.
fn check_date(pattern: Option<&Node>, year: Option<&Node>) -> Result<(), String> {
    let is_year_absent_or_valid = year.is_none() || first_year(year).is_some();
    let (Some(Node::Text(pattern)), true) = (pattern, is_year_absent_or_valid) else {
        let problem = "the second argument of date must be a pattern like 'DD.MM.YYYY', and the third a year like 1930";
        return Err(problem.into());
    };
    Pattern::new(pattern, first_year(year)).map(drop).map_err(|problem| {
        format!(
            "date: {problem}. The pattern is its second argument, and first_year its third: date(a, \
             'D-MON-YY', 1930)"
        )
    })
}
