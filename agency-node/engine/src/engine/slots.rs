//! The jobs in progress at a node: several training jobs and one query, each of which occupies a slot.
//!
//! Each job has its own keys, model state, loaded data records and budget reservation. The engine handles one frame at
//! a time, so attempts of different jobs may interleave or overlap. This module is independent of the policy.

use super::ActiveJob;

/// The jobs that occupy this node's slots.
#[derive(Default)]
pub(super) struct JobSlots {
    /// The training jobs, oldest first.
    pub(super) training: Vec<ActiveJob>,
    /// The current query. Other queries may be [postponed](crate::engine::admission::postponed).
    pub(super) query: Option<Box<ActiveJob>>,
    /// Hash of the training job for which the aggregator most recently sent a message.
    latest: Option<[u8; 32]>,
}

impl JobSlots {
    pub(super) fn iter(&self) -> impl Iterator<Item = &ActiveJob> {
        self.training.iter().chain(self.query.as_deref())
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut ActiveJob> {
        self.training.iter_mut().chain(self.query.as_deref_mut())
    }

    pub(super) fn get(&self, hash: &[u8; 32]) -> Option<&ActiveJob> {
        self.iter().find(|job| job.hash() == *hash)
    }

    pub(super) fn get_mut(&mut self, hash: &[u8; 32]) -> Option<&mut ActiveJob> {
        self.iter_mut().find(|job| job.hash() == *hash)
    }

    /// Adds a job, and returns the query that it displaces, if any.
    pub(super) fn add(&mut self, job: ActiveJob) -> Option<Box<ActiveJob>> {
        if job.job.spec().is_query() {
            return self.query.replace(Box::new(job));
        }
        self.latest = Some(job.hash());
        self.training.push(job);
        None
    }

    pub(super) fn remove(&mut self, hash: &[u8; 32]) {
        self.training.retain(|job| job.hash() != *hash);
        _ = self.query.take_if(|job| job.hash() == *hash);
    }

    /// Records that the aggregator sent a message for a job.
    pub(super) fn mark_latest(&mut self, hash: &[u8; 32]) {
        if self.training.iter().any(|job| job.hash() == *hash) {
            self.latest = Some(*hash);
        }
    }

    /// Returns the job that the hello frame names first: the training job for which the aggregator most recently sent a
    /// message, or else the newest training job, or else the query.
    pub(super) fn first(&self) -> Option<&ActiveJob> {
        let latest = self.latest.and_then(|hash| self.get(&hash));
        latest.or(self.training.last()).or(self.query.as_deref())
    }

    /// Returns whether this job's attempt can resume after a reconnection, which requires a field for its
    /// progress in the hello frame. A query has such a field only if there is no training job.
    pub(super) fn can_resume(&self, job: &ActiveJob) -> bool {
        !job.job.spec().is_query() || self.training.is_empty()
    }
}
