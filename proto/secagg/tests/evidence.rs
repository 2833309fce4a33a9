//! Verification of evidence (signed messages that prove a protocol violation) by a third party that has only the
//! roster. An honest party is never convicted by its own messages.
//!
//! A *dealer* sends secret shares of its seeds in a commit, and the aggregator forwards them to each *holder* in a
//! *relay*. A `Tap` records the messages of a round. `VICTIM` is node 0, and four holders are needed to reconstruct a
//! seed.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::{Tap, VICTIM, six_node_cluster};
use common::{Cluster, Script, run};
use tributary_secagg::messages::{Kind, SignedMessage as _, UploadTurn};
use tributary_secagg::{
    DecodeError, Digest, Evidence, EvidenceError, Limits, NodeIndex, NodeMessage, Party,
    ServerMessage, hash,
};

/// Runs an honest round of six nodes in which node 5 drops out before its upload, and records all messages.
fn run_honest_round() -> (Cluster, Tap) {
    let mut cluster = six_node_cluster();
    let tap = Tap::default();
    run_attempt(&mut cluster, &tap, 0);
    (cluster, tap)
}

fn run_attempt(cluster: &mut Cluster, tap: &Tap, attempt: u16) {
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, attempt, 3);
    let dies_before = BTreeMap::from([(NodeIndex(5), Kind::MaskedDone)]);
    let outcome = run(cluster, &view, &vectors, Script { dies_before, ..tap.script() });
    assert!(outcome.certified.is_some() && outcome.evidence.is_empty());
}

#[track_caller]
fn assert_proves(cluster: &Cluster, evidence: &Evidence, who: Party, expected_text: &str) {
    let (found, what) = evidence.verify(&cluster.roster).unwrap();
    assert_eq!(found, who, "{what}");
    assert!(what.contains(expected_text), "{what}");
    // Encoding and then decoding the evidence leaves it unchanged.
    let limits = Limits::for_members(cluster.size());
    let bytes = evidence.encode();
    assert_eq!(Evidence::decode(&bytes, &limits).as_ref(), Ok(evidence));
}

#[track_caller]
fn assert_inconclusive(cluster: &Cluster, evidence: &Evidence, expected_text: &str) {
    match evidence.verify(&cluster.roster) {
        Err(EvidenceError::Inconclusive(why)) => assert!(why.contains(expected_text), "{why}"),
        other => panic!("{other:?}; expected: {expected_text}"),
    }
}

fn equivocation(first: Vec<u8>, second: Vec<u8>) -> Evidence {
    Evidence::Equivocation { first, second }
}

// Valid evidence.

#[test]
fn conflicting_node_messages_prove_equivocation() {
    let (cluster, tap) = run_honest_round();
    let NodeMessage::Ready(mut other) = tap.sent_by(2, Kind::Ready) else { panic!() };
    other.relay = Digest::ZERO;
    let forged = NodeMessage::from(other.clone()).encode();
    let signed = NodeMessage::from(other.signed_by(&cluster.identities[2])).encode();
    let first = tap.frame_from_node(2, Kind::Ready);
    let expected_text = "signed two different Ready messages in one context";
    assert_proves(
        &cluster,
        &equivocation(first.clone(), signed.clone()),
        Party::Node(NodeIndex(2)),
        expected_text,
    );
    assert_proves(
        &cluster,
        &equivocation(signed, first.clone()),
        Party::Node(NodeIndex(2)),
        expected_text,
    );
    assert_inconclusive(&cluster, &equivocation(first, forged), "no single member signed both");
}

#[test]
fn conflicting_aggregator_messages_prove_equivocation() {
    let (cluster, tap) = run_honest_round();
    let aggregator = &cluster.aggregator;
    let ServerMessage::UploadGrant(mut grant) = tap.sent_to(0, Kind::UploadGrant) else { panic!() };
    grant.granted.remove(NodeIndex(5));
    let second = ServerMessage::from(grant.clone().signed_by(aggregator)).encode();
    let first = tap.frame_to_node(0, Kind::UploadGrant);
    let expected_text = "signed two different UploadGrant messages in one context";
    assert_proves(&cluster, &equivocation(first.clone(), second), Party::Aggregator, expected_text);
    let by_a_node = ServerMessage::from(grant.signed_by(&cluster.identities[1])).encode();
    let expected_text = "the aggregator did not sign both";
    assert_inconclusive(&cluster, &equivocation(first, by_a_node), expected_text);
}

