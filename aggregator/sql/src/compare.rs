//! Compiles the comparison of a column with a constant. Both are read in the column's type: a number, a date, or a code
//! in any spelling. Constants that no row can match are reported before the query is sent.

use tributary_job::query::{Comparison, Filter, TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number, truth};
use tributary_value::number::EXACT;

use crate::columns::Columns;
use crate::question::{Constant, Name};
use crate::range::range;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Days, Kind};

/// Maximum values listed in a message.
const NAMED: usize = 8;

/// A compiled comparison with an optional remark.
pub(crate) struct Compared {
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

impl From<Filter> for Compared {
    fn from(filter: Filter) -> Self {
        Self { filter, opposite: None, remark: None }
    }
}

impl Compared {
    pub(crate) fn unless(self, is_known: bool, problem: impl FnOnce() -> String) -> Self {
        let remark = if is_known { self.remark } else { Some(Remark::Unknown(problem())) };
        Self { remark, ..self }
    }
}

/// Compares a column with a constant.
pub(crate) fn compare(
    columns: &mut Columns<'_>,
    name: &Name,
    is: Comparison,
    constant: &Constant,
) -> Result<Compared, Refusal> {
    let (column, kind) = columns.find(name)?;
    let own = &name.text;
    let wrong =
        |wanted: &str| refuse(name.at, format!("{own} holds {wanted}: compare it with one"));
    match (kind.as_ref(), constant) {
        (Kind::Number { .. }, Constant::Truth(_)) => wrong("numbers"),
        (Kind::Number { min, max, values }, constant) => {
            let Some(to) = number(constant) else { return wrong("numbers") };
            if to.abs() >= EXACT {
                let problem = format!(
                    "numbers from {EXACT} on cannot be told apart; describe {own} as text if it is an identifier"
                );
                return refuse(name.at, problem);
            }
            let lists = |values: &Vec<f64>| values.contains(&(to + 0.0));
            let listed = is != Comparison::Equal || values.as_ref().is_none_or(lists);
            let compared = Compared::from(Filter::Compare { column, is, to });
            Ok(compared.unless(listed && can_hold(is, to, *min, *max), || {
                let never = if listed { "" } else { ", and never has this value" };
                format!("{} lies between {min} and {max}{never}", called(name))
            }))
        }
        (Kind::Truth, constant) => {
            let truth = match constant {
                Constant::Truth(is_true) => Some(*is_true),
                Constant::Text(text) | Constant::Number(_, text) => truth(text.trim().as_bytes()),
            };
            match truth.filter(|_| is == Comparison::Equal) {
                Some(truth) => Ok(Filter::In { column, values: vec![truth.to_string()] }.into()),
                None => wrong("true and false"),
            }
        }
        (Kind::Days(days), Constant::Text(text)) => day(name, column, days, is, text),
        (Kind::Days(_), _) => refuse(
            name.at,
            format!(
                "{own} holds dates: compare it with a date, as in '2013-01-31', or use EXTRACT(YEAR FROM {own})"
            ),
        ),
        (Kind::Text { .. }, Constant::Truth(_)) => wrong("texts"),
        (Kind::Text { .. }, Constant::Text(text) | Constant::Number(_, text))
            if is == Comparison::Equal =>
        {
            equal(columns, name, column, kind.as_ref(), text)
        }
        (Kind::Text { .. }, constant) => range(columns, name, column, kind.as_ref(), is, constant),
    }
}

/// Names a column or date part in a message.
fn called(name: &Name) -> String {
    match name.part {
        Some(part) => format!("the {} of {}", part.in_words(), name.text),
        None => name.text.clone(),
    }
}

pub(crate) fn number(constant: &Constant) -> Option<f64> {
    match constant {
        Constant::Number(number, _) => Some(*number),
        Constant::Text(text) => text.trim().parse().ok().filter(|number: &f64| number.is_finite()),
        Constant::Truth(_) => None,
    }
}

/// Returns whether any number within the bounds can satisfy the comparison.
fn can_hold(is: Comparison, to: f64, min: f64, max: f64) -> bool {
    match is {
        Comparison::Less | Comparison::LessOrEqual => to >= min,
        Comparison::Equal => (min..=max).contains(&to),
        Comparison::GreaterOrEqual | Comparison::Greater => to <= max,
    }
}

/// Compiles a comparison on a date column, which may be truncated to weeks, months or another unit.
pub(crate) fn day(
    name: &Name,
    column: String,
    days: &Days,
    is: Comparison,
    text: &str,
) -> Result<Compared, Refusal> {
    let own = &name.text;
    let Some((moment, offset)) = Moment::parse_dated(text) else {
        let problem = format!(
            "{own} holds dates, and {text:?} is not an unambiguous date: write '2013-01-31'"
        );
        return refuse(name.at, problem);
    };
    if offset.is_some() {
        let problem = format!(
            "{own} is in each agency's local time zone, which may differ from that of '{text}': write the time \
             without an offset, as in '{moment}'"
        );
        return refuse(name.at, problem);
    }
    let part = TimePart::Unit(days.unit);
    if part == TimePart::Unit(TimeUnit::Day) && !part.begins(moment) {
        let problem =
            format!("{own} has no times, so compare it with a date only: '{text}' includes a time");
        return refuse(name.at, problem);
    }
    // A timestamp inside a unit is later than the unit's start.
    let (at, begins) = (part.of(moment), part.begins(moment));
    let is_equal = is == Comparison::Equal;
    let counted = match is {
        Comparison::Less if !begins => Comparison::LessOrEqual,
        Comparison::GreaterOrEqual if !begins => Comparison::Greater,
        other => other,
    };
    let (min, max) = part.bounds(days.first, days.last);
    if is_equal && !begins {
        // No truncated value can equal this timestamp, so build a filter that never matches.
        let beside = |is| Filter::Compare { column: column.clone(), is, to: at as f64 };
        let never = Filter::All(vec![beside(Comparison::Less), beside(Comparison::Greater)]);
        let begins = part.name(at as f64).unwrap_or_default();
        return Ok(Compared::from(never).unless(false, || {
            format!("{} is never '{text}', which lies within '{begins}'", called(name))
        }));
    }
    let is_known = can_hold(is, at as f64, min as f64, max as f64);
    let filter = Filter::Compare { column, is: counted, to: at as f64 };
    let is_short = moment.seconds.is_none() && !part.is_of_days();
    let ends_early =
        matches!(is, Comparison::LessOrEqual | Comparison::Equal | Comparison::Greater);
    let remark = (is_short && ends_early).then(|| {
        Remark::Note(format!(
            "{own} has times, and '{text}' is the first moment of that day; for whole days compare {own}::DATE"
        ))
    });
    let named = |at: i64| part.name(at as f64).unwrap_or_default();
    Ok(Compared { filter, opposite: None, remark }.unless(is_known, || {
        format!("{} lies between {} and {}", called(name), named(min), named(max))
    }))
}

/// Compiles an equality test on a text column, accepting any spelling of the code.
fn equal(
    columns: &mut Columns<'_>,
    name: &Name,
    column: String,
    kind: &Kind,
    text: &str,
) -> Result<Compared, Refusal> {
    columns.take_texts(name, &column)?;
    let Kind::Text { values: Some(values), .. } = kind else {
        columns.list(&column, text);
        return Ok(Filter::In { column, values: vec![text.to_owned()] }.into());
    };
    let index = || ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
    let known = values.iter().find(|value| *value == text);
    let known = known.or_else(|| values.get(index().find(text.trim().as_bytes())? as usize));
    if let Some(value) = known {
        return Ok(Filter::In { column, values: vec![value.clone()] }.into());
    }
    columns.list(&column, text);
    let filter = Filter::In { column, values: vec![text.to_owned()] };
    Ok(Compared::from(filter).unless(false, || {
        if values.is_empty() {
            return format!("{} has no value anywhere", name.text);
        }
        let words = values.iter().map(String::as_str).filter(|_| exact_number(text).is_none());
        let meant = nearest(text, words);
        let meant = meant.map(|meant| format!(": did you mean '{meant}'?")).unwrap_or_default();
        let shown: Vec<&str> = values.iter().take(NAMED).map(String::as_str).collect();
        let more = values.len().saturating_sub(NAMED);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{} is never '{text}'{meant} Its values are {}{more}", name.text, shown.join(", "))
            .replace("' Its", "'. Its")
    }))
}
