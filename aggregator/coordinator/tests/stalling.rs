//! Tests of agencies that delay an attempt: deadline extensions, lateness and additional upload turns. A turn is a
//! node's permission to upload. An upload counts as stalled after a quarter of the protocol step timeout without
//! progress. Nodes 0 to 4 belong to the agencies `a` to `e`.

use crate::common;

use common::{Federation, TIMEOUTS};
use tributary_coordinator::record::{KIND_ABORT, KIND_ROUND};
use tributary_coordinator::{Event, JobPhase};
use tributary_secagg::{NodeIndex, NodeMessage};

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

/// Hidden layer widths that make a vector four chunks long.
const WIDE: &str = "[450, 450]";

fn is_upload(message: &NodeMessage) -> bool {
    matches!(message, NodeMessage::MaskedChunk(_) | NodeMessage::MaskedDone(_))
}

#[allow(clippy::unwrap_used)]
fn names(value: &serde_json::Value) -> Vec<&str> {
    value.as_array().unwrap().iter().map(|v| v.as_str().unwrap()).collect()
}

fn hold_messages(f: &mut Federation, nodes: &[usize], is_held: fn(&NodeMessage) -> bool) {
    nodes.iter().for_each(|i| f.nodes[*i].hold = Some(is_held));
}

fn clear_holds(f: &mut Federation) {
    f.nodes.iter_mut().for_each(|n| n.hold = None);
    f.nodes.iter_mut().for_each(|n| n.held.clear());
}

fn assert_done(f: &mut Federation) {
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert_eq!(f.finished, Some((true, "all rounds are certified".into())));
}

#[test]
fn repeated_chunk_does_not_extend_the_deadline() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0], is_upload);
    f.run(ALL_EVENTS);
    let chunk = f.nodes[0].held[0].clone();
    for _ in 0..4 {
        f.nodes[0].held.push_front(chunk.clone());
        f.send_held_message(0);
        f.advance_clock(TIMEOUTS.train / 2);
    }
    let rounds = f.entries(KIND_ROUND);
    assert!(rounds.len() > 1, "a repeated chunk must not keep the round open");
    assert_eq!(names(&rounds[1]["late"]), ["a"]);
    assert_eq!(names(&rounds[1]["dropped"]), ["a"]);
}

/// Each agency of a query reserves privacy budget for three attempts.
#[test]
fn query_is_retried_after_a_broken_upload() {
    let mut f = Federation::for_query();
    hold_messages(&mut f, &[0, 1, 2, 3, 4], is_upload);
    f.connect_all();
    f.run(ALL_EVENTS);
    assert_eq!(f.coordinator.stage(), "uploading");
    f.disconnect(0);
    f.disconnect(1);
    f.advance_clock(TIMEOUTS.train);
    assert_eq!((f.entries(KIND_ABORT).len(), &f.finished), (1, &None));
    clear_holds(&mut f);
    f.connect(0);
    f.connect(1);
    assert_done(&mut f);
}

/// Each of 25 upload messages (four chunks and a `MaskedDone` from each of five nodes) arrives just within the training
/// timeout. Together they take longer than the hard deadline would allow if all nodes uploaded concurrently, in one
/// batch.
#[test]
fn hard_deadline_grows_with_the_number_of_upload_batches() {
    let mut f = Federation::with_hidden(WIDE);
    f.set_uploads(1);
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0, 1, 2, 3, 4], is_upload);
    f.run(ALL_EVENTS);
    let started = f.now.millis;
    while let Some(i) = (0..5).find(|i| !f.nodes[*i].held.is_empty()) {
        f.advance_clock(TIMEOUTS.train - 1);
        f.send_held_message(i);
    }
    assert!(f.now.millis - started > 20 * TIMEOUTS.train);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[1]["survivors"]), ["a", "b", "c", "d", "e"]);
}

