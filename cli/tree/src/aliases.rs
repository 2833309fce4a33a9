//! The programs of earlier releases, which remain as aliases of `tributary`.
//!
//! `aggregator` and `agency-node` are the subtrees `aggregator` and `node`. The commands of `simulate` lie in several
//! places of the tree, so a table gives the words that `tributary` needs before each.

use std::ffi::OsString;

use clap::{Command, Subcommand as _};
use tributary_command_line::{ShellSupport, TRIBUTARY, program_name};
use tributary_commands::TARGET_OPTIONS;

use crate::help;

/// The commands of `simulate`, by the group of `tributary` that contains them; `None` is the top level.
const SIMULATE: &[(Option<&str>, &[&str])] = &[
    (
        None,
        &["demo", "new", "run", "sweep", "predict", "check-config", "report", "convert", "privacy"],
    ),
    (None, &["query", "regress", "survival", "rates", "table1", "synthesize"]),
    (None, &["utility", "inventory", "language", "trainer"]),
    (Some("catalogue"), &["tables"]),
    (Some("job"), &["finish"]),
    (Some("model"), &["verify", "pin", "generate", "tokenizer"]),
    (Some("privacy"), &["audit", "secagg"]),
];

/// A name by which the executable can be called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// `tributary`.
    Tributary,
    /// `simulate`.
    Simulate,
    /// `aggregator`.
    Aggregator,
    /// `agency-node`.
    AgencyNode,
}

impl Program {
    /// Returns the program that has this name.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            TRIBUTARY => Some(Self::Tributary),
            "simulate" => Some(Self::Simulate),
            "aggregator" => Some(Self::Aggregator),
            "agency-node" => Some(Self::AgencyNode),
            _ => None,
        }
    }

    /// Returns the program that the executable's name selects, or `self` if that name is unknown. `tributary` and
    /// `simulate` also accept another program's name as their first argument, which is then removed from `arguments`.
    pub(crate) fn select(self, arguments: &mut Vec<OsString>) -> Self {
        let mut program = program_name(arguments).and_then(Self::from_name).unwrap_or(self);
        while let Some(inner) = arguments.get(1).and_then(|word| Self::from_name(word.to_str()?)) {
            match (program, inner) {
                (Self::Tributary, Self::Simulate | Self::AgencyNode)
                | (Self::Simulate, Self::Tributary | Self::Aggregator | Self::AgencyNode) => {
                    program = inner
                }
                _ => break,
            }
            arguments.remove(0);
        }
        program
    }
}

/// Returns the arguments of `tributary` that mean the same as these arguments of `simulate`, or `None` if they begin
/// with none of its commands in `tree`.
pub(crate) fn translate_simulate(tree: &Command, arguments: &[OsString]) -> Option<Vec<OsString>> {
    let (program, words) = arguments.split_first()?;
    let word = words.first()?.to_str()?;
    let (group, _) = SIMULATE.iter().find(|(group, names)| {
        find(tree, *group, word).is_some_and(|command| names.contains(&command.get_name()))
    })?;
    let prefix = [program.clone()].into_iter().chain(group.map(OsString::from));
    Some(prefix.chain(words.iter().cloned()).collect())
}

/// Makes the tree ignore the environment variables that select an aggregator, as `simulate` does.
pub(crate) fn without_aggregator_variables(command: Command) -> Command {
    let command = command.mut_args(|option| {
        if TARGET_OPTIONS.contains(&option.get_id().as_str()) { option.env(None) } else { option }
    });
    command.mut_subcommands(without_aggregator_variables)
}

/// Returns the commands of `simulate` as a tree of their own, for its help, version, completions and manual pages.
pub(crate) fn simulate_command(tree: &Command) -> Command {
    let commands = SIMULATE
        .iter()
        .flat_map(|(group, names)| names.iter().filter_map(|name| find(tree, *group, name)));
    let commands =
        commands.enumerate().map(|(position, command)| command.clone().display_order(position));
    ShellSupport::augment_subcommands(Command::new("simulate").subcommands(commands))
        .mut_subcommand("completions", |command| command.display_order(100))
        .version(tributary_process::version::text())
        .about("An alias for the commands of `tributary` that run on this machine alone")
        .after_help(help::FOOTER)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

fn find<'a>(tree: &'a Command, group: Option<&str>, word: &str) -> Option<&'a Command> {
    group.map_or(Some(tree), |group| tree.find_subcommand(group))?.find_subcommand(word)
}
