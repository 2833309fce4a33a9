//! Provides third-party Python libraries as test oracles, in cached virtual environments.
//!
//! This needs `python3`, and the network on first use. Without them a test is skipped with a message, unless
//! `TRIBUTARY_REQUIRE_PYTHON=1` is set.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a Python interpreter that can import `module`, or `None` if there is none. If necessary, installs
/// `requirements` (a file in `tests/python/requirements`) into an environment that is cached in `temporary`.
///
/// # Panics
/// If there is none and `TRIBUTARY_REQUIRE_PYTHON=1` is set.
pub fn interpreter_with(module: &str, requirements: &str, temporary: &Path) -> Option<PathBuf> {
    match find(module, requirements, temporary) {
        Ok(path) => Some(path),
        Err(why) => {
            let required = std::env::var_os("TRIBUTARY_REQUIRE_PYTHON").is_some_and(|is| is == "1");
            assert!(!required, "TRIBUTARY_REQUIRE_PYTHON is set, but {why}");
            println!("skipped: {why}");
            None
        }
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
    let (system, venv_python) = (Path::new("python3"), interpreter(venv_dir));
    let help = pip(system).arg("--help").output().map_err(|error| format!("python3: {error}"))?;
    let uses_system_pip = String::from_utf8_lossy(&help.stdout).contains("--python ");
    let mut venv = Command::new(system);
    venv.args(["-m", "venv"]).args(uses_system_pip.then_some("--without-pip")).arg(venv_dir);
    run_checked(&mut venv, "python3 failed to create a virtual environment")?;
    let mut install = pip(if uses_system_pip { system } else { &venv_python });
    if uses_system_pip {
        install.arg("--python").arg(&venv_python);
    }
    // Skip bytecode compilation: compiling all installed modules takes longer than most tests, which import few of
    // them.
    install.args(["install", "--quiet", "--no-compile"]);
    Ok(install)
}

fn interpreter(venv_dir: &Path) -> PathBuf {
    venv_dir.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python3" })
}

fn find(module: &str, requirements: &str, temporary: &Path) -> Result<PathBuf, String> {
    let system = PathBuf::from("python3");
    if can_import(&system, module) {
        return Ok(system);
    }
    fs::create_dir_all(temporary).map_err(|error| error.to_string())?;
    // Several test programs may run this concurrently.
    let lock = File::create(temporary.join(format!("{requirements}.lock")));
    let lock = lock.map_err(|e| e.to_string())?;
    lock.lock().map_err(|error| error.to_string())?;
    let venv_dir = temporary.join(format!("{requirements}.venv"));
    let venv_python = interpreter(&venv_dir);
    if !can_import(&venv_python, module) {
        let mut install = environment(&venv_dir)?;
        install.arg("-r").arg(folder().join("requirements").join(requirements));
        run_checked(&mut install, "pip failed to install the library")?;
        if !can_import(&venv_python, module) {
            return Err(format!("{requirements} is installed, but {module} cannot be imported"));
        }
    }
    Ok(venv_python)
}

fn can_import(python: &Path, module: &str) -> bool {
    run_checked(Command::new(python).args(["-c", &format!("import {module}")]), "").is_ok()
}

fn run_checked(command: &mut Command, failure_message: &str) -> Result<(), String> {
    match command.output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => {
            Err(format!("{failure_message}: {}", String::from_utf8_lossy(&output.stderr)))
        }
        Err(error) => Err(format!("{failure_message}: {error}")),
    }
}
