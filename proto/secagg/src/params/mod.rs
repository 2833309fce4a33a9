//! Protocol thresholds: the tolerated corrupt nodes and dropouts, the graph degree, and the minimum number of
//! survivors. This module is pure arithmetic.

mod error;
mod hypergeometric;
mod sparse;
#[cfg(test)]
mod tests;

pub use error::ParameterError;

/// Maximum roster size for the complete graph. [`Thresholds::solve`] uses the sparse graph for larger rosters.
pub const MAX_COMPLETE_GRAPH: u16 = 128;

/// Maximum roster size. The thresholds are sound for any roster size that fits in 16 bits, but messages and memory use
/// are designed and tested for this limit.
pub const MAX_ROSTER: u16 = 2000;

/// The thresholds of a job. They refer to its whole roster, not to the cohort of one round.
///
/// The fields are public so that callers can store and compare them. [`crate::Roster::new`] rejects insecure values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Thresholds {
    /// N, nodes on the roster.
    pub n: u16,
    /// C, corrupt nodes tolerated.
    pub corrupt: u16,
    /// tau, signatures that make a quorum certificate.
    pub quorum: u16,
    /// Number of shares needed to reconstruct a Shamir secret.
    pub shamir_t: u16,
    /// Minimum number of survivors whose sum the nodes unmask.
    pub u_min: u16,
    /// Number of neighbours of a node: `n - 1` in the complete graph, and an even number k below `n - 1` in the sparse
    /// graph.
    pub degree: u16,
}

impl Thresholds {
    /// Computes a job's thresholds, using the complete graph for up to [`MAX_COMPLETE_GRAPH`] nodes and the sparse
    /// graph for larger rosters.
    ///
    /// # Errors
    /// As [`Self::complete_graph`] and [`Self::sparse_graph`].
    pub fn solve(
        n: u16,
        corrupt_fraction: f64,
        dropout_fraction: f64,
        min_survivors: u16,
    ) -> Result<Self, ParameterError> {
        if n <= MAX_COMPLETE_GRAPH {
            Self::complete_graph(n, corrupt_fraction, dropout_fraction, min_survivors)
        } else {
            Self::sparse_graph(n, corrupt_fraction, dropout_fraction, min_survivors)
        }
    }

    /// Thresholds for the complete graph.
    ///
    /// With gamma = `corrupt_fraction` and delta = `dropout_fraction`:
    /// `C = ceil(gamma N)`, `tau = floor((N + C) / 2) + 1` (two quorums then
    /// share an honest node), `shamir_t = tau`,
    /// `u_min = max(tau, min_survivors, ceil((1 - delta) N))`.
    ///
    /// # Errors
    /// [`ParameterError`] if a fraction is not in `[0, 1)`, the roster has fewer
    /// than 2 or more than [`MAX_COMPLETE_GRAPH`] nodes, or the numbers contradict
    /// each other (for example `u_min > N`).
    pub fn complete_graph(
        n: u16,
        corrupt_fraction: f64,
        dropout_fraction: f64,
        min_survivors: u16,
    ) -> Result<Self, ParameterError> {
        let mut thresholds =
            Self::without_graph(n, corrupt_fraction, dropout_fraction, min_survivors)?;
        thresholds.shamir_t = thresholds.quorum;
        thresholds.degree = n.saturating_sub(1);
        thresholds.check()?;
        Ok(thresholds)
    }

    /// Thresholds for the sparse graph, in which a node has k neighbours and
    /// only they hold shares of its seeds.
    ///
    /// `C`, `tau` and `u_min` are as in [`Self::complete_graph`], and
    /// `shamir_t = max(q_k, k/2 + q_(k/2), ceil((q_k + k - 1.25) / 2)) + 2`, where q_m bounds the number of corrupt
    /// nodes among any m consecutive positions of the ring on which the graph places the nodes, except with a
    /// probability of `2^-47` (Bell, Bonawitz, Gascon, Lepoint, Raykova, *Secure Single-Server Aggregation with
    /// (Poly)Logarithmic Overhead*, CCS 2020). `degree` is the smallest even k for which every node still has
    /// `shamir_t` neighbours that hold its shares when `N - u_min` nodes are missing, except with a probability of
    /// `2^-20`. If more nodes are missing, the attempt is aborted whatever the graph.
    ///
    /// # Errors
    /// [`ParameterError`] if a fraction is not in `[0, 1)`, the roster does not have 129 to [`MAX_ROSTER`] nodes, the
    /// numbers contradict each other, or no k up to 254 suffices.
    pub fn sparse_graph(
        n: u16,
        corrupt_fraction: f64,
        dropout_fraction: f64,
        min_survivors: u16,
    ) -> Result<Self, ParameterError> {
        let (min, max) = (MAX_COMPLETE_GRAPH + 1, MAX_ROSTER);
        if !(min..=max).contains(&n) {
            return Err(ParameterError::RosterSize { n, graph: "sparse", min, max });
        }
        let mut thresholds =
            Self::without_graph(n, corrupt_fraction, dropout_fraction, min_survivors)?;
        let (corrupt, missing) = (thresholds.corrupt, n - thresholds.u_min);
        let solved = sparse::solve_min_degree(n, corrupt, missing, sparse::PRODUCTION)
            .ok_or(ParameterError::NoGraph { n, corrupt, missing, max: sparse::MAX_DEGREE })?;
        (thresholds.degree, thresholds.shamir_t) = solved;
        thresholds.check()?;
        Ok(thresholds)
    }

