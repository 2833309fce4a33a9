//! Uses the certified sums to check the aggregator's claim that a job is completed.
//!
//! The aggregator may end a job at any time, which is harmless. The aggregator must not falsely report that a job
//! completed all rounds, or that the job's evaluations met the rule for early stopping.

use tributary_secagg::ResultQc;
use tributary_wire::session::{JobEnd, JobOutcome};

use super::job::ActiveJob;

impl ActiveJob {
    /// Returns whether the aggregator reports the job as completed while this node lacks the final model state, in
    /// which case the node cannot verify the report.
    pub(super) fn missed_final_rounds(&self, end: &JobEnd) -> bool {
        end.outcome == JobOutcome::Completed && self.plan().next(self.state()).is_some()
    }

    /// Returns the reason to dispute a claimed completion, or `None` if there is no such reason or this node missed the
    /// last rounds.
    pub(super) fn completion_conflict(&self, end: &JobEnd) -> Option<String> {
        if end.outcome != JobOutcome::Completed {
            return None;
        }
        let local_state_hash = self.state().hash(&self.job.hash());
        let certificate = end.certificate.as_deref();
        let certified =
            certificate.map(|encoded| ResultQc::decode_verified(encoded, self.job.roster()));
        let (completed, rounds) = (self.state().completed, self.plan().rounds);
        match certified {
            None => Some("the job ended without a certificate of its last round".into()),
            Some(Err(error)) => {
                Some(format!("the certificate of the last round is invalid: {error}"))
            }
            // A valid certificate for a different state is taken to mean that this node missed the last rounds.
            Some(Ok(last_round)) if last_round.state_hash != local_state_hash => None,
            Some(Ok(_)) if self.plan().next(self.state()).is_none() => None,
            Some(Ok(_)) => Some(format!(
                "{completed} of {rounds} rounds are certified, and their sums do not justify stopping early"
            )),
        }
    }
}
