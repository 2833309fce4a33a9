//! The text of `--version`: the release number and the commit.
//!
//! Each program passes the Git commit of its build to this module at startup, so that a new commit recompiles no
//! library.

use std::sync::OnceLock;

const NUMBER: &str = env!("CARGO_PKG_VERSION");

static TEXT: OnceLock<String> = OnceLock::new();

/// Registers the commit that the program was built from. Call it first in `main`; only the first call has an effect.
pub fn set_commit(commit: &str) {
    let _ = TEXT.set(format!("{NUMBER} (commit {commit})"));
}

/// Returns the release number, followed by the commit if one is registered.
pub fn text() -> &'static str {
    TEXT.get().map_or(NUMBER, String::as_str)
}
