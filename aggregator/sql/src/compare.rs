//! Compiles the comparison of a column with a constant. Both are read in the column's type: a number, a date, or a code
//! in any spelling. Constants that no row can match are reported before the query is sent.

use tributary_job::query::{Comparison, Filter, TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number, parse_bool};
use tributary_value::number::MAX_EXACT_INTEGER;

use crate::ast::{ColumnRef, Constant};
use crate::columns::Columns;
use crate::range::range;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Days, Kind};

/// Maximum values listed in a message.
const MAX_LISTED_VALUES: usize = 8;

/// A compiled comparison with an optional remark.
pub(crate) struct CompiledComparison {
    pub(crate) filter: Filter,
    /// The negated filter, if some rows are incomparable and match neither.
    pub(crate) opposite: Option<Filter>,
    pub(crate) remark: Option<Remark>,
}

/// A remark to the user about a comparison.
pub(crate) enum Remark {
    /// The comparison matches no row or every row, which is probably a mistake.
    Unknown(String),
    /// The comparison is narrower than the user may expect.
    Note(String),
}

impl From<Filter> for CompiledComparison {
    fn from(filter: Filter) -> Self {
        Self { filter, opposite: None, remark: None }
    }
}

impl CompiledComparison {
    pub(crate) fn warn_unless(self, is_known: bool, problem: impl FnOnce() -> String) -> Self {
        let remark = if is_known { self.remark } else { Some(Remark::Unknown(problem())) };
        Self { remark, ..self }
    }
}

/// Compares a column with a constant.
pub(crate) fn compare(
    columns: &mut Columns<'_>,
    name: &ColumnRef,
    comparison: Comparison,
    constant: &Constant,
) -> Result<CompiledComparison, Refusal> {
    let (column, kind) = columns.resolve(name)?;
    let column_name = &name.text;
    let type_error = |wanted: &str| {
        refuse(name.at, format!("{column_name} holds {wanted}: compare it with one"))
    };
    match (kind.as_ref(), constant) {
        (Kind::Number { .. }, Constant::Boolean(_)) => type_error("numbers"),
        (Kind::Number { min, max, values }, constant) => {
            let Some(to) = number(constant) else { return type_error("numbers") };
            if to.abs() >= MAX_EXACT_INTEGER {
                let problem = format!(
                    "numbers from {MAX_EXACT_INTEGER} on cannot be told apart; describe {column_name} as text if it \
                     is an identifier"
                );
                return refuse(name.at, problem);
            }
            let lists = |values: &Vec<f64>| values.contains(&(to + 0.0));
            let listed = comparison != Comparison::Equal || values.as_ref().is_none_or(lists);
            let compared = CompiledComparison::from(Filter::Compare { column, is: comparison, to });
            Ok(compared.warn_unless(listed && can_hold(comparison, to, *min, *max), || {
                let never = if listed { "" } else { ", and never has this value" };
                format!("{} lies between {min} and {max}{never}", display_name(name))
            }))
        }
        (Kind::Boolean, constant) => {
            let truth = match constant {
                Constant::Boolean(is_true) => Some(*is_true),
                Constant::Text(text) | Constant::Number(_, text) => {
                    parse_bool(text.trim().as_bytes())
                }
            };
            match truth.filter(|_| comparison == Comparison::Equal) {
                Some(truth) => Ok(Filter::In { column, values: vec![truth.to_string()] }.into()),
                None => type_error("true and false"),
            }
        }
        (Kind::Days(days), Constant::Text(text)) => {
            compare_date(name, column, days, comparison, text)
        }
        (Kind::Days(_), _) => refuse(
            name.at,
            format!(
                "{column_name} holds dates: compare it with a date, as in '2013-01-31', or use EXTRACT(YEAR FROM {column_name})"
            ),
        ),
        (Kind::Text { .. }, Constant::Boolean(_)) => type_error("texts"),
        (Kind::Text { .. }, Constant::Text(text) | Constant::Number(_, text))
            if comparison == Comparison::Equal =>
        {
            compare_text_equal(columns, name, column, kind.as_ref(), text)
        }
        (Kind::Text { .. }, constant) => {
            range(columns, name, column, kind.as_ref(), comparison, constant)
        }
    }
}

/// Names a column or date part in a message.
fn display_name(name: &ColumnRef) -> String {
    match name.part {
        Some(part) => format!("the {} of {}", part.description(), name.text),
        None => name.text.clone(),
    }
}

pub(crate) fn number(constant: &Constant) -> Option<f64> {
    match constant {
        Constant::Number(number, _) => Some(*number),
        Constant::Text(text) => text.trim().parse().ok().filter(|number: &f64| number.is_finite()),
        Constant::Boolean(_) => None,
    }
}

