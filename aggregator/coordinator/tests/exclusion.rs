//! Tests of cohort selection, state transfer and exclusion.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::record::{KIND_AGENCY, KIND_ROUND};
use tributary_coordinator::{Event, Refusal};
use tributary_secagg::messages::SignedMessage;
use tributary_secagg::{Digest, NodeIndex, NodeMessage};
use tributary_wire::reasons::stored::parse_refusal;
use tributary_wire::session::ReportCode;

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

#[allow(clippy::unwrap_used)]
fn names(value: &serde_json::Value) -> Vec<&str> {
    value.as_array().unwrap().iter().map(|v| v.as_str().unwrap()).collect()
}

fn assert_done(f: &mut Federation) {
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
}

fn refusal(i: u16) -> Event {
    Event::Refused(NodeIndex(i), Refusal::Final, parse_refusal("policy-epsilon: 3, at most 2"))
}

fn in_round_one() -> Federation {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f
}

fn report(i: u16, round: u32, lacks_state: bool, text: &str) -> Event {
    let code = if lacks_state { ReportCode::StateMissing } else { ReportCode::DiskError };
    Event::Reported { node: NodeIndex(i), round, attempt: 0, code, text: text.to_owned() }
}

fn unreadable_data_refusal(i: u16) -> Event {
    let reason = "schema-mismatch: the dataset cannot be read now";
    Event::Refused(NodeIndex(i), Refusal::UnreadableDataset, parse_refusal(reason))
}

/// Offers the job to all agencies. `nodes` answer that they cannot read their data.
fn with_unreadable_data_at(mut f: Federation, nodes: &[u16]) -> Federation {
    let healthy = (0..5).filter(|i| !nodes.contains(i));
    healthy.for_each(|i| f.connect(usize::from(i)));
    f.run(ALL_EVENTS);
    nodes.iter().for_each(|i| f.connect(usize::from(*i)));
    // Handle only the connection events, and then replace these nodes' queued acceptances with refusals.
    assert_eq!(f.run(nodes.len()), nodes.len());
    f.discard_queued_events();
    nodes.iter().for_each(|i| f.queue_event(unreadable_data_refusal(*i)));
    f.run(ALL_EVENTS);
    f
}

#[test]
fn a_job_begins_without_an_agency_that_cannot_read_its_data() {
    let mut f = with_unreadable_data_at(Federation::for_query(), &[2]);
    assert_done(&mut f);
    for round in f.entries(KIND_ROUND) {
        assert_eq!(names(&round["cohort"]), ["a", "b", "d", "e"]);
    }
    let incidents = f.entries(KIND_AGENCY);
    assert_eq!(
        (incidents.len(), &incidents[0]["what"], &incidents[0]["agency"]),
        (1, &"refused".into(), &"c".into())
    );
    let why = &f.coordinator.progress().sits_out["c"];
    assert!(why.contains("the dataset cannot be read now"), "{why}");
}

#[test]
fn job_fails_if_too_many_agencies_cannot_read_their_data() {
    let f = with_unreadable_data_at(Federation::for_query(), &[2, 3]);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.starts_with("d refuses the job: schema-mismatch"), "{reason}");
}

/// Without noise, every agency refuses a cohort that is smaller than the roster.
#[test]
fn noiseless_job_requires_the_whole_roster() {
    let f = with_unreadable_data_at(Federation::without_noise(), &[2]);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.starts_with("c refuses the job: schema-mismatch"), "{reason}");
}

/// A node that reports that it lacks the model state receives that state before the next attempt, even if the report
/// does not refer to the current attempt.
#[test]
fn a_missing_state_is_sent_again_whatever_attempt_the_report_names() {
    for (lacks_state, expected_transfers) in [(true, 1), (false, 0)] {
        let mut f = in_round_one();
        f.restart();
        f.connect_all();
        // Node 1 reports on round 7, although the job is in round 1.
        f.queue_event(report(1, 7, lacks_state, "any report text"));
        f.run(ALL_EVENTS);
        assert_done(&mut f);
        assert_eq!(f.states.iter().filter(|(node, _)| node.0 == 1).count(), expected_transfers);
        assert_eq!(f.states.len(), expected_transfers);
        assert!(f.entries(KIND_AGENCY).is_empty(), "a stale report must not be logged");
    }
}

#[test]
fn nodes_that_missed_rounds_share_one_copy_of_the_state() {
    let mut f = in_round_one();
    f.restart();
    f.connect_all();
    for i in [0, 1] {
        f.queue_event(report(i, 9, true, "state-missing"));
    }
    // The reports are handled before the acceptances that start the next attempt.
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step);
    assert_done(&mut f);
    let transfers: Vec<_> = f.states.iter().filter(|(n, _)| n.0 < 2).collect();
    assert_eq!(transfers.len(), 2);
    assert_eq!(transfers[0].1.as_ptr(), transfers[1].1.as_ptr());
}

