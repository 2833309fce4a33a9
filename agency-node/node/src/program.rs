//! The program `agency-node`: parses the command line and runs it.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use tokio::runtime::Builder;
use tributary_daemon::process;

use crate::commands::Cli;
use crate::datasets::records::postgres;

/// Runs the program. The first element of `arguments` is the program's name.
// This function is not generic, because a generic function would make every calling crate compile all commands again.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    run_matches(&command().get_matches_from(arguments))
}

/// The definition of the command line.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs the subcommand that `matches` selects. It must be one of the subcommands that [`command`] defines.
pub fn run_matches(matches: &ArgMatches) -> ExitCode {
    let cli = Cli::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
    postgres::ignore_environment();
    tributary_process::exit_on_closed_pipe();
    process::run(Builder::new_multi_thread().worker_threads(2), cli.run())
}
