//! Converts dates and timestamps to numbers for queries, and formats those numbers in answers.
//!
//! Conditions, groups and sums can then treat dates like any numeric column. All times are the agency's local
//! wall-clock times.

use serde::{Deserialize, Serialize};
use tributary_value::calendar::{CivilDate, Moment, SECONDS_PER_DAY};

/// The part of a date or timestamp that a query uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimePart {
    /// Truncation to a unit, as the number of units since 1970-01-01.
    Unit(TimeUnit),
    /// A calendar or clock field, as in SQL's `EXTRACT`, such as the month of the year.
    Field(TimeField),
}

/// A calendar unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimeUnit {
    /// A second, the finest resolution.
    Second,
    /// A minute.
    Minute,
    /// An hour.
    Hour,
    /// A day.
    Day,
    /// A week that starts on Monday.
    Week,
    /// A month.
    Month,
    /// A calendar quarter, which starts in January, April, July or October.
    Quarter,
    /// A year.
    Year,
}

/// A calendar or clock field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimeField {
    /// The year.
    Year,
    /// Quarter of the year, 1 to 4.
    Quarter,
    /// Month of the year, 1 to 12.
    Month,
    /// Week of the year by ISO 8601, 1 to 53.
    Week,
    /// Day of the month, 1 to 31.
    Day,
    /// Day of the year, 1 to 366.
    DayOfYear,
    /// Day of the week, from 0 for Sunday to 6.
    DayOfWeek,
    /// Day of the week by ISO 8601, from 1 for Monday to 7 for Sunday.
    Weekday,
    /// Hour of the day, 0 to 23.
    Hour,
    /// Minute of the hour, 0 to 59.
    Minute,
    /// Second of the minute, 0 to 59.
    Second,
}

impl TimePart {
    /// Extracts this part from a timestamp. A date without a time counts as midnight.
    #[must_use]
    pub fn extract(self, moment: Moment) -> i64 {
        match self {
            Self::Unit(unit) => unit.extract(moment),
            Self::Field(field) => field.extract(moment),
        }
    }

    /// Formats a truncated value as the start of its unit; `None` for `TimePart::Field`.
    #[must_use]
    pub fn format_value(self, number: f64) -> Option<String> {
        match self {
            Self::Unit(unit) => Some(format_timestamp(unit.beginning(number as i64))),
            Self::Field(_) => None,
        }
    }

    /// Whether a timestamp is at the start of its unit.
    #[must_use]
    pub fn is_unit_start(self, moment: Moment) -> bool {
        let seconds = moment.seconds.filter(|seconds| *seconds > 0);
        match self {
            Self::Unit(unit) => {
                let first = unit.beginning(unit.extract(moment));
                let first =
                    Moment { seconds: first.seconds.filter(|seconds| *seconds > 0), ..first };
                first == Moment { seconds, ..moment }
            }
            Self::Field(_) => false,
        }
    }

    /// Returns bounds on this part's value for timestamps from `first` to `last`. For a field other than the year, they
    /// are the field's whole range, such as 1 to 12.
    #[must_use]
    pub fn bounds(self, first: Moment, last: Moment) -> (i64, i64) {
        match self {
            Self::Unit(_) | Self::Field(TimeField::Year) => {
                (self.extract(first), self.extract(last))
            }
            Self::Field(field) => field.range(),
        }
    }

    /// Whether a date without a time determines this part.
    #[must_use]
    pub fn is_date_part(self) -> bool {
        use TimeUnit::{Hour, Minute, Second};
        !matches!(
            self,
            Self::Unit(Hour | Minute | Second)
                | Self::Field(TimeField::Hour | TimeField::Minute | TimeField::Second)
        )
    }

    /// Returns a description such as `month of the year`.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Unit(unit) => match unit {
                TimeUnit::Second => "moment",
                TimeUnit::Minute => "day, hour and minute",
                TimeUnit::Hour => "day and hour",
                TimeUnit::Day => "day",
                TimeUnit::Week => "year and week",
                TimeUnit::Month => "year and month",
                TimeUnit::Quarter => "year and quarter",
                TimeUnit::Year => "year",
            },
            Self::Field(field) => match field {
                TimeField::Year => "year",
                TimeField::Quarter => "quarter of the year",
                TimeField::Month => "month of the year",
                TimeField::Week => "week of the year",
                TimeField::Day => "day of the month",
                TimeField::DayOfYear => "day of the year",
                TimeField::DayOfWeek | TimeField::Weekday => "day of the week",
                TimeField::Hour => "hour of the day",
                TimeField::Minute => "minute of the hour",
                TimeField::Second => "second of the minute",
            },
        }
    }
}

impl TimeUnit {
    fn extract(self, moment: Moment) -> i64 {
        let seconds = || moment.days * SECONDS_PER_DAY + i64::from(moment.seconds.unwrap_or(0));
        let months = || {
            let CivilDate { year, month, .. } = moment.civil();
            (year - 1970) * 12 + i64::from(month) - 1
        };
        match self {
            Self::Second => seconds(),
            Self::Minute => seconds().div_euclid(60),
            Self::Hour => seconds().div_euclid(3600),
            Self::Day => moment.days,
            // 1970-01-01 was a Thursday.
            Self::Week => (moment.days + 3).div_euclid(7),
            Self::Month => months(),
            Self::Quarter => months().div_euclid(3),
            Self::Year => months().div_euclid(12),
        }
    }

