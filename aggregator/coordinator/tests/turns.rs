//! Tests of a job that yields its turn between attempts, so that another job can run.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::TurnReadiness;
use tributary_coordinator::record::{KIND_ABORT, KIND_ROUND};

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

fn is_complete(f: &Federation) -> bool {
    f.finished == Some((true, "all rounds are certified".into()))
}

#[test]
fn yielding_lets_the_attempt_finish_and_postpones_the_next() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.coordinator.yield_turn();
    assert!(!f.coordinator.is_idle());
    f.now.millis += 7;
    f.run(ALL_EVENTS);
    assert!(f.coordinator.is_idle());
    assert_eq!((f.coordinator.state().completed, f.coordinator.last_attempt_millis()), (2, 7));
    // No agency times out while the job lacks the turn.
    for _ in 0..5 {
        f.advance_clock(TIMEOUTS.rejoin);
    }
    assert_eq!((f.coordinator.readiness(), &f.finished), (TurnReadiness::Ready, &None));
    let step = f.coordinator.progress().step;
    assert!(step.contains("waiting for its turn"), "{step}");
    f.take_turn();
    assert!(!f.coordinator.is_idle(), "the next attempt must start immediately");
    f.run(ALL_EVENTS);
    assert!(is_complete(&f), "{:?}", f.finished);
    let rounds = f.entries(KIND_ROUND);
    assert!(rounds.len() == 4 && rounds.iter().all(|round| round["attempt"] == 0), "{rounds:?}");
    assert!(f.entries(KIND_ABORT).is_empty());
}

#[test]
fn turn_regained_within_an_attempt_has_no_effect() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.coordinator.yield_turn();
    // Handle only three events, so that the attempt is still in progress.
    f.run(3);
    let update_count = f.durable_updates.len();
    f.take_turn();
    assert_eq!(f.durable_updates.len(), update_count);
    f.run(ALL_EVENTS);
    assert!(is_complete(&f), "{:?}", f.finished);
}

#[test]
fn yielding_postpones_the_key_agreement() {
    let mut f = Federation::new();
    f.coordinator.yield_turn();
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    f.connect_all();
    // Handle the five agencies' connection events, but not yet their replies to the offer.
    f.run(5);
    assert_eq!(f.coordinator.readiness(), TurnReadiness::AwaitingReplies);
    f.run(ALL_EVENTS);
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Ready);
    f.advance_clock(TIMEOUTS.gather + 1);
    assert_eq!(f.finished, None, "all agencies accepted before the deadline");
    f.take_turn();
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Running);
    f.run(ALL_EVENTS);
    assert!(is_complete(&f), "{:?}", f.finished);
}

/// Returns a federation in which two agencies left after the first round and reconnected while the job lacked the turn.
fn yielded_after_two_reconnected() -> Federation {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.train);
    assert!(f.coordinator.is_idle());
    f.coordinator.yield_turn();
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    f.connect(0);
    f.connect(1);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.rejoin);
    assert_eq!((f.coordinator.readiness(), &f.finished), (TurnReadiness::Ready, &None));
    f
}

#[test]
fn agencies_that_reconnect_during_another_turn_join_the_next_attempt() {
    let mut f = yielded_after_two_reconnected();
    f.take_turn();
    f.run(ALL_EVENTS);
    for _ in 0..5 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert!(is_complete(&f), "{:?}", f.finished);
}

#[test]
fn rejoin_timeout_starts_when_the_job_finds_too_few_agencies() {
    let mut f = yielded_after_two_reconnected();
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL_EVENTS);
    f.take_turn();
    f.advance_clock(TIMEOUTS.rejoin - 1);
    assert!(!f.coordinator.is_held());
    f.advance_clock(1);
    assert!(f.coordinator.is_held());
    assert_eq!(f.coordinator.progress().waiting_for, ["a", "b"]);
}
