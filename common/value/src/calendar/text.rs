//! Parses unambiguous date formats, for which the user need not give a pattern such as `M/D/YYYY`.

use std::borrow::Cow;

use super::{CivilDate, Moment, names};
use crate::normalization::normalize_nfkc;

/// Minimum length of a date in bytes, as in `1.1.2024`.
const MIN_DATE_BYTES: usize = 8;

/// Maximum length of a date and time, in bytes.
const MAX_DATE_BYTES: usize = 96;

impl Moment {
    /// Parses an unambiguous date with an optional time, ignoring any UTC offset.
    ///
    /// Dates look like `2024-01-31`, `31.1.2024`, `31 Jan 2024` or `Jan 31, 2024`, optionally after a weekday. A time
    /// such as `8:05`, `08:05:30.5` or `8:05 PM` follows a `T`, space, comma or colon. `20240131` is rejected unless a
    /// time follows, because it could be a plain number; see [`Moment::parse_date`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::parse_instant(text).map(|(moment, _)| moment)
    }

    /// Like [`Moment::parse`], but also returns the UTC offset in seconds, if present.
    pub fn parse_instant(text: &str) -> Option<(Self, Option<i32>)> {
        Self::parse_date_with_offset(text).filter(|(moment, _)| {
            moment.seconds.is_some() || !text.trim().bytes().all(|byte| byte.is_ascii_digit())
        })
    }

    /// Like [`Moment::parse_instant`], for text that is known to be a date. It therefore accepts `20240131`.
    pub fn parse_date_with_offset(text: &str) -> Option<(Self, Option<i32>)> {
        let text = text.trim();
        let has_valid_length = (MIN_DATE_BYTES..=MAX_DATE_BYTES).contains(&text.len());
        if !has_valid_length || !text.bytes().any(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let text = normalize(text);
        let found = Reader(text.trim().as_bytes()).read_moment();
        found.or_else(|| Reader(text.trim().as_bytes()).skip_weekday()?.read_moment())
    }

    /// As [`Moment::parse_date_with_offset`], without the offset.
    pub fn parse_date(text: &str) -> Option<Self> {
        Self::parse_date_with_offset(text).map(|(moment, _)| moment)
    }
}

/// Normalises spaces and digits to ASCII, and replaces the Japanese and Chinese year, month and day characters with
/// separators.
pub(super) fn normalize(text: &str) -> Cow<'_, str> {
    match normalize_nfkc(text) {
        text if text.contains('年') => text.replace(['年', '月'], "-").replace('日', " ").into(),
        text => text,
    }
}

