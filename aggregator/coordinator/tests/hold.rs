//! Tests of holding (pausing) a job between attempts while another job runs.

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
fn hold_lets_the_attempt_finish_and_postpones_the_next() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.coordinator.hold();
    assert!(!f.coordinator.is_idle());
    f.now.millis += 7;
    f.run(ALL_EVENTS);
    assert!(f.coordinator.is_idle());
    assert_eq!((f.coordinator.state().completed, f.coordinator.last_attempt_millis()), (2, 7));
    // No agency times out while the job is held.
    for _ in 0..5 {
        f.advance_clock(TIMEOUTS.rejoin);
    }
    assert_eq!((f.coordinator.readiness(), &f.finished), (TurnReadiness::Ready, &None));
    let step = f.coordinator.progress().step;
    assert!(step.contains("waiting for its turn"), "{step}");
    f.release_hold();
    assert!(!f.coordinator.is_idle(), "the next attempt must start immediately");
    f.run(ALL_EVENTS);
    assert!(is_complete(&f), "{:?}", f.finished);
    let rounds = f.entries(KIND_ROUND);
    assert!(rounds.len() == 4 && rounds.iter().all(|round| round["attempt"] == 0), "{rounds:?}");
    assert!(f.entries(KIND_ABORT).is_empty());
}

#[test]
fn hold_released_within_an_attempt_has_no_effect() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.coordinator.hold();
    // Handle only three events, so that the attempt is still in progress.
    f.run(3);
    let update_count = f.durable_updates.len();
    f.release_hold();
    assert_eq!(f.durable_updates.len(), update_count);
    f.run(ALL_EVENTS);
    assert!(is_complete(&f), "{:?}", f.finished);
}

#[test]
fn hold_postpones_the_key_agreement() {
    let mut f = Federation::new();
    f.coordinator.hold();
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    f.connect_all();
    // Handle the five agencies' connection events, but not yet their replies to the offer.
    f.run(5);
    assert_eq!(f.coordinator.readiness(), TurnReadiness::AwaitingReplies);
    f.run(ALL_EVENTS);
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Ready);
    f.advance_clock(TIMEOUTS.gather + 1);
    assert_eq!(f.finished, None, "all agencies accepted before the deadline");
    f.release_hold();
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Running);
    f.run(ALL_EVENTS);
    assert!(is_complete(&f), "{:?}", f.finished);
}

/// Returns a federation in which two agencies left after the first round and reconnected while the job was held.
fn held_after_two_reconnected() -> Federation {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.train);
    assert!(f.coordinator.is_idle());
    f.coordinator.hold();
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    f.connect(0);
    f.connect(1);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.rejoin);
    assert_eq!((f.coordinator.readiness(), &f.finished), (TurnReadiness::Ready, &None));
    f
}

#[test]
fn agencies_that_reconnect_during_a_hold_join_the_next_attempt() {
    let mut f = held_after_two_reconnected();
    f.release_hold();
    f.run(ALL_EVENTS);
    for _ in 0..5 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert!(is_complete(&f), "{:?}", f.finished);
}

#[test]
fn rejoin_timeout_starts_when_the_hold_is_released() {
    let mut f = held_after_two_reconnected();
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL_EVENTS);
    f.release_hold();
    f.advance_clock(TIMEOUTS.rejoin - 1);
    assert_eq!(f.finished, None);
    f.advance_clock(1);
    let (complete, reason) = f.finished.clone().unwrap_or_default();
    assert!(!complete && reason.ends_with("missing: a, b"), "{reason}");
}
