//! Dispute resolution: selects the nodes to exclude when two nodes contradict each other and no third party can
//! determine which one is lying.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{NodeIndex, NodeSet};

/// Returns the nodes to remove from `present` so that no disputing pair remains, each with a comma-separated list of
/// its opponents.
///
/// An honest node contradicts only corrupt nodes, and therefore at most C nodes, where C (the argument `corrupt`) is
/// the tolerated number of corrupt nodes. A node that contradicts more than C nodes is corrupt, and is removed first;
/// its opponents are not removed for that dispute. Then both nodes of each remaining pair are removed, one pair at a
/// time. Each pair contains a corrupt node, so the number of honest nodes removed is at most the number of corrupt
/// nodes removed.
pub(super) fn resolve_disputes(
    pairs: Vec<(NodeIndex, NodeIndex)>,
    present: &NodeSet,
    corrupt: u16,
) -> Vec<(NodeIndex, String)> {
    let mut opponents: BTreeMap<NodeIndex, BTreeSet<NodeIndex>> = BTreeMap::new();
    for (one, other) in pairs.into_iter().filter(|(one, other)| one != other) {
        opponents.entry(one).or_default().insert(other);
        opponents.entry(other).or_default().insert(one);
    }
    // Even with C = 0, a dispute implies one corrupt node.
    let corrupt = corrupt.max(1);
    let mut excluded: BTreeSet<NodeIndex> = BTreeSet::new();
    for (node, others) in &opponents {
        if others.len() > usize::from(corrupt) {
            excluded.insert(*node);
        }
    }
    for (node, others) in &opponents {
        if excluded.contains(node) || !present.contains(*node) {
            continue;
        }
        let is_remaining =
            |other: &&NodeIndex| present.contains(**other) && !excluded.contains(other);
        if let Some(other) = others.iter().find(is_remaining).copied() {
            excluded.extend([*node, other]);
        }
    }
    excluded
        .iter()
        .filter(|node| present.contains(**node))
        .map(|node| {
            let others = opponents.get(node).into_iter().flatten();
            let names: Vec<String> = others.map(ToString::to_string).collect();
            (*node, names.join(", "))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excluded_nodes(pairs: &[(u16, u16)], corrupt: u16) -> Vec<u16> {
        let pairs = pairs.iter().map(|(one, other)| (NodeIndex(*one), NodeIndex(*other)));
        let found = resolve_disputes(pairs.collect(), &NodeSet::full(10), corrupt);
        found.into_iter().map(|(node, _)| node.0).collect()
    }

    #[test]
    fn node_with_more_than_c_disputes_is_excluded_alone() {
        assert_eq!(excluded_nodes(&[(1, 4), (2, 4), (4, 3)], 2), [4]);
        assert_eq!(excluded_nodes(&[(1, 4), (2, 4), (4, 3)], 3), [1, 4]);
    }

    #[test]
    fn both_nodes_of_a_single_dispute_are_excluded() {
        let pairs = vec![(NodeIndex(2), NodeIndex(5)), (NodeIndex(5), NodeIndex(2))];
        let found = resolve_disputes(pairs, &NodeSet::full(10), 2);
        assert_eq!(found, [(NodeIndex(2), "5".to_owned()), (NodeIndex(5), "2".to_owned())]);
        assert!(excluded_nodes(&[], 2).is_empty() && excluded_nodes(&[(3, 3)], 2).is_empty());
    }

    #[test]
    fn no_more_honest_than_corrupt_nodes_are_excluded() {
        // Nodes 0 and 1 both accuse node 5 falsely, and node 0 is excluded together with node 5. Node 1 stays, because
        // its only opponent is gone.
        assert_eq!(excluded_nodes(&[(0, 5), (1, 5)], 2), [0, 5]);
        // Nodes 0, 1 and 2 falsely accuse nodes 5, 6 and 7. Three liars can get at most three honest nodes excluded.
        let all: Vec<_> = (0..3).flat_map(|liar| (5..8).map(move |node| (liar, node))).collect();
        assert_eq!(excluded_nodes(&all, 3), [0, 1, 2, 5, 6, 7]);
    }

    #[test]
    fn absent_nodes_count_as_opponents_but_are_not_excluded() {
        let present = NodeSet::from_nodes(10, [3, 4, 5].map(NodeIndex));
        let pairs = [(0, 4), (1, 4), (2, 4)].map(|(a, b)| (NodeIndex(a), NodeIndex(b)));
        assert_eq!(resolve_disputes(pairs.to_vec(), &present, 2).len(), 1);
        assert!(resolve_disputes(pairs[..2].to_vec(), &present, 2).is_empty());
    }
}
