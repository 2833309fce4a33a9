//! A validated job: its manifest, canonical JSON, hash, roster and plan.
//!
//! A `Job` can be built only from a valid manifest, so code that receives one need not validate it again.

mod answer;
mod groups;
pub mod json;
mod metrics;
pub(crate) mod remainder;
mod runnable;
mod spooled;
pub(crate) mod start;
mod states;
mod sum_reader;

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_dp::Wording;
use tributary_secagg::{CHUNK_LANES, Digest, Lanes, MAX_ROSTER, Roster, Thresholds, VerifyingKey};

use self::sum_reader::SumReader;
use crate::family::layout::personal::Personal;
use crate::manifest::{JobHash, Manifest};
use crate::model::state::ModelState;
use crate::plan::attempt::{AttemptKind, Summands};
use crate::plan::{OperationPlan, Plan, PlanError};
use crate::round_kinds::{DeclaredCounts, Round, Versions, recount, training};
use crate::spec::JobSpec;
use crate::version::Version;

pub use runnable::{OutdatedJob, RunnableJob};
pub use spooled::{SpooledState, StepError};

/// A valid job.
#[derive(Debug, Clone)]
pub struct Job {
    manifest: Manifest,
    text: String,
    hash: JobHash,
    roster: Arc<Roster>,
    plan: Plan,
}

impl Job {
    /// Validates a newly assembled manifest and derives its plan.
    ///
    /// # Errors
    /// When the manifest is out of bounds or its settings are inconsistent; the message names
    /// the section of the specification to change.
    pub fn new(manifest: Manifest) -> Result<Self, PlanError> {
        manifest.validate()?;
        let text = manifest.to_canonical()?;
        Self::from_validated(manifest, text)
    }

    /// Parses and validates a manifest's canonical JSON.
    ///
    /// # Errors
    /// As [`Job::new`], and if the JSON is not canonical.
    pub fn from_canonical(text: &str) -> Result<Self, PlanError> {
        Self::from_validated(Manifest::from_canonical(text)?, text.to_owned())
    }

    fn from_validated(mut manifest: Manifest, text: String) -> Result<Self, PlanError> {
        let (hash, version) = (JobHash::from_canonical(text.as_bytes()), manifest.version()?);
        manifest.spec.query = manifest.spec.query.map(|query| query.with_person_weights(version));
        let declared: Vec<u64> = manifest.roster.iter().map(|r| r.declared_records).collect();
        let is_continuation = manifest.start.is_some();
        let rotation_key = manifest.simulation_key().map_or(hash.0, |key| key.0);
        let versions = Versions { job: version, statistics: manifest.statistics_version()? };
        let plan =
            Plan::derive(&manifest.spec, &declared, versions, is_continuation, rotation_key)?;
        let roster = Arc::new(roster(&manifest, hash, plan.thresholds)?);
        Ok(Self { manifest, text, hash, roster, plan })
    }

    /// Makes the job start from the values of its tensor file, which the caller has checked against the manifest.
    #[must_use]
    pub fn with_initial_values(mut self, values: &BTreeMap<&str, Arc<[f32]>>) -> Self {
        let mut full = self.plan.full_layout().clone();
        full.start_from(values);
        self.plan.personal = Personal::new(&full, &self.manifest.spec.training.personal);
        self.plan.layout.start_from(values);
        self
    }

    /// The manifest.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The manifest's version.
    #[must_use]
    pub fn version(&self) -> Version {
        self.plan.main().version
    }

    /// Whether the job's evaluations also sum the held-out persons' numbers of rows.
    #[must_use]
    pub fn measures_person_rows(&self) -> bool {
        crate::evaluation::measures_person_rows(self.spec(), self.version())
    }

    /// Returns which wording, standard or legacy, is used for the job's model card, privacy statement and fairness
    /// explanations.
    #[must_use]
    pub fn wording(&self) -> Wording {
        if self.version().has_standard_wording() { Wording::Standard } else { Wording::Legacy }
    }

    /// The specification.
    #[must_use]
    pub fn spec(&self) -> &JobSpec {
        &self.manifest.spec
    }

    /// How tables are read for this job: the specification's `data`, with the rules of the job's manifest version.
    #[must_use]
    pub fn data_spec(&self) -> crate::spec::DataSpec {
        let mut data = self.spec().data.clone();
        if let Some(text) = &mut data.text {
            text.prefers_answer = self.version().prefers_answers();
        }
        data
    }