/// Two relays contradict each other if they are for the same node but differ, or if they list different sets of
/// committed nodes.
#[test]
fn conflicting_relays_prove_equivocation() {
    let (cluster, tap) = run_honest_round();
    let ServerMessage::ShareRelay(relay) = tap.sent_to(0, Kind::ShareRelay) else { panic!() };
    let first = tap.frame_to_node(0, Kind::ShareRelay);
    let mut altered = relay.clone();
    altered.parcels[2].edge_tag[0] ^= 1;
    let altered = ServerMessage::from(altered.signed_by(&cluster.aggregator)).encode();
    let expected_text = "two different ShareRelay";
    assert_proves(
        &cluster,
        &equivocation(first.clone(), altered),
        Party::Aggregator,
        expected_text,
    );
    let ServerMessage::ShareRelay(mut relay_to_node_1) = tap.sent_to(1, Kind::ShareRelay) else {
        panic!()
    };
    relay_to_node_1.committed.remove(NodeIndex(5));
    relay_to_node_1.parcels.pop();
    let relay_to_node_1 =
        ServerMessage::from(relay_to_node_1.signed_by(&cluster.aggregator)).encode();
    assert_proves(
        &cluster,
        &equivocation(first, relay_to_node_1),
        Party::Aggregator,
        expected_text,
    );
}

#[test]
fn an_altered_relay_convicts_the_aggregator() {
    let (cluster, tap) = run_honest_round();
    let commit = tap.frame_from_node(3, Kind::RoundCommit);
    let ServerMessage::ShareRelay(honest) = tap.sent_to(0, Kind::ShareRelay) else { panic!() };
    type Change = fn(&mut tributary_secagg::messages::ShareParcel);
    let changes: [Change; 5] = [
        |parcel| parcel.slot += 1,
        |parcel| parcel.sealed_shares[0] ^= 1,
        |parcel| parcel.edge_tag[0] ^= 1,
        |parcel| parcel.self_share_hash = Digest::ZERO,
        |parcel| parcel.escrow_share_hash = Digest::ZERO,
    ];
    for change in changes {
        let mut relay = honest.clone();
        // The relay to node 0 has no parcel from node 0 itself, so parcel 2 comes from dealer 3.
        change(&mut relay.parcels[2]);
        let forged = ServerMessage::from(relay.clone()).encode();
        let relay = ServerMessage::from(relay.signed_by(&cluster.aggregator)).encode();
        let evidence = Evidence::AlteredRelay { commit: commit.clone(), relay: relay.clone() };
        let expected_text = "altered the shares of node 3 for node 0";
        assert_proves(&cluster, &evidence, Party::Aggregator, expected_text);
        // The relay proves nothing about another dealer, and nothing at all without a signature.
        let other =
            Evidence::AlteredRelay { commit: tap.frame_from_node(4, Kind::RoundCommit), relay };
        assert_inconclusive(&cluster, &other, "all messages follow the protocol");
        let unsigned = Evidence::AlteredRelay { commit: commit.clone(), relay: forged };
        assert_inconclusive(&cluster, &unsigned, "the aggregator did not sign this relay");
    }
}

