//! Prints command output as text, or as JSON with `--json`.

use serde::Serialize;
use tributary_render::{Section, in_lines};

/// Prints one item as a line of JSON, or prints its `sections` as text.
pub(super) fn one(json: bool, it: &impl Serialize, sections: &[Section]) -> anyhow::Result<()> {
    match json {
        true => println!("{}", serde_json::to_string(it)?),
        false => print!("{}", tributary_process::hints::spell(&in_lines(sections))),
    }
    Ok(())
}

/// Prints a list as indented JSON or as text. `format_item` must end each item with a newline.
pub(super) fn each<T: Serialize>(
    json: bool,
    all: &[T],
    words: fn(&T) -> String,
) -> anyhow::Result<()> {
    match json {
        true => println!("{}", serde_json::to_string_pretty(all)?),
        false => {
            all.iter().for_each(|one| print!("{}", tributary_process::hints::spell(&words(one))))
        }
    }
    Ok(())
}
