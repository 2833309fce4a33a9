//! Events for programs that call a command, such as the Python package: one line of JSON each, on standard error.
//!
//! A command emits only the events that carry data. The `tributary` executable turns its other messages into events.

use serde_json::Value;

/// The environment variable with which a caller asks for events.
pub const VARIABLE: &str = "TRIBUTARY_EVENTS";

/// The value of [`VARIABLE`] in a process whose messages are being turned into events.
pub const ACTIVE: &str = "active";

/// Returns whether the caller has asked for events.
pub fn is_enabled() -> bool {
    std::env::var_os(VARIABLE).is_some_and(|value| value == ACTIVE)
}

/// Writes an event of this kind with the fields of a JSON object, if the caller has asked for events.
pub fn emit(kind: &str, mut fields: Value) {
    if let Some(object) = fields.as_object_mut().filter(|_| is_enabled()) {
        object.insert("event".to_owned(), kind.into());
        // A line that is written in one piece is not interleaved with those of other processes.
        let line = format!("{fields}\n");
        eprint!("{line}");
    }
}
