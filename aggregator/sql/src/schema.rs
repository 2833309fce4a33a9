//! The public schema of a table.

use tributary_job::query::{TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_value::calendar::Moment;

use crate::ast::{ColumnRef, same_name};
use crate::refusal::{Refusal, refuse};

/// The columns that a query may use.
#[derive(Debug, Clone, Default)]
pub struct Schema {
    columns: Vec<(String, Kind)>,
    words: Vec<Word>,
}

/// A text such as `90+` or `unknown` that a column's card reads as a number or as missing.
#[derive(Debug, Clone, PartialEq)]
pub struct Word {
    /// The column.
    pub column: String,
    /// The text.
    pub text: String,
    /// Its number, or `None` if it is missing.
    pub number: Option<f64>,
}

/// A column's type and public domain.
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// Numbers.
    Number {
        /// Lower bound.
        min: f64,
        /// Upper bound, above the lower one.
        max: f64,
        /// All possible values, ascending. If listed, `GROUP BY` and quantiles use these values.
        values: Option<Vec<f64>>,
    },
    /// `true` and `false`.
    Boolean,
    /// Dates or timestamps.
    Time(TimeDomain),
    /// Text, such as category labels.
    Text {
        /// All possible values, if listed.
        values: Option<Vec<String>>,
        /// The minimum and maximum of the numeric values, if a query may use the column as numbers. Non-numeric cells
        /// then count as missing.
        numbers: Option<(f64, f64)>,
        /// The range of the date values, if a query may use the column as dates. Cells that are not dates then count as
        /// missing.
        days: Option<TimeDomain>,
    },
}

/// The public domain of a date or timestamp column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeDomain {
    /// The earliest value.
    pub first: Moment,
    /// The latest value.
    pub last: Moment,
    /// The resolution: day, second, or the unit, such as month, to which a query truncates the column's values.
    pub unit: TimeUnit,
    /// All possible values, ascending. If listed, `GROUP BY` uses these values.
    pub values: Option<Vec<Moment>>,
}

impl TimeDomain {
    /// Returns all possible values, each as the index of its time unit (such as a day number), or `None` if there are
    /// more than `max_values`.
    pub(crate) fn unit_indices(&self, max_values: usize) -> Option<Vec<f64>> {
        let part = TimePart::Unit(self.unit);
        let (first, last) = part.bounds(self.first, self.last);
        let number = |number: i64| number as f64;
        let listed = self.values.as_ref().filter(|values| values.len() <= max_values);
        if let Some(values) = listed {
            return Some(values.iter().map(|value| number(part.extract(*value))).collect());
        }
        let is_within_limit =
            usize::try_from(last.checked_sub(first)?).is_ok_and(|span| span < max_values);
        is_within_limit.then(|| (first..=last).map(number).collect())
    }
}

impl Kind {
    /// Returns a text type with an optional value list.
    pub fn texts(values: Option<Vec<String>>) -> Self {
        Self::Text { values, numbers: None, days: None }
    }
}

impl Schema {
    /// Creates a schema from column names and types.
    pub fn new(columns: impl IntoIterator<Item = (String, Kind)>) -> Self {
        Self { columns: columns.into_iter().collect(), words: Vec::new() }
    }

    /// Lets conditions name these words, which are then read as a cell with that word is.
    #[must_use]
    pub fn with_words(self, words: Vec<Word>) -> Self {
        Self { words, ..self }
    }

    pub(crate) fn words(&self) -> &[Word] {
        &self.words
    }

    /// Returns the columns with their names.
    pub fn columns(&self) -> &[(String, Kind)] {
        &self.columns
    }

    /// Finds a column by its exact name, or else by a unique case-insensitive match.
    pub(crate) fn find(&self, name: &ColumnRef) -> Result<(&str, &Kind), Refusal> {
        let exact = self.columns.iter().find(|(column_name, _)| *column_name == name.text);
        let mut case_insensitive_matches =
            self.columns.iter().filter(|(column_name, _)| same_name(column_name, &name.text));
        match (exact, case_insensitive_matches.next(), case_insensitive_matches.next()) {
            (Some((name, kind)), ..) | (None, Some((name, kind)), None) => {
                Ok((name.as_str(), kind))
            }
            (None, Some(_), Some(_)) => {
                let problem = format!(
                    "several columns match {} if case is ignored: write the name exactly as in the table",
                    name.text
                );
                refuse(name.location, problem)
            }
            (None, None, _) => {
                let suggestion = nearest(
                    &name.text,
                    self.columns.iter().map(|(column_name, _)| column_name.as_str()),
                );
                let suggestion = suggestion
                    .map(|suggestion| format!("; did you mean {suggestion}?"))
                    .unwrap_or_default();
                let problem = format!("there is no column {}{suggestion}", name.text);
                Err(Refusal { is_unknown_column: true, ..Refusal::new(name.location, problem) })
            }
        }
    }
}
