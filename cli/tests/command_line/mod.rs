//! Tests of the `tributary` command: compatibility with the command lines that earlier releases accepted, alternative
//! forms of commands and arguments, and end-to-end use.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a panic in a test is a failing test")]

mod program;
mod released;
mod spellings;

use std::cell::RefCell;
use std::ffi::OsString;

use clap::ArgMatches;
use tributary_cli::{Invocation, Program};

/// Parses a `tributary` command line. Returns the program that runs it and the arguments that the program receives.
fn parse(line: &str) -> Result<(Program, ArgMatches), clap::Error> {
    let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
    match tributary_cli::parse(&words)? {
        Invocation::Command(program, matches) => Ok((program, matches)),
        other => panic!("{line}: {other:?}"),
    }
}

/// Parses a command line of `simulate`, `aggregator` or `agency-node`.
fn parse_separate(line: &str) -> Result<(Program, ArgMatches), clap::Error> {
    let name = line.split(' ').next().unwrap();
    thread_local! {
        /// Declaring the commands takes far longer than parsing a line, and a test parses a thousand lines.
        static COMMANDS: RefCell<[(Program, clap::Command); 3]> =
            RefCell::new(Program::ALL.map(|program| (program, program.command())));
    }
    COMMANDS.with_borrow_mut(|commands| {
        let (program, command) =
            commands.iter_mut().find(|(_, command)| command.get_name() == name).unwrap();
        Ok((*program, command.try_get_matches_from_mut(line.split_whitespace())?))
    })
}

/// The names of the subcommands, and the values of the innermost one's arguments as `id=value`.
fn flatten_matches(mut matches: &ArgMatches) -> Vec<String> {
    let mut parts = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        parts.push(name.to_owned());
        matches = inner;
    }
    let mut values = Vec::new();
    for id in matches.ids() {
        let raw = matches.get_raw(id.as_str()).into_iter().flatten();
        values.extend(raw.map(|value| format!("{id}={}", value.display())));
    }
    values.sort();
    [parts, values].concat()
}
