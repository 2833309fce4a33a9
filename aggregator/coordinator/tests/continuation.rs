//! Tests of a job that continues another job's (its predecessor's) model: every node must have that model before the
//! first round, despite crashes.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::Event;
use tributary_coordinator::record::{KIND_MANIFEST, KIND_ROUND};

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

/// Returns a federation whose job was cancelled after its statistics round and two training rounds.
fn cancelled() -> Federation {
    let mut predecessor = Federation::new();
    predecessor.connect_all();
    predecessor.run_to_round(3);
    predecessor.queue_event(Event::Cancelled("cancelled by the operator".into()));
    predecessor.run(ALL_EVENTS);
    assert_eq!(predecessor.finished, Some((false, "cancelled by the operator".into())));
    predecessor
}

fn assert_completed(f: &Federation) {
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(rounds.len(), 3, "a continuing job has no statistics round");
    assert!(rounds.iter().all(|round| round["operation"] == "training"));
}

#[test]
fn predecessors_model_is_sent_once_to_every_node() {
    let predecessor = cancelled();
    let last = predecessor.coordinator.state().load().unwrap();
    let mut f = Federation::continuing(&predecessor);
    let first = f.coordinator.state().load().unwrap();
    assert_eq!((first.completed, &first.parameters), (0, &last.parameters));
    assert_eq!(first.normalisation, last.normalisation);
    assert_ne!(first.parameters, f.job.initial_state().parameters);
    assert_eq!(f.entries(KIND_MANIFEST)[0]["start"]["job"], predecessor.job.hash().to_string());
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_completed(&f);
    let recipients: Vec<u16> = f.sent_start_model.iter().map(|node| node.0).collect();
    assert_eq!(recipients, [0, 1, 2, 3, 4]);
    assert!(f.nodes.iter().all(|node| *node.state() == f.coordinator.state().load().unwrap()));
}

/// A node that reconnects before the first round is certified may have lost the model.
#[test]
fn predecessors_model_is_resent_after_an_aggregator_crash() {
    let predecessor = cancelled();
    let events_until_certified = {
        let mut f = Federation::continuing(&predecessor);
        f.connect_all();
        (0..).find(|_| f.coordinator.state().completed > 0 || f.run(1) == 0).unwrap()
    };
    let mut resent = 0;
    // Use every ninth event as a crash point, up to the certification of the first round.
    for crash_after in (5..events_until_certified).step_by(9) {
        let mut f = Federation::continuing(&predecessor);
        f.connect_all();
        f.run(crash_after);
        let before = f.sent_start_model.len();
        f.restart();
        f.connect_all();
        for _ in 0..20 {
            f.run(ALL_EVENTS);
            if f.finished.is_none() {
                f.advance_clock(TIMEOUTS.step);
            }
        }
        assert_completed(&f);
        resent += usize::from(before > 0 && f.sent_start_model.len() > before);
    }
    assert!(
        resent > 0,
        "at least one crash must fall between sending the model and the first certificate"
    );
}
