//! Tests of training jobs that are held instead of ending, and of attempts that cost no privacy budget.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_coordinator::record::{KIND_ABORT, KIND_END, KIND_ROUND};
use tributary_coordinator::{Event, Refusal, TurnReadiness};
use tributary_secagg::{NodeIndex, NodeMessage};
use tributary_wire::reasons::PauseReason;
use tributary_wire::reasons::stored::parse_refusal;
use tributary_wire::session::ReportCode;

use crate::common::{Federation, TIMEOUTS};

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

/// Returns a job with noise whose second round has just begun.
fn running() -> Federation {
    let mut f = Federation::with_noise(8, "");
    f.connect_all();
    f.run_to_round(1);
    f
}

/// Makes two nodes compute without end, so that no attempt reaches its uploads.
fn stall_two_nodes(f: &mut Federation) {
    for node in &mut f.nodes[..2] {
        node.hold = Some(|message| matches!(message, NodeMessage::Ready(_)));
    }
    f.run(ALL_EVENTS);
}

/// Waits for an attempt, and has the two stalled nodes give it up.
fn give_up_attempt(f: &mut Federation, code: ReportCode) {
    while !f.coordinator.in_attempt() {
        assert_eq!(f.finished, None);
        f.advance_clock(TIMEOUTS.step / 10);
    }
    let progress = f.coordinator.progress();
    for node in [0, 1].map(NodeIndex) {
        let (round, attempt, text) = (progress.round, progress.attempt, code.to_string());
        f.queue_event(Event::Reported { node, round, attempt, code, text });
    }
    f.run(ALL_EVENTS);
}

/// Lets all nodes work, and asserts that the job completes with one charge for each round.
fn assert_completes(f: &mut Federation) {
    f.nodes.iter_mut().for_each(|node| node.hold = None);
    (0..20).for_each(|_| f.advance_clock(TIMEOUTS.step));
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    assert_eq!(f.entries(KIND_END)[0]["attempts"], f.job.plan().rounds);
    assert_eq!(f.coordinator.progress().held_since, None);
}

#[test]
fn long_outage_holds_the_job_across_a_restart_until_the_agencies_return() {
    let mut f = running();
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.rejoin);
    let progress = f.coordinator.progress();
    assert!(progress.is_held() && progress.waiting_for == ["a", "b"], "{progress:?}");
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    let (writes, notes) = (f.durable_updates.len(), f.notes.len());
    (0..10).for_each(|_| f.advance_clock(TIMEOUTS.rejoin));
    assert_eq!((f.durable_updates.len(), f.notes.len()), (writes, notes), "a hold is logged once");
    f.now.unix += 1000;
    f.restart();
    (2..5).for_each(|i| f.connect(i));
    f.advance_clock(TIMEOUTS.rejoin);
    assert_eq!(f.coordinator.progress().held_since, progress.held_since);
    f.connect(0);
    f.connect(1);
    assert_completes(&mut f);
}

#[test]
fn job_that_loses_agencies_while_another_job_runs_is_held() {
    let mut f = running();
    f.coordinator.yield_turn();
    f.run(ALL_EVENTS);
    f.disconnect(0);
    f.disconnect(1);
    f.advance_clock(1);
    f.advance_clock(TIMEOUTS.rejoin);
    assert!(f.coordinator.is_held());
}

#[test]
fn query_still_ends_at_its_time_limit() {
    let mut f = Federation::for_query();
    f.connect(0);
    f.advance_clock(TIMEOUTS.gather);
    assert!(f.finished.unwrap().1.starts_with("not every agency accepted in time"));
}

#[test]
fn unpaid_attempts_are_not_counted_and_are_repeated_at_intervals() {
    let mut f = running();
    stall_two_nodes(&mut f);
    (0..20).for_each(|_| give_up_attempt(&mut f, ReportCode::DiskError));
    let progress = f.coordinator.progress();
    assert!(progress.is_held() && progress.waiting_for == ["a", "b"], "{progress:?}");
    assert!(progress.step.contains("failed 20 times") && progress.step.contains("a: disk-error"));
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    assert_eq!(f.notes.iter().filter(|note| note.contains("is held")).count(), 1);
    f.connect(0);
    f.advance_clock(TIMEOUTS.step);
    assert!(!f.coordinator.in_attempt(), "a returning node no longer shortens the pause");
    assert_completes(&mut f);
    assert_eq!(f.entries(KIND_ROUND)[1]["attempt"], 20);
    assert!(f.entries(KIND_ABORT).iter().all(|abort| abort["unpaid"] == true));
}