    /// Returns thresholds for a simulation without masking, which may exceed the protocol's roster limit. `C`, `tau`
    /// and `u_min` are as in [`Self::complete_graph`], and there is no graph. [`Self::check`] rejects these thresholds,
    /// so no node can use them.
    ///
    /// # Errors
    /// A fraction that is not in `[0, 1)`, or a `u_min` above `n`.
    pub fn unmasked(
        n: u16,
        corrupt_fraction: f64,
        dropout_fraction: f64,
        min_survivors: u16,
    ) -> Result<Self, ParameterError> {
        let thresholds = Self::without_graph(n, corrupt_fraction, dropout_fraction, min_survivors)?;
        if thresholds.u_min > n {
            Err(ParameterError::Unreachable { u_min: thresholds.u_min, n })
        } else {
            Ok(thresholds)
        }
    }

    /// Validates that the thresholds protect the nodes. A node applies this check to the thresholds of a job's
    /// manifest. For a sparse graph, the check recomputes the smallest secure `shamir_t`, which takes well under a
    /// millisecond and gives the same result on every processor.
    ///
    /// Liveness is not checked: with too many dropouts in a sparse graph, the attempt is aborted and reveals nothing.
    ///
    /// # Errors
    /// [`ParameterError`] naming the first rule that is broken.
    pub fn check(&self) -> Result<(), ParameterError> {
        let (n, complete) = (self.n, self.is_complete());
        let (graph, min, max) =
            if complete { ("complete", 2, MAX_COMPLETE_GRAPH) } else { ("sparse", 4, MAX_ROSTER) };
        if !(min..=max).contains(&n) {
            return Err(ParameterError::RosterSize { n, graph, min, max });
        }
        if !complete && !sparse::is_valid_degree(self.degree, n) {
            let max = sparse::MAX_DEGREE.min(n - 2);
            return Err(ParameterError::Degree { degree: self.degree, n, max });
        }
        if self.u_min > n {
            return Err(ParameterError::Unreachable { u_min: self.u_min, n });
        }
        let quorum = quorum_size(n, self.corrupt);
        require_at_least("quorum", self.quorum, quorum, "two quorums must share an honest node")?;
        require_at_least(
            "u_min",
            self.u_min,
            self.quorum,
            "the survivors must be enough to form a quorum",
        )?;
        require_at_least(
            "u_min",
            self.u_min,
            self.corrupt.saturating_add(2),
            "a sum must hide an honest node among at least one other honest node",
        )?;
        if complete {
            require_at_least(
                "shamir_t",
                self.shamir_t,
                self.quorum,
                "reconstructing a seed must require a quorum that agrees on the survivors",
            )?;
            require_at_least(
                "u_min",
                self.u_min,
                self.shamir_t,
                "the survivors must be able to reconstruct seeds",
            )
        } else {
            require_at_least(
                "shamir_t",
                self.shamir_t,
                sparse::min_shamir_t(n, self.corrupt, self.degree, sparse::PRODUCTION),
                "a lower threshold could let corrupt neighbours unmask a node's vector",
            )?;
            if self.shamir_t > self.degree {
                return Err(ParameterError::TooFewHolders {
                    shamir_t: self.shamir_t,
                    degree: self.degree,
                });
            }
            Ok(())
        }
    }

    /// Returns how many of `cohort` nodes may drop out before the attempt is aborted.
    #[must_use]
    pub fn tolerated_dropouts(&self, cohort: u16) -> u16 {
        cohort.saturating_sub(self.u_min)
    }

    /// Whether every node is a neighbour of every other one.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.degree == self.n.saturating_sub(1)
    }

    pub(crate) fn to_bytes(self) -> [u8; 12] {
        let mut out = [0u8; 12];
        let fields = [self.n, self.corrupt, self.quorum, self.shamir_t, self.u_min, self.degree];
        for (slot, field) in out.as_chunks_mut::<2>().0.iter_mut().zip(fields) {
            *slot = field.to_le_bytes();
        }
        out
    }

    /// Computes the thresholds that are independent of the graph, leaving `degree` and `shamir_t` at 0.
    fn without_graph(
        n: u16,
        corrupt_fraction: f64,
        dropout_fraction: f64,
        min_survivors: u16,
    ) -> Result<Self, ParameterError> {
        for (name, value) in
            [("corrupt fraction", corrupt_fraction), ("dropout fraction", dropout_fraction)]
        {
            if !(0.0..1.0).contains(&value) {
                return Err(ParameterError::Fraction { name, value });
            }
        }
        let corrupt = ceil_of_product(corrupt_fraction, n);
        let quorum = quorum_size(n, corrupt);
        let nodes_after_dropouts = ceil_of_product(1.0 - dropout_fraction, n);
        let u_min = quorum.max(min_survivors).max(nodes_after_dropouts);
        if (2..=MAX_ROSTER).contains(&n) && u_min > n {
            return Err(ParameterError::Unreachable { u_min, n });
        }
        Ok(Self { n, corrupt, quorum, shamir_t: 0, u_min, degree: 0 })
    }
}

fn require_at_least(
    name: &'static str,
    value: u16,
    min: u16,
    why: &'static str,
) -> Result<(), ParameterError> {
    if value < min {
        return Err(ParameterError::TooLow { name, value, min, why });
    }
    Ok(())
}

/// Returns the smallest quorum size at which any two quorums overlap in more than `corrupt` nodes.
fn quorum_size(n: u16, corrupt: u16) -> u16 {
    n.saturating_add(corrupt) / 2 + 1
}

/// Returns `ceil(fraction * n)`. A product that exceeds an integer only by floating-point rounding error counts as that
/// integer.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn ceil_of_product(fraction: f64, n: u16) -> u16 {
    const ROUNDING_TOLERANCE: f64 = 1e-9;
    (fraction * f64::from(n) - ROUNDING_TOLERANCE).ceil().max(0.0) as u16
}
