//! Tests of broken connections and slow downloads in every phase of a round.

#![allow(clippy::unwrap_used)]

use tributary_coordinator::Event;
use tributary_coordinator::record::{KIND_ABORT, KIND_ROUND};
use tributary_secagg::{NodeIndex, NodeMessage};

use crate::common::{Federation, TIMEOUTS};

const ALL_EVENTS: usize = 100_000;

/// Runs a job to the start of its first training round.
fn training(mut federation: Federation) -> Federation {
    federation.connect_all();
    federation.run_to_round(1);
    federation
}

fn expect_no_loss(f: &Federation, case: &str) {
    assert_eq!(
        f.finished,
        Some((true, "all rounds are certified".into())),
        "{case}: {:?}",
        f.notes
    );
    assert_eq!(f.entries(KIND_ABORT).len(), 0, "{case}");
    let has_everyone =
        |round: &serde_json::Value| round["survivors"].as_array().unwrap().len() == 5;
    assert!(f.entries(KIND_ROUND).iter().all(has_everyone), "{case}");
    assert!(f.states.is_empty() && f.coordinator.progress().missed_rounds.is_empty(), "{case}");
}

#[test]
fn a_reset_after_any_event_loses_nothing() {
    for nodes in [0..1, 0..5] {
        // A round has 35 events.
        for events in 0..40 {
            let mut f = training(Federation::with_noise(3, ""));
            f.run(events);
            nodes.clone().for_each(|node| f.reset(node));
            f.run(ALL_EVENTS);
            f.advance_clock(TIMEOUTS.step / 4);
            nodes.clone().for_each(|node| f.reconnect(node));
            f.run(ALL_EVENTS);
            expect_no_loss(&f, &format!("{nodes:?} after {events} events"));
        }
    }
}

#[test]
fn a_reset_before_any_frame_loses_nothing_and_repeats_no_chunk() {
    // A round has twelve frames for a node, of which three are chunks of the sum.
    for frames in 0..13 {
        let mut f = training(Federation::with_hidden("[370, 370]"));
        f.nodes[4].frames_until_reset = Some(frames);
        f.run(ALL_EVENTS);
        assert!(f.finished.is_none() && f.coordinator.progress().missing == ["e"], "{frames}");
        f.reconnect(4);
        f.run(ALL_EVENTS);
        expect_no_loss(&f, &format!("frame {frames}"));
        assert_eq!(f.nodes[4].sum_chunks, f.nodes[0].sum_chunks, "{frames}");
    }
}

#[test]
fn a_paid_attempt_waits_longer_for_a_node_that_it_needs() {
    for (outage, is_lost) in [(9 * TIMEOUTS.step, false), (10 * TIMEOUTS.step, true)] {
        // The noise of this job's attempts needs all five vectors.
        let mut f = training(Federation::with_noise(3, ""));
        f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::MaskedDone(_)));
        f.run(ALL_EVENTS);
        f.reset(0);
        f.run(ALL_EVENTS);
        f.advance_clock(outage);
        assert_eq!(f.entries(KIND_ABORT).len(), usize::from(is_lost));
        if !is_lost {
            f.nodes[0].hold = None;
            f.reconnect(0);
            f.run(ALL_EVENTS);
            expect_no_loss(&f, "an outage");
        }
    }
}

#[test]
fn an_unmasked_sum_is_kept_until_a_quorum_is_back() {
    let mut f = training(Federation::with_noise(3, ""));
    f.nodes
        .iter_mut()
        .for_each(|node| node.hold = Some(|message| matches!(message, NodeMessage::ResultAck(_))));
    f.run(ALL_EVENTS);
    (0..5).for_each(|node| f.reset(node));
    f.run(ALL_EVENTS);
    // This is longer than the phase's timeout.
    f.advance_clock(9 * TIMEOUTS.step);
    f.nodes.iter_mut().for_each(|node| node.hold = None);
    (0..5).for_each(|node| f.reconnect(node));
    f.run(ALL_EVENTS);
    expect_no_loss(&f, "all nodes");
}

#[test]
fn a_restarted_node_leaves_the_attempt_and_its_missed_rounds_are_counted() {
    let mut f = training(Federation::new());
    f.reset(0);
    f.connect(0);
    f.run_to_round(2);
    assert_eq!(f.entries(KIND_ROUND)[1]["survivors"], serde_json::json!(["b", "c", "d", "e"]));
    f.restart();
    assert_eq!(f.coordinator.progress().missed_rounds, [("a".to_owned(), 1)].into());
}

#[test]
fn a_download_that_advances_is_awaited_up_to_a_ceiling_for_its_size() {
    let mut f = training(Federation::with_hidden("[370, 370]"));
    f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::ResultAck(_)));
    f.run(ALL_EVENTS);
    let (start, bytes) = (f.now.millis, f.job.plan().traffic().round_bytes);
    while f.coordinator.state().completed == 1 {
        f.queue_event(Event::Computing(NodeIndex(0)));
        f.run(ALL_EVENTS);
        f.advance_clock(TIMEOUTS.step / 2);
    }
    // The slowest link carries 12.5 bytes in a millisecond.
    let ceiling = TIMEOUTS.train + bytes * 2 / 25;
    assert!(ceiling > 10 * TIMEOUTS.train);
    assert!((ceiling..ceiling + TIMEOUTS.step).contains(&(f.now.millis - start)));
}

#[test]
fn a_node_that_is_computing_may_reconnect_when_it_has_finished() {
    let mut f = training(Federation::with_noise(3, ""));
    f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::Ready(_)));
    f.run(ALL_EVENTS);
    f.reset(0);
    for _ in 0..2 * TIMEOUTS.train / (TIMEOUTS.step / 4) {
        f.queue_event(Event::Computing(NodeIndex(0)));
        f.run(ALL_EVENTS);
        f.advance_clock(TIMEOUTS.step / 4);
    }
    f.nodes[0].hold = None;
    f.reconnect(0);
    f.run(ALL_EVENTS);
    expect_no_loss(&f, "a long computation");
}

#[test]
fn a_reset_while_another_job_has_the_turn_costs_no_round() {
    let mut f = training(Federation::with_noise(3, ""));
    f.coordinator.yield_turn();
    f.run(ALL_EVENTS);
    f.reset(0);
    f.run(ALL_EVENTS);
    f.take_turn();
    f.run(ALL_EVENTS);
    f.reconnect(0);
    f.run(ALL_EVENTS);
    expect_no_loss(&f, "between attempts");
}
