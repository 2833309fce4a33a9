//! Entry point of the `aggregator` program. It runs the command line of `tributary_commands` and supplies the
//! implementation of `tributary aggregator serve`.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::FromArgMatches as _;
use tributary_commands::Cli;
use tributary_store::Server;

use crate::serve::serve;

/// Runs the program with these arguments, of which the first is the program's name.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    if let Some(code) = tributary_process::supervise_if_first_process() {
        return code;
    }
    let matches = tributary_commands::command().get_matches_from(arguments);
    execute(Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
}

/// Runs one of the aggregator's commands.
pub fn execute(cli: Cli) -> ExitCode {
    Server::ignore_host_address_variable();
    tributary_commands::run(cli, |dir| Box::pin(serve(dir)))
}
