//! Tests that every node has the predecessor's model before a continuing job's first round, despite crashes.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::Event;
use tributary_coordinator::record::{KIND_MANIFEST, KIND_ROUND};

const ALL: usize = 100_000;

/// A job that was cancelled after its statistics and two rounds of training.
fn cancelled() -> Federation {
    let mut old = Federation::new();
    old.connect_all();
    old.run_to_round(3);
    old.event(Event::Cancelled("cancelled by the operator".into()));
    old.run(ALL);
    assert_eq!(old.finished, Some((false, "cancelled by the operator".into())));
    old
}

fn ended(f: &Federation) {
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(rounds.len(), 3, "no round of statistics");
    assert!(rounds.iter().all(|round| round["operation"] == "training"));
}

#[test]
fn the_next_job_begins_with_the_model_of_the_last_and_everybody_is_sent_it_once() {
    let old = cancelled();
    let last = old.coordinator.state().load().unwrap();
    let mut f = Federation::continuing(&old);
    let first = f.coordinator.state().load().unwrap();
    assert_eq!((first.completed, &first.parameters), (0, &last.parameters));
    assert_eq!(first.normalisation, last.normalisation);
    assert_ne!(first.parameters, f.job.initial_state().parameters);
    assert_eq!(f.entries(KIND_MANIFEST)[0]["start"]["job"], old.job.hash().to_string());
    f.connect_all();
    f.run(ALL);
    ended(&f);
    let started: Vec<u16> = f.started.iter().map(|node| node.0).collect();
    assert_eq!(started, [0, 1, 2, 3, 4]);
    assert!(f.nodes.iter().all(|node| *node.state() == f.coordinator.state().load().unwrap()));
}

/// A node that reconnects before the first round is certified may have lost the model.
#[test]
fn it_is_sent_again_to_whoever_was_away_and_after_a_crash_of_the_aggregator() {
    let old = cancelled();
    let events = {
        let mut f = Federation::continuing(&old);
        f.connect_all();
        (0..).find(|_| f.coordinator.state().completed > 0 || f.run(1) == 0).unwrap()
    };
    let mut again = 0;
    for at in (5..events).step_by(9) {
        let mut f = Federation::continuing(&old);
        f.connect_all();
        f.run(at);
        let before = f.started.len();
        f.restart();
        f.connect_all();
        for _ in 0..20 {
            f.run(ALL);
            if f.finished.is_none() {
                f.advance_clock(TIMEOUTS.step);
            }
        }
        ended(&f);
        again += usize::from(before > 0 && f.started.len() > before);
    }
    assert!(again > 0, "no crash came between the model and the first certificate");
}
