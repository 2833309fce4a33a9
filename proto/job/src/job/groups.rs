//! A job's fairness results, computed from the sums in its state.
//!
//! The fairness round measures the gap in a metric between groups. With attribution, two more rounds (direction and
//! attribution) use influence functions to estimate how each agency's records affect that gap.

use super::Job;
use crate::fairness::{
    Attribution, Direction, GateResult, Scores, accounts_for_clipping, mean_score,
};
use crate::model::state::ModelState;

impl Direction {
    /// Prepares the direction round; `None` if the job has no attribution, the fairness round has not run, or there is
    /// no gap to explain.
    #[must_use]
    pub fn from_job(job: &Job, state: &ModelState) -> Option<Self> {
        Self::from_inputs(job.spec(), &job.plan().attribution_inputs(state)?)
    }
}

impl Scores {
    /// Prepares the attribution round; `None` without attribution or before the direction round.
    #[must_use]
    pub fn from_job(job: &Job, state: &ModelState) -> Option<Self> {
        Self::from_inputs(job.spec(), &job.plan().attribution_inputs(state)?)
    }
}

impl Job {
    /// Returns the fairness gate's result; `None` if the fairness round has not run.
    #[must_use]
    pub fn fairness(&self, state: &ModelState) -> Option<GateResult> {
        let (gate, sums) = self.plan().gate.as_ref().zip(state.kept_sums.as_ref())?;
        Some(gate.evaluate(sums.first()?, self.wording()))
    }

    /// Returns the attribution; `None` if the attribution round has not run or has no usable result.
    #[must_use]
    pub fn attribution(&self, state: &ModelState) -> Option<Attribution> {
        Attribution::from_inputs(self.spec(), &self.plan().attribution_inputs(state)?)
    }

    /// Returns the noisy mean [score](Scores::score) and count of all agencies' records; `None` if [`Job::attribution`]
    /// returns `None`.
    ///
    /// An agency uses this to inspect its own records. The change in the fairness gap that is attributed to an agency
    /// with `n` records is about `sum(score - mean) / (1 - n / count)`, where the sum is over that agency's `n`
    /// records.
    #[must_use]
    pub fn mean_score(&self, state: &ModelState) -> Option<(f64, f64)> {
        mean_score(self.spec(), &self.plan().attribution_inputs(state)?)
    }

    /// Whether [`Job::attribution`] needs the state's adaptive clip norm in addition to the fairness sums. This happens
    /// only for models without hidden layers, whose attribution accounts for clipping.
    #[must_use]
    pub fn attributes_by_clip_norm(&self) -> bool {
        let has_attribution =
            self.spec().fairness.as_ref().is_some_and(|fairness| fairness.attribution);
        let training = self.plan().main();
        has_attribution
            && training.count_scale().is_some()
            && accounts_for_clipping(self.spec(), training.unit, training.version)
    }
}
