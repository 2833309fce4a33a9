//! Installs PyTorch, transformers and PEFT, and a script that starts the transformers trainer from its sources.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::Result;
use tributary_flights::files;
use tributary_launcher::python::{self, Venv};

use crate::support::repo::Repo;

/// The programs of the installed environment.
pub struct Environment {
    /// The interpreter.
    pub python: PathBuf,
    /// The transformers trainer.
    pub trainer: PathBuf,
}

/// Creates the environment unless it is complete.
pub fn install(repo: &Repo) -> Result<Environment> {
    let venv = Venv {
        name: "PyTorch, transformers and PEFT (several gigabytes)",
        requirements: &repo.root().join("tests/python/requirements/torch.txt"),
        // pip's cache would hold another three gigabytes.
        pip_options: &["--no-cache-dir"],
        probe: "import huggingface_hub",
    };
    let folder = repo.root().join("target/hf-venv");
    let python = venv.ensure(&folder, |_, command| python::run_quietly(command))?;
    let trainer = folder.join("transformers-trainer");
    let script = format!(
        "#!/bin/sh\nPYTHONPATH='{}' exec '{}' -m tributary.transformers_trainer \"$@\"\n",
        repo.root().join("python/src").display(),
        python.display()
    );
    files::write(&trainer, script)?;
    std::fs::set_permissions(&trainer, PermissionsExt::from_mode(0o755))?;
    Ok(Environment { python, trainer })
}