    /// Returns the start of the unit with index `number`, where unit 0 contains 1970-01-01. Years outside 1 to 9999
    /// give an invalid date.
    fn beginning(self, number: i64) -> Moment {
        let from_months = |months: i64| {
            let (year, month) = (1970 + months.div_euclid(12), months.rem_euclid(12) as u32 + 1);
            let days = CivilDate { year, month, day: 1 }.days();
            Moment { days: days.unwrap_or(i64::MAX / SECONDS_PER_DAY / 2), seconds: None }
        };
        let from_days = |days: i64| Moment { days, seconds: None };
        match self {
            Self::Second => Moment::from_seconds(number),
            Self::Minute => Moment::from_seconds(number.saturating_mul(60)),
            Self::Hour => Moment::from_seconds(number.saturating_mul(3600)),
            Self::Day => from_days(number),
            Self::Week => from_days(number.saturating_mul(7).saturating_sub(3)),
            Self::Month => from_months(number),
            Self::Quarter => from_months(number.saturating_mul(3)),
            Self::Year => from_months(number.saturating_mul(12)),
        }
    }
}

impl TimeField {
    fn extract(self, moment: Moment) -> i64 {
        let CivilDate { year, month, day } = moment.civil();
        let (month, day) = (i64::from(month), i64::from(day));
        let seconds = i64::from(moment.seconds.unwrap_or(0));
        let day_of_year = |days: i64, year: i64| {
            let first = CivilDate { year, month: 1, day: 1 }.days();
            first.map_or(0, |first| days - first + 1)
        };
        match self {
            Self::Year => year,
            Self::Quarter => (month + 2) / 3,
            Self::Month => month,
            // A week belongs to the year that contains the week's Thursday.
            Self::Week => {
                let thursday = moment.days + 4 - moment.weekday();
                (day_of_year(thursday, CivilDate::from_days(thursday).year) + 6) / 7
            }
            Self::Day => day,
            Self::DayOfYear => day_of_year(moment.days, year),
            Self::DayOfWeek => moment.weekday() % 7,
            Self::Weekday => moment.weekday(),
            Self::Hour => seconds / 3600,
            Self::Minute => seconds / 60 % 60,
            Self::Second => seconds % 60,
        }
    }

    fn range(self) -> (i64, i64) {
        match self {
            Self::Year => (1, 9999),
            Self::Quarter => (1, 4),
            Self::Month => (1, 12),
            Self::Week => (1, 53),
            Self::Day => (1, 31),
            Self::DayOfYear => (1, 366),
            Self::DayOfWeek => (0, 6),
            Self::Weekday => (1, 7),
            Self::Hour => (0, 23),
            Self::Minute | Self::Second => (0, 59),
        }
    }
}

/// Formats a timestamp as in SQL, with a space before the time.
fn format_timestamp(moment: Moment) -> String {
    moment.to_string().replace('T', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(text: &str) -> Moment {
        Moment::parse(text).unwrap()
    }

    /// The expected values come from DuckDB's `date_trunc` and `extract`.
    #[test]
    fn date_parts_match_duckdb() {
        use TimeUnit::{Day, Hour, Minute, Month, Quarter, Second, Week, Year};
        for (unit, text, expected) in [
            (Second, "2024-02-29 23:59:58", "2024-02-29 23:59:58"),
            (Minute, "2024-02-29 23:59:58", "2024-02-29 23:59:00"),
            (Hour, "1969-12-31 23:59:58", "1969-12-31 23:00:00"),
            (Day, "1969-12-31 23:59:58", "1969-12-31"),
            (Week, "2024-03-03", "2024-02-26"),
            (Week, "1970-01-01", "1969-12-29"),
            (Month, "1969-12-31", "1969-12-01"),
            (Quarter, "2024-03-31", "2024-01-01"),
            (Quarter, "1969-11-05", "1969-10-01"),
            (Year, "1969-11-05", "1969-01-01"),
        ] {
            let part = TimePart::Unit(unit);
            let name = part.format_value(part.extract(moment(text)) as f64);
            assert_eq!(name.as_deref(), Some(expected), "{unit:?} of {text}");
        }
        use TimeField::{DayOfWeek, DayOfYear, Weekday};
        for (field, text, expected) in [
            (TimeField::Year, "1969-12-31", 1969),
            (TimeField::Quarter, "2024-04-01", 2),
            (TimeField::Week, "2021-01-03", 53),
            (TimeField::Week, "2024-12-30", 1),
            (TimeField::Week, "2024-01-08", 2),
            (DayOfYear, "2024-12-31", 366),
            (DayOfWeek, "2024-03-03", 0),
            (Weekday, "2024-03-03", 7),
            (TimeField::Hour, "2024-03-03 08:05:30", 8),
            (TimeField::Minute, "2024-03-03 08:05:30", 5),
            (TimeField::Second, "2024-03-03 08:05:30", 30),
            (TimeField::Hour, "2024-03-03", 0),
        ] {
            let number = TimePart::Field(field).extract(moment(text));
            assert_eq!(number, expected, "{field:?} of {text}");
            let (low, high) = field.range();
            assert!((low..=high).contains(&number));
        }
    }

    #[test]
    fn extreme_values_format_without_panicking() {
        use TimeUnit::{Day, Hour, Minute, Month, Quarter, Second, Week, Year};
        for unit in [Second, Minute, Hour, Day, Week, Month, Quarter, Year] {
            for number in [f64::MIN, -1e18, 1e18, f64::MAX, f64::NAN] {
                assert!(TimePart::Unit(unit).format_value(number).is_some());
            }
        }
    }
}
