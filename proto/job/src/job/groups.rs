//! What a job finds out about groups of people, from the sums that its state carries.

use super::Job;
use crate::fairness::{Attribution, Checked, Direction, Scores, goes_by_record, mean_score};
use crate::model::state::ModelState;

impl Direction {
    /// Of a job that explains why its model does not pass; `None` before its fairness round, and where there is no gap to
    /// explain.
    #[must_use]
    pub fn of(job: &Job, state: &ModelState) -> Option<Self> {
        Self::after(job.spec(), job.plan(), state)
    }
}

impl Scores {
    /// Of a job that explains why its model does not pass; `None` before its direction round.
    #[must_use]
    pub fn of(job: &Job, state: &ModelState) -> Option<Self> {
        Self::after(job.spec(), job.plan(), state)
    }
}

impl Job {
    /// What the fairness round of a state says; `None` if the job has none, or not yet.
    #[must_use]
    pub fn fairness(&self, state: &ModelState) -> Option<Checked> {
        let (gate, sums) = self.plan().gate.as_ref().zip(state.kept_sums.as_ref())?;
        Some(gate.judge(sums.first()?))
    }

    /// What the attribution round of a state says; `None` if the job had none, or not yet, or nothing follows from it.
    #[must_use]
    pub fn attribution(&self, state: &ModelState) -> Option<Attribution> {
        Attribution::after(self.spec(), self.plan(), state)
    }

    /// The mean [score](Scores::score) of all agencies' records in the attribution round, and how many they are, both about;
    /// `None` where [`Job::attribution`] says nothing.
    ///
    /// It is for an agency that looks at its own records. Their scores less this mean, divided by the share of all records
    /// that are not its own, add up to the change that the attribution says of it.
    #[must_use]
    pub fn mean_score(&self, state: &ModelState) -> Option<(f64, f64)> {
        mean_score(self.spec(), self.plan(), state)
    }

    /// Whether [`Job::attribution`] needs the state's clip norm besides its sums about groups, because training has moved it.
    /// The model is small then.
    #[must_use]
    pub fn attributes_by_clip_norm(&self) -> bool {
        let asks = self.spec().fairness.as_ref().is_some_and(|fairness| fairness.attribution);
        asks && self.plan().main().count_scale().is_some()
            && goes_by_record(self.spec(), self.plan())
    }
}
