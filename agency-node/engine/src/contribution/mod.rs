//! What a node contributes to a round: sample, clip, sum, quantise, add the noise share.
//!
//! The order of the privacy argument (see `dp/`): what leaves [`make`] is the only thing derived from records that is
//! ever sent, and only masked. Each kind of release has a file that says what records become in it.

mod analysis;
mod attribution;
mod calibration;
mod comparing;
mod direction;
mod error;
mod evaluation;
mod fairness;
mod gradients;
pub(crate) mod padding;
mod personal;
mod query;
mod repair;
mod scaffold;
mod statistics;
mod training;

use tributary_data::{Dataset, Persons};
use tributary_dp::{Part, PreparedNoise, SecretRng, Unit};
use tributary_job::{Job, JobSpec, ModelState, Operation, OperationPlan, Plan};
use tributary_secagg::Lanes;
use tributary_training::{Explained, Trainer};

pub(crate) use self::analysis::analysis_vector;
pub use self::attribution::{Scored, scores_of_each};
pub use self::error::ContributionError;
pub(crate) use self::gradients::{clipped_gradients, clipped_gradients_within};
use self::padding::ComputedRows;
pub(crate) use self::query::counted;

/// What a node does for one kind of release.
pub(crate) trait Contribution {
    /// What the agency's units come to: clipped, before anything is rounded.
    ///
    /// # Errors
    /// What does not fit together, or what the trainer says.
    fn sum(&self, at: &mut RoundInput<'_>) -> Result<Sum, ContributionError>;

    /// What leaves this node for it, for whoever approves the job.
    fn leaves(&self, plan: &Plan, operation: &OperationPlan) -> String;

    /// Rows whose gradients each attempt computes at an agency with so many, whatever is drawn; 0 if how long it takes
    /// shows no sample.
    fn constant_time_rows(&self, _: &JobSpec, _: &OperationPlan, _table: u64) -> usize {
        0
    }
}

/// The one place of this crate that tells the kinds apart.
pub(crate) fn of(kind: Operation) -> &'static dyn Contribution {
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

/// What a vector is made for.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    /// The round's kind.
    pub(crate) operation: &'a OperationPlan,
    /// The job's rounds of training before this one.
    pub(crate) training_rounds_before: u32,
    /// The job, and this agency's place in its roster: what tells groups of people apart needs both.
    pub(crate) job: Option<(&'a Job, usize)>,
    /// How many of the table's first rows the trainer has cached; at least all of them if every row costs it the same.
    pub(crate) cached_rows: usize,
}

impl<'a> From<(&'a OperationPlan, u32)> for Attempt<'a> {
    /// Of a job that nobody names, and that tells no groups of people apart.
    fn from((operation, training_rounds_before): (&'a OperationPlan, u32)) -> Self {
        Self { operation, training_rounds_before, job: None, cached_rows: usize::MAX }
    }
}

/// What there is to compute with in one attempt.
pub(crate) struct RoundInput<'a> {
    operation: &'a OperationPlan,
    /// As in [`Attempt`].
    job: Option<(&'a Job, usize)>,
    /// As in [`Attempt`].
    cached_rows: usize,
    data: &'a Dataset,
    /// Whose each record is, if not each is a unit.
    persons: Option<&'a Persons>,
    /// Units from which the attempt's are drawn.
    units: usize,
    trainer: &'a mut dyn Trainer,
    state: &'a ModelState,
    /// The state's parameters with the agency's own tensors in their places.
    whole: &'a [f32],
    variates: Option<&'a scaffold::Variates<'a>>,
    /// Rounds of training before this one.
    round: u32,
    rng: &'a mut SecretRng,
}

/// What a node's units sum up to, before anything is rounded.
#[derive(Default)]
pub(crate) struct Sum {
    /// Clipped contributions.
    values: Vec<f64>,
    /// Half a unit for each within the clip norm, minus half for each other one.
    count: f64,
    /// Units that count as zero because they are not finite.
    non_finite: usize,
    /// As [`Vector::rows`].
    rows: ComputedRows,
    /// What training made of the tensors that stay at the agency.
    client_state: Option<Vec<f32>>,
}

