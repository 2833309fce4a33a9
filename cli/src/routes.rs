//! The positions of the separate programs' commands in the command tree of `tributary`.

use std::process::ExitCode;

use clap::{ArgMatches, Command};

use self::Program::{Aggregator, Node, Simulator};

/// Commands that every program has for itself, and that `tributary` replaces with its own.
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

    /// The subcommand of `tributary` that has all commands of a daemon.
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

/// The place of one top-level command of a program. The command keeps its name, because its program dispatches on it.
#[derive(Debug)]
pub(crate) struct Route {
    pub program: Program,
    pub name: &'static str,
    /// The subcommand of `tributary` that it is placed in; `None` for the top level.
    pub group: Option<&'static str>,
}

const fn top(program: Program, name: &'static str) -> Route {
    Route { program, name, group: None }
}

const fn inside(group: &'static str, program: Program, name: &'static str) -> Route {
    Route { program, name, group: Some(group) }
}

/// The researchers' commands. The daemons' other commands are only in their operator groups.
pub(crate) const ROUTES: &[Route] = &[
    top(Simulator, "demo"),
    top(Simulator, "new"),
    top(Simulator, "run"),
    top(Simulator, "sweep"),
    top(Simulator, "predict"),
    top(Simulator, "check-config"),
    top(Simulator, "report"),
    top(Simulator, "convert"),
    top(Simulator, "privacy"),
    inside("privacy", Simulator, "audit"),
    inside("privacy", Simulator, "secagg"),
    // Each of these commands merges two definitions: see `query`.
    top(Simulator, "query"),
    top(Aggregator, "query"),
    top(Simulator, "regress"),
    top(Aggregator, "regress"),
    top(Simulator, "synthesize"),
    top(Aggregator, "synthesize"),
    top(Simulator, "table1"),
    top(Aggregator, "table1"),
    top(Simulator, "survival"),
    top(Aggregator, "survival"),
    top(Aggregator, "connect"),
    top(Aggregator, "catalogue"),
    inside("catalogue", Simulator, "tables"),
    top(Aggregator, "study"),
    top(Aggregator, "project"),
    top(Aggregator, "notifications"),
    top(Aggregator, "portal"),
    top(Aggregator, "job"),
    inside("job", Simulator, "finish"),
    top(Aggregator, "model"),
    inside("model", Aggregator, "fairness"),
    inside("model", Aggregator, "lineage"),
    inside("model", Simulator, "verify"),
    inside("model", Simulator, "generate"),
    inside("model", Simulator, "pin"),
    inside("model", Simulator, "tokenizer"),
    // The project's benchmarks, which the simulator hides from the help.
    top(Simulator, "utility"),
    top(Simulator, "inventory"),
    top(Simulator, "language"),
];

/// The program that owns the command `name` in `group`.
pub(crate) fn owner(group: Option<&str>, name: &str) -> Option<Program> {
    let route = ROUTES.iter().find(|route| route.group == group && route.name == name);
    route.map(|route| route.program)
}

/// The words between `tributary` and the arguments for a top-level command of a program, if it has a place.
pub(crate) fn path(program: Program, name: &str) -> Option<String> {
    let group = match ROUTES.iter().find(|route| route.program == program && route.name == name) {
        Some(route) => route.group,
        None if SHELL_SUPPORT.contains(&name) => None,
        None => Some(program.operator_group()?),
    };
    Some(group.map_or_else(|| name.to_owned(), |group| format!("{group} {name}")))
}
