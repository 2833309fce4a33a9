//! Replays, crashes and restored backups: each (round, attempt) is used once, and a node can send only what it
//! committed to in that attempt.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::{Tap, VICTIM, assert_blames, cluster, nodes, only_send, run_until};
use common::{Cluster, MAX_ATTEMPTS, Script, parties, run};
use tributary_secagg::messages::{Kind, Ready, ShareRelay, SignedMessage as _, quorum_statement};
use tributary_secagg::{
    Digest, Evidence, Fault, NodeEpoch, NodeIndex, NodeMessage, NodeOutput, NodeSet, Party,
    RoundStart, RoundView, ServerMessage, ServerOutput, ServerRound, Thresholds, context,
};

/// Returns the `RoundStart` for `view` and `cohort`, signed by the aggregator.
fn signed_start(cluster: &Cluster, view: &RoundView, cohort: NodeSet) -> RoundStart {
    let ctx = context(&cluster.roster, &cluster.facts.transcript, view, &cohort);
    RoundStart { context: ctx, epoch: 1, view: view.clone(), cohort, signature: [0; 64] }
        .signed_by(&cluster.aggregator)
}

#[test]
fn node_rejects_replayed_rounds_and_attempts() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(2);
    let mut starts = Vec::new();
    for attempt in [1, 2] {
        let view = cluster.view(5, attempt, 2);
        let tap = Tap::default();
        run(&mut cluster, &view, &vectors, tap.script());
        let ServerMessage::RoundStart(start) = tap.sent_to(0, Kind::RoundStart) else { panic!() };
        starts.push(start);
    }
    // The node rejects a `RoundStart` for its latest attempt, an earlier attempt of the same round, and an earlier
    // round.
    let earlier = cluster.view(4, 3, 2);
    starts.push(signed_start(&cluster, &earlier, NodeSet::full(5)));
    for start in starts {
        let view = start.view.clone();
        let expected_text = "this node is past round 5 attempt 2";
        assert_blames(cluster.open_node(VICTIM, start, &view), Party::Aggregator, expected_text);
    }
    // It also rejects an attempt beyond the limit per round. Attempts are numbered from 0.
    let view = cluster.view(6, MAX_ATTEMPTS, 2);
    let start = signed_start(&cluster, &view, NodeSet::full(5));
    let expected_text = "opened attempt 4 of round 6; the job's attempt limit is 4";
    assert_blames(cluster.open_node(VICTIM, start, &view), Party::Aggregator, expected_text);
    // A rejected `RoundStart` leaves the epoch state unchanged, so the next valid one is accepted.
    let view = cluster.view(6, 0, 2);
    let start = signed_start(&cluster, &view, NodeSet::full(5));
    assert!(cluster.open_node(VICTIM, start, &view).is_ok());
}

/// Each key epoch gives a different context. A node rejects a start message with an old epoch number or an old
/// transcript.
#[test]
fn node_rejects_a_round_of_an_earlier_epoch() {
    let mut old = cluster();
    let mut new = cluster();
    assert_ne!(old.facts.transcript, new.facts.transcript);
    let view = new.view(0, 0, 2);
    let renumbered = RoundStart { epoch: 0, ..signed_start(&new, &view, NodeSet::full(5)) };
    let renumbered = renumbered.signed_by(&new.aggregator);
    assert_blames(new.open_node(VICTIM, renumbered, &view), Party::Aggregator, "in epoch 0");
    let replayed = signed_start(&old, &view, NodeSet::full(5));
    assert_blames(
        new.open_node(VICTIM, replayed.clone(), &view),
        Party::Aggregator,
        "context differs",
    );
    assert!(old.open_node(VICTIM, replayed, &view).is_ok(), "the start is valid in its own epoch");
}