/// A vector ready to be masked.
pub(crate) struct MaskableVector {
    /// Two's complement lanes of the plan's width.
    pub(crate) lanes: Lanes,
    /// As [`Vector::non_finite`].
    pub(crate) non_finite: usize,
    /// As [`Vector::rows`].
    pub(crate) rows: ComputedRows,
    /// As [`Vector::client_state`].
    pub(crate) client_state: Option<Vec<f32>>,
}

impl From<Lanes> for MaskableVector {
    /// A vector that no trainer has computed.
    fn from(lanes: Lanes) -> Self {
        Self { lanes, non_finite: 0, rows: ComputedRows::default(), client_state: None }
    }
}

/// What an agency adds to a round, noise included.
pub(crate) struct Vector {
    /// In integers of the release's scale.
    pub(crate) values: Vec<i64>,
    /// Records (or persons) without a finite gradient. Stays at the agency.
    pub(crate) non_finite: usize,
    /// Rows whose gradients were computed one by one. Stays at the agency.
    pub(crate) rows: ComputedRows,
    /// What the agency keeps for itself if this vector is in a certified sum: with SCAFFOLD its control
    /// variate, with tensors that stay there those. Never sent; absent where nothing follows from it.
    pub(crate) client_state: Option<Vec<f32>>,
}

/// [`vector`], in lanes.
///
/// # Errors
/// As [`vector`].
pub(crate) fn make<'a>(
    attempt: impl Into<Attempt<'a>>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    client_state: Option<&[f32]>,
    noise: Option<PreparedNoise>,
    rng: &mut SecretRng,
) -> Result<MaskableVector, ContributionError> {
    let attempt = attempt.into();
    let Vector { values, non_finite, rows, client_state } =
        vector(attempt, data, trainer, state, client_state, noise, rng)?;
    let lanes = attempt.operation.to_lanes(&values);
    Ok(MaskableVector { lanes, non_finite, rows, client_state })
}

/// Makes the vector and uses the noise up. The plan's unit is what is sampled and clipped; persons need
/// a table that says whose each record is. An empty sample still gives zeros plus noise: whether
/// anything was drawn must not show. `client_state` is what the agency keeps for itself, which SCAFFOLD
/// and models with tensors that stay there need.
///
/// # Errors
/// If plan, state, table and noise do not fit together, or the trainer fails.
pub(crate) fn vector(
    Attempt { operation, training_rounds_before: round, job, cached_rows }: Attempt<'_>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    client_state: Option<&[f32]>,
    noise: Option<PreparedNoise>,
    rng: &mut SecretRng,
) -> Result<Vector, ContributionError> {
    if operation.release().is_some() && noise.is_none() {
        return Err(ContributionError::MissingNoise);
    }
    if operation.release().is_some() && operation.local_steps.is_some() {
        return Err(ContributionError::PrivateControlVariates);
    }
    let variates = scaffold::Variates::of(operation, round, state, client_state)?;
    let whole = personal::whole(operation, state, client_state)?;
    // A table with persons leaves out what is beyond a person's maximum; one record more could push
    // another one out, which a release that protects single records does not cover.
    if operation.release().is_some() && operation.unit == Unit::Record && data.persons().is_some() {
        return Err(ContributionError::PersonsUnprotected);
    }
    let persons = groups_of(operation, data)?;
    // Leaving out what is above a declared count would let one unit more push another out, and that
    // is twice what the noise covers. So a private sum has all units that a node may hold, which the
    // rounding bound covers; beyond the declared count the clamp or the lanes may bite, which costs
    // truth and not privacy. Without noise the lanes alone decide.
    let most = match operation.release() {
        Some(_) => data.most_records(),
        None => operation.max_records.min(data.most_records()),
    };
    let most = usize::try_from(most);
    let most = most.unwrap_or(usize::MAX);
    let units = persons.map_or(data.len(), Persons::len).min(most);
    let mut at = RoundInput {
        operation,
        job,
        cached_rows,
        data,
        persons,
        units,
        trainer,
        state,
        whole: &whole,
        variates: variates.as_ref(),
        round,
        rng: &mut *rng,
    };
    let Sum { mut values, count, non_finite, rows, client_state } =
        of(operation.operation).sum(&mut at)?;
    if let Some(rotation) = operation.rotation(state.completed) {
        rotation.forward(&mut values);
    }
    let scale = operation.scale_at(state);
    let mut integers = tributary_dp::quantise(&values, scale, operation.clamp(), rng);
    if let Some(unit) = operation.count_scale() {
        integers.extend(tributary_dp::quantise(&[count], unit, operation.clamp(), rng));
    }
    if integers.len() != operation.vector_len as usize {
        let (found, planned) = (integers.len(), operation.vector_len);
        return Err(ContributionError::VectorLength { found, planned });
    }
    let client_state = variates.map(|variates| variates.moved(&integers, scale)).or(client_state);
    if let Some(noise) = noise {
        noise.add_to(&mut integers)?;
    }
    Ok(Vector { values: integers, non_finite, rows, client_state })
}

