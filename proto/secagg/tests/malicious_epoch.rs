//! Tests a node against an aggregator that cheats during key epoch setup or relays a peer's invalid keys. All tests use
//! the complete graph, in which every node is a peer of every other.
//!
//! `malicious_keys.rs` tests the aggregator's own checks. `malicious_coin.rs` tests the *coins*, the nodes' random
//! contributions to a sparse graph.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use common::attack::{assert_blames, assert_disputes};
use common::keying::{Setup, four_node_thresholds, with_keys};
use common::parties;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng as _;
use tributary_secagg::messages::{
    EpochDone, EpochHellos, EpochKems, EpochPeers, KemParcel, PublicKeys, SignedMessage as _,
};
use tributary_secagg::{
    EpochStart, Fault, MAX_EPOCHS, MAX_RESTARTS, NodeEpoch, NodeEpochHello, NodeIndex, NodeMessage,
    NodeSet, Party, Thresholds,
};

const AGGREGATOR: Party = Party::Aggregator;

fn rng() -> ChaCha20Rng {
    ChaCha20Rng::seed_from_u64(5)
}

// ---- the start of an epoch

#[test]
fn node_rejects_a_forged_or_foreign_epoch_start() {
    let setup = Setup::new(four_node_thresholds());
    let no_exclusions = NodeSet::new(4);
    let start = EpochStart::new(&setup.roster, &setup.aggregator, 4, 0, no_exclusions.clone());
    assert!(start.verify(&setup.roster).is_ok());
    let open = |start: &EpochStart| NodeEpochHello::open(&setup.node_configs[0], start, &mut rng());
    assert!(open(&start).is_ok());
    let forged = start.clone().signed_by(&setup.identities[1]);
    assert_blames(open(&forged), AGGREGATOR, "did not sign");
    let renumbered = EpochStart { epoch: 5, ..start.clone() }.signed_by(&setup.aggregator);
    assert_blames(open(&renumbered), AGGREGATOR, "another job or roster");
    // Different thresholds give a different roster, so no key is agreed.
    let other_thresholds = Thresholds { u_min: 4, ..four_node_thresholds() };
    let (other, _, _) = parties(other_thresholds);
    let start = EpochStart::new(&other, &setup.aggregator, 4, 0, no_exclusions);
    assert_blames(open(&start), AGGREGATOR, "another job or roster");
    let excludes_node_0 = NodeSet::from_nodes(4, [NodeIndex(0)]);
    let start = EpochStart::new(&setup.roster, &setup.aggregator, 4, 1, excludes_node_0);
    assert_blames(open(&start), AGGREGATOR, "left this node out");
}

/// Epochs beyond `MAX_EPOCHS` or restarts beyond `MAX_RESTARTS` would redraw the graph more often than the bound on the
/// thresholds' failure probability assumes.
#[test]
fn node_enforces_the_epoch_and_restart_limits() {
    let setup = Setup::new(four_node_thresholds());
    let open = |epoch, restart| {
        let excluded = excluded_for_restart(restart);
        let start = EpochStart::new(&setup.roster, &setup.aggregator, epoch, restart, excluded);
        NodeEpochHello::open(&setup.node_configs[0], &start, &mut rng())
    };
    assert!(open(MAX_EPOCHS, MAX_RESTARTS).is_ok());
    assert_blames(open(MAX_EPOCHS + 1, 0), AGGREGATOR, "started epoch 17 (setup attempt 1)");
    assert_blames(open(u32::MAX, 0), AGGREGATOR, "a job has epochs 1 to 16");
    assert_blames(open(1, MAX_RESTARTS + 1), AGGREGATOR, "started epoch 1 (setup attempt 5)");
    assert_blames(open(1, u8::MAX), AGGREGATOR, "with at most 3 restarts");
}

/// Epochs start at 1, and each draws the graph up to four times. Allowing epoch 0 would give 17 epochs and 68 draws,
/// but the thresholds' failure bound allows only 64.
#[test]
fn node_rejects_epoch_zero() {
    let setup = Setup::new(four_node_thresholds());
    let start = EpochStart::new(&setup.roster, &setup.aggregator, 0, 0, NodeSet::new(4));
    let refusal = NodeEpochHello::open(&setup.node_configs[0], &start, &mut rng());
    assert_blames(
        refusal,
        AGGREGATOR,
        "started epoch 0 (setup attempt 1); a job has epochs 1 to 16",
    );
}

