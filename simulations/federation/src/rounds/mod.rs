//! Runs a federation's rounds in one process and in virtual time, without a network or database.
//!
//! The agencies' vectors are either added unmasked or passed through the full secure aggregation protocol. Both give
//! the same model, because the masks cancel. A run is deterministic for a scenario, whatever the number of cores:
//! sampling, rounding, noise and signing keys all derive from the scenario's seed.

mod caller;
mod clock;
mod disk;
#[cfg(test)]
mod fixtures;
mod lifecycle;
mod node;
mod protocol;
mod saved;
mod unmasked;

use std::collections::BTreeMap;

use tributary_coordinator::{Gathering, RoundEntry};
use tributary_job::manifest::simulated_nonce;
use tributary_job::{Job, JobSpec, Manifest, ModelState, Plan, RunnableJob};
use tributary_model_files::tensor_file;
use tributary_secagg::{Identity, VerifyingKey};

use crate::conditions::{Conditions, Protocol};
use crate::error::SimulationError;
use crate::evidence::Evidence;
use crate::python;
use crate::tables::data::DataDir;
use crate::trainers::TrainerKind;
use node::derive_seed;

pub use caller::Caller;
pub use saved::SavedRounds;

/// The inputs of a simulation.
#[derive(Debug, Clone)]
pub struct Setup<'a> {
    /// The job.
    pub job: &'a JobSpec,
    /// The tables.
    pub data: &'a DataDir,
    /// Declared number of records of each agency, in the order of `job.agencies`.
    pub declared: &'a [u64],
    /// The kind of trainer that computes gradients.
    pub trainer: TrainerKind,
    /// Seed of everything random that a sum depends on.
    pub seed: u64,
    /// The aggregation protocol, faults, attacks and defence.
    pub conditions: &'a Conditions,
}

/// Scores by agency and name.
pub type AgencyScores = BTreeMap<String, BTreeMap<String, f64>>;

/// A finished run.
#[derive(Debug)]
pub struct Outcome {
    /// The evidence that a real run would produce.
    pub evidence: Evidence,
    /// Wall-clock milliseconds of each certified round.
    pub round_millis: Vec<f64>,
    /// Number of non-finite gradients, over all agencies and the rounds that this process computed.
    pub skipped_gradients: usize,
    /// Number of model updates that were clipped although the job requests no clipping, because the encoding has no room
    /// for them.
    pub oversized_updates: usize,
    /// What a strategy's method `evaluate` has returned.
    pub strategy_scores: AgencyScores,
}

impl Outcome {
    /// Returns warnings about gradients and updates that were skipped or cut.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let skipped = (self.skipped_gradients > 0).then(|| {
            format!(
                "{} gradients or model updates were not finite and were skipped, so the model learned nothing from their \
                 records. Look for a class without an output, or for a root, logarithm, division or `std` of a value that can be 0, and add a small number to \
                 that value; or lower the learning rate",
                self.skipped_gradients
            )
        });
        let oversized = (self.oversized_updates > 0).then(|| {
            format!(
                "{} model updates were too large to encode, and were scaled down. Training has probably diverged, so lower \
                 the local learning rate; if the weights really are that large, scale the targets or raise `clip_norm`",
                self.oversized_updates
            )
        });
        skipped.into_iter().chain(oversized).collect()
    }
}

/// Runs the whole job, and calls `observe` for each certified round.
///
/// # Errors
/// [`SimulationError::Federation`] if the job stops before its last round. The message gives the reason.
pub fn run(
    setup: &Setup<'_>,
    observe: &mut dyn FnMut(&RoundEntry),
) -> Result<Outcome, SimulationError> {
    let (saved, caller) = (&mut SavedRounds::default(), &Caller::default());
    run_resumable(setup, (saved, caller), observe, &mut |_| {}, &mut |_, _| {})
}

/// Like [`run`], but resumes from the rounds in `saved` and saves new ones. `observe` is not called for rounds loaded
/// from `saved`. The full protocol always starts from the first round, because its certificates depend on fresh
/// secrets. `caller` runs the job's strategy and any callbacks.
///
/// `on_status` receives short progress messages even before the first round, because setup takes a while with many
/// agencies. `on_state` receives the starting model state and every later model state at least once.
///
/// # Errors
/// As [`run`], and from the file system.
pub fn run_resumable(
    setup: &Setup<'_>,
    (saved, caller): (&mut SavedRounds, &Caller),
    observe: &mut dyn FnMut(&RoundEntry),
    on_status: &mut dyn FnMut(&str),
    on_state: &mut dyn FnMut(&Plan, &ModelState),
) -> Result<Outcome, SimulationError> {
    caller.check(setup.job, setup.conditions.protocol)?;
    python::check_clipping(setup.job).map_err(SimulationError::Settings)?;
    on_status("planning the job");
    // Each agency computes its local sums for a query before the query's round starts. Only the node engine does that,
    // so queries always use the full protocol.
    let is_query = setup.job.query.is_some();
    match setup.conditions.protocol {
        _ if is_query => protocol::run(setup, observe, on_status, on_state),
        Protocol::Full => protocol::run(setup, observe, on_status, on_state),
        Protocol::Sums => unmasked::run(setup, (saved, caller), observe, on_status, on_state),
    }
}

/// Builds the job's manifest as the aggregator would, with a nonce derived from the seed.
fn manifest(
    setup: &Setup<'_>,
    aggregator: &Identity,
    keys: &[VerifyingKey],
) -> Result<Manifest, SimulationError> {
    let agencies = &setup.job.agencies;
    // Simulated agencies have no data steward who could approve a study.
    let mut gathering = Gathering::new(JobSpec { study: None, project: None, ..setup.job.clone() });
    for (agency, declared) in agencies.iter().zip(setup.declared) {
        gathering.mark_present(agency, *declared);
    }
    let key_of = |name: &str| {
        let index = agencies.iter().position(|a| a == name)?;
        keys.get(index).map(VerifyingKey::to_string)
    };
    let nonce = simulated_nonce(&derive_seed(setup.seed, "nonce", &setup.job.name, 0));
    let manifest = gathering.manifest(key_of, aggregator.verifying_key().to_string(), nonce);
    let start = setup.conditions.start.as_ref().map(|release| release.start.clone());
    manifest.map(|manifest| Manifest { start, ..manifest }).ok_or_else(|| {
        let missing = gathering.missing().join(", ");
        SimulationError::Federation(format!("agencies without records: {missing}"))
    })
}

/// Plans the job of a manifest, and returns it with the tensor file that it starts from.
fn plan_job(mut manifest: Manifest) -> Result<(RunnableJob, Option<Vec<u8>>), SimulationError> {
    let tensors = match manifest.start {
        None => tensor_file::read(&manifest.spec.model).map_err(SimulationError::settings)?,
        Some(_) => None,
    };
    manifest.spec.model.set_tensor_folder(None);
    let mut job = Job::new(manifest).map_err(SimulationError::federation)?;
    if tensors.is_some() {
        job = tensor_file::attach(job, tensors.as_deref()).map_err(SimulationError::settings)?;
    }
    Ok((RunnableJob::new(job).map_err(SimulationError::federation)?, tensors))
}

/// Derives the signing key of a party from the seed, so that the manifest and model file are reproducible. `name` is an
/// agency's name or `"aggregator"`.
///
/// # Errors
/// If the cryptographic library rejects the derived key.
pub fn identity(seed: u64, name: &str) -> Result<Identity, SimulationError> {
    Identity::from_seed(&derive_seed(seed, "identity", name, 0))
        .map_err(SimulationError::federation)
}

#[cfg(test)]
mod tests;
