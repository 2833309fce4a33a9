//! Nodes that cheat during the setup of a key epoch (the agreement on pairwise keys). The aggregator identifies and
//! rejects them, and the other nodes continue. If two nodes disagree about a key confirmation and the aggregator cannot
//! tell which one lies, both are excluded.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::assert_blames;
use common::keying::{Setup, four_node_thresholds, with_keys};
use common::{EpochSetupState, key_agreement, sends};
use tributary_secagg::messages::{
    EpochDone, EpochHello, EpochKem, KEM_KEY_BYTES, PublicKeys, SignedMessage as _,
};
use tributary_secagg::{
    AbortReason, Fault, NodeIndex, NodeMessage, NodeSet, Party, ServerMessage, ServerOutput,
    Thresholds,
};

/// Runs epoch setup for eight nodes, tolerating three dropouts and one corrupt node. `change` alters the messages of
/// `liar`. Returns the epoch's members, the evicted nodes with the reasons, and each node's final state.
fn run_epoch_with_liar(
    liar: u16,
    change: impl Fn(NodeMessage) -> Option<NodeMessage>,
) -> (NodeSet, Vec<(u16, String)>, BTreeMap<NodeIndex, EpochSetupState>) {
    let thresholds = Thresholds::complete_graph(8, 0.1, 0.4, 5).unwrap();
    let setup = Setup::new(thresholds);
    let config =
        tributary_secagg::ServerConfig::new(setup.roster.clone(), setup.aggregator.clone());
    let tamper = |node: NodeIndex, message| {
        if node.0 == liar { change(message) } else { Some(message) }
    };
    let (server, states, log) = key_agreement(&setup.node_configs, &config.unwrap(), tamper);
    let evicted = log.into_iter().filter_map(|output| match output {
        ServerOutput::Evicted { node, why, evidence } => {
            assert!(evidence.is_none(), "a dispute yields no evidence");
            Some((node.0, why))
        }
        _ => None,
    });
    let members = server.facts().map(|facts| facts.members.clone());
    (members.unwrap_or_else(|| NodeSet::new(8)), evicted.collect(), states)
}

/// Returns a hook that corrupts a node's key confirmations for the peers in `towards`.
fn bad_confirmation(towards: &[u16]) -> impl Fn(NodeMessage) -> Option<NodeMessage> {
    let setup = Setup::new(Thresholds::complete_graph(8, 0.1, 0.4, 5).unwrap());
    move |message| {
        let NodeMessage::EpochKem(mut kem) = message else { return Some(message) };
        let transcript = kem.transcript;
        for parcel in kem.parcels.iter_mut().filter(|parcel| towards.contains(&parcel.to.0)) {
            parcel.confirmation[3] ^= 1;
            let identity = &setup.identities[usize::from(parcel.from.0)];
            parcel.signature = identity.sign(&parcel.statement(&transcript).0);
        }
        Some(kem.into())
    }
}

#[test]
fn one_bad_key_confirmation_evicts_both_peers() {
    let (members, evicted, states) = run_epoch_with_liar(2, bad_confirmation(&[5]));
    assert_eq!(members, NodeSet::from_nodes(8, [0, 1, 3, 4, 6, 7].map(NodeIndex)));
    let expected_text = |node| format!("its key confirmation and that of node {node} do not match");
    assert_eq!(evicted, [(2, expected_text(5)), (5, expected_text(2))]);
    let EpochSetupState::Done(epoch) = &states[&NodeIndex(5)] else {
        panic!("node 5 must complete the epoch setup")
    };
    assert!(!epoch.keyed_peers().contains(NodeIndex(2)));
}

#[test]
fn many_bad_key_confirmations_evict_only_their_sender() {
    let (members, evicted, _) = run_epoch_with_liar(2, bad_confirmation(&[0, 5, 7]));
    assert_eq!(members, NodeSet::from_nodes(8, [0, 1, 3, 4, 5, 6, 7].map(NodeIndex)));
    let expected_text = "its key confirmation and that of node 0, 5, 7 do not match".to_owned();
    assert_eq!(evicted, [(2, expected_text)]);
}

