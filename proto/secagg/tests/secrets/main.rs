//! Tests that secrets do not leak through `Debug` output, freed memory or a stolen copy of a node's key epoch state.
//!
//! This binary's allocator scans every freed block for the patterns that a test watches, such as distinctive vector
//! elements or chain keys (the current keys of the pairwise key ratchets). It sees only the heap, not the stack or
//! registers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

#[path = "../common/mod.rs"]
mod common;
mod record;
mod scanning_allocator;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::marker::PhantomData;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Prk};
use common::{Cluster, sends};
use rand_chacha::rand_core::RngCore as _;
use record::record;
use scanning_allocator::count_unwiped;
use tributary_secagg::mask::{self, MaskKey, Sign};
use tributary_secagg::messages::{
    RevealedEscrowShare, RevealedSelfShare, ShareParcel, UnmaskShares,
};
use tributary_secagg::{
    Digest, LaneBits, Lanes, NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers, NodeIndex,
    NodePhase, NodeSet, RoundView, ServerMessage, ServerRound,
};

/// The distinctive value of every lane (element) of the watched vectors.
const LANE: u32 = 0xa5c3_f00d;

/// Returns the in-memory bytes of four lanes with the value `LANE`. `count_unwiped` takes its patterns bit-inverted, so
/// that it does not count copies of the patterns themselves.
fn lane_pattern() -> [u8; 16] {
    std::array::from_fn(|at| !LANE.to_le_bytes()[at % 4])
}

/// The first half of a key, bit-inverted.
fn first_half(key: &[u8]) -> [u8; 16] {
    std::array::from_fn(|at| !key[at])
}

/// Returns the chain keys, which are the last bytes of the key epoch's serialised form.
fn chain_keys(epoch: &NodeEpoch) -> Vec<[u8; 32]> {
    let bytes = epoch.to_secret_bytes();
    let count = epoch.keyed_peers().len();
    bytes[bytes.len() - 32 * count..].as_chunks::<32>().0.to_vec()
}

#[test]
fn allocator_detects_unwiped_freed_memory() {
    // The four-lane pattern occurs at 61 positions in 64 lanes.
    let vector = vec![LANE; 64];
    assert!(count_unwiped(&[lane_pattern()], || drop(vector)) > 50);
    let kept = vec![LANE; 64];
    assert_eq!(count_unwiped(&[lane_pattern()], || assert_eq!(kept.len(), 64)), 0);
    // A vector that reallocates leaves its old buffer unwiped.
    let mut grown = vec![LANE; 64];
    assert!(count_unwiped(&[lane_pattern()], || grown.reserve_exact(10_000)) > 50);
    grown.fill(0);
}

#[test]
fn mask_keys_are_wiped_on_drop() {
    let key = [0x5a; 32];
    let mask_key = MaskKey::copied(&key);
    let mut zeros = vec![0u32; 1000];
    let found = count_unwiped(&[first_half(&key)], || {
        mask::apply(&mask_key, Sign::Plus, &mut zeros);
        drop(mask_key);
    });
    assert_eq!(found, 0);
    // Control: an ordinary box of the same bytes is detected.
    let plain_box = Box::new(key);
    assert!(count_unwiped(&[first_half(&key)], || drop(plain_box)) > 0);
}

#[test]
fn dropped_epoch_wipes_its_chain_keys() {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let roster = cluster.roster.clone();
    let epoch = cluster.epochs.remove(0);
    let patterns: Vec<_> =
        chain_keys(&epoch).iter().map(|chain_key| first_half(chain_key)).collect();
    assert_eq!(patterns.len(), 3);
    let found = count_unwiped(&patterns, || {
        let bytes = epoch.to_secret_bytes();
        let again = NodeEpoch::from_secret_bytes(&roster, &bytes).unwrap();
        assert_eq!(again.keyed_peers().len(), 3);
        drop((epoch, bytes, again));
    });
    assert_eq!(found, 0);
    // Control: a copy of the secret bytes in an ordinary vector is detected.
    let exposed = cluster.epochs.remove(0);
    let patterns: Vec<_> =
        chain_keys(&exposed).iter().map(|chain_key| first_half(chain_key)).collect();
    assert!(count_unwiped(&patterns, || drop(exposed.to_secret_bytes().to_vec())) > 0);
}

/// Runs a round and counts the copies of the nodes' input vector (before masking) and of the used chain keys in freed
/// memory.
fn unwiped_after_round(length: u32) -> usize {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let mut watched = vec![lane_pattern()];
    watched.extend(chain_keys(&cluster.epochs[0]).iter().map(|chain_key| first_half(chain_key)));
    let x = vec![LANE; length as usize];
    let view = RoundView { lane_bits: LaneBits::FULL, ..cluster.view(0, 0, length) };
    let mut certified = 0;
    let unwiped = count_unwiped(&watched, || {
        certified = record(&mut cluster, &view, &x).certified;
    });
    assert_eq!(certified, 4);
    unwiped
}

