//! The jobs that only the budget ledger knows, because the node was restored from a backup that is older than they are.
//!
//! Such a job keeps its reservation and charges. The aggregator offers it again, and it continues once it has passed the
//! checks of a new offer. The ledger refuses every attempt that it has charged before.

use hex::FromHex as _;
use tributary_job::{Job, JobSpec};
use tributary_wire::session::{RefusalCode, RefusalDetail};

use super::Engine;
use super::admission::deferral::Deferral;
use crate::policy::Refusal;

/// Whether a job can continue at a node that has lost its recent state. A query would lack the vector that it must send
/// again, and SCAFFOLD the agency's control variate, without which every later round is biased.
pub fn survives_restore(spec: &JobSpec) -> bool {
    !spec.is_query() && !spec.training.local.is_some_and(|local| local.scaffold)
}

impl Engine {
    /// Returns the hashes of the jobs that have a reservation, but are not in progress at this node.
    pub(super) fn restored_jobs(&self) -> impl Iterator<Item = [u8; 32]> {
        let open = self.ledger.open_jobs().into_keys();
        let open = open.filter_map(|job| <[u8; 32]>::from_hex(job).ok());
        open.filter(|job| !self.is_in_progress(job))
    }

    /// Refuses a job that this node has contributed to before a restore, and that cannot continue.
    pub(super) fn check_restored(&self, job: &Job) -> Result<(), Deferral> {
        let (spec, hash) = (job.spec(), job.hash().to_string());
        let has_contributed =
            self.ledger.has_reservation(&spec.dataset, &hash) && !self.ledger.is_unused(&hash);
        if survives_restore(spec) || !has_contributed {
            return Ok(());
        }
        let local = "the job needs values that this node has lost in a restore".to_owned();
        let public = Refusal::with_detail(RefusalCode::Unsupported, RefusalDetail::AlreadyEnded);
        Err(Deferral { local, ..public.into() })
    }
}
