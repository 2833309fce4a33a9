//! Rewrites commands of `simulate`, `aggregator` and `agency-node` in help texts and hints as commands of `tributary`.
//!
//! The source code names those three programs, because every installation has them and the Debian packages do not
//! include `tributary`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use clap::builder::StyledStr;
use clap::{Arg, Command};

use crate::NAME;
use crate::routes::{self, Program};

/// For each program's name, the `tributary` command line of each of its top-level commands and their aliases.
static SPELLINGS: LazyLock<BTreeMap<String, BTreeMap<String, String>>> = LazyLock::new(|| {
    let spellings = |program: Program| {
        let definition = program.command();
        let mut lines = BTreeMap::new();
        for command in definition.get_subcommands() {
            let Some(path) = routes::path(program, command.get_name()) else { continue };
            for word in command.get_all_aliases().chain([command.get_name()]) {
                lines.insert(word.to_owned(), format!("{NAME} {path}"));
            }
        }
        (definition.get_name().to_owned(), lines)
    };
    Program::ALL.into_iter().map(spellings).collect()
});

/// Returns `text` with commands such as `agency-node serve` written as `tributary node serve`.
///
/// A command is recognised only after a backtick, after `next: ` or at the start of a line, so "the aggregator audit log" is
/// left alone.
pub fn respell_commands(text: &str) -> String {
    let mut respelled = String::with_capacity(text.len());
    for piece in text.split_inclusive(['`', '\n']) {
        // Do not skip spaces after a backtick: a space there means that the backtick closed a code span, so no command
        // follows.
        let words = if respelled.ends_with('`') { piece } else { piece.trim_start_matches(' ') };
        let words = words.strip_prefix("next: ").unwrap_or(words);
        match respell_start(words) {
            Some((command, rest)) => {
                respelled.push_str(piece.strip_suffix(words).unwrap_or_default());
                respelled.push_str(command);
                respelled.push_str(rest);
            }
            None => respelled.push_str(piece),
        }
    }
    respelled
}

/// The new spelling of the command that `text` starts with, and the text after it.
fn respell_start(text: &str) -> Option<(&'static str, &str)> {
    let (program, rest) = text.split_once(' ')?;
    let end = rest.find([' ', '`', '\n']).unwrap_or(rest.len());
    let (word, rest) = rest.split_at_checked(end)?;
    Some((SPELLINGS.get(program)?.get(word)?.as_str(), rest))
}

/// Returns the `tributary` equivalent of every program's top-level command whose name or alias is `word`.
pub(crate) fn spellings_of(word: &str) -> Vec<&'static str> {
    let spellings = SPELLINGS.values().filter_map(|lines| lines.get(word));
    spellings.map(String::as_str).collect()
}

/// Respells all help texts of a command, of its options and of its subcommands.
pub(crate) fn respell_help(mut command: Command) -> Command {
    if let Some(text) = respelled(command.get_about()) {
        command = command.about(text);
    }
    if let Some(text) = respelled(command.get_long_about()) {
        command = command.long_about(text);
    }
    if let Some(text) = respelled(command.get_after_help()) {
        command = command.after_help(text);
    }
    command.mut_args(respell_option).mut_subcommands(respell_help)
}

fn respell_option(mut option: Arg) -> Arg {
    if let Some(text) = respelled(option.get_help()) {
        option = option.help(text);
    }
    if let Some(text) = respelled(option.get_long_help()) {
        option = option.long_help(text);
    }
    option
}

fn respelled(text: Option<&StyledStr>) -> Option<String> {
    text.map(|text| respell_commands(&text.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_respelled() {
        for (before, after) in [
            ("see `aggregator job list`.", "see `tributary job list`."),
            ("`aggregator access list`", "`tributary study list`"),
            (
                "`aggregator serve`, `simulate verify`",
                "`tributary aggregator serve`, `tributary model verify`",
            ),
            (
                "Example:\n  agency-node requests show 77ab\n",
                "Example:\n  tributary node study show 77ab\n",
            ),
            ("next: simulate resolve j.toml", "next: tributary model pin j.toml"),
        ] {
            assert_eq!(respell_commands(before), after);
        }
    }

    #[test]
    fn other_text_is_left_alone() {
        for text in [
            "",
            "the aggregator audit log, ä`ö",
            "`aggregator.toml` and `aggregator jobs`",
            "`simulate run.csv`",
            "the column `x` aggregator job",
            "`tributary aggregator serve`",
        ] {
            assert_eq!(respell_commands(text), text);
        }
    }

    #[test]
    fn no_help_text_names_a_command_of_a_separate_program() {
        fn check(command: &mut Command) {
            let help = command.render_long_help().to_string();
            let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
            // `tributary aggregator ...` is a correct spelling, and must not be mistaken for the program `aggregator`.
            let help = help.replace("tributary aggregator", "tributary");
            for (program, lines) in SPELLINGS.iter() {
                for word in lines.keys() {
                    let mentions = [format!("`{program} {word}"), format!(" {program} {word} -")];
                    assert!(!mentions.iter().any(|old| help.contains(old)), "{word}: {help}");
                }
            }
            command.get_subcommands_mut().for_each(check);
        }
        let mut command = crate::tree::command();
        command.build();
        check(&mut command);
    }
}
