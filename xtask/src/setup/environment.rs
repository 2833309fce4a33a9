//! `cargo xtask env`: a virtual environment that refers to the clone's Python package and to its built programs.
//!
//! Its purpose is to avoid the second compilation of `pip install .`, so it adds at most the trainer to the demo's build.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tributary_installer::files;
use tributary_launcher::python::{self, Venv};

use super::Plan;
use crate::support::command::{capture, cargo, run_in_terminal};
use crate::support::repo::Repo;
use crate::support::ui;

/// The commands of the environment. The Python package finds `simulate` beside its interpreter.
const PROGRAMS: [&str; 4] = ["tributary", "simulate", "aggregator", "agency-node"];

/// The extras of `pyproject.toml` that `--torch` installs.
const TORCH_EXTRAS: [&str; 2] = ["torch", "sklearn"];

/// Creates the environment, or repairs its links to the programs beside this executable.
pub fn run(repo: &Repo, has_torch: bool) -> Result<()> {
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
    if has_torch {
        add_torch(repo, &python)?;
    }
    println!("To use the environment in a shell, run: source {}/bin/activate", folder.display());
    Ok(())
}

/// Builds the libtorch trainer beside the other programs, and installs PyTorch and scikit-learn.
fn add_torch(repo: &Repo, python: &Path) -> Result<()> {
    super::run(repo, &Plan { libtorch: true, data: false })?;
    ui::heading("The trainer");
    // Together with the demo's packages, the trainer gets the features with which their libraries were compiled.
    let packages = ["tributary", "tributary-node", "tributary-server", "tributary-torch"];
    let mut build = cargo(repo, ["build", "--locked", "--bins"]);
    run_in_terminal(build.args(packages.iter().flat_map(|name| ["-p", name])))?;
    ui::heading("PyTorch and scikit-learn (several gigabytes)");
    let mut pip = Command::new(python);
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-input"]);
    run_in_terminal(pip.args(read_extras(repo.root(), &TORCH_EXTRAS)?))
}

/// Returns the requirements of some of the Python package's extras.
fn read_extras(root: &Path, names: &[&str]) -> Result<Vec<String>> {
    let project: toml::Table = files::read_text(&root.join("pyproject.toml"))?.parse()?;
    let mut requirements = Vec::new();
    for name in names {
        let extra =
            project.get("project").and_then(|keys| keys.get("optional-dependencies")?.get(name));
        let extra = extra.with_context(|| format!("pyproject.toml has no extra {name}"))?;
        requirements.extend(extra.clone().try_into::<Vec<String>>()?);
    }
    Ok(requirements)
}
