//! How often a job reads each record: a stated number of `passes`, and the limit on default passes.
//!
//! The schedule of each family suits small datasets, where more passes lower the noise. On a large dataset it only enlarges
//! batches whose mean gradient is already precise. The limit keeps the rounds, and almost stops the batches from growing.
//! More records then lower the sampling rate and with it the noise multiplier, so a round's noise still falls.

use super::{DefaultSettings, JobSpec, WrittenJob, networks, round_to_two_digits, total_records};
use crate::spec::recipe::Passes;
use crate::spec::{DEFAULT_RECORDS_PER_PERSON, SpecError, require};

/// The most passes that a job file may ask for.
const MAX_PASSES: f64 = 1000.0;

/// A job with at most this many records keeps its family's schedule.
const MAX_SMALL_JOB: f64 = 100_000.0;

/// The most records that a network or a head reads in all rounds together. `docs/reference/results/tables.md` has the trials.
const NETWORK_READS: f64 = 4_800_000.0;

/// The same for adapters, and for adapters on long documents. The tuning recipe reads about as many at [`MAX_SMALL_JOB`].
pub(in crate::spec) const ADAPTER_READS: f64 = 720_000.0;
pub(in crate::spec) const DOCUMENT_READS: f64 = 400_000.0;

/// Above this many records, the reads grow with their fourth root.
const GROWTH_START: f64 = 1_000_000.0;

/// The limits count at most this many records of each person, so that a round of a network still samples 2,000 persons.
const MAX_COUNTED_RECORDS: f64 = 6.0;

/// A job makes less than one pass only if its reads times its Gaussian privacy parameter reach this.
const AMPLE_SIGNAL: f64 = 100_000.0;

/// Returns the most passes that a job gets by default, if its kind of model needs `reads` records. It may be infinite.
pub(in crate::spec) fn limit(job: &JobSpec, declared: &[u64], reads: f64) -> f64 {
    let all_records = job.training.weighted_records(declared);
    let units = all_records / records_per_unit(job);
    let records = all_records.min(MAX_COUNTED_RECORDS * units);
    if records <= MAX_SMALL_JOB {
        return f64::INFINITY;
    }
    let reads = reads * (records / GROWTH_START).max(1.0).sqrt().sqrt();
    let needed = (AMPLE_SIGNAL / networks::mu(job)).min(units);
    (reads / records).max(needed / units)
}

/// A round samples whole persons, whose number is not declared.
fn records_per_unit(job: &JobSpec) -> f64 {
    if job.data.person_column.is_none() {
        return 1.0;
    }
    f64::from(job.data.max_records_per_person.unwrap_or(DEFAULT_RECORDS_PER_PERSON).max(1))
}

/// Returns the defaults of a network outside the tuning recipe, with its stated passes or within their [`limit`].
pub(super) fn network_settings(
    job: &JobSpec,
    written: &WrittenJob,
    declared: &[u64],
) -> DefaultSettings {
    let records = total_records(declared);
    let usual = networks::default_settings(job, written, records);
    if !samples_records(job) {
        return usual;
    }
    if let Some(Passes::Count(count)) = written.passes {
        let (rounds, sampling_rate) = schedule_for_count(written, count, usual.rounds.into());
        // The learning rate follows these rounds, as it follows stated ones.
        let mut scheduled = written.clone();
        scheduled.stated.rounds = Some(rounds as u32);
        let steps = networks::default_settings(job, &scheduled, records);
        return DefaultSettings { rounds: rounds as u32, sampling_rate, ..steps };
    }
    let reads = if networks::trains_adapters(job) { ADAPTER_READS } else { NETWORK_READS };
    // Fewer stated rounds may have larger batches, and further ones add passes.
    let rounds = written.stated.rounds.unwrap_or(usual.rounds).min(usual.rounds).max(1);
    let highest_rate = limit(job, declared, reads) / f64::from(rounds);
    DefaultSettings {
        sampling_rate: usual.sampling_rate.min(round_to_two_digits(highest_rate.min(1.0))),
        ..usual
    }
}

/// Returns the rounds and the sampling rate whose product is `count`, unless the job states both.
pub(in crate::spec) fn schedule_for_count(
    written: &WrittenJob,
    count: f64,
    usual_rounds: f64,
) -> (f64, f64) {
    let rounds = written.stated.rounds.map(f64::from);
    if let Some(rate) = written.stated.sampling_rate {
        return (rounds.unwrap_or((count / rate).round().max(1.0)), rate);
    }
    let rounds = rounds.unwrap_or(usual_rounds.max(count).ceil());
    (rounds, share_of_round(count, rounds))
}

/// Returns the sampling rate at which these rounds make these passes.
pub(in crate::spec) fn share_of_round(passes: f64, rounds: f64) -> f64 {
    let rate = (passes / rounds.max(1.0)).min(1.0);
    // Four significant digits keep the product with the rounds close to the passes.
    format!("{rate:.3e}").parse().unwrap_or(rate)
}

fn samples_records(job: &JobSpec) -> bool {
    job.model.family().forest().is_none() && job.training.local.is_none()
}

/// Checks a number of passes by itself. Other settings are derived from it, so their errors would mislead.
pub(in crate::spec) fn check_count(job: &JobSpec) -> Result<(), SpecError> {
    let Some(Passes::Count(count)) = job.passes else { return Ok(()) };
    let problem = "must be \"auto\", or above 0 and at most 1,000";
    require(count > 0.0 && count <= MAX_PASSES, "passes", problem)?;
    let problem = "does not apply to trees or with training.local, which read all records in every round: remove it, and set training.rounds";
    require(samples_records(job), "passes", problem)
}

/// Checks that the job makes the number of passes that it states.
pub(in crate::spec) fn check_schedule(job: &JobSpec) -> Result<(), SpecError> {
    let Some(Passes::Count(count)) = job.passes else { return Ok(()) };
    let planned = f64::from(job.training.rounds) * job.privacy.sampling_rate;
    // Whole rounds cannot give every number of passes.
    let is_planned = (planned - count).abs() <= 0.5 * job.privacy.sampling_rate + 1e-3 * count;
    require(
        is_planned || job.only_evaluates(),
        "passes",
        format!(
            "is {count}, but {} rounds at a sampling rate of {} make {planned:.1} passes: set it to \"auto\", or change \
             training.rounds or privacy.sampling_rate",
            job.training.rounds, job.privacy.sampling_rate
        ),
    )
}