/// A holder reveals a share that differs from the one it accepted. Its `Ready` message identifies the accepted relay.
#[test]
fn revealing_an_altered_share_convicts_the_holder() {
    let (cluster, tap) = run_honest_round();
    let NodeMessage::UnmaskShares(honest) = tap.sent_by(0, Kind::UnmaskShares) else { panic!() };
    let (ready, relay) =
        (tap.frame_from_node(0, Kind::Ready), tap.frame_to_node(0, Kind::ShareRelay));
    let claim = |shares: tributary_secagg::messages::UnmaskShares| Evidence::BadShare {
        ready: ready.clone(),
        relay: relay.clone(),
        shares: NodeMessage::from(shares).encode(),
    };
    let mut shares = honest.clone();
    shares.self_shares[3].1.0[0] ^= 1;
    assert_inconclusive(&cluster, &claim(shares.clone()), "not signed by any roster member");
    let shares = shares.signed_by(&cluster.identities[0]);
    let expected_text = "revealed a share of node 3 that differs from the one it accepted";
    assert_proves(&cluster, &claim(shares), Party::Node(VICTIM), expected_text);
    let mut shares = honest.clone();
    shares.escrow_shares[0].1.0[31] ^= 1;
    let shares = shares.signed_by(&cluster.identities[0]);
    let expected_text = "revealed a share of node 5 that differs from the one it accepted";
    assert_proves(&cluster, &claim(shares), Party::Node(VICTIM), expected_text);
    // The share that the node keeps of its own seed is not part of the relay.
    let mut shares = honest.clone();
    shares.self_shares[0].1.0[0] ^= 1;
    let shares = shares.signed_by(&cluster.identities[0]);
    assert_inconclusive(&cluster, &claim(shares), "all messages follow the protocol");
    // Shares that another node revealed, or that belong to another attempt, prove nothing.
    let others = tap.sent_by(1, Kind::UnmaskShares);
    let NodeMessage::UnmaskShares(others) = others else { panic!() };
    assert_inconclusive(&cluster, &claim(others), "the holder did not accept this relay");
    let in_other_context =
        tributary_secagg::messages::UnmaskShares { context: Digest::ZERO, ..honest };
    let in_other_context = in_other_context.signed_by(&cluster.identities[0]);
    assert_inconclusive(&cluster, &claim(in_other_context), "the holder did not accept this relay");
}

/// A node reveals a share of its own seed that differs from the one it committed to.
#[test]
fn revealing_an_altered_own_share_convicts_the_dealer() {
    let (cluster, tap) = run_honest_round();
    let NodeMessage::UnmaskShares(honest) = tap.sent_by(2, Kind::UnmaskShares) else { panic!() };
    let commit = tap.frame_from_node(2, Kind::RoundCommit);
    let claim = |shares: tributary_secagg::messages::UnmaskShares| Evidence::BadOwnShare {
        commit: commit.clone(),
        shares: NodeMessage::from(shares).encode(),
    };
    let mut shares = honest.clone();
    shares.self_shares[2].1.0[7] ^= 1;
    let shares = shares.signed_by(&cluster.identities[2]);
    let expected_text = "revealed a share of its own seed that contradicts its commit";
    assert_proves(&cluster, &claim(shares), Party::Node(NodeIndex(2)), expected_text);
    // Shares of other seeds, from another sender or from another attempt prove nothing.
    let mut shares = honest.clone();
    shares.self_shares[1].1.0[7] ^= 1;
    let shares = shares.signed_by(&cluster.identities[2]);
    assert_inconclusive(&cluster, &claim(shares), "all messages follow the protocol");
    let NodeMessage::UnmaskShares(others) = tap.sent_by(1, Kind::UnmaskShares) else { panic!() };
    let expected_text = "the messages differ in sender or context";
    assert_inconclusive(&cluster, &claim(others), expected_text);
    let in_other_context =
        tributary_secagg::messages::UnmaskShares { context: Digest::ZERO, ..honest };
    assert_inconclusive(
        &cluster,
        &claim(in_other_context.signed_by(&cluster.identities[2])),
        expected_text,
    );
    // A node that kept no share of its own seeds cannot have revealed a wrong one.
    let NodeMessage::RoundCommit(mut without_own_share) = tap.sent_by(2, Kind::RoundCommit) else {
        panic!()
    };
    without_own_share.own_share_hashes = None;
    let without_own_share = Evidence::BadOwnShare {
        commit: NodeMessage::from(without_own_share.signed_by(&cluster.identities[2])).encode(),
        shares: tap.frame_from_node(2, Kind::UnmaskShares),
    };
    assert_inconclusive(&cluster, &without_own_share, "the node kept no share of its own");
}

