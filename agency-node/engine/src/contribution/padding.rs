//! Pads the computation of a round that samples records to a fixed number of rows, to prevent a timing side channel.
//!
//! The trainer processes a cached row in a fraction of the time of an uncached row. The computation is therefore padded
//! separately in two strata, the table's cached first rows and its other rows, so that the duration shows neither the
//! size of the sample nor how the sample is split between the strata.

use std::ops::Range;

use rand_core::RngCore as _;
use tributary_data::{Dataset, Persons};
use tributary_dp::SecretRng;
use tributary_job::{JobSpec, ModelState, OperationPlan};
use tributary_training::Trainer;
use tributary_training::positions::Positions;

use super::gradients::{Placement, UnitChunk, chunk_persons, chunk_units, sum_chunks};
use super::{ContributionError, LocalSum, RoundInput};

/// The numbers of rows for which a round has computed gradients or scores.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ComputedRows {
    /// Rows in the cached prefix of the table, or all rows if the trainer has no cache.
    pub(crate) cached: usize,
    /// Rows outside the cache.
    pub(crate) uncached: usize,
}

impl ComputedRows {
    /// Counts the rows that a round has scored, without regard to the cache.
    pub(super) fn from_units(units: &[&[u32]]) -> Self {
        Self { cached: units.iter().map(|rows| rows.len()).sum(), uncached: 0 }
    }

    /// Counts how many of the row indices `rows` are cached and uncached, if a table's first `cached_rows` rows are
    /// cached.
    pub(super) fn count<'a>(rows: impl Iterator<Item = &'a u32>, cached_rows: usize) -> Self {
        let mut counts = Self::default();
        for row in rows {
            if (*row as usize) < cached_rows {
                counts.cached += 1;
            } else {
                counts.uncached += 1;
            }
        }
        counts
    }
}

/// Returns [`OperationPlan::rounded_sample_rows`] of this table, for which the agency has `declared` records.
pub(crate) fn rounded_training_rows(
    (spec, operation): (&JobSpec, &OperationPlan),
    declared: u64,
    data: &Dataset,
) -> usize {
    let rows = drawable_rows((spec, operation), data, &(0..data.len()));
    operation.rounded_sample_rows(spec, declared, rows)
}

/// Returns each stratum's row range and the number of padding rows that it needs in addition to `computed`. The counts
/// are 0 if the round's duration reveals nothing about a sample.
pub(crate) fn missing_rows(
    (spec, operation): (&JobSpec, &OperationPlan),
    declared: u64,
    (data, cached_rows): (&Dataset, usize),
    computed: ComputedRows,
) -> [(Range<usize>, usize); 2] {
    let split = cached_rows.min(data.len());
    let strata = [0..split, split..data.len()];
    let drawable = |rows: &Range<usize>| drawable_rows((spec, operation), data, rows);
    let rows = drawable(&(0..data.len()));
    let total = operation.rounded_sample_rows(spec, declared, rows);
    let bound = |stratum| operation.max_sampled_rows(spec, declared, drawable(stratum)).min(total);
    // The total is rounded up to whole microbatches. The rows that this rounding adds come from the cached stratum,
    // which is faster to compute.
    let uncached = if split == 0 { total } else { bound(&strata[1]) };
    let cached = bound(&strata[0]).max(total - uncached);
    // Each stratum has the whole limit. A share of it would show the stratum's size, and be exceeded more often.
    let limit = operation.padding_limit(spec, declared, rows);
    let [first, second] = strata;
    [
        (first, cached.min(limit).saturating_sub(computed.cached)),
        (second, uncached.min(limit).saturating_sub(computed.uncached)),
    ]
}

/// Prepares a sample for a trainer that uses positions: appends the round's padding to `chunks`, and counts it in `computed`.
///
/// The number of batches is not proportional to the rows of a call, because of the gaps. If the sample and the padding had
/// separate calls, their total would therefore depend on the sample's size.
pub(super) fn place_sample(
    input: &mut RoundInput<'_>,
    positions: Positions,
    chunks: &mut Vec<UnitChunk>,
    computed: &mut ComputedRows,
) -> Placement {
    let RoundInput { operation, job, data, persons, cached_rows, is_padded, .. } = *input;
    let sampled_units = chunks.iter().map(UnitChunk::unit_count).sum();
    let mut padding = Vec::new();
    if let Some((job, _)) = job.filter(|_| is_padded) {
        let (declared, table) = (input.declared_records(), (data, cached_rows));
        for (stratum, rows) in missing_rows((job.spec(), operation), declared, table, *computed) {
            padding.extend(draw_padding(persons, (&stratum, rows), input.rng));
        }
    }
    if !padding.is_empty() {
        let sample = chunks.iter().flat_map(UnitChunk::unit_rows);
        *chunks = chunk_rows(persons, sample.chain(padding.iter().map(Vec::as_slice)));
        *computed = ComputedRows::count(chunks.iter().flat_map(|chunk| &chunk.rows), cached_rows);
    }
    Placement { positions, sampled_units }
}

