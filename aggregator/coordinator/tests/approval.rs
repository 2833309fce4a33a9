//! Tests of agencies that defer a job until a data steward approves it or until their operating hours begin.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::record::{KIND_AGENCY, KIND_ROUND};
use tributary_coordinator::{Event, Refusal};
use tributary_secagg::NodeIndex;
use tributary_wire::reasons::stored::parse_refusal;

/// An event limit that is high enough to process all queued events.
const ALL_EVENTS: usize = 100_000;

fn deferral(i: u16, why: &str) -> Event {
    Event::Refused(NodeIndex(i), Refusal::NotYet, parse_refusal(why))
}

/// Connects all agencies. The last one, `e`, defers with the reason `why`, and the others accept.
fn with_one_deferring(why: &str) -> Federation {
    let mut f = Federation::new();
    for i in [0, 1, 2, 3] {
        f.connect(i);
    }
    f.run(ALL_EVENTS);
    f.connect(4);
    assert_eq!(f.run(1), 1);
    // Discard the node's automatic acceptance, and send a deferral instead.
    f.discard_queued_events();
    f.queue_event(deferral(4, why));
    f.run(ALL_EVENTS);
    f
}

#[test]
fn job_waits_for_approval_and_begins_without_the_node_reconnecting() {
    let mut f = with_one_deferring("not-approved");
    let progress = f.coordinator.progress();
    assert_eq!(progress.waiting_for, ["e"]);
    assert!(progress.step.contains("e (not-approved)"), "{}", progress.step);
    assert!(progress.missing.is_empty(), "the deferring agency is still connected");
    assert!(progress.asked.is_empty(), "a deferral counts as a reply to the offer");
    f.advance_clock(TIMEOUTS.gather / 2);
    assert_eq!(f.finished, None);
    let update_count = f.durable_updates.len();
    f.queue_event(deferral(4, "not-approved"));
    f.run(ALL_EVENTS);
    assert_eq!(f.durable_updates.len(), update_count, "a repeated deferral must not be persisted");
    f.queue_event(Event::Accepted(NodeIndex(4)));
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    assert!(f.entries(KIND_AGENCY).is_empty(), "a deferral must not be logged as an incident");
    for round in f.entries(KIND_ROUND) {
        assert_eq!(round["survivors"].as_array().map(Vec::len), Some(5));
    }
}

#[test]
fn agency_that_has_not_replied_is_not_reported_as_missing() {
    let mut f = Federation::new();
    for i in [0, 1, 2] {
        f.connect(i);
    }
    f.run(ALL_EVENTS);
    f.connect(3);
    assert_eq!(f.run(1), 1);
    f.discard_queued_events();
    let progress = f.coordinator.progress();
    // Agency `d` has received the offer, but its reply was discarded. Agency `e` has never connected.
    assert_eq!(
        (&progress.asked[..], &progress.missing[..]),
        (&["d".into()][..], &["e".into()][..])
    );
}

#[test]
fn busy_agency_is_not_reported_as_missing() {
    let mut f = with_one_deferring("not-approved");
    f.queue_event(Event::Refused(NodeIndex(4), Refusal::Busy, parse_refusal("busy: in job other")));
    f.run(ALL_EVENTS);
    let progress = f.coordinator.progress();
    assert!(progress.missing.is_empty(), "the busy agency is still connected");
    assert_eq!(progress.sits_out["e"], "busy: in job other");
    assert_eq!(progress.waiting_for, ["e"]);
    f.disconnect(4);
    f.run(ALL_EVENTS);
    let progress = f.coordinator.progress();
    assert_eq!(progress.missing, ["e"]);
    assert!(progress.sits_out.is_empty(), "{progress:?}");
}

#[test]
fn late_approval_holds_the_job_which_then_continues() {
    let mut f = with_one_deferring("not-approved");
    let rank = f.coordinator.offer_rank(7);
    f.advance_clock(TIMEOUTS.gather - 1);
    assert!(!f.coordinator.is_held());
    f.advance_clock(1);
    let (progress, writes) = (f.coordinator.progress(), f.durable_updates.len());
    assert!(progress.is_held() && progress.step.contains("e (not-approved)"), "{progress:?}");
    assert!(f.coordinator.offer_rank(7) > rank, "a held job gives way to other jobs");
    (0..5).for_each(|_| f.advance_clock(TIMEOUTS.rejoin));
    assert_eq!((f.durable_updates.len(), &f.finished), (writes, &None));
    f.queue_event(Event::Accepted(NodeIndex(4)));
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
}

#[test]
fn refused_approval_ends_the_waiting_job() {
    let mut f = with_one_deferring("not-approved");
    f.queue_event(Event::Refused(NodeIndex(4), Refusal::Final, parse_refusal("approval-refused")));
    f.run(ALL_EVENTS);
    let Some((false, reason)) = &f.finished else { panic!("{:?}", f.finished) };
    assert_eq!(reason, "e refuses the job: approval-refused");
}

#[test]
fn agency_that_defers_mid_job_sits_out_and_rejoins() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.queue_event(deferral(4, "outside-hours: until 2026-01-01T20:00:00Z"));
    f.run_to_round(2);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(rounds[1]["survivors"].as_array().map(Vec::len), Some(4), "{}", rounds[1]);
    let progress = f.coordinator.progress();
    assert!(progress.sits_out["e"].starts_with("it defers the job: outside-hours"), "{progress:?}");
    f.queue_event(Event::Accepted(NodeIndex(4)));
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let last = f.entries(KIND_ROUND).pop().unwrap_or_default();
    assert_eq!(last["survivors"].as_array().map(Vec::len), Some(5), "{last}");
}

#[test]
fn too_many_refusals_end_a_waiting_job_immediately() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    (1..5).for_each(|i| f.queue_event(deferral(i, "not-approved")));
    f.run(ALL_EVENTS);
    assert_eq!(f.finished, None);
    let refused =
        |i| Event::Refused(NodeIndex(i), Refusal::Final, parse_refusal("approval-refused"));
    (1..3).for_each(|i| f.queue_event(refused(i)));
    f.run(ALL_EVENTS);
    let Some((false, reason)) = &f.finished else { panic!("{:?}", f.finished) };
    assert!(reason.contains("it refused the job: approval-refused"), "{reason}");
}

#[test]
fn job_waits_when_too_many_agencies_defer() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    for i in [3, 4] {
        f.queue_event(deferral(i, "outside-hours"));
    }
    f.run(ALL_EVENTS);
    for _ in 0..5 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, None);
    let step = f.coordinator.progress().step;
    assert!(step.contains("d (outside-hours), e (outside-hours)"), "{step}");
    let is_named = f.notes.iter().any(|note| note.ends_with("agencies; waiting for d, e"));
    assert!(is_named, "{:?}", f.notes);
    for i in [3, 4] {
        f.queue_event(Event::Accepted(NodeIndex(i)));
    }
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
}
