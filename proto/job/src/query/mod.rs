//! A question about many agencies' tables: what is counted at each, and what the answer is made of.
//!
//! Each agency turns its rows into a vector of sums ([`Layout`]), of which only the total over agencies is opened, with
//! noise. The answer is a function of the question, that total and the number of agencies in it; whoever has these three
//! can recompute it. Bounds, values and bands are public and are in the question: they come from what is known of a
//! column and never from records. How much one row or person adds follows from the question ([`QuerySpec::norm`]) and
//! is typed by nobody.
//!
//! Knows no SQL, no file and no agency.

mod analysis;
mod answer;
mod check;
mod draws;
mod filter;
mod formula;
mod key;
mod norm;
mod overlap;
mod plain_words;
mod possible;
mod release;
mod tally;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_analyses::Analysis;

pub use answer::{Accuracy, Answer, AnswerValue, Figure, Having, Order, Output, Selection};
pub use check::{MAX_CELLS, MAX_DEPTH, MAX_GROUPS, MAX_OUTPUTS, MAX_TABLES, MAX_VALUES};
pub use filter::{Comparison, Filter, Truth};
pub use formula::{Formula, Operator};
pub use key::{Key, Label};
pub use overlap::is_possible;
pub use tally::{Layout, MOST_SUMS, Measure, Moments, TableLayout, Tally};
pub use time::{TimeField, TimePart, TimeUnit};
pub use tributary_dp::Grid;

/// A question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QuerySpec {
    /// What is read of each row, with how its cells are understood: columns by their names, and what is taken of days by
    /// names of its own.
    pub columns: BTreeMap<String, Column>,
    /// Which rows the question is about; all without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<Filter>,
    /// What the rows of the answer are told apart by; one row without any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Key>,
    /// What is summed within each group.
    pub tables: Vec<Tally>,
    /// What is shown of the sums.
    pub answer: Selection,
    /// Whose presence is hidden: a person with all of their rows; without it a single row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<Person>,
    /// Standard deviation of the honest noise over what one unit can change. Only an analysis may have 0, for exact sums.
    pub noise_multiplier: f64,
    /// The statistical analysis that takes the place of `groups`, `tables` and `answer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<Analysis>,
}

/// How the cells of a column are understood.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Column {
    /// Numbers. In sums one outside of the bounds counts as the nearer of them; conditions see it as it is.
    Number {
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
    },
    /// Texts, of which these are told apart.
    Text {
        /// The values.
        values: Vec<String>,
    },
    /// Days or moments, as numbers: see [`TimePart::of`].
    Time {
        /// The column of the table.
        column: String,
        /// What is taken of each.
        part: TimePart,
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
    },
}

/// A person as the unit that is protected. What noise covers is that somebody is there at all: one row more of who is
/// there anyway may push another one of theirs out, and change the sums by up to twice what a row adds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Person {
    /// Column that says whose a row is. A row that does not say it does not count.
    pub column: String,
    /// Most rows of one person that count in each table of sums. Of more, each agency draws them at random, anew for each
    /// question. `u32::MAX` is for answers without noise: all of them count.
    pub records: u32,
}

impl QuerySpec {
    /// Columns of the table that it reads, each once, without that of persons.
    pub fn sources(&self) -> BTreeSet<&str> {
        self.columns.iter().map(|(name, column)| column.source(name)).collect()
    }

    /// Whether its answer has a weighted sum or mean, which agencies know since manifest version 13.
    pub fn has_weighted_figures(&self) -> bool {
        let answer = &self.answer;
        let columns = answer.columns.iter().map(|output| &output.formula);
        let order = answer.order.iter().map(|order| &order.formula);
        let having = answer.having.iter().flat_map(Having::formulas);
        columns.chain(order).chain(having).any(Formula::is_weighted)
    }

    /// Whether it reads days, which agencies know since [`Version::WITH_DAYS`](crate::Version::WITH_DAYS).
    pub fn reads_days(&self) -> bool {
        self.columns.values().any(|column| matches!(column, Column::Time { .. }))
    }
}

impl Column {
    /// The column of the table whose cells these are, for one that a question calls so.
    pub fn source<'a>(&'a self, name: &'a str) -> &'a str {
        match self {
            Self::Time { column, .. } => column,
            Self::Number { .. } | Self::Text { .. } => name,
        }
    }

    /// The public bounds of its numbers, if it holds some.
    pub fn bounds(&self) -> Option<(f64, f64)> {
        match self {
            Self::Number { min, max } | Self::Time { min, max, .. } => Some((*min, *max)),
            Self::Text { .. } => None,
        }
    }

    /// What one of its numbers is called, if that is no number.
    fn name(&self, number: f64) -> Option<String> {
        match self {
            Self::Time { part, .. } => part.name(number),
            Self::Number { .. } | Self::Text { .. } => None,
        }
    }

    /// The values that are told apart; of numbers none.
    pub fn values(&self) -> &[String] {
        match self {
            Self::Number { .. } | Self::Time { .. } => &[],
            Self::Text { values } => values,
        }
    }

    /// Whether a list is that of a column of truth values.
    pub fn is_truth(values: &[String]) -> bool {
        values == ["false", "true"]
    }
}

#[cfg(test)]
pub(crate) mod tests;
