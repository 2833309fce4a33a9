//! Tests that neither the aggregator nor the last node to reveal its random coin can choose the neighbours in the
//! sparse graph.
//!
//! Each node commits to a random *coin* in its hello message, and reveals it after seeing the *roll*, the list of all
//! hellos. Together the coins determine the graph, here a ring of sixteen nodes of degree twelve.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::assert_blames;
use common::keying::{Setup, ring_thresholds};
use common::{EpochSetupState, key_agreement};
use tributary_secagg::messages::{
    EpochPeers, EpochReveal, Kind, SignedMessage as _, coin_commitment,
};
use tributary_secagg::{
    Abort, AbortReason, Digest, Fault, Graph, MAX_RESTARTS, NodeIndex, NodeMessage, NodeSet, Party,
    ServerConfig, ServerOutput,
};

const AGGREGATOR: Party = Party::Aggregator;

/// Alters the coins or peer keys that the aggregator sends to node 0, and returns that node's verdict.
fn deliver_altered_peers(change: impl Fn(&mut EpochPeers)) -> Result<(), Fault> {
    let mut setup = Setup::new(ring_thresholds());
    let state = setup.deliver_hellos_to_all().remove(0);
    let mut peers = setup.peers[&NodeIndex(0)].clone();
    change(&mut peers);
    state.on_peers(peers).map(drop)
}

#[test]
fn all_parties_derive_the_same_graph_from_the_coins() {
    let mut setup = Setup::new(ring_thresholds());
    let mut epochs = Vec::new();
    for (state, kems) in setup.kems() {
        let (epoch, done) = state.on_kems(&kems).unwrap();
        setup.server.handle(NodeIndex(epochs.len() as u16), done).unwrap();
        epochs.push(epoch);
    }
    let facts = setup.server.facts().unwrap();
    assert_ne!(facts.coin, Digest::ZERO);
    let graph = Graph::new(&setup.roster.thresholds, &facts.coin);
    for (node, epoch) in (0u16..).map(NodeIndex).zip(&epochs) {
        assert_eq!(**epoch.graph(), graph);
        assert_eq!(epoch.keyed_peers(), graph.peers(node));
        assert_eq!(epoch.keyed_peers().len(), 12);
        assert_eq!(epoch.transcript(), facts.transcript);
    }
}

#[test]
fn node_rejects_an_incomplete_coin_list() {
    let expected_text =
        "sent graph randomness for a set of nodes that differs from the epoch's members";
    assert_blames(
        deliver_altered_peers(|peers| peers.coins.truncate(15)),
        AGGREGATOR,
        expected_text,
    );
    assert_blames(deliver_altered_peers(|peers| peers.coins.clear()), AGGREGATOR, expected_text);
    assert_blames(
        deliver_altered_peers(|peers| peers.coins[4] = peers.coins[3]),
        AGGREGATOR,
        expected_text,
    );
    assert_blames(deliver_altered_peers(|peers| peers.coins.swap(2, 3)), AGGREGATOR, expected_text);
}

#[test]
fn node_rejects_a_coin_that_contradicts_its_commitment() {
    let expected_text = "relayed graph randomness of node 4 that does not match its commitment";
    assert_blames(
        deliver_altered_peers(|peers| peers.coins[4].1[0] ^= 1),
        AGGREGATOR,
        expected_text,
    );
    assert_blames(
        deliver_altered_peers(|peers| peers.coins[4].1 = peers.coins[5].1),
        AGGREGATOR,
        expected_text,
    );
}

/// The aggregator substitutes a neighbour. The keys are validly signed, but their owner is not the receiver's neighbour
/// in the graph that the coins determine.
#[test]
fn node_rejects_neighbours_chosen_by_the_aggregator() {
    let mut setup = Setup::new(ring_thresholds());
    let state = setup.deliver_hellos_to_all().remove(0);
    let mut peers = setup.peers[&NodeIndex(0)].clone();
    let non_peer = (1..16).find(|node| peers.keys.iter().all(|(peer, _)| peer.0 != *node)).unwrap();
    let keys = setup.hellos[usize::from(non_peer)].keys.clone();
    peers.keys.pop();
    peers.keys.push((NodeIndex(non_peer), keys));
    peers.keys.sort_by_key(|(node, _)| *node);
    let expected_text = "keys for a set of nodes that differs from this node's peers";
    assert_blames(state.on_peers(peers), AGGREGATOR, expected_text);
}

