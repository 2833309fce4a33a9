//! The fairness operation, which counts held-out records by group, label and prediction. Its verdict determines whether
//! the direction and attribution rounds follow, which together estimate each agency's influence on the gap between
//! groups.

use super::outline::{PlanInputs, PlanResult};
use super::{Operation, OperationKind, Round, StateAccess};
use crate::fairness::{AttributionInputs, Cells, Gate};
use crate::model::state::{ModelState, StateError};
use crate::plan::{OperationPlan, Plan};
use crate::spec::JobSpec;
use crate::spec::schedule::FAIRNESS_OPERATIONS;

pub(super) struct Fairness;

impl OperationKind for Fairness {
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        let settings = job.spec.fairness.as_ref()?;
        let (cells, attempts) = (Cells::from_spec(job.spec), u32::from(job.max_attempts));
        let parameters =
            job.wide_parameters(cells.coordinates(), cells.norm(), settings.noise_multiplier);
        let holdout = holdout(job);
        let plan = job.plan_measurement(Operation::Fairness, parameters, attempts, holdout);
        Some(plan.map(|plan| OperationPlan { holdout, ..plan }))
    }

    fn state_access(&self, _: &Plan) -> StateAccess {
        StateAccess::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        store_sum(round, next);
    }
}

/// Returns the fraction of privacy units that is held out.
pub(super) fn holdout(job: &PlanInputs<'_>) -> f64 {
    job.spec.evaluation.map_or(0.0, |evaluation| evaluation.holdout)
}

/// Appends the round's sum to the state `next` and leaves the model's parameters unchanged. The sum determines whether
/// and how the job continues.
pub(super) fn store_sum(round: &Round<'_>, next: &mut ModelState) {
    next.completed += 1;
    next.kept_sums.get_or_insert_default().push(round.sum.to_vec());
}

/// Builds the job's fairness gate, if it has one. `n` is the number of agencies assumed to add noise.
pub(crate) fn gate(spec: &JobSpec, planned: &[OperationPlan], n: u16) -> Option<Gate> {
    let settings = spec.fairness.as_ref()?;
    let round = planned.iter().find(|planned| planned.operation == Operation::Fairness)?;
    Some(Gate {
        spec: settings.clone(),
        groups: spec.data.groups.clone(),
        scale: round.scale(),
        sigma: round.noise_in_units(usize::from(n)),
        // A privacy unit with several records contributes their mean, so it never weighs more than one record.
        weight: 1.0,
    })
}

impl Plan {
    /// Returns the plan of the fairness round, if the job has one.
    #[must_use]
    pub fn fairness(&self) -> Option<&OperationPlan> {
        self.for_operation(Operation::Fairness)
    }

    /// Returns whether the fairness round's verdict ends the job early, because the model passed or there is no gap
    /// between groups to attribute.
    #[must_use]
    pub fn is_ended_by_fairness_verdict(&self, state: &ModelState) -> bool {
        let first = state.kept_sums.as_ref().and_then(|sums| sums.first());
        let gate_and_sum = self.gate.as_ref().zip(first);
        state.completed < self.rounds
            && gate_and_sum.is_some_and(|(gate, sum)| !gate.leaves_a_gap(sum))
    }

    /// Checks that a received or stored state has one sum per completed fairness, direction, attribution or analysis
    /// round, and no sum from after the verdict ended the job.
    ///
    /// # Errors
    /// A description of the mismatch.
    pub fn check_fairness(&self, state: &ModelState) -> Result<(), StateError> {
        let refuse = |text: &str| Err(StateError(text.to_owned()));
        let (gate, sums) = match (&self.gate, &state.kept_sums) {
            (_, Some(sums)) if self.is_analysis && sums.len() == state.completed as usize => {
                return Ok(());
            }
            _ if self.is_analysis => {
                return refuse("the analysis sums do not match the number of rounds");
            }
            (_, sums) if self.measures_tails() => {
                let lengths = sums.iter().flatten().map(Vec::len);
                let fits = lengths.eq(self.stored_sum_lengths());
                return if fits {
                    Ok(())
                } else {
                    refuse("the sums of the tail rounds are missing")
                };
            }
            (None, None) => return Ok(()),
            (Some(gate), Some(sums)) => (gate, sums),
            (None, Some(_)) => {
                return refuse("has fairness sums, but the job has no fairness gate");
            }
            (Some(_), None) => {
                return refuse("has no fairness sums, but the job has a fairness gate");
            }
        };
        let lengths = self.stored_sum_lengths().into_iter();
        let fits = sums.iter().zip(lengths).all(|(sum, length)| sum.len() == length);
        if sums.len() != self.schedule.fairness_rounds_in(state.completed) as usize || !fits {
            return refuse("the fairness sums do not match the number of rounds");
        }
        match sums.as_slice() {
            [first, _, ..] if !gate.leaves_a_gap(first) => {
                refuse("has rounds after the fairness verdict that ended the job")
            }
            _ => Ok(()),
        }
    }

    /// Returns the lengths of the fairness or analysis sums that a state stores, in order.
    pub(crate) fn stored_sum_lengths(&self) -> Vec<usize> {
        if self.measures_tails() {
            return crate::calibration::TailRounds::STORED_LENGTHS.to_vec();
        }
        if self.is_analysis {
            return vec![self.main.vector_len as usize; self.rounds as usize];
        }
        let planned = FAIRNESS_OPERATIONS.into_iter().filter_map(|kind| self.for_operation(kind));
        planned.map(|planned| planned.vector_len as usize).collect()
    }

    /// Returns what attribution needs from this plan and a state; `None` before the fairness round.
    pub(crate) fn attribution_inputs<'a>(
        &'a self,
        state: &'a ModelState,
    ) -> Option<AttributionInputs<'a>> {
        Some(AttributionInputs {
            gate: self.gate.as_ref()?,
            fairness_sum: state.kept_sums.as_ref()?.first()?,
            direction_sum: self.direction_sum(state),
            attribution_sum: self.attribution_sum(state),
            clip_norm: self.main.clip_norm_at(state),
            unit: self.main.unit,
            version: self.main.version,
        })
    }

    /// The direction round's sum in a state, divided by its fixed-point scale, and the standard deviation of the noise
    /// in each value.
    pub(crate) fn direction_sum(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        self.decode_with_noise(Operation::Direction, state.kept_sums.as_ref()?.get(1)?)
    }

    /// Returns the attribution round's sum divided by its fixed-point scale, with its noise standard deviation.
    pub(crate) fn attribution_sum(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        self.decode_with_noise(Operation::Attribution, state.kept_sums.as_ref()?.get(2)?)
    }

    /// Converts a sum from fixed-point integers to real numbers. Also returns an upper bound on the noise's standard
    /// deviation: the value for a sum to which all agencies contributed.
    fn decode_with_noise(&self, kind: Operation, sum: &[i64]) -> Option<(Vec<f64>, f64)> {
        let planned = self.for_operation(kind)?;
        let values = sum.iter().map(|value| *value as f64 / planned.scale()).collect();
        Some((values, planned.noise_in_units(usize::from(self.thresholds.n))))
    }
}
