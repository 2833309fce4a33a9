//! Demonstrates why each protocol check is necessary: without it, the aggregator recovers an individual node's data
//! exactly.
//!
//! Each test first attacks nodes that lack the check, using either a node implementation without checks or real state
//! machines with invalid thresholds. It then shows that a correctly configured node rejects the request on which the
//! attack depends.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;
use std::sync::Arc;

use common::attack::{
    Tap, VICTIM, assert_blames, cluster, nodes, only_send, restrict_survivors, run_until,
};
use common::unchecked_node::{UncheckedNode, unmask_single_vector};
use common::{Cluster, Script, run, words};
use tributary_secagg::messages::{
    Kind, RoundCommit, SignedMessage as _, SurvivorManifest, SurvivorQc, UnmaskShares,
};
use tributary_secagg::{
    Digest, EpochFacts, Lanes, NodeConfig, NodeEpoch, NodeIndex, NodeMessage, NodePhase, NodeSet,
    Party, Roster, ServerConfig, ServerMessage, Thresholds, hash,
};

/// Returns the masked vector as it was sent. Small vectors have one chunk.
fn masked_vector(tap: &Tap, node: u16, cluster: &Cluster, lanes: usize) -> Vec<u32> {
    let NodeMessage::MaskedChunk(chunk) = tap.sent_by(node, Kind::MaskedChunk) else { panic!() };
    let bits = cluster.view(0, 0, 1).lane_bits;
    words(&Lanes::unpack(bits, lanes, &chunk.data).unwrap())
}

fn commit_of(tap: &Tap, node: u16) -> RoundCommit {
    match tap.sent_by(node, Kind::RoundCommit) {
        NodeMessage::RoundCommit(commit) => commit,
        other => panic!("unexpected {other:?}"),
    }
}

/// Per peer and context, a node reveals its share of either the peer's self seed or its escrow seed, never both. The
/// victim is node 0 of five. In an honest round, all nodes reveal shares of the victim's self seed. If four nodes then
/// also answered as if the victim had dropped out, they would reveal the victim's escrow seed and thus its pairwise
/// masks, and the victim's upload could be unmasked.
#[test]
fn without_the_one_kind_of_share_rule_a_vector_is_recovered() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(5);
    // The view describes round 2, attempt 1, with vectors of 5 lanes.
    let view = cluster.view(2, 1, 5);
    let stored: Vec<NodeEpoch> = cluster
        .epochs
        .iter()
        .map(|epoch| {
            NodeEpoch::from_secret_bytes(&cluster.roster, &epoch.to_secret_bytes()).unwrap()
        })
        .collect();
    let tap = Tap::default();
    let outcome = run(&mut cluster, &view, &vectors, tap.script());
    let ctx = outcome.nodes[&VICTIM].ctx();
    let unchecked_nodes: Vec<UncheckedNode> = (1..5u16)
        .map(|node| {
            let ServerMessage::ShareRelay(relay) = tap.sent_to(node, Kind::ShareRelay) else {
                panic!("expected a relay")
            };
            UncheckedNode::new(NodeIndex(node), &stored[usize::from(node)], (2, 1), &relay)
        })
        .collect();
    let self_seed_shares: Vec<_> =
        unchecked_nodes.iter().map(|node| node.self_share(VICTIM)).collect();
    // The self seed shares of the unchecked nodes equal those that the real state machines revealed.
    for (holder, share) in &self_seed_shares {
        let NodeMessage::UnmaskShares(shares) = tap.sent_by(holder.0, Kind::UnmaskShares) else {
            panic!("expected shares")
        };
        assert_eq!(shares.self_shares[0].1.0, *share);
    }
    let escrow_key_shares: Vec<_> =
        unchecked_nodes.iter().map(|node| node.escrow_share(VICTIM)).collect();
    let masked = masked_vector(&tap, 0, &cluster, 5);
    assert_ne!(masked, vectors[0]);
    let commit = commit_of(&tap, 0);
    let unmask = |self_seed_shares: &[_], escrow_key_shares: &[_]| {
        unmask_single_vector(
            &ctx,
            VICTIM,
            &commit,
            &NodeSet::full(5),
            self_seed_shares,
            escrow_key_shares,
            &masked,
        )
    };
    assert_eq!(
        unmask(&self_seed_shares, &escrow_key_shares),
        vectors[0],
        "the victim's vector is recovered exactly"
    );
    // With one share too few, or shares of only one kind, the vector is not recovered.
    assert_ne!(unmask(&self_seed_shares, &escrow_key_shares[..3]), vectors[0]);
    assert_ne!(unmask(&self_seed_shares[..3], &escrow_key_shares), vectors[0]);
    assert_ne!(unmask(&self_seed_shares, &self_seed_shares), vectors[0]);

    // The real state machine reveals its shares once and rejects every further request.
    for ask in [ask_with_another_quorum, ask_with_another_manifest] {
        let mut cluster = self::cluster();
        let (mut outcome, quorum) = run_until(&mut cluster, Kind::SurvivorQc);
        let ServerMessage::SurvivorQc(quorum) = quorum else { panic!("expected a quorum") };
        let holder = outcome.nodes.get_mut(&VICTIM).unwrap();
        let answer = holder.handle(quorum.clone().into()).unwrap();
        let NodeMessage::UnmaskShares(shares) = only_send(answer) else { panic!("no shares") };
        assert!(shares.escrow_shares.is_empty());
        let (second, text) = ask(&cluster, quorum);
        assert_blames(holder.handle(second), Party::Aggregator, text);
        assert_eq!(holder.phase(), NodePhase::Faulted);
    }
}

