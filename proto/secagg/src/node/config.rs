//! A node's configuration for a job: roster, index, signing key and thread count.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crate::fault::Fault;
use crate::identity::Identity;
use crate::ids::NodeIndex;
use crate::roster::Roster;

/// A member of a roster with its signing key.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub(crate) roster: Arc<Roster>,
    pub(crate) me: NodeIndex,
    pub(crate) identity: Arc<Identity>,
    pub(crate) threads: NonZeroUsize,
    pub(crate) min_survivors: u16,
    pub(crate) allows_extra_attempts: bool,
}

impl NodeConfig {
    /// Creates the configuration of member `me`. Masking and hashing use one thread by default.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the roster's key at index `me` is not the public key of `identity`.
    pub fn new(roster: Arc<Roster>, me: NodeIndex, identity: Arc<Identity>) -> Result<Self, Fault> {
        if roster.member(me) != Some(&identity.verifying_key()) {
            return Err(Fault::misuse(format!(
                "the identity in use is not node {me} of the roster"
            )));
        }
        let min_survivors = roster.thresholds.u_min;
        let threads = NonZeroUsize::MIN;
        Ok(Self { roster, me, identity, threads, min_survivors, allows_extra_attempts: false })
    }

    /// The configuration for an attempt in which this node accepts only survivor sets of at least
    /// `max(survivors, u_min)` nodes. The hash of the attempt's protocol parameters must cover `survivors`, so that all
    /// nodes in the attempt enforce the same minimum.
    #[must_use]
    pub fn with_min_survivors(self, survivors: u16) -> Self {
        Self { min_survivors: survivors.max(self.roster.thresholds.u_min), ..self }
    }

    /// Sets whether this node joins attempts whose number is not below the job's `max_attempts`. A caller that allows
    /// them must itself limit the attempts in which the node uploads a vector.
    #[must_use]
    pub fn with_extra_attempts(self, allows_extra_attempts: bool) -> Self {
        Self { allows_extra_attempts, ..self }
    }

    /// Sets the number of threads for masking and hashing.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    /// The roster.
    #[must_use]
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Returns this node's index in the roster.
    #[must_use]
    pub fn me(&self) -> NodeIndex {
        self.me
    }
}
