//! Deterministic simulation of an aggregator and its nodes under network faults and crashes. Every round must end with
//! the exact sum or an abort reason, no node may send conflicting messages, and no upload may be charged twice. A
//! *driver* is the code around a state machine that persists its state and sends its messages.
//!
//! One seed determines the delays, disconnects, partitions, duplicate frames, slow nodes, deadlines, and crashes before
//! and after each durable write. Key pairs come from the cryptographic library's generator, which is not seeded. For a
//! seed to reproduce an event trace, the run must therefore not depend on the keys' bytes. The sparse masking graph
//! does depend on the keys, so in a run with a sparse graph the seed reproduces the `Plan` but not the event trace.
//!
//! ```text
//! plan                  parameters derived from the seed
//! world                 event queue and network
//! checks                invariants that hold after every event
//! node, keying          a node's driver and disk
//! aggregator, outputs   the aggregator's driver and disk
//! ```
//!
//! Environment variables:
//!
//! ```sh
//! TRIBUTARY_SIM_SEEDS=5000 cargo test -p tributary-secagg --test all seeds
//! TRIBUTARY_SIM_SEED=42 cargo test -p tributary-secagg --test all one_seed -- --nocapture
//! ```
//!
//! The first command runs that many seeds (150 by default). The second replays one seed and prints its events. A failed
//! run prints the command that replays it.
//!
//! Regression tests for failures that the simulation found are at the end. Any kind of frame may be duplicated,
//! including upload requests, uploads and chunks of the sum.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

mod aggregator;
mod checks;
mod keying;
mod node;
mod outputs;
mod plan;
mod world;

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use plan::{CrashTarget, CrashTiming, Driver, Faults, Plan, Step};
use tributary_secagg::messages::Kind;
use tributary_secagg::{NodeIndex, Thresholds};
use world::{Ending, World};

/// Runs a plan to its end. If an invariant was violated, panics with the last 40 events.
fn run(plan: Plan) -> World {
    let mut world = World::new(plan);
    world.run();
    if let Some(violation) = world.checks.violation() {
        let seed = world.plan.seed;
        let last = world.trace.len().saturating_sub(40);
        let events = world.trace[last..].join("\n");
        panic!(
            "seed {seed}: {violation}\n{events}\nreplay: TRIBUTARY_SIM_SEED={seed} cargo test -p \
             tributary-secagg --test all one_seed -- --nocapture"
        );
    }
    world
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|value| value.parse().expect("the value must be a number"))
}

#[test]
fn seeds() {
    let seeds = env_number("TRIBUTARY_SIM_SEEDS").unwrap_or(150);
    let (next, done, uploads, crashes, certified) = (
        AtomicU64::new(0),
        AtomicU64::new(0),
        AtomicU64::new(0),
        AtomicU64::new(0),
        AtomicU64::new(0),
    );
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds {
                        return;
                    }
                    let world = run(Plan::from_seed(seed));
                    done.fetch_add(
                        u64::from(world.ending == Some(Ending::Done)),
                        Ordering::Relaxed,
                    );
                    uploads.fetch_add(world.checks.uploads() as u64, Ordering::Relaxed);
                    crashes.fetch_add(u64::from(world.crashes), Ordering::Relaxed);
                    certified.fetch_add(world.checks.rounds() as u64, Ordering::Relaxed);
                }
            });
        }
    });
    let (done, crashes) = (done.into_inner(), crashes.into_inner());
    let (uploads, certified) = (uploads.into_inner(), certified.into_inner());
    println!(
        "{seeds} seeds: {done} ran to their end, {certified} rounds certified, {uploads} uploads, {crashes} crashes"
    );
    // Check that the random plans are useful: many runs complete but not all, and both crashes and certified rounds are
    // common.
    if seeds >= 100 {
        assert!(done > seeds / 3 && done < seeds && crashes > seeds / 4 && certified > seeds);
    }
}

#[test]
fn one_seed() {
    let Some(seed) = env_number("TRIBUTARY_SIM_SEED") else { return };
    let mut world = World::new(Plan::from_seed(seed));
    println!("{:#?}", world.plan);
    world.run();
    println!("{}\n{:?}", world.trace.join("\n"), world.ending);
    assert_eq!(world.checks.violation(), None);
}

#[test]
fn a_seed_gives_the_same_events_every_time() {
    for seed in [3, 11, 23, 36] {
        let (one, other) = (run(Plan::from_seed(seed)), run(Plan::from_seed(seed)));
        assert!(one.trace.len() > 50);
        assert_eq!(one.trace, other.trace, "seed {seed}");
        assert_eq!(one.ending, other.ending);
    }
}

#[test]
fn fault_free_run_certifies_every_round() {
    let world = run(Plan::fault_free(1));
    assert_eq!(world.ending, Some(Ending::Done));
    // Five nodes upload in each of two rounds.
    assert_eq!((world.checks.rounds(), world.checks.uploads(), world.crashes), (2, 10, 0));
    let rotated = run(Plan { rounds_per_epoch: 1, rounds: 3, ..Plan::fault_free(2) });
    assert_eq!(rotated.ending, Some(Ending::Done));
}

