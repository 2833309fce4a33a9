//! The wall clock, in the form in which the node stores and shows times.

use std::time::UNIX_EPOCH;

use tributary_value::calendar::format_utc;

/// Returns the current UTC time in RFC 3339 format.
pub fn timestamp() -> String {
    format_utc(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
}
