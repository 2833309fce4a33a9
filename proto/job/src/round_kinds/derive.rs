//! Derives a job's plan from its public parameters, by combining the plans of its operations.

use tributary_dp::JobPrivacy;
use tributary_secagg::{MAX_ROSTER, MAX_STEPS_AHEAD, Thresholds};

use crate::calibration::{Calibration, TailRounds};
use crate::family::layout::personal::Personal;
use crate::family::layout::{MAX_PARAMETERS, ParameterLayout};
use crate::manifest::ManifestError;
use crate::plan::attempt::max_empty_rounds;
use crate::plan::{
    ComparedShape, FEW_WINDOWS_PER_TEXT, MAX_RECORDS_PER_NODE, MAX_WINDOWS_PER_NODE, Plan,
    PlanError, max_documents_per_node,
};
use crate::round_kinds::{PlanInputs, Releases, gate, rules};
use crate::spec::schedule::Schedule;
use crate::spec::{JobSpec, MAX_ATTEMPTS, PrivacyMode, SecureAggregationSpec, SpecError};
use crate::trees::ForestGrower;
use crate::version::Version;

/// The manifest versions under which a job is planned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Versions {
    /// The version of the job's manifest.
    pub job: Version,
    /// The version of the statistics round, which is an earlier one if an earlier release has run that round.
    pub statistics: Version,
}

impl From<Version> for Versions {
    fn from(version: Version) -> Self {
        Self { job: version, statistics: version }
    }
}

impl Plan {
    /// Derives the plan of a new job that has no manifest yet. `declared` holds
    /// the declared record counts in the order of `spec.agencies`, and `is_continuation` states whether the job
    /// continues to train another job's model.
    ///
    /// # Errors
    /// When the specification is out of bounds or its settings and record counts are inconsistent; the message names
    /// the section of the specification to change.
    pub fn expected(
        spec: &JobSpec,
        declared: &[u64],
        is_continuation: bool,
    ) -> Result<Self, PlanError> {
        Self::under(Version::NEWEST.into(), spec, declared, is_continuation)
    }

    /// As [`Self::expected`], under these versions.
    pub(crate) fn under(
        versions: Versions,
        spec: &JobSpec,
        declared: &[u64],
        is_continuation: bool,
    ) -> Result<Self, PlanError> {
        spec.validate_simulated().map_err(SpecError::first).map_err(ManifestError::from)?;
        let (counts, agencies) = (declared.len(), spec.agencies.len());
        if counts != agencies {
            return Err(PlanError::Size(format!(
                "{counts} declared record counts for {agencies} agencies; give one count per agency"
            )));
        }
        if let Some((agency, _)) = spec.agencies.iter().zip(declared).find(|(_, n)| **n == 0) {
            return Err(PlanError::Size(format!("{agency} declares no records")));
        }
        // The rotation key affects no planned quantity, so a placeholder suffices.
        Self::derive(spec, declared, versions, is_continuation, [0; 32])
    }

