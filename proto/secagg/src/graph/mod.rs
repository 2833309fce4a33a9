//! The communication graph of a key epoch. Neighbours in it have pairwise keys and masks in common, and hold shares of
//! each other's secrets.
//!
//! Up to 128 nodes the graph is complete. Above that, the nodes are in a ring in random order and each has k
//! neighbours, the k/2 nearest nodes on either side. This is the Harary graph of Bell, Bonawitz, Gascon, Lepoint,
//! Raykova, *Secure Single-Server Aggregation with (Poly)Logarithmic Overhead*, CCS 2020. The graph is built over the
//! full roster, even when a round has a smaller cohort.
//!
//! # The order of the ring
//!
//! The order is derived from the *coin*, a random seed that the nodes generate jointly. Pseudorandom words come from
//! the blocks `hash("graph", [coin, counter])` with `counter` = 0, 1, 2, ... as 8 bytes little-endian ([`crate::hash`]
//! gives the layout of the hash); each block of 32 bytes is eight 32-bit little-endian words, used in order. To draw
//! uniformly from `0..m`, discard words until a word `w` satisfies `w < m * floor(2^32 / m)`, and return `w mod m`.
//!
//! The ring starts as `[0, 1, ..., n - 1]`. For `i = n - 1, n - 2, ..., 1`, draw `j` from `0..i + 1` and swap the
//! entries `i` and `j` (Fisher and Yates). Each entry is the [`NodeIndex`] of the node at that ring position.

use crate::digest::{Digest, hash};
use crate::ids::{NodeIndex, NodeSet};
use crate::params::Thresholds;

/// The communication graph of an epoch, which determines the pairs of nodes that share keys, masks and secret shares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Graph {
    /// The number of nodes in the roster.
    n: u16,
    shape: Topology,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Topology {
    Complete,
    Ring {
        /// Number of neighbours on each side: half the degree k.
        half: u16,
        /// The node at each ring position.
        ring: Vec<NodeIndex>,
        /// The ring position of each node.
        places: Vec<u16>,
        /// Neighbours of each node.
        peers: Vec<NodeSet>,
    },
}

impl Graph {
    /// Builds the graph of an epoch. `coin` is the nodes' jointly generated random seed. It is ignored if
    /// `thresholds.degree` implies a complete graph. The thresholds must come from a [`crate::Roster`], which has
    /// validated them.
    #[must_use]
    pub fn new(thresholds: &Thresholds, coin: &Digest) -> Self {
        let n = thresholds.n;
        if thresholds.is_complete() {
            return Self { n, shape: Topology::Complete };
        }
        let ring = shuffle_ring(n, coin);
        let mut places = vec![0; ring.len()];
        for (place, node) in (0u16..).zip(&ring) {
            if let Some(slot) = places.get_mut(node.position()) {
                *slot = place;
            }
        }
        let half = thresholds.degree / 2;
        let neighbours_at = |place: usize| {
            let size = ring.len();
            let steps = 1..=usize::from(half);
            let places = steps.flat_map(move |step| [place + step, place + size - step]);
            NodeSet::from_nodes(n, places.filter_map(|at| ring.get(at % size).copied()))
        };
        let peers = places.iter().map(|place| neighbours_at(usize::from(*place))).collect();
        Self { n, shape: Topology::Ring { half, ring, places, peers } }
    }

