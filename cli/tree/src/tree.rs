//! The command tree of `tributary`. Each command's arguments are declared by the crate that runs it; this module gives
//! every command its path.

use clap::{Arg, Command, Subcommand};
use tributary_command_line::{ShellSupport, TRIBUTARY, with_sections};
use tributary_commands::{
    self as aggregator, Evaluate, MemberCommand, ModelReport, Question, TARGET_OPTIONS, WithTarget,
};
use tributary_simulator::program as simulator;

use crate::{help, questions};

/// The top level, apart from the operators' subtrees `node` and `aggregator`.
#[derive(Debug, Subcommand)]
pub(crate) enum TopLevel {
    #[command(flatten)]
    Question(Box<Question>),
    Evaluate(Box<Evaluate>),
    #[command(flatten)]
    Member(MemberCommand),
    #[command(alias = "catalog")]
    Catalogue(WithTarget<Catalogue>),
    Job(WithTarget<Job>),
    Model(WithTarget<Model>),
    #[command(flatten)]
    Simulator(simulator::Command),
    #[command(flatten)]
    Libtorch(tributary_node::program::LibtorchCommand),
    #[command(flatten)]
    ShellSupport(ShellSupport),
    /// Print the list of all commands as Markdown.
    #[command(hide = true)]
    CommandReference,
}

/// The commands of `tributary catalogue`.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process parses one command")]
pub(crate) enum Catalogue {
    #[command(flatten)]
    Federation(aggregator::Catalogue),
    #[command(flatten)]
    Local(simulator::CatalogueCommand),
}

/// The commands of `tributary job`.
#[derive(Debug, Subcommand)]
pub(crate) enum Job {
    #[command(flatten)]
    Federation(Box<aggregator::JobCommand>),
    #[command(flatten)]
    Local(simulator::JobCommand),
}

/// The commands of `tributary model`.
#[derive(Debug, Subcommand)]
pub(crate) enum Model {
    #[command(flatten)]
    Federation(aggregator::Model),
    #[command(flatten)]
    Report(ModelReport),
    #[command(flatten)]
    Local(simulator::ModelCommand),
}

/// Returns the whole command tree, including its hidden commands.
pub fn command() -> Command {
    let top_level =
        TopLevel::augment_subcommands(Command::new(TRIBUTARY)).mut_subcommands(|command| {
            match command.get_name() {
                "catalogue" => finish_group(command, simulator::CatalogueCommand::has_subcommand),
                "job" => finish_group(command, simulator::JobCommand::has_subcommand),
                "model" => finish_group(command, simulator::ModelCommand::has_subcommand),
                name if name == questions::EVALUATE || Question::has_subcommand(name) => {
                    questions::with_local_files(command)
                }
                _ => command,
            }
        });
    describe_root(
        top_level.subcommands([tributary_node::program::subtree(), aggregator::subtree()]),
    )
}

/// Returns the tree without its hidden top-level commands, which completion scripts would otherwise offer.
pub(crate) fn visible_command() -> Command {
    let tree = command();
    let visible = tree.get_subcommands().filter(|command| !command.is_hide_set());
    describe_root(Command::new(TRIBUTARY).subcommands(visible.cloned()))
}

fn describe_root(root: Command) -> Command {
    with_sections(root, help::SECTIONS)
        .bin_name(TRIBUTARY)
        .version(tributary_daemon::fips::version())
        .about(help::ABOUT)
        .after_help(help::FOOTER)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

/// Completes the help of a group that has commands for a federation, and the commands for local files that satisfy
/// `is_local`.
fn finish_group(group: Command, is_local: fn(&str) -> bool) -> Command {
    // The group passes `--identity` and `--data-dir` down to every subcommand that does not declare them. A local
    // command declares hidden copies, which keep both options out of its help.
    let is_target = |option: &&Arg| TARGET_OPTIONS.contains(&option.get_id().as_str());
    let hidden: Vec<Arg> =
        group.get_arguments().filter(is_target).map(|option| option.clone().hide(true)).collect();
    let summary = help::summary(group.get_name()).unwrap_or_default();
    group.about(summary).mut_subcommands(|command| {
        if is_local(command.get_name()) { command.args(&hidden) } else { command }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_that_opens_a_table_has_the_same_format_options() {
        let options = |path: &str| {
            let tree = command();
            let found =
                path.split(' ').fold(&tree, |parent, name| parent.find_subcommand(name).unwrap());
            Vec::from_iter(
                found.get_arguments().filter_map(|option| option.get_long()).map(str::to_owned),
            )
        };
        let expected = "encoding delimiter decimal date first-year timezone timedeltas sheet member layout lines-above \
            positions skip-rows pattern picture missing";
        for path in ["new", "predict", "query", "node dataset add", "node setup"] {
            let own = options(path);
            let lacking = Vec::from_iter(
                expected.split(' ').filter(|name| !own.iter().any(|own| own == name)),
            );
            assert!(lacking.is_empty(), "`{path}` lacks {lacking:?}");
        }
    }
}
