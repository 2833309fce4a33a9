//! The command reference: a Markdown page with one table row for each command of the tree.

use std::fmt::Write as _;

use clap::{Arg, Command};
use tributary_command_line::TRIBUTARY;
use tributary_commands::TARGET_OPTIONS;

use crate::help::SECTIONS;

const HEAD: &str = "\
# All commands

`tributary help COMMAND` explains each option. The tables leave out `--identity` and `--data-dir`, which select the
aggregator or node.
";

/// Returns the page for `tree`, with the sections of its help.
pub(crate) fn markdown(tree: &Command) -> String {
    let mut page = HEAD.to_owned();
    for section in SECTIONS {
        // Writing to a string does not fail.
        let _ = write!(
            page,
            "\n## {}\n\n| `{TRIBUTARY}` | Purpose | Options |\n|---|---|---|\n",
            section.heading
        );
        for command in section.commands.iter().filter_map(|(name, _)| tree.find_subcommand(name)) {
            write_rows(&mut page, "", command);
        }
    }
    page
}

/// Writes a row for `command` if it runs without a subcommand, and the rows of its visible subcommands.
fn write_rows(page: &mut String, parent: &str, command: &Command) {
    let path = format!("{parent}{}", command.get_name());
    if !command.is_subcommand_required_set() {
        let is_listed = |argument: &&Arg| {
            !argument.is_hide_set() && !TARGET_OPTIONS.contains(&argument.get_id().as_str())
        };
        let operands: String =
            command.get_positionals().filter(is_listed).map(format_operand).collect();
        let options = command.get_arguments().filter(is_listed).filter_map(Arg::get_long);
        let options: Vec<String> = options.map(|name| format!("`--{name}`")).collect();
        let _ = writeln!(
            page,
            "| `{path}{operands}` | {} | {} |",
            first_sentence(command),
            options.join(" ")
        );
    }
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_rows(page, &format!("{path} "), subcommand);
    }
}

fn format_operand(operand: &Arg) -> String {
    let name = operand.get_value_names().and_then(<[_]>::first);
    format!(
        " {}",
        name.map_or_else(|| operand.get_id().as_str().to_uppercase(), ToString::to_string)
    )
}

fn first_sentence(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let sentence = about.split_once(". ").map_or(about.as_str(), |(first, _)| first);
    sentence.trim_end_matches('.').replace('|', "\\|")
}
