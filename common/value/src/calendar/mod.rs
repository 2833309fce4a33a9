//! Dates and times of the Gregorian calendar, as numbers and as text. Times carry no time zone; the caller decides in
//! which zone to interpret them.

mod clock;
mod names;
mod pattern;
mod text;

use std::fmt;

pub use self::clock::parse_time_of_day;
pub use self::pattern::Pattern;

/// Number of seconds in a day.
pub const SECONDS_PER_DAY: i64 = 86_400;

/// A date with an optional time of day, without a time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment {
    /// Days since 1970-01-01.
    pub days: i64,
    /// Seconds since midnight; `None` if only the day is known.
    pub seconds: Option<u32>,
}

/// A calendar date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CivilDate {
    /// Year, 1 to 9999.
    pub year: i64,
    /// Month, 1 to 12.
    pub month: u32,
    /// Day of the month, from 1.
    pub day: u32,
}

/// Formats a Unix timestamp as RFC 3339 in UTC, `YYYY-MM-DDThh:mm:ssZ`.
pub fn format_utc(unix: impl TryInto<i64>) -> String {
    format!("{}Z", Moment::from_seconds(unix.try_into().unwrap_or(i64::MAX)))
}

/// Formats the UTC date of a Unix timestamp, `YYYY-MM-DD`.
pub fn format_utc_date(unix: impl TryInto<i64>) -> String {
    let moment = Moment::from_seconds(unix.try_into().unwrap_or(i64::MAX));
    Moment { seconds: None, ..moment }.to_string()
}

impl CivilDate {
    /// Returns the days since 1970-01-01, or `None` for an invalid date.
    pub fn days(self) -> Option<i64> {
        let Self { year, month, day } = self;
        let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        let length = match month {
            4 | 6 | 9 | 11 => 30,
            2 if leap => 29,
            2 => 28,
            1..=12 => 31,
            _ => return None,
        };
        if !(1..=9999).contains(&year) || !(1..=length).contains(&day) {
            return None;
        }
        // Count years from March, so that the leap day comes last. A 400-year cycle has 146,097 days, and 1970-01-01
        // is 719,468 days after 0000-03-01. `(153 * m + 2) / 5` is the number of days in the first `m` months from
        // March.
        let year = if month <= 2 { year - 1 } else { year };
        let (cycle, year_of_cycle) = (year.div_euclid(400), year.rem_euclid(400));
        let day_of_year = (153 * i64::from((month + 9) % 12) + 2) / 5 + i64::from(day) - 1;
        Some(
            cycle * 146_097 + year_of_cycle * 365 + year_of_cycle / 4 - year_of_cycle / 100
                + day_of_year
                - 719_468,
        )
    }

    /// Converts days since 1970-01-01 to a date. This is the inverse of `days`; the comment there explains the
    /// constants.
    pub fn from_days(days: i64) -> Self {
        let shifted = days.saturating_add(719_468);
        let (cycle, day_of_cycle) = (shifted.div_euclid(146_097), shifted.rem_euclid(146_097));
        // Remove the leap days before dividing by 365. One occurs every 4 years (1460 ordinary days), except every 100
        // years (36,524 days), and one is the cycle's last day (146,096).
        let year = (day_of_cycle - day_of_cycle / 1460 + day_of_cycle / 36_524
            - day_of_cycle / 146_096)
            / 365;
        let day_of_year = day_of_cycle - (365 * year + year / 4 - year / 100);
        let months_since_march = (5 * day_of_year + 2) / 153;
        let month =
            if months_since_march < 10 { months_since_march + 3 } else { months_since_march - 9 };
        let day = day_of_year - (153 * months_since_march + 2) / 5 + 1;
        let year = year + cycle * 400 + i64::from(month <= 2);
        Self { year, month: month as u32, day: day as u32 }
    }
}

impl Moment {
    /// Converts seconds since 1970-01-01T00:00:00.
    pub fn from_seconds(seconds: i64) -> Self {
        let second_of_day = seconds.rem_euclid(SECONDS_PER_DAY) as u32;
        Self { days: seconds.div_euclid(SECONDS_PER_DAY), seconds: Some(second_of_day) }
    }

    /// Returns the calendar date.
    pub fn civil(self) -> CivilDate {
        CivilDate::from_days(self.days)
    }

