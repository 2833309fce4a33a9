//! Tests that every node in the sparse graph keeps enough share holders, from epoch setup to the survivor set, and
//! tests upload scheduling. A node set is *openable* if it contains enough share holders to reconstruct the seeds of
//! each of its members.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use common::attack::VICTIM;
use common::keying::ring_thresholds;
use common::malicious_node::set_of_six;
use common::{Cluster, EpochSetupState, Script, key_agreement, plain_sum, run, run_cohort, sends};
use tributary_secagg::messages::Kind;
use tributary_secagg::{
    AbortReason, Fault, Graph, NodeConfig, NodeIndex, NodeMessage, NodeSet, ServerConfig,
    ServerEpoch, ServerMessage, ServerOutput, ServerPhase, ServerRound,
};

/// Returns five of the twelve neighbours of `VICTIM` (node 0), and the remaining nodes. Seven of the remaining nodes
/// hold node 0's shares, but reconstruction needs eight.
fn five_missing(cluster: &Cluster) -> (NodeSet, NodeSet) {
    let peers = cluster.epochs[0].graph().peers(VICTIM);
    let missing = NodeSet::from_nodes(16, peers.iter().take(5));
    let remaining = NodeSet::full(16).difference(&missing);
    (missing, remaining)
}

#[test]
fn cohort_must_have_enough_share_holders_for_every_node() {
    let mut cluster = Cluster::from_thresholds(ring_thresholds());
    let (_, remaining) = five_missing(&cluster);
    let view = cluster.view(0, 0, 3);
    let refusal =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), remaining.clone());
    let fault = refusal.map(drop).unwrap_err();
    assert!(matches!(fault, Fault::Misuse { .. }), "{fault}");
    let expected_text = "a node has too few holders of its shares in the cohort";
    assert!(fault.to_string().contains(expected_text), "{fault}");
    // The openable subset: every member has enough share holders within it, and no other node of `remaining` would have
    // enough if it were added.
    let openable = cluster.facts.openable(&cluster.roster, &remaining);
    let graph = Graph::new(&cluster.roster.thresholds, &cluster.facts.coin);
    assert!(openable.is_subset(&remaining) && !openable.contains(VICTIM));
    assert_eq!(openable, graph.openable_subset(remaining.clone(), 8));
    for node in openable.iter() {
        assert!(graph.holders(node).intersection(&openable).len() >= 8);
    }
    // With any four nodes missing, every node's seeds can be reconstructed.
    let mut four_missing = remaining;
    let returning_peer = graph.peers(VICTIM).iter().next().unwrap();
    four_missing.insert(returning_peer);
    assert_eq!(cluster.facts.openable(&cluster.roster, &four_missing), four_missing);
    let vectors = cluster.vectors(3);
    let outcome =
        run_cohort(&mut cluster, &view, four_missing.clone(), &vectors, Script::default());
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &four_missing), four_missing));
    // Non-members of the epoch are excluded too.
    let mut facts = cluster.facts.clone();
    facts.members.remove(NodeIndex(9));
    assert!(!facts.openable(&cluster.roster, &NodeSet::full(16)).contains(NodeIndex(9)));
}

/// A survivor's vector is already in the sum, but too few holders of its shares survive. Its self mask cannot be
/// removed, so the attempt aborts before a survivor manifest is sent.
#[test]
fn attempt_aborts_after_uploads_if_a_survivor_has_too_few_share_holders() {
    let mut cluster = Cluster::from_thresholds(ring_thresholds());
    let (missing, remaining) = five_missing(&cluster);
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let dies_before = missing.iter().map(|node| (node, Kind::MaskedDone)).collect();
    let outcome = run(&mut cluster, &view, &vectors, Script { dies_before, ..Script::default() });
    let abort = outcome.aborted.unwrap();
    let graph = Graph::new(&cluster.roster.thresholds, &cluster.facts.coin);
    let min_holders =
        remaining.iter().map(|node| graph.holders(node).intersection(&remaining).len()).min();
    assert_eq!(abort.reason, AbortReason::TooFewShares);
    assert_eq!((usize::from(abort.have), abort.need), (min_holders.unwrap(), 8));
    assert!(outcome.unmasked.is_none() && outcome.evicted.is_empty());
    let phase_of = |node: &NodeIndex| outcome.nodes[node].phase();
    assert!(remaining.iter().all(|node| phase_of(&node) == tributary_secagg::NodePhase::Aborted));
}