fn ask_with_another_quorum(_: &Cluster, quorum: SurvivorQc) -> (ServerMessage, &'static str) {
    let manifest = hash("node 4 dropped", &[]);
    (SurvivorQc { manifest, ..quorum }.into(), "two different SurvivorQc")
}

fn ask_with_another_manifest(
    cluster: &Cluster,
    quorum: SurvivorQc,
) -> (ServerMessage, &'static str) {
    let manifest = SurvivorManifest {
        context: quorum.context,
        granted_hash: hash("granted", &[&quorum.context.0, &NodeSet::full(5).encode()]),
        survivors: nodes(&[0, 1, 2, 3]),
        roots: vec![Digest::ZERO; 4],
        signature: [0; 64],
    };
    (manifest.signed_by(&cluster.aggregator).into(), "two different SurvivorManifest")
}

/// Creates real state machines with a hand-built roster, bypassing `Roster::new`, which would reject these thresholds.
fn unchecked_cluster(thresholds: Thresholds) -> Cluster {
    assert!(thresholds.check().is_err(), "the thresholds must be invalid");
    let safe = Thresholds::complete_graph(thresholds.n, 0.0, 0.25, 3).unwrap();
    let (valid_roster, identities, aggregator) = common::parties(safe);
    let roster = Arc::new(Roster { thresholds, ..(*valid_roster).clone() });
    let node_configs: Vec<NodeConfig> = (0u16..)
        .zip(&identities)
        .map(|(node, key)| NodeConfig::new(roster.clone(), NodeIndex(node), key.clone()).unwrap())
        .collect();
    let server = ServerConfig::new(roster.clone(), aggregator.clone()).unwrap();
    let (machine, states, _) =
        common::key_agreement(&node_configs, &server, |_, message| Some(message));
    let epochs = states
        .into_values()
        .map(|state| match state {
            common::EpochSetupState::Done(epoch) => *epoch,
            _ => panic!("a node has no keys"),
        })
        .collect();
    let facts: EpochFacts = machine.facts().unwrap().clone();
    let rng = cluster().rng;
    Cluster { roster, identities, aggregator, node_configs, server, epochs, facts, rng }
}

