//! Tests of the key agreement with agencies that disconnect, cheat or stay silent.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::record::{KIND_AGENCY, KIND_EPOCH, KIND_ROUND};
use tributary_coordinator::{Event, JobPhase, Refusal};
use tributary_secagg::{MAX_EPOCHS, NodeIndex};
use tributary_wire::reasons::stored::parse_refusal;

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

#[allow(clippy::unwrap_used)]
fn names(value: &serde_json::Value) -> Vec<&str> {
    value.as_array().unwrap().iter().map(|v| v.as_str().unwrap()).collect()
}

/// Connects all agencies and stops in the middle of the first key agreement.
fn during_key_agreement() -> Federation {
    let mut f = Federation::new();
    f.connect_all();
    // Five connection events, five acceptances and two key agreement hellos.
    assert_eq!(f.run(12), 12);
    f
}

/// Advances the clock 20 times by the timeout of a protocol step, so that any pending deadline expires, and asserts
/// that the job has completed.
fn assert_done(f: &mut Federation) {
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
}

fn send_malformed_frame(f: &mut Federation, i: u16) {
    f.queue_event(Event::Secagg(NodeIndex(i), vec![0xff; 40].into()));
}

#[test]
fn preemption_at_the_start_of_key_agreement_is_not_an_incident() {
    let mut f = during_key_agreement();
    f.queue_event(Event::Refused(NodeIndex(3), Refusal::Busy, parse_refusal("busy: in job older")));
    f.run(ALL_EVENTS);
    assert!(f.coordinator.is_offered());
    f.connect(3);
    f.run(ALL_EVENTS);
    assert_done(&mut f);
    assert!(f.entries(KIND_AGENCY).is_empty(), "{:?}", f.entries(KIND_AGENCY));
    assert_eq!(names(&f.entries(KIND_ROUND)[0]["cohort"]), ["a", "b", "c", "d", "e"]);
}

#[test]
fn an_agency_that_leaves_again_and_again_does_not_keep_the_others_from_beginning() {
    let mut f = during_key_agreement();
    for departures in 1..=3 {
        f.disconnect(3);
        f.connect(3);
        while f.entries(KIND_AGENCY).len() < departures
            || f.coordinator.progress().phase != JobPhase::Keying
        {
            assert!(f.run(1) > 0);
        }
    }
    let count_departures = |f: &Federation| {
        let entries = f.entries(KIND_AGENCY);
        assert!(entries.iter().all(|e| e["agency"] == "d" && e["what"] == "left"));
        assert!(entries.iter().all(|e| e["text"] == "left during key agreement"));
        entries.len()
    };
    // After the key agreement has started over three times, it continues without agency `d`. A departure is logged once
    // per key agreement, so the fourth is logged, but the fifth and sixth are not.
    for _ in 0..3 {
        f.disconnect(3);
        f.connect(3);
    }
    f.run(ALL_EVENTS);
    assert_eq!(count_departures(&f), 4);
    assert_done(&mut f);
    assert_eq!(f.entries(KIND_EPOCH)[0]["epoch"], 4);
    // Agency `d` has stayed by then, so it gets keys in the next epoch.
    assert_eq!(f.entries(KIND_EPOCH)[1]["epoch"], 5);
    assert_eq!(names(&f.entries(KIND_ROUND)[0]["cohort"]), ["a", "b", "c", "d", "e"]);
    assert_eq!(count_departures(&f), 4);
}

#[test]
fn fault_in_the_key_agreement_excludes_the_agency() {
    let mut f = during_key_agreement();
    send_malformed_frame(&mut f, 4);
    f.run(ALL_EVENTS);
    let incidents = f.entries(KIND_AGENCY);
    assert_eq!(
        (incidents[0]["agency"].as_str(), incidents[0]["what"].as_str()),
        (Some("e"), Some("fault"))
    );
    assert_eq!(
        incidents.len(),
        1,
        "closing a faulty node's session must not also be logged as a departure"
    );
    // Agency `c` leaves. The new key epoch waits only for `c`, although the excluded agency `e` is disconnected too.
    f.disconnect(2);
    f.run(ALL_EVENTS);
    assert_eq!(f.coordinator.progress().waiting_for, ["c"]);
    f.connect(2);
    f.run(ALL_EVENTS);
    // The job completes without waiting for any deadline.
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    assert_eq!(f.entries(KIND_EPOCH)[0]["epoch"], 2);
    for round in f.entries(KIND_ROUND) {
        assert_eq!(names(&round["cohort"]), ["a", "b", "c", "d"]);
    }
}

#[test]
fn failed_key_agreement_is_retried() {
    let mut f = Federation::new();
    f.nodes[0].mute = true;
    f.nodes[1].mute = true;
    f.connect_all();
    f.run(ALL_EVENTS);
    f.nodes[0].mute = false;
    f.advance_clock(TIMEOUTS.step);
    f.nodes[1].mute = false;
    assert_done(&mut f);
    assert_eq!(f.entries(KIND_EPOCH)[0]["epoch"], 2);
}

#[test]
fn key_agreement_stops_after_max_epochs() {
    let mut f = Federation::new();
    f.nodes[0].mute = true;
    f.nodes[1].mute = true;
    f.connect_all();
    for _ in 0..MAX_EPOCHS {
        assert_eq!(f.finished, None);
        f.advance_clock(TIMEOUTS.step);
    }
    f.advance_clock(TIMEOUTS.step);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.starts_with("key agreement failed"), "{reason}");
}

#[test]
fn key_agreement_is_not_retried_with_too_few_agencies() {
    let mut f = during_key_agreement();
    send_malformed_frame(&mut f, 3);
    send_malformed_frame(&mut f, 4);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step);
    let (complete, reason) = f.finished.unwrap();
    assert!(!complete && reason.starts_with("key agreement failed"), "{reason}");
}
