//! Pads a round's computation to hide the sample size.
//!
//! Privacy amplification by sampling requires a secret sample. A node's training time would reveal the sample size to
//! the aggregator, and thereby a little about whether each record was sampled. A round therefore computes as many
//! gradients as the largest plausible sample needs, and discards the gradients that were computed only as padding. A
//! pretrained model takes longer for a longer text, so the round's duration still varies with the lengths of the texts.
//! A trainer that uses positions has received its padding together with the sample, so none is left for this module.
//!
//! A round on held-out units is padded with scores, so that its duration does not show who is held out.

use std::hint::black_box;
use std::ops::Range;

use rand_core::RngCore as _;
use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_job::evaluation::Bins;
use tributary_job::{Job, ModelState, OperationPlan};
use tributary_training::Trainer;
use tributary_training::scoring::event_times::EventCounts;
use tributary_training::scoring::model_pair::Model;
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::scoring::{per_record, quality};

use crate::contribution::ContributionError;
use crate::contribution::padding::draw_padding;
use crate::contribution::{
    base_parameters, clipped_gradients_of_units, merge_parameters, unit_grouping, with_pair,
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
    let persons = unit_grouping(operation, data)?;
    let units = draw_padding(persons, (&stratum, rows), rng);
    black_box(clipped_gradients_of_units(operation, persons, data, trainer, state, &units)?);
    Ok(())
}

/// Scores `count` random rows as an evaluation does, and discards the result. Every privacy unit is equally likely to
/// supply a row, so that one large unit does not decide how long the padding takes.
///
/// # Errors
/// Returns errors of the trainer.
pub(super) fn score_padding(
    count: usize,
    (operation, job): (&OperationPlan, &Job),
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
    if operation.per_record.is_some() {
        let base = base_parameters(operation, state, parameters.len());
        black_box(per_record::contribution(trainer, &parameters, data, &units, base.as_deref())?);
        return Ok(());
    }
    let scoring = job.network_scoring();
    let metrics = |trainer: &mut dyn Trainer, (parameters, normalisation): Model<'_>| {
        if let Some(scoring) = &scoring {
            AppliedNetwork { trainer, parameters, data, normalisation }
                .contribution(scoring, &units)
        } else if data.has_durations() {
            let counts = EventCounts { ends: &[1.0], periods: 2, risks: 2 };
            counts.contribution(trainer, parameters, (data, normalisation), &units, None)
        } else {
            let bins = (Bins::Probability, 2);
            quality::contribution(trainer, parameters, data, &units, normalisation, bins, None)
        }
    };
    let model = (&parameters[..], &state.normalisation);
    black_box(metrics(trainer, model)?);
    if let Some(pairing) = operation.pairing {
        black_box(with_pair((job, state), trainer, model, |pair| {
            if pairing.measures_both {
                let other = pair.other;
                black_box(metrics(pair.trainer_of_other(), other)?);
            }
            Ok(pair.contribution(data, &units, scoring.as_ref())?)
        })?);
    }
    Ok(())
}
