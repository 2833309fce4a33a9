//! Rewrites `timestamptz` cells in UTC, so that their text does not depend on the session's time zone.
//!
//! In other zones the server writes old offsets with seconds (`-07:52:58`), and the first and last hours of the years 1 to 9999
//! outside that range. The node reads neither as a date.

use tributary_value::calendar::{CivilDate, Moment, SECONDS_PER_DAY};

/// The number of days after which the calendar repeats: those of 400 years.
const CYCLE_DAYS: i64 = 146_097;

/// Returns a timestamp with an offset as a session in UTC would give it, or `None` if the cell needs no change.
pub(super) fn in_utc(cell: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(cell).ok().filter(|text| !text.ends_with("+00"))?;
    let mut words = text.split(' ');
    let (date, time, is_bc) = (words.next()?, words.next()?, words.next() == Some("BC"));
    let sign = if time.contains('-') { -1 } else { 1 };
    let (time, offset) = time.split_once(['+', '-'])?;
    let (time, fraction) = time.split_at_checked(time.find('.').unwrap_or(time.len()))?;
    let mut fields = date.split('-').map(|field| field.parse::<u32>().ok());
    let (year, month, day) = (i64::from(fields.next()??), fields.next()??, fields.next()??);
    let year = if is_bc { 1 - year } else { year };
    // `CivilDate::days` accepts only the years 1 to 9999.
    let days = CivilDate { year: year.rem_euclid(400) + 400, month, day }.days()?
        + (year.div_euclid(400) - 1) * CYCLE_DAYS;
    let utc =
        Moment::from_seconds(days * SECONDS_PER_DAY + seconds(time)? - sign * seconds(offset)?);
    let (CivilDate { year, month, day }, second) = (utc.civil(), utc.seconds?);
    let (year, era) = if year < 1 { (1 - year, " BC") } else { (year, "") };
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    Some(format!(
        "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{fraction}+00{era}"
    ))
}

/// Parses `hh`, `hh:mm` or `hh:mm:ss`.
fn seconds(clock: &str) -> Option<i64> {
    let fields = clock.split(':').zip([3600, 60, 1]);
    fields.map(|(field, unit)| Some(i64::from(field.parse::<u8>().ok()?) * unit)).sum()
}
