//! `cargo xtask env`: a virtual environment that refers to the clone's Python package and to its built programs.
//!
//! It must never start cargo, because its purpose is to avoid the second compilation of `pip install .`.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tributary_installer::files;
use tributary_launcher::python::{self, Venv};

use crate::support::command::capture;
use crate::support::repo::Repo;

/// The commands of the environment. The Python package finds `simulate` beside its interpreter.
const PROGRAMS: [&str; 4] = ["tributary", "simulate", "aggregator", "agency-node"];

/// Creates the environment, or repairs its links to the programs beside this executable.
pub fn run(repo: &Repo) -> Result<()> {
    let xtask = std::env::current_exe().context("cannot determine this program's path")?;
    let is_built = PROGRAMS.iter().all(|name| xtask.with_file_name(name).is_file());
    ensure!(
        is_built,
        "the programs are not built yet: run `cargo xtask demo` or `cargo build` first"
    );
    let venv = Venv {
        name: "the Python package's dependencies",
        requirements: &repo.root().join("python/build/requirements.txt"),
        pip_options: &[],
        probe: "import numpy",
    };
    let folder = repo.root().join("target/env");
    let python = venv.ensure(&folder, |_, command| python::run_quietly(command))?;
    let script = "import sysconfig; print(sysconfig.get_path('purelib'))";
    let packages = capture(Command::new(&python).args(["-c", script]))?;
    let sources = format!("{}\n", repo.root().join("python/src").display());
    files::write(&Path::new(packages.trim_end()).join("tributary.pth"), sources)?;
    for name in PROGRAMS {
        let link = python.with_file_name(name);
        let failure = || files::failure_context("link", &link);
        if link.symlink_metadata().is_ok() {
            std::fs::remove_file(&link).with_context(failure)?;
        }
        symlink(xtask.with_file_name(name), &link).with_context(failure)?;
    }
    println!("To use the environment in a shell, run: source {}/bin/activate", folder.display());
    Ok(())
}
