//! Compares noiseless SQL queries with DuckDB on the pooled data.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{JOB_TIMEOUT, python};

#[test]
fn query_answers_match_duckdb() {
    assert_no_disagreement("compare_duckdb.py", &[]);
}

#[test]
fn an_answer_does_not_depend_on_how_agencies_write_their_values() {
    let questions = if tributary_tests::tries_all_cases() { "60" } else { "12" };
    assert_no_disagreement("compare_spellings.py", &[questions]);
}

fn assert_no_disagreement(script: &str, arguments: &[&str]) {
    let Some(python) = python::interpreter() else { return };
    let script = python::folder().join(script);
    let mut command = Command::new(python);
    command.arg(script).arg(binaries::path(Program::Simulate)).args(arguments);
    let outcome = call_within(&mut command, JOB_TIMEOUT);
    assert_eq!(outcome.code, Some(0), "{}{}", outcome.stdout, outcome.stderr);
    assert!(outcome.stdout.trim_end().ends_with(" questions, 0 disagree"), "{}", outcome.stdout);
}
