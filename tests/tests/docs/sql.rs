//! Runs the commands of the SQL guide on local files, and the code of the guide to federations in Python.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{JOB_TIMEOUT, python, root};

use super::guide::{assert_shown_output, blocks, chapter, page, run_script, script};

#[test]
fn guide_commands_query_local_files() {
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("analyse/sql.md"));
    let output = run_script(&script(&guide), dir.path());
    assert_shown_output(&guide, &output);
    for (title, expected) in
        [("Query local files", "female"), ("Accuracy and privacy cost", "epsilon 0.5")]
    {
        assert!(chapter(&output, title).contains(expected), "{title}: {output}");
    }
}

#[test]
#[ignore = "slow: it runs every analysis and trains a model"]
fn python_guide_runs_on_local_files() {
    let Some(python) = python::interpreter() else { return };
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("analyse/python.md"));
    run_script("python3 -m tributary.example", dir.path());
    let mut command = Command::new(python);
    command.args(["-c", &blocks(&guide, "python").collect::<String>()]).current_dir(dir.path());
    command.env("PYTHONPATH", root().join("python/src")).env("XDG_CACHE_HOME", dir.path());
    command.env("TRIBUTARY_SIMULATE", binaries::path(Program::Simulate));
    assert_shown_output(&guide, &call_within(&mut command, JOB_TIMEOUT).ok());
    assert!(dir.path().join("table1.md").is_file());
}
