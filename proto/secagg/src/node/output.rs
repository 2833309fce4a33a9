//! The outputs and phases of a node's state machine.

use std::fmt;

use crate::digest::Digest;
use crate::fault::Fault;
use crate::ids::{NodeIndex, NodeSet};
use crate::lanes::Lanes;
use crate::messages::{Abort, NodeMessage, ResultQc};
#[cfg(doc)]
use crate::node::NodeRound;
use crate::node::Upload;

/// An action that the state machine requests from its caller, or an event that it reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeOutput {
    /// A message to persist and then send to the aggregator.
    Send(NodeMessage),
    /// Send these messages in order. They need not be persisted.
    Upload(Upload),
    /// The node rejected a peer's secret shares. This event is for logging; the complaint message is a separate `Send`
    /// output.
    Complained {
        /// The peer that dealt the shares.
        against: NodeIndex,
        /// The defect of the shares that were relayed from that dealer.
        why: String,
    },
    /// This node stops taking part in the attempt, after the preceding outputs have been sent.
    Stopped(Fault),
    /// The peers' secret shares have been received. Call [`NodeRound::provide_vector`] once the vector is ready.
    VectorNeeded,
    /// It is this node's turn to upload. Durably store both the privacy budget charge and the fact that this attempt
    /// has been used, then call [`NodeRound::release_upload`].
    ChargeNeeded {
        /// Root hash of the masked vector that will be sent.
        payload_hash: Digest,
    },
    /// The sum over the survivors. Compute the new model state from it and call [`NodeRound::acknowledge_result`].
    Opened {
        /// Sum of the survivors' vectors modulo `2^b`, where `b` is the bit width of an element.
        sum: Lanes,
        /// The nodes whose vectors are in the sum (the set U in `PROTOCOL.md`).
        survivors: NodeSet,
        /// Root hash of the sum's chunks.
        sum_root: Digest,
    },
    /// The aggregator ended the attempt.
    Aborted(Abort),
    /// A quorum signed the same model state as this node computed.
    Certified(ResultQc),
}

/// The phase of an attempt at a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum NodePhase {
    /// Sent its `RoundCommit` message; waiting for its peers' secret shares.
    Committed,
    /// Waiting for the caller to provide the vector.
    AwaitingVector,
    /// The vector is ready; waiting for the aggregator's list of the nodes that may upload, which determines the
    /// pairwise masks to apply.
    Ready,
    /// Masked its vector; waiting for its turn to upload.
    Masked,
    /// The aggregator has requested the upload; waiting until the budget charge is durable.
    AwaitingCharge,
    /// Uploaded; waiting for the survivor manifest.
    Uploaded,
    /// Signed the survivor manifest; waiting for a quorum certificate on it.
    Acknowledged,
    /// Revealed the secret shares that it holds for unmasking; waiting for the sum.
    Revealed,
    /// Received the sum; waiting for the caller to compute the new model state.
    Opened,
    /// Signed the new model state; waiting for the round certificate.
    Attested,
    /// The result is certified.
    Certified,
    /// The aggregator ended the attempt.
    Aborted,
    /// This node refused to continue.
    Faulted,
}

impl fmt::Display for NodePhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Committed => "waiting for the shares of the other nodes",
            Self::AwaitingVector => "waiting for this node's own vector",
            Self::Ready => "waiting for permission to upload",
            Self::Masked => "waiting for its turn to upload",
            Self::AwaitingCharge => "waiting for the budget charge to be stored",
            Self::Uploaded => "waiting for the list of survivors",
            Self::Acknowledged => "waiting for a quorum on the survivors",
            Self::Revealed => "waiting for the sum",
            Self::Opened => "waiting for this node's own new state",
            Self::Attested => "waiting for a quorum on the new state",
            Self::Certified => "certified",
            Self::Aborted => "ended by the aggregator",
            Self::Faulted => "refused by this node",
        })
    }
}
