//! Builds the three programs of a federation and locates their folder.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::Profile;
use crate::support::command::{self, cargo, executable};
use crate::support::repo::Repo;
use crate::support::ui;

/// The aggregator, the node daemon, and the researchers' tool, which evaluates a finished run.
const PROGRAMS: [&str; 3] = ["aggregator", "agency-node", "simulate"];

/// Returns the programs' folder. If `folder` is `None`, builds the programs first and shows cargo's progress.
pub fn find_or_build(repo: &Repo, folder: Option<&Path>, profile: Profile) -> Result<PathBuf> {
    if let Some(folder) = folder {
        return in_folder(folder);
    }
    ui::heading("Build");
    println!("  cargo is compiling the programs that are missing or out of date");
    let messages = command::build(&mut build_command(repo, profile))?;
    let program = executable(&messages, "simulate")?;
    in_folder(program.parent().context("cannot find the programs' folder")?)
}

/// Checks that `folder` contains all three programs, and returns it.
fn in_folder(folder: &Path) -> Result<PathBuf> {
    for program in PROGRAMS.map(|name| folder.join(name)) {
        ensure!(program.is_file(), "executable not found: {}", program.display());
    }
    Ok(folder.to_owned())
}

/// Building the three packages together enables the same features as plain `cargo build` and the tests, so that
/// compiled artefacts are shared.
fn build_command(repo: &Repo, profile: Profile) -> std::process::Command {
    let mut args = vec!["build", "--locked", "--bins"];
    args.extend(["-p", "tributary-server", "-p", "tributary-node", "-p", "tributary"]);
    args.extend(["--profile", profile.name()]);
    args.push("--message-format=json-render-diagnostics");
    cargo(repo, args)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::command::describe;

    #[test]
    fn folder_must_contain_every_program() {
        let dir = tempfile::tempdir().unwrap();
        for name in PROGRAMS {
            let error = in_folder(dir.path()).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        assert_eq!(in_folder(dir.path()).unwrap(), dir.path());
    }

    #[test]
    fn nothing_that_links_libtorch_is_built() {
        let repo = Repo::at("/r".as_ref(), "/c".as_ref());
        let line = |profile| describe(&build_command(&repo, profile));
        assert!(line(Profile::Dev).contains("--profile dev"));
        assert!(!line(Profile::Dev).contains("torch"));
    }
}
