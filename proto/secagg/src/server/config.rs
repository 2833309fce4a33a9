//! The aggregator's configuration for all attempts: signing key, roster, and limits on memory and threads.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crate::digest::Digest;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::identity::Identity;
use crate::ids::NodeSet;
use crate::roster::Roster;
use crate::spool::Scratch;
use crate::sum::SpareBuffer;

/// Default number of concurrent uploads.
pub const DEFAULT_UPLOADS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(3);

/// The aggregator of a roster with its signing key.
#[derive(Debug, Clone)]
pub struct ServerConfig {
    pub(crate) roster: Arc<Roster>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) threads: NonZeroUsize,
    pub(crate) uploads: NonZeroUsize,
    pub(crate) scratch: Scratch,
    pub(crate) spare: SpareBuffer,
    pub(crate) min_survivors: u16,
}

impl ServerConfig {
    /// The aggregator's configuration: one thread, [`DEFAULT_UPLOADS`] uploads at a time, all in memory.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the identity is not the roster's aggregator.
    pub fn new(roster: Arc<Roster>, identity: Arc<Identity>) -> Result<Self, Fault> {
        if roster.aggregator != identity.verifying_key() {
            return Err(Fault::misuse("the identity in use is not the roster's aggregator"));
        }
        let (threads, uploads) = (NonZeroUsize::MIN, DEFAULT_UPLOADS);
        let (scratch, spare) = Default::default();
        let min_survivors = roster.thresholds.u_min;
        Ok(Self { roster, identity, threads, uploads, scratch, spare, min_survivors })
    }

    /// The configuration for an attempt that is aborted once fewer than `survivors` nodes are left: the counterpart of
    /// [`NodeConfig::with_min_survivors`](crate::NodeConfig::with_min_survivors).
    #[must_use]
    pub fn with_min_survivors(self, survivors: u16) -> Self {
        Self { min_survivors: survivors.max(self.roster.thresholds.u_min), ..self }
    }

    /// The same configuration, working on `threads` threads.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    /// The same configuration, with `uploads` nodes uploading at a time. Every unfinished
    /// upload is kept until it is whole, because a node that drops out must not leave
    /// half a vector in the sum: so this bounds the scratch space of a round, whatever the
    /// size of the cohort.
    #[must_use]
    pub fn with_uploads(self, uploads: NonZeroUsize) -> Self {
        Self { uploads, ..self }
    }

    /// Sets the scratch space for unfinished uploads. Only masked chunks are written to it.
    #[must_use]
    pub fn with_scratch(self, scratch: Scratch) -> Self {
        Self { scratch, ..self }
    }
}

/// The result of epoch setup, which the aggregator must persist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochFacts {
    /// Number of the epoch.
    pub epoch: u32,
    /// Transcript; it enters every context.
    pub transcript: Digest,
    /// Joint coin of the graph; zero in the complete graph.
    pub coin: Digest,
    /// The nodes that may be invited.
    pub members: NodeSet,
}

impl EpochFacts {
    /// The part of a cohort that can be invited: members of the epoch, each with enough
    /// holders of its shares among the others.
    #[must_use]
    pub fn openable(&self, roster: &Roster, cohort: &NodeSet) -> NodeSet {
        let graph = Graph::new(&roster.thresholds, &self.coin);
        graph.openable_subset(cohort.intersection(&self.members), roster.thresholds.shamir_t)
    }
}
