//! Validates a sweep's Kubernetes manifest against the Kubernetes schema from the Python package kubernetes-validate.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{python, root};

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn the_schema_of_kubernetes_accepts_a_sweep() {
    let Some(python) = python::interpreter() else { return };
    let folder = tempfile::tempdir().unwrap();
    let manifest = folder.path().join("job.yaml");
    let mut sweep = Command::new(binaries::path(Program::Simulate));
    sweep.arg("sweep").arg(root().join("simulations/sweep/toy.toml"));
    sweep.arg("--out").arg(folder.path().join("it's $(HOME)")).arg("--kubernetes").arg(&manifest);
    sweep.args(["--image", "registry.example/simulate:1", "--claim", "research", "--mount", "/"]);
    let output = call(sweep.args(["--tasks", "3", "--memory", "8G", "--cpus-per-task", "2"])).ok();
    assert!(output.starts_with("3 tasks"), "{output}");
    let script = python::folder().join("schemas/check_kubernetes.py");
    let output = call(Command::new(python).arg(script).arg(manifest)).ok();
    let command = output.lines().last().unwrap();
    // Kubernetes expands `$(NAME)` in a command, so a literal `$` in a path must be doubled.
    assert!(command.contains("it's $$(HOME)") && command.ends_with("$(JOB_COMPLETION_INDEX)/3"));
}
