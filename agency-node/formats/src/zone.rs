//! A dataset's time zone.
//!
//! A timestamp with a UTC offset denotes the same instant in every format, but its hour and day depend on the time
//! zone. One setting chooses the zone for the whole dataset, and the default is UTC.

use std::ops::Range;
use std::sync::Arc;

use tributary_value::calendar::{Moment, SECONDS_PER_DAY, parse_time_of_day};
use tributary_value::matching::is_missing;
use tz::TimeZone;

use super::{Cell, Number};

/// A time zone. The default is UTC.
#[derive(Debug, Clone, Default)]
pub struct Zone(Option<Arc<TimeZone>>);

impl Zone {
    /// A zone by its name in the time zone database (`America/New_York`), or an offset from UTC (`-05:00`).
    ///
    /// # Errors
    /// If there is no such zone, or this machine has no time zone database.
    pub fn new(name: &str) -> Result<Self, String> {
        let name = name.trim();
        if ["UTC", "Z"].contains(&name) {
            return Ok(Self(None));
        }
        let zone = match Moment::parse_instant(&format!("2000-01-01T00:00{name}")) {
            Some((_, Some(offset))) => TimeZone::fixed(offset).ok(),
            _ if name == "localtime" => TimeZone::local().ok(),
            // A leading colon makes the parser look the name up in the time zone database. Without the colon, `UTC+2`
            // would be read as a POSIX rule, which means two hours behind UTC.
            _ if name.bytes().all(|b| b.is_ascii_alphanumeric() || b"/_+-".contains(&b)) => {
                TimeZone::from_posix_tz(&format!(":{name}")).ok()
            }
            _ => None,
        };
        zone.map(|zone| Self(Some(Arc::new(zone)))).ok_or_else(|| {
            format!(
                "there is no time zone {name:?}: use a name like \"America/New_York\" (from the system's tzdata \
                 package) or an offset like \"-05:00\""
            )
        })
    }

    /// Converts an instant to local time, both in seconds since 1970-01-01T00:00:00.
    pub(crate) fn local_seconds(&self, instant: i64) -> i64 {
        let local = self.0.as_ref().and_then(|zone| zone.find_local_time_type(instant).ok());
        instant.saturating_add(local.map_or(0, |local| i64::from(local.ut_offset())))
    }

    /// Returns the zone's UTC offset at the start of a range and after each transition within it, as (first instant,
    /// offset in seconds). The list is empty for UTC.
    pub fn offsets(&self, instants: Range<i64>) -> Vec<(i64, i64)> {
        let Some(zone) = &self.0 else { return Vec::new() };
        let offset = |instant: i64| self.local_seconds(instant) - instant;
        // Probe the offset at each transition that the time zone database lists, and at one-day steps through the
        // range. Daily probes suffice for the yearly rule that applies after the listed transitions, because its
        // transitions are more than a day apart.
        let listed_transitions = TimeZone::as_ref(zone)
            .transitions()
            .iter()
            .map(tz::timezone::Transition::unix_leap_time);
        let days = instants.clone().step_by(SECONDS_PER_DAY as usize).chain([instants.end - 1]);
        let mut probes: Vec<i64> =
            listed_transitions.filter(|at| instants.contains(at)).chain(days).collect();
        probes.sort_unstable();
        let mut offsets = vec![(instants.start, offset(instants.start))];
        for (previous_probe, probe) in probes.iter().zip(probes.iter().skip(1)) {
            let new_offset = offset(*probe);
            if offsets.last().is_some_and(|(_, last)| *last != new_offset) {
                offsets.push((
                    first_where(*previous_probe..*probe, |at| offset(at) == new_offset),
                    new_offset,
                ));
            }
        }
        offsets
    }

    /// Returns an upper bound on the magnitude of the UTC offset, in seconds.
    pub fn max_offset(&self) -> i64 {
        // No named zone has ever had an offset of a whole day.
        self.0.as_ref().map_or(0, |_| self.local_seconds(0).abs().max(SECONDS_PER_DAY))
    }

    /// Converts a timestamp with a UTC offset (in seconds) to this zone. A value that lacks the offset, or lacks a time
    /// of day, is returned unchanged.
    pub fn to_local(&self, moment: Moment, offset: Option<i32>) -> Moment {
        let (Some(seconds), Some(offset)) = (moment.seconds, offset) else { return moment };
        let instant = moment.days * SECONDS_PER_DAY + i64::from(seconds) - i64::from(offset);
        Moment::from_seconds(self.local_seconds(instant))
    }

