//! Tests of a job's life cycle, with refusals, dropouts, restarts and cancellation.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::Event;
use tributary_coordinator::record::{KIND_ABORT, KIND_AGENCY, KIND_END, KIND_MANIFEST, KIND_ROUND};
use tributary_secagg::NodeIndex;
use tributary_wire::session::ReportCode;

/// An event limit that is high enough to process all queued events.
const ALL_EVENTS: usize = 100_000;

#[allow(clippy::unwrap_used)]
fn names(value: &serde_json::Value) -> Vec<&str> {
    value.as_array().unwrap().iter().map(|v| v.as_str().unwrap()).collect()
}

#[test]
fn a_job_runs_from_offer_to_end() {
    let mut f = Federation::new();
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    assert_eq!(f.entries(KIND_MANIFEST).len(), 1);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(rounds.len(), 4, "one statistics round and three of training");
    assert_eq!(rounds[0]["operation"], "statistics");
    for (i, round) in rounds.iter().enumerate() {
        assert_eq!(round["round"], i);
        assert_eq!(names(&round["survivors"]), ["a", "b", "c", "d", "e"]);
    }
    let lines: Vec<_> =
        f.durable_updates.iter().flat_map(|s| &s.entries).map(|e| e.to_line().unwrap()).collect();
    let key = f.identity.verifying_key().0;
    tributary_ledger::verify_lines(lines.join("\n").as_bytes(), &key, |_| {}).unwrap();
}

#[test]
fn a_refusal_ends_the_job_and_names_the_agency() {
    let mut f = Federation::new();
    f.nodes[2].refuses = true;
    f.connect_all();
    f.run(ALL_EVENTS);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.contains("c refuses the job: policy-epsilon"), "{reason}");
}

#[test]
fn a_job_that_a_node_has_closed_ends_with_the_remedy() {
    let mut f = Federation::new();
    f.nodes[2].refuses = true;
    f.nodes[2].refusal = "unsupported: this job has ended here before";
    f.connect_all();
    f.run(ALL_EVENTS);
    let (_, reason) = f.finished.unwrap();
    assert!(reason.ends_with("submit it again as a new job"), "{reason}");
}

#[test]
fn simulated_job_ends_naming_the_agency_that_never_connects() {
    let mut f = Federation::new();
    f.coordinator.end_instead_of_holding();
    (0..4).for_each(|i| f.connect(i));
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.gather - 1);
    assert_eq!(f.finished, None);
    assert_eq!(f.coordinator.progress().waiting_for, ["e"]);
    f.advance_clock(1);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.ends_with("missing: e"), "{reason}");
}

/// Each run disconnects one agency after a different number of events and reconnects it 12 events later. The job always
/// completes, and the agency misses at most two of the four rounds.
#[test]
fn disconnected_agency_misses_rounds_and_rejoins() {
    let mut runs_with_dropout = 0;
    for event_count in 40..130 {
        let mut f = Federation::new();
        f.connect_all();
        f.run(event_count);
        let completed_rounds = f.coordinator.state().completed;
        if f.finished.is_some() || completed_rounds == 4 {
            break;
        }
        f.disconnect(3);
        f.run(12);
        f.connect(3);
        f.run(ALL_EVENTS);
        f.advance_clock(TIMEOUTS.step);
        assert_eq!(f.finished, Some((true, "all rounds are certified".into())), "{event_count}");
        let rounds = f.entries(KIND_ROUND);
        let rounds_with_dropout =
            rounds.iter().filter(|r| names(&r["survivors"]).len() == 4).count();
        runs_with_dropout += usize::from(rounds_with_dropout > 0);
        assert!(rounds_with_dropout <= 2, "{event_count}: {rounds:?}");
    }
    assert!(runs_with_dropout > 20, "{runs_with_dropout}");
}

#[test]
fn silent_agency_is_dropped_and_the_job_completes() {
    let mut f = Federation::new();
    f.connect_all();
    // Run until the first round is certified.
    while f.coordinator.state().completed == 0 {
        assert!(f.run(1) > 0);
    }
    f.nodes[1].mute = true;
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.train);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[3]["dropped"]), ["b"]);
}

