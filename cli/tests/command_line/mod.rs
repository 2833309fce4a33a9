//! Tests of the `tributary` command: compatibility with the command lines that earlier releases accepted, alternative
//! forms of commands and arguments, and end-to-end use.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a panic in a test is a failing test")]

mod events;
mod program;
mod released;
mod shared_options;
mod spellings;
mod tree;

use std::ffi::OsString;

use tributary_cli::Program;

/// Parses a command line of any program. Returns the requested action with all its arguments, as text that can be
/// compared.
fn parse(line: &str) -> Result<String, clap::Error> {
    let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
    let program = Program::from_name(line.split(' ').next().unwrap()).unwrap();
    tributary_cli::parse(program, &words).map(|invocation| format!("{invocation:?}"))
}
