//! The aggregator's configuration for all attempts: signing key, roster, and limits on memory and threads.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crate::DEFAULT_UPLOADS;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::identity::Identity;
use crate::ids::NodeSet;
use crate::roster::Roster;
use crate::spool::Scratch;
use crate::sum::SpareBuffer;

/// The aggregator's roster, signing key and resource limits.
#[derive(Debug, Clone)]
pub struct ServerConfig {
    pub(crate) roster: Arc<Roster>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) threads: NonZeroUsize,
    /// The maximum number of concurrent uploads.
    pub(crate) uploads: NonZeroUsize,
    pub(crate) scratch: Scratch,
    /// The buffer of an earlier sum, which a later sum of the same size reuses.
    pub(crate) spare: SpareBuffer,
    pub(crate) min_survivors: u16,
}

impl ServerConfig {
    /// Creates a configuration with the defaults: one thread, [`DEFAULT_UPLOADS`] uploads at a time, and unfinished
    /// uploads kept in memory.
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

    /// Returns the configuration for an attempt that is aborted once fewer than `survivors` nodes are left: the
    /// counterpart of [`NodeConfig::with_min_survivors`](crate::NodeConfig::with_min_survivors).
    #[must_use]
    pub fn with_min_survivors(self, survivors: u16) -> Self {
        Self { min_survivors: survivors.max(self.roster.thresholds.u_min), ..self }
    }

    /// Sets the number of worker threads.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    /// Sets the limit on concurrent uploads. Each upload is kept until it is complete, so that a dropout's partial
    /// vector can be subtracted from the sum. This number therefore bounds a round's scratch space, regardless of the
    /// cohort size.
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

/// The result of setting up a key epoch (the nodes' pairwise keys), which the aggregator must persist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochFacts {
    /// Number of the epoch.
    pub epoch: u32,
    /// Hash of the epoch's members, keys and graph. Every attempt's context hash includes it.
    pub transcript: Digest,
    /// The nodes' jointly generated random seed of the communication graph; zero for the complete graph.
    pub coin: Digest,
    /// The members of the key epoch, from which an attempt's cohort may be chosen.
    pub members: NodeSet,
}

impl EpochFacts {
    /// Returns the nodes of `cohort` whose masks could be removed from a sum: those members of the key epoch whose
    /// secret shares are held by enough nodes of the returned set.
    #[must_use]
    pub fn openable(&self, roster: &Roster, cohort: &NodeSet) -> NodeSet {
        let graph = Graph::new(&roster.thresholds, &self.coin);
        graph.openable_subset(cohort.intersection(&self.members), roster.thresholds.shamir_t)
    }
}
