//! Checks the build prerequisites and reports all missing ones at once.

use anyhow::{Result, bail};
use tributary_installer::python::{self, runs};

/// Checks cargo and the C and C++ compilers and, if something must be downloaded, Python with
/// pip. The error lists everything that is missing and what to install.
pub fn check(needs_pip: bool) -> Result<()> {
    let mut problems = Vec::new();
    for (program, what) in [
        ("cargo", "Rust: install the toolchain with rustup, or your distribution's cargo"),
        ("cc", "a C compiler: install gcc or clang (Debian: build-essential; RHEL: gcc)"),
        ("c++", "a C++ compiler: install g++ or clang (Debian: build-essential; RHEL: gcc-c++)"),
    ] {
        if !runs(program, &["--version"]) {
            problems.push(format!("`{program}` does not run; the build needs {what}"));
        }
    }
    if needs_pip {
        problems.extend(python::find_with_pip().err());
    }
    if problems.is_empty() {
        return Ok(());
    }
    bail!("prerequisites are missing:\n  - {}", problems.join("\n  - "))
}
