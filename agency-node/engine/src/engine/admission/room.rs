//! Whether there is room for one more job that trains: by their number, their memory and disk, and the budget.
//!
//! What is in the way ends by itself, so the answer is *busy*, and the aggregator asks again. Public numbers only.

use tributary_job::Job;
use tributary_wire::session::RefusalCode;

use super::deferral::Deferral;
use crate::engine::Engine;
use crate::policy::{Refusal, resources};

/// What a job in progress is called where another one has to wait: whoever submitted that may be outside its project.
pub(crate) fn told(job: &Job) -> &str {
    if job.spec().project.is_some() { "(of a project)" } else { &job.spec().name }
}

impl Engine {
    /// How many jobs that train this node takes at once.
    pub fn takes_at_once(&self) -> u32 {
        self.setup.policy.max_training_jobs
    }

    /// Refuses a job that trains if as many are in progress as the policy allows.
    pub(crate) fn check_number(&self, job: &Job) -> Result<(), Refusal> {
        let held = &self.jobs.training;
        if job.spec().is_question() || held.len() < self.takes_at_once() as usize {
            return Ok(());
        }
        Err(self.busy())
    }

    /// The same, and if it does not fit beside them. Each counts with all that it needs in a round: the aggregator may let
    /// their attempts overlap.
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

    /// Puts off a refusal that may be for lack of budget, the dataset's, a study's or a project's, while another job that
    /// trains may have a reservation there: what that leaves unused comes back.
    ///
    /// Whether it is put off follows from the code and the manifests alone. So it tells neither which datasets share an
    /// account nor which of a code's causes it is.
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
        let local = format!("{}. This is decided when the job in progress is over", refusal.local);
        Deferral { local, ..self.busy().into() }
    }

    fn busy(&self) -> Refusal {
        let held = self.jobs.training.iter();
        let names: Vec<&str> = held.map(|held| told(&held.job)).collect();
        Refusal::new(RefusalCode::Busy, format!("in job {}", names.join(" and ")))
    }
}
