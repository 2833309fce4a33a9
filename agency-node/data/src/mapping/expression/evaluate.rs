//! Evaluation of an expression for one row.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::Value;
use crate::source::{Cell, Number, Row, Zone};
use tributary_value::calendar::{Moment, Pattern};
use tributary_value::expression::{
    Comparison, Function, Node, Operator, first_year, round_to_places,
};
use tributary_value::matching::{is_missing, normalize_nfkc};

/// The evaluation context: the positions of the expression's columns in a row, and the time zone.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'p> {
    pub(super) positions: &'p [usize],
    pub(super) zone: &'p Zone,
    /// Whether `concat`, `first`, `last` and `part` receive dates as `canonical_date` formats them.
    pub(super) normalises_dates: bool,
}

/// Evaluates a node of the expression's syntax tree for one row.
pub(super) fn value<'a>(node: &'a Node, row: &'a Row, inputs: Inputs<'_>) -> Value<'a> {
    let value_of = |node: &'a Node| value(node, row, inputs);
    match node {
        Node::Number(number) => Value::Number(*number),
        Node::Text(text) => Value::Text(Cow::Borrowed(text)),
        // Only derived variables have these, and the parser refuses them in a mapping.
        Node::Boolean(_) | Node::Missing | Node::Named(..) => Value::Invalid,
        Node::Column(column) => {
            let Some(position) = inputs.positions.get(*column) else { return Value::Missing };
            // Use the number that the column's declared format yields. A single character such as `t` (true) stays a
            // text, because mappings compare it as text.
            match (row.number_override(*position), row.cell(*position)) {
                (Some(Number::Missing), _) => Value::Missing,
                (Some(Number::Finite(number)), Cell::Text(text)) if text.len() > 1 => {
                    Value::Number(number)
                }
                (_, found) => cell_value(found),
            }
        }
        Node::Negative(inner) => {
            to_number(&value_of(inner)).map_or_else(|v| v, |n| Value::Number(-n))
        }
        Node::Not(inner) => to_boolean(&value_of(inner)).map_or_else(|v| v, |t| Value::Boolean(!t)),
        Node::Binary(operator, left, right) => {
            binary(*operator, value_of(left), || value_of(right))
                .unwrap_or_else(|propagated| propagated)
        }
        Node::Call(function, arguments) => {
            call(*function, arguments, value_of, inputs).unwrap_or_else(|propagated| propagated)
        }
    }
}

/// Returns whether a date function receives a value that is not a date.
pub(super) fn has_invalid_date(node: &Node, row: &Row, inputs: Inputs<'_>) -> bool {
    let contains_invalid_date = |node: &Node| has_invalid_date(node, row, inputs);
    let is_invalid_date = |node: &Node| {
        matches!(to_moment(&value(node, row, inputs), inputs.zone), Err(Value::Invalid))
    };
    match node {
        Node::Number(_) | Node::Text(_) | Node::Column(_) => false,
        Node::Boolean(_) | Node::Missing | Node::Named(..) => false,
        Node::Negative(inner) | Node::Not(inner) => contains_invalid_date(inner),
        Node::Binary(_, left, right) => contains_invalid_date(left) || contains_invalid_date(right),
        Node::Call(function, arguments) => {
            let call_is_invalid = match function {
                Function::Date => value(node, row, inputs) == Value::Invalid,
                Function::DatePart(_) | Function::Days | Function::Years => {
                    arguments.iter().any(is_invalid_date)
                }
                _ => false,
            };
            call_is_invalid || arguments.iter().any(contains_invalid_date)
        }
    }
}

fn cell_value(cell: Cell<'_>) -> Value<'_> {
    match cell {
        Cell::Missing => Value::Missing,
        Cell::Text(text) => std::str::from_utf8(text)
            .map_or(Value::Invalid, |text| Value::Text(Cow::Borrowed(text))),
        Cell::Integer(value) => Value::Number(value as f64),
        Cell::Real(value) => finite(value),
    }
}

fn finite<'a>(value: f64) -> Value<'a> {
    if value.is_finite() { Value::Number(value) } else { Value::Invalid }
}

/// Converts a value to a number. The error is the missing or invalid value to propagate.
fn to_number<'a>(value: &Value<'_>) -> Result<f64, Value<'a>> {
    match value {
        Value::Missing => Err(Value::Missing),
        Value::Invalid | Value::Boolean(_) => Err(Value::Invalid),
        Value::Number(number) => Ok(*number),
        Value::Text(text) => match Cell::Text(text.trim().as_bytes()).number() {
            Number::Finite(number) => Ok(number),
            Number::Missing => Err(Value::Missing),
            Number::Invalid => Err(Value::Invalid),
        },
    }
}

fn to_boolean<'a>(value: &Value<'_>) -> Result<bool, Value<'a>> {
    match value {
        Value::Boolean(truth) => Ok(*truth),
        Value::Missing => Err(Value::Missing),
        _ => Err(Value::Invalid),
    }
}

