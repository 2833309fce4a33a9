//! Creates and reuses Python virtual environments with pinned packages, for tests, linters and benchmarks.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::command::{describe, tail};

/// File that lists the installed requirements. It is written once the installation is complete.
pub const STAMP: &str = "installed-requirements.txt";

/// The specification of a virtual environment.
pub struct Venv<'a> {
    /// Name shown in messages.
    pub name: &'a str,
    /// The file of requirements.
    pub requirements: &'a Path,
    /// Further options of `pip install`.
    pub pip_options: &'a [&'a str],
    /// Python code that succeeds if the environment works.
    pub probe: &'a str,
}

impl Venv<'_> {
    /// Creates the environment in `folder` unless it is already complete, and returns its interpreter. `run` receives
    /// the name and the command of each installation step, and executes the command.
    ///
    /// # Errors
    /// If Python is missing or too old, or pip cannot install a package.
    pub fn ensure(
        &self,
        folder: &Path,
        run: impl Fn(&str, &mut Command) -> Result<()>,
    ) -> Result<PathBuf> {
        let wanted = fs::read_to_string(self.requirements)
            .with_context(|| format!("cannot read {}", self.requirements.display()))?;
        fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        // Several test programs may get here at the same time.
        let lock = File::create(folder.with_extension("lock"))?;
        lock.lock()?;
        let (python, stamp) = (folder.join("bin/python"), folder.join(STAMP));
        if fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted)
            && run_quietly(Command::new(&python).args(["-c", self.probe])).is_ok()
        {
            return Ok(python);
        }
        let name = self.name;
        println!(
            "  installing {name} into {} (first run only; this can take minutes)",
            folder.display()
        );
        let install = || {
            run("create", Command::new("python3").args(["-m", "venv", "--clear"]).arg(folder))?;
            let mut pip = Command::new(&python);
            // A trainer starts with an empty environment, so it finds bytecode only beside the modules.
            pip.env_remove("PYTHONPYCACHEPREFIX");
            pip.args(["-m", "pip", "install", "--disable-pip-version-check", "--no-input"]);
            run("pip", pip.args(self.pip_options).arg("-r").arg(self.requirements))
        };
        install().context(format!(
            "cannot install {name}; it needs Python 3.11 or newer with `venv` (Debian: python3-venv) and a package index \
             that pip can reach"
        ))?;
        fs::write(&stamp, wanted)?;
        Ok(python)
    }
}

/// Returns the interpreter that the tests, the linters and the documentation site of the repository in `root` share.
///
/// # Errors
/// As [`Venv::ensure`].
pub fn interpreter(root: &Path) -> Result<PathBuf> {
    let venv = Venv {
        name: "the Python packages for development",
        requirements: &root.join("tests/python/requirements/dev.txt"),
        // The file lists every dependency, and few of the installed modules are ever imported.
        pip_options: &["--no-deps", "--no-compile"],
        probe: "import pip",
    };
    venv.ensure(&root.join("target/venv"), |_, command| run_quietly(command))
}

/// Like [`interpreter`], but prints "skipped" and returns `None` if the environment cannot be installed.
///
/// # Errors
/// If the environment cannot be installed while `TRIBUTARY_REQUIRE_PYTHON=1` is set.
pub fn interpreter_or_skip(root: &Path) -> Result<Option<PathBuf>> {
    let is_required = std::env::var_os("TRIBUTARY_REQUIRE_PYTHON").is_some_and(|is| is == "1");
    match interpreter(root) {
        Err(error) if !is_required => {
            println!("skipped: {error:#}");
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// Runs a command, and shows its output only if it fails.
///
/// # Errors
/// If it cannot start or fails.
pub fn run_quietly(command: &mut Command) -> Result<()> {
    let line = describe(command);
    let output = command.output().with_context(|| format!("cannot start `{line}`"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{line}` failed ({})\n{}", output.status, tail(&stderr, 12));
    Ok(())
}
