//! The command `tributary`: one tree of all commands (`tree`), and the programs of earlier releases as its aliases
//! (`aliases`).
//!
//! This crate only parses a command line and hands it to the simulator, the aggregator or the node.

mod aliases;
mod events;
mod help;
mod parse;
mod questions;
mod reference;
mod tree;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;

pub use self::aliases::Program;
pub use self::parse::{Invocation, parse};
pub use self::tree::command;

/// Runs the program that the first argument names, or `default` if that is no program's name.
pub fn run(default: Program, mut arguments: Vec<OsString>) -> ExitCode {
    if let Some(code) = tributary_process::supervise_if_first_process() {
        return code;
    }
    if let Some(code) = events::enter() {
        return code;
    }
    let program = default.select(&mut arguments);
    if program == Program::Tributary
        && let Some(failure) = tributary_daemon::installed::enter(&arguments, command)
    {
        return failure;
    }
    match parse(program, &arguments).unwrap_or_else(|error| events::exit_with_usage(&error)) {
        Invocation::Simulator(task) => tributary_simulator::program::run(*task),
        Invocation::LocalQuestion(question, files) => match question.to_local() {
            Some(question) => tributary_simulator::program::answer(question, &files),
            None => events::exit_with_usage(
                &command().error(ErrorKind::ArgumentConflict, "--job is for real agencies"),
            ),
        },
        Invocation::LocalEvaluation(evaluate, files) => {
            tributary_simulator::program::evaluate(&evaluate.args, &files)
        }
        Invocation::Aggregator(cli) => tributary_server::program::execute(*cli),
        Invocation::Node(cli) => tributary_node::program::execute(*cli),
        Invocation::Libtorch(command) => command.run(),
        Invocation::ShellSupport(support, tree) => support.run(*tree),
        Invocation::CommandReference => {
            tributary_process::exit_on_failed_output();
            print!("{}", reference::markdown(&command()));
            ExitCode::SUCCESS
        }
    }
}