/// Sums the clipped gradients of some units, for a caller that needs only the work and discards the result.
///
/// # Errors
/// Returns errors of the trainer.
pub(crate) fn clipped_gradients(
    operation: &OperationPlan,
    persons: Option<&Persons>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    sample: &[u32],
) -> Result<LocalSum, ContributionError> {
    sum_chunks(operation, data, trainer, state, chunk_units(persons, sample), None)
}

/// Like [`clipped_gradients`], for privacy units that are given as lists of rows.
///
/// # Errors
/// Returns errors of the trainer.
pub(crate) fn clipped_gradients_of_units(
    operation: &OperationPlan,
    persons: Option<&Persons>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    units: &[Vec<u32>],
) -> Result<LocalSum, ContributionError> {
    sum_chunks(
        operation,
        data,
        trainer,
        state,
        chunk_rows(persons, units.iter().map(Vec::as_slice)),
        None,
    )
}

/// Like [`chunk_units`], for privacy units that are given as lists of rows.
fn chunk_rows<'a>(
    persons: Option<&Persons>,
    units: impl Iterator<Item = &'a [u32]>,
) -> Vec<UnitChunk> {
    match persons {
        Some(_) => chunk_persons(units),
        None => chunk_units(None, &units.flatten().copied().collect::<Vec<_>>()),
    }
}