/// Nodes may be excluded only for not revealing a coin, so the excluded set is empty exactly when the restart count
/// is 0.
#[test]
fn exclusions_and_restarts_require_each_other() {
    let setup = Setup::new(four_node_thresholds());
    let open = |restart, excluded| {
        let start = EpochStart::new(&setup.roster, &setup.aggregator, 1, restart, excluded);
        NodeEpochHello::open(&setup.node_configs[0], &start, &mut rng())
    };
    let expected_text =
        "excluded nodes without restarting the epoch, or restarted it without excluding a node";
    assert_blames(open(0, excluded_for_restart(1)), AGGREGATOR, expected_text);
    assert_blames(open(1, excluded_for_restart(0)), AGGREGATOR, expected_text);
    assert!(open(0, excluded_for_restart(0)).is_ok() && open(1, excluded_for_restart(1)).is_ok());
}

/// Returns an excluded set that is valid for `restart`: empty if it is 0, and otherwise only node 3.
fn excluded_for_restart(restart: u8) -> NodeSet {
    NodeSet::from_nodes(4, (restart > 0).then_some(NodeIndex(3)))
}

#[test]
fn node_rejects_a_replayed_hello_list() {
    let mut setup = Setup::new(four_node_thresholds());
    let list = setup.collect_hellos();
    // `Setup` collected the list for epoch 9 without a restart.
    for (epoch, restart) in [(10, 0), (9, 1), (8, 0)] {
        let excluded = excluded_for_restart(restart);
        let start = EpochStart::new(&setup.roster, &setup.aggregator, epoch, restart, excluded);
        let (state, _) = NodeEpochHello::open(&setup.node_configs[0], &start, &mut rng()).unwrap();
        assert_blames(state.on_hellos(&list), AGGREGATOR, "another epoch");
    }
}

// ---- the list of all hello messages

#[test]
fn node_rejects_a_tampered_hello_list() {
    let deliver_altered = |change: fn(&mut EpochHellos)| {
        let mut setup = Setup::new(four_node_thresholds());
        let mut list = setup.collect_hellos();
        change(&mut list);
        setup.deliver_hellos(0, &list).map(drop)
    };
    let bad = "node 1 with a bad signature";
    assert_blames(deliver_altered(|list| list.hellos[1].keys.0[0] ^= 1), AGGREGATOR, bad);
    assert_blames(deliver_altered(|list| list.hellos[1].coin.0[0] ^= 1), AGGREGATOR, bad);
    assert_blames(
        deliver_altered(|list| list.hellos[1].keys = list.hellos[2].keys),
        AGGREGATOR,
        bad,
    );
    assert_blames(deliver_altered(|list| list.hellos.swap(1, 2)), AGGREGATOR, "out of order");
    assert_blames(
        deliver_altered(|list| list.hellos[2] = list.hellos[1].clone()),
        AGGREGATOR,
        "twice",
    );
    assert_blames(
        deliver_altered(|list| list.hellos[3].from = NodeIndex(9)),
        AGGREGATOR,
        "which is not on the roster",
    );
    assert_blames(
        deliver_altered(|list| list.hellos.retain(|hello| hello.from.0 != 0)),
        AGGREGATOR,
        "own epoch keys",
    );
    assert_blames(deliver_altered(|list| list.hellos.truncate(2)), AGGREGATOR, "fewer than u_min");
    assert_blames(deliver_altered(|list| list.context.0[0] ^= 1), AGGREGATOR, "another epoch");
    assert!(deliver_altered(|list| list.hellos.truncate(3)).is_ok(), "one node may be missing");
}

#[test]
fn node_rejects_a_hello_list_with_an_excluded_node() {
    let setup = Setup::new(four_node_thresholds());
    let excluded = NodeSet::from_nodes(4, [NodeIndex(3)]);
    let start = EpochStart::new(&setup.roster, &setup.aggregator, 9, 1, excluded);
    let mut states = Vec::new();
    let mut hellos = Vec::new();
    for config in &setup.node_configs[..3] {
        let (state, hello) = NodeEpochHello::open(config, &start, &mut rng()).unwrap();
        let NodeMessage::EpochHello(hello) = hello else { panic!("expected a hello") };
        states.push(state);
        hellos.push(hello.entry);
    }
    // The excluded node colludes and signs the context that excludes it.
    let mut fourth = setup.hellos[3].clone();
    fourth.context = start.context;
    setup.resign_hello(&mut fourth);
    hellos.push(fourth.entry);
    let list = EpochHellos { context: start.context, hellos };
    let expected_text = "listed node 3, which it had left out";
    assert_blames(states.remove(0).on_hellos(&list), AGGREGATOR, expected_text);
}

