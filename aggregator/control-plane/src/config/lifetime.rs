//! A length of time in a configuration: a whole number followed by `s` (seconds), `m` (minutes), `h` (hours) or `d`
//! (days).

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a certificate is valid, for example `30d` or `36h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct Lifetime(Duration);

/// Minimum lifetime. With a shorter one, a member could not renew its certificate before it expires.
const MIN_LIFETIME: Duration = Duration::from_secs(10);
/// Maximum lifetime: 825 days, a former limit for certificates from public certificate authorities.
const MAX_LIFETIME: Duration = Duration::from_secs(825 * 24 * 3600);

impl Lifetime {
    /// 30 days. A node that was offline for a week can still renew, and an undetected stolen certificate is usable for
    /// at most a month.
    pub const DEFAULT: Self = Self(Duration::from_secs(30 * 24 * 3600));

    /// Returns the lifetime as a duration.
    pub fn duration(self) -> Duration {
        self.0
    }
}

impl FromStr for Lifetime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let error = || {
            format!(
                "{text:?} is not a lifetime: use a value between 10s and 825d, as in \"36h\" or \"30d\""
            )
        };
        let unit = text.chars().last().ok_or_else(error)?;
        let seconds_per_unit = match unit {
            's' => 1,
            'm' => 60,
            'h' => 3600,
            'd' => 24 * 3600,
            _ => return Err(error()),
        };
        let number: u64 = text.trim_end_matches(unit).parse().map_err(|_| error())?;
        let time = Duration::from_secs(number.checked_mul(seconds_per_unit).ok_or_else(error)?);
        if (MIN_LIFETIME..=MAX_LIFETIME).contains(&time) { Ok(Self(time)) } else { Err(error()) }
    }
}

impl fmt::Display for Lifetime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        for (unit, seconds_per_unit) in [('d', 24 * 3600), ('h', 3600), ('m', 60)] {
            if seconds.is_multiple_of(seconds_per_unit) {
                return write!(f, "{}{unit}", seconds / seconds_per_unit);
            }
        }
        write!(f, "{seconds}s")
    }
}

impl TryFrom<String> for Lifetime {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Lifetime> for String {
    fn from(lifetime: Lifetime) -> Self {
        lifetime.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetimes_round_trip_and_invalid_values_are_rejected() {
        for text in ["30d", "36h", "15s", "90m", "825d"] {
            assert_eq!(text.parse::<Lifetime>().unwrap().to_string(), text);
        }
        assert_eq!("48h".parse::<Lifetime>().unwrap().to_string(), "2d");
        for text in
            ["", "d", "0d", "9s", "826d", "30", "30 days", "-1d", "1e9d", "99999999999999999d"]
        {
            assert!(text.parse::<Lifetime>().unwrap_err().contains("36h"), "{text}");
        }
    }
}
