//! Dropouts at every protocol step. An attempt either yields the exact sum over the survivors or aborts with the right
//! reason.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::{Cluster, Outcome, Script, plain_sum, run, run_cohort};
use proptest::prelude::*;
use tributary_secagg::messages::Kind;
use tributary_secagg::{
    AbortReason, CHUNK_LANES, LaneBits, NodeIndex, NodeSet, RoundView, Thresholds,
};

/// The messages before which a node can drop out, in protocol order.
const DROPOUT_POINTS: [Kind; 7] = [
    Kind::RoundCommit,
    Kind::Ready,
    Kind::MaskedChunk,
    Kind::MaskedDone,
    Kind::SurvivorAck,
    Kind::UnmaskShares,
    Kind::ResultAck,
];

/// Returns the nodes that stay long enough to send the message `point`.
fn alive_after(n: u16, dies_before: &BTreeMap<NodeIndex, Kind>, point: Kind) -> NodeSet {
    let gone = |node: &NodeIndex| dies_before.get(node).is_some_and(|kind| *kind <= point);
    NodeSet::from_nodes(n, (0..n).map(NodeIndex).filter(|node| !gone(node)))
}

/// Computes a round's expected outcome without cryptography.
fn expected_survivors(
    t: Thresholds,
    dropouts: &BTreeMap<NodeIndex, Kind>,
) -> Result<NodeSet, AbortReason> {
    let stages = [
        (Kind::RoundCommit, t.u_min, AbortReason::TooFewCommits),
        (Kind::Ready, t.u_min, AbortReason::TooFewReady),
        (Kind::MaskedDone, t.u_min, AbortReason::TooFewUploads),
        (Kind::SurvivorAck, t.quorum, AbortReason::TooFewAcks),
        (Kind::UnmaskShares, t.shamir_t, AbortReason::TooFewShares),
        (Kind::ResultAck, t.quorum, AbortReason::TooFewAttestations),
    ];
    for (point, min_nodes, reason) in stages {
        if alive_after(t.n, dropouts, point).len() < usize::from(min_nodes) {
            return Err(reason);
        }
    }
    Ok(alive_after(t.n, dropouts, Kind::MaskedDone))
}

/// Runs a round in which each node in `dropouts` stops before sending the given message, and checks the outcome. If
/// `silently` is set, the aggregator notices the dropouts only at the phase's deadline.
fn check_round(
    cluster: &mut Cluster,
    round: u32,
    length: usize,
    dropouts: BTreeMap<NodeIndex, Kind>,
    silently: bool,
) {
    let thresholds = cluster.roster.thresholds;
    let vectors = cluster.vectors(length);
    let view = cluster.view(round, 0, length as u32);
    let script = Script { dies_before: dropouts.clone(), silently, ..Script::default() };
    let outcome = run(cluster, &view, &vectors, script);
    assert!(outcome.faults.is_empty() && outcome.evicted.is_empty(), "{dropouts:?}: {outcome:?}");
    match expected_survivors(thresholds, &dropouts) {
        Ok(survivors) => check_sum(&outcome, &vectors, &survivors, &dropouts),
        Err(reason) => {
            let abort = outcome.aborted.as_ref().unwrap_or_else(|| panic!("{dropouts:?}"));
            assert_eq!(abort.reason, reason, "{dropouts:?}");
            assert!(abort.have < abort.need);
            assert!(outcome.certified.is_none() && outcome.node_certified.is_empty());
            if reason != AbortReason::TooFewAttestations {
                assert!(outcome.unmasked.is_none());
            }
        }
    }
}

fn check_sum(
    outcome: &Outcome,
    vectors: &[Vec<u32>],
    survivors: &NodeSet,
    dropouts: &BTreeMap<NodeIndex, Kind>,
) {
    let (sum, found) =
        outcome.unmasked.as_ref().unwrap_or_else(|| panic!("{dropouts:?}: {outcome:?}"));
    assert_eq!(found, survivors);
    assert_eq!(*sum, plain_sum(vectors, survivors));
    for received in outcome.sums.values() {
        assert_eq!(received, sum);
    }
    let certified = outcome.certified.as_ref().unwrap();
    assert_eq!(certified.survivors, *survivors);
    let alive: Vec<NodeIndex> =
        survivors.iter().filter(|node| !dropouts.contains_key(node)).collect();
    let mut nodes = outcome.node_certified.clone();
    nodes.sort();
    assert_eq!(nodes, alive);
}

#[test]
fn sum_is_exact_with_up_to_two_dropouts_at_any_step() {
    // With 6 nodes of which 1 may be corrupt, the quorum, `shamir_t` and `u_min` are all 4, so two nodes may drop out.
    let mut cluster = Cluster::new(6, 0.1, 0.34, 4);
    assert_eq!(cluster.roster.thresholds.u_min, 4);
    let mut round = 0;
    let mut check_next = |dropouts, silently| {
        check_round(&mut cluster, round, 5, dropouts, silently);
        round += 1;
    };
    check_next(BTreeMap::new(), false);
    for one in DROPOUT_POINTS {
        for silently in [false, true] {
            check_next(BTreeMap::from([(NodeIndex(0), one)]), silently);
            check_next(BTreeMap::from([(NodeIndex(5), one)]), silently);
        }
        for other in DROPOUT_POINTS {
            // This arbitrary condition selects the cases in which the aggregator notices the dropouts only at the
            // deadline.
            let silently = one > other;
            check_next(BTreeMap::from([(NodeIndex(1), one), (NodeIndex(4), other)]), silently);
        }
    }
}

