//! Lends the slot and memory of a held job to other work, although the job has begun.
//!
//! The node drops the held job's records and trainer, and keeps its keys, state and budget reservation. It loads them
//! again when the job's next round starts, provided that a slot is free. The aggregator gains nothing by falsely calling
//! a job held, because the policy's limits always apply to the jobs that are loaded.

use tributary_job::{Job, Placement};
use tributary_wire::session::JobOffer;

use super::deferral::Deferral;
use crate::engine::loading::JobInput;
use crate::engine::{ActiveJob, Engine, Output};

impl ActiveJob {
    /// Whether the job's records or trainer take memory.
    pub(crate) fn is_loaded(&self) -> bool {
        !matches!(self.input, JobInput::Unloaded)
    }

    /// Whether the aggregator has said that the job is held.
    pub(super) fn is_held(&self) -> bool {
        self.rank.is_some_and(|rank| rank >= JobOffer::FIRST_HELD_RANK)
    }

    /// Whether other jobs must wait for this job's slot and memory. A job that has not begun is preempted instead.
    pub(super) fn occupies_slot(&self) -> bool {
        let may_lend = self.is_held() && self.keys.ready.is_some() && !self.is_under_way();
        self.is_loaded() && !may_lend
    }
}

impl Engine {
    /// Unloads held jobs until `job` fits beside those that remain loaded.
    pub(crate) fn make_room_for(&mut self, job: &Job, out: &mut Vec<Output>) {
        while self.check_capacity_beside(job, ActiveJob::is_loaded).is_err() {
            let may_yield = |other: &&mut ActiveJob| {
                other.is_loaded() && !other.occupies_slot() && other.job.hash() != job.hash()
            };
            let Some(held) = self.jobs.training.iter_mut().find(may_yield) else { return };
            held.input = JobInput::Unloaded;
            let (held, name) = (&held.manifest().spec.name, &job.spec().name);
            out.push(Output::Note(format!("the held job {held} lends its slot to job {name}")));
        }
    }

    /// Unloads the oldest jobs until a stored job fits into the policy's memory beside the others. A restart forgets
    /// which jobs had lent their memory.
    pub(crate) fn free_memory_for(&mut self, job: &Job, placement: Placement) {
        if job.spec().is_query() {
            return;
        }
        let policy = &self.setup.policy;
        let mut needed_mib = self.setup.memory_mib(job, placement);
        for other in self.jobs.training.iter_mut().rev().filter(|other| other.is_loaded()) {
            needed_mib =
                needed_mib.saturating_add(self.setup.memory_mib(&other.job, other.placement));
            if needed_mib > policy.max_memory_mib {
                other.input = JobInput::Unloaded;
            }
        }
    }

    /// Returns a deferral if the job has lent its slot, and other jobs leave no room for it.
    pub(crate) fn lacks_slot(&self, job: &ActiveJob) -> Option<Deferral> {
        if job.is_loaded() { None } else { self.check_capacity(&job.job).err().map(Into::into) }
    }
}
