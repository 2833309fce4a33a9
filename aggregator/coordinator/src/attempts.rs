//! Chooses the kind of each attempt, to add as little noise as possible without risking the job's completion.
//!
//! A round is first tried as a whole-cohort attempt, whose noise assumes that no agency drops out. If that attempt
//! fails, the retry is dropout-tolerant, and so are the following rounds until enough consecutive rounds have finished
//! without a dropout. The required number of dropout-free rounds doubles with each failed whole-cohort attempt, so a
//! job on an unreliable network has only a few failed attempts before it runs mostly with noise calibrated for the
//! minimum number of survivors.
//!
//! Where the plan charges privacy budget only once per round, a round whose charged attempt fails is completed as an
//! empty round, which leaves the model unchanged.
//!
//! Privacy does not depend on the kind of attempt that is chosen: nodes check each attempt against the plan themselves.

use serde::{Deserialize, Serialize};
use tributary_job::{AttemptKind, AttemptPlan, Job, OperationPlan, PlanError};

use crate::record::RoundEntry;

/// Dropout-free rounds required between a job's first failed whole-cohort attempt and its next whole-cohort attempt.
const INITIAL_BACKOFF_ROUNDS: u32 = 4;

/// A round begins with a whole-cohort attempt only if the plan allows at least this many attempts per round, so that
/// two dropout-tolerant attempts remain.
const MIN_ATTEMPTS: u16 = 3;

/// The history on which the choice of the next attempt depends. It is part of the coordinator's snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AttemptPolicy {
    /// Whether agencies may already have charged privacy budget for the current round, where the plan allows only one
    /// charged attempt per round. It is set when the attempt begins, so that it survives a crash.
    is_paid: bool,
    /// The number of empty training rounds so far.
    empty_rounds: u32,
    /// The value of `empty_rounds` when the job was last held because of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    empty_at_hold: Option<u32>,
    /// The number of consecutive empty rounds immediately before the current one.
    empty_in_a_row: u16,
    /// The value to which a dropout resets `calm_rounds_needed`. It doubles with each failed whole-cohort attempt.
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
    pub cohort_size: usize,
    /// The number of possibly charged attempts so far, minus the number of certified rounds.
    pub repeated: u32,
}

/// Why no further attempt can begin.
#[derive(Debug, thiserror::Error)]
pub enum AttemptError {
    /// More charged attempts have failed than the job's plan allows.
    #[error(
        "all {0} spare attempts of the plan are spent: {0} training rounds left the model unchanged, and one more \
         failed after agencies had charged privacy budget for it"
    )]
    SpareAttemptsSpent(u32),
    /// The plan's number of empty rounds has been reached since the job began or was last held for this reason. The job
    /// goes on if a user resumes it.
    #[error(
        "{0} training rounds left the model unchanged, and one more failed after agencies had paid for it"
    )]
    TooManyEmptyRounds(u32),
    /// This many consecutive charged attempts failed.
    #[error(
        "training failed {0} times in a row after agencies had charged privacy budget for the attempt"
    )]
    FailsRepeatedly(u16),
    /// The attempt's parameters cannot be derived from the plan.
    #[error(transparent)]
    Plan(#[from] PlanError),
}

impl AttemptPolicy {
    /// Chooses the next attempt and records that it has begun.
    ///
    /// # Errors
    /// Fails if the round would have to be empty and the plan allows no further empty round.
    pub fn begin(&mut self, job: &Job, next: NextAttempt<'_>) -> Result<AttemptPlan, AttemptError> {
        let plan = job.plan();
        // A lost evaluation leaves the model without metrics, and is no reason to end the job.
        let loses_training = self.is_paid && next.operation.operation.is_training();
        if loses_training && self.empty_rounds >= job.plan().max_total_empty_rounds() {
            return Err(AttemptError::SpareAttemptsSpent(self.empty_rounds));
        }
        // A persistent failure, such as model parameters that become non-finite, ends the job once charged attempts
        // have failed in `max_attempts` consecutive rounds.
        if loses_training && self.empty_in_a_row + 1 >= plan.max_attempts {
            return Err(AttemptError::FailsRepeatedly(self.empty_in_a_row + 1));
        }
        let since_hold = self.empty_rounds.saturating_sub(self.empty_at_hold.unwrap_or(0));
        if loses_training && since_hold >= plan.max_empty_rounds {
            self.empty_at_hold = Some(self.empty_rounds);
            return Err(AttemptError::TooManyEmptyRounds(self.empty_rounds));
        }
        let attempt = plan.attempt(next.operation, self.choose(job, next), next.cohort_size)?;
        self.is_paid = plan.pays_once(next.operation);
        Ok(attempt)
    }

    fn choose(&self, job: &Job, next: NextAttempt<'_>) -> AttemptKind {
        let plan = job.plan();
        if self.is_paid {
            return AttemptKind::Empty;
        }
        // Whole-cohort attempts may use only half of the spare attempts. The rest is reserved for failures that would
        // also break a dropout-tolerant attempt.
        let lost_attempts = self.empty_rounds.saturating_add(next.repeated);
        let spare_attempts =
            if plan.max_empty_rounds > 0 { plan.max_empty_rounds } else { job.spare_attempts() };
        let can_retry =
            plan.max_attempts >= MIN_ATTEMPTS && lost_attempts.saturating_mul(2) < spare_attempts;
        let is_first_try_without_backoff = next.number == 0 && self.calm_rounds_needed == 0;
        if can_retry
            && is_first_try_without_backoff
            && plan.allows(next.operation, AttemptKind::WholeCohort, next.cohort_size)
        {
            AttemptKind::WholeCohort
        } else {
            AttemptKind::Tolerant
        }
    }

    /// Records a failed attempt. `granted` is true if agencies were allowed to upload, which is when they charge their
    /// privacy budgets.
    pub fn record_abort(&mut self, kind: AttemptKind, granted: bool) {
        if kind != AttemptKind::Empty && !granted {
            self.is_paid = false;
        }
        if kind == AttemptKind::WholeCohort {
            self.backoff = self.backoff.saturating_mul(2).max(INITIAL_BACKOFF_ROUNDS);
            self.calm_rounds_needed = self.backoff;
        }
    }

    /// Keeps the current round's lost attempt, if it has one, from continuing a series of failures. The attempt still
    /// uses up one of the plan's spare attempts.
    pub fn excuse_lost_attempt(&mut self) {
        if self.is_paid {
            self.empty_in_a_row = 0;
        }
    }

    /// Records a certified round.
    pub fn record_certified(&mut self, round: &RoundEntry) {
        self.is_paid = false;
        let is_empty = round.attempt_kind == AttemptKind::Empty && !round.is_lost_evaluation();
        let had_dropouts = !round.dropped.is_empty();
        self.empty_rounds += u32::from(is_empty);
        self.empty_in_a_row = if is_empty { self.empty_in_a_row + 1 } else { 0 };
        self.calm_rounds_needed =
            if had_dropouts { self.backoff } else { self.calm_rounds_needed.saturating_sub(1) };
    }

    /// Records that the job continues after rounds whose history is lost.
    pub fn record_recovery(&mut self) {
        (self.is_paid, self.empty_in_a_row) = (false, 0);
    }

    /// Records that an agency has charged the current round, which allows only one charged attempt.
    pub fn record_charge(&mut self) {
        self.is_paid = true;
    }

    /// Whether the next attempt is an empty one that closes an evaluation.
    #[must_use]
    pub fn closes_evaluation(&self, operation: &OperationPlan) -> bool {
        self.is_paid && operation.operation.is_evaluation()
    }

    /// Returns the number of empty training rounds so far.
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