/// Two conflicting signed acknowledgements of one result prove a fault, so the agency is excluded immediately.
#[test]
fn a_proven_fault_excludes_at_once_and_a_restart_does_not_change_that() {
    let mut f = in_round_one();
    f.nodes[2].hold = Some(|m| matches!(m, NodeMessage::ResultAck(_)));
    // A second node also holds back its acknowledgement, so that the attempt stays open.
    f.nodes[3].hold = f.nodes[2].hold;
    f.run(ALL_EVENTS);
    let Some(NodeMessage::ResultAck(ack)) = f.nodes[2].held.front().cloned() else {
        unreachable!("the node must be holding back its ResultAck")
    };
    f.send_held_message(2);
    let mut conflicting_ack = ack;
    conflicting_ack.state_hash = Digest([1; 32]);
    let conflicting_ack = conflicting_ack.signed_by(f.identity_of(2));
    f.nodes[2].held.push_back(NodeMessage::ResultAck(conflicting_ack));
    f.send_held_message(2);
    let incidents = f.entries(KIND_AGENCY);
    assert_eq!(incidents[0]["what"], "evicted");
    assert!(incidents[0]["evidence"].is_string());
    f.restart();
    f.nodes.iter_mut().for_each(|n| n.hold = None);
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_done(&mut f);
    let rounds = f.entries(KIND_ROUND);
    for round in &rounds[1..] {
        assert_eq!(names(&round["cohort"]), ["a", "b", "d", "e"]);
    }
}

#[test]
fn three_faults_exclude_also_across_restarts() {
    let mut f = in_round_one();
    let send_malformed_frame = |f: &mut Federation| {
        f.queue_event(Event::Secagg(NodeIndex(4), vec![0xff; 40].into()));
    };
    let restart_and_reconnect = |f: &mut Federation| {
        f.restart();
        f.connect_all();
        // After five connection events and five acceptances, the next attempt starts with all eligible agencies.
        f.run(10);
    };
    // Node 4 commits two faults in round 1 and one in round 2. The coordinator restarts after each fault.
    send_malformed_frame(&mut f);
    f.run(10);
    restart_and_reconnect(&mut f);
    send_malformed_frame(&mut f);
    f.run_to_round(2);
    restart_and_reconnect(&mut f);
    send_malformed_frame(&mut f);
    f.run_to_round(3);
    let faults = f.entries(KIND_AGENCY).iter().filter(|e| e["what"] == "fault").count();
    assert_eq!(faults, 3);
    restart_and_reconnect(&mut f);
    f.run(ALL_EVENTS);
    assert_done(&mut f);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[2]["dropped"]), ["e"]);
    assert_eq!(names(&rounds[3]["cohort"]), ["a", "b", "c", "d"]);
}

#[test]
fn refusal_from_a_disconnected_or_excluded_node_is_ignored() {
    let mut f = Federation::new();
    f.connect(0);
    f.queue_event(refusal(2));
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, None);
    f.connect_all();
    f.run_to_round(1);
    // Nothing more is logged about an excluded agency.
    f.queue_event(refusal(2));
    f.connect(2);
    f.queue_event(refusal(2));
    f.run(ALL_EVENTS);
    assert_done(&mut f);
    assert_eq!(f.entries(KIND_AGENCY).len(), 1);
}

#[test]
fn end_reason_lists_exclusions_when_too_few_agencies_remain() {
    let mut f = in_round_one();
    let refused = |i| {
        let reason = "approval-refused: a data steward there has decided against it";
        Event::Refused(NodeIndex(i), Refusal::Final, parse_refusal(reason))
    };
    f.discard_queued_events();
    f.queue_event(refused(1));
    f.run(1);
    let progress = f.coordinator.progress();
    assert!(!progress.waiting_for.contains(&"b".to_owned()) && progress.missing.is_empty());
    f.queue_event(refused(2));
    for _ in 0..5 {
        f.advance_clock(TIMEOUTS.step);
    }
    let (complete, reason) = f.finished.unwrap();
    let expected = "agencies are left that could take part (b, c: it refused the job: approval-refused: a data steward \
                    there has decided against it)";
    assert!(!complete && reason.ends_with(expected), "{reason}");
}

/// A node that refuses in the middle of a job may still hold a slot for it. The node then refuses all other jobs until
/// it is notified of this job's end.
#[test]
fn excluded_or_busy_agency_is_notified_of_the_jobs_end() {
    for refusal in [Refusal::Final, Refusal::Busy] {
        let mut f = in_round_one();
        let reason = "the stored state of this job cannot be resumed here";
        f.queue_event(Event::Refused(NodeIndex(2), refusal, parse_refusal(reason)));
        f.run(ALL_EVENTS);
        // The agency is still connected, so it is not reported as missing.
        let progress = f.coordinator.progress();
        assert!(progress.missing.is_empty(), "{refusal:?}");
        assert!(progress.sits_out["c"].contains(reason), "{refusal:?}");
        assert_done(&mut f);
        let rounds = f.entries(KIND_ROUND);
        let last = rounds.last().map(|round| names(&round["cohort"]));
        assert_eq!(last, Some(vec!["a", "b", "d", "e"]), "{refusal:?}");
        assert_eq!(f.notified_of_end, [0, 1, 2, 3, 4].map(NodeIndex), "{refusal:?}");
    }
}

/// A malformed frame is a fault, and closes the session, even if its sender has abandoned the attempt.
#[test]
fn malformed_frame_from_a_dropped_node_is_still_a_fault() {
    let mut f = in_round_one();
    // An unresponsive node keeps the attempt open.
    f.nodes[0].mute = true;
    f.queue_event(report(3, 1, false, "training-failed"));
    f.queue_event(Event::Secagg(NodeIndex(3), vec![0xff; 40].into()));
    f.run(ALL_EVENTS);
    f.nodes[0].mute = false;
    let incident_kinds: Vec<_> = f.entries(KIND_AGENCY).iter().map(|e| e["what"].clone()).collect();
    assert_eq!(incident_kinds, ["report", "fault"]);
    f.advance_clock(TIMEOUTS.train);
    assert_done(&mut f);
}
