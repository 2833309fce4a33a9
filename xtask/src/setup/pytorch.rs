//! Installs PyTorch, transformers and PEFT, and a script that starts the transformers trainer from its sources.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::Result;
use tributary_installer::files;
use tributary_launcher::python::{self, Venv};

use crate::support::repo::Repo;

/// The programs of the installed environment.
pub struct Environment {
    /// The interpreter.
    pub python: PathBuf,
    /// The transformers trainer.
    pub trainer: PathBuf,
}

/// Creates the environments with the oldest and the newest tested libraries unless they are complete, and returns their
/// interpreters.
pub fn install_range(repo: &Repo) -> Result<Vec<PathBuf>> {
    let install = |end| ensure(repo, &format!("torch-{end}"), &format!("{end}-venv"));
    ["oldest", "newest"].into_iter().map(install).collect()
}

/// Creates the environment unless it is complete.
pub fn install(repo: &Repo) -> Result<Environment> {
    let python = ensure(repo, "torch", "hf-venv")?;
    let trainer = repo.root().join("target/hf-venv/transformers-trainer");
    let script = format!(
        "#!/bin/sh\nPYTHONPATH='{}' exec '{}' -m tributary.transformers_trainer \"$@\"\n",
        repo.root().join("python/src").display(),
        python.display()
    );
    files::write(&trainer, script)?;
    std::fs::set_permissions(&trainer, PermissionsExt::from_mode(0o755))?;
    Ok(Environment { python, trainer })
}

/// Installs a file of `tests/python/requirements` into a folder of `target`, and returns the interpreter.
fn ensure(repo: &Repo, requirements: &str, folder: &str) -> Result<PathBuf> {
    let venv = Venv {
        name: "PyTorch, transformers and PEFT (several gigabytes)",
        requirements: &repo.root().join(format!("tests/python/requirements/{requirements}.txt")),
        // pip's cache would hold another three gigabytes.
        pip_options: &["--no-cache-dir"],
        probe: "import huggingface_hub",
    };
    venv.ensure(&repo.root().join("target").join(folder), |_, command| python::run_quietly(command))
}
