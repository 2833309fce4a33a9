//! Events for programs that call a command, such as the Python package: one line of JSON each, on standard error.

use std::io::{self, BufRead as _, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::{LazyLock, OnceLock};
use std::thread::{Builder, JoinHandle};

use serde_json::{Value, json};

use crate::options::{self, Vocabulary};
use crate::{Diagnostic, Level};

/// The environment variable with which a caller asks for events.
pub const VARIABLE: &str = "TRIBUTARY_EVENTS";

/// The value of [`VARIABLE`] that runs a command with events.
pub const JSON: &str = "json";

/// The program's options, if events are enabled. They are collected when a message first names one.
static VOCABULARY: OnceLock<LazyLock<Vocabulary>> = OnceLock::new();

impl Diagnostic {
    /// Writes the diagnostic to standard error: as an event if the caller has asked for events, and otherwise as a line.
    pub fn emit(&self) {
        if is_enabled() {
            emit(self.level.name(), describe(self));
        } else {
            eprintln!("{self}");
        }
    }
}

/// Makes this process write events instead of lines, also if it panics.
pub fn enable(vocabulary: fn() -> Vocabulary) {
    VOCABULARY.get_or_init(|| LazyLock::new(vocabulary));
    std::panic::set_hook(Box::new(|panic| {
        // A panic may be caught, so it is not the command's error. A second panic, from a failed write, would abort.
        let event = json!({ "event": "text", "code": "panic", "text": panic.to_string(), "settings": [], "options": [] });
        _ = writeln!(io::stderr(), "{event}");
    }));
}

/// Returns whether the caller has asked for events.
pub fn is_enabled() -> bool {
    VOCABULARY.get().is_some()
}

/// Writes an event of this kind with the fields of a JSON object, if the caller has asked for events.
pub fn emit(kind: &str, mut fields: Value) {
    if let Some(object) = fields.as_object_mut().filter(|_| is_enabled()) {
        object.insert("event".to_owned(), kind.into());
        // A line that is written in one piece is not interleaved with those of other processes.
        let line = format!("{fields}\n");
        eprint!("{line}");
    }
}

/// Returns the fields of a diagnostic's event.
pub fn describe(diagnostic: &Diagnostic) -> Value {
    let text = diagnostic.text_with_settings();
    let options = options::describe(diagnostic, |name| VOCABULARY.get()?.get(name));
    let settings =
        diagnostic.settings.iter().map(|one| json!({ "name": one.name, "value": one.value }));
    json!({ "code": diagnostic.code, "text": text, "settings": Vec::from_iter(settings), "options": options })
}

/// Passes on what a child process writes to standard error. With events a thread does so, which ends when the child has
/// ended and `command` is dropped.
///
/// # Errors
/// If the pipe or the thread cannot be created.
pub fn relay(command: &mut Command, code: &'static str) -> io::Result<Option<JoinHandle<()>>> {
    if !is_enabled() {
        command.stderr(Stdio::inherit());
        return Ok(None);
    }
    let (reader, writer) = io::pipe()?;
    command.stderr(writer);
    let lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
    let pass_on = move || {
        for line in lines.filter(|line| !line.is_empty()) {
            Diagnostic::from_line(code, &String::from_utf8_lossy(&line)).emit();
        }
    };
    Builder::new().spawn(pass_on).map(Some)
}

/// Standard error for a logger, which writes each record in one piece.
#[derive(Debug)]
pub struct Log;

impl Write for Log {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        if is_enabled() {
            let text = String::from_utf8_lossy(record).trim_end().to_owned();
            Diagnostic::new(Level::Text, "log", text).emit();
        } else {
            io::stderr().write_all(record)?;
        }
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
