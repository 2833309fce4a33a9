//! Builds the programs and the test programs, and reports the lints that their compilation has found.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;
use tributary_installer::files;

use super::programs::{self, Program};
use crate::support::command::{build, capture, cargo, describe};
use crate::support::repo::Repo;
use crate::support::ui;

/// The only package that links libtorch.
pub(super) const TORCH_PACKAGE: &str = "tributary-torch";

/// The packages whose programs tests start.
const PROGRAM_PACKAGES: [&str; 4] =
    ["tributary", "tributary-node", "tributary-server", TORCH_PACKAGE];

/// The packages that a cargo command covers.
#[derive(Debug)]
pub(super) enum Packages {
    Workspace,
    Named(BTreeSet<String>),
}

/// Runs cargo, with or without the package that links libtorch.
#[derive(Clone, Copy)]
pub(super) struct Compiler<'a> {
    pub repo: &'a Repo,
    pub has_torch: bool,
}

impl Compiler<'_> {
    /// Builds the programs that tests start.
    pub(super) fn build_programs(self) -> Result<()> {
        self.build("--bins", &Packages::Named(PROGRAM_PACKAGES.map(str::to_owned).into())).map(drop)
    }

    /// Builds the test programs of some packages.
    pub(super) fn build_tests(self, packages: &Packages) -> Result<Vec<Program>> {
        programs::parse_cargo_messages(&self.build("--tests", packages)?)
    }

    /// Builds all targets, and fails if any has a warning. `.cargo/lint-while-building` runs clippy as the compiler, and
    /// cargo repeats the stored warnings of a target that is up to date.
    pub(super) fn lint(self, packages: &Packages) -> Result<()> {
        for program in programs::parse_cargo_messages(&self.build("--all-targets", packages)?)? {
            // Clippy lists its variable among the inputs of everything that it compiles.
            ensure!(
                files::read_text(&program.path.with_extension("d"))?
                    .contains("env-dep:CLIPPY_ARGS"),
                "the tests of {} were compiled without clippy: run `rustup component add clippy` and \
                 `cargo clean --workspace`, and do not set RUSTC_WORKSPACE_WRAPPER",
                program.package
            );
        }
        let mut replay =
            self.command(&["build", "--all-targets", "--message-format=json"], packages);
        ensure!(!has_warning(&capture(&mut replay)?), "lints failed; the warnings are above");
        Ok(())
    }

    /// Returns a cargo command over some packages.
    pub(super) fn command(self, arguments: &[&str], packages: &Packages) -> Command {
        let mut command = cargo(self.repo, arguments);
        command.arg("--locked");
        match packages {
            Packages::Workspace => {
                command.arg("--workspace");
                if !self.has_torch {
                    command.args(["--exclude", TORCH_PACKAGE]);
                }
            }
            Packages::Named(names) => {
                let names = names.iter().filter(|name| self.has_torch || *name != TORCH_PACKAGE);
                command.args(names.flat_map(|name| ["-p", name]));
            }
        }
        command
    }

    fn build(self, targets: &str, packages: &Packages) -> Result<String> {
        let mut command = self.command(&["build", targets], packages);
        ui::heading(&describe(&command));
        build(command.arg("--message-format=json-render-diagnostics"))
    }
}

fn has_warning(messages: &str) -> bool {
    let mut messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    messages.any(|message| message["message"]["level"] == "warning")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn no_torch_excludes_the_torch_crate_from_every_build() {
        let repo = &Repo::at("/r".as_ref(), "/c".as_ref());
        let line = |has_torch, packages| {
            describe(&Compiler { repo, has_torch }.command(&["build"], packages))
        };
        let named = Packages::Named(["a", TORCH_PACKAGE].map(str::to_owned).into());
        assert_eq!(line(true, &named), "cargo build --locked -p a -p tributary-torch");
        assert_eq!(line(false, &named), "cargo build --locked -p a");
        assert!(line(false, &Packages::Workspace).ends_with("--exclude tributary-torch"));
    }

    #[test]
    fn a_lint_in_any_target_fails_also_when_the_build_is_up_to_date() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let wrapper = concat!(env!("CARGO_MANIFEST_DIR"), "/../.cargo/lint-while-building");
        write(".cargo/config.toml", &format!("build.rustc-workspace-wrapper = {wrapper:?}"));
        write("Cargo.toml", "workspace = { members = ['a'], resolver = '3' }");
        write("Cargo.lock", "version = 4\n[[package]]\nname = 'a'\nversion = '0.0.0'\n");
        let manifest =
            "package = { name = 'a', edition = '2024' }\nlints.clippy.unwrap_used = 'warn'";
        write("a/Cargo.toml", &format!("{manifest}\nlib.test = false"));
        let files = ["a/src/lib.rs", "a/tests/all.rs", "a/examples/one.rs", "a/build.rs"];
        let clean = "pub fn main() {}";
        files.iter().for_each(|file| write(file, clean));
        let repo = &Repo::at(folder.path(), folder.path());
        let lint = || Compiler { repo, has_torch: true }.lint(&Packages::Workspace);
        for file in files {
            lint().unwrap();
            write(file, "pub fn main() { std::env::args().next().unwrap(); }");
            for _ in 0..2 {
                assert!(lint().unwrap_err().to_string().contains("lints failed"), "{file}");
            }
            write(file, clean);
        }
        write(".cargo/config.toml", "");
        assert!(lint().unwrap_err().to_string().contains("compiled without clippy"));
    }
}
