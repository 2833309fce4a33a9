//! Reads `TRIBUTARY_EVENTS`, and supplies what events need from the command tree: its options and its usage errors.

use std::io::{self, BufRead as _};
use std::process::ExitCode;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};
use serde_json::{Value, json};
use tributary_messages::events::{self, JSON, VARIABLE};
use tributary_messages::options::{self, Vocabulary};
use tributary_messages::{Diagnostic, Level, UNCODED, error};

use crate::tree;

/// The value of the variable that converts the lines on standard input, and runs no command.
const CONVERT: &str = "convert";
/// The names of values that are texts even if they look like numbers.
const TEXT_VALUES: [&str; 2] = ["COLUMN", "VALUE"];
/// The keywords of `--skip-rows`, whose parser lists no values.
const ROW_KINDS: [&str; 3] = ["totals", "notes", "headers"];

/// Acts on the variable. Returns `None` if this process should run the command.
pub(crate) fn enter() -> Option<ExitCode> {
    let value = std::env::var_os(VARIABLE).filter(|value| !value.is_empty())?;
    if value != JSON && value != CONVERT {
        error!("usage", "{VARIABLE}: it must be {JSON} or {CONVERT}").emit();
        return Some(ExitCode::FAILURE);
    }
    events::enable(vocabulary);
    let Err(problem) = (value == CONVERT).then(convert)? else { return Some(ExitCode::SUCCESS) };
    error!("failed", "{VARIABLE}: {problem}").emit();
    Some(ExitCode::FAILURE)
}

/// Reports a wrong command line, or prints the help or the version, and exits.
pub(crate) fn exit_with_usage(error: &clap::Error) -> ! {
    if !events::is_enabled() || !error.use_stderr() {
        error.exit()
    }
    let rendered = error.to_string();
    let problem = rendered.split("\n\n").next().unwrap_or_default().trim();
    let text = problem.strip_prefix("error: ").unwrap_or(problem);
    let unknown =
        error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument);
    let unknown = unknown.map(|option| option.to_string().trim_start_matches('-').to_owned());
    events::emit(
        "error",
        json!({ "code": "usage", "text": text, "settings": [], "options": options::in_usage(text), "unknown": unknown }),
    );
    std::process::exit(error.exit_code())
}

/// Writes an event for each line of a saved log on standard input. An error is a command's last message, and may have
/// several lines.
fn convert() -> io::Result<()> {
    let mut failure: Option<Diagnostic> = None;
    for line in io::stdin().lock().split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        let mut event: Value = serde_json::from_str(&line).unwrap_or_default();
        let mut message = Diagnostic::from_line(UNCODED, &line);
        if let Some(kind) = event["event"].as_str().map(str::to_owned) {
            let is_message = matches!(kind.as_str(), "text" | "note" | "warning" | "error");
            if is_message && event.get("options").is_none() {
                message.text = event["text"].as_str().unwrap_or_default().to_owned();
                event["options"] = events::describe(&message)["options"].take();
            }
            events::emit(&kind, event);
        } else if let Some(failure) = &mut failure {
            failure.text += &format!("\n{line}");
        } else if message.level == Level::Error {
            failure = Some(message);
        } else if !line.is_empty() {
            message.emit();
        }
    }
    failure.iter().for_each(Diagnostic::emit);
    Ok(())
}

/// Returns the options of the researchers' commands.
fn vocabulary() -> Vocabulary {
    let mut options = Vocabulary::new();
    let operators = [tributary_node::program::SUBTREE, tributary_commands::SUBTREE];
    let tree = tree::command();
    let commands = tree.get_subcommands().filter(|group| !operators.contains(&group.get_name()));
    commands.for_each(|command| collect(command, &mut options));
    options.entry("skip-rows".to_owned()).or_default().choices.extend(ROW_KINDS.map(String::from));
    options
}

fn collect(command: &Command, options: &mut Vocabulary) {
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