    /// Returns the manifest's canonical JSON, which is hashed, signed, stored and sent.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the hash that identifies the job.
    #[must_use]
    pub fn hash(&self) -> JobHash {
        self.hash
    }

    /// Returns the roster: the agencies' public keys and the secure aggregation thresholds.
    #[must_use]
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Returns the plan derived from the manifest.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns the number of records that an agency declares, or 0 if it does not take part.
    #[must_use]
    pub fn declared_by(&self, agency: &str) -> u64 {
        let entry = self.manifest.roster.iter().find(|entry| entry.agency == agency);
        entry.map_or(0, |entry| entry.declared_records)
    }

    /// Returns the total number of records that the agencies declare.
    #[must_use]
    pub fn declared_records(&self) -> u64 {
        self.manifest.roster.iter().map(|entry| entry.declared_records).sum()
    }

    /// Returns how exact the record counts in the job's roster are.
    #[must_use]
    pub fn declared_counts(&self) -> DeclaredCounts {
        if self.manifest().is_simulated() {
            DeclaredCounts::Exact
        } else {
            DeclaredCounts::RoundedUp
        }
    }

    /// Returns how many attempts that were charged to the privacy budget may fail before the job fails.
    #[must_use]
    pub fn spare_attempts(&self) -> u32 {
        if self.spec().analysis().is_some() {
            // An analysis gets no spare attempts. Reserving budget for them would leave less for the planned rounds and
            // widen every confidence interval. It repeats a round at no cost: see `Plan::resends_vectors`.
            0
        } else if self.spec().is_query() {
            // Agencies have reserved budget for every attempt of a query's single round.
            u32::from(self.plan.max_attempts)
        } else {
            self.spec().secure_aggregation.spare_attempts
        }
    }