fn to_text<'a>(value: Value<'a>) -> Result<Cow<'a, str>, Value<'a>> {
    match value {
        Value::Text(text) => Ok(text),
        // Adding 0.0 turns -0.0 into 0.0, so that the text is `0` and not `-0`.
        Value::Number(number) => Ok(Cow::Owned((number + 0.0).to_string())),
        Value::Boolean(truth) => Ok(Cow::Borrowed(if truth { "1" } else { "0" })),
        other => Err(other),
    }
}

/// Returns a date or timestamp in a canonical form that is independent of other rows. A time of `00:00:00` is dropped,
/// because exporting programs append it to all plain dates of a column if any value in that column has a time.
fn canonical_date(text: Cow<'_, str>) -> Cow<'_, str> {
    const DATE_LENGTH: usize = "YYYY-MM-DD".len();
    let trimmed = text.trim();
    let has_time =
        trimmed.as_bytes().get(DATE_LENGTH).is_some_and(|mark| matches!(mark, b' ' | b'T'));
    let Some(moment) = has_time.then(|| Moment::parse(trimmed)).flatten() else { return text };
    let seconds = moment.seconds.filter(|seconds| *seconds > 0);
    Cow::Owned(Moment { seconds, ..moment }.to_string())
}

/// Converts a value to a timestamp. Since a date is expected, `20240131` is read as 31 January 2024.
fn to_moment<'a>(value: &Value<'_>, zone: &Zone) -> Result<Moment, Value<'a>> {
    let parse_text = |text: &str| match Moment::parse_instant(text) {
        Some((moment, offset)) => Some(zone.to_local(moment, offset)),
        None => Moment::parse_date(text),
    };
    match value {
        Value::Text(text) if is_missing(text.trim().as_bytes()) => Err(Value::Missing),
        Value::Text(text) => parse_text(text).ok_or(Value::Invalid),
        Value::Number(number) => Moment::parse_date(&number.to_string()).ok_or(Value::Invalid),
        Value::Missing => Err(Value::Missing),
        _ => Err(Value::Invalid),
    }
}

/// Applies a binary operator. The error is the missing or invalid value to propagate.
fn binary<'a>(
    operator: Operator,
    left: Value<'a>,
    right: impl FnOnce() -> Value<'a>,
) -> Result<Value<'a>, Value<'a>> {
    // One operand can determine the result of `and` or `or`, even if the other is missing.
    let short_circuits = |operand: &Value<'_>| matches!((operator, operand), (Operator::Logic { decisive }, Value::Boolean(operand)) if decisive == *operand);
    if short_circuits(&left) {
        return Ok(left);
    }
    let right = right();
    Ok(match operator {
        _ if short_circuits(&right) => right,
        _ if left == Value::Invalid || right == Value::Invalid => Value::Invalid,
        // Neither operand short-circuits, so two Boolean operands are equal, and either of them is the result.
        Operator::Logic { .. } => {
            Value::Boolean(zip_operands(to_boolean(&left), to_boolean(&right))?.0)
        }
        Operator::Compare(comparison) if comparison.is_equality() => {
            let same = comparison == Comparison::Equal;
            Value::Boolean(equal(&left, &right).ok_or(Value::Missing)? == same)
        }
        Operator::Compare(comparison) => Value::Boolean(comparison.holds(compare(&left, &right)?)),
        Operator::Arithmetic(arithmetic) => zip_operands(to_number(&left), to_number(&right))
            .map(|(a, b)| finite(arithmetic.apply(a, b)))?,
    })
}

/// Parses a text to its day and second of the day. A date without a time is midnight.
fn parse_day_and_second(text: &str) -> Option<(i64, u32)> {
    // Fast path: a date has at least 8 characters, and most texts are shorter.
    let text = Some(text.trim()).filter(|text| text.len() >= 8)?;
    Moment::parse(text).map(|moment| (moment.days, moment.seconds.unwrap_or(0)))
}

/// Compares numbers numerically, dates chronologically and texts lexicographically. A text that parses as a number
/// counts as a number. Any other text is not comparable with a number.
fn compare<'a>(left: &Value<'a>, right: &Value<'a>) -> Result<Ordering, Value<'a>> {
    match (left, right, to_number(left), to_number(right)) {
        (Value::Missing, ..) | (_, Value::Missing, ..) => Err(Value::Missing),
        (.., Ok(left), Ok(right)) => left.partial_cmp(&right).ok_or(Value::Invalid),
        (Value::Text(left), Value::Text(right), Err(_), Err(_)) => {
            match (parse_day_and_second(left), parse_day_and_second(right)) {
                (Some(left), Some(right)) => Ok(left.cmp(&right)),
                (None, None) => Ok(normalize_nfkc(left.trim()).cmp(&normalize_nfkc(right.trim()))),
                // A date cannot be ordered against other text.
                _ => Err(Value::Invalid),
            }
        }
        _ => Err(Value::Invalid),
    }
}

