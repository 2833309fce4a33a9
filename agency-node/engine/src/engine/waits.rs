//! Lists the jobs that wait for this node's operator or for a preparation. The lists are only for the agency's own staff, and
//! no decision depends on them.

use serde::{Deserialize, Serialize};
use tributary_job::Job;

use super::admission::deferral::{Deferral, Obstacle};
use super::admission::offer::PendingOffer;
use super::{ActiveJob, Engine, UnresumableJob};

/// A job that cannot go on at this node until its operator acts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedJob {
    /// The job's hash, hex.
    pub hash: String,
    /// The job's identifier.
    pub name: String,
    /// The job's dataset, if its manifest is readable.
    pub dataset: Option<String>,
    /// What the operator has to remove.
    pub obstacle: Obstacle,
    /// The error. It may name paths, so it must not leave the agency.
    pub cause: String,
}

impl Engine {
    /// Returns the offered, running and stored jobs that wait for the operator.
    pub fn blocked_jobs(&self) -> Vec<BlockedJob> {
        let postponed = self.postponed_queries.iter().map(Box::as_ref);
        let running = self.jobs.iter().chain(postponed).flat_map(BlockedJob::from_running);
        let offered = self.waiting.iter().filter_map(|offer| self.find_blocked_offer(offer));
        let stored = self.unresumable_jobs.iter().map(BlockedJob::from_stored);
        running.chain(offered).chain(stored).collect()
    }

    /// Returns the offered training jobs that wait only for their model and records to be loaded.
    pub fn starting_jobs(&self) -> impl Iterator<Item = &Job> {
        let is_starting = |offer: &&PendingOffer| offer.awaits_load() && !offer.is_query();
        self.waiting.iter().filter(is_starting).map(|offer| &**offer.job())
    }

    fn find_blocked_offer(&self, offer: &PendingOffer) -> Option<BlockedJob> {
        let blocked = BlockedJob::from_deferral(offer.job(), offer.last_deferral()?)?;
        // The preparation that follows the arrival of a model may take hours.
        let has_model =
            self.offer_loads.preparing_job().is_some_and(|job| job.hash().0 == offer.hash);
        let lacked_model = matches!(blocked.obstacle, Obstacle::Model | Obstacle::Download);
        (!(lacked_model && has_model)).then_some(blocked)
    }
}

impl BlockedJob {
    fn new(job: &Job, obstacle: Obstacle, cause: &str) -> Self {
        Self {
            hash: job.hash().to_string(),
            name: job.manifest().identifier().to_owned(),
            dataset: Some(job.spec().dataset.clone()),
            obstacle,
            cause: cause.to_owned(),
        }
    }

    fn from_deferral(job: &Job, deferral: &Deferral) -> Option<Self> {
        Some(Self::new(job, deferral.obstacle?, &deferral.local))
    }

    fn from_running(active: &ActiveJob) -> Vec<Self> {
        let (job, conditions) = (&active.job, &active.obstacles);
        let failed_load = conditions.unreadable.as_ref().map(|failure| &failure.deferral);
        let deferrals = failed_load.into_iter().chain(&conditions.paused);
        let mut blocked =
            Vec::from_iter(deferrals.filter_map(|deferral| Self::from_deferral(job, deferral)));
        blocked.dedup_by_key(|blocked| blocked.obstacle);
        let failure = conditions.failed_training.persistent_error(active.state().completed);
        blocked.extend(failure.map(|error| Self::new(job, Obstacle::Rounds, error)));
        blocked
    }

    fn from_stored(stored: &UnresumableJob) -> Self {
        let hash = hex::encode(stored.job);
        Self {
            name: format!("{hash:.12}"),
            hash,
            dataset: stored.dataset.clone(),
            obstacle: Obstacle::StoredJob,
            cause: stored.cause.clone(),
        }
    }
}
