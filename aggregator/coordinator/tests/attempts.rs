//! Tests of the attempt kind that the coordinator chooses after dropouts, lost uploads and its own restart.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_coordinator::Event;
use tributary_coordinator::record::{KIND_ABORT, KIND_END, KIND_ROUND};
use tributary_secagg::{NodeIndex, NodeMessage};
use tributary_wire::reasons::PauseReason;
use tributary_wire::session::ReportCode;

use crate::common::{Federation, TIMEOUTS};

fn is_upload(message: &NodeMessage) -> bool {
    matches!(message, NodeMessage::MaskedChunk(_) | NodeMessage::MaskedDone(_))
}

fn is_ready(message: &NodeMessage) -> bool {
    matches!(message, NodeMessage::Ready(_))
}

/// Returns a connected federation whose job adds noise and has one statistics round and `rounds` training rounds.
fn connected_federation(rounds: u32, extra_settings: &str) -> Federation {
    let mut f = Federation::with_noise(rounds, extra_settings);
    f.connect_all();
    f
}

/// Runs until the first agency's node withholds a message of round `round` that matches the predicate `message`.
fn stall(f: &mut Federation, round: u32, message: fn(&NodeMessage) -> bool) {
    while f.coordinator.state().completed < round {
        if f.run(1) == 0 {
            f.now.millis += TIMEOUTS.step;
            f.queue_event(Event::Tick);
        }
    }
    f.nodes[0].hold = Some(message);
    while f.nodes[0].held.is_empty() {
        f.advance_clock(1);
    }
    f.nodes[0].hold = None;
}

/// Restarts the first agency's node in a round, before it sends the selected message.
fn restart_node_before(f: &mut Federation, round: u32, message: fn(&NodeMessage) -> bool) {
    stall(f, round, message);
    f.connect(0);
}

/// Runs the job until it ends, and returns one letter per certified round: `W` (whole cohort: no node may drop out),
/// `T` (dropout-tolerant) or `E` (empty: the nodes send zeros, and the model is unchanged).
fn attempt_kinds(f: &mut Federation) -> String {
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    let letter = |entry: &serde_json::Value| match entry["attempt_kind"].as_str() {
        Some("whole-cohort") => 'W',
        Some("empty") => 'E',
        _ => 'T',
    };
    f.entries(KIND_ROUND).iter().map(letter).collect()
}

fn charged_attempts(f: &Federation) -> u64 {
    f.entries(KIND_END)[0]["attempts"].as_u64().unwrap()
}

#[test]
fn without_dropouts_every_round_uses_a_whole_cohort_attempt() {
    assert_eq!(attempt_kinds(&mut connected_federation(6, "")), "WWWWWWW");
    for extra_settings in ["always_allow_dropouts = true", "max_attempts = 2"] {
        assert_eq!(
            attempt_kinds(&mut connected_federation(6, extra_settings)),
            "TTTTTTT",
            "{extra_settings}"
        );
    }
}

#[test]
fn dropout_before_uploads_costs_no_budget_and_makes_the_next_rounds_dropout_tolerant() {
    let mut f = connected_federation(8, "");
    restart_node_before(&mut f, 2, is_ready);
    assert_eq!(attempt_kinds(&mut f), "WWTTTTWWW");
    // `unpaid` marks the aborted attempt as not charged, so there is one charge for each of the nine rounds.
    assert_eq!(
        (f.entries(KIND_ABORT)[0]["unpaid"].as_bool(), charged_attempts(&f)),
        (Some(true), 9)
    );
}

#[test]
fn a_lost_upload_leaves_its_round_empty_and_is_not_charged_twice() {
    let mut f = connected_federation(8, "");
    restart_node_before(&mut f, 2, is_upload);
    assert_eq!(attempt_kinds(&mut f), "WWETTTWWW");
    assert_eq!(charged_attempts(&f), 9);
    let reason = "all rounds are certified; training rounds that left the model unchanged: 1";
    assert_eq!(f.finished, Some((true, reason.to_owned())));
}

