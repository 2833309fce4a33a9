//! Column descriptions in a dataset card, with the public bounds or values that queries use.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tributary_value::calendar::Moment;

use super::card::{check_required_line, is_iso_date};
use crate::spec::{ErrorCollector, check_line};

/// Maximum number of columns in a card.
pub const MAX_COLUMNS: usize = 500;

/// Maximum number of values of a categorical column.
pub const MAX_VALUES: usize = 1000;

/// Maximum characters in a column name or category value.
pub(super) const MAX_NAME_CHARS: usize = 256;

/// Maximum characters in a column description.
const MAX_ABOUT_CHARS: usize = 500;

/// Maximum characters in a unit name.
const MAX_UNIT_CHARS: usize = 32;

/// Maximum number of values that [`ColumnCard::describe_range`] lists.
const MAX_SHOWN_VALUES: usize = 5;

/// The description of one column. Set at most one of `number`, `date`, `category` and `hidden`. If none is set, the
/// column has only a description.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ColumnCard {
    /// A short description of the column.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// For a column of numbers: `{ min = -30, max = 180, unit = "min" }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<NumberCard>,
    /// For a date column: `{ min = "2013-01-01", max = "2013-12-31" }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<DateCard>,
    /// For a categorical column: `{ values = ["EWR", "JFK", "LGA"] }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub category: Option<CategoryCard>,
    /// Whether use of the column is restricted. Its name is still published, but no query may read it. A training job
    /// may read it only if a data steward approves that job itself; approval of the job's study is not enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hidden: bool,
}

/// Public bounds of a numeric column. Take them from public knowledge, never from the records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NumberCard {
    /// Lower bound. Smaller values are clamped to it.
    pub min: f64,
    /// Upper bound. Larger values are clamped to it.
    pub max: f64,
    /// The unit of measurement, such as `min` (minutes), `kg` or `USD`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unit: String,
}

/// Public bounds of a date column. Take them from public knowledge, never from the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DateCard {
    /// The earliest date, as `YYYY-MM-DD`.
    pub min: String,
    /// The latest date, as `YYYY-MM-DD`.
    pub max: String,
    /// Whether values include a time of day that queries may use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub time: bool,
}

/// Public values of a categorical column. Take them from a code book (the dataset's documentation of its codes), never
/// from the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CategoryCard {
    /// Up to 1000 distinct values.
    pub values: Vec<String>,
}

impl ColumnCard {
    /// Returns a short description of the column's bounds or values, or an empty string if it has neither. A hidden
    /// column is described as `hidden`.
    pub fn describe_range(&self) -> String {
        if self.hidden {
            return "hidden".to_owned();
        }
        if let Some(NumberCard { min, max, unit }) = &self.number {
            let unit = if unit.is_empty() { String::new() } else { format!("{unit}, ") };
            return format!("{unit}{min} to {max}");
        }
        if let Some(DateCard { min, max, time }) = &self.date {
            let time_note = if *time { ", with the time of day" } else { "" };
            return format!("{min} to {max}{time_note}");
        }
        let Some(CategoryCard { values }) = &self.category else { return String::new() };
        let shown: Vec<&str> = values.iter().take(MAX_SHOWN_VALUES).map(String::as_str).collect();
        match values.len().saturating_sub(MAX_SHOWN_VALUES) {
            0 => shown.join(", "),
            omitted => format!("{} and {omitted} more", shown.join(", ")),
        }
    }

    pub(super) fn collect_mistakes(&self, name: &str, mistakes: &mut ErrorCollector) {
        let field = |part: &str| format!("columns.{name}{part}");
        check_required_line(mistakes, "columns", name, MAX_NAME_CHARS);
        mistakes.check(check_line(&field(".about"), &self.about, MAX_ABOUT_CHARS));
        let kinds =
            [self.number.is_some(), self.date.is_some(), self.category.is_some(), self.hidden];
        let has_at_most_one_kind = kinds.into_iter().filter(|kind| *kind).count() <= 1;
        mistakes.require(
            has_at_most_one_kind,
            &field(""),
            "set at most one of number, date, category and hidden",
        );
        if let Some(NumberCard { min, max, unit }) = &self.number {
            let is_valid = min.is_finite() && max.is_finite() && min < max;
            mistakes.require(is_valid, &field(".number"), "min must be less than max, both finite");
            mistakes.check(check_line(&field(".number.unit"), unit, MAX_UNIT_CHARS));
        }
        if let Some(date) = &self.date {
            let problem =
                "min and max must be dates such as \"2013-01-31\", and min must not be after max";
            mistakes.require(date.days().is_some(), &field(".date"), problem);
        }
        if let Some(CategoryCard { values }) = &self.category {
            let field = field(".category.values");
            let is_valid = (1..=MAX_VALUES).contains(&values.len());
            mistakes.require(is_valid, &field, "must list between 1 and 1000 values");
            for value in values.iter().take(MAX_VALUES) {
                check_required_line(mistakes, &field, value, MAX_NAME_CHARS);
            }
            let distinct: std::collections::BTreeSet<&str> =
                values.iter().map(|value| value.trim()).collect();
            mistakes.require(distinct.len() == values.len(), &field, "values must be distinct");
        }
    }
}

impl DateCard {
    /// Parses the bounds; `None` if they are not dates or are in the wrong order.
    #[must_use]
    pub fn days(&self) -> Option<(Moment, Moment)> {
        let day = |text: &str| is_iso_date(text).then(|| Moment::parse(text))?;
        let (min, max) = (day(&self.min)?, day(&self.max)?);
        (min <= max).then_some((min, max))
    }
}
