//! Parses a command line of `tributary` or of one of its aliases into the action that it requests.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, Error, FromArgMatches};
use tributary_command_line::{ShellSupport, TRIBUTARY};
use tributary_commands::{Evaluate, Question, ResearchCommand, WithTarget};
use tributary_node::program as node;
use tributary_simulator::program::{LocalFiles, Task, pin, pin_file, read_codes};

use crate::aliases::{self, Program};
use crate::questions::{self, Sources};
use crate::tree::{self, Catalogue, Job, Model, TopLevel};

/// The action that a command line requests, whichever program was called.
#[derive(Debug)]
pub enum Invocation {
    /// A command of the simulator.
    Simulator(Box<Task>),
    /// A query or an analysis on local files.
    LocalQuestion(Box<Question>, Box<LocalFiles>),
    /// The evaluation of models on local files.
    LocalEvaluation(Box<Evaluate>, Box<LocalFiles>),
    /// A command that runs or addresses an aggregator.
    Aggregator(Box<tributary_commands::Cli>),
    /// A command of an agency's node.
    Node(Box<node::Cli>),
    /// The installation of libtorch.
    Libtorch(node::LibtorchCommand),
    /// The completion script or the manual pages of a command tree.
    ShellSupport(ShellSupport, Box<Command>),
    /// The list of all commands as Markdown.
    CommandReference,
}

/// Parses the arguments of `program`, of which the first is its name.
///
/// # Errors
/// If the command line is wrong, or asks for the help or the version.
pub fn parse(program: Program, arguments: &[OsString]) -> Result<Invocation, Error> {
    match program {
        Program::Tributary => parse_tree(tree::command(), arguments, Sources::Any),
        Program::Simulate => parse_simulate(arguments),
        Program::Aggregator => {
            aggregator_command(&tributary_commands::command().try_get_matches_from(arguments)?)
        }
        Program::AgencyNode => node_command(&node::command().try_get_matches_from(arguments)?),
    }
}

fn parse_simulate(arguments: &[OsString]) -> Result<Invocation, Error> {
    let tree = aliases::without_aggregator_variables(tree::command());
    if let Some(arguments) = aliases::translate_simulate(&tree, arguments) {
        return parse_tree(tree, &arguments, Sources::LocalFiles);
    }
    let simulate = aliases::simulate_command(&tree);
    let support =
        ShellSupport::from_arg_matches(&simulate.clone().try_get_matches_from(arguments)?)?;
    Ok(Invocation::ShellSupport(support, Box::new(simulate)))
}

fn parse_tree(
    mut tree: Command,
    arguments: &[OsString],
    sources: Sources,
) -> Result<Invocation, Error> {
    let matches = tree.try_get_matches_from_mut(arguments);
    let matches = matches.map_err(|error| suggest_group(error, &tree, arguments))?;
    let no_command = || Error::new(ErrorKind::MissingSubcommand);
    let (name, inner) = matches.subcommand().ok_or_else(no_command)?;
    if name == node::SUBTREE {
        return node_command(inner);
    }
    if name == tributary_commands::SUBTREE {
        return aggregator_command(inner);
    }
    let research = |command: ResearchCommand| with_pinning(command.into());
    let simulator = |task| Invocation::Simulator(Box::new(task));
    let mut local_files = || {
        let command = tree.find_subcommand_mut(name).ok_or_else(no_command)?;
        questions::local_files(command, inner, sources).map_err(|error| error.format(command))
    };
    Ok(match TopLevel::from_arg_matches(&matches)? {
        TopLevel::Question(question) => match local_files()? {
            Some(files) => Invocation::LocalQuestion(question, Box::new(files)),
            None => research(ResearchCommand::Question(question)),
        },
        TopLevel::Evaluate(evaluate) => match local_files()? {
            Some(files) => Invocation::LocalEvaluation(evaluate, Box::new(files)),
            None => research(ResearchCommand::Evaluate(evaluate, pin)),
        },
        TopLevel::Member(command) => research(ResearchCommand::Member(command)),
        TopLevel::Catalogue(WithTarget { target, command }) => match command {
            Catalogue::Federation(command) => {
                research(ResearchCommand::Catalogue(WithTarget { target, command }))
            }
            Catalogue::Local(command) => simulator(Task::Catalogue(command)),
        },
        TopLevel::Job(WithTarget { target, command }) => match command {
            Job::Federation(command) => {
                research(ResearchCommand::Job(WithTarget { target, command: *command }))
            }
            Job::Local(command) => simulator(Task::Job(command)),
        },
        TopLevel::Model(WithTarget { target, command }) => match command {
            Model::Federation(command) => {
                research(ResearchCommand::Model(WithTarget { target, command }))
            }
            Model::Report(report) => research(ResearchCommand::ModelReport(report)),
            Model::Local(command) => simulator(Task::Model(command)),
        },
        TopLevel::Simulator(command) => simulator(Task::TopLevel(command)),
        TopLevel::Libtorch(command) => Invocation::Libtorch(command),
        TopLevel::CommandReference => Invocation::CommandReference,
        TopLevel::ShellSupport(support) => {
            Invocation::ShellSupport(support, Box::new(tree::visible_command()))
        }
    })
}

fn node_command(matches: &ArgMatches) -> Result<Invocation, Error> {
    FromArgMatches::from_arg_matches(matches).map(Invocation::Node)
}

fn aggregator_command(matches: &ArgMatches) -> Result<Invocation, Error> {
    FromArgMatches::from_arg_matches(matches).map(with_pinning)
}

fn with_pinning(cli: tributary_commands::Cli) -> Invocation {
    Invocation::Aggregator(Box::new(
        cli.with_pin(pin_file).with_code_reader(|path| Ok(read_codes(path)?)),
    ))
}

/// If the unknown first word is a command within a group, such as `verify`, suggests its whole path.
fn suggest_group(mut error: Error, tree: &Command, arguments: &[OsString]) -> Error {
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    if arguments
        .iter()
        .skip(1)
        .find(|word| *word != "help")
        .is_none_or(|word| word != unknown.as_str())
    {
        return error;
    }
    let paths = tree.get_subcommands().filter_map(|group| {
        let command = group.find_subcommand(unknown).filter(|command| !command.is_hide_set())?;
        Some(format!("`{TRIBUTARY} {} {}`", group.get_name(), command.get_name()))
    });
    let paths: Vec<String> = paths.collect();
    if !paths.is_empty() {
        let tip = StyledStr::from(format!("use {}", paths.join(" or ")));
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}
