//! Tests of interrupted uploads, of agencies that report more certified rounds than the aggregator has, and of graceful
//! shutdown.

#![allow(clippy::unwrap_used)]

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::record::{KIND_ABORT, KIND_END, KIND_ROUND};
use tributary_secagg::NodeMessage;

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

/// Hidden layer widths that make a vector four chunks long.
const WIDE: &str = "[450, 450]";

fn is_upload(message: &NodeMessage) -> bool {
    matches!(message, NodeMessage::MaskedChunk(_) | NodeMessage::MaskedDone(_))
}

fn names(value: &serde_json::Value) -> Vec<&str> {
    value.as_array().unwrap().iter().map(|v| v.as_str().unwrap()).collect()
}

/// Runs until two chunks of agency `a`'s vector, and all other vectors, have arrived. Agency `a` is node 0. A node that
/// disconnects during its upload must reconnect within `TIMEOUTS.step / 3`.
fn in_the_middle_of_an_upload() -> Federation {
    let mut f = Federation::with_hidden(WIDE);
    f.connect_all();
    f.run_to_round(1);
    f.nodes[0].hold = Some(is_upload);
    f.run(ALL_EVENTS);
    assert!(f.send_held_message(0) && f.send_held_message(0));
    assert_eq!(f.nodes[0].held.len(), 3, "two chunks and the MaskedDone message remain");
    f
}

#[test]
fn upload_resumes_at_the_next_missing_chunk() {
    let mut f = in_the_middle_of_an_upload();
    f.reset(0);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step / 4);
    assert_eq!(f.entries(KIND_ROUND).len(), 1, "the round must wait for the disconnected node");
    f.reconnect(0);
    f.run(ALL_EVENTS);
    let remaining = f.nodes[0].held.iter().collect::<Vec<_>>();
    assert!(
        matches!(remaining[0], NodeMessage::MaskedChunk(chunk) if chunk.index == 2),
        "{remaining:?}"
    );
    assert_eq!(remaining.len(), 3);
    f.nodes[0].hold = None;
    while f.send_held_message(0) {}
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[1]["survivors"]), ["a", "b", "c", "d", "e"]);
    assert_eq!(rounds[1]["attempt"], 0);
    assert!(
        rounds[1].get("gone").is_none(),
        "a node that resumes its upload must not be logged as gone"
    );
}

#[test]
fn node_is_dropped_if_it_reconnects_late_or_lost_its_vector() {
    for lost_vector in [false, true] {
        let mut f = in_the_middle_of_an_upload();
        f.reset(0);
        f.run(ALL_EVENTS);
        if lost_vector {
            f.connect(0);
            f.run(ALL_EVENTS);
        } else {
            f.advance_clock(TIMEOUTS.step / 3);
        }
        let rounds = f.entries(KIND_ROUND);
        assert!(rounds.len() > 1, "{lost_vector}: the other nodes must finish the round");
        assert_eq!(names(&rounds[1]["survivors"]), ["b", "c", "d", "e"], "{lost_vector}");
        assert_eq!(names(&rounds[1]["gone"]), ["a"], "{lost_vector}");
    }
}

#[test]
fn a_node_that_stops_is_dropped_immediately() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    // Agency `a` is not uploading yet, because its commit message is held back.
    f.nodes[0].hold = Some(|_| true);
    f.run(ALL_EVENTS);
    f.disconnect(0);
    f.run(ALL_EVENTS);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[1]["survivors"]), ["b", "c", "d", "e"]);
}

#[test]
fn up_to_c_agencies_ahead_are_excluded_and_more_halt_the_job() {
    // The collusion bound C is 1, so one of the five agencies may falsely claim to have more certified rounds than the
    // aggregator. The job continues without that agency. `connect_ahead` takes the node's index and the number of
    // rounds by which the node claims to be ahead.
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.restart();
    f.connect_ahead(0, 4);
    (1..5).for_each(|i| f.connect(i));
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let without_a = |r: &serde_json::Value| !names(&r["survivors"]).contains(&"a");
    assert!(f.entries(KIND_ROUND)[1..].iter().all(without_a));

    // The rounds of an analysis cannot be recovered from its agencies.
    let mut f = Federation::for_analysis();
    f.connect_all();
    f.run_to_round(1);
    f.restart();
    f.connect_ahead(0, 1);
    f.connect_ahead(1, 4);
    f.run(ALL_EVENTS);
    (2..5).for_each(|i| f.connect(i));
    f.run(ALL_EVENTS);
    f.advance_clock(10 * TIMEOUTS.rejoin);
    let reason = f.coordinator.progress().step;
    for expected in [
        "restored from a backup",
        "up to 5 certified rounds, the aggregator has 1",
        "Agencies that are ahead: a, b",
    ] {
        assert!(reason.contains(expected), "{reason}");
    }
    // The job can resume once the aggregator's latest state is restored, so no agency is notified that the job has
    // ended.
    assert_eq!((f.finished.clone(), f.entries(KIND_END).len()), (None, 0));
    assert!(!f.coordinator.in_attempt());

    // Only one agency reconnects in time, and it claims more certified rounds than the aggregator has. The claim may be
    // true, and ending the job would be irreversible.
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.restart();
    f.connect_ahead(0, 4);
    f.run(ALL_EVENTS);
    f.advance_clock(10 * TIMEOUTS.rejoin);
    assert_eq!((f.finished.clone(), f.entries(KIND_END).len()), (None, 0));
}

#[test]
fn draining_finishes_the_running_attempt_and_begins_no_other() {
    let mut f = in_the_middle_of_an_upload();
    f.coordinator.drain();
    assert!(f.coordinator.in_attempt());
    f.nodes[0].hold = None;
    while f.send_held_message(0) {}
    assert!(!f.coordinator.in_attempt());
    assert_eq!(f.coordinator.state().completed, 2, "the running attempt must finish");
    for _ in 0..10 {
        f.advance_clock(TIMEOUTS.rejoin);
    }
    assert_eq!((f.coordinator.state().completed, f.finished.clone()), (2, None));
    // After a restart, the new aggregator process resumes the job.
    f.restart();
    f.connect_all();
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    assert_eq!(f.entries(KIND_ABORT).len(), 0);
}

#[test]
fn rejoin_wait_is_shortened_once_enough_agencies_are_back() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.restart();
    (1..5).for_each(|i| f.connect(i));
    f.run(ALL_EVENTS);
    // Four agencies suffice for a round, so the wait for the fifth is shortened to a tenth of the step timeout.
    f.advance_clock(TIMEOUTS.step / 10);
    assert!(f.coordinator.state().completed > 1, "{:?}", f.coordinator.progress());
}

#[test]
fn noiseless_job_waits_for_all_agencies_without_exhausting_its_attempts() {
    let mut f = Federation::without_noise();
    f.connect_all();
    f.run_to_round(1);
    // Five failures would exceed a round's attempt limit in a job that charges privacy budget.
    for _ in 0..5 {
        f.disconnect(2);
        f.run(ALL_EVENTS);
        f.advance_clock(TIMEOUTS.rejoin / 2);
        let progress = f.coordinator.progress();
        assert!(!f.coordinator.in_attempt() && progress.missing == ["c"], "{progress:?}");
        f.connect(2);
        f.run(1);
    }
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let has_all_survivors = |r: &serde_json::Value| names(&r["survivors"]).len() == 5;
    assert!(f.entries(KIND_ROUND).iter().all(has_all_survivors));
}
