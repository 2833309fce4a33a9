//! File input and JSON output for CLI commands. This module does not use the node's database or engine.

use std::path::Path;

use anyhow::Context;
use serde::Serialize;
use zeroize::Zeroizing;

/// The text of a file.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))
}

/// Reads a secret from a file, or from standard input if the path is `-`. `secret_name` is used in error messages.
pub(crate) fn read_secret(path: &Path, secret_name: &str) -> anyhow::Result<Zeroizing<String>> {
    let text = if path.as_os_str() == "-" {
        std::io::read_to_string(std::io::stdin()).context(format!("reading the {secret_name}"))
    } else {
        std::fs::read_to_string(path).context(format!("{secret_name} file {}", path.display()))
    };
    text.map(Zeroizing::new)
}

/// Prints a value as JSON.
pub(crate) fn print_json(value: &impl Serialize) -> anyhow::Result<()> {
    println!("{}", serde_json::to_string_pretty(value)?);
    Ok(())
}
