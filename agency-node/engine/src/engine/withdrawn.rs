//! Datasets that this agency has withdrawn. No job may use them again, regardless of approvals, and every hello frame
//! lists them.
//!
//! The driver supplies the signed withdrawals and keeps their reasons to itself.

use tributary_wire::session::{RefusalCode, Withdrawal};

use super::{Engine, Now, Output, StoredJob, StuckJob};
use crate::engine::admission::deferral::Deferral;
use crate::policy::Refusal;

/// The outcome recorded for a stored job that is not in memory.
const OUTCOME: &str = "its dataset is withdrawn";

impl Engine {
    /// Replaces the list of withdrawals and returns whether it changed. A running job on a withdrawn dataset ends
    /// before its next charge.
    pub fn set_withdrawals(&mut self, withdrawals: Vec<Withdrawal>) -> bool {
        let is_new = self.withdrawals != withdrawals;
        self.withdrawals = withdrawals;
        is_new
    }

    /// Refuses any use of a withdrawn dataset.
    pub(super) fn check_withdrawn(&self, dataset: &str) -> Result<(), Deferral> {
        if !self.withdrawals.iter().any(|withdrawal| withdrawal.dataset.as_str() == dataset) {
            return Ok(());
        }
        // The aggregator gets the same reply as for an unknown dataset.
        let public = Refusal::new(RefusalCode::UnknownDataset, format!("dataset {dataset}"));
        let local = format!("the dataset {dataset} is withdrawn, and no job uses it again");
        Err(Deferral { local, ..public.into() })
    }

    /// Ends a job that was in progress when the process ended, and whose dataset is withdrawn: its file may be gone.
    pub fn end_withdrawn(&mut self, now: &Now, stored: &StoredJob) -> Vec<Output> {
        if !stored.is_query() {
            // The agency's part of the model is kept, as for every finished job.
            self.stuck.push(StuckJob::new(stored));
        }
        self.end_stored(now, stored, OUTCOME)
    }

    /// Ends jobs that cannot be resumed if their dataset is withdrawn, since they no longer need repair.
    pub(super) fn end_stuck(&mut self, now: &Now, out: &mut Vec<Output>) {
        let is_withdrawn = |dataset: &String| self.check_withdrawn(dataset).is_err();
        let stuck =
            self.stuck.iter().filter(|stuck| stuck.dataset.as_ref().is_some_and(is_withdrawn));
        for job in stuck.map(|stuck| stuck.job).collect::<Vec<_>>() {
            self.end_job_locally(now, job, "that could not be resumed", OUTCOME.to_owned(), out);
        }
    }
}