    /// Derives the plan of a valid specification, with one record count per agency. `rotation_key` seeds the rotations
    /// of compact encoding.
    pub(crate) fn derive(
        spec: &JobSpec,
        declared: &[u64],
        Versions { job: version, statistics: statistics_version }: Versions,
        is_continuation: bool,
        rotation_key: [u8; 32],
    ) -> Result<Self, PlanError> {
        let is_continuation = spec.continuation.map_or(is_continuation, |kept| kept.had_start);
        let thresholds = thresholds(declared.len(), spec, version)?;
        check_size(spec)?;
        let full_layout = ParameterLayout::for_data(&spec.model, &spec.data);
        let personal = Personal::new(&full_layout, &spec.training.personal);
        let layout = personal.as_ref().map_or(full_layout, |personal| personal.shared().clone());
        let numeric_features = spec.model.standardised_count(&spec.data);
        let grower = ForestGrower::for_job(spec);
        let limit = max_records_per_node(spec, version);
        if let Some((agency, n)) = spec.agencies.iter().zip(declared).find(|(_, n)| **n > limit) {
            // Only the limit on documents is lower than that on windows.
            let alternative = (*n <= MAX_WINDOWS_PER_NODE).then(|| {
                format!(", or set data.max_windows_per_text to at most {FEW_WINDOWS_PER_TEXT}")
            });
            return Err(PlanError::Size(format!(
                "{agency} declares {n} records; at most {limit} are supported: ask it to split the dataset{}",
                alternative.unwrap_or_default()
            )));
        }
        let total: u64 = declared.iter().sum();
        let training_share = 1.0 - spec.evaluation.map_or(0.0, |e| e.holdout);
        // A fairness repair subsamples the records, and is expected to keep this fraction of them.
        let repair_share = spec.repair.as_ref().map_or(1.0, |repair| repair.share);
        let max_records = declared.iter().copied().max().unwrap_or(1).max(1);
        let batch = match spec.training.local {
            Some(_) => declared.iter().map(|n| spec.training.update_weight(*n, max_records)).sum(),
            None => {
                spec.privacy.sampling_rate
                    * spec.training.weighted_records(declared)
                    * training_share
                    * repair_share
            }
        };
        // Each attempt advances a node's key chains by one step, and a key epoch allows only `MAX_STEPS_AHEAD` steps.
        let schedule = Schedule::from_spec(spec, is_continuation);
        // `non_training_rounds` is an upper bound. In a training job, which has no query rounds, the first term allows
        // for the statistics round. `schedule.checks` is the number of fairness rounds.
        let non_training_rounds = u64::from(schedule.queries.max(1))
            + u64::from(schedule.evaluations.max(1))
            + u64::from(schedule.checks);
        let rounds = u64::from(spec.training.rounds) + non_training_rounds;
        let max_attempts = max_attempts(spec, version, rounds);
        let steps = rounds * u64::from(max_attempts);
        if steps > MAX_STEPS_AHEAD {
            return Err(PlanError::Size(format!(
                "training.rounds: {} rounds of up to {max_attempts} attempts need {steps} key chain steps; at most \
                 {MAX_STEPS_AHEAD} are possible in one job",
                spec.training.rounds
            )));
        }
        let max_empty_rounds = max_empty_rounds(spec, version);
        let plan_inputs = PlanInputs {
            spec,
            version,
            statistics_version,
            thresholds,
            schedule,
            max_attempts,
            reserves_spare_attempts: max_empty_rounds == 0,
            max_records,
            is_continuation,
            declared,
            records: spec.continuation.map_or(total, |kept| kept.declared_records),
            parameters: layout.total(),
            forest_grower: grower.as_ref(),
            personal: personal.as_ref(),
            batch,
            sampled_records: spec.privacy.sampling_rate * training_share * total as f64
                / f64::from(thresholds.n)
                * repair_share,
            rotation_key,
        };
        let Releases { others, main, privacy } = plan_inputs.releases()?;
        let evaluation_plan = others.iter().find(|other| other.operation.is_evaluation());
        let rules =
            evaluation_plan.and_then(|evaluation_plan| rules(spec, evaluation_plan, thresholds.n));
        let gate = gate(spec, &others, thresholds.n);
        Ok(Self {
            thresholds,
            numeric_features,
            word_buckets: spec.data.bucket_count(),
            forest_grower: grower,
            calibration: Calibration::from_job(spec),
            tail_rounds: TailRounds::from_job(spec),
            compared: ComparedShape::new(spec, layout.total()),
            evaluates_once: spec.privacy.mode.is_private()
                && spec.evaluation.is_some_and(|evaluation| evaluation.pays_once()),
            first_round: spec.first_round(),
            rounds: schedule.rounds(),
            schedule,
            rules,
            gate,
            is_analysis: spec.analysis().is_some(),
            max_attempts,
            max_empty_rounds,
            batch,
            layout,
            personal,
            others,
            main,
            privacy: privacy.map(|whole| remaining_releases(whole, schedule, spec.first_round())),
        })
    }
}