#[test]
fn lasting_failure_ends_the_job_after_max_attempts() {
    let mut f = running();
    stall_two_nodes(&mut f);
    (0..3).for_each(|_| give_up_attempt(&mut f, ReportCode::BudgetSpent));
    f.advance_clock(TIMEOUTS.step);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.starts_with("round 1 failed 3 times"), "{reason}");
    assert!(reason.ends_with("(a: budget-spent)"), "{reason}");
}

#[test]
fn aggregator_restarts_while_nodes_compute_lose_no_round() {
    let mut f = running();
    for _ in 0..5 {
        stall_two_nodes(&mut f);
        f.advance_clock(TIMEOUTS.step);
        f.restart();
        f.connect_all();
    }
    assert_completes(&mut f);
    let aborts = f.entries(KIND_ABORT);
    assert!(aborts.len() == 5 && aborts.iter().all(|abort| abort["unpaid"] == true), "{aborts:?}");
}

#[test]
fn long_attempt_counts_as_paid_once_uploads_are_permitted() {
    let mut f = running();
    stall_two_nodes(&mut f);
    f.advance_clock(TIMEOUTS.step);
    for node in &mut f.nodes[..2] {
        node.hold = Some(|_| true);
    }
    assert!(f.send_held_message(0) && f.send_held_message(1));
    assert_eq!(f.coordinator.stage(), "uploading");
    f.nodes.iter_mut().for_each(|node| node.hold = None);
    f.restart();
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_eq!(f.entries(KIND_ROUND)[1]["attempt_kind"], "empty");
}

#[test]
fn user_holds_a_running_job_after_its_attempt_and_resumes_it() {
    let mut f = running();
    f.request_hold(true);
    f.run(ALL_EVENTS);
    f.disconnect(0);
    f.disconnect(1);
    (0..3).for_each(|_| f.advance_clock(TIMEOUTS.rejoin));
    f.connect(0);
    f.connect(1);
    f.advance_clock(TIMEOUTS.step);
    let progress = f.coordinator.progress();
    assert_eq!(
        (progress.round, progress.pause, progress.held_since),
        (2, Some(PauseReason::Held), None)
    );
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    f.request_hold(false);
    assert_completes(&mut f);
}

#[test]
fn user_holds_an_offered_job_without_losing_an_absent_agency() {
    let mut f = Federation::with_noise(8, "");
    f.request_hold(true);
    (0..4).for_each(|i| f.connect(i));
    (0..3).for_each(|_| f.advance_clock(TIMEOUTS.rejoin));
    f.connect(4);
    f.run(ALL_EVENTS);
    assert_eq!(f.coordinator.epoch(), 0);
    f.request_hold(false);
    assert_completes(&mut f);
    assert_eq!(f.entries(KIND_ROUND)[0]["survivors"].as_array().unwrap().len(), 5);
}

#[test]
fn a_job_on_hold_lists_only_the_deferrals_that_would_still_stop_it() {
    let deferring_on_hold = |mut f: Federation| -> Vec<String> {
        f.queue_event(Event::Refused(NodeIndex(4), Refusal::NotYet, parse_refusal("not-approved")));
        f.run(ALL_EVENTS);
        let progress = f.coordinator.progress();
        assert_eq!(progress.pause, Some(PauseReason::Held));
        progress.deferrals.unwrap().into_iter().map(|deferral| deferral.agency).collect()
    };
    let mut offered = Federation::with_noise(8, "");
    offered.request_hold(true);
    offered.connect_all();
    offered.run(ALL_EVENTS);
    assert_eq!(deferring_on_hold(offered).len(), 1);

    // Once the job has begun, four agencies are enough.
    let mut begun = running();
    begun.request_hold(true);
    begun.run(ALL_EVENTS);
    assert_eq!(deferring_on_hold(begun), [""; 0]);
}
