//! Requests and replies of the control API, through which users call the aggregator. Each type is defined with its
//! protobuf conversions, which validate every field.

mod catalogue;
mod jobs;
mod members;
mod notifications;
mod projects;
mod results;

pub use self::catalogue::*;
pub use self::jobs::*;
pub use self::members::*;
pub use self::notifications::*;
pub use self::projects::*;
pub use self::results::*;

use crate::error::WireError;
use crate::fields::bounded;
use crate::limits::MAX_NOTES;
use crate::text::Text;

/// Validates the number and the texts of a reply's notes, which are messages for the user.
fn read_notes(field: &'static str, notes: Vec<String>) -> Result<Vec<Text>, WireError> {
    let found = notes.len();
    let notes = bounded(field, notes, found, 0, MAX_NOTES)?;
    notes.into_iter().map(|note| Text::parse(field, note)).collect()
}

fn write_notes(notes: Vec<Text>) -> Vec<String> {
    notes.into_iter().map(Text::into_string).collect()
}
