//! The manifest: a job specification with its roster (the agencies and their signing keys), in the form that every
//! party hashes and signs.

use std::fmt;

use serde::{Deserialize, Serialize};
use tributary_secagg::Digest;

use crate::spec::stage::{MAX_STAGES, Stage};
use crate::spec::{JobSpec, SpecError};
use crate::version::Version;
use tributary_ledger::canonical_json;

pub use crate::version::MANIFEST_VERSION;

/// A job's identifier: the domain-separated SHA-256 hash of its manifest's canonical JSON.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct JobHash(pub [u8; 32]);

/// Prefix of a simulated job's nonce: the word "simulation" in hex.
const SIMULATED_NONCE_PREFIX: &str = "73696d756c6174696f6e";

/// Returns the hex nonce of a simulated job. The nonce is part of the manifest, so the job's evidence shows that the
/// job was a simulation, whose noise gives no privacy.
#[must_use]
pub fn simulated_nonce(unique_suffix: &[u8; 32]) -> String {
    format!("{SIMULATED_NONCE_PREFIX}{}", hex::encode(unique_suffix))
}

/// One member of the roster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RosterEntry {
    /// Agency name.
    pub agency: String,
    /// Ed25519 public key that verifies the agency's protocol messages, hex.
    pub signing_key: String,
    /// The public record count that the agency declares for this dataset. It is used to turn sums into averages. It is
    /// never the actual size of a sampled batch.
    pub declared_records: u64,
}

/// A job with its roster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The manifest version, which determines every computation on which the job's parties must agree; see [`Version`].
    pub version: u32,
    /// The specification.
    pub spec: JobSpec,
    /// Members in the order of `spec.agencies`.
    pub roster: Vec<RosterEntry>,
    /// Ed25519 public key that verifies the aggregator's protocol messages, hex.
    pub aggregator_key: String,
    /// Distinguishes two submissions of the same specification. An aggregator uses the job's name, a hyphen and hex
    /// digits; a simulation uses [`simulated_nonce`].
    pub nonce: String,
    /// Identifies the certified model state of the earlier job that this job continues. If absent, the model is
    /// initialised from the job's seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<Start>,
}

/// Identifies the certified state from which a job continues.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Start {
    /// Hash of the preceding job's manifest, hex.
    pub job: String,
    /// Hash of that job's model state, hex.
    pub state_hash: String,
    /// The jobs that trained that model, oldest first. Empty before manifest version 14.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<Stage>,
    /// In a continuation, the manifest version of the job that ran the plan's statistics round, if that is an earlier one. The
    /// state keeps that round's sum, whose layout depends on the version. No round runs under it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistics_version: Option<u32>,
}

/// Why a manifest is refused.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The text is not valid JSON for a manifest.
    #[error("manifest: {0}")]
    Json(#[from] serde_json::Error),
    /// The manifest is not canonical JSON, so its hash would not be unique.
    #[error("manifest: not in canonical form")]
    NotCanonical,
    /// The manifest version is not supported.
    #[error(
        "manifest: version {found}; this software reads versions 1 to {MANIFEST_VERSION}: upgrade it"
    )]
    Version {
        /// The version found.
        found: u32,
    },
    /// The job specification is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The roster does not fit the specification.
    #[error("manifest: roster: {0}")]
    Roster(String),
    /// The `start` field is invalid, or the manifest version does not support it.
    #[error("manifest: start: {0}")]
    Start(String),
}

impl Manifest {
    /// Returns the canonical JSON, which is hashed, signed, stored and sent.
    pub fn to_canonical(&self) -> Result<String, ManifestError> {
        Ok(canonical_json(self)?)
    }

    /// Parses and validates canonical bytes.
    pub fn from_canonical(text: &str) -> Result<Self, ManifestError> {
        let manifest: Self = serde_json::from_str(text)?;
        manifest.version()?;
        if manifest.to_canonical()? != text {
            return Err(ManifestError::NotCanonical);
        }
        manifest.validate()?;
        Ok(manifest)
    }

    /// Returns the manifest version.
    ///
    /// # Errors
    /// [`ManifestError::Version`] if this software does not know it.
    pub fn version(&self) -> Result<Version, ManifestError> {
        Version::new(self.version).ok_or(ManifestError::Version { found: self.version })
    }

    /// Returns the version under which the statistics round is planned.
    pub fn statistics_version(&self) -> Result<Version, ManifestError> {
        let found = self.start.as_ref().and_then(|start| start.statistics_version);
        let found = found.unwrap_or(self.version);
        Version::new(found).ok_or(ManifestError::Version { found })
    }

