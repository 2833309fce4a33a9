//! Tests the scratch space, in which the aggregator keeps the chunks of unfinished uploads so that it can subtract them
//! from the sum if their sender drops out. No storage failure leaves a partial vector in an unmasked sum.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};

use tributary_secagg::{AbortReason, CHUNK_LANES, Digest, NodeMessage, Scratch};

use crate::common::attack::six_node_cluster;
use crate::common::malicious_node::{CHEATER, Round, VECTOR_LEN, set_of_six};
use crate::common::{Script, plain_sum, run};

/// Runs a round in which one node sends all its chunks, and then either stays silent until the deadline or sends a
/// `MaskedDone` with an invalid signature.
fn with_dropout(scratch: &Scratch, silently: bool) -> Round {
    let mut cluster = six_node_cluster();
    cluster.server = cluster.server.with_scratch(scratch.clone());
    let vectors = cluster.vectors(VECTOR_LEN);
    let view = cluster.view(0, 0, VECTOR_LEN as u32);
    let node = |from, message| match message {
        NodeMessage::MaskedDone(_) if from == CHEATER && silently => Vec::new(),
        NodeMessage::MaskedDone(mut done) if from == CHEATER => {
            done.root = Digest::ZERO;
            vec![done.into()]
        }
        other => vec![other],
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    (run(&mut cluster, &view, &vectors, script), vectors)
}

#[test]
fn partial_upload_is_subtracted_at_any_scratch_capacity() {
    // Capacities are in bytes, with 4 bytes per lane. The mock scratch file starts with arbitrary non-zero contents,
    // and chunks that do not fit into it stay in memory.
    for capacity in [0, 1000, 4 * CHUNK_LANES, 4 * VECTOR_LEN] {
        let scratch =
            Scratch::new(0, move || Ok(Cursor::new(vec![9_u8; capacity].into_boxed_slice())));
        for silently in [false, true] {
            let (outcome, vectors) = with_dropout(&scratch, silently);
            let rest = set_of_six(&[0, 1, 3, 4, 5]);
            assert!(outcome.unmasked.unwrap() == (plain_sum(&vectors, &rest), rest), "{capacity}");
        }
    }
}

/// A mock scratch file that discards all writes. Reading it returns zeros or an error.
struct FaultyMedium {
    returns_error: bool,
}

impl Read for FaultyMedium {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        into.fill(0);
        if self.returns_error { Err(io::Error::other("a bad sector")) } else { Ok(into.len()) }
    }
}

impl Write for FaultyMedium {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for FaultyMedium {
    fn seek(&mut self, _: SeekFrom) -> io::Result<u64> {
        Ok(0)
    }
}

#[test]
fn unreadable_scratch_aborts_the_attempt_without_blame() {
    for (read_fails, silently) in [(false, false), (false, true), (true, false), (true, true)] {
        let (outcome, _) = with_dropout(
            &Scratch::new(0, move || Ok(FaultyMedium { returns_error: read_fails })),
            silently,
        );
        let abort = outcome.aborted.unwrap();
        assert_eq!(abort.reason, AbortReason::Internal);
        assert!(outcome.unmasked.is_none() && abort.blamed.is_empty());
        // Only the invalid signature causes an eviction.
        assert_eq!(outcome.evicted.len(), usize::from(!silently));
    }
}