    /// Parses a cell of a date column, and converts it to this zone if it has a UTC offset.
    pub fn parse_moment(&self, text: &[u8]) -> Option<Moment> {
        let (moment, offset) = Moment::parse_date_with_offset(std::str::from_utf8(text).ok()?)?;
        Some(self.to_local(moment, offset))
    }

    /// Parses a date, a timestamp, or a bare time of day, which is placed on 1970-01-01.
    pub fn parse_moment_or_time(&self, text: &[u8]) -> Option<Moment> {
        let time = || parse_time_of_day(std::str::from_utf8(text).ok()?);
        self.parse_moment(text).or_else(|| time().map(Moment::from_seconds))
    }

    /// Reads a cell as a date or timestamp, in local seconds since 1970-01-01T00:00:00.
    pub fn cell_seconds(&self, cell: Cell<'_>) -> Number {
        let mut scratch = Vec::new();
        let text = cell.text(&mut scratch);
        match self.parse_moment(text) {
            Some(Moment { days, seconds }) if !cell.is_invalid() => {
                Number::Finite((days * SECONDS_PER_DAY) as f64 + f64::from(seconds.unwrap_or(0)))
            }
            _ if text.is_empty() || (is_missing(text) && !cell.is_invalid()) => Number::Missing,
            _ => Number::Invalid,
        }
    }

    /// If `text` is a timestamp with a UTC offset, returns it converted to this zone's local time. Returns `None` for
    /// any other text.
    pub fn localised(&self, text: &[u8]) -> Option<String> {
        // Fast path: the length and last bytes rule out nearly all cells. The shortest such timestamp,
        // `20240701T1200Z`, has 14 bytes. It must end with `Z`, `UTC`, `GMT`, a zone name in brackets, or an offset of
        // at most 6 bytes such as `+05:30`.
        let ends_with_zone_name =
            || matches!(text.last(), Some(b'Z' | b'z' | b'C' | b'c' | b'T' | b't' | b']' | b')'));
        let is_sign = |byte: &u8| matches!(byte, b'+' | b'-');
        if text.len() < 14 || !(ends_with_zone_name() || text.iter().rev().take(6).any(is_sign)) {
            return None;
        }
        let (moment, offset) = Moment::parse_instant(std::str::from_utf8(text).ok()?)?;
        let is_instant = moment.seconds.is_some() && offset.is_some();
        is_instant.then(|| self.to_local(moment, offset).to_string())
    }
}

/// Returns the first number in the range that satisfies a monotonic predicate, by bisection, or else the end of the
/// range.
pub fn first_where(numbers: Range<i64>, holds: impl Fn(i64) -> bool) -> i64 {
    let Range { mut start, mut end } = numbers;
    while start < end {
        let middle = start.saturating_add_unsigned(start.abs_diff(end) / 2);
        if holds(middle) {
            end = middle;
        } else {
            start = middle + 1;
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_notations_of_an_instant_give_the_same_local_time() {
        let texts = [
            "2024-07-01T12:00:00Z",
            "2024-07-01 08:00:00-04",
            "2024-07-01T17:30:00+0530",
            "2024-07-01 12:00:00 UTC",
            "20240701T1200Z",
            "1 Jul 2024 14:00:00 +0200",
            "2024-07-01T14:00:00+02:00[Europe/Berlin]",
        ];
        let localised_in = |zone: &str| {
            let zone = Zone::new(zone).unwrap();
            texts.map(|text| zone.localised(text.as_bytes()).unwrap())
        };
        assert_eq!(localised_in("UTC"), ["2024-07-01T12:00:00"; 7]);
        assert_eq!(localised_in("-05:00"), ["2024-07-01T07:00:00"; 7]);
        if std::path::Path::new("/usr/share/zoneinfo/America/New_York").exists() {
            assert_eq!(localised_in("America/New_York"), ["2024-07-01T08:00:00"; 7]);
            assert_eq!(localised_in("Etc/GMT+5"), ["2024-07-01T07:00:00"; 7]);
            let winter = Zone::new("America/New_York").unwrap().localised(b"2024-01-01T12:00:00Z");
            assert_eq!(winter.as_deref(), Some("2024-01-01T07:00:00"));
        }
    }

    #[test]
    fn text_without_an_offset_is_unchanged_and_unknown_zones_fail() {
        let zone = Zone::new("+02:00").unwrap();
        for text in ["2024-07-01T12:00:00", "2024-07-01", "2024-xx-01T12:00:00Z", "a-b", ""] {
            assert_eq!(zone.localised(text.as_bytes()), None, "{text}");
        }
        for name in ["Berlin", "../passwd", "", "+2", "UTC+2", "GMT-5", "EST5EDT,M3.2.0,M11.1.0"] {
            assert!(Zone::new(name).unwrap_err().contains("America/New_York"), "{name}");
        }
    }
}
