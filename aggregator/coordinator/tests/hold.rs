//! A job that is held while another one has its turn.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::Standing;
use tributary_coordinator::record::{KIND_ABORT, KIND_ROUND};

const ALL: usize = 100_000;

fn is_complete(f: &Federation) -> bool {
    f.finished == Some((true, "all rounds are certified".into()))
}

#[test]
fn the_running_attempt_ends_and_the_next_one_begins_when_the_job_may_go_on() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.coordinator.hold();
    assert!(!f.coordinator.rests());
    f.now.millis += 7;
    f.run(ALL);
    assert!(f.coordinator.rests());
    assert_eq!((f.coordinator.state().completed, f.coordinator.last_attempt()), (2, 7));
    // No agency times out while the job is held.
    for _ in 0..5 {
        f.pass(TIMEOUTS.rejoin);
    }
    assert_eq!((f.coordinator.standing(), &f.finished), (Standing::Ready, &None));
    let step = f.coordinator.progress().step;
    assert!(step.contains("waits for its turn"), "{step}");
    f.go_on();
    assert!(!f.coordinator.rests(), "at once");
    f.run(ALL);
    assert!(is_complete(&f), "{:?}", f.finished);
    let rounds = f.entries(KIND_ROUND);
    assert!(rounds.len() == 4 && rounds.iter().all(|round| round["attempt"] == 0), "{rounds:?}");
    assert!(f.entries(KIND_ABORT).is_empty());
}

#[test]
fn a_job_that_need_not_wait_is_not_changed_by_a_hold() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.coordinator.hold();
    f.run(3);
    let steps = f.steps.len();
    f.go_on();
    assert_eq!(f.steps.len(), steps);
    f.run(ALL);
    assert!(is_complete(&f), "{:?}", f.finished);
}

#[test]
fn keys_are_agreed_on_when_it_is_the_jobs_turn() {
    let mut f = Federation::new();
    f.coordinator.hold();
    assert_eq!(f.coordinator.standing(), Standing::Away);
    f.connect_all();
    f.run(5);
    assert_eq!(f.coordinator.standing(), Standing::Asking);
    f.run(ALL);
    assert_eq!(f.coordinator.standing(), Standing::Ready);
    f.pass(TIMEOUTS.gather + 1);
    assert_eq!(f.finished, None, "everybody has accepted in time");
    f.go_on();
    assert_eq!(f.coordinator.standing(), Standing::Running);
    f.run(ALL);
    assert!(is_complete(&f), "{:?}", f.finished);
}

/// After the first round two agencies leave, the job is held, and they come back.
fn held_while_two_are_away() -> Federation {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL);
    f.pass(TIMEOUTS.train);
    assert!(f.coordinator.rests());
    f.coordinator.hold();
    assert_eq!(f.coordinator.standing(), Standing::Away);
    f.connect(0);
    f.connect(1);
    f.run(ALL);
    f.pass(TIMEOUTS.rejoin);
    assert_eq!((f.coordinator.standing(), &f.finished), (Standing::Ready, &None));
    f
}

#[test]
fn agencies_that_come_back_meanwhile_are_in_the_next_attempt() {
    let mut f = held_while_two_are_away();
    f.go_on();
    f.run(ALL);
    for _ in 0..5 {
        f.pass(TIMEOUTS.step);
    }
    assert!(is_complete(&f), "{:?}", f.finished);
}

#[test]
fn agencies_that_leave_meanwhile_are_waited_for_from_then_on() {
    let mut f = held_while_two_are_away();
    f.disconnect(0);
    f.disconnect(1);
    f.run(ALL);
    f.go_on();
    f.pass(TIMEOUTS.rejoin - 1);
    assert_eq!(f.finished, None);
    f.pass(1);
    let (complete, reason) = f.finished.clone().unwrap_or_default();
    assert!(!complete && reason.ends_with("missing: a, b"), "{reason}");
}