/// A dealer signs a second commit, and a colluding aggregator signs a relay of it. They cannot frame an honest holder,
/// because the holder signed the relay that it actually accepted.
#[test]
fn a_framing_dealer_and_aggregator_cannot_convict_the_holder() {
    let (cluster, tap) = run_honest_round();
    let NodeMessage::RoundCommit(mut second) = tap.sent_by(3, Kind::RoundCommit) else { panic!() };
    second.entries[0].parcel.self_share_hash = hash("another share", &[]);
    let second = second.signed_by(&cluster.identities[3]);
    let ServerMessage::ShareRelay(mut relay) = tap.sent_to(0, Kind::ShareRelay) else { panic!() };
    relay.parcels[2] = second.entries[0].parcel.clone();
    let relay = relay.signed_by(&cluster.aggregator);
    let ready = tap.frame_from_node(0, Kind::Ready);
    let shares = tap.frame_from_node(0, Kind::UnmaskShares);
    let claim = |ready: &[u8]| Evidence::BadShare {
        ready: ready.to_vec(),
        relay: ServerMessage::from(relay.clone()).encode(),
        shares: shares.clone(),
    };
    let expected_text = "the holder did not accept this relay";
    assert_inconclusive(&cluster, &claim(&ready), expected_text);
    // A `Ready` forged in the holder's name does not convict it either.
    let NodeMessage::Ready(mut forged) = tap.sent_by(0, Kind::Ready) else { panic!() };
    forged.relay = relay.statement();
    assert_inconclusive(
        &cluster,
        &claim(&NodeMessage::from(forged.clone()).encode()),
        expected_text,
    );
    for by in [&cluster.identities[3], &cluster.aggregator] {
        let forged = forged.clone().signed_by(by);
        assert_inconclusive(&cluster, &claim(&NodeMessage::from(forged).encode()), expected_text);
    }
    // If the holder had really signed a `Ready` for the second relay, its revealed share would contradict that relay
    // and convict it.
    let accepted = forged.signed_by(&cluster.identities[0]);
    let accepted = claim(&NodeMessage::from(accepted).encode());
    assert_proves(&cluster, &accepted, Party::Node(VICTIM), "a share of node 3 that differs");
    // The `Ready` identifies this relay but has a different context from the shares.
    let NodeMessage::Ready(mut in_other_context) = tap.sent_by(0, Kind::Ready) else { panic!() };
    (in_other_context.relay, in_other_context.context) = (relay.statement(), Digest::ZERO);
    let in_other_context =
        NodeMessage::from(in_other_context.signed_by(&cluster.identities[0])).encode();
    assert_inconclusive(&cluster, &claim(&in_other_context), expected_text);
}

/// A dealer that signs a second commit afterwards can make an honest aggregator's relay look
/// altered. The aggregator rebuts this with the first commit.
#[test]
fn aggregator_rebuts_a_second_commit_with_the_first() {
    let (cluster, tap) = run_honest_round();
    let NodeMessage::RoundCommit(mut second) = tap.sent_by(3, Kind::RoundCommit) else { panic!() };
    second.entries[0].parcel.self_share_hash = hash("another share", &[]);
    let second = NodeMessage::from(second.signed_by(&cluster.identities[3])).encode();
    let relay = tap.frame_to_node(0, Kind::ShareRelay);
    let framed = Evidence::AlteredRelay { commit: second.clone(), relay };
    assert_proves(&cluster, &framed, Party::Aggregator, "altered the shares of node 3 for node 0");
    // The aggregator presents the commit that it received, which proves that the dealer signed two commits.
    let first = tap.frame_from_node(3, Kind::RoundCommit);
    let rebuttal = equivocation(first, second);
    assert_proves(&cluster, &rebuttal, Party::Node(NodeIndex(3)), "two different RoundCommit");
}

// Invalid evidence.