/// Crashes a node or the aggregator before and after each durable write, and the aggregator also partway through a
/// broadcast.
#[test]
fn run_recovers_from_a_crash_at_every_durable_step() {
    let node = CrashTarget::Node(NodeIndex(1));
    let node_kinds = [
        Kind::EpochHello,
        Kind::EpochKem,
        Kind::EpochDone,
        Kind::RoundCommit,
        Kind::Ready,
        Kind::MaskedChunk,
        Kind::MaskedDone,
        Kind::SurvivorAck,
        Kind::UnmaskShares,
        Kind::ResultAck,
    ];
    let aggregator_kinds = [
        Kind::EpochStart,
        Kind::EpochHellos,
        Kind::EpochPeers,
        Kind::EpochKems,
        Kind::RoundStart,
        Kind::ShareRelay,
        Kind::UploadGrant,
        Kind::UploadTurn,
        Kind::SurvivorManifest,
        Kind::SurvivorQc,
        Kind::SumChunk,
        Kind::RoundResult,
        Kind::ResultQc,
    ];
    let mut points = Vec::new();
    for kind in node_kinds {
        points.push((node, Step::Message(kind), CrashTiming::Before));
        // Uploads are not persisted, so there is no crash point between persisting and sending.
        if !matches!(kind, Kind::MaskedChunk | Kind::MaskedDone) {
            points.push((node, Step::Message(kind), CrashTiming::After));
        }
    }
    for step in [Step::Charge, Step::Certificate] {
        points.extend([(node, step, CrashTiming::Before), (node, step, CrashTiming::After)]);
    }
    for kind in aggregator_kinds {
        for when in [CrashTiming::Before, CrashTiming::After, CrashTiming::Midway] {
            points.push((CrashTarget::Aggregator, Step::Message(kind), when));
        }
    }
    for when in [CrashTiming::Before, CrashTiming::After] {
        points.push((CrashTarget::Aggregator, Step::Facts, when));
    }
    for (number, point) in points.into_iter().enumerate() {
        // With `u_min = 4` the other nodes can continue without the crashed one; with 5 they need every node.
        for floor in [4, 5] {
            let mut plan = Plan::fault_free(number as u64);
            plan.thresholds.u_min = floor;
            let world = run(Plan { crash_at: Some(point), ..plan });
            assert_eq!(world.crashes, 1, "{point:?} is never reached");
            // The crashed party restarts and the attempt limit is not exhausted, so every round completes.
            assert_eq!(world.ending, Some(Ending::Done), "{point:?}");
            assert_eq!(world.checks.rounds(), 2, "{point:?}");
        }
    }
}

/// Returns the invariant violations found in twelve seeded runs.
fn violations(plan: impl Fn(u64) -> Plan) -> Vec<String> {
    (0..12)
        .filter_map(|seed| {
            let mut world = World::new(plan(seed));
            world.run();
            world.checks.violation().map(str::to_owned)
        })
        .collect()
}

#[test]
fn driver_that_omits_the_budget_charge_is_detected() {
    let found = violations(|seed| Plan { driver: Driver::ForgetsCharge, ..Plan::fault_free(seed) });
    assert!(found.len() == 12 && found.iter().all(|what| what.contains("durably charged 0 times")));
}

#[test]
fn driver_that_restores_an_outdated_copy_of_the_key_epoch_is_detected() {
    let crash = (CrashTarget::Node(NodeIndex(1)), Step::Message(Kind::Ready), CrashTiming::Before);
    let found = violations(|seed| Plan {
        driver: Driver::RestoresOldBackup,
        crash_at: Some(crash),
        ..Plan::fault_free(seed)
    });
    let expected_text = "sent conflicting messages under one context: RoundCommit";
    assert!(found.iter().any(|what| what.contains(expected_text)), "{found:?}");
    // The same crash is harmless if the node restores the latest stored copy of its key epoch.
    let sound = violations(|seed| Plan { crash_at: Some(crash), ..Plan::fault_free(seed) });
    assert_eq!(sound, Vec::<String>::new());
}

/// Connections resend earlier frames in order, including upload requests, uploads and chunks of the sum.
#[test]
fn every_frame_may_be_repeated() {
    let found = violations(|seed| {
        let base_plan = Plan::fault_free(seed);
        // Probabilities are in parts per 10,000. A resend repeats up to `overlap` frames that were already received.
        let faults =
            Faults { duplicate: 100, breaks: 150, permanent: 0, overlap: 9, ..base_plan.faults };
        Plan { faults, rounds: 4, ..base_plan }
    });
    assert_eq!(found, Vec::<String>::new());
}

/// In a sparse graph, if as many nodes drop out as the quorum allows, too few holders of some node's shares may remain.
/// No party is to blame for that.
#[test]
fn a_sparse_graph_with_many_missing_nodes_blames_nobody() {
    let found = violations(|seed| {
        // Seeds that are 7 modulo 25 select the sparse graph.
        let base_plan = Plan::from_seed(25 * seed + 7);
        let faults = Faults {
            crash: 120,
            breaks: 60,
            permanent: 6000,
            reconnect_timeout: 20,
            ..base_plan.faults
        };
        // Lower the minimum number of survivors to the quorum, which is 11 of the 20 nodes.
        let thresholds = Thresholds { u_min: 11, ..base_plan.thresholds };
        Plan { thresholds, faults, length: 5, max_attempts: 4, ..base_plan }
    });
    assert_eq!(found, Vec::<String>::new());
}
