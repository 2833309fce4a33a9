//! The permitted hours for rounds: days of the week and times of day, in UTC.
//!
//! The caller supplies the time.

use schemars::JsonSchema;
use serde::Deserialize;
use time::{Duration, OffsetDateTime, Weekday};

use super::error::HoursError;

/// The number of minutes in a day.
const MINUTES_PER_DAY: u16 = 24 * 60;

/// A time window in UTC. If `to` is before `from`, the window extends into the next day.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(try_from = "Fields")]
#[schemars(into = "Fields")]
pub struct Hours {
    days: Vec<Weekday>,
    // `from` and `to` are minutes since midnight.
    from: u16,
    to: u16,
}

/// A time window in UTC, as written in the policy.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// Days on which the window starts: `mon`, `tue`, `wed`, `thu`, `fri`, `sat`, `sun`.
    days: Vec<String>,
    /// Start time, such as `"18:00"`.
    from: String,
    /// End time; `"24:00"` is the end of the day.
    to: String,
}

impl TryFrom<Fields> for Hours {
    type Error = HoursError;

    fn try_from(fields: Fields) -> Result<Self, HoursError> {
        let days = fields.days.iter().map(|d| parse_weekday(d)).collect::<Result<Vec<_>, _>>()?;
        if days.is_empty() {
            return Err(HoursError::NoDays);
        }
        let (from, to) = (parse_time_of_day(&fields.from)?, parse_time_of_day(&fields.to)?);
        if from == to || from == MINUTES_PER_DAY {
            return Err(HoursError::EmptySpan { from: fields.from, to: fields.to });
        }
        Ok(Self { days, from, to })
    }
}

impl Hours {
    /// Whether a time lies within the window.
    pub fn contains(&self, at: OffsetDateTime) -> bool {
        let at = at.to_offset(time::UtcOffset::UTC);
        let (today, minute_of_day) =
            (at.weekday(), u16::from(at.hour()) * 60 + u16::from(at.minute()));
        let starts_on = |day: Weekday| self.days.contains(&day);
        if self.from < self.to {
            starts_on(today) && (self.from..self.to).contains(&minute_of_day)
        } else {
            (starts_on(today) && minute_of_day >= self.from)
                || (starts_on(today.previous()) && minute_of_day < self.to)
        }
    }
}

/// Returns whether rounds may run at a time. An empty list of windows permits any time.
pub fn is_permitted(windows: &[Hours], at: OffsetDateTime) -> bool {
    windows.is_empty() || windows.iter().any(|window| window.contains(at))
}

/// Returns the first minute in which rounds may run, starting with the minute that contains `at`, or `None` if there is
/// none.
pub fn next_opening(windows: &[Hours], at: OffsetDateTime) -> Option<OffsetDateTime> {
    let minute = at.replace_second(0).and_then(|at| at.replace_nanosecond(0)).ok()?;
    let within_a_week = 0..=i64::from(MINUTES_PER_DAY) * 7 + 1;
    let times = within_a_week.filter_map(|i| minute.checked_add(Duration::minutes(i)));
    times.into_iter().find(|time| is_permitted(windows, *time))
}

fn parse_weekday(text: &str) -> Result<Weekday, HoursError> {
    Ok(match text {
        "mon" => Weekday::Monday,
        "tue" => Weekday::Tuesday,
        "wed" => Weekday::Wednesday,
        "thu" => Weekday::Thursday,
        "fri" => Weekday::Friday,
        "sat" => Weekday::Saturday,
        "sun" => Weekday::Sunday,
        other => return Err(HoursError::Day(other.to_owned())),
    })
}

/// Parses `HH:MM`, up to `24:00`, as minutes since midnight.
fn parse_time_of_day(text: &str) -> Result<u16, HoursError> {
    let invalid_time = || HoursError::Time(text.to_owned());
    let (hours, minutes) = text.split_once(':').ok_or_else(invalid_time)?;
    let is_two_digits = |s: &str| s.len() == 2 && s.bytes().all(|b| b.is_ascii_digit());
    if !(is_two_digits(hours) && is_two_digits(minutes)) {
        return Err(invalid_time());
    }
    let hours: u16 = hours.parse().map_err(|_| invalid_time())?;
    let minutes: u16 = minutes.parse().map_err(|_| invalid_time())?;
    let total = hours * 60 + minutes;
    if minutes < 60 && total <= MINUTES_PER_DAY { Ok(total) } else { Err(invalid_time()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use time::format_description::well_known::Rfc3339;

    fn windows(text: &str) -> Result<Vec<Hours>, String> {
        #[derive(Deserialize)]
        struct File {
            hours: Vec<Hours>,
        }
        toml::from_str(text).map(|f: File| f.hours).map_err(|e| e.to_string())
    }

    fn at(text: &str) -> OffsetDateTime {
        OffsetDateTime::parse(text, &Rfc3339).unwrap()
    }

    #[test]
    fn a_window_may_go_over_midnight_and_is_in_utc() {
        // 2026-01-02 is a Friday.
        let night = windows("hours = [{ days = [\"fri\"], from = \"20:00\", to = \"06:00\" }]");
        let night = night.unwrap();
        for (time, inside) in [
            ("2026-01-02T19:59:59Z", false),
            ("2026-01-02T20:00:00Z", true),
            ("2026-01-03T05:59:59Z", true),
            ("2026-01-03T06:00:00Z", false),
            ("2026-01-03T20:00:00Z", false),
            ("2026-01-02T05:00:00Z", false),
            // 20:30 in a zone two hours ahead is 18:30 in UTC.
            ("2026-01-02T20:30:00+02:00", false),
        ] {
            assert_eq!(is_permitted(&night, at(time)), inside, "{time}");
        }
        assert!(
            is_permitted(&[], at("2026-01-02T12:00:00Z")),
            "without windows, any time is permitted"
        );
        let next = next_opening(&night, at("2026-01-03T07:00:30Z")).unwrap();
        assert_eq!(next, at("2026-01-09T20:00:00Z"));
    }

    #[test]
    fn invalid_window_errors_name_the_cause() {
        for (text, expected_text) in [
            ("{ days = [], from = \"08:00\", to = \"09:00\" }", "at least one"),
            ("{ days = [\"monday\"], from = \"08:00\", to = \"09:00\" }", "monday"),
            ("{ days = [\"mon\"], from = \"8:00\", to = \"09:00\" }", "HH:MM"),
            ("{ days = [\"mon\"], from = \"08:00\", to = \"24:01\" }", "24:01"),
            ("{ days = [\"mon\"], from = \"08:00\", to = \"08:00\" }", "not a time span"),
            ("{ days = [\"mon\"], from = \"08:00\", to = \"09:00\", zone = \"CET\" }", "zone"),
        ] {
            let error = windows(&format!("hours = [{text}]")).unwrap_err();
            assert!(error.contains(expected_text), "{error}");
        }
        windows("hours = [{ days = [\"mon\"], from = \"00:00\", to = \"24:00\" }]").unwrap();
    }
}