    /// The day of the week, 1 for Monday to 7 for Sunday.
    pub fn weekday(self) -> i64 {
        // Day 0, 1970-01-01, was a Thursday.
        (self.days + 3).rem_euclid(7) + 1
    }

    /// Hour of the day; `None` if only the day is known.
    pub fn hour(self) -> Option<u32> {
        self.seconds.map(|seconds| seconds / 3600)
    }

    /// Days to another moment, with a fraction if both have a time.
    pub fn days_to(self, other: Self) -> f64 {
        let seconds = self.seconds.zip(other.seconds);
        let seconds = seconds.map_or(0, |(from, to)| i64::from(to) - i64::from(from));
        // One division, so that equal durations are equal numbers even if one spans midnight.
        ((other.days - self.days) * SECONDS_PER_DAY + seconds) as f64 / SECONDS_PER_DAY as f64
    }

    /// Returns the completed years until `other`, as for an age. The result is negative if `other` is earlier.
    pub fn years_to(self, other: Self) -> i64 {
        let (from, to) = (self.civil(), other.civil());
        let is_before_anniversary = (to.month, to.day) < (from.month, from.day);
        to.year - from.year - i64::from(is_before_anniversary)
    }
}

impl fmt::Display for Moment {
    /// `YYYY-MM-DD` or `YYYY-MM-DDThh:mm:ss`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CivilDate { year, month, day } = self.civil();
        write!(f, "{year:04}-{month:02}-{day:02}")?;
        match self.seconds {
            Some(s) => write!(f, "T{:02}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn moment(text: &str) -> Moment {
        Moment::parse(text).unwrap()
    }

    #[test]
    fn unix_timestamps_are_formatted_as_utc() {
        assert_eq!(format_utc(1_767_225_600_u64), "2026-01-01T00:00:00Z");
        assert_eq!(
            (format_utc(-1_i64), format_utc_date(-1_i64)),
            ("1969-12-31T23:59:59Z".into(), "1969-12-31".into())
        );
        assert!(
            format_utc(u64::MAX).ends_with('Z'),
            "an out-of-range timestamp from a peer is still formatted"
        );
    }

    #[test]
    fn known_days() {
        for (text, days) in [("1970-01-01", 0), ("2000-03-01", 11_017), ("1969-12-31", -1)] {
            assert_eq!(moment(text).days, days, "{text}");
        }
        assert_eq!(moment("2026-11-26").weekday(), 4);
        assert_eq!(moment("2024-02-29 23:59:60.5+01:00").to_string(), "2024-02-29T23:59:59");
        assert_eq!(moment("2024-02-29T07:05Z").hour(), Some(7));
        for bad in [
            "2023-02-29",
            "2024-13-01",
            "2024-01-01x",
            "2024-01-01T24:01",
            "2024.1.5",
            "",
            "é",
            "1.5",
            "3/4/2020",
        ] {
            assert_eq!(Moment::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn timestamp_formats_of_common_systems_are_parsed() {
        let parse_with_offset =
            |text: &str| Moment::parse_instant(text).map(|(m, offset)| (m.to_string(), offset));
        let (expected_time, utc) = ("2024-03-10T05:00:00", Some(0));
        for (text, offset) in [
            ("2024-03-10 05:00:00.0000000 +00:00", utc),
            ("2024-03-10 05:00:00.000 +0000", utc),
            ("2024-03-10 05:00:00.000 -0800", Some(-8 * 3600)),
            ("2024-03-10 05:00:00 UTC", utc),
            ("10MAR2024:05:00:00", None),
            ("10MAR2024:05:00:00.123", None),
            ("10/Mar/2024:05:00:00 +0100", Some(3600)),
            ("2024-03-10T05:00:00,123", None),
            ("20240310T050000Z", utc),
            ("20240310T0500", None),
            ("2024.03.10 05:00", None),
            // The date formats of SQL Server, Oracle, C, browsers, mail and Java.
            ("Mar 10 2024  5:00AM", None),
            ("10-MAR-2024 05.00.00.000000 AM", None),
            ("10-MAR-2024 05.00.00.000000 AM +01:00", Some(3600)),
            ("2024-03-10-05.00.00.000000", None),
            ("Sun Mar 10 05:00:00 2024", None),
            ("Sun Mar 10 05:00:00 UTC 2024", utc),
            ("Sun Mar 10 2024 05:00:00 GMT+0100 (Central European Standard Time)", Some(3600)),
            ("Sun, 10 Mar 2024 05:00:00 GMT", utc),
            ("10.3.2024, 5:00:00\u{202f}a.m.", None),
            ("2024-03-10T05:00:00+01:00[Europe/Berlin]", Some(3600)),
        ] {
            assert_eq!(parse_with_offset(text), Some((expected_time.to_owned(), offset)), "{text}");
        }
        for text in [
            "20240310",
            "20241310T050000",
            "2024-03-10 05:00:00 EST",
            "2024-03-10 05:00:00 ",
            "2024031",
            "2024-03-10 0500",
        ] {
            // Only the text with a trailing space is valid, because the parser trims whitespace.
            let is_valid = text.ends_with(' ');
            assert_eq!(parse_with_offset(text).is_some(), is_valid, "{text}");
        }
        assert_eq!(Moment::parse_date("20240310"), Moment::parse("2024-03-10"));
        assert_eq!((Moment::parse_date("20241310"), Moment::parse_date("1234567")), (None, None));
    }

    #[test]
    fn only_unambiguous_dates_are_parsed() {
        for text in [
            "2024/01/31",
            "2024/1/31",
            "2024-1-31",
            "2024. 01. 31.",
            "2024年1月31日",
            "31. 1. 2024",
            "31. Januar 2024",
            "Mittwoch, 31. Januar 2024",
            "mercredi 31 janvier 2024",
            "31 de enero de 2024",
            "Wednesday, January 31, 2024",
            "Jan  31 2024",
            "31.1.2024",
            "31 Jan 2024",
            "31-Jan-2024",
            "31JAN2024",
            "January 31, 2024",
            "Jan 31 2024",
        ] {
            assert_eq!(moment(text).to_string(), "2024-01-31", "{text}");
        }
        assert_eq!(moment("31.1.2024 12:30 am").to_string(), "2024-01-31T00:30:00");
        assert_eq!(moment("2024-01-30T24:00").to_string(), "2024-01-31T00:00:00");
        for bad in [
            "31 Foo 2024",
            "31 J 2024",
            "Jan 2024",
            "31.1.24",
            "Jan 31",
            "31 Jan 2024 x",
            "Berlin, 31 Jan 2024",
            "Wed Jan 31 05:00:00 CET 2024",
            "31 Jan 2024 17:00 PM",
        ] {
            assert_eq!(Moment::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn time_of_day_parses_to_seconds_since_midnight() {
        for (text, seconds) in
            [("8:30", 30_600), ("08:30:00", 30_600), ("8:30:05.5 PM", 73_805), ("24:00", 86_400)]
        {
            assert_eq!(parse_time_of_day(text), Some(seconds), "{text}");
        }
        for bad in ["8", "25:00", "8:5", "120/80", "1:2", "08:30x", "", "8:30 13 May 2024"] {
            assert_eq!(parse_time_of_day(bad), None, "{bad}");
        }
    }

    #[test]
    fn ages_are_counted_from_birthday_to_birthday() {
        let years = |a: &str, b: &str| moment(a).years_to(moment(b));
        assert_eq!(years("1960-06-15", "2020-06-14"), 59);
        assert_eq!(years("1960-06-15", "2020-06-15"), 60);
        assert_eq!(years("2000-02-29", "2001-02-28"), 0);
        let days = moment("2024-01-01T06:00:00").days_to(moment("2024-01-02T18:00:00"));
        assert_eq!(days, 1.5);
    }

    proptest! {
        #[test]
        fn day_numbers_and_dates_round_trip(days in -700_000i64..2_900_000) {
            let civil = CivilDate::from_days(days);
            prop_assert_eq!(civil.days(), Some(days));
            let moment = Moment { days, seconds: None };
            prop_assert_eq!(Moment::parse(&moment.to_string()), Some(moment));
        }

        #[test]
        fn arbitrary_text_causes_no_panic(text in ".{0,40}", pattern in ".{0,20}") {
            let _ = Moment::parse(&text);
            let _ = Pattern::new(&pattern, None).map(|pattern| pattern.read(&text));
            let _ = Pattern::new(&pattern, Some(1930)).map(|pattern| pattern.read(&text));
        }
    }
}