/// One node is shown a different roll. The aggregator rejects the coin that this node reveals for that roll, and the
/// node rejects the coin list of the full roll.
#[test]
fn inconsistent_hello_lists_are_detected() {
    let mut setup = Setup::new(ring_thresholds());
    let list = setup.collect_hellos();
    let mut shorter_roll = list.clone();
    shorter_roll.hellos.pop();
    let (state, reveal) = setup.deliver_hellos(0, &shorter_roll).unwrap();
    let Some(NodeMessage::EpochReveal(reveal)) = reveal else { panic!("expected a coin") };
    assert_eq!(reveal.roll, shorter_roll.roll(&setup.roster));
    assert_ne!(reveal.roll, list.roll(&setup.roster));
    let zero = NodeIndex(0);
    let expected_text = "revealed its graph randomness for a different member list";
    assert_blames(
        setup.server.handle(zero, reveal.clone().into()),
        Party::Node(zero),
        expected_text,
    );
    // The coins belong to the other nodes' roll, which differs from this node's.
    let mut coins = vec![(zero, reveal.coin)];
    for node in 1..16 {
        let (_, reveal) = setup.deliver_hellos(node, &list).unwrap();
        let Some(NodeMessage::EpochReveal(reveal)) = reveal else { panic!("expected a coin") };
        coins.push((NodeIndex(node), reveal.coin));
    }
    let peers = EpochPeers { context: list.context, coins, keys: Vec::new() };
    let expected_text =
        "sent graph randomness for a set of nodes that differs from the epoch's members";
    assert_blames(state.on_peers(peers), AGGREGATOR, expected_text);
}

#[test]
fn aggregator_rejects_early_invalid_or_copied_coins() {
    let mut setup = Setup::new(ring_thresholds());
    let (one, party) = (NodeIndex(1), Party::Node(NodeIndex(1)));
    let context = setup.start.context;
    let early = EpochReveal { context, roll: context, coin: [1; 32] };
    let expected_text =
        "revealed its graph randomness before it received the other nodes' commitments";
    assert_blames(setup.server.handle(one, early.into()), party, expected_text);
    let list = setup.collect_hellos();
    let (_, reveal) = setup.deliver_hellos(1, &list).unwrap();
    let Some(NodeMessage::EpochReveal(honest)) = reveal else { panic!("expected a coin") };
    assert_eq!(coin_commitment(&context, one, &honest.coin), list.hellos[1].coin);
    let wrong = EpochReveal { coin: [1; 32], ..honest.clone() };
    let expected_text = "graph randomness that does not match its commitment";
    assert_blames(setup.server.handle(one, wrong.into()), party, expected_text);
    // Another node's coin does not open the sender's commitment either.
    let two = NodeIndex(2);
    assert_blames(setup.server.handle(two, honest.clone().into()), Party::Node(two), expected_text);
    assert!(setup.server.handle(one, honest.into()).unwrap().is_empty());
    assert_eq!(setup.server.waiting_for().len(), 15);
}

type Log = Vec<ServerOutput>;

/// Runs an epoch setup in which a node does not reveal its coin if `silent(node, restart)` is true. Returns the epoch's
/// members (`None` if setup aborted), each node's final state and the aggregator's outputs.
fn run_with_withheld_coins(
    silent: &dyn Fn(u16, u8) -> bool,
) -> (Option<NodeSet>, BTreeMap<NodeIndex, EpochSetupState>, Log) {
    let setup = Setup::new(ring_thresholds());
    let config = ServerConfig::new(setup.roster.clone(), setup.aggregator.clone()).unwrap();
    // The number of hellos that a node has sent so far shows which restart this is.
    let mut hellos: BTreeMap<NodeIndex, u8> = BTreeMap::new();
    let (server, states, log) = key_agreement(&setup.node_configs, &config, |node, message| {
        if message.kind() == Kind::EpochHello {
            *hellos.entry(node).or_default() += 1;
        }
        let reveals = message.kind() == Kind::EpochReveal;
        (!(reveals && silent(node.0, hellos[&node] - 1))).then_some(message)
    });
    (server.facts().map(|facts| facts.members.clone()), states, log)
}

fn evicted(log: &[ServerOutput]) -> Vec<(u16, &str)> {
    log.iter()
        .filter_map(|output| match output {
            ServerOutput::Evicted { node, why, .. } => Some((node.0, why.as_str())),
            _ => None,
        })
        .collect()
}

/// Returns the restart number and the excluded nodes of each `EpochStart` that was sent to node 0.
fn restarts(log: &[ServerOutput]) -> Vec<(u8, NodeSet)> {
    common::sends(log.to_vec())
        .into_iter()
        .filter(|(node, _)| node.0 == 0)
        .filter_map(|(_, message)| match message {
            tributary_secagg::ServerMessage::EpochStart(start) => {
                Some((start.restart, start.excluded))
            }
            _ => None,
        })
        .collect()
}

