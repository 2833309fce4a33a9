//! Prints hints that mention a command, rewritten for the executable that the user ran.
//!
//! Messages in the source code name the separate programs (`aggregator job list`), which every installation has. The
//! `tributary` command registers a function that rewrites them (`tributary job list`). Only human-readable text is
//! rewritten, never JSON, files or logs.

use std::sync::OnceLock;

static SPELLING: OnceLock<fn(&str) -> String> = OnceLock::new();

/// Registers the function that [`spell`] applies from now on. Only the first call has an effect.
pub fn set_command_rewriter(respell: fn(&str) -> String) {
    let _ = SPELLING.set(respell);
}

/// Rewrites the commands that `text` mentions with the registered function, or returns `text` unchanged if none is
/// registered.
pub fn spell(text: &str) -> String {
    SPELLING.get().map_or_else(|| text.to_owned(), |respell| respell(text))
}

/// `println!` for a line that may name a command.
#[macro_export]
macro_rules! println_hint {
    ($($format:tt)+) => { println!("{}", $crate::hints::spell(&format!($($format)+))) };
}

/// `eprintln!` for a line that may name a command.
#[macro_export]
macro_rules! eprintln_hint {
    ($($format:tt)+) => { eprintln!("{}", $crate::hints::spell(&format!($($format)+))) };
}
