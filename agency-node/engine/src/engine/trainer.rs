//! The trainer of an offered job, which may take a while to make: a base model is loaded, or a program started. Another
//! thread does that, and the offer is answered afterwards: other jobs, cancellations and heartbeats do not wait for it.
//!
//! Starts no thread itself, and knows no model.

use std::thread::JoinHandle;

use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::{Job, JobSpec};
use tributary_training::Trainer;

use super::{Engine, Setup};
use crate::engine::error::MakeTrainerError;
use crate::policy::Policy;

/// A trainer, or why there is none.
pub type MadeTrainer = Result<Box<dyn Trainer>, MakeTrainerError>;

/// Makes a trainer for a model of such data that the current policy allows, or begins to.
pub type TrainerFactory = Box<dyn Fn(&ModelSpec, &DataSpec, &Policy) -> NewTrainer + Send>;

/// What a factory gives.
pub enum NewTrainer {
    /// It is there.
    Made(MadeTrainer),
    /// This thread makes it.
    Awaited(JoinHandle<MadeTrainer>),
}

impl NewTrainer {
    /// That of a job.
    pub(super) fn of(setup: &Setup, spec: &JobSpec) -> Self {
        (setup.trainers)(&spec.model, &spec.data, &setup.policy)
    }

    /// Whether nobody has to wait for it.
    fn is_made(&self) -> bool {
        match self {
            Self::Made(_) => true,
            Self::Awaited(thread) => thread.is_finished(),
        }
    }

    /// The trainer, as soon as it is made.
    pub(super) fn wait(self) -> MadeTrainer {
        match self {
            Self::Made(made) => made,
            Self::Awaited(thread) => thread.join().unwrap_or(Err(MakeTrainerError::Panicked)),
        }
    }
}

impl Engine {
    /// Whether a job can be accepted without waiting for its trainer. The first call begins to make it, but for one job
    /// at a time: a base model takes much memory.
    pub(super) fn has_trainer(&mut self, job: &Job) -> bool {
        let hash = job.hash().0;
        if job.spec().query.is_some() {
            return true;
        }
        match &self.trainer {
            Some((of, trainer)) if *of == hash => return trainer.is_made(),
            Some((_, trainer)) if !trainer.is_made() => return false,
            _ => {}
        }
        let trainer = NewTrainer::of(&self.setup, job.spec());
        let is_made = trainer.is_made();
        self.trainer = Some((hash, trainer));
        is_made
    }

    /// Whether a trainer is being made, for whichever job.
    pub(super) fn makes_trainer(&self) -> bool {
        self.trainer.as_ref().is_some_and(|(_, trainer)| !trainer.is_made())
    }

    /// Gives out the trainer that was made for a job.
    pub(super) fn take_trainer(&mut self, job: &Job) -> Option<NewTrainer> {
        self.trainer.take_if(|(of, _)| *of == job.hash().0).map(|(_, trainer)| trainer)
    }

    /// Forgets a trainer that is made, if its job does not wait for it any more: the job is over, or waits for an approval
    /// or for a permitted hour, and that may take days.
    pub(super) fn forget_trainer(&mut self) {
        let waits = |job: &[u8; 32]| {
            self.waiting.iter().any(|waiting| waiting.hash == *job && waiting.lacks_trainer())
        };
        _ = self.trainer.take_if(|(job, trainer)| trainer.is_made() && !waits(job));
    }
}