/// Five neighbours of a node send no key encapsulations (`EpochKem`). The node is excluded from the epoch, as is every
/// node that then has too few peers.
#[test]
fn epoch_excludes_nodes_with_too_few_peers() {
    let cluster = Cluster::from_thresholds(ring_thresholds());
    let mut missing: Option<NodeSet> = None;
    let (server, states, log) =
        key_agreement(&cluster.node_configs, &cluster.server, |node, message| {
            if let (VICTIM, NodeMessage::EpochKem(kem)) = (node, &message) {
                missing =
                    Some(NodeSet::from_nodes(16, kem.parcels[..5].iter().map(|parcel| parcel.to)));
            }
            let silent = missing.as_ref().is_some_and(|missing| missing.contains(node));
            Some(message).filter(|message| message.kind() != Kind::EpochKem || !silent)
        });
    let answered = NodeSet::full(16).difference(&missing.unwrap());
    let coins = log.iter().find_map(|output| match output {
        ServerOutput::Send(_, ServerMessage::EpochPeers(peers)) => Some(peers.coins.clone()),
        _ => None,
    });
    // The graph's seed is derived from the nodes' coins (random values) and the roll (the hash of all signed hellos).
    let roll = log.iter().find_map(|output| match output {
        ServerOutput::SendAll(_, ServerMessage::EpochHellos(list)) => {
            Some(list.roll(&cluster.roster))
        }
        _ => None,
    });
    let coin = tributary_secagg::messages::joint_coin(&roll.unwrap(), &coins.unwrap());
    let graph = Graph::new(&cluster.roster.thresholds, &coin);
    let expected = graph.openable_subset(answered.clone(), 8);
    assert!(!expected.contains(VICTIM));
    assert!(
        !matches!(states[&VICTIM], EpochSetupState::Failed(_)),
        "the excluded node reports no fault"
    );
    let aborted = log.iter().find_map(|output| match output {
        ServerOutput::Aborted(abort) => Some(abort),
        _ => None,
    });
    // The graph is random, so fewer than `u_min` = 9 nodes may remain. The key agreement must then abort.
    if expected.len() < 9 {
        let abort = aborted.unwrap();
        assert_eq!(abort.reason, AbortReason::TooFewInEpoch);
        assert_eq!(usize::from(abort.have), expected.len());
        return;
    }
    assert_eq!(server.facts().unwrap().members, expected);
    let notified = sends(log).into_iter().filter(|(_, message)| {
        matches!(message, ServerMessage::Abort(abort) if abort.reason == AbortReason::NotIncluded)
    });
    let notified = NodeSet::from_nodes(16, notified.map(|(node, _)| node));
    assert_eq!(notified, NodeSet::full(16).difference(&expected));
}

/// A node that the caller leaves out when it opens an epoch is neither invited nor awaited, and its messages are not
/// accepted. `EpochStart::excluded` does not list it: that set is for invited nodes that withheld their *coin*, their
/// randomness for the communication graph.
#[test]
fn epoch_neither_awaits_nor_accepts_an_uninvited_node() {
    let cluster = Cluster::new(6, 0.1, 0.34, 4);
    let (mut server, out) = ServerEpoch::open(&cluster.server, 2, set_of_six(&[3]));
    let starts = sends(out);
    let invited = NodeSet::from_nodes(6, starts.iter().map(|(node, _)| *node));
    assert_eq!(invited, set_of_six(&[0, 1, 2, 4, 5]));
    assert_eq!(server.waiting_for(), invited);
    let ServerMessage::EpochStart(start) = &starts[0].1 else { panic!("expected a start") };
    assert!(
        start.excluded.is_empty(),
        "the excluded set lists only nodes that withheld their coin"
    );
    let mut rng = cluster.rng;
    let mut hello = |config: &NodeConfig| {
        let (_, hello) = tributary_secagg::NodeEpochHello::open(config, start, &mut rng).unwrap();
        hello
    };
    let uninvited = server.handle(NodeIndex(3), hello(&cluster.node_configs[3]));
    assert!(matches!(uninvited, Err(Fault::Stale { .. })), "{uninvited:?}");
    for node in invited.iter() {
        server.handle(node, hello(&cluster.node_configs[usize::from(node.0)])).unwrap();
    }
    assert_eq!(server.waiting_for(), invited, "the invited nodes enter the next phase");
}