#[test]
fn simulated_job_with_too_few_agencies_waits_and_then_fails_naming_the_missing_ones() {
    let mut f = Federation::new();
    f.coordinator.end_instead_of_holding();
    f.connect_all();
    while f.coordinator.state().completed == 0 {
        assert!(f.run(1) > 0);
    }
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.train);
    assert_eq!(f.finished, None);
    assert_eq!(f.coordinator.progress().missing, ["a", "b"]);
    f.advance_clock(TIMEOUTS.rejoin);
    let (complete, reason) = f.finished.clone().unwrap();
    assert!(!complete && reason.contains("missing: a, b"), "{reason}");
    assert_eq!(f.entries(KIND_END)[0]["complete"], false);
}

/// The coordinator is killed at many points of the job; the job resumes from what it had persisted, and no
/// attempt number is ever used twice.
#[test]
fn restarted_coordinator_resumes_from_persisted_state() {
    for event_count in (5..150).step_by(3) {
        let mut f = Federation::new();
        f.connect_all();
        f.run(event_count);
        if f.finished.is_some() {
            break;
        }
        f.restart();
        f.connect_all();
        f.run(ALL_EVENTS);
        f.advance_clock(TIMEOUTS.step);
        assert_eq!(f.finished, Some((true, "all rounds are certified".into())), "{event_count}");
        let rounds = f.entries(KIND_ROUND);
        let numbers: Vec<_> = rounds.iter().map(|r| r["round"].as_u64().unwrap()).collect();
        assert_eq!(numbers, [0, 1, 2, 3], "{event_count}");
        let lines: Vec<_> = f
            .durable_updates
            .iter()
            .flat_map(|s| &s.entries)
            .map(|e| e.to_line().unwrap())
            .collect();
        let key = f.identity.verifying_key().0;
        tributary_ledger::verify_lines(lines.join("\n").as_bytes(), &key, |_| {}).unwrap();
    }
}

#[test]
fn malformed_frame_is_blamed_on_its_sender_and_aborts_nothing() {
    let mut f = Federation::new();
    f.connect_all();
    while f.coordinator.state().completed == 0 {
        assert!(f.run(1) > 0);
    }
    f.queue_event(Event::Secagg(NodeIndex(4), vec![0xff; 40].into()));
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.train);
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let blamed = f.entries(KIND_AGENCY);
    assert_eq!(
        (blamed[0]["agency"].as_str(), blamed[0]["what"].as_str()),
        (Some("e"), Some("fault"))
    );
    assert!(f.entries(KIND_ABORT).is_empty());
}

#[test]
fn a_cancelled_job_ends_at_once() {
    let mut f = Federation::new();
    f.connect_all();
    f.run(60);
    f.queue_event(Event::Cancelled("cancelled by the operator".into()));
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, Some((false, "cancelled by the operator".into())));
}

/// The pause before the next attempt exists only to let agencies reconnect, so it ends once all have.
#[test]
fn rounds_resume_immediately_once_all_agencies_reconnect() {
    let mut f = Federation::new();
    f.connect_all();
    while f.coordinator.state().completed == 0 {
        assert!(f.run(1) > 0);
    }
    f.restart();
    f.queue_event(Event::Tick);
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
}

/// Messages that do not advance the protocol do not extend a deadline, so a node cannot keep a round open with them.
#[test]
fn messages_without_progress_do_not_extend_a_deadline() {
    let mut f = Federation::new();
    f.connect_all();
    while f.coordinator.state().completed == 0 {
        assert!(f.run(1) > 0);
    }
    f.nodes[1].mute = true;
    f.run(ALL_EVENTS);
    let before = f.coordinator.state().completed;
    for _ in 0..4 {
        let (node, text) = (NodeIndex(1), "still here".to_owned());
        f.queue_event(Event::Reported {
            node,
            round: 99,
            attempt: 0,
            code: ReportCode::DiskError,
            text,
        });
        f.queue_event(Event::Accepted(NodeIndex(1)));
        f.advance_clock(TIMEOUTS.train / 2);
    }
    assert!(f.coordinator.state().completed > before);
    assert!(f.entries(KIND_AGENCY).is_empty(), "stale reports must not appear in the job log");
}
