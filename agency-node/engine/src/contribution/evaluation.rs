//! A round of evaluation: counts and losses of the units that are held out of training.

use tributary_dp::Unit;
use tributary_job::evaluation::Bins;
use tributary_job::{OperationPlan, Plan};
use tributary_training::scoring::quality;

use super::{Contribution, ContributionError, RoundInput, Sum, mean};

pub(super) struct Evaluation;

impl Contribution for Evaluation {
    /// If the privacy unit is the agency, the contribution is the mean over its records.
    fn sum(&self, at: &mut RoundInput<'_>) -> Result<Sum, ContributionError> {
        let held = at.sample()?;
        let RoundInput { operation, data, persons, whole, state, .. } = *at;
        let units: Vec<&[u32]> = match persons {
            None => held.chunks(1).collect(),
            Some(persons) => held.iter().map(|person| persons.rows_of(*person)).collect(),
        };
        let count = (operation.vector_len as usize).saturating_sub(1) / 2;
        let bins = match at.trainer.outputs() {
            1 if operation.version.counts_by_log_odds() => Bins::LogOdds,
            1 => Bins::Probability,
            _ => Bins::Confidence,
        };
        let norm = &state.normalisation;
        let sum = quality::contribution(
            at.trainer,
            whole,
            data,
            &units,
            norm,
            (bins, count),
            operation.counts_once,
        )?;
        let values = if operation.unit == Unit::Silo { mean(sum, held.len()) } else { sum };
        Ok(Sum { values, ..Sum::default() })
    }

    fn leaves(&self, plan: &Plan, operation: &OperationPlan) -> String {
        let ends = match plan.rules.is_some_and(|rules| rules.patience.is_some()) {
            true => "; the job ends early once they stop improving",
            false => "",
        };
        format!(
            "one masked vector of {} numbers for each of {} evaluations on held-out records (up to {} \
             attempts in all){ends}",
            operation.vector_len, plan.schedule.evaluations, operation.attempts
        )
    }
}