/// Removes the releases of the rounds before `first_round`, which other jobs have run.
fn remaining_releases(whole: JobPrivacy, schedule: Schedule, first_round: u32) -> JobPrivacy {
    if first_round == 0 {
        return whole;
    }
    whole.with_counts(|kind| {
        let planned = whole.release(kind).map_or(0, |series| series.count);
        if schedule.count_in(kind, first_round..schedule.rounds()) > 0 {
            planned.saturating_sub(schedule.count_in(kind, 0..first_round))
        } else {
            // A privacy statement needs at least one main release.
            u32::from(kind == whole.main.kind)
        }
    })
}

/// Returns the maximum number of records per node for this job.
fn max_records_per_node(spec: &JobSpec, version: Version) -> u64 {
    match &spec.data.text {
        // A count must fit into a signed 32-bit vector element.
        _ if spec.is_query() && spec.analysis().is_none() && version.counts_large_tables() => {
            (1 << 31) - 1
        }
        // A table with more documents could lose windows, and one of its documents could then displace others.
        // With a person column, the declared count is one of windows, which says little about the number of persons.
        Some(_)
            if spec.data.keeps_all_windows()
                && spec.data.person_column.is_none()
                && spec.privacy.mode.is_private() =>
        {
            max_documents_per_node(&spec.data)
        }
        Some(_) => MAX_WINDOWS_PER_NODE,
        None => MAX_RECORDS_PER_NODE,
    }
}

/// Rejects a model that is too large, before memory of its size is allocated.
fn check_size(spec: &JobSpec) -> Result<(), PlanError> {
    let inputs = spec.data.input_width();
    match spec.model.parameters(spec.data.feature_width(), spec.data.output_width()) {
        Some(total) if total <= MAX_PARAMETERS => Ok(()),
        total => {
            let total = total.map_or("more than 2^64".to_owned(), |t| t.to_string());
            Err(PlanError::Size(format!(
                "model: {total} parameters over {inputs} inputs; at most {MAX_PARAMETERS} are \
                 supported: make the model narrower"
            )))
        }
    }
}

fn thresholds(n: usize, job: &JobSpec, version: Version) -> Result<Thresholds, PlanError> {
    let n = u16::try_from(n).map_err(|_| PlanError::Size("too many agencies".into()))?;
    let spec: &SecureAggregationSpec = &job.secure_aggregation;
    // A corrupt fraction of 1/n means that one agency may collude with the aggregator.
    let min_corrupt_fraction =
        if version.expects_a_colluder() { 1.0 / f64::from(n.max(1)) } else { 0.0 };
    let corrupt = spec.corrupt_fraction.max(min_corrupt_fraction);
    let needs_all = match job.privacy.mode {
        // An analysis combines the sums of its rounds, so every sum must include the same agencies' records.
        _ if job.analysis().is_some() => true,
        // The central-DP baseline needs every agency's share of the noise.
        PrivacyMode::Central => true,
        // Without noise, repeating a round after a dropout could reveal that agency's vector as the difference of the
        // two sums. Manifest versions that repeat such rounds therefore require every agency to be in every sum.
        PrivacyMode::None => version.repeats_exact_rounds(),
        _ => false,
    };
    let (dropout_share, min_survivors) =
        if needs_all { (0.0, n) } else { (spec.dropout_fraction, spec.min_survivors) };
    // Only simulations without masking may exceed `MAX_ROSTER` agencies: see `Manifest::validate`.
    let solve = if n > MAX_ROSTER { Thresholds::unmasked } else { Thresholds::solve };
    Ok(solve(n, corrupt, dropout_share, min_survivors)?)
}

/// Returns the maximum attempts per round. Without noise, and in an analysis that resends its vectors, a further attempt
/// costs no privacy budget and any dropout aborts the attempt, so the limit is raised as far as the key chains allow.
fn max_attempts(spec: &JobSpec, version: Version, rounds: u64) -> u16 {
    let requested = spec.secure_aggregation.max_attempts;
    let are_repeats_free = if spec.privacy.mode.is_private() {
        spec.analysis().is_some() && version.resends_analysis_vectors()
    } else {
        version.repeats_exact_rounds()
    };
    if !are_repeats_free {
        return requested;
    }
    let attempts_available = u16::try_from(MAX_STEPS_AHEAD / rounds).unwrap_or(u16::MAX);
    requested.max(attempts_available.min(MAX_ATTEMPTS))
}