/// The aggregator starts the same (round, attempt) with two different cohorts. A node joins only one of them, so at
/// most one reaches a quorum.
#[test]
fn two_cohorts_of_one_attempt_cannot_both_reach_a_quorum() {
    let mut cluster = cluster();
    let view = cluster.view(0, 0, 2);
    let [one, other] =
        [&[0, 1, 2, 3][..], &[0, 1, 2, 4][..]].map(|set| signed_start(&cluster, &view, nodes(set)));
    assert_ne!(one.context, other.context);
    // Nodes 0 and 1 join the first cohort and node 2 the second. Nodes 3 and 4 are corrupt and sign anything that the
    // aggregator requests.
    let mut machines = BTreeMap::new();
    for (node, start, second) in [(0, &one, &other), (1, &one, &other), (2, &other, &one)] {
        let node = NodeIndex(node);
        let opened = cluster.open_node(node, start.clone(), &view).unwrap();
        let expected_text = "this node is past round 0 attempt 0";
        assert_blames(
            cluster.open_node(node, second.clone(), &view),
            Party::Aggregator,
            expected_text,
        );
        machines.insert(node, opened);
    }
    let (mut machine, _) = machines.remove(&VICTIM).unwrap();
    let signed = |node: u16, statement: Digest| {
        let identity = &cluster.identities[usize::from(node)];
        (NodeIndex(node), identity.sign(&statement.0))
    };
    // Node 2's signature for the other cohort is invalid in this context, so the quorum lacks one signature.
    let statement = quorum_statement(&one.context);
    let quorum = vec![
        signed(0, statement),
        signed(1, statement),
        signed(2, quorum_statement(&other.context)),
        signed(3, statement),
    ];
    let relay = ShareRelay {
        context: one.context,
        committed: one.cohort.clone(),
        parcels: Vec::new(),
        quorum,
        signature: [0; 64],
    }
    .signed_by(&cluster.aggregator);
    let expected_text = "has no quorum in this context: the signature of node 2 is forged";
    assert_blames(machine.handle(relay.into()), Party::Aggregator, expected_text);
}

#[test]
fn a_restarted_node_does_not_open_a_spent_attempt_again() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(2);
    let view = cluster.view(0, 0, 2);
    let old = cluster.epochs[0].to_secret_bytes();
    run(&mut cluster, &view, &vectors, Script::default());
    let stored = cluster.epochs[0].to_secret_bytes();
    assert_ne!(*old, *stored);
    let restored = NodeEpoch::from_secret_bytes(&cluster.roster, &stored).unwrap();
    assert_eq!(restored.last_spent(), Some((0, 0)));
    assert_eq!((restored.epoch(), restored.transcript()), (1, cluster.facts.transcript));
    assert_eq!(*restored.members(), NodeSet::full(5));
    assert_eq!(restored.keyed_peers(), nodes(&[1, 2, 3, 4]));
    cluster.epochs[0] = restored;
    let start = signed_start(&cluster, &view, NodeSet::full(5));
    let expected_text = "this node is past round 0 attempt 0";
    assert_blames(cluster.open_node(VICTIM, start, &view), Party::Aggregator, expected_text);
    // A corrupted epoch state is rejected, and so is one stored for another roster.
    for damaged in [&stored[1..], &stored[..stored.len() - 1], &[stored.as_slice(), &[0]].concat()]
    {
        assert!(NodeEpoch::from_secret_bytes(&cluster.roster, damaged).is_err());
    }
    let (other, _, _) = parties(Thresholds::complete_graph(5, 0.0, 0.2, 4).unwrap());
    let refusal = NodeEpoch::from_secret_bytes(&other, &stored);
    assert!(refusal.unwrap_err().to_string().contains("another roster"));
}

/// A node crashes at each point between sending its `RoundCommit` and receiving the round certificate. After the
/// restart the attempt cannot be reopened, so the node cannot mask a second vector in it.
#[test]
fn attempt_stays_spent_after_a_crash_at_any_step() {
    for point in [
        Kind::ShareRelay,
        Kind::UploadGrant,
        Kind::SurvivorManifest,
        Kind::SurvivorQc,
        Kind::RoundResult,
        Kind::ResultQc,
    ] {
        let mut cluster = cluster();
        let (outcome, _) = run_until(&mut cluster, point);
        // Simulate the crash: drop the state machine, and restore the key epoch as it was stored just before
        // `RoundCommit` was sent, when the attempt was already marked as spent.
        let stored = cluster.epochs[0].to_secret_bytes();
        drop(outcome);
        cluster.epochs[0] = NodeEpoch::from_secret_bytes(&cluster.roster, &stored).unwrap();
        let view = cluster.view(0, 0, 3);
        let start = signed_start(&cluster, &view, NodeSet::full(5));
        let expected_text = "this node is past round 0 attempt 0";
        assert_blames(cluster.open_node(VICTIM, start, &view), Party::Aggregator, expected_text);
        // The next attempt has a different context hash, different keys and fresh seeds.
        let view = cluster.view(0, 1, 3);
        let start = signed_start(&cluster, &view, NodeSet::full(5));
        assert!(cluster.open_node(VICTIM, start, &view).is_ok());
    }
}

