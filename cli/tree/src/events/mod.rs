//! Implements `TRIBUTARY_EVENTS`, which turns everything that a command writes to standard error into JSON events.
//!
//! Messages also come from the aggregator, from trainer programs and from stored results, all as text. They are therefore
//! converted in one place, by a second process that reads the command's standard error. The command keeps its process
//! identifier, its signals and its exit code, and the converter ends when the command has ended.

mod options;

use std::ffi::OsString;
use std::io::{self, BufRead as _, Write as _};
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use serde_json::{Value, json};
use tributary_process::events::{self, VARIABLE};

use self::options::Vocabulary;

/// The value of the variable that runs a command with events.
const JSON: &str = "json";
/// The value of the variable that converts the lines on standard input, and runs no command.
const CONVERT: &str = "convert";

/// Acts on the variable. Returns `None` if this process should run the command.
pub(crate) fn enter(arguments: &[OsString]) -> Option<ExitCode> {
    let value = std::env::var_os(VARIABLE).filter(|value| !value.is_empty())?;
    let outcome = match value.to_str() {
        Some(events::ACTIVE) => return None,
        Some(JSON) => restart_with_converter(arguments),
        Some(CONVERT) => convert(),
        _ => Err(io::Error::other(format!("it must be {JSON} or {CONVERT}"))),
    };
    Some(outcome.map_or_else(
        |error| {
            // Standard error may be the stream that has failed.
            _ = writeln!(io::stderr(), "error: {VARIABLE}: {error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    ))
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
        json!({ "text": text, "options": options::in_usage(text), "unknown": unknown }),
    );
    std::process::exit(error.exit_code())
}

/// Starts the converter, and replaces this process with one whose standard error the converter reads.
#[cfg(unix)]
fn restart_with_converter(arguments: &[OsString]) -> io::Result<()> {
    use std::os::unix::process::CommandExt as _;
    use std::process::{Command, Stdio};

    let program = std::env::current_exe()?;
    // In a process group of its own the converter outlives Ctrl-C, and passes on the command's last words.
    let mut converter = Command::new(&program);
    converter.env(VARIABLE, CONVERT).stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0);
    let pipe = converter.spawn()?.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let (name, words) = arguments.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    Err(Command::new(program)
        .arg0(name)
        .args(words)
        .env(VARIABLE, events::ACTIVE)
        .stderr(pipe)
        .exec())
}

#[cfg(not(unix))]
fn restart_with_converter(_: &[OsString]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Writes an event to standard error for each line on standard input. An error is a command's last message, and may have
/// several lines.
fn convert() -> io::Result<()> {
    let vocabulary = Vocabulary::default();
    let write = |mut event: Value| {
        let is_message =
            matches!(event["event"].as_str(), Some("text" | "note" | "warning" | "error"));
        if is_message && event.get("options").is_none() {
            event["options"] = json!(vocabulary.find(event["text"].as_str().unwrap_or_default()));
        }
        io::stderr().write_all(format!("{event}\n").as_bytes())
    };
    let mut failure: Option<String> = None;
    for line in io::stdin().lock().split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        let event =
            serde_json::from_str(&line).ok().filter(|event: &Value| event["event"].is_string());
        match (event, &mut failure, line.split_once(": ")) {
            (Some(event), ..) => write(event)?,
            (None, Some(failure), _) => *failure += &format!("\n{line}"),
            (None, None, Some(("error", text))) => failure = Some(text.to_owned()),
            (None, None, Some((kind @ ("note" | "warning"), text))) => {
                write(json!({ "event": kind, "text": text }))?
            }
            _ if line.is_empty() => {}
            _ => write(json!({ "event": "text", "text": line }))?,
        }
    }
    failure.map_or(Ok(()), |text| write(json!({ "event": "error", "text": text.trim_end() })))
}
