//! The solver for the sparse graph's degree k and Shamir threshold. The graph, which joins each node to its k nearest
//! nodes on a ring, is built in [`crate::graph`].
//!
//! Source: Bell, Bonawitz, Gascon, Lepoint, Raykova, *Secure Single-Server Aggregation with (Poly)Logarithmic
//! Overhead*, CCS 2020, for a Harary graph on a randomly ordered ring, with corrupt nodes that are fixed before the
//! order is drawn. Let q_m be a high-probability upper bound on the number of corrupt nodes among m ring positions.
//! `shamir_t` is 2 plus the largest of three terms.
//!
//! The term `q_k` ensures that a node's corrupt neighbours cannot reconstruct its seeds by themselves.
//!
//! The term `k/2 + q_(k/2)` covers the case in which the remaining honest nodes are disconnected. Each component is
//! then an arc of the ring, whose last node has no honest neighbour on one side. Shares can come from at most `q_(k/2)`
//! corrupt neighbours on that side and k/2 neighbours on the opposite side. These are too few to reconstruct the last
//! node's self mask, so the component's sum stays hidden.
//!
//! The term `ceil((q_k + k - 1.25) / 2)` ensures that a node's self seed and escrow seed are never both reconstructed.
//! Each honest neighbour reveals its share of one seed, and each corrupt neighbour reveals its shares of both. That is
//! `k + q_k` shares in all, fewer than twice `shamir_t`.
//!
//! **Why q_m is computed over all N nodes.** Any m ring positions hold a uniform m-subset of the N nodes, and there are
//! N windows of k/2 positions and N windows of k positions around a node. The union bound over all windows is N times
//! the tail probability among N nodes. Counting only windows beside an honest node gives `N - C` times the tail among
//! the other N - 1 nodes. This second bound omits the windows beside corrupt nodes, so it never exceeds the first,
//! which the solver uses. Each of the two window sizes gets half of the failure probability.
//!
//! **Why dropouts are drawn without replacement.** More than `N - u_min` dropouts abort the attempt anyway, so the
//! graph must tolerate exactly `N - u_min` dropouts. The same union bound over N windows of k positions applies.

use super::hypergeometric::Urn;

/// Maximum degree. A share's x-coordinate is one non-zero byte, and the degree must be even.
pub(super) const MAX_DEGREE: u16 = 254;

/// Correctness parameter: with the tolerated number of dropouts, a round fails with probability at most `2^-20`, by a
/// union bound over all nodes.
const CORRECTNESS_BITS: u32 = 20;

/// The solver's security level and the number of shares that a dealer keeps for itself.
#[derive(Debug, Clone, Copy)]
pub(super) struct SolverSettings {
    /// The probability that the graph leaves at least one node unprotected is at most `2^-security_bits`.
    pub security_bits: u32,
    /// Shares of its own seeds that a dealer keeps.
    pub own_shares: u16,
}

/// The production setting: 41 security bits, plus 6 because the graph can be redrawn. With up to 3 restarts of the key
/// agreement in each of 16 key epochs, an adversary can choose among at most 64 graphs. A node keeps no share of its
/// own seeds, because that share would be unavailable if the node dropped out.
pub(super) const PRODUCTION: SolverSettings =
    SolverSettings { security_bits: 41 + 6, own_shares: 0 };

/// Returns whether `degree` is valid for a sparse graph of `n` nodes.
pub(super) fn is_valid_degree(degree: u16, n: u16) -> bool {
    (2..=MAX_DEGREE).contains(&degree) && degree.is_multiple_of(2) && degree.saturating_add(1) < n
}

/// Returns the smallest secure `shamir_t` for a graph of this degree with `n` nodes, of which `corrupt` are corrupt.
pub(super) fn min_shamir_t(n: u16, corrupt: u16, degree: u16, settings: SolverSettings) -> u16 {
    let bound = per_node_bound(n, settings.security_bits + 1);
    let max_corrupt_among =
        |draws| Urn { population: n, marked: corrupt, draws }.upper_quantile(bound);
    let half = degree / 2;
    let (q_k, q_half) = (max_corrupt_among(degree), max_corrupt_among(half));
    // ceil((q_k + k - 1.25) / 2) in whole numbers.
    let two_seed_bound = (q_k + degree) / 2;
    q_k.max(half + q_half).max(two_seed_bound) + 2
}

/// Returns the smallest degree, with its minimum `shamir_t`, at which a round can complete despite `missing` dropouts,
/// or `None` if there is none.
pub(super) fn solve_min_degree(
    n: u16,
    corrupt: u16,
    missing: u16,
    settings: SolverSettings,
) -> Option<(u16, u16)> {
    let bound = per_node_bound(n, CORRECTNESS_BITS);
    (2..=MAX_DEGREE).step_by(2).take_while(|degree| is_valid_degree(*degree, n)).find_map(
        |degree| {
            let shamir_t = min_shamir_t(n, corrupt, degree, settings);
            let max_missing_holders =
                Urn { population: n, marked: missing, draws: degree }.upper_quantile(bound);
            (shamir_t + max_missing_holders <= degree + settings.own_shares)
                .then_some((degree, shamir_t))
        },
    )
}

/// Returns `2^-bits / n`, each node's part of the failure probability in a union bound. `bits` must be below 64.
fn per_node_bound(n: u16, bits: u32) -> f64 {
    1.0 / (1u64 << bits) as f64 / f64::from(n)
}
