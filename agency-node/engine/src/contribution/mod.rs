//! A node's contribution to a round: sample, clip, sum, quantise and add the noise share.
//!
//! The steps follow the privacy argument (see `dp/`). The result of [`compute_lanes`] is the only value derived from
//! records that is ever sent, and it is always masked. A lane is one element of that vector, an integer modulo `2^b`,
//! where `b` is the plan's bit width. Each kind of release (training, statistics, query and so on) has a submodule that
//! turns records into its vector.

mod analysis;
mod attribution;
mod calibration;
mod direction;
mod disclosure;
mod error;
mod evaluation;
mod fairness;
mod gradients;
mod group_sums;
pub(crate) mod padding;
mod personal;
mod query;
mod repair;
mod scaffold;
mod second_model;
mod statistics;
mod training;
mod vectors;

use tributary_data::{Dataset, Persons};
use tributary_dp::{Part, PreparedNoise, SecretRng, Unit};
use tributary_job::{Job, JobSpec, ModelState, Operation, OperationPlan};
use tributary_training::{ExplainableModel, Trainer};

pub(crate) use self::analysis::analysis_vector;
pub use self::attribution::{RecordInfluence, score_records};
pub(crate) use self::disclosure::describe_disclosure;
pub use self::error::ContributionError;
pub(crate) use self::padding::{clipped_gradients, clipped_gradients_of_units};
pub(crate) use self::personal::merge_parameters;
pub(crate) use self::query::query_vector;
pub(crate) use self::second_model::{base_parameters, with_pair};
pub use self::vectors::CustomTraining;
pub(crate) use self::vectors::{AttemptContext, LocalSum, MaskableVector, NoisyVector};

/// The computation for one kind of release.
pub(crate) trait Contribution {
    /// Returns the sum of the clipped contributions of the agency's privacy units, before quantisation.
    ///
    /// # Errors
    /// Fails if the inputs are inconsistent or the trainer fails.
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError>;
}

/// Returns the computation for a kind of release.
fn for_operation(kind: Operation) -> &'static dyn Contribution {
    match kind {
        Operation::Statistics => &statistics::Statistics,
        Operation::Training => &training::Training,
        Operation::Evaluation => &evaluation::Evaluation,
        Operation::Query => &query::Query,
        Operation::Fairness => &fairness::Fairness,
        Operation::Direction => &direction::Direction,
        Operation::Attribution => &attribution::Attribution,
    }
}

/// The inputs of one attempt's computation.
pub(crate) struct RoundInput<'a> {
    operation: &'a OperationPlan,
    /// The job and this agency's roster index; see [`AttemptContext`].
    job: Option<(&'a Job, usize)>,
    /// Number of leading table rows that the trainer has cached; see [`AttemptContext`].
    cached_rows: usize,
    is_padded: bool,
    custom_training: Option<CustomTraining<'a>>,
    data: &'a Dataset,
    /// The grouping of records into privacy units, or `None` if each record is its own unit.
    persons: Option<&'a Persons>,
    /// Number of privacy units from which the sample is drawn.
    unit_count: usize,
    trainer: &'a mut dyn Trainer,
    state: &'a ModelState,
    /// The state's shared parameters merged with the agency's personalised tensors.
    full_parameters: &'a [f32],
    variates: Option<&'a scaffold::ControlVariates<'a>>,
    /// Number of training rounds that precede this round.
    round: u32,
    rng: &'a mut SecretRng,
}

/// Calls [`compute_vector`] and encodes the result as lanes.
///
/// # Errors
/// As [`compute_vector`].
pub(crate) fn compute_lanes<'a>(
    attempt: impl Into<AttemptContext<'a>>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    client_state: Option<&[f32]>,
    noise: Option<PreparedNoise>,
    rng: &mut SecretRng,
) -> Result<MaskableVector, ContributionError> {
    let attempt = attempt.into();
    let NoisyVector { values, non_finite, rows, client_state, .. } =
        compute_vector(attempt, data, trainer, state, client_state, noise, rng)?;
    let lanes = attempt.operation.to_lanes(&values);
    Ok(MaskableVector { lanes, non_finite, rows, client_state })
}

