//! An evaluation round, which sums prediction histograms and losses over the privacy units that are held out of
//! training, and for a second model the differences in loss.

use std::borrow::Cow;
use std::collections::HashSet;

use tributary_data::{Dataset, Persons};
use tributary_dp::Unit;
use tributary_dp::sum::BoundedSum;
use tributary_job::evaluation::{Bins, TaskCounts, person_rows_value};
use tributary_job::{Job, OperationPlan};
use tributary_training::scoring::event_times::EventCounts;
use tributary_training::scoring::model_pair::Model;
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::scoring::{per_record, quality};
use tributary_training::trainer::{Trainer, TrainerError};

use super::padding::ComputedRows;
use super::{Contribution, ContributionError, LocalSum, RoundInput, base_parameters, with_pair};

pub(super) struct Evaluation;

impl Contribution for Evaluation {
    /// If the privacy unit is the agency, the contribution is the mean over the agency's held-out records.
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let held_out = input.sample()?;
        let RoundInput { operation, data, persons, full_parameters, state, .. } = *input;
        let scale = input.job.and_then(|(job, _)| job.plan().person_scale(state));
        let grouped_rows: Option<Vec<_>> = persons.map(|persons| {
            let rows = |unit: &u32| match scale {
                Some(_) => Cow::Borrowed(persons.all_rows_of(*unit)),
                None if operation.draws_windows() => scored_rows(data, persons, *unit),
                None => Cow::Borrowed(persons.rows_of(*unit)),
            };
            held_out.iter().map(rows).collect()
        });
        let units: Vec<&[u32]> = match &grouped_rows {
            None => held_out.chunks(1).collect(),
            Some(units) => units.iter().map(|rows| &rows[..]).collect(),
        };
        if operation.per_record.is_some() {
            return sum_per_record(input, units);
        }
        let job = input.job.map(|(job, _)| job);
        let min_divisor = scale.map(|scale| scale.rows).or(operation.counts_once.then_some(1.0));
        let person_rows = job
            .filter(|job| job.measures_person_rows())
            .map(|_| data.persons().ok_or(ContributionError::MissingPersonColumn))
            .transpose()?
            .map(|persons| BoundedSum::unbounded(vec![sum_person_rows(persons, &held_out)]));
        let metrics = |trainer: &mut dyn Trainer, model: Model<'_>| {
            let sum = sum_metrics((operation, job), trainer, model, data, &units, min_divisor)?;
            Ok::<_, ContributionError>(person_rows.iter().fold(sum, BoundedSum::followed_by))
        };
        let model = (full_parameters, &state.normalisation);
        let mut sum = metrics(&mut *input.trainer, model)?;
        if let Some(pairing) = operation.pairing {
            let job = job.ok_or(ContributionError::MissingJob)?;
            sum = with_pair((job, state), &mut *input.trainer, model, |pair| {
                if pairing.measures_both {
                    let other = pair.other;
                    sum = sum.followed_by(&metrics(pair.trainer_of_other(), other)?);
                }
                let differences =
                    pair.contribution(data, &units, job.network_scoring().as_ref())?;
                Ok(sum.followed_by(&differences.scaled(pairing.weight)))
            })?;
        }
        Ok(finish(sum, operation, &units))
    }
}

/// Sums one model's counts and losses.
fn sum_metrics(
    (operation, job): (&OperationPlan, Option<&Job>),
    trainer: &mut dyn Trainer,
    (parameters, normalisation): Model<'_>,
    data: &Dataset,
    units: &[&[u32]],
    min_divisor: Option<f64>,
) -> Result<BoundedSum, TrainerError> {
    if let Some(scoring) = job.and_then(Job::network_scoring) {
        let mut network = AppliedNetwork { trainer, parameters, data, normalisation };
        return network.contribution(&scoring, units);
    }
    let bin_count = match data.tasks() {
        // The vector holds two histograms of equal size, followed by the loss and at most one more value.
        [] => operation.metrics_len().saturating_sub(1) / 2,
        tasks => TaskCounts::bins_in(tasks, operation.metrics_len()),
    };
    if let Some(job) = job
        && let Bins::Times { periods } = operation.bins(job.spec())
    {
        let ends = job.spec().model.family().intervals();
        let counts = EventCounts { ends, periods, risks: bin_count / periods as usize };
        return counts.contribution(trainer, parameters, (data, normalisation), units, min_divisor);
    }
    let bins = match trainer.outputs() {
        1 => Bins::LogOdds,
        _ => Bins::Confidence,
    };
    let bins = (bins, bin_count);
    quality::contribution(trainer, parameters, data, units, normalisation, bins, min_divisor)
}