/// Returns a hook with which node 2 falsely reports the key confirmations of the nodes in `against` as invalid.
fn false_report(against: &[u16]) -> impl Fn(NodeMessage) -> Option<NodeMessage> {
    let setup = Setup::new(Thresholds::complete_graph(8, 0.1, 0.4, 5).unwrap());
    move |message| {
        let NodeMessage::EpochDone(mut done) = message else { return Some(message) };
        done.without = NodeSet::from_nodes(8, against.iter().copied().map(NodeIndex));
        Some(done.signed_by(&setup.identities[2]).into())
    }
}

#[test]
fn false_confirmation_report_evicts_at_most_one_honest_node() {
    let (members, evicted, _) = run_epoch_with_liar(2, false_report(&[6]));
    assert_eq!(members, NodeSet::from_nodes(8, [0, 1, 3, 4, 5, 7].map(NodeIndex)));
    assert_eq!(evicted.iter().map(|(node, _)| *node).collect::<Vec<_>>(), [2, 6]);
    let (members, evicted, _) = run_epoch_with_liar(2, false_report(&[0, 1, 3, 4, 5, 6, 7]));
    assert_eq!(members, NodeSet::from_nodes(8, [0, 1, 3, 4, 5, 6, 7].map(NodeIndex)));
    assert_eq!(evicted.len(), 1, "only the node that accuses all others is evicted: {evicted:?}");
}

/// The aggregator rejects a hello message with an invalid key, and the epoch is set up without the message's sender.
#[test]
fn bad_keys_are_refused_at_the_hello_and_the_others_go_on() {
    let setup = Setup::new(Thresholds::complete_graph(8, 0.1, 0.4, 5).unwrap());
    let changes: [fn(&mut PublicKeys); 2] =
        [|keys| keys.x25519 = [0; 32], |keys| *keys.kem_key = [0xff; KEM_KEY_BYTES]];
    for change in changes {
        let (members, evicted, _) = run_epoch_with_liar(4, |message| {
            let NodeMessage::EpochHello(mut hello) = message else { return Some(message) };
            with_keys(&mut hello, change);
            setup.resign_hello(&mut hello);
            Some(hello.into())
        });
        assert_eq!(members, NodeSet::from_nodes(8, [0, 1, 2, 3, 5, 6, 7].map(NodeIndex)));
        assert!(evicted.is_empty());
    }
}

#[test]
fn the_aggregator_refuses_bad_hellos_and_goes_on() {
    let mut setup = Setup::new(four_node_thresholds());
    let node_1 = Party::Node(NodeIndex(1));
    let resigned = |setup: &Setup, node: usize, change: fn(&mut EpochHello)| {
        let mut hello = setup.hellos[node].clone();
        change(&mut hello);
        setup.resign_hello(&mut hello);
        hello
    };
    let mut forged = setup.hellos[1].clone();
    forged.entry.coin.0[3] ^= 1;
    assert_blames(
        setup.server.handle(NodeIndex(1), forged.clone().into()),
        node_1,
        "bad signature",
    );
    let foreign = setup.hellos[2].clone();
    assert_blames(setup.server.handle(NodeIndex(1), foreign.into()), node_1, "another node's name");
    let result = setup.server.handle(NodeIndex(7), forged.into());
    assert!(matches!(result, Err(Fault::Misuse { .. })));
    let other = resigned(&setup, 1, |hello| hello.keys.x25519[0] ^= 1);
    assert_blames(
        setup.server.handle(NodeIndex(1), other.into()),
        node_1,
        "epoch keys that differ from those it signed",
    );
    let small_order_key =
        resigned(&setup, 1, |hello| with_keys(hello, |keys| keys.x25519 = [0; 32]));
    assert_blames(
        setup.server.handle(NodeIndex(1), small_order_key.into()),
        node_1,
        "of small order",
    );
    let invalid_kem_key =
        resigned(&setup, 1, |hello| with_keys(hello, |keys| keys.kem_key.fill(0xff)));
    assert_blames(setup.server.handle(NodeIndex(1), invalid_kem_key.into()), node_1, "FIPS 203");
    let stale = resigned(&setup, 1, |hello| hello.context.0[0] ^= 1);
    let result = setup.server.handle(NodeIndex(1), stale.into());
    assert!(matches!(result, Err(Fault::Stale { .. })));
    // Repeating a hello is harmless, but a second hello with a different key is a violation.
    let honest = setup.hellos[1].clone();
    for _ in 0..2 {
        let out = setup.server.handle(NodeIndex(1), honest.clone().into()).unwrap();
        assert!(out.is_empty());
    }
    let second = resigned(&setup, 1, |hello| with_keys(hello, |keys| keys.x25519[0] ^= 1));
    assert_blames(
        setup.server.handle(NodeIndex(1), second.into()),
        node_1,
        "two different epoch keys",
    );
    let second = resigned(&setup, 1, |hello| hello.entry.coin.0[0] ^= 1);
    assert_blames(
        setup.server.handle(NodeIndex(1), second.into()),
        node_1,
        "two different epoch keys",
    );
    // A hello that copies another node's X25519 or ML-KEM public key is rejected.
    let node_0 = Party::Node(NodeIndex(0));
    let key_copiers: [fn(&mut PublicKeys, &PublicKeys); 2] = [
        |keys, other| keys.x25519 = other.x25519,
        |keys, other| keys.kem_key = other.kem_key.clone(),
    ];
    for copy in key_copiers {
        let mut copied = setup.hellos[0].clone();
        with_keys(&mut copied, |keys| copy(keys, &honest.keys));
        setup.resign_hello(&mut copied);
        let expected_text = "offered the epoch keys of another node";
        assert_blames(setup.server.handle(NodeIndex(0), copied.into()), node_0, expected_text);
    }
    assert_eq!(setup.server.waiting_for(), NodeSet::from_nodes(4, [0, 2, 3].map(NodeIndex)));
}