#[test]
fn honest_messages_prove_nothing() {
    let (cluster, tap) = run_honest_round();
    let no_violation = "all messages follow the protocol";
    for dealer in 0..6 {
        let commit = tap.frame_from_node(dealer, Kind::RoundCommit);
        for other in 0..5 {
            if other == dealer {
                let shares = tap.frame_from_node(other, Kind::UnmaskShares);
                let (ready, relay) = (
                    tap.frame_from_node(other, Kind::Ready),
                    tap.frame_to_node(other, Kind::ShareRelay),
                );
                let evidence = Evidence::BadShare { ready, relay, shares: shares.clone() };
                assert_inconclusive(&cluster, &evidence, no_violation);
                let evidence = Evidence::BadOwnShare { commit: commit.clone(), shares };
                assert_inconclusive(&cluster, &evidence, no_violation);
            } else {
                let relay = tap.frame_to_node(other, Kind::ShareRelay);
                let evidence = Evidence::AlteredRelay { commit: commit.clone(), relay };
                assert_inconclusive(&cluster, &evidence, no_violation);
            }
        }
        for holder_count in [4, 5] {
            let shares = (0..holder_count)
                .map(|node| tap.frame_from_node(node, Kind::UnmaskShares))
                .collect();
            let evidence = Evidence::BadDealing { commit: commit.clone(), shares };
            assert_inconclusive(&cluster, &evidence, no_violation);
        }
    }
}

/// Checks every pair of signed messages of an honest round, across all senders and recipients.
#[test]
fn no_two_honest_messages_contradict_each_other() {
    let (mut cluster, tap) = run_honest_round();
    run_attempt(&mut cluster, &tap, 1);
    let recorded = tap.node.borrow();
    let frames: Vec<_> = recorded.iter().map(|(_, message)| message.encode()).collect();
    let convicted = |one: &Vec<u8>, other: &Vec<u8>| {
        let evidence = equivocation(one.clone(), other.clone());
        evidence.verify(&cluster.roster).ok()
    };
    for one in &frames {
        for other in &frames {
            assert_eq!(convicted(one, other), None);
        }
    }
    let recorded = tap.server.borrow();
    for (_, one) in recorded.iter() {
        for (_, other) in recorded.iter().filter(|(_, other)| other.kind() == one.kind()) {
            assert_eq!(convicted(&one.encode(), &other.encode()), None, "{}", one.kind());
        }
    }
}

/// An honest aggregator signs different abort reasons for different nodes. Two such aborts are not equivocation.
#[test]
fn aborts_for_different_nodes_are_not_equivocation() {
    let mut cluster = six_node_cluster();
    let tap = Tap::default();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    // Node 1 sends a bad message and is evicted; node 4 sends nothing and is left out.
    let node = |from: NodeIndex, message: NodeMessage| match message {
        NodeMessage::Ready(mut ready) if from.0 == 1 => {
            ready.relay = Digest::ZERO;
            vec![ready.into()]
        }
        other => vec![other],
    };
    let dies_before = BTreeMap::from([(NodeIndex(4), Kind::RoundCommit)]);
    let script = Script {
        dies_before,
        silently: true,
        ..tap.script_with_hooks(|_, message| vec![message], node)
    };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert!(outcome.certified.is_some());
    let [one, other] = [1, 4].map(|node| tap.frame_to_node(node, Kind::Abort));
    assert_ne!(one, other);
    let verdict = equivocation(one, other).verify(&cluster.roster);
    assert!(verdict.is_err(), "an honest aggregator is convicted: {verdict:?}");
}

#[test]
fn duplicate_message_is_not_equivocation() {
    let (cluster, tap) = run_honest_round();
    let expected_text = "the two messages are the same";
    let ready = tap.frame_from_node(2, Kind::Ready);
    assert_inconclusive(&cluster, &equivocation(ready.clone(), ready), expected_text);
    let grant = tap.frame_to_node(2, Kind::UploadGrant);
    assert_inconclusive(&cluster, &equivocation(grant.clone(), grant), expected_text);
    // The signature does not cover the tags, so different tags give the same statement.
    let NodeMessage::SurvivorAck(mut ack) = tap.sent_by(2, Kind::SurvivorAck) else { panic!() };
    ack.tags[0].1[0] ^= 1;
    let evidence =
        equivocation(tap.frame_from_node(2, Kind::SurvivorAck), NodeMessage::from(ack).encode());
    assert_inconclusive(&cluster, &evidence, "the signed statements are identical");
}

