//! The checks that are not tests: formatting, lints, documentation and generated code.

use std::process::Command;

use anyhow::{Result, bail, ensure};
use serde::Deserialize;

use super::compile::{Compiler, Packages};
use super::python;
use super::timings::Timings;
use crate::docs::SiteTools;
use crate::setup::apt;
use crate::support::command::{cargo, describe};
use crate::support::repo::Repo;
use crate::support::{interrupt, ui};

/// A group of checks that a part can name.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Check {
    Lints,
    References,
}

/// One command that must succeed.
pub(super) struct Step {
    pub title: &'static str,
    pub command: Command,
}

impl Check {
    /// Runs the checks, and stops at the first that fails.
    pub(super) fn run(self, compiler: Compiler<'_>, timings: &mut Timings) -> Result<()> {
        let steps = match self {
            Self::Lints => {
                lint_rust(compiler, &Packages::Workspace, timings)?;
                other_lints(compiler.repo)?
            }
            Self::References => references(compiler),
        };
        steps.into_iter().try_for_each(|step| step.run(timings))
    }
}

impl Step {
    pub(super) fn run(mut self, timings: &mut Timings) -> Result<()> {
        ui::heading(self.title);
        let outcome = timings.measure(self.title, || self.command.status());
        interrupt::check()?;
        match outcome {
            Ok(status) if status.success() => Ok(()),
            Ok(_) => bail!("{} failed; to repeat it:\n  {}", self.title, describe(&self.command)),
            Err(error) => bail!("cannot start `{}`: {error}", describe(&self.command)),
        }
    }
}

/// Checks the formatting of the workspace, and the lints of some packages.
pub(super) fn lint_rust(
    compiler: Compiler<'_>,
    packages: &Packages,
    timings: &mut Timings,
) -> Result<()> {
    let repo = compiler.repo;
    ensure!(
        is_installed(repo, "fmt") && is_installed(repo, "clippy"),
        "rustfmt or clippy is missing: run `rustup component add rustfmt clippy`"
    );
    Step { title: "format", command: cargo(repo, ["fmt", "--all", "--check"]) }.run(timings)?;
    timings.measure("all targets, with clippy", || compiler.lint(packages))
}

fn other_lints(repo: &Repo) -> Result<Vec<Step>> {
    let mut steps = python::steps(repo)?;
    let site = SiteTools::install(repo)?;
    steps.push(Step { title: "documentation site", command: site.build_command() });
    steps.push(Step { title: "documentation site tests", command: site.test_command() });
    if let Some(program) = apt::install_dependency_linter(repo.root()) {
        // The advisories change without a commit, so a workflow of their own checks them.
        let mut command = Command::new(program);
        command.args(["--locked", "check", "licenses", "bans", "sources"]).current_dir(repo.root());
        steps.push(Step { title: "licences and bans", command });
    } else {
        ui::heading("licences and bans: skipped (install micromamba or cargo-deny)");
    }
    Ok(steps)
}

fn references(compiler: Compiler<'_>) -> Vec<Step> {
    let repo = compiler.repo;
    // There is no step for doc tests, because an architecture test ensures that comments contain none.
    let mut doc = compiler.command(&["doc", "--no-deps"], &Packages::Workspace);
    doc.env("RUSTDOCFLAGS", "-D warnings");
    // opendp, the oracle for samplers and conversions, has its own workspace.
    let oracle = ["test", "--locked", "--manifest-path", "dp/oracle/Cargo.toml"];
    let oracle = oracle.into_iter().chain(["--target-dir", "target/oracle"]);
    let schema = ["run", "--locked", "--manifest-path", "proto/wire/generate/Cargo.toml"];
    let schema = schema.into_iter().chain(["--", "--check"]);
    vec![
        Step { title: "rustdoc", command: doc },
        Step { title: "samplers against opendp", command: cargo(repo, oracle) },
        Step { title: "generated protobuf code", command: cargo(repo, schema) },
    ]
}

fn is_installed(repo: &Repo, subcommand: &str) -> bool {
    cargo(repo, [subcommand, "--version"]).output().is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_check_says_how_to_repeat_it() {
        let mut command = Command::new("sh");
        command.args(["-c", "exit 1"]);
        let mut timings = Timings::default();
        let error = Step { title: "lints", command }.run(&mut timings).unwrap_err().to_string();
        assert!(timings.to_string().contains("\n  lints "), "{timings}");
        assert!(error.contains("lints failed") && error.contains("sh -c 'exit 1'"), "{error}");
    }
}
