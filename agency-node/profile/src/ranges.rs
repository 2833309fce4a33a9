//! The smallest and largest value of each column that a local command uses. They reveal codes that no rule knows.
//!
//! The values are those of single records, so only commands on local files may show them.

use std::collections::BTreeMap;

use tributary_catalogue::ColumnCard;
use tributary_decisions::{Decision, Topic};
use tributary_value::calendar::Moment;
use tributary_value::terminal::printable;

use crate::wording::format_number;

/// Maximum number of columns in the note. A table of pixels has thousands.
const MAX_COLUMNS: usize = 100;

/// Maximum number of columns in the short form of a decision.
const MAX_SHOWN_COLUMNS: usize = 10;

/// The ranges, by the column's name and whether it holds dates.
#[derive(Debug, Default)]
pub struct Ranges(BTreeMap<(String, bool), (f64, f64)>);

impl Ranges {
    /// Widens a column's range by that of further cells, which were read with `card`. Dates are days since 1970-01-01.
    pub fn add(&mut self, name: &str, card: &ColumnCard, range: Option<(f64, f64)>) {
        if let Some((min, max)) = range.filter(|_| !card.hidden) {
            let all = self.0.entry((name.to_owned(), card.date.is_some())).or_insert((min, max));
            *all = (all.0.min(min), all.1.max(max));
        }
    }

    /// Returns the note for a result, unless no column has a range.
    pub fn to_note(&self) -> Option<String> {
        self.describe(MAX_COLUMNS)
    }

    /// Returns the note as one of a draft's decisions.
    pub fn to_decision(&self) -> Option<Decision> {
        let decision = Decision::about_job(Topic::Ranges, &self.to_note()?);
        Some(Decision { short_text: self.describe(MAX_SHOWN_COLUMNS), ..decision })
    }

    fn describe(&self, max_columns: usize) -> Option<String> {
        let ranges = self.0.iter().take(max_columns).map(|((name, are_dates), (min, max))| {
            let [min, max] = [*min, *max].map(|end| {
                if *are_dates {
                    Moment { days: end as i64, seconds: None }.to_string()
                } else {
                    format_number(end + 0.0)
                }
            });
            format!("{} {min} to {max}", printable(name))
        });
        let rest = (self.0.len() > max_columns)
            .then(|| format!("and {} more", self.0.len() - max_columns));
        let ranges = ranges.chain(rest).collect::<Vec<_>>().join("; ");
        (!ranges.is_empty()).then(|| format!("Ranges in the files: {ranges}."))
    }
}