#[test]
fn messages_of_different_nodes_kinds_or_contexts_are_inconclusive() {
    let (mut cluster, tap) = run_honest_round();
    let next = Tap::default();
    run_attempt(&mut cluster, &next, 1);
    let frame_from = |tap: &Tap, node, kind| tap.frame_from_node(node, kind);
    let two_nodes =
        equivocation(frame_from(&tap, 1, Kind::Ready), frame_from(&tap, 2, Kind::Ready));
    assert_inconclusive(&cluster, &two_nodes, "no single member signed both");
    let different = "differ in kind or context";
    let two_kinds =
        equivocation(frame_from(&tap, 1, Kind::Ready), frame_from(&tap, 1, Kind::SurvivorAck));
    assert_inconclusive(&cluster, &two_kinds, different);
    let two_attempts =
        equivocation(frame_from(&tap, 1, Kind::Ready), frame_from(&next, 1, Kind::Ready));
    assert_inconclusive(&cluster, &two_attempts, different);
    let [one, other] = [&tap, &next].map(|tap| tap.frame_to_node(1, Kind::UploadGrant));
    assert_inconclusive(&cluster, &equivocation(one, other), different);
    let [one, other] =
        [Kind::UploadGrant, Kind::RoundResult].map(|kind| tap.frame_to_node(1, kind));
    assert_inconclusive(&cluster, &equivocation(one, other), different);
    let [commit, shares] =
        [frame_from(&tap, 1, Kind::RoundCommit), frame_from(&next, 2, Kind::UnmaskShares)];
    let (ready, relay) =
        (frame_from(&next, 2, Kind::Ready), tap.frame_to_node(2, Kind::ShareRelay));
    let evidence = Evidence::BadShare { ready: ready.clone(), relay, shares: shares.clone() };
    assert_inconclusive(&cluster, &evidence, "the holder did not accept this relay");
    let relay = next.frame_to_node(2, Kind::ShareRelay);
    let evidence = Evidence::BadShare {
        ready: frame_from(&tap, 2, Kind::Ready),
        relay,
        shares: shares.clone(),
    };
    assert_inconclusive(&cluster, &evidence, "the holder did not accept this relay");
    let evidence = Evidence::BadOwnShare { commit: commit.clone(), shares: shares.clone() };
    assert_inconclusive(&cluster, &evidence, "differ in sender or context");
    let evidence = Evidence::BadDealing { commit: commit.clone(), shares: vec![shares; 4] };
    assert_inconclusive(&cluster, &evidence, "a holder has no share of this dealer");
    let relay = next.frame_to_node(2, Kind::ShareRelay);
    let evidence = Evidence::AlteredRelay { commit, relay };
    assert_inconclusive(&cluster, &evidence, "the aggregator did not sign this relay");
}

#[test]
fn relays_for_different_nodes_are_not_equivocation() {
    let (cluster, tap) = run_honest_round();
    let [one, other] = [1, 2].map(|node| tap.frame_to_node(node, Kind::ShareRelay));
    assert_inconclusive(&cluster, &equivocation(one, other), "the relays are for different nodes");
}

#[test]
fn unsigned_message_kinds_are_inconclusive() {
    let (cluster, tap) = run_honest_round();
    let expected_text = "messages of this kind are not signed";
    let NodeMessage::MaskedChunk(mut chunk) = tap.sent_by(1, Kind::MaskedChunk) else { panic!() };
    chunk.data[0] ^= 1;
    let evidence =
        equivocation(tap.frame_from_node(1, Kind::MaskedChunk), NodeMessage::from(chunk).encode());
    assert_inconclusive(&cluster, &evidence, expected_text);
    let context = tap.sent_to(1, Kind::UploadTurn).context();
    let turn = |first_chunk| ServerMessage::from(UploadTurn { context, first_chunk }).encode();
    assert_inconclusive(&cluster, &equivocation(turn(0), turn(1)), expected_text);
    let [one, other] = [1, 2].map(|node| tap.frame_to_node(node, Kind::SurvivorQc));
    assert_inconclusive(&cluster, &equivocation(one, other), expected_text);
}

