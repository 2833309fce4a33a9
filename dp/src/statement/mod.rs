//! The privacy statement of a job: its guarantee, with all inputs needed to recompute it independently.
//!
//! It is built from public parameters only, and [`PrivacyStatement::verify`] recomputes its claims. Every field is
//! derived except those that identify the job.

mod build;
mod estimate;
mod keyed_split;
mod model;
mod promises;
mod simulation;
mod table_bounds;
mod text;
mod verify;

use serde::{Deserialize, Serialize};

use crate::accountant::RdpCurve;
use crate::budget::{Adversary, Guarantee, Part};
use crate::mechanism::{NoiseScope, Release};

use crate::wording::Wording;
pub use model::{ModelClaim, StageClaim};
pub use simulation::Simulation;
pub use table_bounds::TABLE_BOUNDS_WARNING;

/// The newest statement format.
///
/// - 1: assumes no dropouts in the guarantee against an outside adversary (the public).
/// - 2: allows for dropouts in that guarantee.
/// - 3: adds accounting by privacy loss distributions, simulations, and trust assumptions for jobs without noise.
/// - 4: has the fields and claims of format 3 in [`Wording::Standard`].
pub const STATEMENT_FORMAT: u32 = 4;

/// A job's privacy mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Distributed noise; differential privacy for one record.
    Record,
    /// Distributed noise; differential privacy for all of a person's records at one agency.
    Person,
    /// Every node by itself adds all the noise that the guarantee needs; differential privacy for one record or one
    /// person.
    RecordLocal,
    /// Distributed noise; differential privacy for the whole contribution of an agency.
    Silo,
    /// As if a trusted aggregator added the noise. Simulations only.
    Central,
    /// Secure aggregation only: no differential privacy.
    None,
}

/// The privacy unit: the entity whose presence is hidden.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Unit {
    /// One record.
    Record,
    /// All records of a person at one agency, summed before clipping.
    Person,
    /// Everything that one agency contributes to a round.
    Silo,
}

impl Mode {
    /// The mode of a private job with this unit and noise.
    pub fn new(unit: Unit, noise: NoiseScope) -> Self {
        match (noise, unit) {
            (NoiseScope::Central, _) => Self::Central,
            (NoiseScope::Local, _) => Self::RecordLocal,
            (NoiseScope::Distributed, Unit::Record) => Self::Record,
            (NoiseScope::Distributed, Unit::Person) => Self::Person,
            (NoiseScope::Distributed, Unit::Silo) => Self::Silo,
        }
    }
}

/// Identifies the subject of a statement. These fields are supplied by the caller, not derived.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identification {
    /// The privacy unit.
    pub unit: Unit,
    /// Hash of the job's manifest, hexadecimal.
    pub job_hash: Option<String>,
    /// Head of the budget ledger that was charged, hexadecimal.
    pub book_hash: Option<String>,
    /// Lower bound on epsilon that an audit of the real pipeline measured.
    pub audit_lower_bound: Option<f64>,
}

/// A privacy statement (`privacy-statement.json`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrivacyStatement {
    /// Layout version, at most [`STATEMENT_FORMAT`].
    pub format: u32,
    /// Name and version of the software that wrote the statement.
    pub software: String,
    /// The job's privacy mode.
    pub mode: Mode,
    /// The subject of the statement.
    pub about: Identification,
    /// The kind of simulation, or `None` for a real job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub simulation: Option<Simulation>,
    /// Whether the job's bounds and category values were read from records. The guarantee does not cover what such
    /// bounds and values reveal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bounds_from_table: bool,
    /// The model's total, if earlier jobs trained it too. `claims` covers this job alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<ModelClaim>,
    /// The definition of neighbouring datasets.
    pub adjacency: String,
    /// The guarantee and its inputs. Absent in mode `none`.
    pub claims: Option<Claims>,
    /// The limitations of the guarantee.
    pub not_covered: Vec<String>,
    /// The trust assumptions.
    pub trust: Vec<String>,
    /// Cryptographic assumptions.
    pub cryptography: Vec<String>,
}

/// The guarantee of a private job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// The epsilon of this job alone, for all releases that are reserved in the budget ledger. It holds against an
    /// aggregator that colludes with as many agencies as the job tolerates.
    pub epsilon: f64,
    /// Delta of the whole job.
    pub delta: f64,
    /// Renyi order that gave epsilon; 0 if epsilon came from privacy-loss distributions.
    pub order: u32,
    /// Always "bound", meaning a proven upper bound, and never "estimate".
    pub nature: String,
    /// Accountant, name and version.
    pub accountant: String,
    /// Renyi orders of `rdp`.
    pub orders: Vec<u32>,
    /// Renyi curve of the whole job against the aggregator with the tolerated colluders.
    pub rdp: RdpCurve,
    /// The guarantee against each of the four adversaries.
    pub adversaries: Vec<AdversaryClaim>,
    /// Every kind of release, with its count and parameters. The last is the job's main release.
    pub releases: Vec<ReleaseClaim>,
    /// How units are sampled.
    pub sampling: String,
    /// A description of the privacy mechanism.
    pub mechanism: String,
    /// How the sensitivity accounts for floating-point error.
    pub floating_point: String,
}

/// The guarantee against one adversary.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdversaryClaim {
    /// The adversary model.
    pub adversary: Adversary,
    /// Number of agencies' noise shares that this adversary does not know, in the job's main release (the last of
    /// `Claims::releases`).
    pub honest_shares: u16,
    /// The guarantee. It is absent if the allowances for rounding, sampler error, masking and cryptography exceed half
    /// of delta.
    pub guarantee: Option<Guarantee>,
    /// Numerical ESTIMATE of epsilon by privacy-loss distributions. It never exceeds the epsilon of `guarantee`, and is
    /// not a proven bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pld_estimate: Option<f64>,
}

/// One kind of release, where a release is one invocation of the privacy mechanism.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseClaim {
    /// The job's label for this kind, such as `statistics` or `training`. The label does not affect the privacy
    /// accounting.
    pub kind: String,
    /// Maximum number of releases of this kind that the job may charge, including retries.
    pub count: u32,
    /// The data partition (training, held-out or all privacy units) that these releases use.
    #[serde(default, skip_serializing_if = "Part::is_all")]
    pub part: Part,
    /// All parameters of the privacy mechanism, and the values that are derived from them.
    pub release: Release,
    /// The noise sampler.
    pub sampler: SamplerClaim,
}

/// The noise sampler of a release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SamplerClaim {
    /// A description of the sampling algorithm.
    pub name: String,
    /// Bound on the total variation distance of one sample from the discrete Gaussian.
    pub total_variation: f64,
}

#[cfg(test)]
mod tests;
