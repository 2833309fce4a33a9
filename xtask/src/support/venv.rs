//! Creates and reuses Python virtual environments with pinned packages.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use tributary_flights::files;

use super::command::capture;

/// File that lists the installed requirements. It is written once the installation is complete.
pub const STAMP: &str = "installed-requirements.txt";

/// The specification of a virtual environment.
pub struct Venv<'a> {
    /// Name shown in messages.
    pub name: &'a str,
    /// Files of requirements.
    pub requirements: &'a [PathBuf],
    /// An additional package that is installed without its dependencies.
    pub no_deps_package: Option<&'a str>,
    /// Python code that succeeds if the packages are installed.
    pub probe: &'a str,
}

impl Venv<'_> {
    /// Creates the environment in `folder` unless it is already complete, and returns its interpreter. `run` receives
    /// the name and the command of each installation step, and executes the command.
    pub fn ensure(
        &self,
        folder: &Path,
        run: impl Fn(&str, &mut Command) -> Result<()>,
    ) -> Result<PathBuf> {
        let wanted = self.requirements.iter().map(|file| files::read_text(file));
        let wanted = wanted.collect::<Result<String>>()? + self.no_deps_package.unwrap_or_default();
        let (python, stamp) = (folder.join("bin/python"), folder.join(STAMP));
        if files::read_text(&stamp).is_ok_and(|installed| installed == wanted)
            && capture(Command::new(&python).args(["-c", self.probe])).is_ok()
        {
            return Ok(python);
        }
        let name = self.name;
        println!("  installing {name} into {} (several minutes, first run only)", folder.display());
        let install = || {
            let pip = || {
                let mut pip = Command::new(&python);
                // A trainer starts with an empty environment, so it finds bytecode only beside the modules.
                pip.env_remove("PYTHONPYCACHEPREFIX");
                pip.args(["-m", "pip", "install", "--disable-pip-version-check", "--no-input"]);
                pip
            };
            run("create", Command::new("python3").args(["-m", "venv", "--clear"]).arg(folder))?;
            let requirement_arguments =
                self.requirements.iter().flat_map(|file| [Path::new("-r"), file.as_path()]);
            run("pip", pip().args(requirement_arguments))?;
            let install_without_deps =
                |package| run("pip-no-deps", pip().args(["--no-deps", package]));
            self.no_deps_package.map_or(Ok(()), install_without_deps)
        };
        install().context(format!(
            "cannot install {name}; it needs Python 3.11 or newer with `venv` (Debian: python3-venv) and a package index \
             that pip can reach"
        ))?;
        files::write(&stamp, wanted)?;
        Ok(python)
    }
}
