//! Builds the previous release from the repository's history, as a real peer for tests. Only its program `tributary`, which
//! contains the node, the aggregator and the client, is kept, in the user's cache.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use tributary_installer::files;

use crate::support::command::{capture, cargo, run_in_terminal};
use crate::support::repo::Repo;

/// The environment variable that names the folder of the released program.
const VARIABLE: &str = "TRIBUTARY_RELEASED_BINARIES";

/// The last commit of release 0.9.0.
const COMMIT: &str = "b26e7af2902802e25c4ce9e85651abd4ff9a8f2f";

/// Returns the variable for the tests. Unless the user has set it, the program is built if the cache lacks it.
pub(super) fn install(repo: &Repo) -> Result<(&'static str, String)> {
    let folder = match std::env::var_os(VARIABLE) {
        Some(folder) => folder.into(),
        None => build_once(repo, COMMIT)?,
    };
    Ok((VARIABLE, folder.display().to_string()))
}

fn build_once(repo: &Repo, commit: &str) -> Result<PathBuf> {
    let _lock = repo.cache().lock()?;
    let folder = repo.cache().path().join(format!("release-{commit:.12}"));
    let (program, source) = (folder.join("tributary"), folder.join("source"));
    if !program.is_file() {
        files::make_folder(&source)?;
        let archive = source.join("source.tar");
        capture(
            Command::new("git")
                .args(["archive", commit, "-o"])
                .arg(&archive)
                .current_dir(repo.root()),
        )
        .with_context(|| {
            format!("cannot read commit {commit}: run `git fetch --unshallow`, or set {VARIABLE}")
        })?;
        capture(Command::new("tar").arg("-xf").arg(&archive).current_dir(&source))?;
        let mut build = cargo(repo, ["build", "--locked", "-p", "tributary", "--bin", "tributary"]);
        build.args(["--target-dir", "target"]).current_dir(&source);
        run_in_terminal(build.env("TRIBUTARY_COMMIT", commit).env("CARGO_INCREMENTAL", "0"))?;
        files::rename(&source.join("target/debug/tributary"), &program)?;
    }
    files::remove_folder(&source)?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_built_once_outside_the_clone() {
        let [clone, cache] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let repo = Repo::at(clone.path(), cache.path());
        let write = |name: &str, text: &str| std::fs::write(clone.path().join(name), text).unwrap();
        let package = "name = 'tributary'\nversion = '0.1.0'\n";
        write(
            "Cargo.toml",
            &format!(
                "[workspace]\n[package]\n{package}edition = '2024'\n[[bin]]\nname = 'tributary'\npath = 'main.rs'\n"
            ),
        );
        write("Cargo.lock", &format!("version = 4\n[[package]]\n{package}"));
        write("main.rs", "fn main() { print!(\"released\") }");
        let script = "git init -q && git add . && git write-tree";
        let tree =
            capture(Command::new("sh").args(["-c", script]).current_dir(clone.path())).unwrap();
        write("main.rs", "a later change");
        assert!(build_once(&repo, COMMIT).unwrap_err().to_string().contains("--unshallow"));

        let folder = build_once(&repo, tree.trim()).unwrap();
        assert_eq!(capture(&mut Command::new(folder.join("tributary"))).unwrap(), "released");
        assert!(folder.starts_with(cache.path()) && !folder.join("source").exists());
        clone.close().unwrap();
        assert_eq!(build_once(&repo, tree.trim()).unwrap(), folder);
    }
}
