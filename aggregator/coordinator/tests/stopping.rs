//! Tests of early stopping: the job ends for all parties, and no aggregator crash changes or loses the decision to
//! stop.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::record::{KIND_END, KIND_ROUND};

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

/// Settings for three training rounds, each followed by an evaluation. The nodes send zeros, so the metric never
/// improves and the job stops after the second evaluation.
const EARLY_STOPPING: &str = "\n[evaluation]\nbins = 4\nevery = 1\nkeep = \"best\"\n[evaluation.stopping]\n\
    metric = \"log_loss\"\npatience = 2\n";

fn operations(f: &Federation) -> Vec<String> {
    let rounds = f.entries(KIND_ROUND);
    rounds.iter().map(|r| r["operation"].as_str().unwrap().to_owned()).collect()
}

fn assert_stopped_early(f: &Federation) {
    let (complete, reason) = f.finished.clone().unwrap();
    assert!(complete && reason.contains("log_loss has not improved in 2 evaluations"), "{reason}");
    assert!(reason.contains("after 5 of 7 rounds"), "{reason}");
    assert_eq!(operations(f), ["statistics", "training", "evaluation", "training", "evaluation"]);
    assert_eq!(f.entries(KIND_END).len(), 1);
    assert_eq!(f.entries(KIND_END)[0]["rounds"], 5);
    assert_eq!(f.coordinator.state().outline().evaluations.as_ref().unwrap().sums.len(), 2);
}

#[test]
fn stagnant_metric_stops_the_job_early_at_all_parties() {
    let mut f = Federation::with_lines(EARLY_STOPPING);
    assert_eq!(f.job.plan().rounds, 7);
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_stopped_early(&f);
    // Each node derives from its own state that no round follows.
    let nodes = f.nodes.iter().map(|node| node.state());
    assert!(nodes.into_iter().all(|state| f.job.plan().next(state).is_none()));
}

/// A certified round is neither lost nor counted twice, whenever the aggregator crashes.
#[test]
fn a_crash_at_any_moment_leaves_the_same_history() {
    // Count the events of an uninterrupted run. Each iteration of the loop below runs a new job and crashes the
    // aggregator once, eleven events later than in the previous iteration.
    let events = {
        let mut f = Federation::with_lines(EARLY_STOPPING);
        f.connect_all();
        (0..).find(|_| f.run(1) == 0).unwrap()
    };
    for crash_after in (5..events).step_by(11) {
        let mut f = Federation::with_lines(EARLY_STOPPING);
        f.connect_all();
        f.run(crash_after);
        f.restart();
        f.connect_all();
        for _ in 0..20 {
            f.run(ALL_EVENTS);
            if f.finished.is_none() {
                f.advance_clock(TIMEOUTS.step);
            }
        }
        assert_stopped_early(&f);
    }
}

/// The last evaluation is certified and durable, and the aggregator crashes before it logs the job's end.
#[test]
fn a_crash_between_the_last_evaluation_and_the_end_starts_no_further_round() {
    let mut f = Federation::with_lines(EARLY_STOPPING);
    f.connect_all();
    f.run_to_round(5);
    let certified = f.durable_updates.iter().rposition(|step| step.certified.is_some()).unwrap();
    f.durable_updates.truncate(certified + 1);
    f.finished = None;
    f.restart();
    f.connect_all();
    for _ in 0..20 {
        f.run(ALL_EVENTS);
        if f.finished.is_none() {
            f.advance_clock(TIMEOUTS.step);
        }
    }
    assert_stopped_early(&f);
}

#[test]
fn a_node_that_missed_evaluations_gets_them_with_the_state() {
    let mut f = Federation::with_lines(&EARLY_STOPPING.replace("patience = 2", "patience = 3"));
    // A noise-free sum needs the whole roster, but the coordinator does not enforce that here: four agencies continue.
    f.connect_all();
    f.run_to_round(1);
    f.disconnect(4);
    f.run_to_round(4);
    f.connect(4);
    for _ in 0..20 {
        f.run(ALL_EVENTS);
        if f.finished.is_none() {
            f.advance_clock(TIMEOUTS.step);
        }
    }
    assert!(f.finished.as_ref().unwrap().0, "{:?}", f.finished);
    // `states` holds the certified states that were sent to nodes that missed rounds.
    assert!(!f.states.is_empty());
    let certified_state = &f.coordinator.state().load().unwrap();
    assert!(f.nodes[4].state().evaluations.is_some());
    assert_eq!(f.nodes[4].state(), certified_state);
}
