//! Sets up a daemon's logging to standard error.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;
use tributary_messages::note;

/// Initialises logging with the filter in `RUST_LOG`, or `info` by default.
pub fn init(json: bool) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    let colours =
        use_colours(std::io::stderr().is_terminal(), std::env::var_os("NO_COLOR").as_deref());
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(colours)
        .with_writer(|| tributary_messages::events::Log);
    let result = if json { builder.json().try_init() } else { builder.try_init() };
    if let Err(error) = result {
        note!("log", "logging was already initialised: {error}").emit();
    }
}

/// Whether to colour log lines: only on a terminal, and only if `NO_COLOR` is unset or empty.
fn use_colours(terminal: bool, no_color: Option<&std::ffi::OsStr>) -> bool {
    terminal && no_color.is_none_or(|value| value.is_empty())
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn only_a_terminal_gets_colours() {
        assert!(use_colours(true, None) && use_colours(true, Some("".as_ref())));
        assert!(!use_colours(false, None) && !use_colours(true, Some("1".as_ref())));
    }
}
