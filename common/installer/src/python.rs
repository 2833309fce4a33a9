//! Finds a Python interpreter with pip, or explains what to install.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Oldest Python version whose pip is known to work.
const MIN_VERSION: (u32, u32) = (3, 8);

const INSTALL_ADVICE: &str =
    "install Python 3.8 or newer with pip (Debian: python3 python3-pip; RHEL: python3 python3-pip)";

/// Returns the Python interpreter that is installed beside this program if it is usable, and otherwise `python3`.
///
/// # Errors
/// If Python is missing, is too old or lacks pip. The message states what to install.
pub fn find_with_pip() -> Result<PathBuf, String> {
    let bundled_python =
        std::env::current_exe().ok().map(|program| program.with_file_name("python3"));
    if let Some(bundled_python) = bundled_python.filter(|bundled_python| {
        bundled_python.is_file() && interpreter_problem(bundled_python).is_none()
    }) {
        return Ok(bundled_python);
    }
    let system = PathBuf::from("python3");
    interpreter_problem(&system).map_or(Ok(system), Err)
}

fn interpreter_problem(python: &Path) -> Option<String> {
    let script = "import sys; print('%d.%d' % sys.version_info[:2])";
    let output = Command::new(python).args(["-c", script]).output().ok();
    let output = output.filter(|output| output.status.success());
    let version = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    if let Some(problem) = version_problem(version.as_deref()) {
        return Some(problem);
    }
    let pip = Command::new(python).args(["-m", "pip", "--version"]).output();
    if pip.is_ok_and(|output| output.status.success()) {
        return None;
    }
    Some(format!(
        "`python3 -m pip` does not run; {INSTALL_ADVICE}, or run `python3 -m ensurepip --user`"
    ))
}

/// Returns the problem with a Python version such as `3.11`, if any.
fn version_problem(version: Option<&str>) -> Option<String> {
    let Some(version) = version else {
        return Some(format!("`python3` does not run; {INSTALL_ADVICE}"));
    };
    match parse_version(version) {
        Some(found) if found >= MIN_VERSION => None,
        _ => Some(format!("`python3` is version {}; {INSTALL_ADVICE}", version.trim())),
    }
}

fn parse_version(text: &str) -> Option<(u32, u32)> {
    let (major, minor) = text.trim().split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Whether a program can be started and exits with 0.
pub fn runs(program: &str, args: &[&str]) -> bool {
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_number() {
        assert_eq!(parse_version("3.11\n"), Some((3, 11)));
        assert_eq!(parse_version("three"), None);
        assert!(version_problem(Some("3.7\n")).is_some_and(|p| p.contains("3.8 or newer")));
        assert!(version_problem(Some("2.7")).is_some());
        assert!(version_problem(None).is_some_and(|p| p.contains("does not run")));
    }

    #[test]
    fn a_missing_program_is_noticed() {
        assert!(runs("sh", &["-c", "exit 0"]));
        assert!(!runs("sh", &["-c", "exit 1"]));
        assert!(!runs("no-such-program-here", &[]));
    }
}
