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
                    format_number(round_for_display(end) + 0.0)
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

/// Rounds to four significant digits, but keeps at least two decimals, so that a code such as 9999.99 stays recognisable.
fn round_for_display(number: f64) -> f64 {
    let text = if number.abs() < 100.0 { format!("{number:.3e}") } else { format!("{number:.2}") };
    text.parse().unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_fractions_are_rounded_and_codes_are_not() {
        let ranges = Ranges(BTreeMap::from([
            (("codes".to_owned(), false), (-99.99, 99_999_999.0)),
            (("cost".to_owned(), false), (58.739_332_607_312, 25_976.676_421_670_65)),
            (("dose".to_owned(), false), (-0.002_907_135_038_689_612, 999.99)),
        ]));
        assert_eq!(
            ranges.to_note().unwrap(),
            "Ranges in the files: codes -99.99 to 99999999; cost 58.74 to 25976.68; dose -0.002907 to 999.99."
        );
    }
}
