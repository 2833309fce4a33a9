//! The rule that puts each row into one period, by its date of first entry. It knows nothing of budgets or of jobs.
//!
//! A row is used only in the period of its own date, so adding or deleting other rows never moves it. The rows of a person,
//! and the versions of a record, [stay together](super::identities) instead.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
pub use tributary_job::period::DateSource;
use tributary_job::period::Period;

use crate::source::{Cell, Row, Zone};

/// Earlier years are placeholders for a missing date, such as `0001-01-01` and `1900-01-01`, or serial numbers, as in `part-0001`.
const FIRST_YEAR: i32 = 1901;

/// A year, and a month from 1 to 12.
pub type Month = (i32, u8);

/// What decides the period of a dataset's rows. Budget ledgers store it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DateRule {
    /// The date of first entry, or of the person's registration.
    pub date: DateSource,
    /// The person column, if and only if the privacy unit is the person. Otherwise no row may exclude another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
}

/// The periods whose rows are read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeriodFilter {
    /// How the rows are dated.
    pub rule: DateRule,
    /// Periods that do not overlap.
    pub periods: Vec<Period>,
    /// The budget to which they belong.
    #[serde(default)]
    pub budget: Budget,
}

/// What the rule needs to know of a budget.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// Its name, followed by those of the datasets that share it, which may have had their own budgets before.
    pub names: Vec<String>,
    /// All its open periods.
    pub open: Vec<Period>,
}

/// The exact numbers of rows in and outside a filter's periods. They must not leave the agency.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeriodCounts {
    /// The rows that jobs read in each period.
    pub used: BTreeMap<Period, u64>,
    /// The rows of each month that is in none of the periods.
    pub unopened: BTreeMap<Month, u64>,
    /// The rows without a readable date.
    pub undated: u64,
}

impl PeriodCounts {
    /// Counts a row, and returns whether it is in one of a filter's periods.
    pub(super) fn add(&mut self, filter: &PeriodFilter, month: Option<Month>) -> bool {
        let period = month.and_then(|month| filter.period_of(month));
        let count = match (period, month) {
            (Some(period), _) => self.used.entry(period).or_default(),
            (None, Some(month)) => self.unopened.entry(month).or_default(),
            (None, None) => &mut self.undated,
        };
        *count += 1;
        period.is_some()
    }
}

impl DateRule {
    /// Returns the date's column, unless the date is in the path.
    pub fn column(&self) -> Option<&str> {
        match &self.date {
            DateSource::Column(name) => Some(name),
            DateSource::Folder(_) => None,
        }
    }

    /// Reads the date from the last cell of a row, or from the path of its file.
    pub(super) fn read(&self, row: &Row, path: Option<&str>, zone: &Zone) -> Option<Month> {
        match &self.date {
            DateSource::Column(_) => month_of_cell(row.cell(row.len().saturating_sub(1)), zone),
            DateSource::Folder(level) => {
                month_of_name(path?.split('/').nth(usize::from(level.get()) - 1)?, zone)
            }
        }
    }
}

impl fmt::Display for DateRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.date.fmt(f)
    }
}

impl PeriodFilter {
    pub(crate) fn period_of(&self, (year, month): Month) -> Option<Period> {
        self.periods.iter().copied().find(|period| period.contains_month(year, month))
    }
}

impl Budget {
    pub(super) fn is_open(&self, (year, month): Month) -> bool {
        self.open.iter().any(|period| period.contains_month(year, month))
    }
}

/// Reads a date. A year, a quarter or a month stands for its first day.
pub(super) fn month_of_cell(cell: Cell<'_>, zone: &Zone) -> Option<Month> {
    let mut scratch = Vec::new();
    let text = cell.text(&mut scratch);
    let month: Option<Month> = match zone.parse_moment(text) {
        Some(moment) => {
            let date = moment.civil();
            date.year.try_into().ok().zip(date.month.try_into().ok())
        }
        None => std::str::from_utf8(text).ok()?.parse::<Period>().ok()?.first_month(),
    };
    month.filter(|(year, _)| *year >= FIRST_YEAR)
}

/// Reads a name such as `2027-03-01`, `year=2027` or `visits-2027.csv.gz`.
fn month_of_name(name: &str, zone: &Zone) -> Option<Month> {
    let bare = name.trim_matches(|letter: char| !letter.is_ascii_digit());
    [name, bare].into_iter().find_map(|text| month_of_cell(Cell::Text(text.as_bytes()), zone))
}
