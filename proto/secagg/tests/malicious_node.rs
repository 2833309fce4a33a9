//! Malicious nodes that acknowledge, reveal or attest wrong values, or send messages out of turn or in another node's
//! name. Each such node is blamed, and the round continues without further messages from it. Invalid commitments are
//! tested in `malicious_dealing.rs`, and invalid uploads in `malicious_upload.rs`. The last argument of
//! `assert_cheater_evicted` states whether the cheating node's vector is still in the sum.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::six_node_cluster;
use common::malicious_node::{
    CHEATER, Round, assert_cheater_evicted, assert_cheating_proven, cheat, cheat_with, set_of_six,
};
use common::{Script, run, sends};
use tributary_secagg::messages::{Kind, MaskedDone, Ready, SignedMessage as _, UnmaskShares};
use tributary_secagg::{
    AbortReason, Digest, Evidence, Fault, NodeIndex, NodeMessage, NodeSet, Party, ServerMessage,
    ServerOutput, ServerPhase, ServerRound,
};

// ---- acknowledgement, shares, result

#[test]
fn invalid_acknowledgement_evicts_its_sender() {
    let other = cheat(Kind::SurvivorAck, |identity, message| {
        let NodeMessage::SurvivorAck(mut ack) = message else { unreachable!() };
        ack.manifest = Digest::ZERO;
        vec![ack.signed_by(identity).into()]
    });
    assert_cheater_evicted(other, "acknowledged another manifest", true);
    let no_tags = cheat(Kind::SurvivorAck, |_, message| {
        let NodeMessage::SurvivorAck(mut ack) = message else { unreachable!() };
        ack.tags.clear();
        vec![ack.into()]
    });
    assert_cheater_evicted(no_tags, "differs from its surviving peers", true);
    let conflicting = cheat(Kind::SurvivorAck, |identity, message| {
        let NodeMessage::SurvivorAck(mut other) = message.clone() else { unreachable!() };
        other.manifest = Digest::ZERO;
        vec![message, other.signed_by(identity).into()]
    });
    let outcome = assert_cheater_evicted(conflicting, "sent two different SurvivorAck", true);
    assert_cheating_proven(&outcome, "signed two different SurvivorAck messages");
    // Invalid pairwise MACs only make the receivers disregard the cheating node's signature.
    let (outcome, _) = cheat(Kind::SurvivorAck, |_, message| {
        let NodeMessage::SurvivorAck(mut ack) = message else { unreachable!() };
        for (_, tag) in &mut ack.tags {
            tag[0] ^= 1;
        }
        vec![ack.into()]
    });
    assert_eq!(outcome.node_certified.len(), 6, "{outcome:?}");
}

/// Runs a round in which the cheating node alters its revealed shares and signs them again. `dies` maps each node that
/// drops out to the first kind of message that it fails to send.
fn run_with_altered_shares(
    dies: BTreeMap<NodeIndex, Kind>,
    change: impl Fn(&mut UnmaskShares),
) -> Round {
    cheat_with(dies, Kind::UnmaskShares, move |identity, message| {
        let NodeMessage::UnmaskShares(mut shares) = message else { unreachable!() };
        change(&mut shares);
        vec![shares.signed_by(identity).into()]
    })
}

#[test]
fn altered_share_evicts_its_holder_and_is_not_used() {
    let no_dropouts = BTreeMap::new;
    let bad = run_with_altered_shares(no_dropouts(), |shares| shares.self_shares[4].1.0[0] ^= 1);
    let outcome = assert_cheater_evicted(bad, "bad share of node 4", true);
    let evidence = assert_cheating_proven(
        &outcome,
        "revealed a share of node 4 that differs from the one it accepted",
    );
    assert!(matches!(evidence, Evidence::BadShare { .. }));
    // The cheating node is node 2, so this is a share of its own seed.
    let altered_own_share =
        run_with_altered_shares(no_dropouts(), |shares| shares.self_shares[2].1.0[0] ^= 1);
    let outcome = assert_cheater_evicted(altered_own_share, "bad share of node 2", true);
    let evidence = assert_cheating_proven(
        &outcome,
        "revealed a share of its own seed that contradicts its commit",
    );
    assert!(matches!(evidence, Evidence::BadOwnShare { .. }));
    let dies = BTreeMap::from([(NodeIndex(5), Kind::MaskedChunk)]);
    let (outcome, _) = run_with_altered_shares(dies, |shares| shares.escrow_shares[0].1.0[31] ^= 1);
    assert!(outcome.evicted[&CHEATER].contains("bad share of node 5"));
    assert_cheating_proven(&outcome, "a share of node 5 that differs");
    assert!(outcome.certified.is_some());
}

