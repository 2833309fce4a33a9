//! Provides third-party Python libraries as test oracles, in one locked virtual environment.
//!
//! This needs `python3`, and the network on first use. Without them a test is skipped with a message, unless
//! `TRIBUTARY_REQUIRE_PYTHON=1` is set.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tributary_launcher::python::{interpreter_or_skip, run_quietly};

use crate::binaries::{self, Program};
use crate::call::call_within;

/// Time limit for one file of the Python package's tests.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Returns an interpreter with the packages of `tests/python/requirements/dev.txt`, or `None` if the test is skipped.
///
/// # Panics
/// If they cannot be installed and `TRIBUTARY_REQUIRE_PYTHON=1` is set.
pub fn interpreter() -> Option<PathBuf> {
    interpreter_or_skip(&crate::root()).unwrap()
}

/// Runs files of `python/tests`, or single tests named `module.Class.test`, on the package's sources and this build's
/// programs.
///
/// # Panics
/// If a test fails.
pub fn run_package_tests(python: &Path, scripts: &[&str]) {
    let package = crate::root().join("python");
    for script in scripts {
        let mut command = Command::new(python);
        command.args(["-m", "unittest", script]).current_dir(package.join("tests"));
        command.env("PYTHONPATH", package.join("src"));
        command.env("TRIBUTARY_SIMULATE", binaries::path(Program::Simulate));
        let outcome = call_within(&mut command, SCRIPT_TIMEOUT);
        // unittest ends with a line such as `OK (skipped=2)`.
        if let Some((_, count)) = outcome.stderr.rsplit_once("OK (skipped=") {
            let count = count.trim().trim_end_matches(')');
            println!("skipped in part: {count} of the tests in {script}");
        }
        assert!(!outcome.stderr.contains("Ran 0 tests"), "{script} has no tests");
        outcome.ok();
    }
}

/// Returns the folder of the Python test scripts.
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("python")
}

/// Creates a virtual environment and returns its `pip install` command, to which the caller adds the packages.
///
/// # Errors
/// If `python3` fails.
pub fn environment(venv_dir: &Path) -> Result<Command, String> {
    let pip = |python: &Path| {
        let mut pip = Command::new(python);
        pip.args(["-m", "pip", "--disable-pip-version-check"]);
        pip
    };
    // Unpacking a separate pip takes seconds. Since version 22.3, the system's pip can install into another
    // environment.
    let (system, venv_python) = (Path::new("python3"), venv_dir.join("bin/python3"));
    let help = pip(system).arg("--help").output().map_err(|error| format!("python3: {error}"))?;
    let uses_system_pip = String::from_utf8_lossy(&help.stdout).contains("--python ");
    let mut venv = Command::new(system);
    venv.args(["-m", "venv"]).args(uses_system_pip.then_some("--without-pip")).arg(venv_dir);
    run_quietly(&mut venv).map_err(|error| format!("{error:#}"))?;
    let mut install = pip(if uses_system_pip { system } else { &venv_python });
    if uses_system_pip {
        install.arg("--python").arg(&venv_python);
    }
    // Skip bytecode compilation: compiling all installed modules takes longer than most tests, which import few of
    // them.
    install.args(["install", "--quiet", "--no-compile"]);
    Ok(install)
}
