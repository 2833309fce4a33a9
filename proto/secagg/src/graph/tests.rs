//! Tests of the communication graph. The ring order, which is seeded by the *coin* (a random value that the nodes
//! generate jointly), must be uniform and match an independent implementation. An exhaustive search checks that no
//! disconnected component of honest nodes can be unmasked.

use proptest::prelude::*;

use super::*;

/// Builds a sparse graph of any size, with insecure thresholds.
fn sparse(n: u16, degree: u16, coin: Digest) -> Graph {
    let thresholds = Thresholds { n, corrupt: 0, quorum: n, shamir_t: 1, u_min: n, degree };
    Graph::new(&thresholds, &coin)
}

fn coin(number: u32) -> Digest {
    hash("c", &[&number.to_le_bytes()])
}

fn ring(graph: &Graph) -> Vec<u16> {
    match &graph.shape {
        Topology::Complete => Vec::new(),
        Topology::Ring { ring, .. } => ring.iter().map(|node| node.0).collect(),
    }
}

#[test]
fn ring_order_matches_an_independent_implementation() {
    // The expected values come from a Python implementation of the algorithm in the `graph` module's documentation.
    let small = ring(&sparse(130, 40, Digest::ZERO));
    assert_eq!(small[..10], [64, 67, 122, 5, 58, 85, 12, 15, 113, 8]);
    assert_eq!(small[127..], [120, 2, 24]);
    // With this coin, rejection sampling discards one word.
    let large = ring(&sparse(2000, 40, coin(4147)));
    assert_eq!(large[..5], [1917, 1188, 904, 759, 1970]);
    assert_eq!(large[1995..], [1827, 1867, 1418, 449, 958]);
}

/// A slot numbers a holder among the holders of a dealer's shares. With degree 4, the two nodes before the dealer on
/// the ring have slots 1 and 2, and the two nodes after the dealer have slots 3 and 4.
#[test]
fn share_holders_are_numbered_in_ring_order() {
    let graph = sparse(130, 4, Digest::ZERO);
    let order: Vec<NodeIndex> = ring(&graph).into_iter().map(NodeIndex).collect();
    let dealer = order[0];
    let slots: Vec<_> =
        [128, 129, 0, 1, 2, 3, 127].map(|place: usize| graph.slot(dealer, order[place])).to_vec();
    assert_eq!(slots, [Some(1), Some(2), None, Some(3), Some(4), None, None]);
}

#[test]
fn the_complete_graph_ignores_the_coin() {
    let thresholds = Thresholds::solve(10, 0.2, 0.3, 5).unwrap();
    let graph = Graph::new(&thresholds, &coin(1));
    assert_eq!(graph, Graph::new(&thresholds, &coin(2)));
    assert!(graph.is_complete());
    for a in (0..10).map(NodeIndex) {
        assert_eq!(graph.peers(a).len(), 9);
        assert!(!graph.peers(a).contains(a));
        assert_eq!(graph.holders(a), NodeSet::full(10), "the dealer keeps one of its shares");
        assert_eq!(graph.slot(NodeIndex(3), a), u8::try_from(a.0 + 1).ok());
        assert_eq!(graph.are_peers(NodeIndex(3), a), a.0 != 3);
    }
}