/// Sends a survivor manifest and its quorum certificate to two nodes, and returns the shares that they reveal.
fn shares_for(
    manifest: &SurvivorManifest,
    to: [u16; 2],
    outcome: &mut common::Outcome,
) -> Vec<UnmaskShares> {
    let mut acks = Vec::new();
    for node in to.map(NodeIndex) {
        let machine = outcome.nodes.get_mut(&node).unwrap();
        let answer = machine.handle(manifest.clone().into()).unwrap();
        let NodeMessage::SurvivorAck(ack) = only_send(answer) else { panic!("expected an ack") };
        acks.push((node, ack));
    }
    let mut revealed = Vec::new();
    for node in to.map(NodeIndex) {
        let tag_for = |(signer, ack): &(NodeIndex, tributary_secagg::messages::SurvivorAck)| {
            let tag = ack.tags.iter().find(|(to, _)| *to == node);
            tag.map(|(_, tag)| (*signer, *tag))
        };
        let quorum = SurvivorQc {
            context: manifest.context,
            manifest: manifest.digest(),
            signatures: acks.iter().map(|(node, ack)| (*node, ack.signature)).collect(),
            tags: acks.iter().filter_map(tag_for).collect(),
        };
        let machine = outcome.nodes.get_mut(&node).unwrap();
        let answer = machine.handle(quorum.into()).unwrap();
        let NodeMessage::UnmaskShares(shares) = only_send(answer) else { panic!("no shares") };
        revealed.push(shares);
    }
    revealed
}

/// Any two quorums must share an honest node, which signs only one survivor manifest per attempt. If the quorum size
/// and the Shamir threshold are both two out of four, the aggregator can tell two nodes that the victim survived and
/// the other two that it dropped out. Each pair then reveals a different kind of share.
#[test]
fn without_the_quorum_threshold_two_manifests_recover_a_vector() {
    let weak = Thresholds { n: 4, corrupt: 0, quorum: 2, shamir_t: 2, u_min: 2, degree: 3 };
    let mut cluster = unchecked_cluster(weak);
    let vectors = cluster.vectors(5);
    let view = cluster.view(0, 0, 5);
    let tap = Tap::default();
    let mut held_back = None;
    let server = |_, message| match message {
        ServerMessage::SurvivorManifest(manifest) => {
            held_back = Some(manifest);
            Vec::new()
        }
        ServerMessage::Abort(_) => Vec::new(),
        other => vec![other],
    };
    let script = tap.script_with_hooks(server, |_, message| vec![message]);
    let mut outcome = run(&mut cluster, &view, &vectors, script);
    let with_victim = held_back.unwrap();
    let mut without_victim = with_victim.clone();
    restrict_survivors(&mut without_victim, NodeSet::from_nodes(4, [1, 2, 3].map(NodeIndex)));
    let without_victim = without_victim.signed_by(&cluster.aggregator);
    // Nodes 0 and 1 are told that the victim survived, and nodes 2 and 3 that it dropped out.
    let self_seed_shares: Vec<_> = shares_for(&with_victim, [0, 1], &mut outcome)
        .iter()
        .zip(0u16..)
        .map(|(shares, holder)| (NodeIndex(holder), shares.self_shares[0].1.0))
        .collect();
    let escrow_key_shares: Vec<_> = shares_for(&without_victim, [2, 3], &mut outcome)
        .iter()
        .zip(2u16..)
        .map(|(shares, holder)| {
            let (owner, share) = shares.escrow_shares[0];
            assert_eq!(owner, VICTIM);
            (NodeIndex(holder), share.0)
        })
        .collect();
    let masked = masked_vector(&tap, 0, &cluster, 5);
    let all = NodeSet::full(4);
    let recovered = unmask_single_vector(
        &with_victim.context,
        VICTIM,
        &commit_of(&tap, 0),
        &all,
        &self_seed_shares,
        &escrow_key_shares,
        &masked,
    );
    assert_eq!(
        recovered, vectors[0],
        "the victim's vector is recovered although every node is honest"
    );

    // `Roster::new` rejects these thresholds. With valid thresholds, neither pair of nodes is a quorum.
    let members = cluster.roster.members.clone();
    let refusal = Roster::new(cluster.roster.job, members, cluster.roster.aggregator, weak);
    let text = refusal.unwrap_err().to_string();
    assert!(text.contains("two quorums must share an honest node"), "{text}");
    let mut sound = Cluster::new(4, 0.0, 0.25, 3);
    let (mut outcome, manifest) = run_until(&mut sound, Kind::SurvivorManifest);
    let (mut signatures, mut tags) = (Vec::new(), Vec::new());
    for node in [0, 1].map(NodeIndex) {
        let machine = outcome.nodes.get_mut(&node).unwrap();
        let NodeMessage::SurvivorAck(ack) = only_send(machine.handle(manifest.clone()).unwrap())
        else {
            panic!("expected an ack")
        };
        signatures.push((node, ack.signature));
        let for_victim = ack.tags.iter().find(|(to, _)| *to == VICTIM);
        tags.extend(for_victim.map(|(_, tag)| (node, *tag)));
    }
    let ServerMessage::SurvivorManifest(manifest) = manifest else { unreachable!() };
    let quorum =
        SurvivorQc { context: manifest.context, manifest: manifest.digest(), signatures, tags };
    let machine = outcome.nodes.get_mut(&VICTIM).unwrap();
    assert_blames(
        machine.handle(quorum.into()),
        Party::Aggregator,
        "2 signatures are below the quorum of 3",
    );
}

