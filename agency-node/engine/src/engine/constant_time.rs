//! Pads a round's computation to hide the sample size.
//!
//! Privacy amplification by sampling requires a secret sample. A node's training time would reveal the sample size to
//! the aggregator, and thereby a little about whether each record was sampled. A round therefore computes as many
//! gradients as the largest plausible sample needs, and discards the gradients that were computed only as padding. A
//! pretrained model takes longer for a longer text, so the round's duration still varies with the lengths of the texts.
//!
//! A round on held-out units is padded with scores, so that its duration does not show who is held out.

use std::ops::Range;

use rand_core::RngCore as _;
use tributary_data::{Dataset, Persons};
use tributary_dp::SecretRng;
use tributary_job::evaluation::{Bins, NetworkScoring};
use tributary_job::{ModelState, OperationPlan};
use tributary_training::Trainer;
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::scoring::{per_record, quality};

use crate::contribution::ContributionError;
use crate::contribution::{
    clipped_gradients, clipped_gradients_of_units, merge_parameters, unit_grouping,
};

/// Computes and discards the gradients of `rows` rows in a stratum (a range of row indices) of the table. One
/// stratum has the rows that are in the trainer's cache, and so are faster to process; the other has the remaining
/// rows. Whole privacy units are drawn at random, so that the rows are grouped as in a real sample.
///
/// # Errors
/// Returns errors of the trainer.
pub(super) fn compute_padding(
    (stratum, rows): (Range<usize>, usize),
    operation: &OperationPlan,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    rng: &mut SecretRng,
) -> Result<(), ContributionError> {
    if stratum.is_empty() || rows == 0 {
        return Ok(());
    }
    let sum = match unit_grouping(operation, data)? {
        Some(persons) => {
            let units = draw_units(persons, (&stratum, rows), rng);
            clipped_gradients_of_units(operation, data, trainer, state, &units)?
        }
        None => {
            let random_row = |_| stratum.start as u64 + rng.next_u64() % stratum.len() as u64;
            let mut rows: Vec<u32> = (0..rows).map(random_row).map(|row| row as u32).collect();
            rows.sort_unstable();
            clipped_gradients(operation, None, data, trainer, state, &rows)?
        }
    };
    std::hint::black_box(sum);
    Ok(())
}

/// Scores `count` random rows as an evaluation does, and discards the result. Every privacy unit is equally likely to
/// supply a row, so that one large unit does not decide how long the padding takes. `scoring` is that of a custom network
/// without a label, whose rows take several passes each.
///
/// # Errors
/// Returns errors of the trainer.
pub(super) fn score_padding(
    count: usize,
    (operation, scoring): (&OperationPlan, Option<NetworkScoring<'_>>),
    data: &Dataset,
    trainer: &mut dyn Trainer,
    (state, client_state): (&ModelState, Option<&[f32]>),
    rng: &mut SecretRng,
) -> Result<(), ContributionError> {
    if count == 0 || data.is_empty() {
        return Ok(());
    }
    let persons = unit_grouping(operation, data)?;
    let mut random_below = |end: usize| (rng.next_u64() % end as u64) as usize;
    let random_row = |_| match persons {
        None => random_below(data.len()) as u32,
        Some(persons) => {
            let rows = persons.rows_of(random_below(persons.len()) as u32);
            rows[random_below(rows.len())]
        }
    };
    let rows: Vec<u32> = (0..count).map(random_row).collect();
    let units: Vec<&[u32]> = rows.chunks(1).collect();
    let parameters = merge_parameters(operation, state, client_state)?;
    let normalisation = &state.normalisation;
    std::hint::black_box(match (operation.per_record, scoring) {
        (Some(models), _) => per_record::contribution(trainer, &parameters, data, &units, models)?,
        (None, Some(scoring)) => {
            let mut network =
                AppliedNetwork { trainer, parameters: &parameters, data, normalisation };
            network.contribution(&scoring, &units)?
        }
        (None, None) => {
            let bins = (Bins::Probability, 2);
            quality::contribution(trainer, &parameters, data, &units, normalisation, bins, None)?
        }
    });
    Ok(())
}

/// Draws privacy units until they have `rows` rows in a stratum, and returns these rows of each. A unit supplies as
/// many rows as in a real sample, except for the last. In a table that is sorted by date, most persons have
/// rows in both strata.
fn draw_units(
    persons: &Persons,
    (stratum, rows): (&Range<usize>, usize),
    rng: &mut SecretRng,
) -> Vec<Vec<u32>> {
    let within = |unit: u32| {
        persons.rows_of(unit).iter().copied().filter(|row| stratum.contains(&(*row as usize)))
    };
    let candidates: Vec<u32> =
        (0..persons.len() as u32).filter(|unit| within(*unit).next().is_some()).collect();
    let (mut units, mut count) = (Vec::new(), 0);
    while count < rows && !candidates.is_empty() {
        let unit = candidates[(rng.next_u64() % candidates.len() as u64) as usize];
        let mut drawn = persons.draw_from(within(unit).collect(), || rng.next_u64());
        drawn.truncate(rows - count);
        count += drawn.len();
        units.push(drawn);
    }
    units.sort_unstable();
    units
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::read_texts;

    #[test]
    fn padding_draws_windows_as_a_real_sample_does() {
        let (data, mut rng) =
            (read_texts(&[5; 4], Some(2)), SecretRng::danger_deterministic([1; 32]));
        let units = draw_units(data.texts().unwrap(), (&(5..20), 400), &mut rng);
        assert!(units.len() == 200 && units.iter().all(|rows| rows.len() == 2));
        let mut rows = units.concat();
        rows.sort_unstable();
        rows.dedup();
        assert_eq!(rows, (5..20).collect::<Vec<_>>());
        assert_eq!(draw_units(data.texts().unwrap(), (&(5..20), 7), &mut rng).concat().len(), 7);
    }
}
