//! Checks that actionlint accepts the workflows, and that the `cargo xtask` commands in them exist.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{root, tool};

const WORKFLOW: &str = ".github/workflows/release.yml";
const WORKFLOWS: [&str; 3] = [WORKFLOW, ".github/workflows/ci.yml", ".github/workflows/weekly.yml"];

#[test]
fn actionlint_accepts_the_workflow_and_rejects_a_broken_copy() {
    let Some(actionlint) = tool::find_installed("actionlint") else { return };
    call(Command::new(&actionlint).args(WORKFLOWS.map(|file| root().join(file)))).ok();
    let folder = tempfile::tempdir().unwrap();
    let broken = folder.path().join("release.yml");
    let text = fs::read_to_string(root().join(WORKFLOW)).unwrap();
    fs::write(&broken, text.replace("needs: [test,", "needs: [tset,")).unwrap();
    let outcome = call(Command::new(&actionlint).arg(&broken));
    assert!(outcome.code == Some(1) && outcome.stdout.contains("tset"), "{}", outcome.stdout);
}

#[test]
fn the_workflows_use_existing_xtask_commands() {
    let read = |file| fs::read_to_string(root().join(file)).unwrap();
    let text = WORKFLOWS.map(read).concat();
    let commands: Vec<&str> =
        text.lines().filter_map(|line| line.trim().strip_prefix("- run: cargo xtask ")).collect();
    for expected in ["package --libc portable", "test --part \"$PART\""] {
        assert!(commands.contains(&expected), "{commands:?}");
    }
    for command in commands {
        // Appending `--help` validates the command without running it, because an unknown command or option is
        // reported first.
        let mut xtask = Command::new(binaries::path(Program::Xtask));
        call(xtask.args(command.split_whitespace()).arg("--help")).ok();
    }
}
