//! An evaluation round, which sums prediction histograms and losses over the privacy units that are held out of
//! training.

use std::collections::HashSet;

use tributary_data::Persons;
use tributary_dp::Unit;
use tributary_dp::sum::BoundedSum;
use tributary_job::evaluation::{Bins, ScoredModels, measures_person_rows, person_rows_value};
use tributary_job::{OperationPlan, Plan};
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::scoring::{per_record, quality};

use super::padding::ComputedRows;
use super::{Contribution, ContributionError, LocalSum, RoundInput};

pub(super) struct Evaluation;

impl Contribution for Evaluation {
    /// If the privacy unit is the agency, the contribution is the mean over the agency's held-out records.
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let held_out = input.sample()?;
        if let Some(models) = input.operation.per_record {
            return sum_per_record(input, &held_out, models);
        }
        let RoundInput { operation, data, persons, full_parameters, state, .. } = *input;
        let scale = input.job.and_then(|(job, _)| job.plan().person_scale(state));
        // A language model is too slow to score every window of a long document.
        let rows_of = if scale.is_some() { Persons::all_rows_of } else { Persons::rows_of };
        let units: Vec<&[u32]> = match persons {
            None => held_out.chunks(1).collect(),
            Some(persons) => held_out.iter().map(|person| rows_of(persons, *person)).collect(),
        };
        let normalisation = &state.normalisation;
        if let Some(scoring) = input.job.and_then(|(job, _)| job.network_scoring()) {
            let (trainer, parameters) = (&mut *input.trainer, full_parameters);
            let mut network = AppliedNetwork { trainer, parameters, data, normalisation };
            return Ok(finish(network.contribution(&scoring, &units)?, operation, &units));
        }
        // The vector holds two histograms of equal size, followed by the loss and at most one more value.
        let bin_count = (operation.vector_len as usize).saturating_sub(1) / 2;
        let bins = match input.trainer.outputs() {
            1 if operation.version.counts_by_log_odds() => Bins::LogOdds,
            1 => Bins::Probability,
            _ => Bins::Confidence,
        };
        let mut sum = quality::contribution(
            input.trainer,
            full_parameters,
            data,
            &units,
            normalisation,
            (bins, bin_count),
            scale.map(|scale| scale.rows).or(operation.counts_once.then_some(1.0)),
        )?;
        if input.job.is_some_and(|(job, _)| measures_person_rows(job.spec(), operation.version)) {
            let persons = data.persons().ok_or(ContributionError::MissingPersonColumn)?;
            sum =
                sum.followed_by(&BoundedSum::unbounded(vec![sum_person_rows(persons, &held_out)]));
        }
        Ok(finish(sum, operation, &units))
    }

    fn describe_disclosure(&self, plan: &Plan, operation: &OperationPlan) -> String {
        let early_stopping_note = if plan.rules.is_some_and(|rules| rules.patience.is_some()) {
            "; the job ends early once the results stop improving"
        } else {
            ""
        };
        let records = if operation.holdout < 1.0 { "held-out records" } else { "all records" };
        let contents = match operation.per_record {
            None => "",
            Some(ScoredModels::Model) => ", with sums of the model's losses and exact matches",
            Some(ScoredModels::ModelAndBase) => {
                ", with sums of the losses and exact matches of the model and of its pretrained base"
            }
        };
        format!(
            "one masked vector of {} numbers for each of {} evaluations on {records} (up to {} \
             attempts in all){contents}{early_stopping_note}",
            operation.vector_len, plan.schedule.evaluations, operation.attempts,
        )
    }
}

/// Sums [`person_rows_value`] over the persons of the rows `held_out`.
fn sum_person_rows(persons: &Persons, held_out: &[u32]) -> f64 {
    let held_out: HashSet<&u32> = held_out.iter().collect();
    let rows =
        |person| persons.all_rows_of(person).iter().filter(|row| held_out.contains(row)).count();
    (0..persons.len() as u32).map(rows).map(person_rows_value).sum()
}

/// Computes the vector of a language model's evaluation in which each text or person counts once.
fn sum_per_record(
    input: &mut RoundInput<'_>,
    held_out: &[u32],
    models: ScoredModels,
) -> Result<LocalSum, ContributionError> {
    let RoundInput { operation, data, persons, full_parameters, .. } = *input;
    let units: Vec<&[u32]> = match (persons, data.persons().or(data.texts())) {
        (Some(persons), _) => held_out.iter().map(|person| persons.rows_of(*person)).collect(),
        // Without noise, or if the privacy unit is the agency, `held_out` lists rows. All rows of a text or person are on
        // the same side of the split.
        (None, Some(groups)) if operation.release().is_none() || operation.unit == Unit::Silo => {
            let held_out: HashSet<&u32> = held_out.iter().collect();
            let groups = (0..groups.len() as u32).map(|group| groups.rows_of(group));
            groups.filter(|rows| rows.first().is_some_and(|row| held_out.contains(row))).collect()
        }
        (None, _) => held_out.chunks(1).collect(),
    };
    let sum = per_record::contribution(input.trainer, full_parameters, data, &units, models)?;
    Ok(finish(sum, operation, &units))
}

/// Averages the sum if the privacy unit is the agency, and notes how many rows were scored.
fn finish(sum: BoundedSum, operation: &OperationPlan, units: &[&[u32]]) -> LocalSum {
    let sum = if operation.unit == Unit::Silo { sum.into_agency_mean(units.len()) } else { sum };
    LocalSum { rows: ComputedRows::from_units(units), ..sum.into() }
}
