//! The top-level help of `tributary`, with the commands grouped by audience. clap itself lists subcommands under a
//! single heading only.

use std::fmt::Write as _;

use clap::builder::{StyledStr, Styles};

pub(crate) const ABOUT: &str = "Train models and run queries on data that stays with its owners";

pub(crate) const FOOTER: &str =
    "Start with `tributary demo`. `tributary help COMMAND` explains a command.

Exit codes:
  0  success; all checks passed
  1  missing or invalid input, or a failed operation; see the error message
  2  the command line is wrong
  3  evidence was refused: modified, incomplete or from another job";

/// A heading, and its commands with their summaries. Lines are not wrapped, so each must be short enough for 80
/// columns.
type Section = (&'static str, &'static [(&'static str, &'static str)]);

const SECTIONS: &[Section] = &[
    (
        "Simulate on this machine",
        &[
            ("demo", "Train a private model across ten airlines, in about a minute"),
            ("new", "Write a job and a scenario from a table of your own"),
            ("run", "Run a scenario, and write the model and its report"),
            ("sweep", "Run a scenario with several seeds and settings, and compare"),
            ("predict", "Apply a model to a table, with one prediction per row"),
        ],
    ),
    (
        "Work with agencies' data",
        &[
            ("connect", "Sign in at an aggregator and store your identity"),
            ("query", "Run an SQL query at agencies or on local files"),
            ("regress", "Fit a regression with standard errors"),
            ("survival", "Estimate Kaplan-Meier curves, with a log-rank test"),
            ("table1", "Summarise baseline characteristics by group (Table 1)"),
            ("synthesize", "Write synthetic tables for preparing analyses"),
            ("catalogue", "Search the agencies' datasets"),
            ("study", "Ask agencies to approve a study, and track their decisions"),
            ("job", "Write, submit, follow and evaluate training jobs"),
            ("project", "Manage projects, whose work only their members see"),
            ("notifications", "List your notifications, and choose where they are mailed"),
            ("portal", "Sign in to the aggregator's web portal"),
        ],
    ),
    (
        "Check models and privacy",
        &[
            ("model", "Export, release and verify models; pin a base model's version"),
            ("privacy", "Compute noise and epsilon, verify privacy statements, audit DP"),
        ],
    ),
    (
        "Operate a federation",
        &[
            ("node", "Run an agency's node: datasets, policy, approvals, budget"),
            ("aggregator", "Run the central service: members, certificates, backups"),
        ],
    ),
    (
        "Tools",
        &[
            ("check-config", "Check a scenario and print its plan, without running it"),
            ("report", "Regenerate the report of a results folder"),
            ("convert", "Convert a SAS, Stata or SPSS file to Parquet or CSV"),
            ("completions", "Print a completion script for a shell"),
            ("help", "Print this message or the help of a command"),
        ],
    ),
];

/// The layout of the help, with the sections in place of clap's list of commands.
pub(crate) fn template() -> StyledStr {
    let styles = Styles::default();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let width = entries().map(|(name, _)| name.len()).max().unwrap_or_default();
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, commands) in SECTIONS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for (name, summary) in *commands {
            let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {summary}");
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    text.into()
}

/// Returns the help summary of a top-level command.
pub(crate) fn summary(command: &str) -> Option<&'static str> {
    entries().find(|(name, _)| *name == command).map(|(_, summary)| summary)
}

fn entries() -> impl Iterator<Item = (&'static str, &'static str)> {
    SECTIONS.iter().flat_map(|(_, commands)| commands.iter().copied())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_help_lists_exactly_the_documented_commands_within_80_columns() {
        let mut command = crate::tree::visible_command_tree();
        command.build();
        let documented: BTreeSet<&str> = command.get_subcommands().map(|c| c.get_name()).collect();
        assert_eq!(entries().map(|(name, _)| name).collect::<BTreeSet<_>>(), documented);
        for line in command.render_help().to_string().lines() {
            assert!(line.len() <= 80, "{line}");
        }
    }
}
