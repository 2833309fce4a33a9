//! Assembles the command tree of `tributary` from the definitions of `simulate`, `aggregator` and `agency-node`.

use std::path::PathBuf;

use clap::{Arg, Command, Subcommand};
use clap_complete::Shell;

use crate::routes::{Program, ROUTES, SHELL_SUPPORT};
use crate::spelling::respell_help;
use crate::{NAME, help, query};

/// The commands that describe `tributary` itself.
#[derive(Debug, Subcommand)]
pub(crate) enum ShellSupport {
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the manual pages of all commands into a folder.
    #[command(hide = true)]
    Man {
        /// The folder, which must exist.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

/// Builds the full command tree, including hidden commands.
pub(crate) fn command() -> Command {
    root().subcommands(subcommands())
}

/// Builds the command tree without its hidden top-level commands, which completion scripts would otherwise offer.
pub(crate) fn visible_command_tree() -> Command {
    root().subcommands(subcommands().into_iter().filter(|command| !command.is_hide_set()))
}

/// `tributary` without subcommands.
pub(crate) fn root() -> Command {
    Command::new(NAME)
        .bin_name(NAME)
        .version(tributary_daemon::fips::version())
        .about(help::ABOUT)
        .help_template(help::template())
        .after_help(help::FOOTER)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

fn subcommands() -> Vec<Command> {
    let [simulator, aggregator, node] = Program::ALL.map(|program| respell_help(program.command()));
    let placed_in = |group: Option<&str>| -> Vec<Command> {
        let routes = ROUTES
            .iter()
            .filter(|route| route.group == group && !query::NAMES.contains(&route.name));
        let definitions = routes.filter_map(|route| match route.program {
            Program::Simulator => simulator.find_subcommand(route.name),
            Program::Aggregator => aggregator.find_subcommand(route.name),
            Program::Node => node.find_subcommand(route.name),
        });
        definitions.cloned().collect()
    };
    let mut commands = Vec::new();
    for command in placed_in(None) {
        let members = placed_in(Some(command.get_name()));
        commands.push(extend_group(command, members));
    }
    commands.extend(
        query::NAMES.into_iter().filter_map(|name| query::merge(name, &simulator, &aggregator)),
    );
    commands.extend(operator_group(Program::Node, node).map(|node| node.alias("agency-node")));
    commands.extend(operator_group(Program::Aggregator, aggregator));
    commands.extend(ShellSupport::augment_subcommands(root()).get_subcommands().cloned());
    commands
}

/// Adds `members` as further subcommands of the command `group`.
fn extend_group(mut group: Command, members: Vec<Command>) -> Command {
    if members.is_empty() {
        return group;
    }
    // The group passes `--identity` and `--data-dir` down to every subcommand that does not declare them. A subcommand
    // that works on local files declares hidden copies, which keep both options out of its help.
    let inherited: Vec<Arg> =
        group.get_arguments().filter(|option| option.is_global_set()).cloned().collect();
    for mut member in members {
        for option in &inherited {
            if member.get_arguments().all(|own| own.get_id() != option.get_id()) {
                member = member.arg(option.clone().hide(true));
            }
        }
        let position = group.get_subcommands().count();
        group = group.subcommand(member.display_order(position));
    }
    match help::summary(group.get_name()) {
        Some(summary) => group.about(summary),
        None => group,
    }
}

/// Returns all commands of a daemon as the subcommand for its operators: `tributary node` or `tributary aggregator`.
fn operator_group(program: Program, daemon: Command) -> Option<Command> {
    let hide_shell_support = |command: Command| {
        let is_hidden = command.is_hide_set() || SHELL_SUPPORT.contains(&command.get_name());
        command.hide(is_hidden)
    };
    Some(daemon.name(program.operator_group()?).mut_subcommands(hide_shell_support))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn every_command_of_every_program_is_routed() {
        let tree = command();
        for program in Program::ALL {
            for original in program.command().get_subcommands() {
                let name = original.get_name();
                // This command is internal: only the remote workers of a distributed simulation run it, as
                // `simulate trainer`.
                if name == "trainer" {
                    continue;
                }
                let path = routes::path(program, name).unwrap_or_else(|| panic!("{name}"));
                let found = path.split(' ').try_fold(&tree, Command::find_subcommand);
                assert!(found.is_some(), "{path}");
            }
        }
    }

    #[test]
    fn every_route_names_a_command() {
        for route in ROUTES {
            let command = route.program.command();
            assert!(command.get_subcommands().any(|own| own.get_name() == route.name), "{route:?}");
        }
    }
}
