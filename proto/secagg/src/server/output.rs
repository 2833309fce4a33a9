//! The outputs and phases of the aggregator's state machine.

use std::fmt;

use crate::digest::Digest;
use crate::evidence::Evidence;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{Abort, ResultQc, ServerMessage};
#[cfg(doc)]
use crate::server::ServerRound;
use crate::sum::PackedSum;

/// An action that the state machine requests from its caller, or an event that it reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerOutput {
    /// A message to persist and then send to the node.
    Send(NodeIndex, ServerMessage),
    /// Like `Send`, to several nodes. The message needs to be encoded only once ([`ServerMessage::frame`]).
    SendAll(NodeSet, ServerMessage),
    /// The sum over the survivors. Compute the new model state from it and call [`ServerRound::provide_state`].
    Opened {
        /// Sum of the survivors' vectors modulo `2^b`, where `b` is the bit width of an element.
        sum: PackedSum,
        /// The nodes whose vectors are in the sum (the set `U` in the protocol).
        survivors: NodeSet,
        /// Root hash of the sum's chunks.
        sum_root: Digest,
    },
    /// A quorum signed the same model state as the aggregator computed. The round is over.
    Certified(ResultQc),
    /// The attempt ended without a result.
    Aborted(Abort),
    /// A node violated the protocol and is evicted from this attempt. The next attempt should exclude it.
    Evicted {
        /// The node.
        node: NodeIndex,
        /// Description of the violation.
        why: String,
        /// Proof for third parties, if the violation is provable.
        evidence: Option<Evidence>,
    },
}

/// The phase of an attempt at the aggregator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ServerPhase {
    /// Waiting for the nodes' commitments to their mask seeds.
    Committing,
    /// Waiting for the nodes' vectors to be ready.
    Training,
    /// Receiving masked vectors.
    Uploading,
    /// Waiting for signatures on the survivor manifest.
    Acknowledging,
    /// Waiting for the secret shares that unmask the sum.
    Unmasking,
    /// The sum has been sent; waiting for the nodes' signatures on the hash of the resulting model state.
    Certifying,
    /// The result is certified.
    Certified,
    /// The attempt ended without a result.
    Aborted,
}

impl fmt::Display for ServerPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Committing => "waiting for commitments",
            Self::Training => "waiting for vectors to be ready",
            Self::Uploading => "receiving masked vectors",
            Self::Acknowledging => "waiting for signatures on the survivors",
            Self::Unmasking => "waiting for shares",
            Self::Certifying => "waiting for a quorum on the new state",
            Self::Certified => "certified",
            Self::Aborted => "aborted",
        })
    }
}
