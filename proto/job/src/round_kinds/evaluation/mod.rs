//! The evaluation operation, which sums counts and losses on held-out records. Its results determine early stopping and
//! the best parameters. Both decisions are computed from the plan and the model state alone.

use serde::{Deserialize, Serialize};
use tributary_dp::{ReleaseParameters, Unit};

use super::outline::{PlanInputs, PlanResult};
use super::{Operation, OperationKind, Round, StateAccess};
use crate::evaluation::{
    Bins, EvaluationMetrics, Keep, LOSS_CAP, Metric, NetworkScoring, Pairing, RECORD_NORM,
    ScoredModels, SelectionRules, TaskCounts, measures_person_rows,
};
use crate::model::history::BestEvaluation;
use crate::model::state::{ModelState, StateError};
use crate::plan::{OperationPlan, Plan};
use crate::spec::JobSpec;

/// One evaluation round as it is reported.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EvaluationPoint {
    /// The index among all rounds of the job, counted from 0.
    pub round: u32,
    /// Number of training rounds before this evaluation.
    pub trained: u32,
    /// The metrics with 95 % intervals that hold for this evaluation taken alone; absent if noise dominates the sum.
    pub measured: Option<EvaluationMetrics>,
    /// The metrics with intervals that hold simultaneously for all planned evaluations.
    pub among_all: Option<EvaluationMetrics>,
}

/// Which parameters are released, and how they were chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ModelSelection {
    /// Number of training rounds that produced the released parameters.
    pub trained: u32,
    /// The evaluation (counted from 0) that measured the released parameters; `None` if none did.
    pub evaluation: Option<u32>,
    /// Number of planned evaluations, all of which could influence the selection.
    pub planned_evaluations: u32,
    /// Whether early stopping ended the job before its last planned round.
    pub stopped: bool,
}

/// Minimum number of held-out persons at which an evaluation counts each person once. Counting a person once means that
/// the person contributes the mean of their records. The alternative, clipping the sum of their records, biases the
/// measured accuracy by up to 2 percentage points. Counting each person once avoids this bias but lowers the
/// signal-to-noise ratio. Below this minimum, the added error from noise exceeds the bias.
const MIN_PERSONS_TO_COUNT_ONCE: f64 = 5000.0;

pub(super) struct Evaluation;

impl OperationKind for Evaluation {
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        let settings = job.spec.evaluation?;
        let (dimension, noise_multiplier) = (
            crate::evaluation::vector_len(&settings, job.spec, job.version),
            settings.noise_multiplier,
        );
        let spare = job.spec.secure_aggregation.spare_attempts;
        let attempts = job.schedule.evaluation_attempts(job.max_attempts, spare);
        let (holdout, personal) = (settings.holdout, job.personal.cloned());
        let scoring = NetworkScoring::for_rounds(job.spec, job.version);
        let norm = match TaskCounts::for_job(job.spec) {
            Some(counts) => counts.record_norm(),
            None => scoring.map_or(RECORD_NORM, |scoring| scoring.record_norm()),
        };
        let has_second_model = job.spec.has_compared_model();
        let pairing = (has_second_model && !settings.is_per_record())
            .then(|| Pairing::new(job.spec.compared_with.is_some(), norm));
        let parameters = match pairing {
            None => job.wide_parameters(dimension, norm, noise_multiplier),
            Some(pairing) => {
                let (dimension, norm) = (pairing.vector_len(dimension), pairing.norm(norm));
                // A unit adds up to the pairing's weight to a coordinate, which may exceed 1.
                let room = Some(pairing.weight * job.max_coordinate_total(1.0, holdout));
                ReleaseParameters { room, ..job.wide_parameters(dimension, norm, noise_multiplier) }
            }
        };
        let (parameters, attempts) = if settings.pays_once() {
            (job.adapt_to_cohort(parameters), 1)
        } else {
            (parameters, attempts)
        };
        let plan = job.plan_measurement(Operation::Evaluation, parameters, attempts, holdout);
        // Until they are trained, adapters leave their base unchanged.
        let is_tuned = job.spec.model.base_files().is_some()
            && (job.is_continuation || !job.spec.only_evaluates());
        let models = if is_tuned || has_second_model {
            ScoredModels::ModelAndBase
        } else {
            ScoredModels::Model
        };
        let per_record = settings.is_per_record().then_some(models);
        Some(plan.map(|plan| OperationPlan { holdout, per_record, pairing, personal, ..plan }))
    }

    fn state_access(&self, _: &Plan) -> StateAccess {
        StateAccess::Outline
    }

    /// Records the evaluation and leaves the model unchanged.
    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        next.completed += 1;
        round.plan.record_evaluation(next, round.sum);
    }
}

