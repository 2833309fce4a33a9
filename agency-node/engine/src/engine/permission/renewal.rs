//! Reports a job's [lapsed consent](crate::consent::lapse), and moves the job to a new study that covers it. Nothing here
//! depends on a dataset's records.

use tributary_wire::session::RefusalCode;

use super::ApprovalCheck;
use crate::consent::JobCase;
use crate::consent::lapse::{Lapse, find_successor};
use crate::engine::{Engine, Now, Output, StateChange};
use crate::policy::Refusal;

impl Engine {
    /// Returns what the aggregator learns about a job that waits for a data steward.
    pub(super) fn pending_refusal(&self, case: &JobCase<'_>) -> Refusal {
        let lapse = Lapse::find(&self.consent, case)
            .filter(|lapse| !lapse.is_answered(&self.consent, case.job));
        let Some(lapse) = lapse else { return Refusal::new(RefusalCode::NotApproved, "") };
        let mut refusal = Refusal::with_detail(RefusalCode::NotApproved, lapse.cause);
        if let Some(message) = lapse.message {
            refusal.text += &format!("; the data steward writes: \"{message}\"");
        }
        refusal
    }

    /// Assigns a job whose study has lapsed to that study's successor, if there is one. The ledger entry precedes the
    /// reply that resumes the job.
    pub(super) fn reassign_study(&mut self, now: &Now, hash: &[u8; 32], out: &mut Vec<Output>) {
        let Some(job) = self.jobs.get(hash) else { return };
        if !job.obstacles.paused.as_ref().is_some_and(|paused| paused.needs_steward)
            || self.missing_policy().is_some()
        {
            return;
        }
        let check = ApprovalCheck {
            job: &job.job,
            epsilon: job.epsilon,
            cost: job.cost.as_ref(),
            loaded_version: None,
        };
        let successor = self.with_case(now, &check, |case| {
            find_successor(&self.setup.policy, &self.consent, case).cloned()
        });
        let Some(study) = successor else { return };
        let (dataset, job) = (&job.job.spec().dataset, job.hash_hex());
        out.push(
            match self.ledger.reassign(dataset, (&job, &study), &now.0, &self.setup.identity) {
                Ok(entry) => Output::Persist(StateChange::Ledger(entry)),
                Err(error) => Output::Note(error.to_string()),
            },
        );
    }
}
