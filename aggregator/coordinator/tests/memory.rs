//! Tests that a coordinator keeps only the packed sum, a rotated segment and a few chunks in memory, and all other
//! model-sized data in scratch space.

#![allow(clippy::unwrap_used, clippy::panic)]

use tributary_coordinator::record::KIND_ROUND;
use tributary_secagg::{CHUNK_LANES, NodeMessage};

use crate::common::memory::{UNREADABLE, take_peak_bytes};
use crate::common::{Federation, TIMEOUTS};

/// An event limit that is high enough to drain the queue.
const ALL_EVENTS: usize = 100_000;

#[test]
fn peak_memory_of_a_round_is_the_sum_plus_a_segment_and_a_few_chunks() {
    let mut f = Federation::with_hidden("[1200, 1200]");
    let model_bytes = 4 * f.job.plan().layout.total();
    let main_operation = f.job.plan().main();
    let sum_bytes = main_operation.lanes().packed_bytes(main_operation.vector_len as usize);
    // A segment has under 2^21 values of eight bytes, however large the model is.
    let segment = main_operation.rotation(0).unwrap().segments().last().unwrap();
    let needed_bytes = sum_bytes + 8 * segment.len();
    // Reset the peak, because the initial parameters are generated in memory.
    take_peak_bytes();
    assert!(take_peak_bytes() < model_bytes / 20, "the initial parameters must not stay in memory");
    f.connect_all();
    f.run_to_round(1);
    let is_masked_done = |message: &NodeMessage| matches!(message, NodeMessage::MaskedDone(_));
    f.nodes.iter_mut().for_each(|node| node.hold = Some(is_masked_done));
    f.run(ALL_EVENTS);
    assert_eq!(f.nodes.iter().filter(|node| !node.held.is_empty()).count(), 4);
    for i in 0..4 {
        f.nodes[i].hold = None;
        assert!(f.send_held_message(i));
    }
    // All chunks of the last node have arrived, but it disconnects before sending `MaskedDone`. Its chunks must
    // therefore be subtracted from the sum.
    assert!(!f.nodes[4].held.is_empty());
    f.disconnect(4);
    f.advance_clock(TIMEOUTS.train);
    assert!(f.finished.clone().unwrap().0, "the job must complete");
    assert_eq!(f.entries(KIND_ROUND)[1]["dropped"], serde_json::json!(["e"]));
    // The allowance is ten chunks at four bytes per lane.
    let (peak, chunk_allowance_bytes) = (take_peak_bytes(), 10 * 4 * CHUNK_LANES);
    assert!(
        needed_bytes < peak && peak < needed_bytes + chunk_allowance_bytes,
        "{peak} bytes for a sum of {sum_bytes}"
    );
    assert!(
        chunk_allowance_bytes < model_bytes / 2,
        "the bound must be tight enough to detect a copy of the model"
    );
}

#[test]
fn a_model_that_cannot_be_read_back_halts_the_job_until_a_restart() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(2);
    // Every read from the mock disk now fails with the message "a bad sector".
    UNREADABLE.set(true);
    f.run(ALL_EVENTS);
    f.advance_clock(2 * TIMEOUTS.rejoin);
    assert_eq!((f.coordinator.state().completed, &f.finished), (2, &None));
    let step_text = f.coordinator.progress().step;
    assert!(
        step_text.contains("a bad sector") && step_text.contains("start the service again"),
        "{step_text}"
    );
    UNREADABLE.set(false);
    f.restart();
    f.connect_all();
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step);
    assert!(f.finished.clone().unwrap().0, "the job must complete");
}
