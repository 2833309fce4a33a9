//! Tests of nodes that disconnect while a job is offered, and of restarts during an analysis.

use tributary_coordinator::record::{KIND_END, KIND_ROUND};
use tributary_coordinator::{Event, Refusal};
use tributary_secagg::{NodeIndex, NodeMessage};
use tributary_wire::reasons::stored::parse_refusal;

use crate::common::{Federation, TIMEOUTS};

/// Has four agencies accept the job. The fifth, `e`, receives the offer and disconnects, after deferring if `defers`.
fn lose_a_node(mut f: Federation, defers: bool) -> Federation {
    (0..4).for_each(|i| f.connect(i));
    f.run(1000);
    f.connect(4);
    f.run(1);
    f.discard_queued_events();
    if defers {
        f.queue_event(Event::Refused(NodeIndex(4), Refusal::NotYet, parse_refusal("not-approved")));
    }
    f.disconnect(4);
    f.advance_clock(1);
    f
}

#[test]
fn query_begins_without_a_node_that_died_during_the_offer() {
    let mut f = lose_a_node(Federation::for_query(), false);
    assert_eq!(f.finished, None);
    f.advance_clock(TIMEOUTS.step / 10);
    assert!(f.finished.as_ref().is_some_and(|(complete, _)| *complete), "{:?}", f.finished);
    assert_eq!(f.entries(KIND_ROUND)[0]["survivors"], serde_json::json!(["a", "b", "c", "d"]));
}

#[test]
fn query_allows_only_time_for_a_restart_to_a_node_that_awaited_its_steward() {
    let mut f = lose_a_node(Federation::for_query(), true);
    f.advance_clock(TIMEOUTS.step);
    assert!(f.coordinator.is_offered());
    f.advance_clock(TIMEOUTS.step);
    assert!(f.finished.as_ref().is_some_and(|(complete, _)| *complete), "{:?}", f.finished);
}

#[test]
fn another_agencys_steward_does_not_make_a_job_wait_for_a_dead_node() {
    let after_review = |mut f: Federation| {
        f.connect(0);
        f.run(1);
        f.discard_queued_events();
        f.queue_event(Event::Refused(NodeIndex(0), Refusal::NotYet, parse_refusal("not-approved")));
        f.run(1000);
        lose_a_node(f, false)
    };
    let mut f = after_review(Federation::for_query());
    f.advance_clock(TIMEOUTS.step / 10);
    assert!(f.finished.as_ref().is_some_and(|(complete, _)| *complete), "{:?}", f.finished);
    // An analysis needs the node, and its approval would be lost, so it allows time for a restart.
    let mut f = after_review(Federation::for_analysis());
    f.advance_clock(TIMEOUTS.step);
    assert_eq!(f.finished, None);
    f.advance_clock(TIMEOUTS.step);
    assert_eq!(f.finished, Some((false, "not every agency accepted in time; missing: e".into())));
}

#[test]
fn training_allows_time_for_a_restart_before_it_begins_without_a_node() {
    let mut f = lose_a_node(Federation::with_noise(4, ""), false);
    f.advance_clock(TIMEOUTS.step);
    assert!(f.coordinator.is_offered());
    f.advance_clock(TIMEOUTS.step);
    assert!(f.finished.as_ref().is_some_and(|(complete, _)| *complete), "{:?}", f.finished);
}

#[test]
fn analysis_that_needs_the_node_ends_soon_unless_its_steward_is_deciding() {
    let mut f = lose_a_node(Federation::for_analysis(), false);
    f.advance_clock(TIMEOUTS.step / 10);
    assert_eq!(f.finished, Some((false, "not every agency accepted in time; missing: e".into())));
    let mut f = lose_a_node(Federation::for_analysis(), true);
    f.advance_clock(TIMEOUTS.gather / 2);
    assert_eq!(f.finished, None);
}

/// Runs an analysis in which a node, and then the aggregator, restarts after the others have uploaded.
fn interrupt_analysis() -> Federation {
    let mut f = Federation::for_analysis();
    f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::SurvivorAck(_)));
    f.connect_all();
    f.advance_clock(1);
    f.connect(0);
    (0..3).for_each(|_| f.advance_clock(TIMEOUTS.step / 2));
    f.nodes[0].hold = None;
    if f.finished.is_none() {
        f.restart();
        f.connect_all();
        (0..5).for_each(|_| f.advance_clock(TIMEOUTS.step));
    }
    f
}

#[test]
fn interrupted_analysis_completes_with_one_charged_attempt_per_round() {
    let f = interrupt_analysis();
    assert!(f.finished.as_ref().is_some_and(|(complete, _)| *complete), "{:?}", f.finished);
    assert!(f.entries(KIND_ROUND)[0]["attempt"].as_u64().unwrap() > 0);
    assert_eq!(f.entries(KIND_END)[0]["attempts"], f.job.plan().rounds);
}
