//! Errors of the protocol state machines, with the party that is to blame.

use crate::identity::IdentityError;
use crate::ids::{NodeIndex, Party};

/// A protocol error, with the party that is to blame. Error messages contain only node indices and public numbers,
/// never anything derived from a vector or a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A party broke the protocol.
    #[error("{who} broke the protocol: {what}")]
    PeerMisbehaved {
        /// The party that is blamed.
        who: Party,
        /// Description of the violation.
        what: String,
    },
    /// A relayed message is invalid, and the recipient cannot determine whether its sender or the aggregator is at
    /// fault. The signed messages of the sender and the aggregator can settle this (see [`crate::Evidence`]).
    #[error("node {node} or the aggregator broke the protocol: {what}")]
    Disputed {
        /// The node that sent the relayed message.
        node: NodeIndex,
        /// Description of the defect.
        what: String,
    },
    /// Another party uses a different model, different protocol parameters or a different version.
    #[error("{who} disagrees with this party: {what}")]
    Incompatible {
        /// The party that disagrees.
        who: Party,
        /// Description of the mismatch.
        what: String,
    },
    /// A message belongs to another attempt or key epoch, or comes from a party that no longer participates.
    #[error("{who} sent a stale message: {what}")]
    Stale {
        /// The sender.
        who: Party,
        /// Description of the message.
        what: String,
    },
    /// The caller violated the state machine's contract.
    #[error("the calling program misused the protocol: {what}")]
    Misuse {
        /// Description of the misuse.
        what: String,
    },
    /// The cryptographic library failed unexpectedly.
    #[error("the cryptographic library failed: {what}")]
    Crypto {
        /// The operation that failed.
        what: &'static str,
    },
}

impl Fault {
    /// Returns the party at fault, if exactly one can be identified.
    #[must_use]
    pub fn blamed(&self) -> Option<Party> {
        match self {
            Self::PeerMisbehaved { who, .. } | Self::Incompatible { who, .. } => Some(*who),
            Self::Disputed { .. }
            | Self::Stale { .. }
            | Self::Misuse { .. }
            | Self::Crypto { .. } => None,
        }
    }

    /// Returns all parties that may be at fault.
    #[must_use]
    pub fn suspects(&self) -> Vec<Party> {
        match self {
            Self::Disputed { node, .. } => vec![Party::Node(*node), Party::Aggregator],
            other => other.blamed().into_iter().collect(),
        }
    }

    /// Reports an invalid message relayed from `node`. If `node` is `None`, the aggregator alone is blamed.
    pub(crate) fn disputed(node: Option<NodeIndex>, what: String) -> Self {
        match node {
            Some(node) => Self::Disputed { node, what },
            None => Self::aggregator(what),
        }
    }

    pub(crate) fn aggregator(what: impl Into<String>) -> Self {
        Self::PeerMisbehaved { who: Party::Aggregator, what: what.into() }
    }

    pub(crate) fn node(node: NodeIndex, what: impl Into<String>) -> Self {
        Self::PeerMisbehaved { who: Party::Node(node), what: what.into() }
    }

    pub(crate) fn incompatible(what: impl Into<String>) -> Self {
        Self::Incompatible { who: Party::Aggregator, what: what.into() }
    }

    pub(crate) fn misuse(what: impl Into<String>) -> Self {
        Self::Misuse { what: what.into() }
    }
}

impl From<IdentityError> for Fault {
    fn from(_: IdentityError) -> Self {
        Self::Crypto { what: "identity key" }
    }
}