/// Whether two values are the same; `None` if one is missing.
fn equal(left: &Value<'_>, right: &Value<'_>) -> Option<bool> {
    Some(match (left, right, to_number(left), to_number(right)) {
        (Value::Missing, ..) | (_, Value::Missing, ..) => return None,
        (Value::Boolean(left), Value::Boolean(right), ..) => left == right,
        (.., Ok(left), Ok(right)) => left == right,
        (Value::Text(left), Value::Text(right), Err(_), Err(_)) => {
            match (parse_day_and_second(left), parse_day_and_second(right)) {
                (Some(left), Some(right)) => left == right,
                _ => normalize_nfkc(left.trim()) == normalize_nfkc(right.trim()),
            }
        }
        _ => false,
    })
}

/// Calls a function. The error is the missing or invalid value to propagate.
fn call<'a>(
    function: Function,
    arguments: &'a [Node],
    evaluate: impl Fn(&'a Node) -> Value<'a>,
    Inputs { zone, normalises_dates, .. }: Inputs<'_>,
) -> Result<Value<'a>, Value<'a>> {
    let as_text = |value: Value<'a>| {
        if normalises_dates { to_text(value).map(canonical_date) } else { to_text(value) }
    };
    let argument = |i: usize| arguments.get(i).map_or(Value::Missing, &evaluate);
    // `count` is the literal second argument of `round`, `first`, `last` and `part`.
    let (mut argument_values, count) =
        (arguments.iter().map(&evaluate), integer_literal(arguments.get(1)));
    let owned = |text: String| Value::Text(Cow::Owned(text));
    Ok(match function {
        Function::If => argument(if to_boolean(&argument(0))? { 1 } else { 2 }),
        Function::Coalesce => {
            argument_values.find(|value| *value != Value::Missing).ok_or(Value::Missing)?
        }
        Function::Missing => Value::Boolean(argument(0) == Value::Missing),
        Function::In => match argument_values.next().unwrap_or(Value::Missing) {
            propagated @ (Value::Missing | Value::Invalid) => propagated,
            wanted => {
                Value::Boolean(argument_values.any(|other| equal(&wanted, &other) == Some(true)))
            }
        },
        Function::Numeric(numeric) => finite(numeric.apply(to_number(&argument(0))?)),
        Function::Round => finite(round_to_places(to_number(&argument(0))?, count as i32)),
        Function::Reduce(arithmetic) => {
            let numbers =
                argument_values.map(|value| to_number(&value)).collect::<Result<Vec<f64>, _>>()?;
            numbers
                .into_iter()
                .reduce(|a, b| arithmetic.apply(a, b))
                .map_or(Value::Missing, Value::Number)
        }
        Function::DatePart(part) => {
            part.extract(to_moment(&argument(0), zone)?).map_or(Value::Missing, Value::Number)
        }
        Function::Days | Function::Years => {
            let (from, to) =
                zip_operands(to_moment(&argument(0), zone), to_moment(&argument(1), zone))?;
            let is_in_days = matches!(function, Function::Days);
            Value::Number(if is_in_days { from.days_to(to) } else { from.years_to(to) as f64 })
        }
        Function::Date => {
            let date = to_text(argument(0))?;
            let Some(Node::Text(pattern)) = arguments.get(1) else { return Err(Value::Invalid) };
            let pattern = Pattern::new(pattern, first_year(arguments.get(2))).ok();
            let read = pattern.and_then(|pattern| pattern.read(&date));
            // A column with a date pattern in the mapping's `[written]` section has already been converted to
            // ISO 8601.
            let (moment, offset) =
                read.or_else(|| Moment::parse_instant(&date)).ok_or(Value::Invalid)?;
            owned(zone.to_local(moment, offset).to_string())
        }
        Function::Concat => owned(argument_values.map(as_text).collect::<Result<String, _>>()?),
        Function::MapText(evaluate) => owned(evaluate(&to_text(argument(0))?)),
        Function::First => owned(as_text(argument(0))?.chars().take(count).collect()),
        Function::Last => {
            let full_text = as_text(argument(0))?;
            owned(full_text.chars().skip(full_text.chars().count().saturating_sub(count)).collect())
        }
        Function::Part => {
            let hash = hash(as_text(argument(0))?.trim().as_bytes());
            Value::Number((hash % count.max(1) as u64 + 1) as f64)
        }
        // The parser refuses these functions in a mapping.
        Function::Derived(_) => Value::Invalid,
    })
}

/// Combines two converted operands. If either failed, an invalid value takes precedence over a missing one.
fn zip_operands<'a, T>(
    left: Result<T, Value<'a>>,
    right: Result<T, Value<'a>>,
) -> Result<(T, T), Value<'a>> {
    match (left, right) {
        (Ok(left), Ok(right)) => Ok((left, right)),
        (Err(Value::Invalid), _) | (_, Err(Value::Invalid)) => Err(Value::Invalid),
        (Err(other), _) | (_, Err(other)) => Err(other),
    }
}

fn integer_literal(node: Option<&Node>) -> usize {
    if let Some(Node::Number(number)) = node { *number as usize } else { 0 }
}

/// FNV-1a with a final mix, so that a remainder depends on every bit. The function `part` uses it to partition rows. It
/// is not cryptographic and provides no privacy.
fn hash(bytes: &[u8]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325u64;
    for byte in bytes {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    }
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash ^ (hash >> 33)
}
