//! Checks the capacity for another training job: slots, memory, disk and budget.
//!
//! The jobs that occupy these resources will end eventually, so the refusal code is `Busy` and the aggregator offers
//! the new job again later. The checks use only public numbers.

use tributary_job::Job;
use tributary_wire::limits::MAX_TRAINING_JOBS;
use tributary_wire::session::{RefusalCode, RefusalDetail};

use super::deferral::Deferral;
use crate::engine::{ActiveJob, Engine};
use crate::policy::{Refusal, resources};

/// Returns the name under which a job in progress appears in the refusal of another job. A project's job is not named,
/// because the waiting job's submitter may be outside the project.
pub(crate) fn public_job_name(job: &Job) -> &str {
    if job.spec().project.is_some() { "(name hidden)" } else { &job.spec().name }
}

impl Engine {
    /// Returns the maximum number of concurrent training jobs.
    pub fn max_training_jobs(&self) -> u32 {
        self.setup.policy.max_training_jobs
    }

    /// Refuses a training job as `Busy` if `max_training_jobs` other jobs occupy the node's slots.
    pub(crate) fn check_slots(&self, job: &Job) -> Result<(), Refusal> {
        self.check_slots_beside(job, ActiveJob::occupies_slot)
    }

    /// Refuses a training job if slots, memory or disk are insufficient. The peak requirements of all jobs are added
    /// up, because their attempts may run at the same time.
    pub(crate) fn check_capacity(&self, job: &Job) -> Result<(), Refusal> {
        self.check_capacity_beside(job, ActiveJob::occupies_slot)
    }

    fn check_slots_beside(&self, job: &Job, counts: fn(&ActiveJob) -> bool) -> Result<(), Refusal> {
        let others = || self.jobs.training.iter().filter(|other| other.job.hash() != job.hash());
        // A hello frame can list only so many jobs, whether they are held or not.
        let has_room = others().count() < MAX_TRAINING_JOBS as usize
            && others().filter(|other| counts(other)).count() < self.max_training_jobs() as usize;
        if job.spec().is_query() || has_room { Ok(()) } else { Err(self.busy_refusal_for(job)) }
    }

    /// As [`Self::check_capacity`], if only the jobs for which `counts` holds use slots and memory.
    pub(super) fn check_capacity_beside(
        &self,
        job: &Job,
        counts: fn(&ActiveJob) -> bool,
    ) -> Result<(), Refusal> {
        self.check_slots_beside(job, counts)?;
        if job.spec().is_query() {
            return self.check_memory_for_query(job, counts);
        }
        let total_mib = |counts: fn(&ActiveJob) -> bool, mib: &dyn Fn(&Job) -> u64| {
            let others = self.jobs.training.iter().filter(|other| other.job.hash() != job.hash());
            let needs = others.filter(|other| counts(other)).map(|other| mib(&other.job));
            needs.fold(mib(job), u64::saturating_add)
        };
        let policy = &self.setup.policy;
        for (resource, needed, limit) in [
            (
                "memory",
                total_mib(counts, &|job| self.setup.memory_mib(job, self.place(job))),
                policy.max_memory_mib,
            ),
            ("disk", total_mib(|_| true, &resources::disk_mib), policy.max_disk_mib),
        ] {
            if needed > limit {
                let text = format!(
                    "together with the jobs in progress, this job needs {needed} MiB of {resource}; the limit is {limit}"
                );
                return Err(Refusal::new(RefusalCode::Busy, text));
            }
        }
        Ok(())
    }

    /// Refuses a query as `Busy` if it does not fit into the machine's memory beside the training jobs. A training job never
    /// waits for a query in turn, because two nodes that accepted them in opposite orders would block each other.
    fn check_memory_for_query(
        &self,
        query: &Job,
        counts: fn(&ActiveJob) -> bool,
    ) -> Result<(), Refusal> {
        let policy = &self.setup.policy;
        let training = self.jobs.training.iter().filter(|other| counts(other));
        let needs = training.map(|other| self.setup.memory_mib(&other.job, other.placement));
        let Some(taken) = needs.reduce(u64::saturating_add) else { return Ok(()) };
        let needed = taken
            .saturating_add(policy.extra_thread_bytes() >> 20)
            .saturating_add(self.setup.memory_mib(query, self.place(query)));
        if policy.machine_memory_mib.is_some_and(|limit| needed > limit) {
            return Err(self.busy_refusal_for(query));
        }
        Ok(())
    }

    /// Replaces a refusal by `Busy` if the cause may be that another training job has reserved part of the privacy
    /// budget of the dataset, study or project. The unused part of that reservation is freed when the other job ends.
    /// The codes `UnknownStudy` and `OutsideProject` also cover a job that exceeds the epsilon limit of its study or
    /// project.
    ///
    /// The decision depends only on the refusal code and the offers, so it reveals neither which datasets share a
    /// privacy budget nor the cause behind the code.
    pub(crate) fn defer_if_reserved(&self, job: &Job, refusal: Deferral) -> Deferral {
        let may_hold_reservation = |active: &Job| match refusal.code {
            RefusalCode::BudgetSpent => true,
            RefusalCode::UnknownStudy => active.spec().study == job.spec().study,
            RefusalCode::OutsideProject => active.spec().project == job.spec().project,
            _ => false,
        };
        let holders =
            || self.jobs.training.iter().filter(|active| may_hold_reservation(&active.job));
        if job.spec().is_query() || holders().next().is_none() {
            return refusal;
        }
        let detail = if holders().all(ActiveJob::is_held) {
            RefusalDetail::BudgetHeld
        } else {
            RefusalDetail::BudgetReserved
        };
        let local =
            format!("{}. The offer is checked again when the job in progress ends", refusal.local);
        Deferral { local, detail: Some(detail), ..self.busy_refusal_for(job).into() }
    }

    fn busy_refusal_for(&self, job: &Job) -> Refusal {
        let active = self.jobs.training.iter().filter(|other| other.job.hash() != job.hash());
        let names: Vec<&str> = active.map(|active| public_job_name(&active.job)).collect();
        Refusal::new(RefusalCode::Busy, format!("occupied by job {}", names.join(" and ")))
    }
}