#[test]
fn evidence_with_wrong_message_kinds_is_rejected() {
    let (cluster, tap) = run_honest_round();
    let commit = tap.frame_from_node(1, Kind::RoundCommit);
    let shares = tap.frame_from_node(2, Kind::UnmaskShares);
    let relay = tap.frame_to_node(2, Kind::ShareRelay);
    let ready = tap.frame_from_node(1, Kind::Ready);
    let grant = tap.frame_to_node(1, Kind::UploadGrant);
    let bad_share = |ready: &[u8], relay: &[u8], shares: &[u8]| Evidence::BadShare {
        ready: ready.to_vec(),
        relay: relay.to_vec(),
        shares: shares.to_vec(),
    };
    let expected_text = "the first message is not a Ready message";
    assert_inconclusive(&cluster, &bad_share(&commit, &relay, &shares), expected_text);
    let expected_text = "the second message is not a relay";
    assert_inconclusive(&cluster, &bad_share(&ready, &grant, &shares), expected_text);
    assert_inconclusive(&cluster, &bad_share(&ready, &relay, &ready), "a message holds no shares");
    let bad_own_share = |commit: &[u8], shares: &[u8]| Evidence::BadOwnShare {
        commit: commit.to_vec(),
        shares: shares.to_vec(),
    };
    assert_inconclusive(
        &cluster,
        &bad_own_share(&ready, &shares),
        "the first message is not a commit",
    );
    assert_inconclusive(&cluster, &bad_own_share(&commit, &ready), "a message holds no shares");
    let evidence = Evidence::AlteredRelay { commit: commit.clone(), relay: grant.clone() };
    assert_inconclusive(&cluster, &evidence, "the second message is not a relay");
    // Decoding fails if an aggregator's message stands where a node's message is expected, or the reverse.
    for evidence in [
        equivocation(commit.clone(), grant),
        bad_share(&relay, &relay, &shares),
        bad_share(&ready, &ready, &shares),
        bad_share(&ready, &relay, &relay),
        bad_own_share(&commit, &relay),
        Evidence::AlteredRelay { commit: relay, relay: shares },
    ] {
        let verdict = evidence.verify(&cluster.roster);
        assert!(matches!(verdict, Err(EvidenceError::Unreadable(_))), "{verdict:?}");
    }
}

/// Too few holders, or one repeated holder, cannot reconstruct a seed and so cannot convict a dealer.
#[test]
fn too_few_holders_cannot_convict_a_dealer() {
    let (cluster, tap) = run_honest_round();
    let NodeMessage::RoundCommit(mut commit) = tap.sent_by(1, Kind::RoundCommit) else { panic!() };
    commit.self_commitment = hash("another seed", &[]);
    let commit = NodeMessage::from(commit.signed_by(&cluster.identities[1])).encode();
    let shares: Vec<_> = (0..5).map(|node| tap.frame_from_node(node, Kind::UnmaskShares)).collect();
    let dealing = |shares: &[Vec<u8>]| Evidence::BadDealing {
        commit: commit.clone(),
        shares: shares.to_vec(),
    };
    let expected_text = "shared a self seed that contradicts";
    assert_proves(&cluster, &dealing(&shares), Party::Node(NodeIndex(1)), expected_text);
    assert_proves(&cluster, &dealing(&shares[1..]), Party::Node(NodeIndex(1)), expected_text);
    assert_inconclusive(&cluster, &dealing(&shares[2..]), "too few holders");
    assert_inconclusive(&cluster, &dealing(&[]), "too few holders");
    let repeated_holder = vec![shares[0].clone(); 4];
    assert_inconclusive(&cluster, &dealing(&repeated_holder), "the shares cannot be interpolated");
    // A share that differs from the dealt one is the holder's fault.
    let NodeMessage::UnmaskShares(mut bad) = tap.sent_by(4, Kind::UnmaskShares) else { panic!() };
    bad.self_shares[1].1.0[0] ^= 1;
    let bad = NodeMessage::from(bad.signed_by(&cluster.identities[4])).encode();
    let mixed = [shares[..3].to_vec(), vec![bad]].concat();
    assert_inconclusive(&cluster, &dealing(&mixed), "a share is not the one that was dealt");
}

