//! Short runs of `cargo xtask chaos`: kills under training jobs, random events in a federation's life, and maintenance
//! during a job.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;

/// Runs the command with these options, and returns its summary.
fn run_chaos(options: &[&str]) -> Value {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("chaos");
    let aggregator = binaries::path(Program::Aggregator);
    for program in [Program::AgencyNode, Program::Simulate] {
        assert_eq!(binaries::path(program).parent(), aggregator.parent());
    }
    let mut chaos = Command::new(env!("CARGO_BIN_EXE_chaos"));
    chaos.current_dir(tributary_tests::root());
    chaos.args(options).arg("--binaries");
    chaos.arg(aggregator.parent().unwrap()).arg("--out").arg(&out);
    call_within(&mut chaos, Duration::from_secs(900)).ok();
    serde_json::from_str(&std::fs::read_to_string(out.join("summary.json")).unwrap()).unwrap()
}

#[test]
fn repeated_kills_lose_no_round_and_keep_budget_charges_correct() {
    let summary = run_chaos(&["--kills", "12", "--rounds", "12", "--seed", "3"]);
    for key in ["wrong_sums", "lost_rounds", "overcharged", "undercharged"] {
        assert_eq!(summary[key], 0, "{key}: {summary}");
    }
    assert!(
        summary["kills"].as_u64() >= Some(12) && summary["runs"].as_u64() >= Some(2),
        "{summary}"
    );
    assert_eq!(summary["findings"], serde_json::json!([]), "{summary}");
}

#[test]
#[ignore = "slow: takes a federation through 13 random events"]
fn queries_are_answered_throughout_a_federations_life() {
    let summary = run_chaos(&["--steps", "13", "--seed", "1"]);
    assert!(summary["steps"] == 13 && summary["violation"].is_null(), "{summary}");
    assert!(summary["answered_by_some"].as_u64() > Some(0), "{summary}");
    let kinds =
        "join,all pin,leave,refresh data,change steward,spend budget,kill,lose disk,restore";
    for kind in kinds.split(',') {
        assert!(summary["kinds"][kind].is_u64(), "no step of the kind {kind}: {summary}");
    }
}

#[test]
#[ignore = "slow: restores both daemons during a long job"]
fn a_job_finishes_despite_maintenance() {
    // Naming the events keeps the draw the same when the suite gains another kind.
    let events = "restore-aggregator,restore-node,refresh";
    let summary = run_chaos(&["--jobs", "1", "--seed", "6", "--events", events]);
    assert_eq!(summary["passed"], 1, "{summary}");
    for event in events.split(',') {
        assert!(summary["events"][event].is_u64(), "no event of the kind {event}: {summary}");
    }
}

#[test]
#[ignore = "slow: trains a long job on changing tables"]
fn a_job_learns_from_tables_that_keep_changing() {
    let summary = run_chaos(&["--refreshes", "1", "--seed", "1"]);
    assert_eq!(summary["passed"], 1, "{summary}");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn many_jobs_finish_despite_maintenance() {
    // The eighth job tunes a language model.
    let jobs: u64 = if trainer_is_built() { 8 } else { 7 };
    let summary = run_chaos(&["--jobs", &jobs.to_string(), "--seed", "1"]);
    assert_eq!(summary["passed"], jobs, "{summary}");
}
