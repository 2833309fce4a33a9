//! The schedule that assigns an operation to each round.
//!
//! It is fixed before the first round. A job that stops early has run a prefix of its schedule.

use serde::Serialize;

use crate::operation::Operation;
use crate::serde_defaults::is_default;
use crate::spec::JobSpec;

/// The fairness rounds after the last evaluation. The second and third run only if the model does not pass the fairness
/// gate.
pub const FAIRNESS_OPERATIONS: [Operation; 3] =
    [Operation::Fairness, Operation::Direction, Operation::Attribution];

/// The rounds of a job. The schedule is hashed for jobs with periodic evaluations, so new fields must be omitted from
/// the JSON of older jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Schedule {
    /// Whether a statistics round comes first.
    pub statistics: bool,
    /// Training rounds.
    pub training: u32,
    /// Training rounds between two evaluations. With `None`, there is a single evaluation at the end, or no evaluation
    /// if `evaluations` is 0.
    pub every: Option<u32>,
    /// Evaluation rounds.
    pub evaluations: u32,
    /// Rounds of a job without a model: 1 for a SQL query, and more for some analyses.
    #[serde(skip_serializing_if = "is_default")]
    pub queries: u32,
    /// Number of fairness rounds after the last evaluation; only the first runs if the model passes the fairness gate.
    #[serde(skip_serializing_if = "is_default")]
    pub checks: u32,
}

impl Schedule {
    /// Derives a job's schedule. A job that continues another inherits that job's feature normalisation, and has a
    /// statistics round only to count its rows.
    #[must_use]
    pub fn from_spec(spec: &JobSpec, is_continuation: bool) -> Self {
        let (training, every) = (spec.training.rounds, spec.evaluation.and_then(|e| e.every));
        let evaluations = match (spec.evaluation, every) {
            (None, _) => 0,
            (Some(_), None) => 1,
            (Some(_), Some(every)) => training.div_ceil(every.max(1)),
        };
        let statistics = (spec.needs_statistics() && !is_continuation) || spec.counts_rows();
        let checks = match &spec.fairness {
            None => 0,
            Some(fairness) if !fairness.attribution => 1,
            Some(_) => FAIRNESS_OPERATIONS.len() as u32,
        };
        let queries =
            spec.analysis_shape().map_or(u32::from(spec.is_query()), |shape| shape.rounds);
        Self { statistics, training, every, evaluations, queries, checks }
    }

    /// Returns the total number of rounds of all operations.
    #[must_use]
    pub fn rounds(&self) -> u32 {
        self.rounds_before_fairness() + self.checks
    }

    /// Returns the number of rounds up to and including the last evaluation.
    fn rounds_before_fairness(&self) -> u32 {
        u32::from(self.statistics) + self.training + self.evaluations + self.queries
    }

    /// Returns the operation of a round (counted from 0); `None` past the last.
    #[must_use]
    pub fn operation(&self, round: u32) -> Option<Operation> {
        if round >= self.rounds() {
            return None;
        }
        if self.queries > 0 {
            return Some(Operation::Query);
        }
        if let Some(check) = round.checked_sub(self.rounds_before_fairness()) {
            return FAIRNESS_OPERATIONS.get(check as usize).copied();
        }
        let Some(index) = round.checked_sub(u32::from(self.statistics)) else {
            return Some(Operation::Statistics);
        };
        let last = round + 1 == self.rounds_before_fairness();
        // Rounds repeat in cycles of `every` training rounds and one evaluation.
        let due =
            self.every.is_some_and(|every| (index + 1).is_multiple_of(every.saturating_add(1)));
        let evaluates = self.evaluations > 0 && (last || due);
        Some(if evaluates { Operation::Evaluation } else { Operation::Training })
    }

    /// Returns how many of these rounds have the operation with this name.
    pub fn count_in(&self, name: &str, rounds: std::ops::Range<u32>) -> u32 {
        rounds.map_while(|round| self.operation(round)).filter(|kind| kind.name() == name).count()
            as u32
    }

    /// Returns the number of evaluations among the first `rounds` rounds.
    #[must_use]
    pub fn evaluations_in(&self, rounds: u32) -> u32 {
        if rounds >= self.rounds_before_fairness() {
            return self.evaluations;
        }
        let after_statistics = rounds.saturating_sub(u32::from(self.statistics));
        self.every.map_or(0, |every| after_statistics / every.saturating_add(1))
    }

    /// Returns the number of training rounds among the first `rounds` rounds.
    #[must_use]
    pub fn training_rounds_in(&self, rounds: u32) -> u32 {
        let rounds = rounds.min(self.rounds_before_fairness());
        let after_statistics = rounds.saturating_sub(u32::from(self.statistics));
        after_statistics.saturating_sub(self.evaluations_in(rounds)).min(self.training)
    }

    /// Returns the number of fairness rounds among the first `rounds` rounds.
    #[must_use]
    pub fn fairness_rounds_in(&self, rounds: u32) -> u32 {
        rounds.saturating_sub(self.rounds_before_fairness()).min(self.checks)
    }

    /// Returns the total number of training rounds before the evaluation with the zero-based index `evaluation`.
    #[must_use]
    pub fn trained_before(&self, evaluation: u32) -> u32 {
        match self.every {
            Some(every) => every.saturating_mul(evaluation.saturating_add(1)).min(self.training),
            None => self.training,
        }
    }

    /// Returns the number of rounds, including statistics and evaluation rounds, needed to complete `trained` training
    /// rounds.
    #[must_use]
    pub fn rounds_up_to(&self, trained: u32) -> u32 {
        let interleaved_evaluations =
            self.every.map_or(0, |every| trained.saturating_sub(1) / every.max(1));
        u32::from(self.statistics).saturating_add(trained).saturating_add(interleaved_evaluations)
    }

    /// Returns the number of evaluation attempts for which privacy budget is reserved. A round may take up to
    /// `max_attempts`, and the whole job has `spare` extra attempts. Each evaluation gets one attempt, and all of them
    /// share `max(spare, max_attempts - 1)` retries, up to a total of `evaluations * max_attempts` attempts.
    #[must_use]
    pub fn evaluation_attempts(&self, max_attempts: u16, spare: u32) -> u32 {
        let max_total = self.evaluations.saturating_mul(u32::from(max_attempts));
        let shared = spare.max(u32::from(max_attempts).saturating_sub(1));
        if self.evaluations == 0 {
            0
        } else {
            max_total.min(self.evaluations.saturating_add(shared))
        }
    }
}

#[cfg(test)]
mod tests;