    /// Validates the specification, and checks that the roster lists exactly its agencies.
    pub fn validate(&self) -> Result<(), ManifestError> {
        // The error becomes a node's one-line reason for refusing the job, so only the first error is reported.
        let validation =
            if self.is_simulated() { self.spec.validate_simulated() } else { self.spec.validate() };
        validation.map_err(SpecError::first)?;
        self.check_supported_by(self.version()?)?;
        let names: Vec<_> = self.roster.iter().map(|r| r.agency.as_str()).collect();
        if names != self.spec.agencies {
            return Err(ManifestError::Roster("must be the agencies of the job, in order".into()));
        }
        let mut keys: Vec<_> = self.roster.iter().map(|r| r.signing_key.as_str()).collect();
        keys.push(&self.aggregator_key);
        keys.sort_unstable();
        if keys.windows(2).any(|w| w[0] == w[1]) {
            return Err(ManifestError::Roster("two members share a signing key".into()));
        }
        if let Some(entry) = self.roster.iter().find(|r| r.declared_records == 0) {
            return Err(ManifestError::Roster(format!("{} declares no records", entry.agency)));
        }
        let listed = self.start.as_ref().and_then(|start| start.stages.last());
        if let Some(job) = &self.spec.from_job
            && listed.is_none_or(|stage| stage.job_hash != *job)
        {
            return Err(ManifestError::Start(format!("must be the model of job {job}")));
        }
        if let Some(refusal) = self.spec.refusal_at_nodes().filter(|_| !self.is_simulated()) {
            return Err(refusal.into());
        }
        if self.spec.defaults.is_some() {
            return Err(SpecError::new("defaults", "must be resolved into settings").into());
        }
        if self.spec.passes.is_some() {
            return Err(SpecError::new("passes", "must be resolved into rounds").into());
        }
        if self.spec.base_stages.len() > MAX_STAGES {
            return Err(
                SpecError::new("base_stages", format!("may list {MAX_STAGES} stages")).into()
            );
        }
        self.spec.base_stages.iter().try_for_each(Stage::validate)?;
        if self.spec.continuation.is_some() && (listed.is_none() || self.spec.first_round() == 0) {
            return Err(ManifestError::Start("must be the job whose plan is completed".to_owned()));
        }
        let Some(start) = &self.start else { return Ok(()) };
        if self.spec.query.is_some() {
            return Err(ManifestError::Start("a query cannot continue another job".to_owned()));
        }
        if start.stages.len() > MAX_STAGES || listed.is_some_and(|last| last.job_hash != start.job)
        {
            let text = format!("may list {MAX_STAGES} stages, which must end with its job");
            return Err(ManifestError::Start(text));
        }
        if start.statistics_version.is_some() && self.spec.continuation.is_none() {
            let text = "only a job that completes a plan has a statistics_version";
            return Err(ManifestError::Start(text.to_owned()));
        }
        start.stages.iter().try_for_each(Stage::validate)?;
        // Require lower-case hex for the hashes, so that equal jobs have equal manifests.
        let is_hash =
            |text: &String| Digest::from_hex(text).is_ok_and(|hash| hash.to_string() == *text);
        if [&start.job, &start.state_hash].into_iter().all(is_hash) {
            return Ok(());
        }
        Err(ManifestError::Start(
            "the job hash and state hash must each have 64 lower-case hexadecimal digits".into(),
        ))
    }

    /// Whether the nonce marks the job as simulated. An aggregator's nonce starts with a user-chosen job name, but
    /// contains a hyphen and so never matches.
    #[must_use]
    pub fn is_simulated(&self) -> bool {
        let unique_suffix = self.nonce.strip_prefix(SIMULATED_NONCE_PREFIX);
        unique_suffix
            .is_some_and(|rest| rest.len() == 64 && rest.bytes().all(|b| b.is_ascii_hexdigit()))
    }

    /// Returns the key that seeds rotations and rounds without noise in place of the job's hash, for three kinds of
    /// simulation. One has a base model and version 15 or later: its hash covers the path of the base, which must not
    /// affect the model. Another has `training.exact_mean`: algorithms are compared on the same minibatches. The third is
    /// private training from version 19 on: runs with one seed are compared on the same noise, which the rotation turns.
    ///
    /// The key depends only on the simulation's seed, from which the simulated aggregator's key is derived. It binds
    /// neither the job nor the model's state, which is safe only because real nodes refuse simulated manifests.
    #[must_use]
    pub fn simulation_key(&self) -> Option<Digest> {
        let model = &self.spec.model;
        let has_base = model.base_files().is_some() || model.base_sha256().is_some();
        let ignores_folder =
            has_base && self.version().is_ok_and(Version::simulates_alike_in_any_folder);
        let may_rotate = self.spec.privacy.mode.is_private()
            && !self.spec.is_query()
            && self.version().is_ok_and(Version::rounds_after_noise);
        let applies =
            self.is_simulated() && (ignores_folder || self.spec.training.exact_mean || may_rotate);
        let seeded = self.aggregator_key.as_bytes();
        applies.then(|| tributary_secagg::hash("tributary/simulation-key/v1", &[seeded]))
    }

    /// Returns the identifier by which people name the job, such as `visits-a8432d27`. It is the nonce that the
    /// aggregator chose, so the job's hash covers it, but only the hash is certain to be unique. For a nonce of any other
    /// form, returns the job's name.
    #[must_use]
    pub fn identifier(&self) -> &str {
        let suffix = self.nonce.strip_prefix(&self.spec.name).and_then(|s| s.strip_prefix('-'));
        let is_identifier = suffix.is_some_and(|digits| {
            digits.len() == 8 && digits.bytes().all(|b| b.is_ascii_hexdigit())
        });
        if is_identifier { &self.nonce } else { &self.spec.name }
    }