/// Counts the leftover copies of a vector when the node's state machine for the attempt is dropped right after it
/// receives that vector.
fn unwiped_after_dropped_attempt(length: usize) -> usize {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let view = cluster.view(0, 0, length as u32);
    let cohort = NodeSet::full(4);
    let (mut server, out) =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), cohort).unwrap();
    let mut machines = BTreeMap::new();
    let mut relays = Vec::new();
    for (node, message) in sends(out) {
        let ServerMessage::RoundStart(start) = message else { panic!("expected a start") };
        let (machine, commit) = cluster.open_node(node, start, &view).unwrap();
        machines.insert(node, machine);
        relays.extend(sends(server.handle(node, commit).unwrap()));
    }
    let (node, relay) = relays.remove(0);
    let mut machine = machines.remove(&node).unwrap();
    machine.handle(relay).unwrap();
    assert_eq!(machine.phase(), NodePhase::AwaitingVector);
    let x = Lanes::Wide(vec![LANE; length]);
    let dropped = count_unwiped(&[lane_pattern()], || {
        machine.provide_vector(x).unwrap();
        drop(machine);
    });
    // A vector of the wrong length is refused, and wiped all the same.
    let (node, relay) = relays.remove(0);
    let mut machine = machines.remove(&node).unwrap();
    machine.handle(relay).unwrap();
    let short = Lanes::Wide(vec![LANE; length - 1]);
    let refused = count_unwiped(&[lane_pattern()], || {
        assert!(machine.provide_vector(short).is_err());
    });
    dropped + refused
}

#[test]
fn round_wipes_the_vector_and_used_chain_keys() {
    assert_eq!(unwiped_after_round(3200), 0);
}

#[test]
fn an_attempt_that_is_dropped_leaves_no_vector_behind() {
    assert_eq!(unwiped_after_dropped_attempt(3200), 0);
}

/// Tests lengths that are not a multiple of the 32 lanes that are packed together.
#[test]
fn vectors_with_a_partial_lane_group_are_wiped() {
    assert_eq!((unwiped_after_dropped_attempt(3000), unwiped_after_round(3000)), (0, 0));
    assert_eq!((unwiped_after_dropped_attempt(3201), unwiped_after_round(3201)), (0, 0));
}

/// Ways in which bytes might be printed.
fn printed_forms(secret: &[u8]) -> Vec<String> {
    let part = &secret[..8];
    let hex: String = part.iter().map(|byte| format!("{byte:02x}")).collect();
    let list = |parts: Vec<String>| parts.join(", ");
    vec![
        hex.to_uppercase(),
        hex,
        list(part.iter().map(u8::to_string).collect()),
        list(part.iter().map(|byte| format!("{byte:#x}")).collect()),
        part.iter().map(|byte| format!("\n    {byte},")).collect(),
    ]
}

fn printed_lane_forms() -> Vec<String> {
    let mut forms = printed_forms(&[LANE.to_le_bytes(); 2].concat());
    forms.extend([LANE.to_string(), format!("{LANE:x}"), format!("{LANE:X}")]);
    forms
}

fn assert_no_secret_printed(text: &str, secrets: &[Vec<String>]) {
    for form in secrets.iter().flatten() {
        assert!(!text.contains(form.as_str()), "a secret is printed: {text}");
    }
}

#[test]
fn nothing_that_holds_a_secret_prints_it() {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let mut secrets = vec![printed_lane_forms()];
    secrets.extend(chain_keys(&cluster.epochs[0]).iter().map(|chain_key| printed_forms(chain_key)));
    let x = vec![LANE; 50];
    let view = cluster.view(0, 0, 50);
    let recorded = record(&mut cluster, &view, &x);
    assert!(recorded.debug_outputs.len() > 15 && recorded.certified == 4);
    for debug_output in &recorded.debug_outputs {
        assert_no_secret_printed(debug_output, &secrets);
    }
    // The sum of four equal vectors reveals each of them, so it must not be printed either.
    let sum = LANE.wrapping_mul(4);
    let sums = vec![vec![sum.to_string(), format!("{sum:x}")]];
    recorded
        .debug_outputs
        .iter()
        .for_each(|debug_output| assert_no_secret_printed(debug_output, &sums));
    let share = [0x5a; 32];
    let values: Vec<(Box<dyn Debug>, Vec<String>)> = vec![
        (Box::new(cluster.epochs.remove(0)), secrets.concat()),
        (Box::new(MaskKey::copied(&share)), printed_forms(&share)),
        (Box::new(RevealedSelfShare(share)), printed_forms(&share)),
        (Box::new(RevealedEscrowShare(share)), printed_forms(&share)),
        (Box::new(Lanes::Wide(x)), printed_lane_forms()),
        (
            Box::new(UnmaskShares {
                context: Digest::ZERO,
                self_shares: vec![(NodeIndex(1), RevealedSelfShare(share))],
                escrow_shares: vec![(NodeIndex(2), RevealedEscrowShare(share))],
                signature: [0; 64],
            }),
            printed_forms(&share),
        ),
    ];
    for (value, forms) in values {
        assert_no_secret_printed(&format!("{value:?} {value:#?}"), &[forms]);
    }
    // Positive control: the check detects a secret that is printed.
    let printed = std::panic::catch_unwind(|| {
        assert_no_secret_printed(&format!("{share:?}"), &[printed_forms(&share)])
    });
    assert!(printed.is_err());
}

