//! Tests that every node has the predecessor's model before a continuing job's first round, despite crashes.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::Event;
use tributary_coordinator::record::{KIND_MANIFEST, KIND_ROUND};

const ALL_EVENTS: usize = 100_000;

/// A job that was cancelled after its statistics and two rounds of training.
fn cancelled() -> Federation {
    let mut old = Federation::new();
    old.connect_all();
    old.run_to_round(3);
    old.event(Event::Cancelled("cancelled by the operator".into()));
    old.run(ALL_EVENTS);
    assert_eq!(old.finished, Some((false, "cancelled by the operator".into())));
    old
}

fn assert_completed(f: &Federation) {
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(rounds.len(), 3, "no round of statistics");
    assert!(rounds.iter().all(|round| round["operation"] == "training"));
}

#[test]
fn predecessors_model_is_sent_once_to_every_node() {
    let old = cancelled();
    let last = old.coordinator.state().load().unwrap();
    let mut f = Federation::continuing(&old);
    let first = f.coordinator.state().load().unwrap();
    assert_eq!((first.completed, &first.parameters), (0, &last.parameters));
    assert_eq!(first.normalisation, last.normalisation);
    assert_ne!(first.parameters, f.job.initial_state().parameters);
    assert_eq!(f.entries(KIND_MANIFEST)[0]["start"]["job"], old.job.hash().to_string());
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_completed(&f);
    let started: Vec<u16> = f.sent_start_model.iter().map(|node| node.0).collect();
    assert_eq!(started, [0, 1, 2, 3, 4]);
    assert!(f.nodes.iter().all(|node| *node.state() == f.coordinator.state().load().unwrap()));
}

/// A node that reconnects before the first round is certified may have lost the model.
#[test]
fn predecessors_model_is_resent_after_an_aggregator_crash() {
    let old = cancelled();
    let events = {
        let mut f = Federation::continuing(&old);
        f.connect_all();
        (0..).find(|_| f.coordinator.state().completed > 0 || f.run(1) == 0).unwrap()
    };
    let mut resent = 0;
    for at in (5..events).step_by(9) {
        let mut f = Federation::continuing(&old);
        f.connect_all();
        f.run(at);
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
    assert!(resent > 0, "no crash came between the model and the first certificate");
}
