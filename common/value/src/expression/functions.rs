//! The names and signatures of the expression language's functions.

use super::{Arithmetic, DatePart, Dialect, Node, Numeric};
use crate::calendar::Pattern;

/// A built-in function.
#[derive(Debug, Clone, Copy)]
pub enum Function {
    /// `if(condition, then, otherwise)`.
    If,
    /// `coalesce(a, b, ...)`: the first argument that is not missing.
    Coalesce,
    /// `missing(a)`: whether `a` is missing.
    Missing,
    /// `in(a, b, c, ...)`: whether `a` equals any of the other arguments.
    In,
    /// A unary numeric function.
    Numeric(Numeric),
    /// Rounds to the nearest integer, or to a given number of decimal places.
    Round,
    /// A reduction over several numbers, such as `min`.
    Reduce(Arithmetic),
    /// A component of a date, or missing if the value lacks that component, such as the hour of a date without a time.
    DatePart(DatePart),
    /// The days from one date to another.
    Days,
    /// The completed years from one date to another, as in a person's age.
    Years,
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
    /// A function that only [`Dialect::Derived`] has.
    Derived(DerivedFunction),
}

/// A function of derived variables. Those that R also has take the same arguments as there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DerivedFunction {
    /// `I(a)` is `a`.
    Identity,
    /// `c(a, b, ...)`: a list of constants.
    List,
    /// `seq(from, to, by)`: a list of equally spaced numbers.
    Sequence,
    /// `earliest(a, b, ...)` or `latest(a, b, ...)`: the extreme of the arguments that are not missing.
    Extreme(Arithmetic),
    /// `clamp(a, low, high)`.
    Clamp,
    /// `log1p(a)`.
    LogOfOnePlus,
    /// `as.numeric(a)`.
    AsNumber,
    /// `as.Date(a)`.
    AsDate,
    /// `difftime(to, from, units = 'days')`.
    TimeDifference,
    /// `cut(a, breaks, labels, right, include.lowest)`.
    Cut,
    /// `recode(a, old = new, ..., .default = other)`.
    Recode,
    /// `factor(a, levels, labels)`.
    Factor,
    /// `addNA(a)`: `a` with a level for missing values.
    AddMissing,
}

/// Name, function, and minimum and maximum number of arguments.
#[derive(Clone, Copy)]
pub(super) struct Signature(&'static str, Function, usize, usize);

const FUNCTIONS: &[Signature] = &[
    Signature("if", Function::If, 3, 3),
    Signature("coalesce", Function::Coalesce, 1, 64),
    Signature("missing", Function::Missing, 1, 1),
    Signature("in", Function::In, 2, 1000),
    Signature("abs", Function::Numeric(Numeric::Abs), 1, 1),
    Signature("floor", Function::Numeric(Numeric::Floor), 1, 1),
    Signature("round", Function::Round, 1, 2),
    Signature("sqrt", Function::Numeric(Numeric::Sqrt), 1, 1),
    Signature("ln", Function::Numeric(Numeric::Ln), 1, 1),
    Signature("min", Function::Reduce(Arithmetic::Min), 2, 64),
    Signature("max", Function::Reduce(Arithmetic::Max), 2, 64),
    Signature("year", Function::DatePart(DatePart::Year), 1, 1),
    Signature("month", Function::DatePart(DatePart::Month), 1, 1),
    Signature("day", Function::DatePart(DatePart::Day), 1, 1),
    Signature("weekday", Function::DatePart(DatePart::Weekday), 1, 1),
    Signature("hour", Function::DatePart(DatePart::Hour), 1, 1),
    Signature("days", Function::Days, 2, 2),
    Signature("years", Function::Years, 2, 2),
    Signature("date", Function::Date, 2, 3),
    Signature("concat", Function::Concat, 1, 64),
    Signature("lower", Function::MapText(str::to_lowercase), 1, 1),
    Signature("upper", Function::MapText(str::to_uppercase), 1, 1),
    Signature("first", Function::First, 2, 2),
    Signature("last", Function::Last, 2, 2),
    Signature("part", Function::Part, 2, 2),
];

/// The further functions of [`Dialect::Derived`].
const DERIVED_FUNCTIONS: &[Signature] = &[
    Signature("ifelse", Function::If, 3, 3),
    Signature("is.na", Function::Missing, 1, 1),
    Signature("pmin", Function::Reduce(Arithmetic::Min), 2, 64),
    Signature("pmax", Function::Reduce(Arithmetic::Max), 2, 64),
    Signature("earliest", Function::Derived(DerivedFunction::Extreme(Arithmetic::Min)), 2, 64),
    Signature("latest", Function::Derived(DerivedFunction::Extreme(Arithmetic::Max)), 2, 64),
    Signature("clamp", Function::Derived(DerivedFunction::Clamp), 3, 3),
    Signature("log", Function::Numeric(Numeric::Ln), 1, 1),
    Signature("log2", Function::Numeric(Numeric::Log2), 1, 1),
    Signature("log10", Function::Numeric(Numeric::Log10), 1, 1),
    Signature("log1p", Function::Derived(DerivedFunction::LogOfOnePlus), 1, 1),
    Signature("exp", Function::Numeric(Numeric::Exp), 1, 1),
    Signature("ceiling", Function::Numeric(Numeric::Ceiling), 1, 1),
    Signature("as.integer", Function::Numeric(Numeric::Truncate), 1, 1),
    Signature("as.numeric", Function::Derived(DerivedFunction::AsNumber), 1, 1),
    Signature("as.Date", Function::Derived(DerivedFunction::AsDate), 1, 1),
    Signature("difftime", Function::Derived(DerivedFunction::TimeDifference), 2, 3),
    Signature("cut", Function::Derived(DerivedFunction::Cut), 2, 5),
    Signature("recode", Function::Derived(DerivedFunction::Recode), 2, 200),
    Signature("factor", Function::Derived(DerivedFunction::Factor), 1, 3),
    Signature("as.factor", Function::Derived(DerivedFunction::Factor), 1, 1),
    Signature("addNA", Function::Derived(DerivedFunction::AddMissing), 1, 1),
    Signature("I", Function::Derived(DerivedFunction::Identity), 1, 1),
    Signature("c", Function::Derived(DerivedFunction::List), 1, 300),
    Signature("seq", Function::Derived(DerivedFunction::Sequence), 3, 3),
];

impl Function {
    /// Whether a dialect has a function of this name.
    pub fn exists(name: &str, dialect: Dialect) -> bool {
        Signature::from_name(name, dialect).is_ok()
    }
}

impl Signature {
    /// Looks up a function's signature by name.
    pub(super) fn from_name(name: &str, dialect: Dialect) -> Result<Self, String> {
        let (further, wanted) = match dialect {
            Dialect::Mapping => (&[][..], name),
            // Python's formulas write `np.log(x)`.
            Dialect::Derived | Dialect::Formula => {
                (DERIVED_FUNCTIONS, name.trim_start_matches("np."))
            }
        };
        let functions = || FUNCTIONS.iter().chain(further);
        functions().copied().find(|known| known.0 == wanted).ok_or_else(|| {
            let known: Vec<&str> = functions().map(|known| known.0).collect();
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

/// Returns the optional argument that gives the first year of the 100-year window for two-digit years.
pub fn first_year(node: Option<&Node>) -> Option<u16> {
    match node {
        Some(Node::Number(year)) if year.fract() == 0.0 && (0.0..=9999.0).contains(year) => {
            Some(*year as u16)
        }
        _ => None,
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