    /// Returns the hash that identifies the job.
    pub fn hash(&self) -> Result<JobHash, ManifestError> {
        Ok(JobHash::from_canonical(self.to_canonical()?.as_bytes()))
    }

    /// Position of an agency in the roster.
    pub fn index_of(&self, agency: &str) -> Option<u16> {
        self.roster.iter().position(|r| r.agency == agency).and_then(|i| u16::try_from(i).ok())
    }
}

impl JobHash {
    /// Computes the job hash from a manifest's canonical bytes.
    pub fn from_canonical(canonical: &[u8]) -> Self {
        Self(tributary_secagg::hash("tributary/job/v1", &[canonical]).0)
    }
}

/// Returns the digest that the aggregator signs, and a node verifies, when the aggregator offers the node a job with
/// this manifest.
pub fn offer_digest(canonical: &[u8]) -> Digest {
    tributary_secagg::hash("tributary/offer/v1", &[canonical])
}

/// Returns the digest that the aggregator signs to certify the public key (PEM) that verifies its signed model
/// releases.
pub fn release_key_digest(pem: &str) -> Digest {
    tributary_secagg::hash("tributary/release-key/v1", &[pem.as_bytes()])
}

/// Returns the digest of a checkpoint: the length and last hash of a job log, which the aggregator signs and nodes
/// store.
pub fn checkpoint_digest(job: &[u8; 32], length: u64, head: &[u8; 32]) -> Digest {
    tributary_secagg::hash("tributary/checkpoint/v1", &[job, &length.to_le_bytes(), head])
}

impl fmt::Display for JobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for JobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobHash({})", &hex::encode(self.0)[..12])
    }
}

impl Start {
    /// Creates a reference to a job's state, without the stages of its model. Both hashes are in hex.
    #[must_use]
    pub fn new(job: String, state_hash: String) -> Self {
        Self { job, state_hash, stages: Vec::new(), statistics_version: None }
    }

    /// Lists the stages of the starting model, which are given oldest first. Only the newest [`MAX_STAGES`] are kept.
    #[must_use]
    pub fn with_stages(self, mut stages: Vec<Stage>) -> Self {
        stages.drain(..stages.len().saturating_sub(MAX_STAGES));
        Self { stages, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{JOB, manifest};

    #[test]
    fn only_a_nonce_of_the_aggregators_form_is_an_identifier() {
        let manifest = manifest(JOB);
        let name = manifest.spec.name.clone();
        let identifier = |nonce| Manifest { nonce, ..manifest.clone() }.identifier().to_owned();
        assert_eq!(identifier(format!("{name}-1f2e3d4c")), format!("{name}-1f2e3d4c"));
        for nonce in ["00".into(), "other-1f2e3d4c".into(), format!("{name}-\u{1b}[2J1f2e")] {
            assert_eq!(identifier(nonce), name);
        }
    }

    /// An aggregator's nonce is the job's name followed by a hyphen and hex digits. No name may make a real job look
    /// simulated.
    #[test]
    fn no_job_name_produces_a_simulated_nonce() {
        assert_eq!(hex::decode(SIMULATED_NONCE_PREFIX).unwrap(), b"simulation");
        let manifest = manifest(JOB);
        let is_simulated = |nonce| Manifest { nonce, ..manifest.clone() }.is_simulated();
        assert!(is_simulated(simulated_nonce(&[7; 32])));
        // A job's name has at most 63 characters.
        let longest =
            format!("{SIMULATED_NONCE_PREFIX}{}", "0".repeat(63 - SIMULATED_NONCE_PREFIX.len()));
        for name in [SIMULATED_NONCE_PREFIX, longest.as_str()] {
            assert!(!is_simulated(format!("{name}-1f2e3d4c")), "{name}");
        }
    }

    #[test]
    fn only_new_simulations_with_a_base_noise_or_an_exact_mean_have_a_simulation_key() {
        let simulate = |real| Manifest { nonce: simulated_nonce(&[7; 32]), ..real };
        let real = manifest(include_str!("family/transformers/llama-8b.toml"));
        let simulated = simulate(real.clone());
        let other_seed = Manifest { aggregator_key: "ab".repeat(32), ..simulated.clone() };
        assert_ne!(simulated.simulation_key().unwrap(), other_seed.simulation_key().unwrap());
        assert_eq!(real.simulation_key(), None);
        assert_eq!(Manifest { version: 14, ..simulated }.simulation_key(), None);
        assert!(simulate(manifest(JOB)).simulation_key().is_some());
        assert_eq!(Manifest { version: 18, ..simulate(manifest(JOB)) }.simulation_key(), None);
        let exact = manifest(&JOB.replace("rounds = 10", "rounds = 10\nexact_mean = true"));
        assert_eq!(exact.simulation_key(), None);
        assert!(simulate(exact).simulation_key().is_some());
    }
}
