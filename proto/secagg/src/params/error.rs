//! Errors for invalid thresholds. Each message tells the job's author which value is wrong and what to change.

/// Parameters that contradict each other or do not protect the nodes.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ParameterError {
    /// A fraction outside `[0, 1)`.
    #[error("the {name} is {value}; it must be at least 0 and below 1")]
    Fraction {
        /// Name of the fraction.
        name: &'static str,
        /// The refused value.
        value: f64,
    },
    /// The roster size is outside the range that the graph supports.
    #[error("the roster has {n} nodes, but the {graph} graph supports {min} to {max}")]
    RosterSize {
        /// The refused size.
        n: u16,
        /// Name of the graph type.
        graph: &'static str,
        /// Minimum roster size for that graph.
        min: u16,
        /// Maximum roster size for that graph.
        max: u16,
    },
    /// The minimum number of survivors (the survivor floor) exceeds the roster size. `u_min` is at least the quorum
    /// size, which grows with the corrupt fraction. The message's wording is fixed by a snapshot test.
    #[error(
        "u_min is {u_min} but the roster has only {n} nodes, so no round could end: enrol more \
         nodes, or lower the survivor floor (or the corrupt fraction, if the quorum is what asks \
         for this many)"
    )]
    Unreachable {
        /// The required minimum number of survivors.
        u_min: u16,
        /// Nodes on the roster.
        n: u16,
    },
    /// A threshold is below the minimum that follows from the roster size, the tolerated number of corrupt nodes or the
    /// graph.
    #[error("{name} is {value}, it must be at least {min}: {why}")]
    TooLow {
        /// Name of the threshold.
        name: &'static str,
        /// The refused value.
        value: u16,
        /// The smallest value that is safe.
        min: u16,
        /// The reason for the minimum.
        why: &'static str,
    },
    /// The sparse graph's degree (the number of neighbours per node) is odd or out of range.
    #[error(
        "degree is {degree}; in the sparse graph of {n} nodes it must be even and 2 to {max}, as \
         a node has equally many neighbours on both sides of it in the ring, and a share's index must fit in one byte"
    )]
    Degree {
        /// The refused number.
        degree: u16,
        /// Nodes on the roster.
        n: u16,
        /// Largest number allowed.
        max: u16,
    },
    /// The Shamir threshold exceeds the number of shares dealt.
    #[error(
        "shamir_t is {shamir_t} but only {degree} neighbours hold shares, so no round could complete: raise degree"
    )]
    TooFewHolders {
        /// Number of shares needed to reconstruct a secret.
        shamir_t: u16,
        /// Number of holders of a secret's shares.
        degree: u16,
    },
    /// No sparse graph is secure against the corrupt nodes while also tolerating the required number of dropouts.
    #[error(
        "no graph with at most {max} neighbours per node protects {n} nodes against {corrupt} corrupt ones while \
         {missing} may be missing: lower the dropout fraction (or raise the survivor floor) or lower the corrupt \
         fraction. These pairs of (dropout fraction, corrupt fraction) work for every roster: (0.1, 0.2), \
         (0.15, 0.1) and (0.05, 0.33)"
    )]
    NoGraph {
        /// Nodes on the roster.
        n: u16,
        /// Corrupt nodes to be tolerated.
        corrupt: u16,
        /// Missing nodes to be tolerated.
        missing: u16,
        /// Maximum degree of a node.
        max: u16,
    },
    /// The member list and the thresholds disagree about the roster size.
    #[error("the thresholds are for {expected} nodes, the roster lists {found}")]
    MemberCount {
        /// `Thresholds::n`.
        expected: u16,
        /// Number of members that the roster lists.
        found: usize,
    },
    /// One key is listed twice (or is also the aggregator's).
    #[error("the key {key} appears on the roster more than once; every party needs its own")]
    DuplicateKey {
        /// Fingerprint of the key.
        key: String,
    },
}
