//! Malicious uploads: too short, too long, endless, out of order, out of turn, or masked for the wrong node set. The
//! sender is evicted, its vector is excluded, and the other nodes complete the round. The last argument of
//! `assert_cheater_evicted` states whether the vector is in the sum. The vector stays in the sum only if the sender
//! cheated after a complete upload.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests may panic")]

use crate::common;

use std::collections::BTreeMap;

use common::attack::six_node_cluster;
use common::malicious_node::{
    CHEATER, Round, assert_cheater_evicted, assert_cheating_proven, cheat, set_of_six,
};
use common::{Cluster, Outcome, Script, plain_sum, run};
use tributary_secagg::messages::{Kind, MaskedChunk, MaskedDone, SignedMessage as _};
use tributary_secagg::{Digest, LaneBits, NodeIndex, NodeMessage, NodeSet, RoundView, hash};

/// Runs a round in which `change` alters the second chunk of the cheating node's upload. The vector has 65,540 lanes: a
/// full chunk of 65,536, and a second chunk of 4.
fn run_with_altered_second_chunk(change: fn(MaskedChunk) -> Vec<MaskedChunk>) -> Round {
    cheat(Kind::MaskedChunk, move |_, message| match message {
        NodeMessage::MaskedChunk(chunk) if chunk.index == 1 => {
            change(chunk).into_iter().map(NodeMessage::from).collect()
        }
        other => vec![other],
    })
}

#[test]
fn upload_of_the_wrong_length_evicts_its_sender() {
    let short = run_with_altered_second_chunk(|mut chunk| {
        chunk.data.truncate(12);
        vec![chunk]
    });
    assert_cheater_evicted(
        short,
        "sent 12 bytes in chunk 1; expected 16 bytes for 4 lanes of 32 bits",
        false,
    );
    let long = run_with_altered_second_chunk(|mut chunk| {
        chunk.data.push(0);
        vec![chunk]
    });
    assert_cheater_evicted(long, "sent 17 bytes in chunk 1", false);
    let empty =
        run_with_altered_second_chunk(|chunk| vec![MaskedChunk { data: Vec::new(), ..chunk }]);
    assert_cheater_evicted(empty, "sent 0 bytes in chunk 1", false);
    assert_cheater_evicted(
        run_with_altered_second_chunk(|_| Vec::new()),
        "ended its vector after 1 of 2 chunks",
        false,
    );
    let no_chunks = cheat(Kind::MaskedChunk, |_, _| Vec::new());
    assert_cheater_evicted(no_chunks, "ended its vector after 0 of 2 chunks", false);
}

#[test]
fn surplus_chunks_evict_their_sender() {
    let endless = run_with_altered_second_chunk(|chunk| {
        let more = (2..2000).map(|index| MaskedChunk { index, ..chunk.clone() });
        [chunk.clone()].into_iter().chain(more).collect()
    });
    assert_cheater_evicted(endless, "sent more than the 65540 lanes of the vector", false);
    // Identical copies of a chunk are ignored, so their sender is not evicted.
    let again = run_with_altered_second_chunk(|chunk| vec![chunk; 200]);
    assert!(again.0.evicted.is_empty());
    assert_eq!(again.0.node_certified.len(), 6);
}

#[test]
fn out_of_order_chunks_evict_their_sender() {
    let skipping = run_with_altered_second_chunk(|chunk| vec![MaskedChunk { index: 7, ..chunk }]);
    assert_cheater_evicted(skipping, "sent chunk 7, but chunk 1 was expected", false);
    let backwards = cheat(Kind::MaskedChunk, |_, message| {
        let NodeMessage::MaskedChunk(chunk) = message else { unreachable!() };
        vec![MaskedChunk { index: 1 - chunk.index, ..chunk }.into()]
    });
    assert_cheater_evicted(backwards, "sent chunk 1, but chunk 0 was expected", false);
}

#[test]
fn conflicting_chunks_or_a_wrong_root_evict_the_sender() {
    let different = run_with_altered_second_chunk(|chunk| {
        let mut other = chunk.clone();
        other.data[0] ^= 1;
        vec![chunk, other]
    });
    assert_cheater_evicted(different, "sent two different versions of chunk 1", false);
    let altered = run_with_altered_second_chunk(|mut chunk| {
        chunk.data[0] ^= 1;
        vec![chunk]
    });
    assert_cheater_evicted(
        altered,
        "signed a root hash that does not match the vector it sent",
        false,
    );
}