/// Duplicate keys cannot be blamed on one party: a node copied them, or the aggregator allowed the copy.
#[test]
fn duplicate_epoch_keys_are_disputed() {
    let mut setup = Setup::new(four_node_thresholds());
    let mut list = setup.collect_hellos();
    let mut copied = setup.hellos[3].clone();
    copied.entry.keys = setup.hellos[1].entry.keys;
    setup.resign_hello(&mut copied);
    list.hellos[3] = copied.entry;
    assert_disputes(
        setup.deliver_hellos(0, &list),
        3,
        "offered epoch keys that another node offered",
    );
}

/// The hello list has one hash over each node's two public keys. If a node copies just one key of another node, the
/// hashes differ, so the copy is detectable only once the keys themselves are relayed.
#[test]
fn one_duplicated_public_key_is_disputed() {
    let key_copiers: [fn(&mut PublicKeys, &PublicKeys); 2] = [
        |keys, other| keys.x25519 = other.x25519,
        |keys, other| keys.kem_key = other.kem_key.clone(),
    ];
    for copy in key_copiers {
        let mut setup = Setup::new(four_node_thresholds());
        let mut list = setup.collect_hellos();
        let other = setup.hellos[1].keys.clone();
        let mut hello = setup.hellos[3].clone();
        with_keys(&mut hello, |keys| copy(keys, &other));
        setup.resign_hello(&mut hello);
        list.hellos[3] = hello.entry;
        let (state, _) = setup.deliver_hellos(0, &list).unwrap();
        let mut peers = setup.peers[&NodeIndex(0)].clone();
        peers.keys[2].1 = hello.keys;
        assert_disputes(state.on_peers(peers), 3, "offered epoch keys that another node offered");
    }
}

/// A failed key confirmation may be the fault of the peer or of the aggregator. If too few peers remain, the node
/// refuses the epoch and reports a dispute with the first failed peer.
#[test]
fn node_rejects_an_epoch_with_too_few_confirmed_peers() {
    let result = deliver_altered_kems(|kems, setup| {
        for at in [0, 2] {
            let mut parcel = kems.parcels[at].clone();
            parcel.confirmation[0] ^= 1;
            setup.resign_parcel(&mut parcel, kems);
            kems.parcels[at] = parcel;
        }
    });
    assert_disputes(result, 1, "only 2 of the required 3 nodes; unconfirmed peers: 1, 3");
}

// ---- the peers' keys

fn deliver_altered_peers(change: impl Fn(&mut EpochPeers)) -> Result<(), Fault> {
    let mut setup = Setup::new(four_node_thresholds());
    let state = setup.deliver_hellos_to_all().remove(0);
    let mut peers = setup.peers[&NodeIndex(0)].clone();
    change(&mut peers);
    state.on_peers(peers).map(drop)
}

#[test]
fn node_rejects_substituted_peer_keys() {
    let swapped = "relayed keys of node 1 that differ from those it signed";
    let aggregator = AGGREGATOR;
    assert_blames(
        deliver_altered_peers(|peers| peers.keys[0].1.x25519[0] ^= 1),
        aggregator,
        swapped,
    );
    assert_blames(
        deliver_altered_peers(|peers| peers.keys[0].1.kem_key[7] ^= 1),
        aggregator,
        swapped,
    );
    let result = deliver_altered_peers(|peers| peers.keys[0].1 = peers.keys[1].1.clone());
    assert_blames(result, aggregator, swapped);
    let wrong_peers = "keys for a set of nodes that differs from this node's peers";
    assert_blames(deliver_altered_peers(|peers| drop(peers.keys.pop())), aggregator, wrong_peers);
    assert_blames(deliver_altered_peers(|peers| peers.keys.swap(0, 1)), aggregator, wrong_peers);
    assert_blames(
        deliver_altered_peers(|peers| peers.keys[2] = peers.keys[1].clone()),
        aggregator,
        wrong_peers,
    );
    assert_blames(
        deliver_altered_peers(|peers| peers.keys[0].0 = NodeIndex(0)),
        aggregator,
        wrong_peers,
    );
    assert_blames(
        deliver_altered_peers(|peers| peers.context.0[0] ^= 1),
        aggregator,
        "another epoch",
    );
}

/// The complete graph uses no coins. An aggregator that sends coins anyway is trying to influence the epoch's
/// transcript hash.
#[test]
fn node_rejects_coins_in_the_complete_graph() {
    let expected_text = "sent graph randomness, which a complete graph does not use";
    assert_blames(
        deliver_altered_peers(|peers| peers.coins.push((NodeIndex(0), [7; 32]))),
        AGGREGATOR,
        expected_text,
    );
}