#[test]
fn signatures_of_non_members_are_inconclusive() {
    let (cluster, tap) = run_honest_round();
    let stranger = &cluster.aggregator;
    let NodeMessage::RoundCommit(commit) = tap.sent_by(1, Kind::RoundCommit) else { panic!() };
    let commit = NodeMessage::from(commit.signed_by(stranger)).encode();
    let shares = tap.frame_from_node(2, Kind::UnmaskShares);
    let evidence = Evidence::BadOwnShare { commit, shares };
    assert_inconclusive(&cluster, &evidence, "not signed by any roster member");
    let NodeMessage::Ready(ready) = tap.sent_by(2, Kind::Ready) else { panic!() };
    let evidence = Evidence::BadShare {
        ready: NodeMessage::from(ready.signed_by(stranger)).encode(),
        relay: tap.frame_to_node(2, Kind::ShareRelay),
        shares: tap.frame_from_node(2, Kind::UnmaskShares),
    };
    assert_inconclusive(&cluster, &evidence, "the holder did not accept this relay");
}

// Encoding of evidence.

#[test]
fn corrupted_evidence_fails_to_decode() {
    let (cluster, tap) = run_honest_round();
    let limits = Limits::for_members(6);
    let ready = tap.frame_from_node(1, Kind::Ready);
    let evidence = [
        equivocation(ready.clone(), tap.frame_from_node(2, Kind::Ready)),
        Evidence::BadShare {
            ready: ready.clone(),
            relay: tap.frame_to_node(1, Kind::ShareRelay),
            shares: tap.frame_from_node(1, Kind::UnmaskShares),
        },
        Evidence::BadOwnShare {
            commit: tap.frame_from_node(1, Kind::RoundCommit),
            shares: tap.frame_from_node(1, Kind::UnmaskShares),
        },
        Evidence::BadDealing {
            commit: tap.frame_from_node(1, Kind::RoundCommit),
            shares: (0..5).map(|node| tap.frame_from_node(node, Kind::UnmaskShares)).collect(),
        },
        Evidence::AlteredRelay {
            commit: tap.frame_from_node(1, Kind::RoundCommit),
            relay: tap.frame_to_node(2, Kind::ShareRelay),
        },
    ];
    for evidence in evidence {
        let bytes = evidence.encode();
        assert_eq!(Evidence::decode(&bytes, &limits), Ok(evidence.clone()));
        for cut in 0..bytes.len() {
            assert!(Evidence::decode(&bytes[..cut], &limits).is_err(), "{cut}");
        }
        let longer = [bytes.as_slice(), &[0]].concat();
        assert_eq!(Evidence::decode(&longer, &limits), Err(DecodeError::Trailing(1)));
        for kind in [0, 6, 255] {
            let unknown = [&[kind], &bytes[1..]].concat();
            assert!(matches!(
                Evidence::decode(&unknown, &limits),
                Err(DecodeError::Malformed(
                    "unknown kind of evidence" | "evidence lacks a message"
                ))
            ));
        }
    }
    // The verifier decodes the embedded frames, so a damaged frame invalidates the evidence.
    for cut in [0, 3, ready.len() - 1] {
        let evidence = equivocation(ready.clone(), ready[..cut].to_vec());
        let verdict = evidence.verify(&cluster.roster);
        assert!(matches!(verdict, Err(EvidenceError::Unreadable(_))), "{verdict:?}");
    }
    // Evidence is rejected if it has too few or too many messages, or a message that is too long. The first case is an
    // equivocation (kind 1) with a single message of 4 bytes.
    let one = [&[1u8, 1, 0][..], &4u32.to_le_bytes(), &[0; 4]].concat();
    assert!(Evidence::decode(&one, &limits).is_err());
    let many = Evidence::BadDealing { commit: ready.clone(), shares: vec![ready.clone(); 7] };
    assert!(Evidence::decode(&many.encode(), &limits).is_err(), "more holders than members");
    let long = equivocation(ready.clone(), vec![0; limits.max_frame + 1]);
    assert!(matches!(Evidence::decode(&long.encode(), &limits), Err(DecodeError::TooLarge { .. })));
}