#[test]
fn a_single_evaluation_is_repeated_if_unpaid_and_otherwise_lost_without_failing_the_job() {
    let evaluation = "\n[evaluation]\nsingle_attempt = true\n";
    assert_eq!(attempt_kinds(&mut connected_federation(4, evaluation)), "WWWWWW");
    let mut f = connected_federation(4, evaluation);
    restart_node_before(&mut f, 5, is_ready);
    assert_eq!((attempt_kinds(&mut f).as_str(), charged_attempts(&f)), ("WWWWWT", 6));
    let mut f = connected_federation(4, evaluation);
    restart_node_before(&mut f, 5, is_upload);
    assert_eq!((attempt_kinds(&mut f).as_str(), charged_attempts(&f)), ("WWWWWE", 6));
    assert_eq!(f.finished, Some((true, "all rounds are certified".to_owned())));
}

#[test]
fn with_reserved_spare_attempts_the_round_is_repeated() {
    let mut f = connected_federation(8, "reserve_spare_attempts = true");
    restart_node_before(&mut f, 2, is_upload);
    assert_eq!((attempt_kinds(&mut f).as_str(), charged_attempts(&f)), ("WWTTTTWWW", 10));
}

#[test]
fn each_failure_doubles_the_rounds_that_stay_tolerant() {
    let mut f = connected_federation(16, "");
    restart_node_before(&mut f, 1, is_ready);
    restart_node_before(&mut f, 6, is_ready);
    assert_eq!(attempt_kinds(&mut f), "WTTTTWTTTTTTTTWWW");
}

fn restart_during_uploads(f: &mut Federation, rounds: &[u32]) {
    for round in rounds {
        stall(f, *round, is_upload);
        f.restart();
        f.connect_all();
    }
}

#[test]
fn too_many_empty_rounds_hold_the_job_and_each_resumption_allows_as_many_again() {
    let mut f = connected_federation(14, "");
    for (lost, kinds) in [(&[1, 3, 5, 7][..], "WEWETET"), (&[9, 11, 13], "WEWETETETETET")] {
        restart_during_uploads(&mut f, lost);
        assert_eq!(attempt_kinds(&mut f), kinds);
        f.restart();
        f.connect_all();
        assert_eq!(attempt_kinds(&mut f), kinds);
        assert_eq!(f.coordinator.pause(), Some(PauseReason::EmptyRounds));
        f.request_hold(false);
    }
    assert_eq!((attempt_kinds(&mut f).len(), charged_attempts(&f)), (15, 15));
    assert!(f.finished.unwrap().0);
}

#[test]
fn restarts_in_consecutive_rounds_do_not_end_the_job() {
    let mut f = connected_federation(8, "");
    for round in 1..=3 {
        stall(&mut f, round, is_upload);
        f.restart();
        f.connect_all();
    }
    assert_eq!(attempt_kinds(&mut f), "WEEETTTTT");
    assert!(f.finished.unwrap().0);
}

#[test]
fn lasting_failures_in_consecutive_rounds_end_the_job_after_max_attempts() {
    let mut f = connected_federation(8, "");
    for round in 1..=3 {
        stall(&mut f, round, is_upload);
        for node in (0..5).map(NodeIndex) {
            let (code, text) = (ReportCode::NonFinite, "the gradient is not finite".to_owned());
            f.queue_event(Event::Reported { node, round, attempt: 0, code, text });
        }
        f.run(1000);
        f.connect_all();
    }
    assert_eq!(attempt_kinds(&mut f), "WEE");
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.contains("failed 3 times in a row"), "{reason}");
}

#[test]
fn a_continuation_leaves_the_round_empty_that_a_ledger_has_charged() {
    let mut interrupted = connected_federation(5, "");
    stall(&mut interrupted, 3, is_upload);
    let mut f = Federation::completing(&interrupted);
    f.connect_all();
    stall(&mut f, 3, is_ready);
    let (node, code, text) = (NodeIndex(0), ReportCode::AttemptSpent, String::new());
    f.queue_event(Event::Reported { node, round: 3, attempt: 0, code, text });
    assert_eq!(attempt_kinds(&mut f), "ETT");
    assert!(f.finished.unwrap().0);
}