/// If the aggregator relays an invalid public key, the node blames the peer that signed it.
#[test]
fn bad_keys_of_a_peer_are_blamed_on_it() {
    let deliver_bad_keys = |change: fn(&mut PublicKeys)| {
        let mut setup = Setup::new(four_node_thresholds());
        let mut list = setup.collect_hellos();
        let mut hello = setup.hellos[3].clone();
        with_keys(&mut hello, change);
        setup.resign_hello(&mut hello);
        list.hellos[3] = hello.entry;
        let (state, _) = setup.deliver_hellos(0, &list).unwrap();
        let mut peers = setup.peers[&NodeIndex(0)].clone();
        peers.keys[2].1 = hello.keys;
        state.on_peers(peers).map(drop)
    };
    let peer = Party::Node(NodeIndex(3));
    assert_blames(deliver_bad_keys(|keys| keys.x25519 = [0; 32]), peer, "small order");
    assert_blames(deliver_bad_keys(|keys| keys.kem_key.fill(0xff)), peer, "FIPS 203");
}

// ---- encapsulations and confirmations

/// Applies `change` to the ML-KEM encapsulations for node 0 and delivers them. In the node's reply, `without` lists the
/// peers whose key confirmation failed.
fn deliver_altered_kems(
    change: impl Fn(&mut EpochKems, &Setup),
) -> Result<(NodeEpoch, EpochDone), Fault> {
    let mut setup = Setup::new(four_node_thresholds());
    let (state, mut kems) = setup.kems().remove(0);
    change(&mut kems, &setup);
    state.on_kems(&kems).map(|(epoch, done)| match done {
        NodeMessage::EpochDone(done) => (epoch, done),
        other => panic!("unexpected {other:?}"),
    })
}

#[test]
fn node_rejects_tampered_encapsulations() {
    let (_, done) = deliver_altered_kems(|_, _| {}).unwrap();
    assert!(done.without.is_empty());
    let result = deliver_altered_kems(|kems, _| kems.parcels[0].ciphertext[9] ^= 1);
    assert_blames(result, AGGREGATOR, "node 1 with a bad signature");
    let result = deliver_altered_kems(|kems, _| kems.parcels.swap(0, 1));
    assert_blames(result, AGGREGATOR, "twice or to the wrong node");
    let result = deliver_altered_kems(|kems, _| kems.parcels[1].to = NodeIndex(2));
    assert_blames(result, AGGREGATOR, "wrong node");
    let result = deliver_altered_kems(|kems, _| kems.parcels[0].from = NodeIndex(0));
    assert_blames(result, AGGREGATOR, "node 0, which is not a peer");
    let result = deliver_altered_kems(|kems, _| kems.transcript.0[0] ^= 1);
    assert_blames(result, AGGREGATOR, "different epoch keys to this node");
    let result = deliver_altered_kems(|kems, _| kems.context.0[0] ^= 1);
    assert_blames(result, AGGREGATOR, "another epoch");
    let result = deliver_altered_kems(|kems, _| kems.parcels.truncate(1));
    assert_blames(result, AGGREGATOR, "only 2 of the required 3 nodes");
    let (epoch, done) = deliver_altered_kems(|kems, _| kems.parcels.truncate(2)).unwrap();
    assert_eq!(epoch.keyed_peers(), NodeSet::from_nodes(4, [1, 2].map(NodeIndex)));
    assert!(done.without.is_empty(), "a missing encapsulation is not a failed confirmation");
}

/// An encapsulation from one epoch is invalid in another.
#[test]
fn node_rejects_replayed_encapsulations() {
    let old = Setup::new(four_node_thresholds()).kems().remove(0).1;
    let result = deliver_altered_kems(|kems, _| kems.parcels[0] = old.parcels[0].clone());
    assert_blames(result, AGGREGATOR, "node 1 with a bad signature");
}

#[test]
fn failed_key_confirmation_is_reported_to_the_aggregator() {
    let changes: [fn(&mut KemParcel); 2] =
        [|parcel| parcel.confirmation[0] ^= 1, |parcel| parcel.ciphertext[100] ^= 1];
    for change in changes {
        let (epoch, done) = deliver_altered_kems(|kems, setup| {
            let mut parcel = kems.parcels[1].clone();
            change(&mut parcel);
            setup.resign_parcel(&mut parcel, kems);
            kems.parcels[1] = parcel;
        })
        .unwrap();
        assert_eq!(done.without, NodeSet::from_nodes(4, [NodeIndex(2)]));
        assert_eq!(epoch.keyed_peers(), NodeSet::from_nodes(4, [1, 3].map(NodeIndex)));
        assert_eq!(
            *epoch.members(),
            NodeSet::full(4),
            "the membership remains the signed hello list"
        );
    }
}
