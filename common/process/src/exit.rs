//! Error formatting for commands, and the exit when output cannot be written.

use std::error::Error;
use std::io::Write as _;

/// Formats an error and its causes, omitting causes whose text already appears.
pub fn format_error_chain(error: &(dyn Error + Send + Sync)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text += &format!(": {cause_text}");
        }
        next = cause.source();
    }
    text
}

/// Makes the process exit where `println!` would panic: quietly if the pipe is closed, as in `command | head`, and
/// otherwise with an error. Call it first in `main`.
///
/// SIGPIPE itself stays ignored, because a daemon must survive a peer that disconnects.
pub fn exit_on_failed_output() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        // The standard library reports the cause only in the panic's text.
        let text = info.payload_as_str().unwrap_or_default();
        if text.starts_with("failed printing to std") && text.contains("Broken pipe") {
            // The exit code that shells report for SIGPIPE.
            std::process::exit(141);
        }
        if let Some(cause) = text.strip_prefix("failed printing to stdout: ") {
            let remedy = "free some space, or redirect it elsewhere";
            let _ =
                writeln!(std::io::stderr(), "error: the output is incomplete: {cause}; {remedy}");
            std::process::exit(1);
        }
        default(info);
    }));
}
