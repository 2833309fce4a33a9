//! Parses times of day and UTC offsets.

use super::text::Reader;
use super::{Moment, SECONDS_PER_DAY};

impl Moment {
    /// Combines a date, given as `days` since 1970-01-01, with a time, if the time is valid. 24:00:00 is the start of
    /// the next day.
    pub(super) fn from_day_and_time(
        days: i64,
        hour: i64,
        minute: i64,
        second: i64,
    ) -> Option<Self> {
        if (hour, minute, second) == (24, 0, 0) {
            return Some(Self { days: days + 1, seconds: Some(0) });
        }
        // A leap second is treated as second 59.
        let valid =
            (0..24).contains(&hour) && (0..60).contains(&minute) && (0..=60).contains(&second);
        let seconds = hour * 3600 + minute * 60 + second.min(59);
        valid.then(|| Self { days, seconds: u32::try_from(seconds).ok() })
    }
}

/// Parses a time of day, such as `8:05`, `08:05:30.5` or `8:05 PM`, as seconds since midnight.
pub fn parse_time_of_day(text: &str) -> Option<i64> {
    let text = text.trim();
    let is_time =
        text.len() <= 24 && text.contains(':') && text.starts_with(|c: char| c.is_ascii_digit());
    let text = if is_time { super::text::normalize(text) } else { return None };
    let mut rest = Reader(text.as_bytes());
    let [hour, minute, second] = rest.read_time(b':')?;
    let time = Moment::from_day_and_time(0, hour, minute, second).filter(|_| rest.0.is_empty())?;
    Some(time.days * SECONDS_PER_DAY + i64::from(time.seconds?))
}

impl Reader<'_> {
    /// Reads the optional time after a date, and its optional UTC offset, which is converted to seconds.
    pub(super) fn read_optional_time(&mut self, days: i64) -> Option<(Moment, Option<i32>)> {
        if self.0.is_empty() {
            return Some((Moment { days, seconds: None }, None));
        }
        let is_iso = self.consume(b'T').is_some() || self.consume(b't').is_some();
        // SAS separates date and time with a colon, and DB2 with a dash.
        if !is_iso && self.consume(b':').is_none() && self.consume(b'-').is_none() {
            self.skip(b",");
            self.skip_spaces().then_some(())?;
        }
        // The ISO 8601 basic format has no separators: `T050000`.
        let is_compact =
            is_iso && self.0.iter().take_while(|byte| byte.is_ascii_digit()).count() > 2;
        // Oracle and Finnish formats separate hours and minutes with a dot.
        let separator = if self.0.iter().take(3).any(|byte| *byte == b'.') { b'.' } else { b':' };
        let [hour, minute, second] =
            if is_compact { self.read_compact_time()? } else { self.read_time(separator)? };
        let offset = self.read_offset()?;
        Some((Moment::from_day_and_time(days, hour, minute, second)?, offset))
    }

    /// Reads the hour, minute and second. Seconds, their fraction and AM/PM are optional.
    pub(super) fn read_time(&mut self, separator: u8) -> Option<[i64; 3]> {
        let hour = i64::from(self.read_short_number()?);
        let minute = self.consume(separator)?.read_digits(2)?;
        let second = match self.consume(separator) {
            Some(rest) => rest.read_digits(2)?,
            None => 0,
        };
        self.skip_fraction();
        let hour = match self.read_meridiem() {
            Some(meridiem_hours) => {
                (1..=12).contains(&hour).then_some(hour % 12 + meridiem_hours)?
            }
            None => hour,
        };
        Some([hour, minute, second])
    }

    /// Reads the hour, minute and optional second without separators.
    fn read_compact_time(&mut self) -> Option<[i64; 3]> {
        let (hour, minute) = (self.read_digits(2)?, self.read_digits(2)?);
        let has_seconds = self.0.first().is_some_and(u8::is_ascii_digit);
        let second = if has_seconds { self.read_digits(2)? } else { 0 };
        self.skip_fraction();
        Some([hour, minute, second])
    }

    /// Consumes a marker such as `AM`, `pm` or `p. m.`, and returns the hours to add: 0 for AM and 12 for PM.
    fn read_meridiem(&mut self) -> Option<i64> {
        let mut rest = *self;
        rest.skip_spaces();
        let meridiem_hours = match rest.0.first()?.to_ascii_lowercase() {
            b'a' => 0,
            b'p' => 12,
            _ => return None,
        };
        rest.0 = rest.0.get(1..)?;
        rest.skip(b".");
        rest.skip_spaces();
        rest.consume(b'm').is_some().then_some(()).or_else(|| rest.consume(b'M').map(|_| ()))?;
        rest.skip(b".");
        *self = rest;
        Some(meridiem_hours)
    }

    /// Skips fractional seconds.
    pub(super) fn skip_fraction(&mut self) {
        if let [b'.' | b',', b'0'..=b'9', ..] = self.0 {
            self.0 = self.0.get(1..).unwrap_or_default();
            while let [b'0'..=b'9', rest @ ..] = self.0 {
                self.0 = rest;
            }
        }
    }

    /// Skips `UTC`, `GMT` or `Z`, and returns whether it was present.
    pub(super) fn skip_utc_name(&mut self) -> bool {
        let names = [&b"UTC"[..], b"GMT", b"Z"];
        let is_next = |name: &&&[u8]| {
            self.0.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
        };
        let length = names.iter().find(is_next).map_or(0, |name| name.len());
        self.0 = self.0.get(length..).unwrap_or_default();
        length > 0
    }

    /// Reads a UTC offset and converts it to seconds. The accepted forms are `Z`, `UTC`, or `+hh`, `+hhmm` or `+hh:mm`
    /// with either sign. A preceding space and a following zone name in brackets are allowed. Returns `Some(None)` if
    /// the offset is absent, and `None` if it is invalid.
    #[expect(clippy::option_option, reason = "an absent offset differs from an invalid one")]
    pub(super) fn read_offset(&mut self) -> Option<Option<i32>> {
        if self.0.is_empty() {
            return Some(None);
        }
        self.skip_spaces();
        let is_utc = self.skip_utc_name();
        let sign = match self.0 {
            [b'+', ..] => 1,
            [b'-', ..] => -1,
            _ => return (is_utc && self.only_zone_name_remains()).then_some(Some(0)),
        };
        self.0 = self.0.get(1..)?;
        let hours = self.read_digits(2)?;
        self.skip(b":");
        let has_minutes = self.0.first().is_some_and(u8::is_ascii_digit);
        let minutes = if has_minutes { self.read_digits(2)? } else { 0 };
        if hours > 23 || minutes > 59 {
            return None;
        }
        let seconds = i32::try_from(hours * 3600 + minutes * 60).ok()?;
        self.only_zone_name_remains().then_some(Some(sign * seconds))
    }

    /// Whether nothing is left but the zone's name, as Java (`[Europe/Berlin]`) and browsers (` (CET)`) write it.
    fn only_zone_name_remains(&self) -> bool {
        let rest = self.0.trim_ascii();
        let is_enclosed_by = |first, last| rest.starts_with(&[first]) && rest.ends_with(&[last]);
        rest.is_empty() || is_enclosed_by(b'[', b']') || is_enclosed_by(b'(', b')')
    }
}