#[test]
fn share_list_must_match_the_survivor_manifest() {
    let expected_text = "differs from the set that the survivor manifest requires";
    let no_dropouts = BTreeMap::new;
    assert_cheater_evicted(
        run_with_altered_shares(no_dropouts(), |shares| shares.self_shares.truncate(5)),
        expected_text,
        true,
    );
    assert_cheater_evicted(
        run_with_altered_shares(no_dropouts(), |shares| shares.self_shares.swap(0, 1)),
        expected_text,
        true,
    );
    let twice = run_with_altered_shares(no_dropouts(), |shares| {
        shares.self_shares[1] = shares.self_shares[0]
    });
    assert_cheater_evicted(twice, expected_text, true);
    // The cheater reveals an escrow share of a survivor, in addition to the requested share of that survivor's
    // self-mask seed.
    let both = run_with_altered_shares(no_dropouts(), |shares| {
        let (node, share) = shares.self_shares[3];
        let share = tributary_secagg::messages::RevealedEscrowShare(share.0);
        shares.escrow_shares.push((node, share));
    });
    assert_cheater_evicted(both, expected_text, true);
}

#[test]
fn shares_signed_by_another_node_evict_the_sender() {
    let other = cheat(Kind::UnmaskShares, |_, message| {
        let NodeMessage::UnmaskShares(shares) = message else { unreachable!() };
        vec![shares.signed_by(&six_node_cluster().identities[3]).into()]
    });
    assert_cheater_evicted(other, "sent a message of type UnmaskShares with a bad signature", true);
}

#[test]
fn conflicting_shares_yield_equivocation_evidence() {
    let conflicting = cheat(Kind::UnmaskShares, |identity, message| {
        let NodeMessage::UnmaskShares(mut other) = message.clone() else { unreachable!() };
        other.self_shares[0].1.0[0] ^= 1;
        vec![message, other.signed_by(identity).into()]
    });
    let outcome = assert_cheater_evicted(conflicting, "sent two different UnmaskShares", true);
    assert_cheating_proven(&outcome, "signed two different UnmaskShares messages");
}

#[test]
fn attesting_a_different_state_or_sum_evicts_the_node() {
    let other = cheat(Kind::ResultAck, |identity, message| {
        let NodeMessage::ResultAck(mut ack) = message else { unreachable!() };
        ack.state_hash = Digest::ZERO;
        vec![ack.signed_by(identity).into()]
    });
    assert_cheater_evicted(other, "computed state", true);
    let other = cheat(Kind::ResultAck, |identity, message| {
        let NodeMessage::ResultAck(mut ack) = message else { unreachable!() };
        ack.sum_root = Digest::ZERO;
        vec![ack.signed_by(identity).into()]
    });
    assert_cheater_evicted(other, "signed a sum or survivor set that differs", true);
}

// Message order, duplicates and unknown senders.