#[test]
fn the_aggregator_refuses_bad_encapsulations_and_goes_on() {
    let mut setup = Setup::new(four_node_thresholds());
    let states = setup.deliver_hellos_to_all();
    let zero = NodeIndex(0);
    let mut kems = Vec::new();
    for (node, state) in (0u16..).map(NodeIndex).zip(states) {
        let (_, kem) = state.on_peers(setup.peers[&node].clone()).unwrap();
        let NodeMessage::EpochKem(kem) = kem else { panic!("expected encapsulations") };
        kems.push(kem);
    }
    let mut assert_rejected = |change: &dyn Fn(&mut EpochKem), expected_text: &str| {
        let mut kem = kems[0].clone();
        change(&mut kem);
        assert_blames(setup.server.handle(zero, kem.into()), Party::Node(zero), expected_text);
    };
    assert_rejected(&|kem| kem.parcels[0].ciphertext[0] ^= 1, "bad signature");
    assert_rejected(
        &|kem| drop(kem.parcels.pop()),
        "for a set of nodes that differs from its peers",
    );
    assert_rejected(
        &|kem| kem.parcels.swap(0, 1),
        "for a set of nodes that differs from its peers",
    );
    assert_rejected(&|kem| kem.transcript.0[0] ^= 1, "under another transcript");
    assert_rejected(
        &|kem| *kem = kems[1].clone(),
        "for a set of nodes that differs from its peers",
    );
    assert_rejected(&|kem| kem.parcels[1].from = NodeIndex(1), "bad signature");
    // The first message is accepted, and a different second one is rejected.
    assert!(setup.server.handle(zero, kems[0].clone().into()).unwrap().is_empty());
    assert!(setup.server.handle(zero, kems[0].clone().into()).unwrap().is_empty());
    let mut second = kems[0].clone();
    second.parcels[0].confirmation[0] ^= 1;
    let expected_text = "two different sets of encapsulations";
    assert_blames(setup.server.handle(zero, second.into()), Party::Node(zero), expected_text);
    assert_eq!(setup.server.waiting_for(), NodeSet::from_nodes(4, [1, 2, 3].map(NodeIndex)));
}

