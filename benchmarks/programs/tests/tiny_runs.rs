//! Runs both benchmark programs at a tiny size. They check their own sums; no duration is asserted.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::process::Command;

use serde_json::Value;
use tributary_tests::call::call;

/// Runs a program, and checks that it prints a measurement of this kind.
fn assert_measures(program: &str, arguments: &str, kind: &str) {
    let output = call(Command::new(program).args(arguments.split(' '))).ok();
    let mut lines = output.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    assert!(lines.any(|line| line["bench"] == kind), "{output}");
}

#[test]
#[ignore = "a benchmark"]
fn secure_aggregation_is_measured() {
    let program = env!("CARGO_BIN_EXE_secagg-bench");
    assert_measures(program, "kernel --dim 1000 --node-dims 1000", "node");
    assert_measures(program, "round --nodes 5 --dim 1000 --rounds 1", "round");
    assert_measures(program, "virtual --nodes 20 --dim 100", "virtual");
}

#[test]
#[ignore = "a benchmark"]
fn idle_sessions_are_measured() {
    assert_measures(env!("CARGO_BIN_EXE_load-bench"), "--nodes 3 --hold 1", "idle");
}
