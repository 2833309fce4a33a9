//! Sets up a daemon's logging to standard error.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;
use tributary_messages::note;

/// Initialises logging with the filter in `RUST_LOG`, or `info` by default.
pub fn init(json: bool) {
    init_with_moved_modules(json, &[]);
}

/// Like [`init`], for a program whose modules had other paths in earlier releases. Each pair in `moved` is a former and
/// a current module path. A filter that names a former path, or its crate, applies to the current path too.
pub fn init_with_moved_modules(json: bool, moved: &[(&str, &str)]) {
    let filter = std::env::var(EnvFilter::DEFAULT_ENV)
        .ok()
        .and_then(|filter| EnvFilter::try_new(translate_filter(&filter, moved)).ok())
        .unwrap_or_else(|| EnvFilter::new("info"));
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

/// Adds to a filter the directives that select moved modules under their current paths.
fn translate_filter(filter: &str, moved: &[(&str, &str)]) -> String {
    // A directive is `target[span]=level`, and selects every path that begins with its target.
    let mut directives: Vec<(&str, &str)> = filter
        .split(',')
        .map(|directive| directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
        .collect();
    // Sort by target length. If several directives translate to the same path, the last one takes effect, so the
    // directive with the most specific original target must come last.
    directives.sort_by_key(|(target, _)| target.len());
    let mut translated = filter.to_owned();
    for (former, current) in moved {
        // A directive that already names the current path takes precedence.
        let is_current = |target: &str| current.starts_with(target) && !former.starts_with(target);
        if directives.iter().any(|(target, _)| is_current(target)) {
            continue;
        }
        for (target, rest) in directives.iter().filter(|(target, _)| !current.starts_with(target)) {
            let submodule = target.strip_prefix(former).filter(|below| below.starts_with("::"));
            if let Some(submodule) = submodule.or(former.starts_with(target).then_some("")) {
                translated += &format!(",{current}{submodule}{rest}");
            }
        }
    }
    translated
}

/// Whether to colour log lines: only on a terminal, and only if `NO_COLOR` is unset or empty.
fn use_colours(terminal: bool, no_color: Option<&std::ffi::OsStr>) -> bool {
    terminal && no_color.is_none_or(|value| value.is_empty())
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    /// Whether a filter shows debug events of `web::pages`, formerly `old::portal::pages`, and of `core::jobs`, formerly
    /// `old::jobs`.
    fn enables_debug_events(filter: &str) -> [bool; 2] {
        let moved = [("old::portal", "web"), ("old::jobs", "core::jobs")];
        let filter = EnvFilter::try_new(translate_filter(filter, &moved)).unwrap();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            [
                tracing::enabled!(target: "web::pages", Level::DEBUG),
                tracing::enabled!(target: "core::jobs", Level::DEBUG),
            ]
        })
    }

    #[test]
    fn a_filter_that_names_former_modules_selects_the_moved_ones() {
        for (filter, expected) in [
            ("info", [false, false]),
            ("debug", [true, true]),
            ("old", [true, true]),
            ("info,old=debug", [true, true]),
            ("debug,old=warn", [false, false]),
            ("old::portal=debug", [true, false]),
            ("old::portal::pages=debug", [true, false]),
            ("old::portal::gate=debug", [false, false]),
            ("old::portal=warn,old=debug", [false, true]),
            ("old=debug,core=warn", [true, false]),
            ("older=debug", [false, false]),
        ] {
            assert_eq!(enables_debug_events(filter), expected, "{filter}");
        }
    }

    #[test]
    fn only_a_terminal_gets_colours() {
        assert!(use_colours(true, None) && use_colours(true, Some("".as_ref())));
        assert!(!use_colours(false, None) && !use_colours(true, Some("1".as_ref())));
    }
}