    /// Whether every node is a neighbour of every other one.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.shape == Topology::Complete
    }

    /// Returns the neighbours of a node, excluding itself. The set is empty for an index outside the roster.
    #[must_use]
    pub fn peers(&self, node: NodeIndex) -> NodeSet {
        if node.0 >= self.n {
            return NodeSet::new(self.n);
        }
        match &self.shape {
            Topology::Complete => {
                let mut peers = NodeSet::full(self.n);
                peers.remove(node);
                peers
            }
            Topology::Ring { peers, .. } => {
                peers.get(node.position()).cloned().unwrap_or_else(|| NodeSet::new(self.n))
            }
        }
    }

    /// Whether two different nodes of the roster are neighbours.
    #[must_use]
    pub fn are_peers(&self, a: NodeIndex, b: NodeIndex) -> bool {
        match &self.shape {
            Topology::Complete => a != b && a.0 < self.n && b.0 < self.n,
            Topology::Ring { .. } => self.slot(a, b).is_some(),
        }
    }

    /// Returns the holders of a dealer's shares: all nodes including the dealer in the complete graph, and the dealer's
    /// neighbours in the sparse (ring) graph. The set is empty for an index outside the roster.
    #[must_use]
    pub fn holders(&self, dealer: NodeIndex) -> NodeSet {
        match &self.shape {
            Topology::Complete if dealer.0 < self.n => NodeSet::full(self.n),
            _ => self.peers(dealer),
        }
    }

    /// Returns the largest subset of `set` that contains, for each of its nodes, at least `shamir_t` holders of that
    /// node's shares. Only the sum over such a set can be unmasked.
    #[must_use]
    pub fn openable_subset(&self, set: NodeSet, shamir_t: u16) -> NodeSet {
        let mut set = set;
        loop {
            let holders = |node: NodeIndex| self.holders(node).intersection(&set).len();
            let has_enough_holders = |node: &NodeIndex| holders(*node) >= usize::from(shamir_t);
            let remaining = NodeSet::from_nodes(self.n, set.iter().filter(has_enough_holders));
            if remaining == set {
                return set;
            }
            set = remaining;
        }
    }

    /// Counts, for each node of `set`, the holders of its shares that are also in `set`. Returns the smallest count, or
    /// 0 for an empty set.
    pub(crate) fn min_holders(&self, set: &NodeSet) -> usize {
        set.iter().map(|node| self.holders(node).intersection(set).len()).min().unwrap_or(0)
    }

    /// The slot (Shamir x-coordinate) of a holder in a dealer's sharing, `None` if it holds no
    /// share.
    ///
    /// In the complete graph, the slot is the holder's index plus 1. In the sparse graph, slots follow the ring order:
    /// the k/2 holders before the dealer have slots 1 to k/2, and the k/2 holders after it have slots k/2 + 1 to k.
    #[must_use]
    pub fn slot(&self, dealer: NodeIndex, holder: NodeIndex) -> Option<u8> {
        if dealer.0 >= self.n || holder.0 >= self.n {
            return None;
        }
        let slot = match &self.shape {
            Topology::Complete => holder.0.checked_add(1)?,
            Topology::Ring { half, places, .. } => {
                let place = |node: NodeIndex| places.get(node.position()).copied();
                let (from, to) = (place(dealer)?, place(holder)?);
                let steps_after_dealer = if to >= from { to - from } else { to + (self.n - from) };
                let steps_before_dealer = self.n - steps_after_dealer;
                if (1..=*half).contains(&steps_after_dealer) {
                    half + steps_after_dealer
                } else if (1..=*half).contains(&steps_before_dealer) {
                    half + 1 - steps_before_dealer
                } else {
                    return None;
                }
            }
        };
        u8::try_from(slot).ok()
    }
}

/// Shuffles the nodes into ring order, as specified in the module documentation.
fn shuffle_ring(n: u16, coin: &Digest) -> Vec<NodeIndex> {
    let mut ring: Vec<NodeIndex> = (0..n).map(NodeIndex).collect();
    let mut words = CoinWordStream { coin, counter: 0, block: Vec::new() };
    for i in (1..n).rev() {
        let j = words.uniform_below(u32::from(i) + 1);
        ring.swap(usize::from(i), j);
    }
    ring
}

/// The stream of pseudorandom words derived from a coin.
struct CoinWordStream<'a> {
    coin: &'a Digest,
    counter: u64,
    /// The unused words of the current block, in reverse order.
    block: Vec<u32>,
}

impl CoinWordStream<'_> {
    /// Returns a uniformly distributed number in `0..m`. `m` must not be 0.
    fn uniform_below(&mut self, m: u32) -> usize {
        let acceptance_limit = (1u64 << 32) / u64::from(m) * u64::from(m);
        loop {
            let word = self.next();
            if u64::from(word) < acceptance_limit {
                return (word % m) as usize;
            }
        }
    }

    fn next(&mut self) -> u32 {
        loop {
            if let Some(word) = self.block.pop() {
                return word;
            }
            let block = hash("graph", &[&self.coin.0, &self.counter.to_le_bytes()]);
            self.counter += 1;
            let words = block.0.as_chunks::<4>().0;
            self.block.extend(words.iter().rev().map(|word| u32::from_le_bytes(*word)));
        }
    }
}

#[cfg(test)]
mod tests;
