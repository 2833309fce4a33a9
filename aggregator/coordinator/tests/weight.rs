//! Tests of jobs that wait for the agencies with most of their weight.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_coordinator::record::{KIND_ABORT, KIND_END, KIND_ROUND};
use tributary_coordinator::{Event, Refusal, TurnReadiness};
use tributary_secagg::{NodeIndex, NodeMessage};
use tributary_wire::reasons::HoldCause;
use tributary_wire::reasons::stored::parse_refusal;
use tributary_wire::session::{RefusalDetail, ReportCode};

use crate::common::{Federation, TIMEOUTS};

/// The agency `a` has most of the weight.
const UNEQUAL: [u64; 5] = [20_000, 100, 100, 100, 100];

fn require_two_thirds(f: &mut Federation, excused: &[&str]) {
    let excused: Vec<String> = excused.iter().map(ToString::to_string).collect();
    f.coordinator.require_weight(f.now, 2.0 / 3.0, &excused);
}

fn offered(declared: [u64; 5]) -> Federation {
    let mut f = Federation::with_records(&declared);
    require_two_thirds(&mut f, &[]);
    f
}

/// Returns a job whose second round has just begun.
fn running(declared: [u64; 5]) -> Federation {
    let mut f = offered(declared);
    f.connect_all();
    f.run_to_round(1);
    f
}

/// Lets every time limit pass.
fn wait(f: &mut Federation) {
    (0..30).for_each(|_| f.advance_clock(TIMEOUTS.train));
}

fn refuse(f: &mut Federation, refusal: Refusal) {
    f.queue_event(Event::Refused(NodeIndex(0), refusal, parse_refusal("not-approved")));
}

fn rounds_without_a(f: &Federation) -> usize {
    f.entries(KIND_ROUND).iter().filter(|round| round["survivors"][0] != "a").count()
}

/// Asserts that the job comes to be held for `a`, and that the others have paid for no round after the first `completed`.
fn assert_waits_for_a(f: &mut Federation, completed: u32) {
    wait(f);
    let progress = f.coordinator.progress();
    assert!(progress.held_since.is_some() && progress.round == completed, "{progress:?}");
    assert_eq!(progress.missing_weight.unwrap().agencies, ["a"]);
    assert_eq!(f.nodes[1].last_charge.map(|(round, _)| round), completed.checked_sub(1));
}

fn assert_completes_with_a(f: &mut Federation) {
    wait(f);
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
    assert_eq!(f.entries(KIND_END)[0]["attempts"], f.job.plan().rounds);
    assert_eq!(rounds_without_a(f), 0);
}

fn assert_completes_once_a_is_excused(f: &mut Federation) {
    require_two_thirds(f, &["a"]);
    f.request_hold(false);
    wait(f);
    assert!(matches!(f.finished, Some((true, _))), "{:?}", f.coordinator.progress());
}

#[test]
fn statistics_training_and_evaluation_wait_for_a_disconnected_agency_across_a_restart() {
    let last = offered(UNEQUAL).job.plan().rounds - 1;
    for round in [0, 1, last] {
        let mut f = offered(UNEQUAL);
        f.connect_all();
        while !f.coordinator.in_attempt() {
            f.run(1);
        }
        f.run_to_round(round);
        f.disconnect(0);
        assert_waits_for_a(&mut f, round);
        f.restart();
        require_two_thirds(&mut f, &[]);
        (1..5).for_each(|i| f.connect(i));
        assert_waits_for_a(&mut f, round);
        f.connect(0);
        assert_completes_with_a(&mut f);
    }
}

#[test]
fn exactly_two_thirds_are_enough() {
    for (largest, is_finished) in [(200, true), (201, false)] {
        let mut f = running([largest, 100, 100, 100, 100]);
        f.disconnect(0);
        wait(&mut f);
        assert_eq!(f.finished.is_some(), is_finished);
    }
}

#[test]
fn paused_agency_holds_the_job_after_one_step() {
    let mut f = running(UNEQUAL);
    refuse(&mut f, Refusal::NotYet);
    f.advance_clock(1);
    assert!(!f.coordinator.is_held());
    f.advance_clock(TIMEOUTS.step);
    assert!(f.coordinator.is_held());
    f.queue_event(Event::Accepted(NodeIndex(0)));
    assert_completes_with_a(&mut f);
}

#[test]
fn agency_that_is_always_late_costs_no_budget() {
    for recovers in [true, false] {
        let mut f = running(UNEQUAL);
        f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::Ready(_)));
        assert_waits_for_a(&mut f, 1);
        if recovers {
            f.nodes[0].hold = None;
            assert_completes_with_a(&mut f);
        } else {
            assert_completes_once_a_is_excused(&mut f);
        }
    }
}

#[test]
fn lasting_failure_of_the_largest_agency_does_not_end_the_job() {
    let mut f = running(UNEQUAL);
    f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::Ready(_)));
    for attempt in 0..5 {
        let (node, code) = (NodeIndex(0), ReportCode::BudgetSpent);
        f.queue_event(Event::Reported { node, round: 1, attempt, code, text: code.to_string() });
        f.advance_clock(0);
        f.advance_clock(2 * TIMEOUTS.step);
    }
    assert_waits_for_a(&mut f, 1);
}

