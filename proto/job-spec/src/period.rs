//! Periods: the spans of calendar months into which a growing dataset is divided, each with its own privacy budget.
//!
//! This module knows neither rows nor accounts.

use std::fmt;
use std::num::NonZeroU8;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_value::matching::fold;

/// Maximum number of periods that a job names.
pub const MAX_PERIODS: usize = 64;

/// A span of whole months, written as `2027`, `2027-Q1`, `2027-03`, `2020..2026` or `..2026`. Periods are ordered by their
/// start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub struct Period {
    /// The first month, counted from January of the year 0; `None` if the period has no beginning.
    start: Option<i32>,
    /// The month after the last.
    end: i32,
}

/// Where a row's date of first entry is written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "first_entry must be a column's name, or the level of a folder's name, from 1"
)]
pub enum DateSource {
    /// A column, by its name after the mapping.
    Column(String),
    /// The name at this level of the path of the row's file, within the dataset's folder.
    Folder(NonZeroU8),
}

impl DateSource {
    /// Whether both name the same date. Columns match as in a table's header.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Column(one), Self::Column(other)) => fold(one) == fold(other),
            _ => self == other,
        }
    }
}

impl fmt::Display for DateSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Column(name) => write!(f, "the column {name}"),
            Self::Folder(level) => write!(f, "the name at level {level} of each file's path"),
        }
    }
}

/// A text is not a period.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a period: write a year (2027), a quarter (2027-Q1), a month (2027-03) or a span (2020..2026 or ..2026)"
)]
pub struct PeriodError(String);

impl Period {
    /// Returns the year and the month (1 to 12) in which the period begins, if it has a beginning.
    #[must_use]
    pub fn first_month(self) -> Option<(i32, u8)> {
        self.start.map(|start| (start / 12, (start % 12 + 1) as u8))
    }

    /// Whether the period includes this month (1 to 12).
    #[must_use]
    pub fn contains_month(self, year: i32, month: u8) -> bool {
        let month = year.saturating_mul(12).saturating_add(i32::from(month) - 1);
        self.start <= Some(month) && month < self.end
    }

    /// Whether the period includes all of `other`.
    #[must_use]
    pub fn contains(self, other: Self) -> bool {
        self.start <= other.start && other.end <= self.end
    }

    /// Whether two periods have a month in common.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.start < Some(other.end) && other.start < Some(self.end)
    }

    /// Whether each of the period's months is in one of `periods`.
    #[must_use]
    pub fn is_covered_by(self, periods: &[Self]) -> bool {
        merge(periods).iter().any(|span| span.contains(self))
    }

    /// Whether the period consists of whole periods among `open`. A job can name only such a period.
    #[must_use]
    pub fn is_union_of(self, open: &[Self]) -> bool {
        let inside: Vec<Self> = open.iter().copied().filter(|part| self.contains(*part)).collect();
        self.is_covered_by(&inside)
    }

    /// Returns the `months` months after this period, unless they go beyond the year 9999.
    pub fn following(self, months: i32) -> Option<Self> {
        let end = self.end + months;
        (end <= 10_000 * 12).then_some(Self { start: Some(self.end), end })
    }

    /// Returns the spans of this period's months that are in none of `others`.
    pub fn without(self, others: &[Self]) -> Vec<Self> {
        let (mut start, mut spans) = (self.start, Vec::new());
        for other in merge(others).into_iter().filter(|other| other.overlaps(self)) {
            let before = other.start.filter(|end| start < Some(*end));
            spans.extend(before.map(|end| Self { start, end }));
            start = Some(other.end);
        }
        spans.extend((start < Some(self.end)).then_some(Self { start, end: self.end }));
        spans
    }

    fn last_month(self) -> Self {
        Self { start: Some(self.end - 1), ..self }
    }

    /// Parses a year, a quarter or a month.
    fn parse_unit(text: &str) -> Option<Self> {
        let number = |text: &str, digits: usize| {
            let is_valid = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
            text.parse::<i32>().ok().filter(|_| is_valid)
        };
        let (year, months, position) = match text.split_once('-') {
            None => (text, 12, 1),
            Some((year, part)) => match part.strip_prefix(['Q', 'q']) {
                Some(quarter) => (year, 3, number(quarter, 1)?),
                None => (year, 1, number(part, 2)?),
            },
        };
        let end = number(year, 4)? * 12 + position * months;
        (1..=12 / months).contains(&position).then_some(Self { start: Some(end - months), end })
    }
}

impl FromStr for Period {
    type Err = PeriodError;

    fn from_str(text: &str) -> Result<Self, PeriodError> {
        let parse = |text: &str| {
            let (first, last) = text.split_once("..").unwrap_or((text, text));
            let start = if first.is_empty() { None } else { Self::parse_unit(first)?.start };
            let end = Self::parse_unit(last)?.end;
            (start < Some(end)).then_some(Self { start, end })
        };
        parse(text.trim()).ok_or_else(|| PeriodError(text.to_owned()))
    }
}