impl Plan {
    /// Returns the plan of the evaluation rounds, if the job has any.
    pub(crate) fn evaluation(&self) -> Option<&OperationPlan> {
        self.for_operation(Operation::Evaluation)
    }

    /// Identifies the parameters that would be released as the model if the job ended in this state.
    #[must_use]
    pub fn model_selection(&self, state: &ModelState) -> ModelSelection {
        let (completed_evaluations, planned_evaluations) =
            (self.schedule.evaluations_in(state.completed), self.schedule.evaluations);
        let trained = self.schedule.training_rounds_in(state.completed);
        let best = state.evaluations.as_ref().and_then(|e| e.best.as_ref());
        let last = completed_evaluations
            .checked_sub(1)
            .filter(|e| self.schedule.trained_before(*e) == trained);
        let evaluation = best.map(|best| best.evaluation).or(last);
        let trained = evaluation.map_or(trained, |e| self.schedule.trained_before(e));
        ModelSelection {
            trained,
            evaluation,
            planned_evaluations,
            stopped: self.stops_early(state),
        }
    }

    /// Returns how many of the `completed` rounds contributed to the parameters that would now be released. The count
    /// ends at the training round that produced those parameters; for a query, all rounds count. `evaluations` are the
    /// certified fixed-point sums so far.
    #[must_use]
    pub fn contributing_rounds(&self, completed: u32, evaluations: &[Vec<i64>]) -> u32 {
        if self.schedule.queries > 0 {
            return completed;
        }
        let rules = self.rules.as_ref().filter(|rules| rules.keep == Keep::Best);
        let best = rules.and_then(|rules| u32::try_from(rules.evaluate(evaluations).best?).ok());
        let trained = match best {
            Some(best) => self.schedule.trained_before(best),
            None => self.schedule.training_rounds_in(completed),
        };
        self.schedule.rounds_up_to(trained).min(completed)
    }

    /// Whether the evaluations so far end the job before its last round.
    #[must_use]
    pub fn stops_early(&self, state: &ModelState) -> bool {
        let history = self.rules.as_ref().zip(state.evaluations.as_ref());
        // Only an evaluation round can stop a job. Check that first, because the stopping rule reads every sum so far.
        let last = state.completed.checked_sub(1).and_then(|round| self.operation(round));
        state.completed < self.rounds
            && last.is_some_and(|last| last.operation.is_evaluation())
            && history.is_some_and(|(rules, e)| rules.evaluate(&e.sums).stops)
    }

    /// Checks that a received or stored state has one sum per completed evaluation, and the best evaluation that those
    /// sums imply.
    ///
    /// # Errors
    /// A description of the mismatch.
    pub fn check_evaluations(&self, state: &ModelState) -> Result<(), StateError> {
        let refuse = |text: &str| Err(StateError(text.to_owned()));
        let (rules, evaluations) = match (&self.rules, &state.evaluations) {
            (None, None) => return Ok(()),
            (Some(rules), Some(evaluations)) => (rules, evaluations),
            (None, Some(_)) => {
                return refuse("has evaluations, but the job has no periodic evaluations");
            }
            (Some(_), None) => {
                return refuse("has no evaluations, but the job evaluates periodically");
            }
        };
        let length = self.evaluation().map_or(0, |e| e.vector_len as usize);
        let expected_count = self.schedule.evaluations_in(state.completed) as usize;
        if evaluations.sums.len() != expected_count
            || evaluations.sums.iter().any(|s| s.len() != length)
        {
            return refuse("the number of evaluations does not match the number of rounds");
        }
        let stopping = rules.evaluate(&evaluations.sums);
        let earlier_sums =
            evaluations.sums.split_last().map_or(&[][..], |(_, earlier_sums)| earlier_sums);
        let last = state.completed.checked_sub(1).and_then(|round| self.operation(round));
        let last_was_evaluation = last.is_some_and(|last| last.operation.is_evaluation());
        if rules.evaluate(earlier_sums).stops || (stopping.stops && !last_was_evaluation) {
            return refuse("has rounds after the evaluation that ended the job");
        }
        let best = stopping.best.filter(|_| rules.keep == Keep::Best);
        if evaluations.best.as_ref().map(|b| b.evaluation as usize) != best {
            return refuse("the best evaluation does not match the evaluation sums");
        }
        Ok(())
    }

