//! Range comparisons on text columns: numeric, by date or time, or lexicographic.
//!
//! A value that cannot be compared is neither inside nor outside the range, like NULL.

use tributary_job::query::{Comparison, Filter, TimePart};
use tributary_value::calendar::parse_time_of_day;
use tributary_value::matching::{self, exact_number, fold, is_numeric_code};
use tributary_value::number::MAX_EXACT_INTEGER;

use super::{CompiledComparison, Remark, compare_date, constant_as_number};
use crate::ast::{ColumnRef, Constant};
use crate::columns::Columns;
use crate::refusal::{Refusal, refuse};
use crate::schema::Kind;

/// Maximum values listed in a note.
const MAX_LISTED_VALUES: usize = 3;

/// The type that a comparison uses, as a plural noun for messages, such as "numbers".
type ComparedType = &'static str;

/// Compiles a range comparison on a text column.
pub(crate) fn compile_text_range(
    columns: &mut Columns<'_>,
    name: &ColumnRef,
    column: String,
    kind: &Kind,
    comparison: Comparison,
    constant: &Constant,
) -> Result<CompiledComparison, Refusal> {
    let Kind::Text { values, numbers, days } = kind else {
        return refuse(name.location, format!("{} does not hold text", name.text));
    };
    let column_name = &name.text;
    let text = match constant {
        Constant::Text(text) | Constant::Number(_, text) => text,
        Constant::Boolean(_) => {
            return refuse(
                name.location,
                format!("{column_name} holds text, and cannot be compared with a boolean"),
            );
        }
    };
    if let (Some(days), Constant::Text(text)) = (days, constant) {
        let part = TimePart::Unit(days.unit);
        let (column, _) = columns.resolve_time_part(column_name, days, part);
        return compare_date(name, column, days, comparison, text);
    }
    // A quoted number such as `'9'` is compared numerically, unless it or a value of the column is a numeric code such
    // as `007`.
    let are_codes = values.iter().flatten().any(|value| is_numeric_code(value));
    let is_number =
        matches!(constant, Constant::Number(..)) || (!are_codes && !is_numeric_code(text));
    let as_number = constant_as_number(constant).filter(|_| is_number);
    let Some(values) = values else {
        return match (as_number, numbers) {
            (Some(operand), Some(bounds)) => {
                columns.use_as_numbers(name, &column, *bounds)?;
                Ok(Filter::Compare { column, is: comparison, to: operand }.into())
            }
            _ => refuse(
                name.location,
                format!(
                    "{column_name} has too many values for a range: list the wanted values, as in {column_name} IN \
                     ('a', 'b')"
                ),
            ),
        };
    };
    let is_numeric_literal = matches!(constant, Constant::Number(..));
    let Some((compared_type, in_range)) =
        classify_values(values, comparison, (text, as_number, is_numeric_literal))
    else {
        let problem = match constant {
            Constant::Number(..) => {
                format!(
                    "{column_name} holds text, but {text} is a number: write '{text}' to compare alphabetically"
                )
            }
            _ => format!(
                "'{text}' is a date, but no value of {column_name} is written like a date: its first value is '{}'",
                values.first().map_or("", String::as_str)
            ),
        };
        return refuse(name.location, problem);
    };
    columns.use_as_text(name, &column)?;
    let select_values = |wanted: bool| {
        let selected =
            values.iter().zip(&in_range).filter(move |(_, matches)| **matches == Some(wanted));
        Filter::In {
            column: column.clone(),
            values: selected.map(|(value, _)| value.clone()).collect(),
        }
    };
    let incomparable: Vec<&str> = values
        .iter()
        .zip(&in_range)
        .filter(|(_, matches)| matches.is_none())
        .map(|(value, _)| value.as_str())
        .collect();
    let remark = (!incomparable.is_empty()).then(|| {
        let examples =
            incomparable.iter().take(MAX_LISTED_VALUES).map(|value| format!("'{value}'"));
        let more = if incomparable.len() > MAX_LISTED_VALUES { " and others" } else { "" };
        let examples = examples.collect::<Vec<_>>().join(", ");
        Remark::Note(format!(
            "values of {column_name} that are not {compared_type} match no range: {examples}{more}"
        ))
    });
    let (filter, opposite) =
        (select_values(true), Some(select_values(false)).filter(|_| !incomparable.is_empty()));
    let any_in_range = in_range.contains(&Some(true));
    let compiled = CompiledComparison { filter, negated_filter: opposite, remark };
    Ok(compiled.warn_unless(any_in_range, || format!("no value of {column_name} is in this range")))
}

/// Returns the type as which the values are compared, such as "numbers", and whether each value is in the range, with
/// `None` for incomparable values. The constant is given as its text, its numeric value, and whether it was a numeric
/// literal. Returns `None` if the constant is a number or date with which no value can be compared.
fn classify_values(
    values: &[String],
    comparison: Comparison,
    (text, as_number, is_numeric_literal): (&str, Option<f64>, bool),
) -> Option<(ComparedType, Vec<Option<bool>>)> {
    let classify_with = |compare_value: &dyn Fn(&str) -> Option<std::cmp::Ordering>| {
        let holds = |value: &String| {
            compare_value(value).map(|order| comparison.holds(f64::from(order as i8), 0.0))
        };
        let in_range: Vec<Option<bool>> = values.iter().map(holds).collect();
        in_range.iter().any(Option::is_some).then_some(in_range)
    };
    // Compare as integers where `f64` would lose precision.
    let parse_integer =
        |value: &str| value.parse().ok().or_else(|| Some(exact_number(value)? as i128));
    if let Some(operand) = as_number
        .filter(|operand| operand.abs() >= MAX_EXACT_INTEGER)
        .and_then(|_| parse_integer(text))
        && let Some(in_range) = classify_with(&|value| Some(parse_integer(value)?.cmp(&operand)))
    {
        return Some(("numbers", in_range));
    }
    if let Some(operand) = as_number
        && let Some(in_range) = classify_with(&|value| exact_number(value)?.partial_cmp(&operand))
    {
        return Some(("numbers", in_range));
    }
    if let Some(operand) = matching::parse_moment(text)
        && let Some(in_range) =
            classify_with(&|value| Some(matching::parse_moment(value)?.cmp(&operand)))
    {
        return Some(("dates", in_range));
    }
    if let Some(operand) = parse_time_of_day(text)
        && let Some(in_range) =
            classify_with(&|value| Some(parse_time_of_day(value)?.cmp(&operand)))
    {
        return Some(("times", in_range));
    }
    // Dates that start with the year, such as `2013-02` and `2013-W06`, sort chronologically as text. Others, such as
    // `10. 2.`, do not.
    let has_year = |value: &String| value.bytes().take(4).filter(u8::is_ascii_digit).count() == 4;
    let is_lexicographic = matching::parse_moment(text).is_none() || values.iter().all(has_year);
    let (text, compare_case_folded) =
        (fold(text), |value: &str, text: &str| Some(fold(value).as_str().cmp(text)));
    let lexicographic =
        || ("texts", classify_with(&|value| compare_case_folded(value, &text)).unwrap_or_default());
    (!is_numeric_literal && is_lexicographic).then(lexicographic)
}