/// One node may upload at a time, and stalled uploads admit at most two more, so at most three uploads run
/// concurrently. Nodes without a turn are not late.
#[test]
fn only_nodes_with_an_upload_turn_count_as_late() {
    let mut f = Federation::new();
    f.set_uploads(1);
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0, 1, 2, 3, 4], is_upload);
    f.run(ALL_EVENTS);
    let turns = |f: &Federation| -> Vec<usize> {
        (0..5).filter(|i| !f.nodes[*i].held.is_empty()).collect()
    };
    assert_eq!(turns(&f), [0]);
    f.advance_clock(TIMEOUTS.step / 4);
    assert_eq!(turns(&f), [0, 1]);
    for _ in 0..8 {
        f.advance_clock(TIMEOUTS.step / 4);
    }
    assert_eq!(turns(&f), [0, 1, 2], "concurrent uploads must stay bounded");
    clear_holds(&mut f);
    f.advance_clock(TIMEOUTS.train);
    let aborts = f.entries(KIND_ABORT);
    assert_eq!(names(&aborts[0]["late"]), ["a", "b", "c"]);
    assert_done(&mut f);
}

/// A stalled upload is detected even while another upload makes progress.
#[test]
fn each_stalled_upload_admits_one_more_upload() {
    let mut f = Federation::with_hidden(WIDE);
    f.set_uploads(2);
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0, 1, 2, 3], is_upload);
    f.run(ALL_EVENTS);
    let just_below_stall_time = TIMEOUTS.step / 4 - 1;
    f.send_held_message(1);
    f.advance_clock(just_below_stall_time);
    f.send_held_message(1);
    assert!(f.nodes[2].held.is_empty(), "no upload has stalled yet");
    f.advance_clock(just_below_stall_time);
    assert!(
        !f.nodes[2].held.is_empty(),
        "node a's stall must admit node c while node b progresses"
    );
    for _ in 0..4 {
        f.send_held_message(1);
        f.send_held_message(2);
        f.advance_clock(1);
    }
    assert!(f.nodes[3].held.len() > 1, "node d must get a turn once b and c have finished");
    while f.send_held_message(3) || f.send_held_message(2) {}
    clear_holds(&mut f);
    // Node e's messages were never held, so only node a is late.
    f.advance_clock(TIMEOUTS.train);
    assert_eq!(names(&f.entries(KIND_ROUND)[1]["late"]), ["a"]);
    assert_done(&mut f);
}

#[test]
fn late_agency_is_logged_and_suspended_for_the_next_round() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    f.nodes[1].mute = true;
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.train);
    f.nodes[1].mute = false;
    assert_done(&mut f);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(rounds[0].get("late"), None, "no agency is late in the first round");
    assert_eq!(names(&rounds[1]["late"]), ["b"]);
    assert_eq!(names(&rounds[2]["cohort"]), ["a", "c", "d", "e"]);
    assert_eq!(names(&rounds[3]["cohort"]), ["a", "b", "c", "d", "e"]);
}

#[test]
fn stragglers_get_one_step_timeout_after_a_quorum_has_signed() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[4], |m| matches!(m, NodeMessage::ResultAck(_)));
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step - 1);
    assert_eq!(f.coordinator.state().completed, 1);
    f.advance_clock(1);
    assert!(f.coordinator.state().completed > 1);
    assert_eq!(names(&f.entries(KIND_ROUND)[1]["late"]), ["e"]);
}

/// With a large model, a node with a slow network connection may simply need longer to download the sum.
#[test]
fn stragglers_get_as_long_again_as_the_quorum_took() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0, 1, 2, 3, 4], |m| matches!(m, NodeMessage::ResultAck(_)));
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step * 2);
    let quorum = usize::from(f.job.plan().thresholds.quorum);
    (0..quorum).for_each(|i| assert!(f.send_held_message(i)));
    f.advance_clock(TIMEOUTS.step * 2 - 1);
    assert_eq!(f.coordinator.state().completed, 1);
    f.advance_clock(1);
    assert_eq!(f.coordinator.state().completed, 2);
}

