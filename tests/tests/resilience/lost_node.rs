//! Tests that killing and restarting a node or the aggregator loses no certified round and charges no privacy budget
//! twice.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use tributary_job::AttemptKind;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Federation, SHORT_TIMEOUT};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// Enough rounds that a process can die and come back before they are over.
const MANY_ROUNDS: u32 = 400;

#[test]
fn killed_node_is_logged_as_a_dropout_and_rejoins() {
    let mut federation = Federation::start(&AGENCIES);
    let job = federation.aggregator.submit(&federation.job(MANY_ROUNDS));
    federation.aggregator.wait_for_round(&job, 3);
    // A node that dies after uploading its vector still counts as a survivor, so several kills may be needed until one
    // precedes the upload.
    let mut is_dropout_logged = false;
    for _ in 0..8 {
        let round = kill_node_during_round(&mut federation, &job);
        let missed_rounds = federation.evidence(&job).rounds_without("west");
        // `true` means that the agency was invited to that round, so it is a dropout.
        is_dropout_logged = missed_rounds.contains(&(round, true));
        assert!(
            is_dropout_logged || missed_rounds.iter().any(|(r, _)| *r == round + 1),
            "{round}: {missed_rounds:?}"
        );
        federation.node("west").serve();
        let has_rejoined = |s: &serde_json::Value| names(&s["survivors_last"]).contains("west");
        federation.aggregator.wait_until(&job, "with west again", SHORT_TIMEOUT, has_rejoined);
        if is_dropout_logged {
            break;
        }
    }
    assert!(is_dropout_logged, "the job log never lists west as a dropout");
    federation.aggregator.cancel_after_progress(&job);

    let evidence = federation.evidence(&job);
    let last = evidence.rounds.last().unwrap();
    assert!(evidence.survived("west", last), "west must be a survivor of the last round: {last:?}");
    for agency in AGENCIES.iter().filter(|a| **a != "west") {
        assert_eq!(evidence.rounds_without(agency), [], "{agency} must not miss any round");
    }
    let log = federation.node("west").process().log();
    assert!(log.contains("caught up with the job at round"), "{log}");
    expect_no_double_charge(&federation);
}

#[test]
fn aggregator_recovers_from_a_crash_at_any_time() {
    let mut federation = Federation::start(&AGENCIES[..3]);
    let job = federation.aggregator.submit(&federation.job(40));
    // Both jobs are submitted in the same second, so their queue order is undefined. After a restart, the job that has
    // already started must resume.
    let next = federation.aggregator.submit(&federation.job(2));
    for round in [2, 10, 20] {
        federation.aggregator.wait_for_round(&job, round);
        federation.aggregator.kill();
        federation.aggregator.serve();
    }
    federation.aggregator.wait_until_done(&job);
    federation.aggregator.wait_until_done(&next);
    // Four successive aggregator processes wrote the job log, and it is still one hash chain.
    let evidence = federation.evidence(&job);
    // The job has one statistics round and 40 training rounds.
    assert_eq!(evidence.rounds.len(), 41);
    assert_eq!(evidence.end()["complete"], true);
    expect_no_double_charge(&federation);
    for node in &mut federation.nodes {
        assert_eq!(node.terminate(), Some(0), "{}", node.agency());
    }
}

#[test]
fn round_interrupted_by_a_crash_leaves_the_model_unchanged_and_is_charged_once() {
    let mut federation = Federation::start(&AGENCIES[..3]);
    let job = federation.aggregator.submit(&federation.job(MANY_ROUNDS));
    federation.aggregator.wait_for_round(&job, 3);
    // A node whose process is frozen stalls the job in the middle of an attempt.
    federation.node("south").process().freeze();
    let round = stalled_at(&federation, &job) as u32;
    federation.aggregator.kill();
    federation.node("south").kill();
    federation.aggregator.serve();
    federation.node("south").serve();
    federation.aggregator.wait_for_round(&job, u64::from(round) + 3);
    federation.aggregator.cancel_after_progress(&job);

    let evidence = federation.evidence(&job);
    let empty = evidence.rounds.iter().filter(|entry| entry.attempt_kind == AttemptKind::Empty);
    let empty: Vec<u32> = empty.map(|entry| entry.round).collect();
    let folder = federation.export(&job);
    // The round is repeated instead if the aggregator had recorded that nobody was permitted to upload.
    let log = std::fs::read_to_string(folder.join("rounds.jsonl")).unwrap();
    let is_repeated = log.contains("the aggregator restarted");
    assert_eq!(empty, if is_repeated { vec![] } else { vec![round] });
    let mut verify = Command::new(binaries::path(Program::Simulate));
    let stdout = call(verify.arg("verify").arg("--run").arg(folder)).ok();
    let note = format!("1 of {MANY_ROUNDS} training rounds left the model unchanged");
    assert_eq!(stdout.contains(&note), !is_repeated, "{stdout}");
    expect_no_double_charge(&federation);
}

#[test]
fn node_that_was_down_when_a_job_ended_takes_part_in_the_next_job() {
    let mut federation = Federation::start(&AGENCIES);
    let first = federation.aggregator.submit(&federation.job(15));
    federation.aggregator.wait_for_round(&first, 2);
    federation.node("isle").kill();
    federation.aggregator.wait_until_done(&first);

    federation.node("isle").serve();
    federation.node("isle").wait_for_session();
    let second = federation.aggregator.submit(&federation.job(3));
    federation.aggregator.wait_until_done(&second);
    let evidence = federation.evidence(&second);
    assert!(evidence.rounds.iter().all(|r| r.survivors == AGENCIES));
    // Both jobs are closed, so their unused budget reservations are freed.
    assert!(federation.node("isle").settled_budget("toy")["spent"].as_f64() > Some(0.0));
}

/// Kills the node of `west` during a round, waits for two more rounds, and returns the interrupted round's number.
fn kill_node_during_round(federation: &mut Federation, job: &str) -> u32 {
    // Freeze the node first, so that the stalled round has it in its cohort.
    federation.node("west").process().freeze();
    let round = stalled_at(federation, job);
    federation.node("west").kill();
    federation.aggregator.wait_for_round(job, round + 2);
    let status = federation.aggregator.status(job);
    assert!(!names(&status["survivors_last"]).contains("west"), "{status}");
    assert!(names(&status["missing"]).contains("west"), "{status}");
    round as u32
}

/// Waits until the job stops making progress, and returns the number of certified rounds.
fn stalled_at(federation: &Federation, job: &str) -> u64 {
    let mut previous_round = None;
    loop {
        let current_round = federation.aggregator.status(job)["round"].as_u64();
        if current_round == previous_round {
            return current_round.unwrap();
        }
        previous_round = current_round;
        std::thread::sleep(Duration::from_millis(1500));
    }
}

fn names(list: &serde_json::Value) -> BTreeSet<&str> {
    list.as_array().unwrap().iter().map(|v| v.as_str().unwrap()).collect()
}

/// Asserts that no budget ledger has two charges for one attempt.
fn expect_no_double_charge(federation: &Federation) {
    for node in &federation.nodes {
        let charges = node.charges();
        let distinct: BTreeSet<_> = charges.iter().collect();
        assert!(!charges.is_empty());
        assert_eq!(distinct.len(), charges.len(), "{}: {charges:?}", node.agency());
    }
}
