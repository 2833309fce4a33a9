//! Tests that a coordinator keeps only the packed sum and a few chunks in memory, and all other model-sized data in
//! scratch space.

#![allow(clippy::unwrap_used, clippy::panic)]

use tributary_coordinator::record::KIND_ROUND;
use tributary_secagg::{CHUNK_LANES, NodeMessage};

use crate::common::memory::{UNREADABLE, peak};
use crate::common::{Federation, TIMEOUTS};

const ALL: usize = 100_000;

#[test]
fn four_unfinished_uploads_a_dropout_and_the_step_take_the_sum_and_a_few_chunks() {
    let mut f = Federation::with_hidden("[1200, 1200]");
    let model = 4 * f.job.plan().layout.total();
    let main = f.job.plan().main();
    let sum = main.lanes().packed_bytes(main.vector_len as usize);
    // The first parameters are drawn in memory.
    peak();
    assert!(peak() < model / 20, "they stay there");
    f.connect_all();
    f.run_to_round(1);
    let is_end = |message: &NodeMessage| matches!(message, NodeMessage::MaskedDone(_));
    f.nodes.iter_mut().for_each(|node| node.hold = Some(is_end));
    f.run(ALL);
    assert_eq!(f.nodes.iter().filter(|node| !node.held.is_empty()).count(), 4);
    for i in 0..4 {
        f.nodes[i].hold = None;
        assert!(f.release(i));
    }
    // All chunks of the last node have arrived, and must be subtracted from the sum again.
    assert!(!f.nodes[4].held.is_empty());
    f.disconnect(4);
    f.advance_clock(TIMEOUTS.train);
    assert!(f.finished.clone().unwrap().0);
    assert_eq!(f.entries(KIND_ROUND)[1]["dropped"], serde_json::json!(["e"]));
    let (peak, chunks) = (peak(), 10 * 4 * CHUNK_LANES);
    assert!(sum < peak && peak < sum + chunks, "{peak} bytes for a sum of {sum}");
    assert!(chunks < model / 2, "the bound would let a copy pass");
}

#[test]
fn a_model_that_cannot_be_read_back_halts_the_job_until_a_restart() {
    let mut f = Federation::new();
    f.connect_all();
    f.run_to_round(2);
    UNREADABLE.set(true);
    f.run(ALL);
    f.advance_clock(2 * TIMEOUTS.rejoin);
    assert_eq!((f.coordinator.state().completed, &f.finished), (2, &None));
    let said = f.coordinator.progress().step;
    assert!(said.contains("a bad sector") && said.contains("start the service again"), "{said}");
    UNREADABLE.set(false);
    f.restart();
    f.connect_all();
    f.run(ALL);
    f.advance_clock(TIMEOUTS.step);
    assert!(f.finished.clone().unwrap().0);
}