#[test]
fn uploads_that_always_fail_hold_the_job_after_three_rounds() {
    let mut f = running(UNEQUAL);
    f.nodes[0].hold =
        Some(|message| matches!(message, NodeMessage::MaskedChunk(_) | NodeMessage::MaskedDone(_)));
    f.advance_clock(0);
    assert_waits_for_a(&mut f, 4);
    f.restart();
    require_two_thirds(&mut f, &[]);
    f.connect_all();
    assert_waits_for_a(&mut f, 4);
    assert_eq!(f.coordinator.hold_cause(), Some(HoldCause::Dropouts));
    assert_completes_once_a_is_excused(&mut f);
}

#[test]
fn agency_that_has_left_holds_the_job_without_blocking_other_jobs() {
    let mut f = running(UNEQUAL);
    refuse(&mut f, Refusal::Final);
    assert_waits_for_a(&mut f, 1);
    assert_eq!(f.coordinator.readiness(), TurnReadiness::Blocked);
    assert_completes_once_a_is_excused(&mut f);
}

#[test]
fn job_begins_without_the_largest_agency_only_if_that_is_excused() {
    for refusal in [None, Some(Refusal::NotYet), Some(Refusal::UnreadableDataset)] {
        let mut f = offered(UNEQUAL);
        if let Some(refusal) = refusal {
            f.connect(0);
            f.run(1);
            f.discard_queued_events();
            refuse(&mut f, refusal);
        }
        (1..5).for_each(|i| f.connect(i));
        assert_waits_for_a(&mut f, 0);
        assert_completes_once_a_is_excused(&mut f);
    }
}

#[test]
fn a_small_agency_that_prepares_its_records_is_not_excused_with_the_largest() {
    let mut f = Federation::with_records(&[20_000, 100, 100, 100, 100, 100]);
    require_two_thirds(&mut f, &[]);
    let mut reason = parse_refusal("not-approved");
    reason.detail = Some(RefusalDetail::Preparing);
    for node in [0, 5] {
        f.connect(node.into());
        f.run(1);
        f.discard_queued_events();
        f.queue_event(Event::Refused(NodeIndex(node), Refusal::NotYet, reason.clone()));
        f.run(1);
    }
    (1..5).for_each(|i| f.connect(i));
    assert_waits_for_a(&mut f, 0);
    require_two_thirds(&mut f, &["a"]);
    wait(&mut f);
    assert_eq!(f.coordinator.progress().round, 0);
    f.connect(5);
    assert_completes_once_a_is_excused(&mut f);
    assert_eq!(f.entries(KIND_ROUND)[0]["survivors"], serde_json::json!(["b", "c", "d", "e", "f"]));
}

#[test]
fn agency_that_misses_key_agreements_gets_another() {
    let mut f = offered(UNEQUAL);
    f.nodes[0].mute = true;
    f.connect_all();
    assert_waits_for_a(&mut f, 0);
    f.nodes[0].mute = false;
    f.connect(0);
    assert_completes_with_a(&mut f);
}

#[test]
fn excusing_one_agency_does_not_excuse_another() {
    let mut f = running([1000, 1000, 100, 100, 100]);
    require_two_thirds(&mut f, &["b"]);
    f.disconnect(0);
    assert_waits_for_a(&mut f, 1);
}

#[test]
fn going_on_is_not_offered_to_too_few_agencies() {
    let mut f = running(UNEQUAL);
    f.disconnect(0);
    f.disconnect(1);
    wait(&mut f);
    assert!(f.coordinator.is_held() && f.coordinator.missing_weight().is_none());
}

#[test]
fn a_small_agency_that_refreshes_its_records_is_awaited_for_the_training_timeout() {
    for returns in [true, false] {
        let (mut f, mut reason) = (running([100; 5]), parse_refusal("not-approved"));
        reason.detail = Some(RefusalDetail::Preparing);
        f.queue_event(Event::Refused(NodeIndex(0), Refusal::NotYet, reason));
        (0..4).for_each(|_| f.advance_clock(TIMEOUTS.step));
        assert_eq!(f.coordinator.progress().round, 1);
        assert!(f.entries(KIND_ABORT)[0].to_string().contains("records are being prepared"));
        if returns {
            f.queue_event(Event::Accepted(NodeIndex(0)));
            assert_completes_with_a(&mut f);
        } else {
            wait(&mut f);
            assert!(matches!(f.finished, Some((true, _))) && rounds_without_a(&f) > 0);
        }
    }
}

/// Returns a job with several targets that has lost an agency in its second round.
fn without_labels_of(agency: usize) -> Federation {
    let mut f = Federation::with_targets();
    require_two_thirds(&mut f, &[]);
    f.connect_all();
    f.run_to_round(1);
    f.disconnect(agency);
    f
}

#[test]
fn a_job_waits_for_the_only_agency_that_offers_a_target() {
    let mut f = without_labels_of(0);
    assert_waits_for_a(&mut f, 1);
    let missing = f.coordinator.missing_weight().unwrap();
    assert_eq!(missing.to_string(), "without a, no agency offers labels for part");
    assert_completes_once_a_is_excused(&mut f);
}

#[test]
fn a_job_goes_on_if_others_offer_every_target() {
    let mut f = without_labels_of(1);
    wait(&mut f);
    assert!(matches!(f.finished, Some((true, _))), "{:?}", f.coordinator.progress());
}
