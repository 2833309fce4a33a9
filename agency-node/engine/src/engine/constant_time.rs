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
use tributary_job::evaluation::Bins;
use tributary_job::{ModelState, OperationPlan};
use tributary_training::Trainer;
use tributary_training::scoring::{per_record, quality};

use crate::contribution::ContributionError;
use crate::contribution::{clipped_gradients_within, merge_parameters, unit_grouping};

/// Computes and discards the gradients of at least `rows` rows in a stratum (a range of row indices) of the table. One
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
    if stratum.is_empty() {
        return Ok(());
    }
    let persons = unit_grouping(operation, data)?;
    let candidates = persons.filter(|_| rows > 0).map(|persons| units_in(persons, &stratum));
    let unit_count = candidates.as_ref().map_or(stratum.len(), Vec::len) as u64;
    let (mut padding_units, mut remaining_rows) =
        (Vec::new(), if unit_count == 0 { 0 } else { rows });
    while remaining_rows > 0 {
        let index = (rng.next_u64() % unit_count) as usize;
        let unit = candidates
            .as_ref()
            .map_or((stratum.start + index) as u32, |candidate_units| candidate_units[index]);
        padding_units.push(unit);
        remaining_rows = remaining_rows
            .saturating_sub(persons.map_or(1, |persons| rows_in(persons, unit, &stratum)));
    }
    padding_units.sort_unstable();
    let sum = clipped_gradients_within(
        (operation, &stratum),
        persons,
        data,
        trainer,
        state,
        &padding_units,
    )?;
    std::hint::black_box(sum);
    Ok(())
}

/// Scores `count` random rows as an evaluation does, and discards the result. Every privacy unit is equally likely to
/// supply a row, so that one large unit does not decide how long the padding takes.
///
/// # Errors
/// Returns errors of the trainer.
pub(super) fn score_padding(
    count: usize,
    operation: &OperationPlan,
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
    std::hint::black_box(match operation.per_record {
        Some(models) => per_record::contribution(trainer, &parameters, data, &units, models)?,
        None => {
            let (normalisation, bins) = (&state.normalisation, (Bins::Probability, 2));
            quality::contribution(trainer, &parameters, data, &units, normalisation, bins, None)?
        }
    });
    Ok(())
}

/// Returns the persons who have a row in a stratum. In a table that is sorted by date, most persons have rows in both
/// strata.
fn units_in(persons: &Persons, stratum: &Range<usize>) -> Vec<u32> {
    (0..persons.len() as u32).filter(|unit| rows_in(persons, *unit, stratum) > 0).collect()
}

fn rows_in(persons: &Persons, unit: u32, stratum: &Range<usize>) -> usize {
    persons.rows_of(unit).iter().filter(|row| stratum.contains(&(**row as usize))).count()
}