    /// Collects what a kind of round needs to apply a sum.
    fn round<'a>(
        &'a self,
        operation: &'a OperationPlan,
        state: &'a ModelState,
        sum: &'a [i64],
        Summands { survivors, weight_share, .. }: Summands,
    ) -> Round<'a> {
        let (plan, spec) = (self.plan(), self.spec());
        Round { plan, spec, operation, state, sum, survivors, weight_share, deferred_step: None }
    }

    /// Describes the sum of the agencies with these roster indices.
    pub fn summands(&self, kind: AttemptKind, survivors: impl Iterator<Item = usize>) -> Summands {
        let (roster, training) = (&self.manifest.roster, &self.spec().training);
        let weight = |index: usize| training.agency_weight(roster[index].declared_records);
        // The weights are whole numbers, so their sums do not depend on the order.
        let (survivors, answered) =
            survivors.fold((0, 0.0), |(count, sum), index| (count + 1, sum + weight(index)));
        let total: f64 = (0..roster.len()).map(weight).sum();
        Summands { kind, survivors, weight_share: answered / total }
    }

    /// Computes the next state from a round's sum, given as a vector of signed integers with the planned number of
    /// coordinates. They are as the nodes sent them: in compact encoding, they are rotated and count steps.
    ///
    /// # Errors
    /// If the job is over or the length is wrong.
    pub fn apply(
        &self,
        state: &ModelState,
        sum: &[i64],
        summands: impl Into<Summands>,
    ) -> Result<ModelState, PlanError> {
        self.apply_sum(state, &self.restore_sum(state, sum), summands.into(), None)
    }

    /// Like [`Job::apply`], for a simulation whose strategy replaces the server's optimiser. If the round takes an optimiser
    /// step, the parameters stay unchanged, and the mean gradient is returned too. With local training, that gradient is the
    /// mean of the old minus the new parameters, followed by that of the strategy's shared values. Rounds that only measure,
    /// such as statistics and calibration, return none.
    ///
    /// # Errors
    /// As [`Job::apply`].
    pub fn apply_without_step(
        &self,
        state: &ModelState,
        sum: &[i64],
        summands: Summands,
    ) -> Result<(ModelState, Option<Vec<f32>>), PlanError> {
        let gradient = Cell::new(None);
        let next =
            self.apply_sum(state, &self.restore_sum(state, sum), summands, Some(&gradient))?;
        Ok((next, gradient.into_inner()))
    }

    /// Computes the same state as [`Job::apply`] from the sum's lanes. An optimiser step reads them in chunks, because
    /// the decoded sum would take twice the model's size.
    ///
    /// # Errors
    /// As [`Job::apply`].
    pub fn apply_lanes(
        &self,
        state: &ModelState,
        sum: Lanes,
        summands: Summands,
    ) -> Result<ModelState, PlanError> {
        let (plan, Summands { kind, survivors, .. }) = (&self.plan, summands);
        let operation = &self.next_operation(state, sum.len())?.for_attempt(kind, survivors);
        let trains = operation.operation.is_training() && kind != AttemptKind::Empty;
        let decode = |index: usize| {
            let first = index * CHUNK_LANES;
            operation.decode_range(&sum, first..sum.len().min(first + CHUNK_LANES))
        };
        let reader = SumReader::new(operation, state.completed, &decode);
        if !(trains && training::is_optimiser_step(plan, state)) {
            let integers = reader.into_values();
            // Free the lanes before the state is copied.
            drop(sum);
            return self.apply_sum(state, &integers, summands, None);
        }
        let round = self.round(operation, state, reader.counts(), summands);
        let mut next = state.clone();
        if recount::admit(&round, None, &mut next) {
            training::step(&round, 0, reader.chunks().flatten(), None, &mut next);
            training::adapt_clip(&round, &mut next);
        }
        Ok(next)
    }

    /// Returns the next round's sum in the model's own coordinates, which differ from the lanes' in compact encoding.
    fn restore_sum<'a>(&self, state: &ModelState, sum: &'a [i64]) -> Cow<'a, [i64]> {
        match self.plan.next(state) {
            Some(operation)
                if operation.step().is_some() && operation.value_count() == sum.len() =>
            {
                let decode = |index: usize| {
                    sum[index * CHUNK_LANES..sum.len().min((index + 1) * CHUNK_LANES)].to_vec()
                };
                SumReader::new(operation, state.completed, &decode).into_values().into()
            }
            _ => sum.into(),
        }
    }

    /// Applies a sum that is in the model's own coordinates.
    fn apply_sum(
        &self,
        state: &ModelState,
        sum: &[i64],
        summands: Summands,
        deferred_step: Option<&Cell<Option<Vec<f32>>>>,
    ) -> Result<ModelState, PlanError> {
        let (plan, Summands { kind, survivors, .. }) = (&self.plan, summands);
        let lanes = sum.len() * plan.next(state).map_or(1, OperationPlan::lanes_per_value);
        let operation = &self.next_operation(state, lanes)?.for_attempt(kind, survivors);
        if kind == AttemptKind::Empty {
            let mut next = state.clone();
            training::skip(plan, &mut next);
            return Ok(next);
        }
        let round = Round { deferred_step, ..self.round(operation, state, sum, summands) };
        Ok(crate::round_kinds::apply(operation.operation, &round))
    }

    /// Returns the plan of the next round, after checking the state's vectors, and that `length` is that round's planned
    /// number of lanes. The steps rely on these lengths.
    fn next_operation(
        &self,
        state: &ModelState,
        length: usize,
    ) -> Result<&OperationPlan, PlanError> {
        let Some(operation) = self.plan.next(state) else {
            return Err(PlanError::Size("the job has no further round".into()));
        };
        if length != operation.vector_len as usize {
            return Err(PlanError::Size(format!(
                "the sum has {length} coordinates, expected {}",
                operation.vector_len
            )));
        }
        if !state.has_matching_vectors() {
            return Err(PlanError::Size("the state's vectors differ in length".into()));
        }
        Ok(operation)
    }

    /// Returns a warning if delta exceeds 1 over the total declared records of all the job's agencies. Such a delta
    /// permits a mechanism that publishes a whole record.
    #[must_use]
    pub fn delta_warning(&self) -> Option<String> {
        let (delta, records) = (self.plan.privacy.as_ref()?.delta, self.declared_records());
        (delta * records as f64 > 1.0).then(|| {
            format!(
                "delta {delta:e} is larger than 1 over the {records} declared records: it permits the disclosure of \
                 a whole record. Choose a much smaller delta"
            )
        })
    }
}

fn roster(manifest: &Manifest, job: JobHash, thresholds: Thresholds) -> Result<Roster, PlanError> {
    let key = |owner: &str, text: &str| {
        VerifyingKey::from_hex(text).map_err(|_| PlanError::Key(owner.to_owned()))
    };
    let members = manifest.roster.iter().map(|r| key(&r.agency, &r.signing_key));
    let members = members.collect::<Result<Vec<_>, _>>()?;
    let aggregator = key("the aggregator", &manifest.aggregator_key)?;
    // Only simulations without masking may exceed `MAX_ROSTER` agencies: see `Manifest::validate`.
    let new_roster = if thresholds.n > MAX_ROSTER { Roster::unmasked } else { Roster::new };
    Ok(new_roster(Digest(job.0), members, aggregator, thresholds)?)
}
