//! Builds the Python wheel with pip and the build backend in `python/build`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use tributary_installer::{files, python};

use super::portable::{GLIBC, Toolchain};
use crate::demo::Profile;
use crate::support::command::run_in_terminal;
use crate::support::repo::Repo;

/// Makes the wheel in `out`.
pub fn make(
    repo: &Repo,
    profile: Profile,
    toolchain: Option<&Toolchain>,
    out: &Path,
) -> Result<PathBuf> {
    let python = python::find_with_pip()
        .map_err(|problem| anyhow::anyhow!("the wheel needs pip, but {problem}"))?;
    // Build into an empty folder, so that the only file in it is the wheel.
    let work = out.join("wheel.partial");
    files::remove_folder(&work)?;
    let mut pip = Command::new(&python);
    pip.args(["-m", "pip", "wheel", "--no-deps", "--no-input", "--disable-pip-version-check"]);
    pip.arg("--wheel-dir").arg(&work).arg(repo.root()).current_dir(repo.root());
    pip.env("TRIBUTARY_PROFILE", profile.name()).env_remove("LIBTORCH");
    if !repo.libtorch_link().join("lib").is_dir() {
        pip.env("TRIBUTARY_NO_TRAINER", "1");
    }
    // Development wheels skip compression. Other wheels are tagged with the oldest libc version that they support, as
    // PyPI requires; maturin checks the tag against the program's symbols.
    let arguments = match (toolchain, profile) {
        (Some(_), _) => format!("--compatibility manylinux_{}", GLIBC.replace('.', "_")),
        (None, Profile::Dev) => "--compression-method stored".to_owned(),
        (None, Profile::Release | Profile::Dist) => "--compatibility pypi".to_owned(),
    };
    pip.env("MATURIN_PEP517_ARGS", arguments);
    if let Some(toolchain) = toolchain {
        toolchain.configure(&mut pip);
    }
    let advice = "pip could not build the wheel; it needs a package index that has maturin (set PIP_INDEX_URL to use \
        another index)";
    run_in_terminal(&mut pip).context(advice)?;
    let is_wheel = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "whl");
    let built_wheel = files::list_recursively(&work)?.into_iter().find(is_wheel);
    let built_wheel = built_wheel
        .with_context(|| format!("pip succeeded but left no wheel in {}", work.display()))?;
    let destination = out.join(built_wheel.file_name().unwrap_or_default());
    files::rename(&built_wheel, &destination)?;
    files::remove_folder(&work)?;
    Ok(destination)
}