/// A cursor over the unparsed bytes of a date.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl Reader<'_> {
    fn read_moment(mut self) -> Option<(Moment, Option<i32>)> {
        let mut ctime_reader = self;
        match self.read_date() {
            Some(civil) => self.read_optional_time(civil.days()?),
            None => ctime_reader.read_ctime(),
        }
    }

    /// Skips a leading weekday, or returns `None` if there is none.
    fn skip_weekday(mut self) -> Option<Self> {
        let is_weekday = names::is_weekday(self.read_letters()?);
        self.skip(b".");
        self.skip(b",");
        self.skip_spaces();
        is_weekday.then_some(self)
    }

    /// Reads a date. The number of leading digits selects the format: `YYYYMMDD`, year first, day first, or month name
    /// first.
    fn read_date(&mut self) -> Option<CivilDate> {
        match self.0.iter().take_while(|byte| byte.is_ascii_digit()).count() {
            8 => {
                let (year, month, day) =
                    (self.read_digits(4)?, self.read_digits(2)?, self.read_digits(2)?);
                let [month, day] = [month, day].map(|number| u32::try_from(number).unwrap_or(0));
                Some(CivilDate { year, month, day })
            }
            4 => self.read_year_first_date(),
            1 | 2 => {
                let day = self.read_short_number()?;
                let is_dotted = self.consume(b'.').is_some();
                self.skip_spaces();
                if is_dotted && self.0.first().is_some_and(u8::is_ascii_digit) {
                    let month = self.read_short_number()?;
                    self.consume(b'.')?.skip_spaces();
                    return Some(CivilDate { year: self.read_digits(4)?, month, day });
                }
                self.skip(b"-/");
                self.skip_de();
                let month = self.read_month()?;
                self.skip(b"-/");
                self.skip_spaces();
                self.skip_de();
                Some(CivilDate { year: self.read_digits(4)?, month, day })
            }
            0 => {
                let month = self.read_month()?;
                self.skip_spaces().then_some(())?;
                let day = self.read_short_number()?;
                self.skip(b",");
                self.skip_spaces().then_some(())?;
                Some(CivilDate { year: self.read_digits(4)?, month, day })
            }
            _ => None,
        }
    }

    /// Reads a year, month and day. With dots and no spaces, month and day must have two digits each, because
    /// `2024.1.5` may be a version number.
    fn read_year_first_date(&mut self) -> Option<CivilDate> {
        let year = self.read_digits(4)?;
        let separator = *self.0.first().filter(|byte| matches!(byte, b'-' | b'/' | b'.'))?;
        let is_spaced = self.consume(separator)?.skip_spaces();
        let part = |reader: &mut Self| {
            if separator == b'.' && !is_spaced {
                u32::try_from(reader.read_digits(2)?).ok()
            } else {
                reader.read_short_number()
            }
        };
        let month = part(self)?;
        self.consume(separator)?.skip_spaces();
        let day = part(self)?;
        // Hungarian dates end with a dot.
        if is_spaced {
            self.skip(b".");
        }
        Some(CivilDate { year, month, day })
    }

    /// Reads C's `ctime` format, in which the time precedes the year: `Feb 13 08:05:30 2024`.
    fn read_ctime(&mut self) -> Option<(Moment, Option<i32>)> {
        let month = self.read_month()?;
        self.skip_spaces().then_some(())?;
        let day = self.read_short_number()?;
        self.skip_spaces().then_some(())?;
        let [hour, minute, second] = self.read_time(b':')?;
        self.skip_spaces().then_some(())?;
        let offset = self.skip_utc_name().then_some(0);
        self.skip_spaces();
        let days = CivilDate { year: self.read_digits(4)?, month, day }.days()?;
        let is_at_end = self.0.is_empty();
        Some((Moment::from_day_and_time(days, hour, minute, second).filter(|_| is_at_end)?, offset))
    }

    /// Reads a number with exactly `digits` digits.
    pub(super) fn read_digits(&mut self, digits: usize) -> Option<i64> {
        let (number, rest) = self.0.split_at_checked(digits)?;
        self.0 = rest;
        number.iter().try_fold(0, |value, digit| {
            digit.is_ascii_digit().then(|| value * 10 + i64::from(digit - b'0'))
        })
    }

    /// Reads a number with one or two digits.
    pub(super) fn read_short_number(&mut self) -> Option<u32> {
        let digits = if self.0.get(1).is_some_and(u8::is_ascii_digit) { 2 } else { 1 };
        u32::try_from(self.read_digits(digits)?).ok()
    }

    /// Reads a run of letters.
    fn read_letters(&mut self) -> Option<&str> {
        let is_letter = |byte: &&u8| byte.is_ascii_alphabetic() || !byte.is_ascii();
        let (letters, rest) =
            self.0.split_at_checked(self.0.iter().take_while(is_letter).count())?;
        self.0 = rest;
        std::str::from_utf8(letters).ok()
    }

    /// Reads a month name of at least three letters.
    pub(super) fn read_month(&mut self) -> Option<u32> {
        let month = names::month(self.read_letters()?);
        self.skip(b".");
        month
    }

    /// Consumes a required separator.
    pub(super) fn consume(&mut self, separator: u8) -> Option<&mut Self> {
        self.0 = self.0.strip_prefix(&[separator])?;
        Some(self)
    }

    /// Skips one of `separators`, if present.
    pub(super) fn skip(&mut self, separators: &[u8]) {
        if let [first, rest @ ..] = self.0
            && separators.contains(first)
        {
            self.0 = rest;
        }
    }

    /// Skips whitespace, and returns whether there was any.
    pub(super) fn skip_spaces(&mut self) -> bool {
        let before = self.0.len();
        self.0 = self.0.trim_ascii_start();
        self.0.len() < before
    }

    /// Skips the `de` between day, month and year in Spanish and Portuguese dates.
    fn skip_de(&mut self) {
        self.0 = self.0.strip_prefix(b"de ").unwrap_or(self.0);
    }
}