/// A state machine accepts only one vector.
#[test]
fn node_rejects_a_second_vector_in_one_context() {
    let mut cluster = cluster();
    let (mut outcome, _) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    let fault = node.provide_vector(vec![9u32; 3]).unwrap_err();
    assert!(matches!(&fault, Fault::Misuse { what } if what.contains("a vector was supplied")));
    let fault = node.provide_vector(vec![9u32; 3]).unwrap_err();
    assert!(fault.to_string().contains("the attempt is over"), "{fault}");
}

/// `Ready` reveals nothing about the vector.
#[test]
fn ready_message_is_independent_of_the_vector() {
    for vector in [vec![0, 0, 0], vec![1, u32::MAX, 77]] {
        let mut cluster = cluster();
        let (mut outcome, relay) = run_until(&mut cluster, Kind::ShareRelay);
        let node = outcome.nodes.get_mut(&VICTIM).unwrap();
        let (statement, _) = relay.signed_statement().unwrap();
        let context = relay.context();
        assert_eq!(node.handle(relay).unwrap(), [NodeOutput::VectorNeeded]);
        // This message, including its signature, can be built without the vector.
        let expected_ready = Ready { context, relay: statement, signature: [0; 64] }
            .signed_by(&cluster.identities[usize::from(VICTIM.0)]);
        assert_eq!(only_send(node.provide_vector(vector).unwrap()), expected_ready.into());
    }
}

/// This crate cannot detect a rollback of its stored state. A node restored from an older copy of that state can start
/// the same attempt again, and the caller must prevent that with its budget ledger and a log whose head is also stored
/// elsewhere. Even so, the seeds are fresh and the encryption of the shares is randomised, so the two `RoundCommit`
/// messages leak nothing. The second commit becomes evidence of the node's equivocation instead of entering a sum.
#[test]
fn round_commit_after_a_restored_backup_has_fresh_seeds_and_is_detected_as_equivocation() {
    let mut cluster = cluster();
    let view = cluster.view(0, 0, 2);
    let backup = cluster.epochs[0].to_secret_bytes();
    let (mut server, starts) =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), NodeSet::full(5)).unwrap();
    let Some((_, ServerMessage::RoundStart(start))) = common::sends(starts).into_iter().next()
    else {
        panic!("expected a start")
    };
    let mut commits = Vec::new();
    for _ in 0..2 {
        let (_, commit) = cluster.open_node(VICTIM, start.clone(), &view).unwrap();
        let NodeMessage::RoundCommit(commit) = commit else { panic!("expected a commit") };
        commits.push(commit);
        cluster.epochs[0] = NodeEpoch::from_secret_bytes(&cluster.roster, &backup).unwrap();
    }
    let [first, second] = <[_; 2]>::try_from(commits).unwrap();
    // The pairwise mask secrets (edges) are the same again, while everything derived from fresh seeds differs.
    for (one, other) in first.entries.iter().zip(&second.entries) {
        assert_eq!(one.parcel.edge_tag, other.parcel.edge_tag);
        assert_ne!(one.sealed_edge, other.sealed_edge);
        assert_ne!(
            one.parcel.sealed_shares[..12],
            other.parcel.sealed_shares[..12],
            "the nonces must differ"
        );
        assert_ne!(one.parcel.self_share_hash, other.parcel.self_share_hash);
    }
    assert_ne!(first.self_commitment, second.self_commitment);
    assert!(server.handle(VICTIM, first.into()).unwrap().is_empty());
    let out = server.handle(VICTIM, second.into()).unwrap();
    let evicted = out.into_iter().find_map(|output| match output {
        ServerOutput::Evicted { node, why, evidence } => Some((node, why, evidence)),
        _ => None,
    });
    let (node, why, evidence) = evicted.unwrap();
    assert_eq!(node, VICTIM);
    assert!(why.contains("two different RoundCommit"), "{why}");
    let evidence = evidence.unwrap();
    assert!(matches!(evidence, Evidence::Equivocation { .. }));
    let (who, _) = evidence.verify(&cluster.roster).unwrap();
    assert_eq!(who, Party::Node(VICTIM));
}