/// Returns whether any number within the bounds can satisfy the comparison.
fn can_hold(comparison: Comparison, to: f64, min: f64, max: f64) -> bool {
    match comparison {
        Comparison::Less | Comparison::LessOrEqual => to >= min,
        Comparison::Equal => (min..=max).contains(&to),
        Comparison::GreaterOrEqual | Comparison::Greater => to <= max,
    }
}

/// Compiles a comparison on a date column, which may be truncated to weeks, months or another unit.
pub(crate) fn compare_date(
    name: &ColumnRef,
    column: String,
    days: &Days,
    comparison: Comparison,
    text: &str,
) -> Result<CompiledComparison, Refusal> {
    let column_name = &name.text;
    let Some((moment, offset)) = Moment::parse_date_with_offset(text) else {
        let problem = format!(
            "{column_name} holds dates, and {text:?} is not an unambiguous date: write '2013-01-31'"
        );
        return refuse(name.at, problem);
    };
    if offset.is_some() {
        let problem = format!(
            "{column_name} is in each agency's local time zone, which may differ from that of '{text}': write the \
             time without an offset, as in '{moment}'"
        );
        return refuse(name.at, problem);
    }
    let part = TimePart::Unit(days.unit);
    if part == TimePart::Unit(TimeUnit::Day) && !part.is_unit_start(moment) {
        let problem = format!(
            "{column_name} has no times, so compare it with a date only: '{text}' includes a time"
        );
        return refuse(name.at, problem);
    }
    // A timestamp inside a unit is later than the unit's start.
    let (at, begins) = (part.extract(moment), part.is_unit_start(moment));
    let is_equal = comparison == Comparison::Equal;
    let adjusted_comparison = match comparison {
        Comparison::Less if !begins => Comparison::LessOrEqual,
        Comparison::GreaterOrEqual if !begins => Comparison::Greater,
        other => other,
    };
    let (min, max) = part.bounds(days.first, days.last);
    if is_equal && !begins {
        // No truncated value can equal this timestamp, so build a filter that never matches.
        let compare_with_unit =
            |comparison| Filter::Compare { column: column.clone(), is: comparison, to: at as f64 };
        let never = Filter::All(vec![
            compare_with_unit(Comparison::Less),
            compare_with_unit(Comparison::Greater),
        ]);
        let begins = part.format_value(at as f64).unwrap_or_default();
        return Ok(CompiledComparison::from(never).warn_unless(false, || {
            format!("{} is never '{text}', which lies within '{begins}'", display_name(name))
        }));
    }
    let is_known = can_hold(comparison, at as f64, min as f64, max as f64);
    let filter = Filter::Compare { column, is: adjusted_comparison, to: at as f64 };
    let lacks_time = moment.seconds.is_none() && !part.is_date_part();
    let ends_early =
        matches!(comparison, Comparison::LessOrEqual | Comparison::Equal | Comparison::Greater);
    let remark = (lacks_time && ends_early).then(|| {
        Remark::Note(format!(
            "{column_name} has times, and '{text}' is the first moment of that day; for whole days compare {column_name}::DATE"
        ))
    });
    let named = |at: i64| part.format_value(at as f64).unwrap_or_default();
    Ok(CompiledComparison { filter, opposite: None, remark }.warn_unless(is_known, || {
        format!("{} lies between {} and {}", display_name(name), named(min), named(max))
    }))
}

/// Compiles an equality test on a text column, accepting any spelling of the code.
fn compare_text_equal(
    columns: &mut Columns<'_>,
    name: &ColumnRef,
    column: String,
    kind: &Kind,
    text: &str,
) -> Result<CompiledComparison, Refusal> {
    columns.use_as_text(name, &column)?;
    let Kind::Text { values: Some(values), .. } = kind else {
        columns.add_value(&column, text);
        return Ok(Filter::In { column, values: vec![text.to_owned()] }.into());
    };
    let index = || ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
    let known = values.iter().find(|value| *value == text);
    let known = known.or_else(|| values.get(index().find(text.trim().as_bytes())? as usize));
    if let Some(value) = known {
        return Ok(Filter::In { column, values: vec![value.clone()] }.into());
    }
    columns.add_value(&column, text);
    let filter = Filter::In { column, values: vec![text.to_owned()] };
    Ok(CompiledComparison::from(filter).warn_unless(false, || {
        if values.is_empty() {
            return format!("{} has no value anywhere", name.text);
        }
        let words = values.iter().map(String::as_str).filter(|_| exact_number(text).is_none());
        let suggestion = nearest(text, words);
        let suggestion = suggestion
            .map(|suggestion| format!(": did you mean '{suggestion}'?"))
            .unwrap_or_default();
        let shown: Vec<&str> = values.iter().take(MAX_LISTED_VALUES).map(String::as_str).collect();
        let more = values.len().saturating_sub(MAX_LISTED_VALUES);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!(
            "{} is never '{text}'{suggestion} Its values are {}{more}",
            name.text,
            shown.join(", ")
        )
        .replace("' Its", "'. Its")
    }))
}
