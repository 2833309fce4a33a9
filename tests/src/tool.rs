//! Locates optional third-party programs. If one is missing, the tests that need it are skipped with a message.

use std::env;
use std::path::PathBuf;

/// Finds a program on the `PATH` or, in a full test run, among those that `cargo xtask test --all` has installed.
pub fn find(name: &str) -> Option<PathBuf> {
    search(name, crate::tries_all_cases())
}

/// Finds a program on the `PATH`, or among those that `.ci/run` installs.
pub fn find_installed(name: &str) -> Option<PathBuf> {
    search(name, true)
}

fn search(name: &str, includes_xtask_tools: bool) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let installed_tools = includes_xtask_tools.then(|| crate::root().join("target/tools/bin"));
    let mut places = env::split_paths(&path).chain(installed_tools).map(|folder| folder.join(name));
    let found = places.find(|program| program.is_file());
    if found.is_none() {
        println!(
            "skipped: {name} is not on the PATH; `cargo xtask test --all` installs it if possible"
        );
    }
    found
}
