//! A round of fairness: counts of held-out records by group, label and prediction. What follows from it for the job:
//! whether two more rounds explain what it has found.
//!
//! Follows from the plan and a state alone. Knows no rounds of the protocol and no records.

use super::outline::{Derived, Outline};
use super::{Kind, Operation, Reach, Round};
use crate::fairness::{Cells, Gate};
use crate::model::state::{ModelState, StateError};
use crate::plan::{OperationPlan, Plan};
use crate::release::schedule::CHECKS;
use crate::spec::JobSpec;

pub(super) struct Fairness;

impl Kind for Fairness {
    fn plan(&self, job: &Outline<'_>) -> Option<Derived> {
        let asked = job.spec.fairness.as_ref()?;
        let (cells, attempts) = (Cells::of(job.spec), u32::from(job.max_attempts));
        let wide = job.wide(cells.coordinates(), cells.norm(), asked.noise_multiplier);
        let holdout = holdout(job);
        let plan = job.measuring(Operation::Fairness, wide, attempts, holdout);
        Some(plan.map(|plan| OperationPlan { holdout, ..plan }))
    }

    fn reach(&self, _: &Plan) -> Reach {
        Reach::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        keep(round, next);
    }
}

/// Share of the units that is held out.
pub(super) fn holdout(job: &Outline<'_>) -> f64 {
    job.spec.evaluation.map_or(0.0, |evaluation| evaluation.holdout)
}

/// The model stays as it is, and the state carries the sum: whether the job goes on, and what it sums next, follows from
/// it.
pub(super) fn keep(round: &Round<'_>, next: &mut ModelState) {
    next.completed += 1;
    next.kept_sums.get_or_insert_default().push(round.sum.to_vec());
}

/// What follows from the fairness round of a job, if it has one.
pub(crate) fn gate(spec: &JobSpec, planned: &[OperationPlan], n: u16) -> Option<Gate> {
    let asked = spec.fairness.as_ref()?;
    let round = planned.iter().find(|planned| planned.operation == Operation::Fairness)?;
    Some(Gate {
        spec: asked.clone(),
        groups: spec.data.groups.clone(),
        scale: round.scale(),
        sigma: round.noise_in_units(usize::from(n)),
        // Several records of a unit add their mean.
        weight: 1.0,
    })
}

impl Plan {
    /// What the round of fairness computes; `None` if the job has none.
    #[must_use]
    pub fn fairness(&self) -> Option<&OperationPlan> {
        self.of(Operation::Fairness)
    }

    /// Whether the sum of the fairness round ends the job before its last round: the model has passed, or no two groups are
    /// apart whose gap could be explained.
    #[must_use]
    pub fn is_settled(&self, state: &ModelState) -> bool {
        let first = state.kept_sums.as_ref().and_then(|sums| sums.first());
        let judged = self.gate.as_ref().zip(first);
        state.completed < self.rounds && judged.is_some_and(|(gate, sum)| !gate.leaves_a_gap(sum))
    }

    /// Whether a state that a peer sent, or that was stored, can be one of this job: as many sums as its rounds of fairness
    /// have had, and none after they had ended it.
    ///
    /// # Errors
    /// What does not fit.
    pub fn check_fairness(&self, state: &ModelState) -> Result<(), StateError> {
        let refuse = |text: &str| Err(StateError(text.to_owned()));
        let (gate, sums) = match (&self.gate, &state.kept_sums) {
            (_, Some(sums)) if self.is_analysis && sums.len() == state.completed as usize => {
                return Ok(());
            }
            _ if self.is_analysis => {
                return refuse("other sums than the rounds of its analysis have had");
            }
            (None, None) => return Ok(()),
            (Some(gate), Some(sums)) => (gate, sums),
            (None, Some(_)) => return refuse("sums about fairness, in a job without any"),
            (Some(_), None) => return refuse("no sums about fairness, in a job that has them"),
        };
        let lengths = self.check_lengths().into_iter();
        let fits = sums.iter().zip(lengths).all(|(sum, length)| sum.len() == length);
        if sums.len() != self.schedule.checks_in(state.completed) as usize || !fits {
            return refuse("other sums about fairness than its rounds have had");
        }
        match sums.as_slice() {
            [first, _, ..] if !gate.leaves_a_gap(first) => {
                refuse("rounds after its verdict on fairness had ended the job")
            }
            _ => Ok(()),
        }
    }

    /// Values of the sums that a state carries of these rounds, in order.
    pub(crate) fn check_lengths(&self) -> Vec<usize> {
        if self.is_analysis {
            return vec![self.main.vector_len as usize; self.rounds as usize];
        }
        let planned = CHECKS.into_iter().filter_map(|kind| self.of(kind));
        planned.map(|planned| planned.vector_len as usize).collect()
    }

    /// The direction round's sum in a state, in real units, and the standard deviation of the noise in each value.
    pub(crate) fn direction_sum(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        self.in_units(Operation::Direction, state.kept_sums.as_ref()?.get(1)?)
    }

    /// The same of the attribution round.
    pub(crate) fn attribution_sum(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        self.in_units(Operation::Attribution, state.kept_sums.as_ref()?.get(2)?)
    }

    /// With the noise of the whole roster: fewer agencies make less.
    fn in_units(&self, kind: Operation, sum: &[i64]) -> Option<(Vec<f64>, f64)> {
        let planned = self.of(kind)?;
        let values = sum.iter().map(|value| *value as f64 / planned.scale()).collect();
        Some((values, planned.noise_in_units(usize::from(self.thresholds.n))))
    }
}