/// Signed documents contain this form, so it must not change. It uses the longest unit that fits both ends.
impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |months: i32| self.start.unwrap_or(0) % months == 0 && self.end % months == 0;
        let unit_of = |month: i32| {
            let (year, month) = (month / 12, month % 12);
            if fits(12) {
                format!("{year:04}")
            } else if fits(3) {
                format!("{year:04}-Q{}", month / 3 + 1)
            } else {
                format!("{year:04}-{:02}", month + 1)
            }
        };
        let (first, last) = (self.start.map(unit_of).unwrap_or_default(), unit_of(self.end - 1));
        if first == last { f.pad(&last) } else { f.pad(&format!("{first}..{last}")) }
    }
}

impl From<Period> for String {
    fn from(period: Period) -> Self {
        period.to_string()
    }
}

/// A file may give a year as a number.
impl TryFrom<Value> for Period {
    type Error = PeriodError;

    fn try_from(value: Value) -> Result<Self, PeriodError> {
        match value {
            Value::String(text) => text.parse(),
            other => other.to_string().parse(),
        }
    }
}

/// Joins periods as the option `--periods` takes them.
#[must_use]
pub fn list(periods: &[Period]) -> String {
    periods.iter().map(Period::to_string).collect::<Vec<_>>().join(",")
}

/// Says in a sentence which periods a job names, if any. Verification compares stored cards with this text.
#[must_use]
pub fn describe(periods: &[Period]) -> Option<String> {
    (!periods.is_empty())
        .then(|| format!("Only the records of these periods are used: {}.", list(periods)))
}

/// Returns the same months as the fewest spans, in order.
#[must_use]
pub fn merge(periods: &[Period]) -> Vec<Period> {
    let mut sorted = periods.to_vec();
    sorted.sort_unstable();
    let mut spans: Vec<Period> = Vec::new();
    for period in sorted {
        match spans.last_mut() {
            Some(last) if period.start <= Some(last.end) => last.end = last.end.max(period.end),
            _ => spans.push(period),
        }
    }
    spans
}

/// Whether two jobs on one dataset that name these periods may read the same record. A job that names none may read all.
#[must_use]
pub fn may_share_records(one: &[Period], other: &[Period]) -> bool {
    one.is_empty()
        || other.is_empty()
        || one.iter().any(|period| other.iter().any(|another| period.overlaps(*another)))
}

/// Returns months among which one has the largest total cost, whichever of `periods` are charged and by how much. Periods
/// that have a month in common also share the last month of one of them.
pub fn deciding_months<'a>(periods: impl IntoIterator<Item = &'a Period>) -> Vec<Period> {
    let mut months: Vec<Period> = periods.into_iter().copied().map(Period::last_month).collect();
    months.sort_unstable();
    months.dedup();
    months
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Parses periods that are separated by spaces.
    pub(crate) fn periods(text: &str) -> Vec<Period> {
        text.split_whitespace().map(|period| period.parse().unwrap()).collect()
    }

    #[test]
    fn a_period_has_one_written_form() {
        let canonical = "2027 2027-Q4 2027-03 2020..2026 ..2026 ..2026-Q2 2026-11..2027-12";
        assert_eq!(list(&periods(canonical)), canonical.replace(' ', ","));
        assert_eq!(list(&periods("2027-01..2027-q4 2027-04..2027-06")), "2027,2027-Q2");
        let read: Vec<Period> = serde_json::from_str(r#"[2026, "2027-Q1"]"#).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), r#"["2026","2027-Q1"]"#);
        for text in
            "|..|27|+027|2027..|2027-13|2027-00|2027-Q5|2027-3|2027..2026|2027-01-01".split('|')
        {
            assert!(text.parse::<Period>().is_err(), "{text}");
        }
    }

    #[test]
    fn periods_end_exactly_at_their_months() {
        let quarter = periods("2027-Q2")[0];
        assert_eq!(quarter.first_month(), Some((2027, 4)));
        assert_eq!(
            [3, 4, 6, 7].map(|month| quarter.contains_month(2027, month)),
            [false, true, true, false]
        );
        assert!(!may_share_records(&[quarter], &periods("..2027-03 2027-07")));
        assert!(may_share_records(&[quarter], &periods("..2027-04")));
        let open = periods("2026 ..2024 2027-Q1");
        assert_eq!(list(&merge(&open)), "..2024,2026-Q1..2027-Q1");
        let usable = periods("..2024 2026..2027-03 2024 ..2026 2027")
            .into_iter()
            .map(|named| named.is_union_of(&open));
        assert!(usable.eq([true, true, false, false, false]));
    }
}
