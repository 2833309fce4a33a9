//! Datasets that this agency has withdrawn. No job may use them again, regardless of approvals, and every hello frame
//! lists the withdrawn datasets.
//!
//! The engine's caller supplies the signed withdrawals, which do not include the agency's reasons.

use tributary_wire::session::{RefusalCode, Withdrawal};

use super::{Engine, Now, Output, StoredJob};
use crate::engine::admission::deferral::Deferral;
use crate::policy::Refusal;

/// The outcome recorded for a stored job that ends without being loaded, because its dataset is withdrawn.
const WITHDRAWN_OUTCOME: &str = "its dataset is withdrawn";

impl Engine {
    /// Replaces the list of withdrawals and returns whether it changed. A running job on a withdrawn dataset ends
    /// before it next charges the privacy budget.
    pub fn set_withdrawals(&mut self, withdrawals: Vec<Withdrawal>) -> bool {
        let has_changed = self.withdrawals != withdrawals;
        self.withdrawals = withdrawals;
        has_changed
    }

    /// Refuses any use of a withdrawn dataset.
    pub(super) fn check_withdrawn(&self, dataset: &str) -> Result<(), Deferral> {
        if !self.withdrawals.iter().any(|withdrawal| withdrawal.dataset.as_str() == dataset) {
            return Ok(());
        }
        // The aggregator gets the same reply as for an unknown dataset.
        let public = Refusal::new(RefusalCode::UnknownDataset, format!("dataset {dataset}"));
        let local =
            format!("the dataset {dataset} is withdrawn, and can no longer be used by any job");
        Err(Deferral { local, ..public.into() })
    }

    /// Ends a stored job whose dataset is withdrawn. The job is not loaded, because the dataset's file may be gone.
    pub fn end_withdrawn(&mut self, now: &Now, stored: &StoredJob) -> Vec<Output> {
        self.end_stored(now, stored, WITHDRAWN_OUTCOME)
    }

    /// Ends the unresumable jobs whose dataset is withdrawn, since they could not continue even if the problem that
    /// prevents resuming them were fixed.
    pub(super) fn end_unresumable_jobs(&mut self, now: &Now, out: &mut Vec<Output>) {
        let is_withdrawn = |dataset: &String| self.check_withdrawn(dataset).is_err();
        let unresumable = self
            .unresumable_jobs
            .iter()
            .filter(|unresumable| unresumable.dataset.as_ref().is_some_and(is_withdrawn));
        for job in unresumable.map(|unresumable| unresumable.job).collect::<Vec<_>>() {
            // The phrase below takes the place of the job's name in messages.
            self.end_job_locally(
                now,
                job,
                "that could not be resumed",
                WITHDRAWN_OUTCOME.to_owned(),
                out,
            );
        }
    }
}