/// Detects whether `T` implements `Debug`: if so, the inherent method takes precedence over the trait's default.
struct Probe<T>(PhantomData<T>);

trait NotDebug {
    fn prints(&self) -> bool {
        false
    }
}

impl<T> NotDebug for Probe<T> {}

impl<T: Debug> Probe<T> {
    fn prints(&self) -> bool {
        true
    }
}

/// The states of epoch setup do not implement `Debug`. If one of them ever does, it must be added to
/// `nothing_that_holds_a_secret_prints_it`.
#[test]
fn epoch_setup_states_do_not_implement_debug() {
    assert!(!Probe::<NodeEpochHello>(PhantomData).prints());
    assert!(!Probe::<NodeEpochPeers>(PhantomData).prints());
    assert!(!Probe::<NodeEpochKem>(PhantomData).prints());
    assert!(Probe::<MaskKey>(PhantomData).prints(), "the probe works");
}

struct KeyLength32;

impl KeyType for KeyLength32 {
    fn len(&self) -> usize {
        32
    }
}

/// An independent implementation of the protocol's labelled HKDF-Expand.
fn expand(key: &[u8; 32], label: &str, parts: &[&[u8]]) -> [u8; 32] {
    let mut info = Vec::new();
    for part in [label.as_bytes()].iter().chain(parts) {
        info.extend_from_slice(&(part.len() as u64).to_le_bytes());
        info.extend_from_slice(part);
    }
    let mut out = [0; 32];
    let prk = Prk::new_less_safe(HKDF_SHA256, key);
    prk.expand(&[&info], KeyLength32).unwrap().fill(&mut out).unwrap();
    out
}

/// Returns whether the share key derived from this chain key decrypts the parcel.
fn decrypts_parcel(chain_key: &[u8; 32], ctx: &Digest, parcel: &ShareParcel) -> bool {
    let (from, to) = (parcel.from.0.to_le_bytes(), parcel.to.0.to_le_bytes());
    let key = expand(chain_key, "share", &[&ctx.0, &from, &to]);
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap());
    let mut buffer = parcel.sealed_shares.to_vec();
    let nonce = Nonce::try_assume_unique_for_key(&buffer[..12]).unwrap();
    let aad: Vec<u8> = [&ctx.0[..], &from, &to].concat();
    key.open_in_place(nonce, Aad::from(aad), &mut buffer[12..]).is_ok()
}

/// Forward secrecy: an attacker records a round and later steals a node's chain keys. No key ratcheted from them
/// decrypts that round's shares. As a control, the chain keys from before the round do decrypt them.
#[test]
fn stolen_epoch_keys_cannot_decrypt_earlier_rounds() {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let before = chain_keys(&cluster.epochs[0]);
    let x: Vec<u32> = (0..20).map(|_| cluster.rng.next_u32()).collect();
    let view = cluster.view(0, 0, 20);
    let recorded = record(&mut cluster, &view, &x);
    assert_eq!((recorded.parcels.len(), recorded.certified), (3, 4));
    let ServerMessage::RoundStart(start) =
        ServerMessage::decode(&recorded.frames[0], &tributary_secagg::Limits::for_members(4))
            .unwrap()
    else {
        panic!("expected the start")
    };
    let ctx = start.context;
    for parcel in &recorded.parcels {
        assert_eq!(
            before.iter().filter(|chain_key| decrypts_parcel(chain_key, &ctx, parcel)).count(),
            1
        );
    }
    let after = chain_keys(&cluster.epochs[0]);
    let bytes = cluster.epochs[0].to_secret_bytes();
    assert!(before.iter().all(|chain_key| !bytes.windows(32).any(|window| window == chain_key)));
    for mut chain_key in after.iter().copied() {
        for _ in 0..500 {
            assert!(
                recorded.parcels.iter().all(|parcel| !decrypts_parcel(&chain_key, &ctx, parcel))
            );
            assert!(!recorded.frames.iter().any(|frame| frame.windows(32).any(|w| w == chain_key)));
            chain_key = expand(&chain_key, "ratchet", &[]);
        }
    }
    // Control: the test's ratchet matches the crate's, since it maps the old chain keys to the new ones.
    let stepped: Vec<_> =
        before.iter().map(|chain_key| expand(chain_key, "ratchet", &[])).collect();
    assert_eq!(stepped, after);
}