    /// Keeps an evaluation's sum, and the parameters that it measured if they are the best ones so far.
    fn record_evaluation(&self, next: &mut ModelState, sum: &[i64]) {
        let Some((rules, evaluations)) = self.rules.as_ref().zip(next.evaluations.as_mut()) else {
            return;
        };
        let evaluation = evaluations.sums.len();
        evaluations.sums.push(sum.to_vec());
        let best = rules.evaluate(&evaluations.sums).best;
        if rules.keep == Keep::Best && best == Some(evaluation) {
            let (evaluation, parameters) = (evaluation as u32, next.parameters.clone());
            evaluations.best = Some(BestEvaluation { evaluation, parameters });
        }
    }
}

impl OperationPlan {
    /// Returns the binning scheme of an evaluation sum.
    #[must_use]
    pub fn bins(&self, spec: &JobSpec) -> Bins {
        Bins::from_spec(spec, self.version)
    }

    /// Returns the number of values at the start of an evaluation sum that concern the job's own model.
    #[must_use]
    pub fn metrics_len(&self) -> usize {
        let all = self.vector_len as usize;
        self.pairing.map_or(all, |pairing| pairing.metrics_len(all))
    }

    /// Returns whether all token windows of a text are clipped together as one privacy unit. Without noise there is no
    /// privacy unit, and each window is clipped separately.
    #[must_use]
    pub fn groups_texts(&self, spec: &JobSpec) -> bool {
        self.release().is_some() && self.version.protects_texts() && spec.data.is_language_model()
    }
}

/// Whether evaluation counts each person once. This requires at least `MIN_PERSONS_TO_COUNT_ONCE` held-out persons,
/// estimated as the held-out records divided by the maximum number of records per person.
pub(super) fn counts_once(job: &PlanInputs<'_>) -> bool {
    let held_out = job.spec.evaluation.map_or(0.0, |e| e.holdout) * job.records as f64;
    job.version.counts_persons_once()
        && job.spec.unit() == Unit::Person
        && job.spec.data.has_label()
        && held_out >= MIN_PERSONS_TO_COUNT_ONCE * f64::from(job.spec.data.records_per_person())
}

/// Builds the stopping and selection rules of a job with periodic evaluations. `n` is the number of agencies assumed to
/// add noise.
pub(crate) fn rules(spec: &JobSpec, operation: &OperationPlan, n: u16) -> Option<SelectionRules> {
    let evaluation = spec.evaluation.filter(|e| e.every.is_some())?;
    let stopping = evaluation.stopping;
    // The rules read a loss between 0 and `LOSS_CAP`.
    let bounds = NetworkScoring::for_rounds(spec, operation.version).map(|s| s.loss_bounds());
    let unit = bounds.map_or(1.0, |(min, max)| (max - min) / LOSS_CAP);
    Some(SelectionRules {
        metric: stopping.map_or(Metric::LogLoss, |s| s.metric),
        patience: stopping.map(|s| s.patience),
        min_improvement: stopping.and_then(|s| s.min_improvement).map(|gain| gain / unit),
        keep: evaluation.keep.unwrap_or_default(),
        bins: operation.bins(spec),
        scale: operation.scale(),
        sigma: spec
            .continuation
            .and_then(|kept| kept.selection_noise)
            .unwrap_or_else(|| operation.noise_in_units(usize::from(n))),
        has_own_loss: spec.model.has_own_loss(),
        unread_values: usize::from(measures_person_rows(spec, operation.version))
            + (operation.vector_len as usize - operation.metrics_len()),
    })
}

#[cfg(test)]
mod tests;
