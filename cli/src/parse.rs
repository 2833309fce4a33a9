//! Parses a command line of `tributary`, and finds the program that runs it.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Error, FromArgMatches as _};
use clap_complete::Shell;

use crate::routes::{self, Program, SHELL_SUPPORT};
use crate::tree::{self, ShellSupport};
use crate::{query, spelling};

/// The action that a command line requests.
#[derive(Debug)]
pub enum Invocation {
    /// A command of `simulate`, `aggregator` or `agency-node`, with its arguments as that program's own parser would
    /// return them.
    Command(Program, ArgMatches),
    /// The completion script for a shell.
    Completions(Shell),
    /// Manual pages, written into a folder.
    ManualPages(PathBuf),
}

/// Parses the arguments, of which the first is the program's name.
///
/// # Errors
/// If the command line is wrong, or asks for the help or the version.
pub fn parse(arguments: &[OsString]) -> Result<Invocation, Error> {
    let mut command = tree::command();
    let matches = command.try_get_matches_from_mut(arguments);
    let matches = matches.map_err(|error| suggest_new_spelling(error, arguments))?;
    let no_command = || tree::root().error(ErrorKind::MissingSubcommand, "a command is required");
    let (name, subcommand_matches) = matches.subcommand().ok_or_else(no_command)?;

    if SHELL_SUPPORT.contains(&name) {
        return Ok(match ShellSupport::from_arg_matches(&matches)? {
            ShellSupport::Completions { shell } => Invocation::Completions(shell),
            ShellSupport::Man { out } => Invocation::ManualPages(out),
        });
    }
    if query::NAMES.contains(&name) {
        let merged = command.find_subcommand_mut(name).ok_or_else(no_command)?;
        let program = query::choose_program(merged, subcommand_matches)?;
        let definition = program.command().bin_name(crate::NAME);
        return Ok(Invocation::Command(program, definition.try_get_matches_from(arguments)?));
    }
    // Each program's `run_matches` expects the `ArgMatches` whose subcommand is the command to run.
    let daemon = Program::ALL.into_iter().find(|program| program.operator_group() == Some(name));
    let subcommand_owner = subcommand_matches
        .subcommand_name()
        .and_then(|subcommand| routes::owner(Some(name), subcommand));
    if let Some(program) = daemon.or(subcommand_owner) {
        return Ok(Invocation::Command(program, subcommand_matches.clone()));
    }
    let program = routes::owner(None, name).ok_or_else(no_command)?;
    Ok(Invocation::Command(program, matches))
}

/// If the unknown first word is a command of `simulate`, `aggregator` or `agency-node`, suggests the equivalent
/// `tributary` command.
fn suggest_new_spelling(mut error: Error, arguments: &[OsString]) -> Error {
    let word = |index: usize| arguments.get(index).and_then(|word| word.to_str());
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let unknown = unknown.as_str();
    let spellings = match (word(1), word(2)) {
        (Some("simulate"), Some(command)) if unknown == "simulate" => {
            let old = format!("simulate {command}");
            Some(spelling::respell_commands(&old)).filter(|new| *new != old).into_iter().collect()
        }
        (first, second)
            if first == Some(unknown) || (first, second) == (Some("help"), Some(unknown)) =>
        {
            spelling::spellings_of(unknown).into_iter().map(str::to_owned).collect()
        }
        _ => Vec::new(),
    };
    if !spellings.is_empty() {
        let tip = StyledStr::from(format!("use `{}`", spellings.join("` or `")));
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}