impl<'a> RoundInput<'a> {
    /// The job, and this agency's place in it.
    fn job(&self) -> Result<(&'a Job, usize), ContributionError> {
        self.job.ok_or(ContributionError::MissingJob)
    }

    /// The units of this attempt, each drawn by itself.
    fn sample(&mut self) -> Result<Vec<u32>, ContributionError> {
        let rate = self.operation.sampling_rate();
        let drawn = tributary_dp::poisson_sample(self.units, rate, self.rng);
        Ok(self.own_part(drawn?))
    }

    /// Those that the release is about. Whether one is depends on that unit alone, so of a Poisson sample this is one, too.
    ///
    /// A unit of one part may not show in a sum over the other, not even in the last bit. Equal records are told apart by
    /// where they stand, so that one more can move another one: hence an order that does not go by it.
    fn own_part(&self, mut units: Vec<u32>) -> Vec<u32> {
        match self.operation.operation.part() {
            Part::All => return units,
            Part::Trained => units.retain(|unit| !self.is_held_out(*unit)),
            Part::HeldOut => units.retain(|unit| self.is_held_out(*unit)),
        }
        let OperationPlan { mechanism, unit, version, holdout, .. } = self.operation;
        let counts = mechanism.release().is_some() && version.tells_parts_apart() && *holdout > 0.0;
        if counts && *unit == Unit::Record {
            self.data.sort_by_content(&mut units);
        }
        units
    }

    /// Whether a unit is left out of training.
    fn is_held_out(&self, unit: u32) -> bool {
        let (version, holdout) = (self.operation.version, self.operation.holdout);
        let row = match self.persons {
            None => Some(unit),
            Some(persons) => persons.rows_of(unit).first().copied(),
        };
        holdout > 0.0 && row.is_some_and(|row| self.data.is_held_out_in(version, row, holdout))
    }
}

/// The rows that a training round computes at a node with so many records, including those that only hide the sample's size.
pub fn computed_rows_per_round(job: &Job, records: u64) -> u64 {
    let (spec, operation) = (job.spec(), job.plan().main());
    let padded = of(operation.operation).constant_time_rows(spec, operation, records) as u64;
    let drawn = match (spec.training.local, operation.local_steps) {
        (Some(local), Some(steps)) => u64::from(steps) * u64::from(local.batch_size),
        (Some(local), None) => u64::from(local.epochs).saturating_mul(records),
        (None, _) => (operation.sampling_rate() * records as f64).ceil() as u64,
    };
    padded.max(drawn)
}

/// The records that are one unit together, if not each is one: those of a person, or the windows of a text.
///
/// # Errors
/// If the unit is a person and the table does not say whose a record is.
pub(crate) fn groups_of<'a>(
    operation: &OperationPlan,
    data: &'a Dataset,
) -> Result<Option<&'a Persons>, ContributionError> {
    match (operation.unit, data.persons()) {
        (Unit::Record, _)
            if operation.release().is_some() && operation.version.protects_texts() =>
        {
            Ok(data.texts())
        }
        (Unit::Record | Unit::Silo, _) => Ok(None),
        (Unit::Person, Some(persons)) => Ok(Some(persons)),
        (Unit::Person, None) => Err(ContributionError::MissingPersonColumn),
    }
}

/// What the predictions of a job's model are a sum of.
fn explained(spec: &JobSpec) -> Explained<'_> {
    Explained::of(&spec.model, &spec.data)
}

/// An agency's moments as one unit: the mean over its records, whose norm is no larger than a record's.
fn mean(mut sum: Vec<f64>, records: usize) -> Vec<f64> {
    let divisor = records.max(1) as f64;
    sum.iter_mut().for_each(|v| *v /= divisor);
    sum
}

#[cfg(test)]
mod tests;
