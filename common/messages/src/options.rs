//! The notation in which a text refers to an option, so that each interface can use its own name for it.
//!
//! A reference is `--name`, outside double quotes and command lines. A value may follow: a quoted text, numbers, a
//! placeholder in capitals, a word with punctuation inside, a value that the option lists, or
//! alternatives in the form `--name a or --name b`. Any other word belongs to the sentence, so
//! **quote a column's name**.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::Diagnostic;

/// The programs whose command lines a message may quote.
const PROGRAMS: [&str; 3] = ["tributary ", "cargo ", "pip "];

/// The suggested values that stand for a choice of the user.
const PLACEHOLDERS: [&str; 2] = ["COLUMN", "VALUE"];

/// The options of a program, by their long names.
pub type Vocabulary = BTreeMap<String, Syntax>;

/// The values that an option takes.
#[derive(Debug, Default)]
pub struct Syntax {
    /// False for a switch.
    pub takes_value: bool,
    /// Whether a value is a text even if it looks like a number.
    pub is_text: bool,
    /// The listed values.
    pub choices: Vec<String>,
}

/// Returns the references in a text, each as the byte at which it starts and the option's name.
pub fn references(text: &str) -> Vec<(usize, &str)> {
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(letter) = text[at..].chars().next() {
        let rest = &text[at..];
        let starts_word = !text[..at].ends_with(|before| is_word(before) || "/.'".contains(before));
        if starts_word && PROGRAMS.iter().any(|program| rest.starts_with(program)) {
            at += [". ", "\n"].iter().filter_map(|end| rest.find(end)).min().unwrap_or(rest.len());
        } else {
            found.extend(option_name(rest).filter(|_| starts_word).map(|name| (at, name)));
            at += quotation(rest).unwrap_or(letter.len_utf8());
        }
    }
    found
}

/// Returns an event's `options` for the parser's complaint about a command line, where they look like `--rounds <N>`.
pub fn in_usage(text: &str) -> Vec<Value> {
    let starts = text.match_indices("--").map(|(at, _)| at);
    let option = |at: usize| {
        let name = option_name(&text[at..]).filter(|_| !text[..at].ends_with(is_word))?;
        let end = at + "--".len() + name.len();
        let value_name = text[end..].strip_prefix(" <").and_then(|rest| rest.find('>'));
        Some(mention(text, name, at, end + value_name.map_or(0, |length| length + " <>".len())))
    };
    starts.filter_map(option).collect()
}

/// Returns an event's `options`: the references in the text, and then the suggested settings.
pub(crate) fn describe<'a>(
    diagnostic: &Diagnostic,
    syntax: impl Fn(&str) -> Option<&'a Syntax>,
) -> Vec<Value> {
    let text = diagnostic.text.as_str();
    let (mut options, mut previous, mut end) = (Vec::new(), "", 0);
    for (start, name) in references(text) {
        let Some(syntax) = syntax(name).filter(|_| start >= end) else { continue };
        let after = start + "--".len() + name.len();
        let is_alternative = |word: &str| {
            text[start..].starts_with(&format!("--{name} {word} or --{name} "))
                || (previous == name && &text[end..start] == " or ")
        };
        let (length, field, value) = syntax.value_in(&text[after..], is_alternative);
        (previous, end) = (name, after + length);
        let mut option = mention(text, name, start, end);
        option[field] = value;
        options.push(option);
    }
    let mut line = text.to_owned();
    for setting in &diagnostic.settings {
        let start = line.len() + " [".len();
        line += &setting.to_suffix();
        let mut option = mention(&line, &setting.name, start, line.len() - "]".len());
        let value = setting.value.as_str();
        option[if PLACEHOLDERS.contains(&value) { "placeholder" } else { "value" }] = value.into();
        options.push(option);
    }
    options
}

impl Syntax {
    /// Reads the option's value from the text after its name. Returns the bytes that it takes up, and the event's field
    /// with its content.
    fn value_in(
        &self,
        after: &str,
        is_alternative: impl Fn(&str) -> bool,
    ) -> (usize, &'static str, Value) {
        let none = (0, "value", Value::Null);
        if !self.takes_value {
            return (0, "value", true.into());
        }
        let Some(rest) = after.strip_prefix([' ', '=']) else { return none };
        if let Some(length) = quotation(rest) {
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
        let is_listed =
            word == "none" || is_alternative(word) || self.choices.iter().any(|one| one == word);
        match numbers {
            Some(_) if self.is_text => (length, "value", word.into()),
            Some(numbers) if numbers.len() > 1 => (length, "value", numbers.into()),
            Some(mut numbers) => (length, "value", numbers.pop().into()),
            None if word.len() > 2 && word.chars().all(|letter| letter.is_ascii_uppercase()) => {
                (length, "placeholder", word.into())
            }
            None if is_listed || word.contains([',', '=', '_', '.', '/']) => {
                (length, "value", word.into())
            }
            None => none,
        }
    }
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
fn quotation(text: &str) -> Option<usize> {
    let mut letters = text.strip_prefix('"')?.char_indices();
    while let Some((at, letter)) = letters.next().filter(|(_, letter)| *letter != '\n') {
        if letter == '"' {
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
