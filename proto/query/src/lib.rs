//! Compiled queries over several agencies' tables: the sums that each agency computes, and the answer derived from
//! them.
//!
//! Each agency turns its rows into a vector of sums ([`Layout`]), and only the noisy total is unmasked. The answer can
//! be recomputed from the query, that total and the number of survivors. Bounds, category values and bands (equal-width
//! bins) are public parts of the query and never come from records. The sensitivity is derived from the query
//! ([`QuerySpec::norm`]), never supplied by a user.
//!
//! This crate is independent of SQL and of training jobs, and does no I/O.

mod account;
mod analysis;
mod answer;
mod capping;
mod check;
mod derived;
mod description;
mod draws;
mod filter;
mod formula;
mod key;
mod norm;
mod overlap;
mod partial_evaluation;
mod release;
#[doc(hidden)]
pub mod samples;
mod stored;
mod tally;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::Derived;

pub use account::ColumnCheck;
pub use answer::{Accuracy, Answer, AnswerValue, Figure, Having, Order, Output, Selection};
pub use check::{MAX_CELLS, MAX_DEPTH, MAX_GROUPS, MAX_OUTPUTS, MAX_TABLES, MAX_VALUES};
pub use filter::{Comparison, Filter, SqlBool};
pub use formula::{Formula, Operator};
pub use key::{Key, Label};
pub use overlap::is_possible;
pub use stored::Rules;
pub use tally::{Layout, MAX_SUMS, Measure, Moments, TableLayout, Tally};
pub use time::{TimeField, TimePart, TimeUnit};
pub use tributary_analysis_rounds::Methods;
pub use tributary_dp::Grid;

/// Upper limit of a person's rows in a query, and of the records of one privacy unit that a training round uses. In
/// training they must fit into one microbatch.
pub const MAX_RECORDS_PER_PERSON: u32 = 256;

/// A compiled query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QuerySpec {
    /// The columns that the query reads, with their types. A part extracted from a date column, such as the year, is a
    /// separate entry with its own name.
    pub columns: BTreeMap<String, Column>,
    /// The `WHERE` condition; all rows if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<Filter>,
    /// The `GROUP BY` keys; without any, the answer has one row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Key>,
    /// The tables of sums computed within each `GROUP BY` group.
    pub tables: Vec<Tally>,
    /// The output columns, and the filter (`HAVING`) and sort order (`ORDER BY`) of the answer's rows.
    pub answer: Selection,
    /// If set, the privacy unit is a person with all their rows. Otherwise it is a single row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<Person>,
    /// Standard deviation of the noise that the honest agencies add in total, divided by the sensitivity. It may be 0,
    /// which gives exact sums, only if `analysis` is set.
    pub noise_multiplier: f64,
    /// The statistical analysis that takes the place of `groups`, `tables` and `answer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<Analysis>,
    /// The version of the computations.
    #[serde(default, skip_serializing_if = "tributary_settings::serde_defaults::is_default")]
    pub methods: Methods,
    /// The text columns in conditions whose `values` are all valid values, and not only the conditions' constants. The
    /// row account counts their unlisted values.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub complete_lists: BTreeSet<String>,
    /// The columns that a node computes from other columns of the same row. They need the methods of version 14.
    #[serde(default, skip_serializing_if = "tributary_settings::serde_defaults::is_default")]
    pub derived: Derived,
}

/// The type and public domain of a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Column {
    /// A numeric column. Sums clamp values to the bounds; conditions use the original values.
    Number {
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
    },
    /// A text column with a public list of values.
    Text {
        /// The values.
        values: Vec<String>,
    },
    /// A date or timestamp, converted to a number; see [`TimePart::extract`].
    Time {
        /// The name of the dataset's date or timestamp column.
        column: String,
        /// The part to extract.
        part: TimePart,
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
    },
}

/// A person as the privacy unit. The noise hides a person's presence. Adding a row to an existing person may displace
/// another of their rows from the sample of `records` rows, and so change the sums by up to twice one row's
/// contribution.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Person {
    /// The person identifier column. Rows without an identifier are ignored.
    pub column: String,
    /// Maximum rows per person in each table of sums. If a person has more, the agency draws a new sample of this many
    /// rows for each query. `u32::MAX`, for answers without noise, keeps all rows.
    pub records: u32,
}

impl Person {
    /// Returns the unit of a request, with the limit on rows that its author has stated, if any.
    pub fn new(column: String, limit: Option<u32>) -> Self {
        Self { column, records: limit.unwrap_or(u32::MAX) }
    }
}

impl QuerySpec {
    /// Returns the distinct dataset columns behind `columns`. The person identifier in `person` is not added to them.
    pub fn sources(&self) -> BTreeSet<&str> {
        self.stored_columns().map(|(name, column)| column.source(name)).collect()
    }

    /// Whether the answer has a weighted sum or mean, which needs manifest version 13.
    pub fn has_weighted_figures(&self) -> bool {
        let answer = &self.answer;
        let columns = answer.columns.iter().map(|output| &output.formula);
        let order = answer.order.iter().map(|order| &order.formula);
        let having = answer.having.iter().flat_map(Having::formulas);
        columns.chain(order).chain(having).any(Formula::is_weighted)
    }

    /// Whether the query reads dates, which needs manifest version 10.
    pub fn reads_dates(&self) -> bool {
        self.columns.values().any(|column| matches!(column, Column::Time { .. }))
    }
}

impl Column {
    /// Returns the underlying dataset column for the query column `name`.
    pub fn source<'a>(&'a self, name: &'a str) -> &'a str {
        match self {
            Self::Time { column, .. } => column,
            Self::Number { .. } | Self::Text { .. } => name,
        }
    }

    /// Returns the public bounds of a numeric or time column.
    pub fn bounds(&self) -> Option<(f64, f64)> {
        match self {
            Self::Number { min, max } | Self::Time { min, max, .. } => Some((*min, *max)),
            Self::Text { .. } => None,
        }
    }

    /// Formats a value as a date or timestamp, if it represents one.
    fn format_value(&self, number: f64) -> Option<String> {
        match self {
            Self::Time { part, .. } => part.format_value(number),
            Self::Number { .. } | Self::Text { .. } => None,
        }
    }

    /// Returns the listed values of a text column; empty for other columns.
    pub fn values(&self) -> &[String] {
        match self {
            Self::Number { .. } | Self::Time { .. } => &[],
            Self::Text { values } => values,
        }
    }

    /// Whether the values are those of a boolean column.
    pub fn is_boolean(values: &[String]) -> bool {
        values == ["false", "true"]
    }
}

#[cfg(test)]
pub(crate) mod tests;