/// Padding bits after the last lane must be zero, or they could carry unchecked data.
#[test]
fn nonzero_padding_bits_evict_the_sender() {
    let mut cluster = six_node_cluster();
    let vectors = cluster.vectors(3);
    let bits = LaneBits::new(7).unwrap();
    let view = RoundView { lane_bits: bits, ..cluster.view(0, 0, 3) };
    let node = |node, message: NodeMessage| match message {
        NodeMessage::MaskedChunk(mut chunk) if node == CHEATER => {
            *chunk.data.last_mut().unwrap() |= 0x80;
            vec![chunk.into()]
        }
        other => vec![other],
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert_eq!(
        outcome.evicted[&CHEATER],
        "sent 3 bytes in chunk 0; expected 3 bytes for 3 lanes of 7 bits, with all padding bits zero"
    );
    assert_eq!(outcome.unmasked.unwrap().1, set_of_six(&[0, 1, 3, 4, 5]));
}

/// Runs a small round in which the last of six nodes sends an extra message directly after its `Ready`, while four
/// other nodes have the upload turns.
fn out_of_turn(
    early_message: impl Fn(&Cluster, Digest) -> NodeMessage,
) -> (Outcome, Vec<Vec<u32>>) {
    let (mut cluster, cluster_copy) = (six_node_cluster(), six_node_cluster());
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let node = |from: NodeIndex, sent: NodeMessage| {
        let early = from == NodeIndex(5) && sent.kind() == Kind::Ready;
        let more = early.then(|| early_message(&cluster_copy, sent.context()));
        [sent].into_iter().chain(more).collect()
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    (run(&mut cluster, &view, &vectors, script), vectors)
}

#[track_caller]
fn assert_last_node_evicted((outcome, vectors): (Outcome, Vec<Vec<u32>>), expected_text: &str) {
    let why = outcome.evicted.get(&NodeIndex(5)).unwrap_or_else(|| panic!("{outcome:?}"));
    assert!(why.contains(expected_text), "{why}");
    let rest = NodeSet::from_nodes(6, (0..5).map(NodeIndex));
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &rest), rest));
    assert_eq!(outcome.node_certified.len(), 5);
}

#[test]
fn chunk_before_the_upload_turn_evicts_its_sender() {
    let chunk = |_: &Cluster, context| MaskedChunk { context, index: 0, data: vec![0; 12] }.into();
    assert_last_node_evicted(out_of_turn(chunk), "sent a chunk before it was its turn");
}

#[test]
fn masked_done_before_the_upload_turn_evicts_its_sender() {
    let done = |cluster: &Cluster, context: Digest| {
        let granted_hash = hash("granted", &[&context.0, &NodeSet::full(6).encode()]);
        let done = MaskedDone { context, granted_hash, root: Digest::ZERO, signature: [0; 64] };
        done.signed_by(&cluster.identities[5]).into()
    };
    assert_last_node_evicted(
        out_of_turn(done),
        "reported a complete upload before it was its turn",
    );
}

/// Chunks after the end of an upload do not change the sum. A reconnect can cause them, so the sender is not evicted.
#[test]
fn chunks_after_a_completed_upload_are_ignored() {
    let upload = std::cell::RefCell::new(Vec::new());
    let mut cluster = six_node_cluster();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let node = |from: NodeIndex, message: NodeMessage| {
        let is_upload = matches!(message.kind(), Kind::MaskedChunk | Kind::MaskedDone);
        if from != CHEATER || !is_upload {
            return vec![message];
        }
        upload.borrow_mut().push(message.clone());
        if message.kind() == Kind::MaskedChunk {
            return vec![message];
        }
        let context = message.context();
        let more = (0..50).map(|index| MaskedChunk { context, index, data: vec![1; 12] }.into());
        let again = upload.borrow().clone();
        [message].into_iter().chain(more).chain(again).collect()
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert!(outcome.evicted.is_empty(), "{outcome:?}");
    let all = NodeSet::full(6);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &all), all));
    assert_eq!(outcome.node_certified.len(), 6);
}

#[test]
fn masking_against_a_different_grant_evicts_the_sender() {
    let other_set = cheat(Kind::MaskedDone, |identity, message| {
        let NodeMessage::MaskedDone(mut done) = message else { unreachable!() };
        done.granted_hash = Digest::ZERO;
        vec![done.signed_by(identity).into()]
    });
    assert_cheater_evicted(
        other_set,
        "masked its vector for a set of nodes that differs from the granted set",
        false,
    );
}

#[test]
fn conflicting_masked_done_yields_equivocation_evidence() {
    let conflicting = cheat(Kind::MaskedDone, |identity, message| {
        let NodeMessage::MaskedDone(mut other) = message.clone() else { unreachable!() };
        other.root = Digest::ZERO;
        vec![message, other.signed_by(identity).into()]
    });
    let outcome = assert_cheater_evicted(conflicting, "sent two different MaskedDone", true);
    assert_cheating_proven(&outcome, "signed two different MaskedDone messages");
}

/// An unfinished upload delays the round only until the deadline, and its chunks are excluded from the sum.
#[test]
fn incomplete_upload_is_excluded_from_the_sum() {
    let mut cluster = six_node_cluster();
    let vectors = cluster.vectors(common::malicious_node::VECTOR_LEN);
    let view = cluster.view(0, 0, common::malicious_node::VECTOR_LEN as u32);
    let dies_before = BTreeMap::from([(CHEATER, Kind::MaskedDone)]);
    let script = Script { dies_before, silently: true, ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    let rest = set_of_six(&[0, 1, 3, 4, 5]);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &rest), rest));
    assert!(outcome.evicted.is_empty(), "a dropout is not a protocol violation");
}
