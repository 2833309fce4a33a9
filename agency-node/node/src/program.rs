//! The node's commands as a program: `agency-node`, the subtree `tributary node`, and an agency's own `tributary`, which
//! adds only `get-libtorch` and so contains none of the aggregator's code.

use std::error::Error;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Command, CommandFactory as _, FromArgMatches as _, Subcommand as _};
use tokio::runtime::Builder;
use tributary_command_line::{
    ShellSupport, TRIBUTARY, hide_subcommands, program_name, with_subsections,
};
use tributary_daemon::process::ErrorCode;
use tributary_daemon::{installed, process};

pub use crate::commands::Cli;
pub use crate::commands::setup::libtorch::LibtorchCommand;
use crate::commands::support::help::SECTIONS;
use crate::datasets::records::postgres;
use crate::state::storage::StorageError;

/// The name of the node's subtree in `tributary`.
pub const SUBTREE: &str = "node";

const ONLY_THE_NODE: &str = "This installation is an agency's, and has only the node's commands. The Python package \
    tributary-federated has the others.";

/// Runs the program that the first argument names: an agency's `tributary`, or else `agency-node`.
// This function is not generic, because a generic function would make every calling crate compile all commands again.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    if let Some(code) = tributary_process::supervise_if_first_process() {
        return code;
    }
    if program_name(&arguments) == Some(TRIBUTARY) {
        return installed::enter(&arguments, tributary).unwrap_or_else(|| run_tributary(arguments));
    }
    let matches = command().get_matches_from(arguments);
    execute(Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
}

/// Returns the command line of `agency-node`.
pub fn command() -> Command {
    with_subsections(Cli::command(), SECTIONS)
}

/// Returns the subtree `tributary node`, whose arguments parse into a [`Cli`].
pub fn subtree() -> Command {
    let node = Cli::command().name(SUBTREE).alias("agency-node");
    with_subsections(hide_subcommands(node, ShellSupport::has_subcommand), SECTIONS)
}

/// Runs one of the node's commands.
pub fn execute(cli: Cli) -> ExitCode {
    if let Some(support) = cli.shell_support() {
        return support.run(command());
    }
    postgres::ignore_environment();
    tributary_process::exit_on_failed_output();
    process::run(Builder::new_multi_thread().worker_threads(2), classify_error, cli.run())
}

/// Returns the code of a database error, which is not among the sources of the error that wraps it.
fn classify_error(error: &(dyn Error + 'static)) -> Option<ErrorCode> {
    let Some(StorageError::Database(cause)) = error.downcast_ref() else { return None };
    Some(ErrorCode::from_chain(cause, |_| None))
}

fn tributary() -> Command {
    let root = LibtorchCommand::augment_subcommands(Command::new(TRIBUTARY).subcommand(subtree()));
    ShellSupport::augment_subcommands(root)
        .bin_name(TRIBUTARY)
        .version(tributary_daemon::fips::version())
        .about("Run an agency's node of a Tributary federation")
        .after_help(ONLY_THE_NODE)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

fn run_tributary(arguments: Vec<OsString>) -> ExitCode {
    use clap::error::{ContextKind, ContextValue, ErrorKind};

    let matches = tributary().try_get_matches_from(&arguments).unwrap_or_else(|mut error| {
        let is_in_subtree = arguments.get(1).is_some_and(|word| word == SUBTREE);
        if error.kind() == ErrorKind::InvalidSubcommand && !is_in_subtree {
            let tip = ContextValue::StyledStrs(vec![ONLY_THE_NODE.into()]);
            error.insert(ContextKind::Suggested, tip);
        }
        error.exit()
    });
    let exit_code = match matches.subcommand() {
        Some((SUBTREE, node)) => Cli::from_arg_matches(node).map(execute),
        Some((name, _)) if LibtorchCommand::has_subcommand(name) => {
            LibtorchCommand::from_arg_matches(&matches).map(LibtorchCommand::run)
        }
        _ => ShellSupport::from_arg_matches(&matches).map(|support| support.run(tributary())),
    };
    exit_code.unwrap_or_else(|error| error.exit())
}
