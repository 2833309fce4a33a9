//! The rule that puts each row into one period, by its date of first entry. It knows nothing of budgets or of jobs.
//!
//! A row can be used only in the period of its own date, so adding or deleting other rows never moves it. If the privacy unit
//! is the person, someone whose dated rows are not all in one period is left out entirely. That depends on this person's rows
//! alone, so the sensitivity is unchanged. Taking the earliest date instead would give a returning patient a second budget as
//! soon as the old rows are deleted, with no sign that the date was the wrong one.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::num::NonZeroU8;

use serde::{Deserialize, Serialize};
use tributary_job::period::Period;

use crate::person_key::PersonKey;
use crate::source::{Cell, Row, Zone};

/// Earlier years are placeholders for a missing date, such as `0001-01-01` and `1900-01-01`, or serial numbers, as in `part-0001`.
const FIRST_YEAR: i32 = 1901;

/// A year, and a month from 1 to 12.
pub type Month = (i32, u8);

/// Where a row's date of first entry is written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "a column's name, or the level of a folder's name, from 1")]
pub enum DateSource {
    /// A column, by its name after the mapping.
    Column(String),
    /// The name at this level of the path of the row's file, within the dataset's folder.
    Folder(NonZeroU8),
}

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
}

/// The exact numbers of rows in and outside a filter's periods. They must not leave the agency.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeriodCounts {
    /// The rows that jobs read in each period.
    pub used: BTreeMap<Period, u64>,
    /// The rows of each month that is in none of the periods.
    pub unopened: BTreeMap<Month, u64>,
    /// The rows without a readable date or, if the rule has persons, without an identifier.
    pub undated: u64,
    /// The rows that are left out of a period because their person also has a row outside it.
    pub conflicting: u64,
}

/// What a row says about its period.
#[derive(Clone, Copy)]
pub(super) struct Dating {
    pub(super) month: Month,
    person: Option<PersonKey>,
}

/// A filter with the persons of one table.
pub(super) struct Selection {
    pub(super) filter: PeriodFilter,
    /// The period that has all of a person's dated rows, if there is one.
    persons: HashMap<PersonKey, Option<Period>>,
}

impl DateRule {
    /// Returns the date's column, unless the date is in the path.
    pub fn column(&self) -> Option<&String> {
        match &self.date {
            DateSource::Column(name) => Some(name),
            DateSource::Folder(_) => None,
        }
    }

    /// Returns the columns that a reader selects after its own. The date is last.
    pub(super) fn columns(&self) -> impl Iterator<Item = &String> {
        self.person.iter().chain(self.column())
    }

    /// Removes the cells of [`Self::columns`] from a row, and reads them. Returns `None` if the row is undated.
    pub(super) fn take(&self, row: &mut Row, path: Option<&str>, zone: &Zone) -> Option<Dating> {
        let width = row.len().saturating_sub(self.columns().count());
        let month = match &self.date {
            DateSource::Column(_) => month_of_cell(row.cell(row.len().saturating_sub(1)), zone),
            DateSource::Folder(level) => path
                .and_then(|path| path.split('/').nth(usize::from(level.get()) - 1))
                .and_then(|name| month_of_name(name, zone)),
        };
        let is_identified = self.person.is_none() || row.is_valid_identifier(width);
        let person =
            self.person.as_ref().map(|_| PersonKey::new(row.cell(width).text(&mut Vec::new())));
        row.truncate(width);
        month.filter(|_| is_identified).map(|month| Dating { month, person })
    }
}

impl fmt::Display for DateRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.date {
            DateSource::Column(name) => write!(f, "the column {name}"),
            DateSource::Folder(level) => write!(f, "the name at level {level} of each file's path"),
        }
    }
}

impl PeriodFilter {
    pub(crate) fn period_of(&self, (year, month): Month) -> Option<Period> {
        self.periods.iter().copied().find(|period| period.contains_month(year, month))
    }
}

impl Selection {
    pub(super) fn new(filter: &PeriodFilter) -> Self {
        Self { filter: filter.clone(), persons: HashMap::new() }
    }

    /// Takes note of a row in the first pass over a table of persons.
    pub(super) fn observe(&mut self, dating: Dating) {
        let Some(person) = dating.person else { return };
        let period = self.filter.period_of(dating.month);
        let known = self.persons.entry(person).or_insert(period);
        if *known != period {
            *known = None;
        }
    }

    /// Whether a row is read. A person stays within one period even if the table has changed since the first pass.
    pub(super) fn admits(&self, dating: Dating) -> bool {
        let period = self.filter.period_of(dating.month);
        period.is_some()
            && dating.person.is_none_or(|person| self.persons.get(&person) == Some(&period))
    }
}

/// Omits the persons' identifiers.
impl fmt::Debug for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.filter, f)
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