/// The aggregator awaits all uploads, but only nodes that have been asked to upload (that have a *turn*) count as
/// blocking the phase. The aggregator reports how many chunks it has received from each node that has a turn.
#[test]
fn only_nodes_with_an_upload_turn_block_the_phase() {
    let mut cluster = common::attack::six_node_cluster();
    let two = NonZeroUsize::new(2).unwrap();
    let config = ServerConfig::new(cluster.roster.clone(), cluster.aggregator.clone()).unwrap();
    let config = config.with_uploads(two);
    let lanes = common::malicious_node::VECTOR_LEN;
    let view = cluster.view(0, 0, lanes as u32);
    let cohort = NodeSet::full(6);
    let (mut server, starts) =
        ServerRound::open(&config, &cluster.facts, view.clone(), cohort.clone()).unwrap();
    assert_eq!((server.blocking_nodes(), server.waiting_for()), (cohort.clone(), cohort.clone()));
    assert_eq!(server.upload_progress(VICTIM), None, "no upload has started");
    let vectors = cluster.vectors(lanes);
    let mut nodes = BTreeMap::new();
    let mut queue: Vec<_> = sends(starts);
    let mut uploads = BTreeMap::new();
    while !queue.is_empty() {
        for (node, message) in std::mem::take(&mut queue) {
            let outputs = match message {
                ServerMessage::RoundStart(start) => {
                    let (round, commit) = cluster.open_node(node, start, &view).unwrap();
                    nodes.insert(node, round);
                    queue.extend(sends(server.handle(node, commit).unwrap()));
                    continue;
                }
                message => nodes.get_mut(&node).unwrap().handle(message).unwrap(),
            };
            let round = nodes.get_mut(&node).unwrap();
            for output in outputs {
                match output {
                    tributary_secagg::NodeOutput::VectorNeeded => {
                        let x = vectors[usize::from(node.0)].clone();
                        let ready = round.provide_vector(x).unwrap();
                        let ready = common::attack::only_send(ready);
                        queue.extend(sends(server.handle(node, ready).unwrap()));
                    }
                    tributary_secagg::NodeOutput::ChargeNeeded { .. } => {
                        let upload = common::attack::only_upload(round.release_upload().unwrap());
                        uploads.insert(node, upload);
                    }
                    other => panic!("unexpected {other:?}"),
                }
            }
        }
    }
    assert_eq!(server.phase(), ServerPhase::Uploading);
    assert_eq!((server.blocking_nodes(), server.waiting_for()), (set_of_six(&[0, 1]), cohort));
    assert_eq!(server.upload_progress(VICTIM), Some(0));
    assert_eq!(server.upload_progress(NodeIndex(2)), None, "node 2 has no upload turn yet");
    let mut upload = uploads.remove(&VICTIM).unwrap();
    let first = upload.next().unwrap();
    server.handle(VICTIM, first.clone()).unwrap();
    assert_eq!(server.upload_progress(VICTIM), Some(1));
    server.handle(VICTIM, first.clone()).unwrap();
    assert_eq!(server.upload_progress(VICTIM), Some(1), "a repeated chunk is not counted");
    for message in upload {
        server.handle(VICTIM, message).unwrap();
    }
    assert_eq!(server.upload_progress(VICTIM), None);
    assert_eq!(server.blocking_nodes(), set_of_six(&[1, 2]));
    assert_eq!(server.waiting_for(), set_of_six(&[1, 2, 3, 4, 5]));
    // A chunk that is resent after the upload has completed is ignored, because it is already in the sum.
    assert!(server.handle(VICTIM, first).unwrap().is_empty());
    assert_eq!(server.blocking_nodes(), set_of_six(&[1, 2]));
    server.drop_node(NodeIndex(1));
    assert_eq!(server.blocking_nodes(), set_of_six(&[2, 3]));
    // Allow a third concurrent upload.
    server.widen_uploads();
    assert_eq!(server.blocking_nodes(), set_of_six(&[2, 3, 4]));
}