/// Computes the quantised contribution and adds `noise` to it, which cannot be used again. Sampling and clipping apply
/// to the plan's privacy units. If the unit is a person, the table needs a person column. An empty sample still gives
/// zeros plus noise, which hides that the sample was empty. SCAFFOLD and personalised models need `client_state`.
///
/// # Errors
/// Fails if the plan, state, table and noise are inconsistent, or if the trainer fails.
pub(crate) fn compute_vector(
    attempt: AttemptContext<'_>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    client_state: Option<&[f32]>,
    noise: Option<PreparedNoise>,
    rng: &mut SecretRng,
) -> Result<NoisyVector, ContributionError> {
    let AttemptContext { operation, training_rounds_before: round, job, cached_rows, .. } = attempt;
    if operation.release().is_some() && noise.is_none() {
        return Err(ContributionError::MissingNoise);
    }
    if operation.release().is_some() && operation.local_steps.is_some() {
        return Err(ContributionError::PrivateControlVariates);
    }
    let variates = scaffold::ControlVariates::for_round(operation, round, state, client_state)?;
    let full_parameters = merge_parameters(operation, state, client_state)?;
    // A table grouped by person drops records beyond the per-person maximum. One added record could displace another,
    // which record-level privacy does not cover.
    if operation.release().is_some() && operation.unit == Unit::Record && data.persons().is_some() {
        return Err(ContributionError::PersonsUnprotected);
    }
    let persons = unit_grouping(operation, data)?;
    // Truncating the table to the number of privacy units that the agency declared would let an added unit displace
    // another, which doubles the sensitivity. A differentially private sum therefore includes all units that a node may
    // hold, and the plan's bound on the sum's floating-point error (`FLOAT_ERROR`) is valid for that many units. Beyond
    // the declared count, clamping or lane overflow may cost accuracy but not privacy. Without noise, the number of
    // units in the sum is limited to the largest count that any agency declared, for which the lanes are sized.
    let max_units = match operation.release() {
        Some(_) => data.max_records(),
        None => operation.max_records.min(data.max_records()),
    };
    let max_units = usize::try_from(max_units);
    let max_units = max_units.unwrap_or(usize::MAX);
    let units = persons.map_or(data.len(), Persons::len).min(max_units);
    let mut input = RoundInput {
        operation,
        job,
        cached_rows,
        is_padded: attempt.is_padded,
        custom_training: attempt.custom_training,
        data,
        persons,
        unit_count: units,
        trainer,
        state,
        full_parameters: &full_parameters,
        variates: variates.as_ref(),
        round,
        rng: &mut *rng,
    };
    let LocalSum { sum, non_finite, has_diverged, rows, client_state } =
        for_operation(operation.operation).sum(&mut input)?;
    let (scale, rotation) = (operation.scale_at(state), operation.rotation(state.completed));
    let is_clipped = operation.local.is_some() && !has_diverged && sum.is_mostly_clipped();
    let quantised = sum.quantise(&operation.mechanism.encoding(), scale, rotation, rng);
    let mut integers = match noise {
        Some(noise) => noise.add_to(quantised)?,
        None => quantised.without_noise(),
    };
    operation.round_to_steps(&mut integers);
    if integers.len() != operation.value_count() {
        let (found, planned) = (integers.len(), operation.value_count() as u32);
        return Err(ContributionError::VectorLength { found, planned });
    }
    let client_state =
        variates.map(|variates| variates.updated_variate(&integers, scale)).or(client_state);
    Ok(NoisyVector { values: integers, non_finite, is_clipped, rows, client_state })
}

impl<'a> RoundInput<'a> {
    /// Returns the job and this agency's roster index.
    fn job(&self) -> Result<(&'a Job, usize), ContributionError> {
        self.job.ok_or(ContributionError::MissingJob)
    }

    /// Returns the records that this agency has declared for the job, or 0 without a job.
    fn declared_records(&self) -> u64 {
        let entry = self.job.and_then(|(job, index)| job.manifest().roster.get(index));
        entry.map_or(0, |entry| entry.declared_records)
    }

    /// Draws a Poisson sample of the privacy units for this attempt.
    fn sample(&mut self) -> Result<Vec<u32>, ContributionError> {
        let rate = self.operation.sampling_rate();
        let sampled = tributary_dp::poisson_sample(self.unit_count, rate, self.rng);
        Ok(self.retain_release_subset(sampled?))
    }

    /// Keeps the privacy units of the subset (training or held-out) that the release uses. Membership depends only on
    /// the unit itself, so the result is still a Poisson sample.
    fn retain_release_subset(&self, mut units: Vec<u32>) -> Vec<u32> {
        match self.operation.operation.part() {
            Part::All => {}
            Part::Trained => units.retain(|unit| !self.is_held_out(*unit)),
            Part::HeldOut => units.retain(|unit| self.is_held_out(*unit)),
        }
        units
    }

    /// Returns the rows of each of these units.
    fn rows_of<'b>(&self, units: &'b [u32]) -> Vec<&'b [u32]>
    where
        'a: 'b,
    {
        match self.persons {
            None => units.chunks(1).collect(),
            Some(persons) => units.iter().map(|unit| persons.rows_of(*unit)).collect(),
        }
    }

    /// Whether a unit is left out of training.
    fn is_held_out(&self, unit: u32) -> bool {
        let holdout = self.operation.holdout;
        let row = match self.persons {
            None => Some(unit),
            Some(persons) => persons.rows_of(unit).first().copied(),
        };
        holdout > 0.0 && row.is_some_and(|row| self.data.is_held_out(row, holdout))
    }
}

/// Returns the grouping of records into privacy units (a person's records or a text's windows), or `None` if no
/// grouping is needed.
///
/// # Errors
/// Fails if the unit is a person and the table has no person column.
pub(crate) fn unit_grouping<'a>(
    operation: &OperationPlan,
    data: &'a Dataset,
) -> Result<Option<&'a Persons>, ContributionError> {
    match (operation.unit, data.persons()) {
        (Unit::Record, _) if operation.release().is_some() => Ok(data.texts()),
        (Unit::Record | Unit::Silo, _) => Ok(None),
        (Unit::Person, Some(persons)) => Ok(Some(persons)),
        (Unit::Person, None) => Err(ContributionError::MissingPersonColumn),
    }
}

/// Returns the view of the model that fairness attribution uses, which computes each record's last-layer inputs and
/// predicted probability.
fn attribution_model(spec: &JobSpec) -> ExplainableModel<'_> {
    ExplainableModel::new(&spec.model, &spec.data)
}

#[cfg(test)]
mod tests;
