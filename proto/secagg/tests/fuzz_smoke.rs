//! Runs the fuzz targets for a few seconds, with a deterministic mutator over real frames of every kind: changed bits
//! and bytes, truncations, splices, and false lengths and counts. cargo-fuzz runs the same functions for hours
//! (`tests/fuzz/README.md`).
//!
//! A counting allocator shows that a frame which claims more data than it holds causes no large allocation.
//! `TRIBUTARY_FUZZ_SECONDS` sets the time for each target, which is one second by default.
#![expect(unsafe_code, reason = "an allocator that counts")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

mod fuzz_targets;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::panic::catch_unwind;
use std::time::{Duration, Instant};

use fuzz_targets::fixture::fixture;
use fuzz_targets::{TARGETS, corpus, node_machine, server_machine};
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::{Evidence, NodeMessage, ResultQc, ServerMessage};

thread_local! {
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

struct CountingAllocator;

// SAFETY: every call is forwarded to the system allocator with unchanged arguments.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _ = ALLOCATED.try_with(|sum| sum.set(sum.get().saturating_add(layout.size())));
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn random_below(rng: &mut ChaCha20Rng, bound: usize) -> usize {
    rng.next_u32() as usize % bound.max(1)
}

/// Returns a corpus entry with one to four mutations.
fn mutated(rng: &mut ChaCha20Rng, corpus: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = corpus[random_below(rng, corpus.len())].clone();
    for _ in 0..=random_below(rng, 4) {
        let place = random_below(rng, bytes.len());
        match random_below(rng, 8) {
            0 | 1 if !bytes.is_empty() => bytes[place] ^= 1 << random_below(rng, 8),
            2 if !bytes.is_empty() => bytes[place] = rng.next_u32() as u8,
            3 => bytes.truncate(place),
            4 => {
                let other = &corpus[random_below(rng, corpus.len())];
                let from = random_below(rng, other.len());
                let length = random_below(rng, other.len() - from + 1);
                bytes.splice(
                    place..bytes.len().min(place + length),
                    other[from..from + length].to_vec(),
                );
            }
            5 if bytes.len() >= 4 => {
                // Write a false count or length at a random position.
                let false_length =
                    [0xffff_ffff, 0x8000, 0xffff, 0x7fff_ffff, 0, 5][random_below(rng, 6)];
                let width = [2, 4][random_below(rng, 2)];
                let place = place.min(bytes.len() - width);
                bytes[place..place + width]
                    .copy_from_slice(&u32::to_le_bytes(false_length)[..width]);
            }
            // Byte 2 is the message kind, and all kinds are below 0x50.
            6 if bytes.len() > 2 => bytes[2] = rng.next_u32() as u8 % 0x50,
            _ => bytes.extend_from_within(place..),
        }
        bytes.truncate(1 << 19);
    }
    bytes
}

fn fuzz_duration() -> Duration {
    let configured = std::env::var("TRIBUTARY_FUZZ_SECONDS").ok();
    Duration::from_secs(configured.map_or(1, |seconds| {
        seconds.parse().expect("TRIBUTARY_FUZZ_SECONDS must be a whole number")
    }))
}

fn run_fuzz_target(name: &str) {
    let (_, target) =
        TARGETS.into_iter().find(|(known, _)| *known == name).expect("unknown fuzz target");
    let corpus = corpus(name);
    for input in &corpus {
        target(input);
    }
    let (mut rng, start) = (ChaCha20Rng::seed_from_u64(9), Instant::now());
    let mut runs = 0u32;
    // Try more than 20 mutated inputs, even if the time runs out first on a slow machine.
    while start.elapsed() < fuzz_duration() || runs <= 20 {
        let input = mutated(&mut rng, &corpus);
        if catch_unwind(|| target(&input)).is_err() {
            panic!("{name} fails on run {runs}: {}", hex::encode(&input));
        }
        runs += 1;
    }
    println!("{name}: {runs} runs");
}

#[test]
fn message_decoders_survive_mutated_input() {
    for name in ["decode_node_message", "decode_server_message", "decode_result_qc"] {
        run_fuzz_target(name);
    }
}

#[test]
fn evidence_and_epoch_decoders_survive_mutated_input() {
    for name in ["decode_evidence", "epoch_secret_bytes"] {
        run_fuzz_target(name);
    }
}

#[test]
fn node_state_machine_survives_mutated_input() {
    run_fuzz_target("node_machine");
}

#[test]
fn server_state_machine_survives_mutated_input() {
    run_fuzz_target("server_machine");
}

/// The unmodified frames drive both state machines to completion, so the targets reach every phase.
#[test]
fn the_recorded_round_replays() {
    node_machine(&[]);
    server_machine(&[]);
    let kinds = |frames: Vec<Vec<u8>>| {
        let mut kinds: Vec<u8> = frames.iter().map(|frame| frame[2]).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    };
    assert_eq!(
        kinds(fixture().node_frames()).len(),
        12,
        "the fixture covers every kind of node message"
    );
    assert_eq!(
        kinds(fixture().server_frames()).len(),
        14,
        "the fixture covers every kind of aggregator message"
    );
}

/// Bytes that a call allocates.
fn allocated_bytes(work: impl FnOnce()) -> usize {
    let before = ALLOCATED.get();
    work();
    ALLOCATED.get() - before
}

/// Decoding allocates at most a small multiple of the frame size, whatever lengths the frame claims. At many offsets in
/// turn, two bytes are replaced by a huge count, or four bytes by a huge length.
#[test]
fn false_lengths_cause_no_large_allocation() {
    let fixture = fixture();
    let limits = &fixture.limits;
    let mut tried = 0;
    let mut check = |bytes: &[u8], decode: &dyn Fn(&[u8])| {
        for place in (0..bytes.len().min(4000)).step_by(if bytes.len() > 1000 { 7 } else { 1 }) {
            for width in [2, 4] {
                let mut corrupted = bytes.to_vec();
                let end = (place + width).min(corrupted.len());
                corrupted[place..end].fill(0xff);
                let cost = allocated_bytes(|| decode(&corrupted));
                assert!(
                    cost <= 8 * corrupted.len() + 4096,
                    "{cost} bytes for a frame of {}",
                    corrupted.len()
                );
                tried += 1;
            }
        }
    };
    for frame in fixture.node_frames() {
        check(&frame, &|bytes| drop(NodeMessage::decode(bytes, limits)));
    }
    for frame in fixture.server_frames() {
        check(&frame, &|bytes| drop(ServerMessage::decode(bytes, limits)));
    }
    check(&fixture.certificate.encode(), &|bytes| drop(ResultQc::decode(bytes, limits)));
    for evidence in fixture.evidence() {
        check(&evidence, &|bytes| drop(Evidence::decode(bytes, limits)));
    }
    assert!(tried > 5000);
    // Positive control: the counter sees allocations.
    assert!(allocated_bytes(|| drop(std::hint::black_box(vec![0u8; 100_000]))) >= 100_000);
}
