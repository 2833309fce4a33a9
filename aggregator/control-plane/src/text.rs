//! Helpers for text that is shown to users: shortened lists of names, and removal of control characters.

use serde_json::Value;
use tributary_job::spec::is_printable;

/// Joins the first `limit` names with commas, as in `nih, cdc and 3 more`. Returns `None` for an empty list.
pub fn join_truncated<T: AsRef<str>>(
    names: impl IntoIterator<Item = T>,
    limit: usize,
) -> Option<String> {
    let mut names = names.into_iter().map(|name| name.as_ref().to_owned());
    let joined = names.by_ref().take(limit).reduce(|joined, next| format!("{joined}, {next}"))?;
    Some(match names.count() {
        0 => joined,
        omitted_count => format!("{joined} and {omitted_count} more"),
    })
}

/// Replaces unprintable characters, except newlines, with spaces in all keys and strings, so that they cannot control a
/// terminal.
pub fn sanitize_json(value: &mut Value) {
    let sanitize =
        |text: &str| text.replace(|letter: char| letter != '\n' && !is_printable(letter), " ");
    match value {
        Value::String(string) => *string = sanitize(string),
        Value::Array(items) => items.iter_mut().for_each(sanitize_json),
        Value::Object(fields) => {
            let cleaned = std::mem::take(fields).into_iter().map(|(name, mut value)| {
                sanitize_json(&mut value);
                (sanitize(&name), value)
            });
            *fields = cleaned.collect();
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
