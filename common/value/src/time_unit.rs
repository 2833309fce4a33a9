//! The names by which a dataset card can state a unit of time.

/// Each unit's length in seconds, with its names. A year has 365.25 days, and a month is a twelfth of that.
const UNITS: [(u32, &[&str]); 7] = [
    (31_557_600, &["years", "year", "yrs", "yr", "y"]),
    (2_629_800, &["months", "month", "mo"]),
    (604_800, &["weeks", "week", "wk"]),
    (86_400, &["days", "day", "d"]),
    (3600, &["hours", "hour", "hr", "h"]),
    (60, &["minutes", "minute", "min"]),
    (1, &["seconds", "second", "sec", "s"]),
];

/// Returns the length in seconds of the unit with this name, in any letter case.
pub fn seconds_in(unit: &str) -> Option<u32> {
    let is_named = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(unit.trim()));
    UNITS.iter().find(|(_, names)| is_named(names)).map(|(seconds, _)| *seconds)
}
