//! Chooses the kind of each attempt: as little noise as possible, without putting the job at risk.
//!
//! A round is first tried with noise for its whole cohort. If that attempt fails, the retry tolerates dropouts, and so do
//! the following rounds until enough of them in a row had none. That number doubles with each failure, so a job on an
//! unreliable network loses few attempts and then runs with the noise for the fewest survivors.
//!
//! Privacy does not depend on this choice: nodes check each attempt against the plan themselves.

use serde::{Deserialize, Serialize};
use tributary_job::{AttemptKind, AttemptPlan, Job, OperationPlan, PlanError};

/// Rounds without a dropout that it takes to try the whole cohort again after the first failure.
const FIRST_BACKOFF: u32 = 4;

/// Minimum attempts per round for the first to be a whole-cohort attempt, so that two dropout-tolerant attempts remain.
const MIN_ATTEMPTS: u16 = 3;

/// The history on which the choice of the next attempt depends. It is part of the coordinator's snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AttemptPolicy {
    /// Whether agencies may have been charged for the current round's only charged attempt. It is set when the attempt
    /// begins, so that it survives a crash.
    is_paid: bool,
    /// Training rounds that stayed empty.
    empty_rounds: u32,
    /// The number of consecutive empty rounds immediately before the current one.
    empty_in_a_row: u16,
    /// Rounds without a dropout that were required after the last failure.
    backoff: u32,
    /// The number of dropout-free rounds that are still required before the next whole-cohort attempt.
    calm_rounds_needed: u32,
}

/// The attempt that is about to begin.
#[derive(Debug, Clone, Copy)]
pub struct NextAttempt<'a> {
    /// The plan of its round.
    pub operation: &'a OperationPlan,
    /// The attempt's number within the round, from 0.
    pub number: u16,
    /// The number of agencies that are invited.
    pub cohort: usize,
    /// The number of possibly charged attempts so far, minus the number of certified rounds.
    pub repeated: u32,
}

/// Why no further attempt can begin.
#[derive(Debug, thiserror::Error)]
pub enum AttemptError {
    /// The job has lost more paid attempts than its plan allows.
    #[error(
        "all {0} spare attempts of the plan are spent: {0} training rounds stayed empty, and one more failed after \
         agencies had paid for it"
    )]
    SpareAttemptsSpent(u32),
    /// This many paid attempts failed in a row.
    #[error("training failed {0} times in a row after agencies had paid for the attempt")]
    FailsRepeatedly(u16),
    /// The attempt cannot be derived.
    #[error(transparent)]
    Plan(#[from] PlanError),
}

impl AttemptPolicy {
    /// Chooses an attempt and notes that it begins.
    ///
    /// # Errors
    /// If the round could only stay empty, and no further round may.
    pub fn begin(&mut self, job: &Job, next: NextAttempt<'_>) -> Result<AttemptPlan, AttemptError> {
        let plan = job.plan();
        if self.is_paid && self.empty_rounds >= plan.max_empty_rounds {
            return Err(AttemptError::SpareAttemptsSpent(plan.max_empty_rounds));
        }
        // A persistent failure, such as an overflowing model, ends the job after as many empty rounds as a repeated
        // round has attempts.
        if self.is_paid && self.empty_in_a_row + 1 >= plan.max_attempts {
            return Err(AttemptError::FailsRepeatedly(self.empty_in_a_row + 1));
        }
        let attempt = plan.attempt(next.operation, self.choose(job, next), next.cohort)?;
        self.is_paid = plan.pays_once(next.operation);
        Ok(attempt)
    }

    fn choose(&self, job: &Job, next: NextAttempt<'_>) -> AttemptKind {
        let plan = job.plan();
        if self.is_paid {
            return AttemptKind::Empty;
        }
        // The second half of the spare attempts is kept for failures that a tolerant attempt would have, too.
        let lost = self.empty_rounds.saturating_add(next.repeated);
        let spare =
            if plan.max_empty_rounds > 0 { plan.max_empty_rounds } else { job.spare_attempts() };
        let can_retry = plan.max_attempts >= MIN_ATTEMPTS && lost.saturating_mul(2) < spare;
        let is_calm = next.number == 0 && self.calm_rounds_needed == 0;
        if can_retry
            && is_calm
            && plan.allows(next.operation, AttemptKind::WholeCohort, next.cohort)
        {
            AttemptKind::WholeCohort
        } else {
            AttemptKind::Tolerant
        }
    }

    /// Notes a failed attempt. `granted` says whether agencies were allowed to upload, which is when they pay.
    pub fn record_abort(&mut self, kind: AttemptKind, granted: bool) {
        if kind != AttemptKind::Empty && !granted {
            self.is_paid = false;
        }
        if kind == AttemptKind::WholeCohort {
            self.backoff = self.backoff.saturating_mul(2).max(FIRST_BACKOFF);
            self.calm_rounds_needed = self.backoff;
        }
    }

    /// Notes a certified round.
    pub fn record_certified(&mut self, kind: AttemptKind, had_dropouts: bool) {
        self.is_paid = false;
        let is_empty = kind == AttemptKind::Empty;
        self.empty_rounds += u32::from(is_empty);
        self.empty_in_a_row = if is_empty { self.empty_in_a_row + 1 } else { 0 };
        self.calm_rounds_needed =
            if had_dropouts { self.backoff } else { self.calm_rounds_needed.saturating_sub(1) };
    }

    /// Training rounds that stayed empty.
    #[must_use]
    pub fn empty_rounds(&self) -> u32 {
        self.empty_rounds
    }

    /// Whether the history is still in its initial state, so that a snapshot can omit it.
    #[must_use]
    pub fn is_initial(&self) -> bool {
        *self == Self::default()
    }
}
