//! The calendar of periods on which a federation's agencies agree, and how an agency's open periods compare with it.
//!
//! This module reads no clock and no budget ledger.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tributary_job::period::Period;
use tributary_settings::validation::ErrorCollector;

/// The first period cannot end before this year, which limits the number of periods that a codebook can ask for.
const MIN_FIRST_YEAR: i32 = 1990;

/// A first period, followed without gaps by periods of equal length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Calendar {
    /// The first period, such as `"..2026"`. With `"..2026-09"`, years run from October to September.
    #[schemars(with = "String")]
    pub first: Period,
    /// The length of the later periods.
    pub then: PeriodLength,
}

/// The length of a calendar's periods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PeriodLength {
    /// Twelve months.
    Years,
    /// Three months.
    Quarters,
    /// One month.
    Months,
}

impl Calendar {
    /// Returns the periods that have begun by the month `now` (year, and month from 1) and are not `open` yet. Of a period
    /// that is partly open, it returns the rest, which brings an agency back to the calendar.
    #[must_use]
    pub fn due(self, open: &[Period], now: (i32, u8)) -> Vec<Period> {
        let unopened = self.begun(now).flat_map(|period| period.without(open));
        unopened.filter(|period| period.first_month() <= Some(now)).collect()
    }

    /// Returns the periods that have begun, but that a job cannot name at an agency with these `open` periods even after it
    /// has opened those that are [due](Self::due).
    #[must_use]
    pub fn unusable(self, open: &[Period], now: (i32, u8)) -> Vec<Period> {
        let all = [open, &self.due(open, now)].concat();
        self.begun(now).filter(|period| !period.is_union_of(&all)).collect()
    }

    /// Whether `period` is one of the calendar's, or the rest of one that is partly `open`.
    #[must_use]
    pub fn allows(self, period: Period, open: &[Period]) -> bool {
        let own = self.periods().find(|own| own.overlaps(period));
        own.is_some_and(|own| own.without(open).contains(&period))
    }

    pub(crate) fn collect_mistakes(self, mistakes: &mut ErrorCollector) {
        let second = self.periods().nth(1).and_then(Period::first_month);
        let problem = format!("must end between {MIN_FIRST_YEAR} and 9998");
        mistakes.require(second > Some((MIN_FIRST_YEAR, 1)), "calendar.first", &problem);
    }

    fn periods(self) -> impl Iterator<Item = Period> {
        let months = match self.then {
            PeriodLength::Years => 12,
            PeriodLength::Quarters => 3,
            PeriodLength::Months => 1,
        };
        std::iter::successors(Some(self.first), move |period| period.following(months))
    }

    fn begun(self, now: (i32, u8)) -> impl Iterator<Item = Period> {
        self.periods().take_while(move |period| period.first_month() <= Some(now))
    }
}

/// Writes the first three periods, as in `..2026, 2027, 2028 and so on`.
impl fmt::Display for Calendar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = Vec::from_iter(self.periods().take(3).map(String::from));
        write!(f, "{} and so on", first.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Codebook, SharedCodebook};
    use tributary_job::period::list;

    /// Parses periods that are separated by spaces.
    fn periods(text: &str) -> Vec<Period> {
        text.split_whitespace().map(|period| period.parse().unwrap()).collect()
    }

    fn calendar(first: &str, then: PeriodLength) -> Calendar {
        Calendar { first: first.parse().unwrap(), then }
    }

    #[test]
    fn the_periods_that_have_begun_are_due() {
        for (first, then, expected) in [
            ("..2025", PeriodLength::Years, "..2025,2026,2027"),
            ("2020..2026-09", PeriodLength::Years, "2020-Q1..2026-Q3,2026-Q4..2027-Q3"),
            ("..2026-Q3", PeriodLength::Quarters, "..2026-Q3,2026-Q4,2027-Q1"),
            ("..2026", PeriodLength::Months, "..2026,2027-01,2027-02"),
            ("2028", PeriodLength::Years, ""),
        ] {
            let (calendar, now) = (calendar(first, then), (2027, 2));
            let due = calendar.due(&[], now);
            assert_eq!(list(&due), expected);
            assert!(due.iter().all(|period| calendar.allows(*period, &[])));
            assert!(calendar.due(&due, now).is_empty() && calendar.unusable(&due, now).is_empty());
        }
    }

    #[test]
    fn an_agency_with_other_periods_can_return_to_the_calendar() {
        let years = calendar("..2024", PeriodLength::Years);
        let fiscal = periods("..2024-09 2024-10..2025-09");
        assert_eq!(list(&years.due(&fiscal, (2025, 9))), "");
        assert_eq!(list(&years.due(&fiscal, (2026, 1))), "2025-Q4,2026");
        assert_eq!(list(&years.unusable(&fiscal, (2026, 1))), "..2024,2025");
        assert!(years.allows(periods("2025-Q4")[0], &fiscal));
        for other in periods("2025-10..2026-09 2026-Q1 2026..2027 2025") {
            assert!(!years.allows(other, &fiscal), "{other}");
        }
        // Shorter periods add up to the calendar's.
        let quarter = periods("..2024 2025-Q1");
        assert_eq!(list(&years.unusable(&quarter, (2025, 3))), "2025");
        assert_eq!(list(&years.unusable(&quarter, (2025, 4))), "");
    }

    #[test]
    fn an_invitation_carries_the_calendar_where_older_releases_ignore_it() {
        const COLUMNS: &str = "columns.age.number = { min = 0, max = 110 }\n";
        let older = SharedCodebook::from_toml(COLUMNS).unwrap().to_published().unwrap();
        for (date, first) in [("'entered'", "'..2026'"), ("2", "2026")] {
            let calendar = format!("calendar = {{ first = {first}, then = 'years' }}\n{COLUMNS}");
            let shared = SharedCodebook::from_toml(&format!("first_entry = {date}\n{calendar}"));
            let shared = shared.unwrap();
            let published = shared.to_published().unwrap();
            assert_eq!(published.split_once('\n').unwrap().1, older);
            for text in [published, shared.to_toml().unwrap()] {
                assert_eq!(SharedCodebook::from_toml(&text).unwrap(), shared);
            }
            let error = Codebook::from_toml(&calendar).unwrap_err().to_string();
            assert!(error.contains("first_entry"), "{error}");
        }
        for (text, expected) in [
            ("first_entry = 0", "first_entry"),
            ("first_entry = ''", "is empty"),
            ("first_entry = 'd'\ncalendar = { first = '..0001', then = 'months' }", "1990"),
            ("first_entry = 'd'\ncalendar = { first = '..2026', then = 'weeks' }", "weeks"),
        ] {
            let error = Codebook::from_toml(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
