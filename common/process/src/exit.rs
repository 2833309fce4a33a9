//! Error formatting for commands, and a quiet exit when standard output is closed.

use std::error::Error;
use std::panic::PanicHookInfo;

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

/// Makes the process exit quietly when its output pipe is closed, as in `command | head`, where `println!` would panic.
/// Call it first in `main`.
///
/// SIGPIPE itself stays ignored, because a daemon must survive a peer that disconnects.
pub fn exit_on_closed_pipe() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if is_closed_pipe(info) {
            // The exit code that shells report for SIGPIPE.
            std::process::exit(141);
        }
        default(info);
    }));
}

fn is_closed_pipe(info: &PanicHookInfo<'_>) -> bool {
    let text = info.payload_as_str().unwrap_or_default();
    text.starts_with("failed printing to std") && text.contains("Broken pipe")
}
