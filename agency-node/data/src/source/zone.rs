//! Which clock times are told by.
//!
//! A moment that says how far its clock is from UTC, or a column of instants, is the same moment in every format; what
//! hour and day it was depends on where. One setting says so for a whole dataset, and UTC counts without it.

use std::ops::Range;
use std::sync::Arc;

use tributary_value::calendar::{DAY, Moment, time_of_day};
use tributary_value::matching::is_missing;
use tz::TimeZone;

use super::{Cell, Number};

/// A time zone; UTC unless somebody says otherwise.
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
            // A name of the database; a POSIX rule has digits, and is not a name.
            _ if name.bytes().all(|b| b.is_ascii_alphabetic() || b"/_+-".contains(&b)) => {
                TimeZone::from_posix_tz(name).ok()
            }
            _ => None,
        };
        zone.map(|zone| Self(Some(Arc::new(zone)))).ok_or_else(|| {
            format!(
                "there is no time zone {name:?}: a name like \"America/New_York\" (the system's package tzdata has them) \
                 or an offset like \"-05:00\" is meant"
            )
        })
    }

    /// What the clock on the wall shows at an instant, both in seconds since 1970-01-01T00:00:00.
    pub(crate) fn wall(&self, instant: i64) -> i64 {
        let local = self.0.as_ref().and_then(|zone| zone.find_local_time_type(instant).ok());
        instant.saturating_add(local.map_or(0, |local| i64::from(local.ut_offset())))
    }

    /// From which instant on the clock is how many seconds ahead of UTC, within these instants; nothing for UTC.
    pub(crate) fn offsets(&self, instants: Range<i64>) -> Vec<(i64, i64)> {
        let Some(zone) = &self.0 else { return Vec::new() };
        let offset = |instant: i64| self.wall(instant) - instant;
        // Behind the listed changes a yearly rule goes on, whose changes are more than a day apart.
        let listed = TimeZone::as_ref(zone)
            .transitions()
            .iter()
            .map(tz::timezone::Transition::unix_leap_time);
        let days = instants.clone().step_by(DAY as usize).chain([instants.end - 1]);
        let mut looks: Vec<i64> = listed.filter(|at| instants.contains(at)).chain(days).collect();
        looks.sort_unstable();
        let mut offsets = vec![(instants.start, offset(instants.start))];
        for (before, now) in looks.iter().zip(looks.iter().skip(1)) {
            let ahead = offset(*now);
            if offsets.last().is_some_and(|(_, last)| *last != ahead) {
                offsets.push((first_where(*before..*now, |at| offset(at) == ahead), ahead));
            }
        }
        offsets
    }

    /// Seconds that the clock is from UTC at most.
    pub(crate) fn farthest(&self) -> i64 {
        // No named zone ever was a day away.
        self.0.as_ref().map_or(0, |_| self.wall(0).abs().max(DAY))
    }

    /// A moment by this zone's clock, of one by a clock that is so many seconds ahead of UTC, if that is known.
    pub(crate) fn told(&self, moment: Moment, offset: Option<i32>) -> Moment {
        let (Some(seconds), Some(offset)) = (moment.seconds, offset) else { return moment };
        let instant = moment.days * DAY + i64::from(seconds) - i64::from(offset);
        Moment::of_seconds(self.wall(instant))
    }

    /// The day or moment that a text of a column of days is. One that says how far its clock is from UTC is told by this
    /// zone's.
    pub(crate) fn moment(&self, text: &[u8]) -> Option<Moment> {
        let (moment, offset) = Moment::parse_dated(std::str::from_utf8(text).ok()?)?;
        Some(self.told(moment, offset))
    }

    /// The same, or a time of the day alone, on the first day there is.
    pub(crate) fn moment_or_time(&self, text: &[u8]) -> Option<Moment> {
        let time = || time_of_day(std::str::from_utf8(text).ok()?);
        self.moment(text).or_else(|| time().map(Moment::of_seconds))
    }

    /// A cell as a day or moment, in seconds since 1970-01-01T00:00:00 by this zone's clock.
    pub fn day(&self, cell: Cell<'_>) -> Number {
        let mut scratch = Vec::new();
        let text = cell.text(&mut scratch);
        match self.moment(text) {
            Some(Moment { days, seconds }) if !cell.is_bad() => {
                Number::Finite((days * DAY) as f64 + f64::from(seconds.unwrap_or(0)))
            }
            _ if text.is_empty() || (is_missing(text) && !cell.is_bad()) => Number::Missing,
            _ => Number::Bad,
        }
    }

    /// A text that says how far its clock is from UTC, as this zone's clock shows it; `None` for any other text.
    pub(crate) fn localised(&self, text: &[u8]) -> Option<String> {
        // Nearly all cells are told apart by their length and last bytes.
        let is_named =
            || matches!(text.last(), Some(b'Z' | b'z' | b'C' | b'c' | b'T' | b't' | b']' | b')'));
        let is_sign = |byte: &u8| matches!(byte, b'+' | b'-');
        if text.len() < 14 || !(is_named() || text.iter().rev().take(6).any(is_sign)) {
            return None;
        }
        let (moment, offset) = Moment::parse_instant(std::str::from_utf8(text).ok()?)?;
        let is_instant = moment.seconds.is_some() && offset.is_some();
        is_instant.then(|| self.told(moment, offset).to_string())
    }
}

/// The first of these numbers from which on something holds, by bisection; else their end.
pub(crate) fn first_where(numbers: Range<i64>, holds: impl Fn(i64) -> bool) -> i64 {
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
    fn one_instant_is_one_hour_however_it_is_written() {
        let texts = [
            "2024-07-01T12:00:00Z",
            "2024-07-01 08:00:00-04",
            "2024-07-01T17:30:00+0530",
            "2024-07-01 12:00:00 UTC",
            "20240701T1200Z",
            "1 Jul 2024 14:00:00 +0200",
            "2024-07-01T14:00:00+02:00[Europe/Berlin]",
        ];
        let of = |zone: &str| {
            let zone = Zone::new(zone).unwrap();
            texts.map(|text| zone.localised(text.as_bytes()).unwrap())
        };
        assert_eq!(of("UTC"), ["2024-07-01T12:00:00"; 7]);
        assert_eq!(of("-05:00"), ["2024-07-01T07:00:00"; 7]);
        if std::path::Path::new("/usr/share/zoneinfo/America/New_York").exists() {
            assert_eq!(of("America/New_York"), ["2024-07-01T08:00:00"; 7]);
            let winter = Zone::new("America/New_York").unwrap().localised(b"2024-01-01T12:00:00Z");
            assert_eq!(winter.as_deref(), Some("2024-01-01T07:00:00"));
        }
    }

    #[test]
    fn what_names_no_offset_stays_and_unknown_zones_are_refused() {
        let zone = Zone::new("+02:00").unwrap();
        for text in ["2024-07-01T12:00:00", "2024-07-01", "2024-xx-01T12:00:00Z", "a-b", ""] {
            assert_eq!(zone.localised(text.as_bytes()), None, "{text}");
        }
        for name in ["Berlin", "../passwd", "", "+2", "EST5EDT,M3.2.0,M11.1.0"] {
            assert!(Zone::new(name).unwrap_err().contains("America/New_York"), "{name}");
        }
    }
}
