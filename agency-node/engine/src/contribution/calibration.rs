//! A round that calibrates the model's predictions or measures their tails: a training round whose vector holds label
//! totals or residuals instead of gradients.
//!
//! Privacy units are sampled as in every training round, and each adds a vector within the clip norm. The round
//! therefore has the same noise and privacy cost as other training rounds.

use rand_core::RngCore as _;
use tributary_job::Job;
use tributary_job::calibration::ScoreStatistic;
use tributary_job::spec::MAX_RECORDS_PER_PERSON;
use tributary_training::scoring::calibration::CalibrationRound;

use super::gradients::UnitChunk;
use super::padding::{ComputedRows, missing_rows};
use super::{ContributionError, LocalSum, RoundInput};

/// Returns the calibration statistic summed over the sampled units, padded with zeros to the length of a training
/// vector.
pub(super) fn sum(
    input: &mut RoundInput<'_>,
    (job, measurement): (&Job, ScoreStatistic),
    sample: &[u32],
    (chunks, sampled_rows): (&[UnitChunk], ComputedRows),
) -> Result<LocalSum, ContributionError> {
    let RoundInput { operation, data, persons, state, .. } = *input;
    let (spec, declared) = (job.spec(), input.declared_records());
    // A round that samples persons is padded for at most `MAX_RECORDS_PER_PERSON` rows of each, so it uses no more.
    let uses_all_rows = operation.sampling_rate() >= 1.0 && spec.repair.is_none();
    let max_rows = if uses_all_rows { f64::INFINITY } else { f64::from(MAX_RECORDS_PER_PERSON) };
    let person_rows = job.plan().person_scale(state).map_or(1.0, |scale| scale.rows.min(max_rows));
    let round = CalibrationRound { spec, measurement, person_rows };
    let mut sum = |units: &[&[u32]]| {
        let table = (data, &state.normalisation);
        round.sum(input.trainer, &state.parameters, table, units)
    };
    let units: Vec<&[u32]> = match persons.filter(|_| uses_all_rows) {
        Some(persons) => sample.iter().map(|person| persons.all_rows_of(*person)).collect(),
        None => chunks.iter().flat_map(UnitChunk::unit_rows).collect(),
    };
    let measured =
        sum(&units)?.scaled(operation.clip_norm()).padded_to(operation.len_before_recount());
    // The round's duration must not reveal the sample size, so extra rows (padding) are computed and discarded. Other
    // rounds compute gradients for the padding. Here a sampled row needs only a prediction, which is faster, so padding
    // with gradients would make the duration depend on the sample size. This round is therefore padded with
    // predictions.
    let padding_by_stratum =
        missing_rows((spec, operation), declared, (data, input.cached_rows), sampled_rows);
    let [cached, uncached] =
        [&padding_by_stratum[0], &padding_by_stratum[1]].map(|(_, count)| *count);
    // Randomly chosen padding rows take as long as sampled rows of the same stratum (cached or uncached).
    let mut padding = Vec::new();
    for (stratum, count) in
        padding_by_stratum.into_iter().filter(|(stratum, _)| !stratum.is_empty())
    {
        let random_row = |_| stratum.start as u64 + input.rng.next_u64() % stratum.len() as u64;
        padding.extend((0..count).map(random_row).map(|row| row as u32));
    }
    padding.sort_unstable();
    std::hint::black_box(sum(&padding.chunks(1).collect::<Vec<_>>())?);
    let rows = ComputedRows {
        cached: sampled_rows.cached + cached,
        uncached: sampled_rows.uncached + uncached,
    };
    Ok(LocalSum { rows, ..measured.into() })
}
