//! Parses dates with an explicit pattern, for formats that are otherwise ambiguous.

use super::text::{Reader, normalize};
use super::{CivilDate, Moment};

/// The pattern fields, longest first, so that `YYYY` is not read as `YY` twice.
const FIELDS: [&str; 8] = ["YYYY", "MON", "YY", "MM", "DD", "hh", "mm", "ss"];

/// Maximum length of a pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 64;

/// A date pattern made of `YYYY` or `YY`, `MON` (a month name) or `MM`, `DD`, `hh`, `mm`, `ss` and literal separators.
/// A single `M` (month) or `D` (day) matches one or two digits, whereas `MM` and `DD` match exactly two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pattern<'a> {
    text: &'a str,
    /// The start of the 100-year window for two-digit years.
    first_year: Option<u16>,
}

impl<'a> Pattern<'a> {
    /// Validates a pattern. `first_year` starts the 100-year window for two-digit years.
    ///
    /// # Errors
    /// A description of the problem, to be printed after the pattern.
    pub fn new(text: &'a str, first_year: Option<u16>) -> Result<Self, &'static str> {
        let (has_full_year, has_any_year) = (text.contains("YYYY"), text.contains("YY"));
        match first_year {
            _ if text.len() > MAX_PATTERN_BYTES || !has_any_year => {
                Err("a pattern like \"DD.MM.YYYY\" or \"D-MON-YY\" is expected")
            }
            Some(_) if has_full_year => {
                Err("first_year applies only to two-digit years (YY), not to YYYY")
            }
            None if !has_full_year => Err(
                "YY may be in any century, so the first year is required: first_year = 1930 means that 30 to 99 are in \
                 the 20th century, and 00 to 29 in the 21st",
            ),
            Some(year) if !(1..=9900).contains(&year) => Err("first_year must be a year like 1930"),
            _ => Ok(Self { text, first_year }),
        }
    }

    /// Parses `text`, and also returns the UTC offset in seconds if the pattern or text specifies one. A pattern
    /// without a day implies the first of the month, and a pattern without a time still reads a time that follows the
    /// date in `text`.
    pub fn read(self, text: &str) -> Option<(Moment, Option<i32>)> {
        // A lone `M` or `D` is a field only if the pattern has no `MM` or `DD`, respectively. Otherwise it is a
        // literal.
        let single_letter_field =
            |field: u8, double: &str| (!self.text.contains(double)).then_some(field);
        let single_letter_fields =
            [single_letter_field(b'M', "MM"), single_letter_field(b'D', "DD")];
        let text = normalize(text);
        let (mut pattern, mut text) = (self.text.as_bytes(), Reader(text.trim().as_bytes()));
        let mut civil = CivilDate { year: 0, month: 1, day: 1 };
        let mut time: [Option<i64>; 3] = [None; 3];
        while let Some(first) = pattern.first() {
            // The `M` of this zone name is not a month.
            if let Some(rest) = pattern.strip_prefix(b"GMT") {
                (pattern, text.0) = (rest, text.0.strip_prefix(b"GMT")?);
                continue;
            }
            let field = FIELDS.iter().find(|field| pattern.starts_with(field.as_bytes()));
            let Some(field) = field else {
                match single_letter_fields
                    .iter()
                    .position(|single_letter_field| *single_letter_field == Some(*first))
                {
                    Some(0) => civil.month = text.read_short_number()?,
                    Some(_) => civil.day = text.read_short_number()?,
                    None => text.consume(*first).map(|_| ())?,
                }
                pattern = pattern.get(1..)?;
                continue;
            };
            match *field {
                "YYYY" => civil.year = text.read_digits(4)?,
                "YY" => civil.year = self.year(text.read_digits(2)?)?,
                "MON" => civil.month = text.read_month()?,
                "MM" => civil.month = u32::try_from(text.read_digits(2)?).ok()?,
                "DD" => civil.day = u32::try_from(text.read_digits(2)?).ok()?,
                "hh" => time[0] = Some(text.read_digits(2)?),
                "mm" => time[1] = Some(text.read_digits(2)?),
                _ => time[2] = Some(text.read_digits(2)?),
            }
            pattern = pattern.get(field.len()..)?;
        }
        let days = civil.days()?;
        let (moment, offset) = match time {
            [None, None, None] => text.read_optional_time(days)?,
            [hour, minute, second] => {
                text.skip_fraction();
                let [hour, minute, second] = [hour, minute, second].map(Option::unwrap_or_default);
                (Moment::from_day_and_time(days, hour, minute, second)?, text.read_offset()?)
            }
        };
        // A pattern such as `hh:mm UTC` has already consumed the zone name as a literal.
        let ends_with_utc = ["UTC", "GMT", "Z"].iter().any(|name| self.text.ends_with(name));
        Some((moment, offset.or(ends_with_utc.then_some(0))))
    }

    /// Expands a two-digit year.
    fn year(self, digits: i64) -> Option<i64> {
        let first = i64::from(self.first_year?);
        Some(first + (digits - first).rem_euclid(100))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the parsed date or time, followed by the UTC offset in seconds if there is one.
    fn parse_with_pattern(pattern: &str, first_year: Option<u16>, text: &str) -> Option<String> {
        let (moment, offset) = Pattern::new(pattern, first_year).unwrap().read(text)?;
        let offset = offset.map(|seconds| format!(" {seconds}")).unwrap_or_default();
        Some(format!("{moment}{offset}"))
    }

    #[test]
    fn regional_date_patterns_are_parsed() {
        for (pattern, text, expected) in [
            ("DD.MM.YYYY", "01.12.1999", Some("1999-12-01")),
            ("MM/DD/YYYY hh:mm", "12/31/1999 08:30", Some("1999-12-31T08:30:00")),
            ("DD MON YYYY hh:mm GMT", "01 Dec 1999 08:30 GMT", Some("1999-12-01T08:30:00 0")),
            ("M/D/YYYY hh:mm GMT", "2/1/1999 08:30 GMT", Some("1999-02-01T08:30:00 0")),
            ("M/D/YYYY hh:mm", "2/1/1999 08:30 +99:99", None),
            ("YYYYMM", "199912", Some("1999-12-01")),
            ("YYYYMMDD", "19991224", Some("1999-12-24")),
            ("DD.MM.YYYY", "1.12.1999", None),
            ("DD.MM.YYYY", "01.12.1999 ", Some("1999-12-01")),
            ("DD.MM.YYYY", "01.12.19990", None),
            ("M/D/YYYY", "6/15/1960", Some("1960-06-15")),
            ("M/D/YYYY", "12/1/1960 8:05 PM", Some("1960-12-01T20:05:00")),
            ("D/M/YYYY", "6/15/1960", None),
            ("DD.MM.YYYY hhhmm", "01.12.1999 08h30", Some("1999-12-01T08:30:00")),
            ("D MON YYYY", "3 March 1999", Some("1999-03-03")),
            // The time zone comes from the pattern or from the text.
            ("YYYY-MM-DD hh:mm:ss UTC", "1999-12-24 05:00:00 UTC", Some("1999-12-24T05:00:00 0")),
            ("M/D/YYYY hh:mm:ss", "6/1/1999 05:00:00.25 +0100", Some("1999-06-01T05:00:00 3600")),
        ] {
            assert_eq!(
                parse_with_pattern(pattern, None, text).as_deref(),
                expected,
                "{text} by {pattern}"
            );
        }
    }

    #[test]
    fn two_digit_years_expand_from_first_year() {
        for (pattern, first_year, text, expected) in [
            ("D-MON-YY", 1925, "10-MAR-24", "2024-03-10"),
            ("D-MON-YY", 1925, "26-Oct-69", "1969-10-26"),
            ("D-MON-YY", 1925, "1-Jan-25", "1925-01-01"),
            ("M/D/YY", 2000, "3/10/24", "2024-03-10"),
            ("M/D/YY", 1900, "3/10/24 8:05", "1924-03-10T08:05:00"),
            ("DMONYY", 1960, "10MAR24", "2024-03-10"),
            ("YYMMDD", 1960, "600229", "1960-02-29"),
        ] {
            assert_eq!(
                parse_with_pattern(pattern, Some(first_year), text).as_deref(),
                Some(expected),
                "{text}"
            );
        }
        for (pattern, first_year, expected_error) in [
            ("D-MON-YY", None, "first_year = 1930"),
            ("YYYY", Some(1930), "applies only to two-digit years"),
            ("DD.MM", None, "a pattern like"),
            ("YY", Some(0), "a year like 1930"),
        ] {
            assert!(
                Pattern::new(pattern, first_year).unwrap_err().contains(expected_error),
                "{pattern}"
            );
        }
    }
}