#[test]
fn duplicate_node_messages_are_ignored() {
    for kind in [
        Kind::RoundCommit,
        Kind::Ready,
        Kind::MaskedChunk,
        Kind::MaskedDone,
        Kind::SurvivorAck,
        Kind::UnmaskShares,
        Kind::ResultAck,
    ] {
        let (outcome, _) = cheat(kind, |_, message| vec![message.clone(), message]);
        assert!(outcome.evicted.is_empty(), "{kind}: {outcome:?}");
        assert_eq!(outcome.node_certified.len(), 6);
    }
    // A repeated message from a finished phase is also ignored.
    let mut message_to_repeat = None;
    let (outcome, _) = cheat(Kind::Ready, |_, message| vec![message]);
    assert!(outcome.evicted.is_empty());
    let mut cluster = six_node_cluster();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let node = |node, message: NodeMessage| {
        if node != CHEATER {
            return vec![message];
        }
        let late = message_to_repeat.take();
        if message.kind() == Kind::RoundCommit || message.kind() == Kind::SurvivorAck {
            message_to_repeat = Some(message.clone());
        }
        [Some(message), late].into_iter().flatten().collect()
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert!(outcome.evicted.is_empty(), "{outcome:?}");
    assert_eq!(outcome.node_certified.len(), 6);
}

#[test]
fn message_of_the_wrong_phase_evicts_its_sender() {
    let early = cheat(Kind::Ready, |identity, message| {
        let done = MaskedDone {
            context: message.context(),
            granted_hash: Digest::ZERO,
            root: Digest::ZERO,
            signature: [0; 64],
        };
        vec![done.signed_by(identity).into()]
    });
    assert_cheater_evicted(
        early,
        "sent a message of type MaskedDone while the round was waiting for vectors to be ready",
        false,
    );
    let shares = cheat(Kind::SurvivorAck, |identity, message| {
        let shares = UnmaskShares {
            context: message.context(),
            self_shares: Vec::new(),
            escrow_shares: Vec::new(),
            signature: [0; 64],
        };
        vec![shares.signed_by(identity).into()]
    });
    assert_cheater_evicted(
        shares,
        "sent a message of type UnmaskShares while the round was waiting for signatures",
        true,
    );
    // The node sends an epoch setup message with this round's context.
    let epoch = cheat(Kind::Ready, |_, message| {
        let context = message.context();
        let coin = [0; 32];
        vec![tributary_secagg::messages::EpochReveal { context, roll: context, coin }.into()]
    });
    assert_cheater_evicted(epoch, "sent a message of type EpochReveal during a round", false);
}

#[test]
fn message_signed_by_another_node_evicts_the_sender() {
    let ready = cheat(Kind::Ready, |_, message| {
        let NodeMessage::Ready(ready) = message else { unreachable!() };
        vec![ready.signed_by(&six_node_cluster().identities[3]).into()]
    });
    assert_cheater_evicted(ready, "sent a message of type Ready with a bad signature", false);
    let done = cheat(Kind::MaskedDone, |_, message| {
        let NodeMessage::MaskedDone(done) = message else { unreachable!() };
        vec![done.signed_by(&six_node_cluster().identities[3]).into()]
    });
    assert_cheater_evicted(done, "sent a message of type MaskedDone with a bad signature", false);
}

#[test]
fn conflicting_or_unsigned_ready_evicts_its_sender() {
    let conflicting = cheat(Kind::Ready, |identity, message| {
        let NodeMessage::Ready(mut other) = message.clone() else { unreachable!() };
        other.relay = Digest::ZERO;
        vec![message, other.signed_by(identity).into()]
    });
    let outcome = assert_cheater_evicted(conflicting, "two different Ready", false);
    let evidence =
        assert_cheating_proven(&outcome, "signed two different Ready messages in one context");
    assert!(matches!(evidence, Evidence::Equivocation { .. }));
    let unsigned = cheat(Kind::Ready, |_, message| {
        let NodeMessage::Ready(ready) = message else { unreachable!() };
        vec![Ready { relay: Digest::ZERO, ..ready }.into()]
    });
    let outcome = assert_cheater_evicted(unsigned, "bad signature", false);
    assert!(outcome.evidence.is_empty());
    // A second message with an invalid signature proves no equivocation, although the node is still blamed.
    let one_signed = cheat(Kind::Ready, |_, message| {
        let NodeMessage::Ready(mut other) = message.clone() else { unreachable!() };
        other.relay = Digest::ZERO;
        vec![message, other.into()]
    });
    let outcome = assert_cheater_evicted(one_signed, "two different Ready", false);
    assert!(outcome.evidence.is_empty());
}

/// A node whose `Ready` acknowledges a `ShareRelay` that the aggregator did not send must not be in the sum.
#[test]
fn ready_for_a_different_relay_evicts_its_sender() {
    let expected_text = "acknowledged a share relay other than the one it was sent";
    let unknown_relay = cheat(Kind::Ready, |identity, message| {
        let NodeMessage::Ready(ready) = message else { unreachable!() };
        vec![Ready { relay: Digest::ZERO, ..ready }.signed_by(identity).into()]
    });
    let outcome = assert_cheater_evicted(unknown_relay, expected_text, false);
    assert!(outcome.evidence.is_empty());
    // The `Ready` acknowledges the `ShareRelay` of another node, which received different shares.
    let mut other_nodes_relay = None;
    let mut cluster = six_node_cluster();
    let identity = cluster.identities[usize::from(CHEATER.0)].clone();
    let vectors = cluster.vectors(common::malicious_node::VECTOR_LEN);
    let view = cluster.view(0, 0, common::malicious_node::VECTOR_LEN as u32);
    let node = |node, message: NodeMessage| match message {
        NodeMessage::Ready(ready) if node == CHEATER => {
            let relay = other_nodes_relay.unwrap();
            vec![Ready { relay, ..ready }.signed_by(&identity).into()]
        }
        NodeMessage::Ready(ready) => {
            other_nodes_relay.get_or_insert(ready.relay);
            vec![ready.into()]
        }
        other => vec![other],
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert_cheater_evicted((outcome, vectors), expected_text, false);
}

#[test]
fn uninvited_and_stale_messages_leave_the_round_unchanged() {
    let mut cluster = six_node_cluster();
    let view = cluster.view(0, 0, 4);
    let cohort = set_of_six(&[0, 1, 2, 3, 4]);
    let (mut server, starts) =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), cohort).unwrap();
    let Some((node, ServerMessage::RoundStart(start))) = sends(starts).into_iter().next() else {
        panic!("expected a start")
    };
    let (_, commit) = cluster.open_node(node, start, &view).unwrap();
    let before = server.waiting_for();
    assert!(matches!(server.handle(NodeIndex(9), commit.clone()), Err(Fault::Misuse { .. })));
    let fault = server.handle(NodeIndex(5), commit.clone()).unwrap_err();
    assert!(matches!(&fault, Fault::Stale { who: Party::Node(NodeIndex(5)), what }
        if what.contains("not invited")));
    let NodeMessage::RoundCommit(mut stale) = commit.clone() else { unreachable!() };
    stale.context = Digest::ZERO;
    let fault = server.handle(node, stale.into()).unwrap_err();
    assert!(matches!(&fault, Fault::Stale { what, .. } if what.contains("for another context")));
    assert_eq!(server.waiting_for(), before);
    // A node submits another node's `RoundCommit` message as its own.
    let out = server.handle(NodeIndex(1), commit.clone()).unwrap();
    assert!(out.iter().any(|output| matches!(
        output,
        ServerOutput::Evicted { node, why, evidence: None }
            if node.0 == 1 && why.contains("bad signature")
    )));
    assert!(matches!(server.handle(NodeIndex(1), commit.clone()), Err(Fault::Stale { .. })));
    assert!(server.handle(node, commit).unwrap().is_empty());
    assert_eq!(server.waiting_for(), set_of_six(&[2, 3, 4]));
    // One more dropout aborts the attempt, and the remaining nodes are notified.
    let out = server.drop_node(NodeIndex(2));
    assert!(matches!(out.last(), Some(ServerOutput::Aborted(abort))
        if abort.reason == AbortReason::TooFewCommits && (abort.have, abort.need) == (3, 4)));
    assert_eq!(server.phase(), ServerPhase::Aborted);
    assert!(server.drop_node(NodeIndex(3)).is_empty());
    assert!(server.deadline().is_empty() && server.cancel().is_empty());
    assert!(server.provide_state(Digest::ZERO).is_empty());
    assert_eq!(server.waiting_for(), NodeSet::new(6));
}
