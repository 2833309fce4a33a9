//! Locates the programs, and rebuilds any that is missing or older than its sources.
//!
//! A test of the real binaries must never pass because it ran a stale binary. Cargo's dep-info file beside a binary
//! names every source file of the workspace that went into it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

/// Environment variable that names a folder of programs to test instead of this build's, such as the programs of a
/// released version. Programs in that folder are never rebuilt.
pub const OVERRIDE: &str = "TRIBUTARY_TEST_BINARIES";

/// A program of the workspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    /// The central service.
    Aggregator,
    /// The agencies' daemon.
    AgencyNode,
    /// The simulator.
    Simulate,
    /// The combined command, which includes the three programs above.
    Tributary,
    /// `cargo xtask`.
    Xtask,
}

impl Program {
    /// Name of the executable.
    pub fn name(self) -> &'static str {
        match self {
            Self::Aggregator => "aggregator",
            Self::AgencyNode => "agency-node",
            Self::Simulate => "simulate",
            Self::Tributary => "tributary",
            Self::Xtask => "xtask",
        }
    }
}

/// Path of a program that is up to date.
///
/// # Panics
/// If it cannot be built.
pub fn path(program: Program) -> PathBuf {
    if let Some(folder) = std::env::var_os(OVERRIDE) {
        return Path::new(&folder).join(program.name());
    }
    static CHECKED: Mutex<BTreeMap<Program, PathBuf>> = Mutex::new(BTreeMap::new());
    // Ignore lock poisoning: the map of checked programs stays valid if another test panics.
    let mut checked = CHECKED.lock().unwrap_or_else(PoisonError::into_inner);
    checked.entry(program).or_insert_with(|| build_if_stale(program)).clone()
}

/// Returns the folder that contains `aggregator`, `agency-node` and `simulate`.
///
/// # Panics
/// If the programs are in different folders.
pub fn folder() -> PathBuf {
    let programs = [Program::Aggregator, Program::AgencyNode, Program::Simulate].map(path);
    let folder = programs[0].parent().expect("programs lie in a folder");
    assert!(programs.iter().all(|program| program.parent() == Some(folder)), "{programs:?}");
    folder.to_owned()
}

/// Returns `target/debug` or `target/release`, which holds benchmark programs directly and tests in `deps`.
///
/// # Panics
/// If the test was not started from a cargo target folder.
pub fn target_folder() -> PathBuf {
    let executable = std::env::current_exe().expect("the path of this test");
    executable
        .ancestors()
        .skip(1)
        .find(|folder| !folder.ends_with("deps"))
        .expect("this test runs from a cargo target folder")
        .to_owned()
}

fn build_if_stale(program: Program) -> PathBuf {
    let folder = target_folder();
    let path = folder.join(program.name());
    let dep_info = folder.join(format!("{}.d", program.name()));
    if !is_current(&path, &dep_info) {
        build(program, &folder);
    }
    assert!(path.is_file(), "cargo built no {}", path.display());
    path
}

fn build(program: Program, folder: &Path) {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.current_dir(crate::root()).args(["build", "--quiet", "--bin", program.name()]);
    command.arg("--target-dir").arg(folder.parent().expect("a target folder"));
    if folder.ends_with("release") {
        command.arg("--release");
    }
    let output = command.output().expect("cargo starts");
    assert!(
        output.status.success(),
        "building {} failed; to repeat it: cargo build --bin {}\n{}",
        program.name(),
        program.name(),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Whether a binary exists and is at least as new as every source in its dep-info file.
fn is_current(binary: &Path, dep_info: &Path) -> bool {
    let (Some(built_at), Ok(text)) = (modified(binary), std::fs::read_to_string(dep_info)) else {
        return false;
    };
    sources(&text).iter().all(|source| modified(source).is_some_and(|m| m <= built_at))
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|m| m.modified()).ok()
}

/// The sources in a dep-info file, `target: source source`, with `\ ` for a space in a name.
fn sources(dep_info: &str) -> Vec<PathBuf> {
    let Some((_, list)) = dep_info.lines().next().and_then(|line| line.split_once(": ")) else {
        return Vec::new();
    };
    let escaped = list.replace("\\ ", "\0");
    escaped.split_whitespace().map(|name| name.replace('\0', " ").into()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::time::Duration;

    #[test]
    fn dep_info_is_read() {
        let text = "/t/debug/x: /a/b.rs /with\\ space/c.rs\n\n/a/b.rs:\n";
        assert_eq!(sources(text), [Path::new("/a/b.rs"), Path::new("/with space/c.rs")]);
    }

    #[test]
    fn changed_or_missing_source_makes_a_binary_stale() {
        let dir = tempfile::tempdir().unwrap();
        let (source, binary) = (dir.path().join("a.rs"), dir.path().join("a"));
        let dep_info = dir.path().join("a.d");
        fs::write(&source, "").unwrap();
        assert!(!is_current(&binary, &dep_info), "a missing binary is stale");
        fs::write(&binary, "").unwrap();
        fs::write(&dep_info, format!("{}: {}", binary.display(), source.display())).unwrap();
        assert!(is_current(&binary, &dep_info));
        let later = SystemTime::now() + Duration::from_secs(5);
        fs::File::open(&source).unwrap().set_modified(later).unwrap();
        assert!(!is_current(&binary, &dep_info), "a changed source makes the binary stale");
        fs::remove_file(&source).unwrap();
        assert!(!is_current(&binary, &dep_info), "a removed source makes the binary stale");
    }
}
