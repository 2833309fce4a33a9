//! What is publicly known of a table's columns.

use tributary_job::query::{TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_value::calendar::Moment;

use crate::question::{Name, same};
use crate::refusal::{Refusal, refuse};

/// The columns that a question may use.
#[derive(Debug, Clone, Default)]
pub struct Schema(Vec<(String, Kind)>);

/// What a column holds.
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// Numbers.
    Number {
        /// Lower bound.
        min: f64,
        /// Upper bound, above the lower one.
        max: f64,
        /// Every number there may be, ascending; where it is listed, groups and quantiles go by it.
        values: Option<Vec<f64>>,
    },
    /// `true` and `false`.
    Truth,
    /// Days or moments.
    Days(Days),
    /// Texts.
    Text {
        /// Every text there may be, if that is listed.
        values: Option<Vec<String>>,
        /// Bounds of the numbers among them, where cells that are none may count as missing.
        numbers: Option<(f64, f64)>,
        /// The same of days.
        days: Option<Days>,
    },
}

/// What is known of a column of days or moments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Days {
    /// The first.
    pub first: Moment,
    /// The last.
    pub last: Moment,
    /// What a cell is told apart by: its day or its second, or what a question makes of it.
    pub unit: TimeUnit,
    /// Every one there may be, ascending; where they are listed, groups go by them.
    pub values: Option<Vec<Moment>>,
}

impl Days {
    /// Every unit that a cell may lie in, as numbers; `None` if there are more than so many.
    pub(crate) fn numbers(&self, most: usize) -> Option<Vec<f64>> {
        let part = TimePart::Unit(self.unit);
        let (first, last) = part.bounds(self.first, self.last);
        let number = |number: i64| number as f64;
        let listed = self.values.as_ref().filter(|values| values.len() <= most);
        if let Some(values) = listed {
            return Some(values.iter().map(|value| number(part.of(*value))).collect());
        }
        let few = usize::try_from(last.checked_sub(first)?).is_ok_and(|more| more < most);
        few.then(|| (first..=last).map(number).collect())
    }
}

impl Kind {
    /// Texts of which some are listed.
    pub fn texts(values: Option<Vec<String>>) -> Self {
        Self::Text { values, numbers: None, days: None }
    }
}

impl Schema {
    /// Of columns by their names.
    pub fn new(columns: impl IntoIterator<Item = (String, Kind)>) -> Self {
        Self(columns.into_iter().collect())
    }

    /// Returns the columns with their names.
    pub fn columns(&self) -> &[(String, Kind)] {
        &self.0
    }

    /// The column that a name means: the one that is written so, or whose letters are the same.
    pub(crate) fn find(&self, name: &Name) -> Result<(&str, &Kind), Refusal> {
        let exact = self.0.iter().find(|(known, _)| *known == name.text);
        let mut alike = self.0.iter().filter(|(known, _)| same(known, &name.text));
        match (exact, alike.next(), alike.next()) {
            (Some((name, kind)), ..) | (None, Some((name, kind)), None) => {
                Ok((name.as_str(), kind))
            }
            (None, Some(_), Some(_)) => {
                let problem =
                    format!("two columns are called {}: write it as it is in the table", name.text);
                refuse(name.at, problem)
            }
            (None, None, _) => {
                let meant = nearest(&name.text, self.0.iter().map(|(known, _)| known.as_str()));
                let meant = meant.map(|meant| format!("; is {meant} meant?")).unwrap_or_default();
                refuse(name.at, format!("there is no column {}{meant}", name.text))
            }
        }
    }
}