/// Returns as many rows of a text or person as a training round uses, from anywhere among them.
///
/// The sample depends only on the unit's own tokens. It is thus the same in all evaluations, which early stopping compares,
/// and no other unit can change it. All windows seed it, because many texts may begin with the same template.
fn scored_rows<'a>(data: &Dataset, units: &'a Persons, unit: u32) -> Cow<'a, [u32]> {
    let rows = units.rows_of(unit);
    if rows.len() <= units.max_drawn_rows() {
        return Cow::Borrowed(rows);
    }
    let key = rows.iter().fold(0, |key, row| data.window_draws(*row, key)());
    units.draw_rows(unit, data.window_draws(rows[0], key))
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
    held_out: Vec<&[u32]>,
) -> Result<LocalSum, ContributionError> {
    let RoundInput { operation, data, persons, full_parameters, state, .. } = *input;
    let units: Vec<&[u32]> = match (persons, data.persons().or(data.texts())) {
        // Without noise, or if the privacy unit is the agency, `held_out` lists rows. All rows of a text or person are on
        // the same side of the split.
        (None, Some(groups)) if operation.release().is_none() || operation.unit == Unit::Silo => {
            let held_out: HashSet<&u32> = held_out.into_iter().flatten().collect();
            let groups = (0..groups.len() as u32).map(|group| groups.rows_of(group));
            groups.filter(|rows| rows.first().is_some_and(|row| held_out.contains(row))).collect()
        }
        _ => held_out,
    };
    let base = base_parameters(operation, state, full_parameters.len());
    let sum =
        per_record::contribution(input.trainer, full_parameters, data, &units, base.as_deref())?;
    Ok(finish(sum, operation, &units))
}

/// Averages the sum if the privacy unit is the agency, and notes how many rows were scored.
fn finish(sum: BoundedSum, operation: &OperationPlan, units: &[&[u32]]) -> LocalSum {
    let sum = if operation.unit == Unit::Silo { sum.into_agency_mean(units.len()) } else { sum };
    LocalSum { rows: ComputedRows::from_units(units), ..sum.into() }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::DataSpec;

    use super::*;

    /// Returns the positions of the scored windows of texts that differ only in the last of their four windows.
    fn positions(settings: &str, texts: std::ops::Range<u32>) -> Vec<u32> {
        let text = "text = { column = 'text', context = 8, tokenizer.kind = 'bytes' }";
        let spec: DataSpec =
            toml::from_str(&format!("{settings}\nmax_windows_per_text = 1\n{text}")).unwrap();
        let rows: Vec<_> = texts.map(|number| format!("{number},a{number:030}")).collect();
        let table = format!("who,text\n{}\n", rows.join("\n"));
        let data = Dataset::read_csv(table.as_bytes(), &spec).unwrap();
        let units = data.persons().or(data.texts()).unwrap();
        let scored =
            (0..units.len() as u32).flat_map(|unit| scored_rows(&data, units, unit).into_owned());
        scored.map(|row| row % 4).collect()
    }

    #[test]
    fn scored_windows_are_spread_over_a_text_and_independent_of_other_texts() {
        for settings in ["", "person_column = 'who'"] {
            let all = positions(settings, 0..1000);
            assert_eq!(all.len(), 1000);
            for position in 0..4 {
                // The mean is 250, and the standard deviation is 14.
                let count = all.iter().filter(|scored| **scored == position).count();
                assert!((190..310).contains(&count), "{position}: {count}");
            }
            assert_eq!(positions(settings, 1..1000), all[1..]);
        }
    }
}
