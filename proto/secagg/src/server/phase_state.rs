//! State that the aggregator passes from one protocol phase of an attempt to its later phases.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::shared::AttemptState;
use crate::identity::Signature;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{RoundCommit, ShareRelay, SignedMessage as _};
use crate::sum::Accumulator;

pub(super) type Commits = BTreeMap<NodeIndex, RoundCommit>;

/// The inputs of the share relays (the messages that forward secret shares to each node): all `RoundCommit` messages,
/// the set of committed nodes and a quorum's signatures on the context. Signatures are deterministic, so an identical
/// relay can be rebuilt from these inputs when it is needed as evidence.
pub(super) struct Relays {
    pub(super) commits: Commits,
    pub(super) committed: NodeSet,
    pub(super) quorum: Vec<(NodeIndex, Signature)>,
}

impl Relays {
    /// Returns the `RoundCommit` message that a node sent.
    pub(super) fn commit(&self, node: NodeIndex) -> Option<&RoundCommit> {
        self.commits.get(&node)
    }

    /// Builds and signs the share relay for a node.
    pub(super) fn relay(&self, core: &AttemptState, node: NodeIndex) -> ShareRelay {
        // A dealer is a node that distributes secret shares, and a parcel holds its encrypted shares for one recipient.
        let parcel_from = |dealer: NodeIndex| {
            let entry = self.commits.get(&dealer)?.entry(node)?;
            Some(entry.parcel.clone())
        };
        ShareRelay {
            context: core.ctx,
            committed: self.committed.clone(),
            parcels: core.graph.peers(node).iter().filter_map(parcel_from).collect(),
            quorum: self.quorum.clone(),
            signature: [0; 64],
        }
        .signed_by(&core.config.identity)
    }
}

/// The sum of the survivors' masked vectors, with the data needed to unmask it.
pub(super) struct MaskedSum {
    pub(super) relays: Arc<Relays>,
    /// The nodes whose vectors were ready for upload (P2 in `PROTOCOL.md`).
    pub(super) granted: NodeSet,
    pub(super) survivors: NodeSet,
    pub(super) sum: Accumulator,
}