#[test]
fn withheld_coin_restarts_the_epoch_without_its_node() {
    let (members, states, log) = run_with_withheld_coins(&|node, _| node == 4);
    let mut expected = NodeSet::full(16);
    expected.remove(NodeIndex(4));
    assert_eq!(members, Some(expected));
    assert_eq!(
        evicted(&log),
        [(4, "it did not reveal its randomness for the communication graph")]
    );
    let excluded = NodeSet::from_nodes(16, [NodeIndex(4)]);
    assert_eq!(restarts(&log), [(0, NodeSet::new(16)), (1, excluded)]);
    // The first setup is discarded: the keys come from the restarted setup, which excludes node 4.
    let EpochSetupState::Done(epoch) = &states[&NodeIndex(0)] else {
        panic!("node 0 did not complete key agreement")
    };
    assert!(!epoch.keyed_peers().contains(NodeIndex(4)));
    assert!(!epoch.members().contains(NodeIndex(4)));
}

#[test]
fn epoch_aborts_after_the_maximum_number_of_restarts() {
    // In each setup attempt but the last, a different node withholds its coin, so setup succeeds.
    let (members, _, log) =
        run_with_withheld_coins(&|node, restart| node == u16::from(restart) + 1 && restart < 3);
    assert_eq!(members.unwrap().len(), 13);
    assert_eq!(restarts(&log).last().unwrap().0, MAX_RESTARTS);
    // If a coin is withheld in the last allowed attempt too, the setup aborts instead of restarting.
    let (members, _, log) =
        run_with_withheld_coins(&|node, restart| node == u16::from(restart) + 1);
    assert!(members.is_none());
    assert_eq!(evicted(&log).iter().map(|(node, _)| *node).collect::<Vec<_>>(), [1, 2, 3, 4]);
    let Some(ServerOutput::Aborted(abort)) = log.last() else { panic!("expected an abort") };
    let Abort { reason, blamed, .. } = abort;
    assert_eq!(*reason, AbortReason::CoinNotOpened);
    assert_eq!(*blamed, NodeSet::from_nodes(16, [1, 2, 3, 4].map(NodeIndex)));
    assert!(abort.to_string().contains("caused by node 1, 2, 3, 4"), "{abort}");
}

#[test]
fn epoch_aborts_if_too_many_coins_are_withheld() {
    let (members, _, log) = run_with_withheld_coins(&|node, _| node > 7);
    assert!(members.is_none());
    assert_eq!(evicted(&log).len(), 8);
    let Some(ServerOutput::Aborted(abort)) = log.last() else { panic!("expected an abort") };
    assert_eq!((abort.reason, abort.have, abort.need), (AbortReason::TooFewInEpoch, 8, 9));
}

/// Messages from an excluded node are ignored for the rest of the epoch.
#[test]
fn hello_from_an_excluded_node_is_stale() {
    let mut setup = Setup::new(ring_thresholds());
    let list = setup.collect_hellos();
    for node in 0..15 {
        let (_, reveal) = setup.deliver_hellos(node, &list).unwrap();
        setup.server.handle(NodeIndex(node), reveal.unwrap()).unwrap();
    }
    let out = setup.server.deadline();
    let (_, start) = common::sends(out).pop().unwrap();
    let mut hello = setup.hellos[15].clone();
    hello.context = start.context();
    setup.resign_hello(&mut hello);
    let fault = setup.server.handle(NodeIndex(15), hello.into()).unwrap_err();
    assert!(matches!(&fault, Fault::Stale { what, .. } if what.contains("left out")), "{fault}");
    // A hello from before the restart is stale too.
    let old = setup.hellos[0].clone();
    let fault = setup.server.handle(NodeIndex(0), old.into()).unwrap_err();
    assert!(matches!(fault, Fault::Stale { .. }), "{fault}");
}

/// A complaint about the key confirmation of a non-peer is rejected and blamed on the node that complained. The accused
/// node is not excluded.
#[test]
fn complaint_about_a_non_peer_is_blamed_on_its_sender() {
    let mut setup = Setup::new(ring_thresholds());
    let (zero, mut held_back) = (NodeIndex(0), None);
    for (node, (state, kems)) in (0u16..).map(NodeIndex).zip(setup.kems()) {
        let (epoch, done) = state.on_kems(&kems).unwrap();
        if node == zero {
            let NodeMessage::EpochDone(done) = done else { panic!("expected a confirmation") };
            held_back = Some((epoch, done));
        } else {
            setup.server.handle(node, done).unwrap();
        }
    }
    let (epoch, mut done) = held_back.unwrap();
    let non_peers = NodeSet::full(16).difference(&epoch.keyed_peers());
    let non_peer = non_peers.iter().find(|node| *node != zero).unwrap();
    done.without.insert(non_peer);
    let done = done.signed_by(&setup.identities[0]);
    let expected_text = "disputed encapsulations that were never sent to it";
    assert_blames(setup.server.handle(zero, done.into()), Party::Node(zero), expected_text);
    assert_eq!(setup.server.waiting_for(), NodeSet::from_nodes(16, [zero]));
}
