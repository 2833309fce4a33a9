//! Checks the capacity for another training job: slots, memory, disk and budget.
//!
//! The blocking jobs will end, so the reply is *busy* and the aggregator retries. Only public numbers are used.

use tributary_job::Job;
use tributary_wire::session::RefusalCode;

use super::deferral::Deferral;
use crate::engine::Engine;
use crate::policy::{Refusal, resources};

/// Returns the name under which a blocking job is reported. A project's job is not named, because the waiting job's
/// submitter may be outside the project.
pub(crate) fn told(job: &Job) -> &str {
    if job.spec().project.is_some() { "(of a project)" } else { &job.spec().name }
}

impl Engine {
    /// Returns the maximum number of concurrent training jobs.
    pub fn takes_at_once(&self) -> u32 {
        self.setup.policy.max_training_jobs
    }

    /// Refuses a training job if all slots are in use.
    pub(crate) fn check_number(&self, job: &Job) -> Result<(), Refusal> {
        let held = &self.jobs.training;
        if job.spec().is_question() || held.len() < self.takes_at_once() as usize {
            return Ok(());
        }
        Err(self.busy())
    }

    /// Refuses a training job if slots, memory or disk are insufficient. Each job counts with its peak needs, because
    /// attempts may overlap.
    pub(crate) fn check_room(&self, job: &Job) -> Result<(), Refusal> {
        self.check_number(job)?;
        if job.spec().is_question() {
            return Ok(());
        }
        let together = |mib: &dyn Fn(&Job) -> u64| {
            let held = self.jobs.training.iter().map(|held| mib(&held.job));
            held.fold(mib(job), u64::saturating_add)
        };
        let policy = &self.setup.policy;
        for (what, needed, most) in [
            (
                "memory",
                together(&|job| resources::most_memory_mib(job, policy)),
                policy.max_memory_mib,
            ),
            ("disk", together(&resources::disk_mib), policy.max_disk_mib),
        ] {
            if needed > most {
                let text =
                    format!("{needed} MiB of {what} with the jobs in progress, at most {most}");
                return Err(Refusal::new(RefusalCode::Busy, text));
            }
        }
        Ok(())
    }

    /// Turns a refusal that may be due to the budget of a dataset, study or project into *busy* while another training
    /// job may hold a reservation there, since its unused part will be freed.
    ///
    /// The decision depends only on the refusal code and the manifests, so it reveals neither which datasets share an
    /// account nor the cause behind the code.
    pub(crate) fn unless_reserved(&self, job: &Job, refusal: Deferral) -> Deferral {
        let is_in_the_way = |held: &Job| match refusal.code {
            RefusalCode::BudgetSpent => true,
            RefusalCode::UnknownStudy => held.spec().study == job.spec().study,
            RefusalCode::OutsideProject => held.spec().project == job.spec().project,
            _ => false,
        };
        if job.spec().is_question()
            || !self.jobs.training.iter().any(|held| is_in_the_way(&held.job))
        {
            return refusal;
        }
        let local = format!("{}. This is decided when the job in progress ends", refusal.local);
        Deferral { local, ..self.busy().into() }
    }

    fn busy(&self) -> Refusal {
        let held = self.jobs.training.iter();
        let names: Vec<&str> = held.map(|held| told(&held.job)).collect();
        Refusal::new(RefusalCode::Busy, format!("in job {}", names.join(" and ")))
    }
}