/// A node that has left does not count towards the quorum of signatures, so the coordinator must keep waiting for the
/// other nodes.
#[test]
fn training_timeout_applies_until_a_quorum_has_signed() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    let quorum = usize::from(f.job.plan().thresholds.quorum);
    let is_result_ack = |m: &NodeMessage| matches!(m, NodeMessage::ResultAck(_));
    hold_messages(&mut f, &[0, 1, 2, 3, 4], is_result_ack);
    f.run(ALL_EVENTS);
    f.disconnect(4);
    f.run(ALL_EVENTS);
    (0..quorum - 1).for_each(|i| assert!(f.send_held_message(i)));
    f.advance_clock(TIMEOUTS.step * 2);
    assert_eq!(f.coordinator.state().completed, 1, "the round must wait for a quorum");
    assert!(f.send_held_message(quorum - 1));
    f.advance_clock(TIMEOUTS.step);
    assert_eq!(f.coordinator.state().completed, 2);
}

#[test]
fn leaving_after_the_upload_grant_is_logged_and_suspends_the_node() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0, 3], is_upload);
    f.run(ALL_EVENTS);
    f.disconnect(3);
    f.connect(3);
    f.run(ALL_EVENTS);
    f.nodes.iter_mut().for_each(|n| n.hold = None);
    while f.send_held_message(0) {}
    assert_done(&mut f);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[1]["gone"]), ["d"]);
    assert_eq!(names(&rounds[2]["cohort"]), ["a", "b", "c", "e"]);
    assert_eq!(names(&rounds[3]["cohort"]), ["a", "b", "c", "d", "e"]);
}

/// A late agency is suspended for the next attempt. An attempt that cannot start does not count towards that
/// suspension.
#[test]
fn waiting_does_not_shorten_a_suspension() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(1);
    // One agency leaves before the upload grant and another is late, which leaves too few.
    f.nodes[4].mute = true;
    f.disconnect(0);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.train);
    let abort = &f.entries(KIND_ABORT)[0];
    assert_eq!((names(&abort["late"]), abort.get("gone")), (vec!["e"], None));
    f.nodes[4].mute = false;
    f.disconnect(1);
    f.run(ALL_EVENTS);
    // A suspended agency is invited if too few others are connected, but here the cohort is too small even with it.
    f.advance_clock(TIMEOUTS.step);
    assert_eq!(f.coordinator.progress().phase, JobPhase::Waiting);
    f.connect(0);
    f.connect(1);
    assert_done(&mut f);
    let rounds = f.entries(KIND_ROUND);
    assert_eq!(names(&rounds[1]["cohort"]), ["a", "b", "c", "d"]);
    assert_eq!(names(&rounds[2]["cohort"]), ["a", "b", "c", "d", "e"]);
}

/// However long an upload stalls, only one other node gets an additional turn because of it.
#[test]
fn one_stall_admits_only_one_extra_upload() {
    let mut f = Federation::with_hidden(WIDE);
    f.set_uploads(1);
    f.connect_all();
    f.run_to_round(1);
    hold_messages(&mut f, &[0, 1, 2], is_upload);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step / 4);
    for _ in 0..4 {
        f.send_held_message(1);
        f.advance_clock(TIMEOUTS.step / 4 - 1);
    }
    assert_eq!(f.nodes[1].held.len(), 1, "node a's stall must admit node b");
    assert!(f.nodes[2].held.is_empty(), "node a's stall must not admit a second upload");
}

#[test]
fn a_node_that_is_still_computing_renews_the_deadline_up_to_a_limit() {
    // Each case has the elapsed time in halves of the training timeout, the node that reports that it is computing, and
    // whether the round completes without node 0. The limit is 20 timeouts, or 40 halves.
    for (halves, computing, round_completes) in [(30, 0, false), (4, 1, true), (42, 0, true)] {
        let mut f = Federation::new();
        f.connect_all();
        f.run_to_round(1);
        hold_messages(&mut f, &[0], |message| !matches!(message, NodeMessage::RoundCommit(_)));
        f.run(ALL_EVENTS);
        for _ in 0..halves {
            f.queue_event(Event::Computing(NodeIndex(computing)));
            f.advance_clock(TIMEOUTS.train / 2);
        }
        assert_eq!(f.entries(KIND_ROUND).len() > 1, round_completes, "{halves} {computing}");
    }
}