/// Draws `rows` rows of a stratum at random, grouped into privacy units as in a real sample.
pub(crate) fn draw_padding(
    persons: Option<&Persons>,
    (stratum, rows): (&Range<usize>, usize),
    rng: &mut SecretRng,
) -> Vec<Vec<u32>> {
    if stratum.is_empty() {
        return Vec::new();
    }
    if let Some(persons) = persons {
        return draw_units(persons, (stratum, rows), rng);
    }
    let random_row = |_| stratum.start as u64 + rng.next_u64() % stratum.len() as u64;
    let mut rows: Vec<u64> = (0..rows).map(random_row).collect();
    rows.sort_unstable();
    rows.into_iter().map(|row| vec![row as u32]).collect()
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

/// Returns the most rows of a stratum that a round can use, which it does if it samples every privacy unit. The windows of a
/// text or person beyond the job's limit do not count, so one unit changes the result by at most that limit.
fn drawable_rows(
    (spec, operation): (&JobSpec, &OperationPlan),
    data: &Dataset,
    stratum: &Range<usize>,
) -> usize {
    let is_limited = operation.limits_windows(spec) && !stratum.is_empty();
    let Some(units) = data.persons().or(data.texts()).filter(|_| is_limited) else {
        return stratum.len();
    };
    let drawable = |unit| {
        let windows = units.all_rows_of(unit).iter();
        let within = windows.filter(|row| stratum.contains(&(**row as usize)));
        within.take(units.max_drawn_rows()).count()
    };
    (0..units.len() as u32).map(drawable).sum()
}

#[cfg(test)]
mod tests {
    use tributary_job::Plan;

    use super::*;
    use crate::fixtures::{JOB, read_texts};

    /// Returns a job with the text settings `text`.
    fn job(text: &str, max_windows: Option<u32>) -> JobSpec {
        let job = include_str!("../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
        let job = job.replace(
            "mode = \"none\"",
            "mode = \"record\"\nnoise_multiplier = 1.0\ndelta = 1e-6\nsampling_rate = 0.01",
        );
        let mut spec = JobSpec::from_toml(
            &job.replace("column = \"text\"", text).replace("rank = 8", "rank = 1"),
        )
        .unwrap();
        spec.data.max_windows_per_text = max_windows;
        spec
    }

    /// Returns the rows to which a job pads an empty sample from a table, and checks that the estimate agrees.
    fn padding_of(spec: &JobSpec, data: &Dataset) -> usize {
        let plan = Plan::expected(spec, &[10_000; 3], false).unwrap();
        let rows =
            missing_rows((spec, plan.main()), 10_000, (data, 0), ComputedRows::default())[1].1;
        assert_eq!(
            rows as u64,
            plan.main().computed_rows(spec, &data.table_size(&spec.data, 10_000))
        );
        rows
    }

    fn padding_rows(text: &str, max_windows: Option<u32>, lengths: &[usize]) -> usize {
        padding_of(&job(text, max_windows), &read_texts(lengths, max_windows))
    }

    #[test]
    fn a_person_is_padded_like_a_text() {
        let mut spec = job(PLAIN, Some(4));
        spec.privacy.mode = tributary_job::spec::PrivacyMode::Person;
        spec.data.person_column = Some("who".into());
        let mut reading = spec.data.clone();
        reading.text =
            toml::from_str("column = 'text'\ncontext = 8\ntokenizer.kind = 'bytes'").ok();
        let rows: Vec<_> =
            (0..3000).map(|row| format!("{},a note of three windows", row / 3)).collect();
        let table = format!("who,text\n{}\n", rows.join("\n"));
        let data = Dataset::read_csv(table.as_bytes(), &reading).unwrap();
        assert_eq!(padding_of(&spec, &data), padding_rows(PLAIN, Some(4), &[9; 1000]));
    }

    const PLAIN: &str = "column = \"text\"";

    #[test]
    fn texts_are_padded_for_the_windows_that_a_round_may_use() {
        let sentences = [1; 10_000];
        // The bound is the mean sample size of 100 plus five standard deviations of 9.95.
        assert_eq!(padding_rows("column = \"text\"\nprompt = \"{q}\"", None, &sentences), 149);
        assert_eq!(padding_rows(PLAIN, Some(1), &sentences), 149);
        assert_eq!(padding_rows(PLAIN, Some(4), &sentences), 199);
        assert_eq!(padding_rows(PLAIN, None, &sentences), 895);
        assert_eq!(padding_rows(PLAIN, Some(4), &[6; 10_000]), 4 * 100 + 198);
    }

    #[test]
    fn an_agency_above_the_limit_on_weight_is_padded_for_its_smaller_sample() {
        let mut spec = job(PLAIN, Some(1));
        spec.training.max_agency_weight = Some(2500);
        // The bound is the mean sample size of 25 plus five standard deviations of 4.99.
        assert_eq!(padding_of(&spec, &read_texts(&[1; 10_000], Some(1))), 49);
    }

    #[test]
    fn the_padding_does_not_show_that_a_text_is_a_book() {
        let mut lengths = [1; 10_000];
        lengths[17] = 5000;
        assert_eq!(padding_rows(PLAIN, Some(1), &lengths), 149);
    }

    /// Returns a job on a table with a sampling rate of 0.1, and its plan for 600 declared records.
    fn small_job(text: &str) -> (JobSpec, Plan) {
        let text = text.replace("sampling_rate = 0.5", "sampling_rate = 0.1");
        let spec = tributary_job::WrittenJob::from_toml(&text).unwrap().resolve(&[600; 5]);
        let plan = Plan::expected(&spec, &[600; 5], false).unwrap();
        (spec, plan)
    }

    #[test]
    fn tables_within_the_declared_count_are_padded_alike() {
        let (spec, plan) = small_job(JOB);
        let padded = |rows: usize, cached_rows: usize| {
            let table = format!("x,y\n{}", "1,1\n".repeat(rows));
            let data = Dataset::read_csv(table.as_bytes(), &spec.data).unwrap();
            missing_rows((&spec, plan.main()), 600, (&data, cached_rows), ComputedRows::default())
                .map(|(_, rows)| rows)
        };
        for rows in [1, 100, 364, 545, 600] {
            assert_eq!([padded(rows, rows), padded(rows, 0)], [[108, 0], [0, 108]], "{rows}");
        }
        assert_eq!([padded(601, 601), padded(1000, 0)], [[256, 0], [0, 256]]);
        assert_eq!([padded(600, 512), padded(601, 512)], [[108, 23], [233, 23]]);
    }

    #[test]
    fn the_limit_has_room_for_persons_of_many_rows() {
        let padded = |limit: u32| {
            let data = format!("[data]\nperson_column = 'who'\nmax_records_per_person = {limit}");
            let text = JOB.replace("mode = \"record\"", "mode = \"person\"");
            let (spec, plan) = small_job(&text.replace("[data]", &data));
            plan.main().padded_rows(&spec, 600, 600)
        };
        assert_eq!([1, 2, 16, 256].map(padded), [108, 136, 256, 601]);
    }

    /// One round in eight samples all 20 records. Without padding, it would be faster by one call of the trainer.
    #[test]
    fn a_sample_of_the_whole_declared_table_is_still_padded() {
        let text = JOB.replace("sampling_rate = 0.5", "sampling_rate = 0.9");
        let spec = tributary_job::WrittenJob::from_toml(&text).unwrap().resolve(&[600; 5]);
        let plan = Plan::expected(&spec, &[600; 5], false).unwrap();
        let table = format!("x,y\n{}", "1,1\n".repeat(20));
        let data = Dataset::read_csv(table.as_bytes(), &spec.data).unwrap();
        let sample = ComputedRows { cached: 20, uncached: 0 };
        assert_eq!(missing_rows((&spec, plan.main()), 20, (&data, 20), sample)[0].1, 1);
    }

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