#[test]
fn one_dropout_above_the_limit_aborts_cleanly() {
    let mut cluster = Cluster::new(6, 0.1, 0.34, 4);
    for (round, point) in (0u32..).zip(DROPOUT_POINTS) {
        let dropouts: BTreeMap<_, _> = (0..3).map(|node| (NodeIndex(node * 2), point)).collect();
        assert!(expected_survivors(cluster.roster.thresholds, &dropouts).is_err());
        check_round(&mut cluster, round, 3, dropouts, round % 2 == 0);
    }
}

#[test]
fn vectors_of_several_chunks_add_up() {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let lengths = [1, CHUNK_LANES - 1, CHUNK_LANES, CHUNK_LANES + 1, 2 * CHUNK_LANES + 3];
    for (round, length) in (0u32..).zip(lengths) {
        let dropouts = BTreeMap::from([(NodeIndex(2), Kind::MaskedDone)]);
        check_round(&mut cluster, round, length, dropouts, false);
    }
}

#[test]
fn sum_is_exact_for_64_nodes_with_dropouts() {
    let mut cluster = Cluster::new(64, 0.1, 0.2, 5);
    let dropouts = [3, 17, 18, 40, 63].into_iter().zip(DROPOUT_POINTS.into_iter().cycle().skip(1));
    let dropouts = dropouts.map(|(node, point)| (NodeIndex(node), point)).collect();
    check_round(&mut cluster, 0, 33, dropouts, true);
}

#[test]
fn lanes_of_every_width_add_up() {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let dropouts = BTreeMap::from([(NodeIndex(1), Kind::MaskedDone)]);
    for (round, bits) in (0u32..).zip([1, 7, 8, 12, 15, 16, 17, 20, 25, 31, 32]) {
        let bits = LaneBits::new(bits).unwrap();
        let vectors = cluster.vectors(CHUNK_LANES + 5);
        let view = RoundView { lane_bits: bits, ..cluster.view(round, 0, CHUNK_LANES as u32 + 5) };
        let script = Script { dies_before: dropouts.clone(), ..Script::default() };
        let outcome = run(&mut cluster, &view, &vectors, script);
        let (sum, survivors) = outcome.unmasked.unwrap();
        let mask = u32::MAX >> (32 - bits.bits());
        let expected: Vec<u32> =
            plain_sum(&vectors, &survivors).into_iter().map(|lane| lane & mask).collect();
        assert_eq!(sum, expected, "{bits:?}");
        assert_eq!(outcome.node_certified.len(), 3);
    }
}

#[test]
fn sparse_graph_tolerates_dropouts_at_every_step() {
    // The graph has 140 nodes with a few dozen peers each, and is generated from a fixed seed.
    let thresholds = Thresholds::solve(140, 0.05, 0.1, 5).unwrap();
    assert!(!thresholds.is_complete());
    let mut cluster = Cluster::from_thresholds(thresholds);
    assert!(!cluster.epochs[0].graph().is_complete());
    let dropouts: BTreeMap<_, _> =
        [3, 17, 40, 66, 90, 111, 139].into_iter().map(NodeIndex).zip(DROPOUT_POINTS).collect();
    check_round(&mut cluster, 0, 33, BTreeMap::new(), false);
    check_round(&mut cluster, 1, 33, dropouts, true);
}

#[test]
fn sum_is_exact_for_a_cohort_smaller_than_the_roster() {
    let mut cluster = Cluster::new(8, 0.0, 0.3, 5);
    let cohort = NodeSet::from_nodes(8, [0, 2, 3, 5, 6, 7].map(NodeIndex));
    let vectors = cluster.vectors(9);
    let view = cluster.view(0, 0, 9);
    let outcome = run_cohort(&mut cluster, &view, cohort.clone(), &vectors, Script::default());
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &cohort), cohort));
}

#[test]
fn sums_stay_exact_when_rounds_and_attempts_are_skipped() {
    let mut cluster = Cluster::new(4, 0.0, 0.25, 3);
    let full = NodeSet::full(4);
    // Node 3 misses round 1, and advances its key ratchet to catch up in round 2.
    for (round, attempt, cohort) in [
        (0, 0, full.clone()),
        (0, 2, full.clone()),
        (1, 0, NodeSet::from_nodes(4, [0, 1, 2].map(NodeIndex))),
        (2, 3, full.clone()),
        (9, 0, full),
    ] {
        let vectors = cluster.vectors(4);
        let view = cluster.view(round, attempt, 4);
        let outcome = run_cohort(&mut cluster, &view, cohort.clone(), &vectors, Script::default());
        assert_eq!(outcome.unmasked.unwrap().0, plain_sum(&vectors, &cohort));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 20, ..ProptestConfig::default() })]

    #[test]
    fn any_dropouts_give_the_exact_sum_or_a_reason(
        n in 3u16..=12,
        corrupt_fraction in 0.0f64..0.25,
        dropout_fraction in 0.0f64..0.5,
        length in 1usize..40,
        deaths in proptest::collection::vec((0u16..12, 0usize..DROPOUT_POINTS.len()), 0..4),
        silently: bool,
    ) {
        if let Ok(thresholds) = Thresholds::complete_graph(n, corrupt_fraction, dropout_fraction, 2) {
            let mut cluster = Cluster::from_thresholds(thresholds);
            let dies = deaths
                .into_iter()
                .filter(|(node, _)| *node < n)
                .map(|(node, point)| (NodeIndex(node), DROPOUT_POINTS[point]))
                .collect();
            check_round(&mut cluster, 0, length, dies, silently);
        }
    }
}
