//! Turns the event that [`crate::event`] chooses into a two-class target.

use super::target::Target;
use crate::decision::Ask;
use crate::event::{Chosen, Pair};

/// The two-class target whose positive value is the event. `requested` is the user's `--event`.
///
/// # Errors
/// As [`Pair::event`].
pub fn event_pair(
    column: &str,
    values: [&str; 2],
    requested: Option<&str>,
    ask: Ask<'_>,
) -> Result<Target, String> {
    Pair::from_values(column, values).event(requested, ask).map(into_target)
}

/// The two-class target for a classifier. `requested` is the user's `--positive`; the default is
/// [`Target::from_two_values`].
///
/// # Errors
/// If `requested` is neither value.
pub fn class_pair(
    column: &str,
    values: [&str; 2],
    requested: Option<&str>,
) -> Result<Target, String> {
    if requested.is_none() {
        return Ok(Target::from_two_values(values[0], values[1]));
    }
    Pair::from_values(column, values).positive_class(requested, 1, &mut |_| None).map(into_target)
}

fn into_target(Chosen { event, other, .. }: Chosen) -> Target {
    Target::Pair { positive: event, negative: other }
}
