//! Compiles the comparison of a column with a constant.
//!
//! The constant is parsed in the column's type: a number, a date, or a category code in any equivalent spelling.
//! Constants that no row can match are reported to the user before the query is sent.

mod range;

use tributary_job::query::{Comparison, Filter, TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number, fold, parse_bool};
use tributary_value::number::MAX_EXACT_INTEGER;

use self::range::compile_text_range;
use crate::ast::{ColumnRef, Constant};
use crate::columns::Columns;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Kind, TimeDomain};

/// Maximum values listed in a message.
const MAX_LISTED_VALUES: usize = 8;

/// A compiled comparison with an optional remark.
pub(crate) struct CompiledComparison {
    pub(crate) filter: Filter,
    /// The filter for the comparison's negation. It is set only if some values cannot be compared with the constant, so
    /// that their rows match neither the comparison nor its negation.
    pub(crate) negated_filter: Option<Filter>,
    pub(crate) remark: Option<Remark>,
}

/// A remark to the user about a comparison.
pub(crate) enum Remark {
    /// The comparison matches no row or every row, which is probably a mistake.
    LikelyMistake(String),
    /// The comparison is valid, but may not select the rows that the user expects.
    Note(String),
}

impl From<Filter> for CompiledComparison {
    fn from(filter: Filter) -> Self {
        Self { filter, negated_filter: None, remark: None }
    }
}

impl CompiledComparison {
    /// Replaces the remark with `problem`, as a likely mistake, unless `is_plausible` is true.
    pub(crate) fn warn_unless(self, is_plausible: bool, problem: impl FnOnce() -> String) -> Self {
        let remark =
            if is_plausible { self.remark } else { Some(Remark::LikelyMistake(problem())) };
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
    if let Constant::Text(text) = constant
        && matches!(kind.as_ref(), Kind::Number { .. } | Kind::Time(_))
        && let Some(compiled) = compare_word(columns, name, &column, comparison, text)?
    {
        return Ok(compiled);
    }
    let column_name = &name.text;
    let type_error = |column_type: &str| {
        refuse(
            name.location,
            format!("{column_name} holds {column_type}: compare it with a value of that type"),
        )
    };
    match (kind.as_ref(), constant) {
        (Kind::Number { .. }, Constant::Boolean(_)) => type_error("numbers"),
        (Kind::Number { min, max, values }, constant) => {
            let Some(operand) = constant_as_number(constant) else { return type_error("numbers") };
            if operand.abs() >= MAX_EXACT_INTEGER {
                let problem = format!(
                    "numbers of {MAX_EXACT_INTEGER} or more cannot be compared exactly; describe {column_name} as \
                     text on the dataset cards if it is an identifier"
                );
                return refuse(name.location, problem);
            }
            // Adding 0.0 turns -0.0 into 0.0.
            let contains_operand = |values: &Vec<f64>| values.contains(&(operand + 0.0));
            let is_listed =
                comparison != Comparison::Equal || values.as_ref().is_none_or(contains_operand);
            let compiled =
                CompiledComparison::from(Filter::Compare { column, is: comparison, to: operand });
            Ok(compiled.warn_unless(
                is_listed && is_satisfiable(comparison, operand, *min, *max),
                || {
                    let never = if is_listed { "" } else { ", and never equals the given value" };
                    format!("{} lies between {min} and {max}{never}", display_name(name))
                },
            ))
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
                None => type_error("booleans"),
            }
        }
        (Kind::Time(days), Constant::Text(text)) => {
            compare_date(name, column, days, comparison, text)
        }
        (Kind::Time(_), _) => refuse(
            name.location,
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
            compile_text_range(columns, name, column, kind.as_ref(), comparison, constant)
        }
    }
}

/// Compiles a comparison with a text that the column's card reads as a number or as missing, if `text` is one.
fn compare_word(
    columns: &Columns<'_>,
    name: &ColumnRef,
    column: &str,
    comparison: Comparison,
    text: &str,
) -> Result<Option<CompiledComparison>, Refusal> {
    let words = columns.schema.words().iter().filter(|word| word.column == column);
    let (same, others): (Vec<_>, Vec<_>) = words.partition(|word| fold(&word.text) == fold(text));
    let Some(word) = same.first() else { return Ok(None) };
    let column = column.to_owned();
    let (filter, reading) = match word.number {
        Some(to) => (Filter::Compare { column, is: comparison, to }, to.to_string()),
        None if comparison == Comparison::Equal
            && others.iter().all(|other| other.number.is_some()) =>
        {
            (Filter::Missing { column }, "missing".to_owned())
        }
        None => {
            let problem = format!(
                "'{text}' is read as missing, like other texts: write {} IS NULL",
                name.text
            );
            return refuse(name.location, problem);
        }
    };
    let note = format!(
        "'{text}' is read as {reading}, so it stands for every row in which {} is {reading}",
        name.text
    );
    Ok(Some(CompiledComparison { remark: Some(Remark::Note(note)), ..filter.into() }))
}

/// Names a column or date part in a message.
fn display_name(name: &ColumnRef) -> String {
    match name.part {
        Some(part) => format!("the {} of {}", part.description(), name.text),
        None => name.text.clone(),
    }
}

