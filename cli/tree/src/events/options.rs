//! Finds the options that a message names, so that a caller can show them in its own syntax.
//!
//! The command tree says which options exist, which of them take a value, and which values they list.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use clap::Command;
use serde_json::{Value, json};

use crate::tree;

/// The programs whose command lines a message may quote. The options in such a command line are not reported.
const PROGRAMS: [&str; 3] = ["tributary ", "cargo ", "pip "];
/// The names of values that are texts even if they look like numbers.
const TEXT_VALUES: [&str; 2] = ["COLUMN", "VALUE"];
/// Words that end a clause after an option without being its value.
const PROSE: [&str; 7] = ["alone", "here", "instead", "names", "out", "refers", "too"];

/// What the commands that have an option say about it.
#[derive(Debug, Default)]
struct Known {
    takes_value: bool,
    is_text: bool,
    choices: Vec<String>,
}

/// The options of all commands, by their long names. They are collected when a message first names one.
#[derive(Debug, Default)]
pub(super) struct Vocabulary(OnceCell<BTreeMap<String, Known>>);

impl Vocabulary {
    /// Returns the options that a message names outside quotations and command lines.
    pub(super) fn find(&self, text: &str) -> Vec<Value> {
        let (mut found, mut at) = (Vec::new(), 0);
        while let Some(letter) = text[at..].chars().next() {
            let rest = &text[at..];
            let starts_word =
                !text[..at].ends_with(|before| is_word(before) || "/.'".contains(before));
            if let Some(length) = quotation(rest, '"') {
                at += length;
            } else if starts_word && PROGRAMS.iter().any(|program| rest.starts_with(program)) {
                at += [". ", "\n"]
                    .iter()
                    .filter_map(|end| rest.find(end))
                    .min()
                    .unwrap_or(rest.len());
            } else if let Some(name) = option_name(rest).filter(|_| starts_word)
                && let Some(known) = self.options().get(name)
            {
                let after = at + "--".len() + name.len();
                let (length, field, value) = known.value_in(&text[after..]);
                let mut option = mention(text, name, at, after + length);
                option[field] = value;
                found.push(option);
                at = after + length;
            } else {
                at += letter.len_utf8();
            }
        }
        found
    }

    fn options(&self) -> &BTreeMap<String, Known> {
        self.0.get_or_init(|| {
            let mut options = BTreeMap::new();
            let operators = [tributary_node::program::SUBTREE, tributary_commands::SUBTREE];
            let tree = tree::command();
            let commands =
                tree.get_subcommands().filter(|group| !operators.contains(&group.get_name()));
            commands.for_each(|command| collect(command, &mut options));
            options
        })
    }
}

/// Returns the options in the parser's complaint about a command line, where they look like `--rounds <N>`.
pub(super) fn in_usage(text: &str) -> Vec<Value> {
    let starts = text.match_indices("--").map(|(at, _)| at);
    let option = |at: usize| {
        let name = option_name(&text[at..]).filter(|_| !text[..at].ends_with(is_word))?;
        let end = at + "--".len() + name.len();
        let value_name = text[end..].strip_prefix(" <").and_then(|rest| rest.find('>'));
        Some(mention(text, name, at, end + value_name.map_or(0, |length| length + " <>".len())))
    };
    starts.filter_map(option).collect()
}

impl Known {
    /// Reads the option's value from the text after its name. Returns the bytes that it takes up, and the event's field
    /// with its content.
    fn value_in(&self, after: &str) -> (usize, &'static str, Value) {
        let none = (0, "value", Value::Null);
        if !self.takes_value {
            return (0, "value", true.into());
        }
        let Some(rest) = after.strip_prefix([' ', '=']) else { return none };
        if let Some(length) = quotation(rest, '"') {
            let unescaped = serde_json::from_str::<String>(&rest[..length]);
            let text = unescaped.unwrap_or_else(|_| rest[1..length - 1].to_owned());
            return (1 + length, "value", text.into());
        }
        // Between single quotes, a shell has no escape but this one.
        let escaped = rest.replace(r"'\''", "\0\0\0\0");
        if let Some((text, _)) = escaped.strip_prefix('\'').and_then(|all| all.split_once('\'')) {
            return (" ''".len() + text.len(), "value", text.replace("\0\0\0\0", "'").into());
        }
        let end = rest.find(|letter| !is_word(letter) && !".,=/".contains(letter));
        let word = rest[..end.unwrap_or(rest.len())].trim_end_matches(['.', ',']);
        let numbers: Option<Vec<Value>> = word
            .split(',')
            .map(|part| part.parse::<Value>().ok().filter(Value::is_number))
            .collect();
        let length = 1 + word.len();
        match numbers {
            Some(_) if self.is_text => (length, "value", word.into()),
            Some(numbers) if numbers.len() > 1 => (length, "value", numbers.into()),
            Some(mut numbers) => (length, "value", numbers.pop().into()),
            None if word.len() > 2 && word.chars().all(|letter| letter.is_ascii_uppercase()) => {
                (length, "placeholder", word.into())
            }
            None if self.is_value(word, &rest[word.len()..]) => (length, "value", word.into()),
            None => none,
        }
    }

    /// Whether a bare word after the option is its value, and not the next word of the sentence.
    fn is_value(&self, word: &str, following: &str) -> bool {
        if word == "none" || self.choices.iter().any(|choice| choice == word) {
            return true;
        }
        let ends_clause = following.is_empty()
            || following.starts_with(['.', ';', ']', '\n'])
            || [" or --", " to "].iter().any(|end| following.starts_with(end));
        let is_prose = word.is_empty() || word.starts_with("--") || PROSE.contains(&word);
        !is_prose && (ends_clause || word.contains([',', '=', '_', '.']))
    }
}

fn collect(command: &Command, options: &mut BTreeMap<String, Known>) {
    for option in command.get_arguments() {
        let Some(name) = option.get_long() else { continue };
        let known = options.entry(name.to_owned()).or_default();
        let value_names = option.get_value_names().unwrap_or_default();
        known.takes_value |= option.get_action().takes_values();
        known.is_text |= value_names.iter().any(|name| TEXT_VALUES.contains(&name.as_str()));
        known
            .choices
            .extend(option.get_possible_values().iter().map(|one| one.get_name().to_owned()));
    }
    command.get_subcommands().for_each(|command| collect(command, options));
}

/// Describes an option at these bytes of a text. The event counts characters.
fn mention(text: &str, name: &str, start: usize, end: usize) -> Value {
    let [start, end] = [start, end].map(|byte| text[..byte].chars().count());
    json!({ "name": name, "start": start, "end": end })
}

/// Returns the name of the long option with which a text begins.
fn option_name(text: &str) -> Option<&str> {
    let rest = text.strip_prefix("--").filter(|rest| rest.starts_with(char::is_alphabetic))?;
    rest.split(|letter| !is_word(letter)).next()
}

/// Returns the length in bytes of the quotation with which a text begins, if it ends on the same line.
fn quotation(text: &str, mark: char) -> Option<usize> {
    let mut letters = text.strip_prefix(mark)?.char_indices();
    while let Some((at, letter)) = letters.next().filter(|(_, letter)| *letter != '\n') {
        if letter == mark {
            return Some(at + 2);
        }
        if letter == '\\' {
            letters.next();
        }
    }
    None
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || letter == '-'
}
