//! Puts a job through admission control without accepting it, so that a node can tell its operator what would happen.
//!
//! A trial reads no record, reserves nothing and has no output.

use tributary_job::RunnableJob;
use tributary_wire::session::RefusalCode;

use crate::engine::{Engine, Now};

/// What a node would do with a job. Each text is the reason, for the node's operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialOutcome {
    /// The job would run at once.
    Accepted(String),
    /// The job would wait for a data steward.
    NeedsSteward(String),
    /// The job would wait for something else, such as a permitted hour.
    Waits(RefusalCode, String),
    /// The job would be refused.
    Refused(RefusalCode, String),
}

impl Engine {
    /// Returns what this node would do if the aggregator offered it a job now.
    pub fn try_admission(&self, now: &Now, job: &RunnableJob) -> TrialOutcome {
        match self.admit_on_trial(now, job) {
            Ok(grounds) => TrialOutcome::Accepted(grounds.to_string()),
            Err(deferral) if deferral.needs_steward => TrialOutcome::NeedsSteward(deferral.local),
            Err(deferral) if deferral.is_temporary() => {
                TrialOutcome::Waits(deferral.code, deferral.local)
            }
            Err(deferral) => TrialOutcome::Refused(deferral.code, deferral.local),
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_wire::session::JobDecision;

    use super::*;
    use crate::fixtures::{Federation, JOB, policy};
    use crate::policy::{Approval, Policy};

    #[test]
    fn trial_agrees_with_the_offer_and_reserves_nothing() {
        let needs_approval = Approval { required: true, ..Approval::not_required() };
        for policy in [
            policy(),
            Policy { approval: needs_approval, ..policy() },
            Policy { max_epsilon_per_year: 0.5, ..policy() },
        ] {
            let mut federation = Federation::new(JOB);
            federation.engines[0].set_policy(policy);
            let job = crate::fixtures::runnable(&federation.job);
            let outcome = federation.engines[0].try_admission(&federation.time, &job);
            assert_eq!(federation.engines[0].ledger().head().length, 1);
            match (outcome, federation.answer(0)) {
                (TrialOutcome::Accepted(_), JobDecision::Accepted) => {}
                (TrialOutcome::NeedsSteward(_), JobDecision::Refused { code, .. }) => {
                    assert_eq!(code, RefusalCode::NotApproved);
                }
                (TrialOutcome::Refused(expected, _), JobDecision::Refused { code, .. }) => {
                    assert_eq!(
                        (code, expected),
                        (RefusalCode::BudgetSpent, RefusalCode::BudgetSpent)
                    );
                }
                other => panic!("{other:?}"),
            }
        }
    }
}