#[test]
fn aggregator_rejects_forged_or_conflicting_epoch_done_messages() {
    let mut setup = Setup::new(four_node_thresholds());
    let (one, party) = (NodeIndex(1), Party::Node(NodeIndex(1)));
    let early = EpochDone {
        context: setup.start.context,
        transcript: setup.start.context,
        without: NodeSet::new(4),
        signature: [0; 64],
    };
    let expected_text = "confirmed its keys before the key exchange finished";
    assert_blames(setup.server.handle(one, early.into()), party, expected_text);
    let mut dones = Vec::new();
    for (state, kems) in setup.kems() {
        let (_, done) = state.on_kems(&kems).unwrap();
        let NodeMessage::EpochDone(done) = done else { panic!("expected a confirmation") };
        dones.push(done);
    }
    let in_anothers_name = dones[2].clone();
    assert_blames(setup.server.handle(one, in_anothers_name.into()), party, "bad signature");
    let mut other = dones[1].clone();
    other.transcript.0[0] ^= 1;
    let other = other.signed_by(&setup.identities[1]);
    assert_blames(setup.server.handle(one, other.into()), party, "under another transcript");
    assert!(setup.server.handle(one, dones[1].clone().into()).unwrap().is_empty());
    let mut second = dones[1].clone();
    second.without.insert(NodeIndex(3));
    let second = second.signed_by(&setup.identities[1]);
    assert_blames(
        setup.server.handle(one, second.into()),
        party,
        "confirmed its keys in two different messages",
    );
    for node in [0u16, 2, 3] {
        let done = dones[usize::from(node)].clone();
        setup.server.handle(NodeIndex(node), done.into()).unwrap();
    }
    assert_eq!(setup.server.facts().unwrap().members, NodeSet::full(4));
}

#[test]
fn aggregator_rejects_epoch_messages_of_the_wrong_phase() {
    let mut setup = Setup::new(four_node_thresholds());
    let zero = NodeIndex(0);
    let context = setup.start.context;
    let kem = EpochKem { context, transcript: context, parcels: Vec::new() };
    let expected_text = "before it received any epoch keys";
    assert_blames(setup.server.handle(zero, kem.into()), Party::Node(zero), expected_text);
    let ready = tributary_secagg::messages::Ready { context, relay: context, signature: [0; 64] };
    let expected_text = "sent a message of type Ready during key epoch setup";
    assert_blames(setup.server.handle(zero, ready.into()), Party::Node(zero), expected_text);
    assert_eq!(setup.server.waiting_for().len(), 4);
    // A duplicate hello after the hello list was sent has no effect.
    setup.collect_hellos();
    let hello = setup.hellos[0].clone();
    assert!(setup.server.handle(zero, hello.into()).unwrap().is_empty());
}

#[test]
fn epoch_deadline_drops_silent_nodes_or_aborts() {
    let mut setup = Setup::new(four_node_thresholds());
    for hello in setup.hellos.clone().into_iter().take(3) {
        setup.server.handle(hello.entry.from, hello.into()).unwrap();
    }
    assert_eq!(setup.server.waiting_for(), NodeSet::from_nodes(4, [NodeIndex(3)]));
    let out = sends(setup.server.deadline());
    assert_eq!(out.iter().filter(|(node, _)| node.0 == 3).count(), 0);
    assert_eq!(out.len(), 6, "three nodes each get the hello list and their peers' keys");

    // Only one of the four nodes sends its hello, which is too few for an epoch.
    let mut setup = Setup::new(four_node_thresholds());
    let first = setup.hellos[0].clone();
    setup.server.handle(NodeIndex(0), first.into()).unwrap();
    let out = setup.server.deadline();
    let Some(ServerOutput::Aborted(abort)) = out.last() else { panic!("expected an abort") };
    assert_eq!((abort.reason, abort.have, abort.need), (AbortReason::TooFewInEpoch, 1, 3));

    // One node does not send `EpochDone`. That node receives an abort, and the epoch completes without it.
    let mut setup = Setup::new(four_node_thresholds());
    for (node, (state, kems)) in (0u16..).zip(setup.kems()) {
        let (_, done) = state.on_kems(&kems).unwrap();
        if node != 2 {
            setup.server.handle(NodeIndex(node), done).unwrap();
        }
    }
    let out = sends(setup.server.deadline());
    let [(NodeIndex(2), ServerMessage::Abort(abort))] = out.as_slice() else { panic!("{out:?}") };
    assert_eq!(abort.reason, AbortReason::NotIncluded);
    let facts = setup.server.facts().unwrap();
    assert_eq!(facts.members, NodeSet::from_nodes(4, [0, 1, 3].map(NodeIndex)));
}
