//! File input and JSON output for CLI commands. This module does not use the node's database or engine.

use std::path::Path;

use anyhow::Context;
use serde::Serialize;

/// The text of a file.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))
}

/// Prints a value as JSON.
pub(crate) fn print_json(value: &impl Serialize) -> anyhow::Result<()> {
    println!("{}", serde_json::to_string_pretty(value)?);
    Ok(())
}
