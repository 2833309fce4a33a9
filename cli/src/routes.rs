//! Maps the commands of `simulate`, `aggregator` and `agency-node` to their positions in the command tree of
//! `tributary`.

use std::process::ExitCode;

use clap::{ArgMatches, Command};

use self::Program::{Aggregator, Node, Simulator};

/// Commands that each of the three programs defines separately, and that `tributary` replaces with its own.
pub(crate) const SHELL_SUPPORT: [&str; 2] = ["completions", "man"];

/// A program whose commands `tributary` offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// `simulate`.
    Simulator,
    /// `aggregator`.
    Aggregator,
    /// `agency-node`.
    Node,
}

impl Program {
    /// Every program.
    pub const ALL: [Self; 3] = [Simulator, Aggregator, Node];

    /// Returns the program's own command definition, named after its executable.
    pub fn command(self) -> Command {
        match self {
            Simulator => tributary_simulator::program::command(),
            Aggregator => tributary_server::program::command(),
            Node => tributary_node::program::command(),
        }
    }

    /// Returns the name of the `tributary` subcommand that groups all commands of this daemon, or `None` for the
    /// simulator.
    pub(crate) fn operator_group(self) -> Option<&'static str> {
        match self {
            Simulator => None,
            Aggregator => Some("aggregator"),
            Node => Some("node"),
        }
    }

    /// Runs the subcommand of `matches`, which is one of this program's top-level commands.
    pub(crate) fn run(self, matches: &ArgMatches) -> ExitCode {
        match self {
            Simulator => tributary_simulator::program::run_matches(matches),
            Aggregator => tributary_server::program::run_matches(matches),
            Node => tributary_node::program::run_matches(matches),
        }
    }
}

/// The position of a program's top-level command in the command tree of `tributary`. The command keeps its name,
/// because the program dispatches on that name.
#[derive(Debug)]
pub(crate) struct Route {
    pub program: Program,
    pub name: &'static str,
    /// The subcommand of `tributary` that the command `name` is placed in; `None` for the top level.
    pub group: Option<&'static str>,
}

const fn top_level(program: Program, name: &'static str) -> Route {
    Route { program, name, group: None }
}

const fn in_group(group: &'static str, program: Program, name: &'static str) -> Route {
    Route { program, name, group: Some(group) }
}

/// The commands for researchers. The daemons' other commands appear only under `tributary aggregator` and
/// `tributary node`.
pub(crate) const ROUTES: &[Route] = &[
    top_level(Simulator, "demo"),
    top_level(Simulator, "new"),
    top_level(Simulator, "run"),
    top_level(Simulator, "sweep"),
    top_level(Simulator, "predict"),
    top_level(Simulator, "check-config"),
    top_level(Simulator, "report"),
    top_level(Simulator, "convert"),
    top_level(Simulator, "privacy"),
    in_group("privacy", Simulator, "audit"),
    in_group("privacy", Simulator, "secagg"),
    // Each of these commands merges the simulator's and the aggregator's command of the same name: see the `query`
    // module.
    top_level(Simulator, "query"),
    top_level(Aggregator, "query"),
    top_level(Simulator, "regress"),
    top_level(Aggregator, "regress"),
    top_level(Simulator, "synthesize"),
    top_level(Aggregator, "synthesize"),
    top_level(Simulator, "table1"),
    top_level(Aggregator, "table1"),
    top_level(Simulator, "survival"),
    top_level(Aggregator, "survival"),
    top_level(Aggregator, "connect"),
    top_level(Aggregator, "catalogue"),
    in_group("catalogue", Simulator, "tables"),
    top_level(Aggregator, "study"),
    top_level(Aggregator, "project"),
    top_level(Aggregator, "notifications"),
    top_level(Aggregator, "portal"),
    top_level(Aggregator, "job"),
    in_group("job", Simulator, "finish"),
    top_level(Aggregator, "model"),
    in_group("model", Aggregator, "fairness"),
    in_group("model", Aggregator, "lineage"),
    in_group("model", Simulator, "verify"),
    in_group("model", Simulator, "generate"),
    in_group("model", Simulator, "pin"),
    in_group("model", Simulator, "tokenizer"),
    // The project's benchmarks, which the simulator hides from the help.
    top_level(Simulator, "utility"),
    top_level(Simulator, "inventory"),
    top_level(Simulator, "language"),
];

/// The program that owns the command `name` in `group`.
pub(crate) fn owner(group: Option<&str>, name: &str) -> Option<Program> {
    let route = ROUTES.iter().find(|route| route.group == group && route.name == name);
    route.map(|route| route.program)
}

/// Returns the `tributary` subcommand path, such as `model verify`, of a program's top-level command, or `None` if
/// `tributary` does not offer it.
pub(crate) fn path(program: Program, name: &str) -> Option<String> {
    let group = match ROUTES.iter().find(|route| route.program == program && route.name == name) {
        Some(route) => route.group,
        None if SHELL_SUPPORT.contains(&name) => None,
        None => Some(program.operator_group()?),
    };
    Some(group.map_or_else(|| name.to_owned(), |group| format!("{group} {name}")))
}