#[test]
fn indices_outside_the_roster_have_no_neighbours() {
    let thresholds = Thresholds::solve(10, 0.2, 0.3, 5).unwrap();
    for graph in [Graph::new(&thresholds, &Digest::ZERO), sparse(10, 4, Digest::ZERO)] {
        for out_of_range in [NodeIndex(10), NodeIndex(u16::MAX)] {
            assert!(graph.peers(out_of_range).is_empty());
            assert!(graph.holders(out_of_range).is_empty());
            assert!(!graph.are_peers(out_of_range, NodeIndex(0)));
            assert!(!graph.are_peers(NodeIndex(0), out_of_range));
            assert_eq!(graph.slot(out_of_range, NodeIndex(0)), None);
            assert_eq!(graph.slot(NodeIndex(0), out_of_range), None);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn the_graph_is_k_regular_and_symmetric(n in 4u16..300, half in 1u16..127, number: u32) {
        prop_assume!(2 * half < n - 1);
        let graph = sparse(n, 2 * half, coin(number));
        prop_assert_eq!(&graph, &sparse(n, 2 * half, coin(number)));
        prop_assert!(n < 20 || ring(&graph) != ring(&sparse(n, 2 * half, coin(!number))));
        prop_assert!(!graph.is_complete());
        for a in (0..n).map(NodeIndex) {
            let peers = graph.peers(a);
            prop_assert_eq!(peers.len(), usize::from(2 * half));
            prop_assert_eq!(&peers, &graph.holders(a));
            let mut slots = Vec::new();
            for b in (0..n).map(NodeIndex) {
                prop_assert_eq!(graph.are_peers(a, b), peers.contains(b));
                prop_assert_eq!(graph.are_peers(b, a), peers.contains(b));
                slots.extend(graph.slot(a, b));
                // Swapping dealer and holder negates the ring offset, which mirrors the share's slot.
                let mirrored = graph.slot(b, a).map(|slot| 2 * half + 1 - u16::from(slot));
                prop_assert_eq!(graph.slot(a, b).map(u16::from), mirrored);
            }
            slots.sort_unstable();
            prop_assert!(slots.into_iter().map(u16::from).eq(1..=2 * half));
        }
    }
}

#[test]
fn every_order_of_the_ring_is_equally_likely() {
    const DRAWS: u32 = 4800;
    let mut counts = std::collections::BTreeMap::new();
    for number in 0..DRAWS {
        *counts.entry(ring(&sparse(4, 2, coin(number)))).or_insert(0u32) += 1;
    }
    assert_eq!(counts.len(), 24);
    let expected = f64::from(DRAWS) / 24.0;
    let chi_square: f64 =
        counts.values().map(|count| (f64::from(*count) - expected).powi(2) / expected).sum();
    assert!(chi_square < 49.7, "23 degrees of freedom, significance level 0.001: {chi_square}");
}

/// Enumerates all sets of at most two corrupt nodes and all sets of live honest nodes, as bit masks. The Shamir
/// threshold is k/2 + (the maximum number of corrupt nodes among k/2 consecutive ones) + `extra`, where k = 2 * `half`
/// is the graph's degree.
///
/// Over the cases in which the subgraph of live honest nodes is disconnected, returns the total number of components,
/// and the number of components in which every node's self mask can be reconstructed.
fn count_unmaskable_components(graph: &Graph, half: usize, extra: u32) -> (u32, u32) {
    let order = ring(graph);
    let n = order.len();
    let peers: Vec<u32> = (0..n as u16)
        .map(|node| graph.peers(NodeIndex(node)).iter().fold(0, |set, peer| set | 1 << peer.0))
        .collect();
    let (mut components, mut unmaskable) = (0, 0);
    for corrupt in (0u32..1 << n).filter(|set| set.count_ones() <= 2) {
        let corrupt_in_window = |from: usize| {
            (0..half).filter(|step| corrupt >> order[(from + step) % n] & 1 == 1).count() as u32
        };
        let t = half as u32 + (0..n).map(corrupt_in_window).max().unwrap() + extra;
        for live in (0u32..1 << n).filter(|live| live & corrupt == 0) {
            let mut rest = live;
            while rest != 0 {
                let (mut component, mut frontier) = (0, rest & rest.wrapping_neg());
                while frontier != 0 {
                    component |= frontier;
                    let next = (0..n).filter(|node| frontier >> node & 1 == 1);
                    frontier = next.fold(0, |set, node| set | peers[node]) & live & !component;
                }
                rest &= !component;
                if component == live {
                    break;
                }
                components += 1;
                let holders = |node: usize| (peers[node] & (live | corrupt)).count_ones();
                unmaskable +=
                    u32::from((0..n).all(|node| component >> node & 1 == 0 || holders(node) >= t));
            }
        }
    }
    (components, unmaskable)
}

#[test]
fn no_disconnected_component_can_be_unmasked() {
    for (n, half) in [(9, 2), (11, 2), (11, 3), (12, 4)] {
        let graph = sparse(n, 2 * half, coin(u32::from(n)));
        let half = usize::from(half);
        let (components, unmaskable) = count_unmaskable_components(&graph, half, 1);
        assert!(components > 100, "{components} components");
        assert_eq!(unmaskable, 0, "n={n}, k={}, of {components} components", 2 * half);
        // Negative control, checked only for 11 nodes and degree 4: the property fails if the threshold is lowered by
        // one.
        assert!(n < 11 || half > 2 || count_unmaskable_components(&graph, half, 0).1 > 0, "n={n}");
    }
}
