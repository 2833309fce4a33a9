//! Tracks the creation of an offered job's trainer, which may have to load a base model or start a program. Another
//! thread creates the trainer, and the node answers the aggregator's job offer afterwards, so other jobs, cancellations
//! and heartbeats are not blocked.
//!
//! This module starts no thread and is independent of the model.

use std::thread::JoinHandle;

use tributary_job::Job;
use tributary_training::Trainer;

use super::{Engine, EngineSetup};
use crate::engine::error::MakeTrainerError;
use crate::policy::Policy;

/// The result of creating a trainer.
pub type TrainerResult = Result<Box<dyn Trainer>, MakeTrainerError>;

/// Creates, or starts creating, a trainer for a job under the current policy.
pub type TrainerFactory = Box<dyn Fn(&Job, &Policy) -> TrainerHandle + Send>;

/// A trainer that is ready or still being created.
pub enum TrainerHandle {
    /// Creation has finished.
    Ready(TrainerResult),
    /// A thread is creating the trainer.
    Loading(JoinHandle<TrainerResult>),
}

impl TrainerHandle {
    /// Starts creating the trainer for a job.
    pub(super) fn for_job(setup: &EngineSetup, job: &Job) -> Self {
        (setup.trainers)(job, &setup.policy)
    }

    /// Returns whether creation has finished.
    fn is_ready(&self) -> bool {
        match self {
            Self::Ready(_) => true,
            Self::Loading(thread) => thread.is_finished(),
        }
    }

    /// Blocks until creation has finished.
    pub(super) fn wait(self) -> TrainerResult {
        match self {
            Self::Ready(result) => result,
            Self::Loading(thread) => thread.join().unwrap_or(Err(MakeTrainerError::Panicked)),
        }
    }
}

impl Engine {
    /// Returns whether the creation of a job's trainer has finished, successfully or not. It starts the creation if
    /// necessary. Only one trainer is created at a time, because a base model needs much memory.
    pub(super) fn poll_trainer(&mut self, job: &Job) -> bool {
        let hash = job.hash().0;
        if job.spec().query.is_some() {
            return true;
        }
        match &self.trainer {
            Some((owner, trainer)) if *owner == hash => return trainer.is_ready(),
            Some((_, trainer)) if !trainer.is_ready() => return false,
            _ => {}
        }
        let trainer = TrainerHandle::for_job(&self.setup, job);
        let is_ready = trainer.is_ready();
        self.trainer = Some((hash, trainer));
        is_ready
    }

    /// Returns whether any trainer is being created.
    pub(super) fn is_loading_trainer(&self) -> bool {
        self.trainer.as_ref().is_some_and(|(_, trainer)| !trainer.is_ready())
    }

    /// Removes and returns the trainer that was created for a job.
    pub(super) fn take_trainer(&mut self, job: &Job) -> Option<TrainerHandle> {
        self.trainer.take_if(|(owner, _)| *owner == job.hash().0).map(|(_, trainer)| trainer)
    }

    /// Drops a fully created trainer if its job has ended, or if the job is waiting for an approval or for a time
    /// window in the policy's `hours`. Such a wait may take days.
    pub(super) fn drop_unused_trainer(&mut self) {
        let is_awaited = |job: &[u8; 32]| {
            self.waiting.iter().any(|waiting| waiting.hash == *job && waiting.lacks_trainer())
        };
        _ = self.trainer.take_if(|(job, trainer)| trainer.is_ready() && !is_awaited(job));
    }
}