/// Without a minimum number of survivors, even an honest aggregator obtains one node's vector as the sum when all other
/// nodes drop out.
#[test]
fn without_the_survivor_floor_the_sum_is_a_single_nodes_vector() {
    let weak = Thresholds { n: 4, corrupt: 0, quorum: 1, shamir_t: 1, u_min: 1, degree: 3 };
    let mut cluster = unchecked_cluster(weak);
    let vectors = cluster.vectors(5);
    let view = cluster.view(0, 0, 5);
    let dies_before: BTreeMap<_, _> =
        [1, 2, 3].map(|node| (NodeIndex(node), Kind::MaskedDone)).into();
    let dropout_script = Script { dies_before: dies_before.clone(), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, dropout_script);
    let (sum, survivors) = outcome.unmasked.unwrap();
    assert_eq!(survivors, NodeSet::from_nodes(4, [VICTIM]));
    assert_eq!(sum, vectors[0]);

    // With valid thresholds, the same dropouts abort the attempt, and the one remaining node rejects a survivor
    // manifest that lists only that node.
    let mut sound = Cluster::new(4, 0.0, 0.25, 3);
    let dropout_script = Script { dies_before, ..Script::default() };
    let outcome = run(&mut sound, &view, &vectors, dropout_script);
    assert!(outcome.unmasked.is_none() && outcome.aborted.is_some());
    let mut sound = Cluster::new(4, 0.0, 0.25, 3);
    let (mut outcome, manifest) = run_until(&mut sound, Kind::SurvivorManifest);
    let ServerMessage::SurvivorManifest(mut alone) = manifest else { unreachable!() };
    restrict_survivors(&mut alone, NodeSet::from_nodes(4, [VICTIM]));
    let alone = alone.signed_by(&sound.aggregator);
    let machine = outcome.nodes.get_mut(&VICTIM).unwrap();
    assert_blames(
        machine.handle(alone.into()),
        Party::Aggregator,
        "has 1 nodes, fewer than u_min = 3",
    );
}

/// A node masks only one vector per context, because two vectors under the same masks reveal their difference. The test
/// simulates a node that reuses its masks for a second vector.
#[test]
fn without_the_one_vector_rule_a_difference_is_recovered() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let tap = Tap::default();
    run(&mut cluster, &view, &vectors, tap.script());
    let y = masked_vector(&tap, 0, &cluster, 3);
    // A node without the check would add the same masks to another vector.
    let mask: Vec<u32> = y.iter().zip(&vectors[0]).map(|(y, x)| y.wrapping_sub(*x)).collect();
    let other = [5u32, 6, 7];
    let again: Vec<u32> = mask.iter().zip(other).map(|(mask, x)| mask.wrapping_add(x)).collect();
    for ((first, second), (x, x2)) in y.iter().zip(&again).zip(vectors[0].iter().zip(other)) {
        assert_eq!(first.wrapping_sub(*second), x.wrapping_sub(x2), "the masks cancel");
    }

    // The real state machine masks once, wipes the seeds, and can only resend the same bytes.
    let mut fresh_cluster = self::cluster();
    let (mut outcome, grant) = run_until(&mut fresh_cluster, Kind::UploadGrant);
    let machine = outcome.nodes.get_mut(&VICTIM).unwrap();
    machine.handle(grant).unwrap();
    let fault = machine.provide_vector(other.to_vec()).unwrap_err();
    assert!(fault.to_string().contains("a vector was supplied while"), "{fault}");
}