pub(crate) fn constant_as_number(constant: &Constant) -> Option<f64> {
    match constant {
        Constant::Number(number, _) => Some(*number),
        Constant::Text(text) => text.trim().parse().ok().filter(|number: &f64| number.is_finite()),
        Constant::Boolean(_) => None,
    }
}

/// Returns whether any number within the bounds can satisfy the comparison, treating `<` as `<=` and `>` as `>=`.
fn is_satisfiable(comparison: Comparison, operand: f64, min: f64, max: f64) -> bool {
    match comparison {
        Comparison::Less | Comparison::LessOrEqual => operand >= min,
        Comparison::Equal => (min..=max).contains(&operand),
        Comparison::GreaterOrEqual | Comparison::Greater => operand <= max,
    }
}

/// Compiles a comparison on a date column whose values are truncated to `domain.unit`, such as days, weeks or months.
pub(crate) fn compare_date(
    name: &ColumnRef,
    column: String,
    domain: &TimeDomain,
    comparison: Comparison,
    text: &str,
) -> Result<CompiledComparison, Refusal> {
    let column_name = &name.text;
    let Some((moment, offset)) = Moment::parse_date_with_offset(text) else {
        let problem = format!(
            "{column_name} holds dates, and {text:?} is not an unambiguous date: write '2013-01-31'"
        );
        return refuse(name.location, problem);
    };
    if offset.is_some() {
        let problem = format!(
            "{column_name} is in each agency's local time zone, which may differ from that of '{text}': write the \
             time without an offset, as in '{moment}'"
        );
        return refuse(name.location, problem);
    }
    let part = TimePart::Unit(domain.unit);
    if part == TimePart::Unit(TimeUnit::Day) && !part.is_unit_start(moment) {
        let problem = format!(
            "{column_name} has no time of day, so compare it with a date only: '{text}' includes a time"
        );
        return refuse(name.location, problem);
    }
    // The column's values are truncated to the start of their time unit. If the constant lies inside a unit, that
    // unit's truncated values are earlier than the constant, so `<` becomes `<=` and `>=` becomes `>`.
    let (unit_index, is_unit_start) = (part.extract(moment), part.is_unit_start(moment));
    let is_equal = comparison == Comparison::Equal;
    let adjusted_comparison = match comparison {
        Comparison::Less if !is_unit_start => Comparison::LessOrEqual,
        Comparison::GreaterOrEqual if !is_unit_start => Comparison::Greater,
        other => other,
    };
    let (min, max) = part.bounds(domain.first, domain.last);
    if is_equal && !is_unit_start {
        // No truncated value can equal this timestamp, so build a filter that never matches.
        let compare_with_unit = |comparison| Filter::Compare {
            column: column.clone(),
            is: comparison,
            to: unit_index as f64,
        };
        let never = Filter::All(vec![
            compare_with_unit(Comparison::Less),
            compare_with_unit(Comparison::Greater),
        ]);
        let unit_start = part.format_value(unit_index as f64).unwrap_or_default();
        return Ok(CompiledComparison::from(never).warn_unless(false, || {
            format!(
                "{} is never '{text}', which is truncated to '{unit_start}'",
                display_name(name)
            )
        }));
    }
    let is_plausible = is_satisfiable(comparison, unit_index as f64, min as f64, max as f64);
    let filter = Filter::Compare { column, is: adjusted_comparison, to: unit_index as f64 };
    let lacks_time = moment.seconds.is_none() && !part.is_date_part();
    let misses_rest_of_day =
        matches!(comparison, Comparison::LessOrEqual | Comparison::Equal | Comparison::Greater);
    let remark = (lacks_time && misses_rest_of_day).then(|| {
        Remark::Note(format!(
            "{column_name} includes the time of day, and '{text}' means 00:00 on that day; for whole days compare \
             {column_name}::DATE"
        ))
    });
    let format_unit = |unit_index: i64| part.format_value(unit_index as f64).unwrap_or_default();
    Ok(CompiledComparison { filter, negated_filter: None, remark }.warn_unless(
        is_plausible,
        || {
            format!(
                "{} lies between {} and {}",
                display_name(name),
                format_unit(min),
                format_unit(max)
            )
        },
    ))
}

/// Compiles an equality test on a text column, accepting any equivalent spelling of a category code.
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
    let known_value = values.iter().find(|value| *value == text);
    let known_value =
        known_value.or_else(|| values.get(index().find(text.trim().as_bytes())? as usize));
    if let Some(value) = known_value {
        return Ok(Filter::In { column, values: vec![value.clone()] }.into());
    }
    columns.add_value(&column, text);
    let filter = Filter::In { column, values: vec![text.to_owned()] };
    Ok(CompiledComparison::from(filter).warn_unless(false, || {
        if values.is_empty() {
            return format!("{} has no value at any agency", name.text);
        }
        let words = values.iter().map(String::as_str).filter(|_| exact_number(text).is_none());
        let suggestion = nearest(text, words);
        let suggestion = suggestion
            .map(|suggestion| format!(": did you mean '{suggestion}'?"))
            .unwrap_or_else(|| ".".to_owned());
        let shown: Vec<&str> = values.iter().take(MAX_LISTED_VALUES).map(String::as_str).collect();
        let more = values.len().saturating_sub(MAX_LISTED_VALUES);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!(
            "{} is never '{text}'{suggestion} Its values are {}{more}",
            name.text,
            shown.join(", ")
        )
    }))
}
