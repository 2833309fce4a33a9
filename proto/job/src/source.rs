//! Source statements and withdrawals. An agency signs a source statement when it accepts a job, so that a released
//! model can list its datasets with their terms and approvals.
//!
//! A statement reveals the kind of approval, and whether the dataset is read by other rules than in an earlier job. It
//! contains nothing that depends on a record, and no steward's name.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tributary_ledger::canonical_json;
use tributary_secagg::{Digest, Identity, NodeIndex, VerifyingKey};

use crate::Job;
use crate::extensions::Extensions;
use crate::period::{self, Period};

/// Format version.
const VERSION: u32 = 1;

/// The extensions of source statements that this software knows.
const KNOWN_EXTENSIONS: &[&str] = &[PERIODS];

/// The extension that lists the periods which the agency reads and charges.
const PERIODS: &str = "periods";

/// An agency's statement of which dataset it uses in a job and how it approved the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceStatement {
    /// Format version.
    pub version: u32,
    /// The job's hash, hex.
    pub job: String,
    /// The agency.
    pub agency: String,
    /// The dataset's name.
    pub dataset: String,
    /// Hash of the dataset's card, hex; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<String>,
    /// Opaque version of the dataset's registration, which a refresh leaves unchanged. Other parties can only compare it
    /// for equality, so it needs no manifest version, although nodes up to release 0.7.0 derive it from a file's contents.
    /// It ends with a [`Withheld::marker`] while the agency withholds its records, because older software refuses a
    /// further field.
    pub dataset_version: String,
    /// How the job was approved.
    pub approval: ApprovalKind,
    /// Hash of the study (data access request) under which the job runs, hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub study: Option<String>,
    /// Expiry of the approval in RFC 3339 format; absent if it does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Further fields, which a reader preserves even if it does not know them.
    #[serde(default, skip_serializing_if = "Extensions::is_empty")]
    pub extensions: Extensions,
    /// The extensions that a reader must know.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub critical: Vec<String>,
}

/// How an agency approved a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ApprovalKind {
    /// The agency's policy accepts such jobs automatically.
    Policy,
    /// A data steward has approved the job.
    Steward,
    /// A data steward has approved the job's study.
    Study,
}

/// The rounds in which a node of release 0.6.0 sends only its share of the noise, because its table has changed during the
/// job. No later node does so. The wording is frozen, because released model cards are verified against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withheld {
    /// The rounds on held-out records. The agency trains on its new table.
    FromEvaluations,
    /// Training rounds too, because the old table has already been evaluated.
    FromAllRounds,
}

/// A source statement with its signature and dataset card, as stored and exported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedSource {
    /// Canonical JSON of the [`SourceStatement`].
    pub statement: String,
    /// Ed25519 signature, hex.
    pub signature: String,
    /// The dataset card at the time of signing, as canonical JSON; absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<String>,
    /// The zero-based number of the first round that was not yet completed when the aggregator received the statement.
    pub from_round: u32,
}

/// An agency's signed withdrawal of a job's dataset, as stored in the evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedWithdrawal {
    /// The agency.
    pub agency: String,
    /// The dataset's name.
    pub dataset: String,
    /// Time of the withdrawal, in Unix seconds.
    pub at: u64,
    /// Ed25519 signature over [`withdrawal_digest`], hex.
    pub signature: String,
}

/// A source statement failed verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("source statement: {0}")]
pub struct SourceError(pub String);

impl ApprovalKind {
    /// Returns the description used in provenance documents. The wording is frozen.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Policy => "the agency's policy",
            Self::Steward => "a data steward, for this job",
            Self::Study => "a data steward, for its study",
        }
    }
}

impl Withheld {
    const ALL: [Self; 2] = [Self::FromEvaluations, Self::FromAllRounds];

    /// Returns the suffix of a statement's dataset version.
    #[must_use]
    pub fn marker(self) -> &'static str {
        match self {
            Self::FromEvaluations => "+no-evaluation",
            Self::FromAllRounds => "+no-records",
        }
    }

    /// Names the rounds in a sentence.
    #[must_use]
    pub fn rounds(self) -> &'static str {
        match self {
            Self::FromEvaluations => "the rounds on held-out records",
            Self::FromAllRounds => "training rounds and the rounds on held-out records",
        }
    }

    /// Returns the warnings for a job that has certified `rounds` rounds and has these source statements, oldest first.
    /// They name no agency.
    #[must_use]
    pub fn warnings(job: &Job, rounds: u32, sources: &[SignedSource]) -> Vec<String> {
        let in_force = sources.iter().filter(|source| source.from_round < rounds);
        let statements: Vec<_> = in_force.filter_map(|source| source.verify_in(job).ok()).collect();
        let decisions = describe_decisions(job);
        let warning = |withheld: Self| {
            let marked =
                statements.iter().filter(|s| s.dataset_version.ends_with(withheld.marker()));
            let count = marked.map(|statement| &statement.agency).collect::<BTreeSet<_>>().len();
            let training = match withheld {
                Self::FromEvaluations => "",
                Self::FromAllRounds => {
                    " The model learned nothing from their records in those rounds, and the noise may have made it worse."
                }
            };
            (count > 0).then(|| {
                format!(
                    "The table changed during the job at {count} of {} agencies. While it differed, they sent only noise \
                     in {}, so the job's metrics leave out their records, and are less precise or missing.{training}\
                     {decisions} `tributary evaluate` measures the model on the current tables.",
                    job.manifest().roster.len(),
                    withheld.rounds()
                )
            })
        };
        Self::ALL.into_iter().filter_map(warning).collect()
    }

    /// Returns a job's published sums, with those evaluations emptied from which an agency has withheld its records and
    /// whose rest cannot be told from noise. An empty sum yields no metrics.
    #[must_use]
    pub fn reportable_sums<'a>(
        job: &Job,
        sources: &[SignedSource],
        sums: impl IntoIterator<Item = (u32, &'a [u8])>,
    ) -> Vec<(u32, &'a [u8])> {
        let withholds = |source: &&SignedSource| {
            source.verify_in(job).is_ok_and(|found| found.table_version() != found.dataset_version)
        };
        // An older aggregator's card reports every sum.
        let applies = job.plan().main().version.warns_of_withheld_records();
        let withholding = sources.iter().filter(|_| applies).filter(withholds);
        let first_round = withholding.map(|source| source.from_round).min();
        let reportable = |(round, sum): (u32, &'a [u8])| {
            let is_noise = first_round.is_some_and(|first| round >= first)
                && job.plan().operation(round).is_some_and(|plan| plan.operation.is_evaluation())
                && !job.evaluation_exceeds_noise(sum);
            (round, if is_noise { &sum[..0] } else { sum })
        };
        sums.into_iter().map(reportable).collect()
    }
}

/// Returns the sentences on the job's decisions that rest on its held-out records.
fn describe_decisions(job: &Job) -> String {
    let mut text = String::new();
    if job.spec().evaluation.is_some_and(|evaluation| evaluation.every.is_some()) {
        text += " Evaluations before and after the change are not comparable, so early stopping and the choice of the \
                 best model are unreliable.";
    }
    if job.spec().fairness.is_some() {
        text +=
            " The fairness results say nothing about their records, even if the gate has passed.";
    }
    text
}

impl SourceStatement {
    /// The format version that this build writes.
    pub const VERSION: u32 = VERSION;

    /// States the periods that the agency reads and charges, unless there are none.
    #[must_use]
    pub fn with_periods(mut self, periods: &[Period]) -> Self {
        // A list of texts can always be written as JSON.
        let _ = self.extensions.put(PERIODS, period::merge(periods));
        self
    }

    /// Returns the stated periods, with neighbouring ones joined. Without any, the agency may read every record.
    #[must_use]
    pub fn periods(&self) -> Vec<Period> {
        self.extensions.clone().take(PERIODS).ok().flatten().unwrap_or_default()
    }

    /// Returns the dataset version without a [`Withheld::marker`].
    #[must_use]
    pub fn table_version(&self) -> &str {
        let version = self.dataset_version.as_str();
        let unmarked = |withheld: Withheld| version.strip_suffix(withheld.marker());
        Withheld::ALL.into_iter().find_map(unmarked).unwrap_or(version)
    }

    /// Returns the statement's canonical JSON and the agency's signature over its hash.
    ///
    /// # Errors
    /// If it cannot be written as JSON.
    pub fn sign(&self, key: &Identity) -> Result<(String, [u8; 64]), SourceError> {
        let text = canonical_json(self).map_err(|error| SourceError(error.to_string()))?;
        let signature = key.sign(&source_digest(text.as_bytes()).0);
        Ok((text, signature))
    }

    /// Verifies the signature and parses the statement.
    ///
    /// # Errors
    /// If it is not a statement in canonical form, or another key signed it.
    pub fn verify(
        text: &str,
        signature: &[u8; 64],
        key: &VerifyingKey,
    ) -> Result<Self, SourceError> {
        let refuse = |problem: &str| SourceError(problem.to_owned());
        key.verify(&source_digest(text.as_bytes()).0, signature)
            .map_err(|_| refuse("not signed with the agency's key"))?;
        let statement: Self =
            serde_json::from_str(text).map_err(|error| SourceError(error.to_string()))?;
        if statement.version != VERSION {
            return Err(refuse("has a format version that this software does not support"));
        }
        let checked = statement.extensions.check(&statement.critical, KNOWN_EXTENSIONS);
        checked.map_err(|error| SourceError(error.to_string()))?;
        match canonical_json(&statement) {
            Ok(canonical) if canonical == text => Ok(statement),
            _ => Err(refuse("not in canonical form")),
        }
    }
}

impl SignedSource {
    /// Verifies the signature and the card's hash, and returns the statement.
    ///
    /// # Errors
    /// If either check fails or the statement is malformed.
    pub fn verify(&self, key: &VerifyingKey) -> Result<SourceStatement, SourceError> {
        let signature = hex::decode(&self.signature).ok().and_then(|bytes| bytes.try_into().ok());
        let signature =
            signature.ok_or_else(|| SourceError("its signature is malformed".to_owned()))?;
        let statement = SourceStatement::verify(&self.statement, &signature, key)?;
        let card = self.card.as_ref().map(|card| {
            let hash: Digest = card_digest(card.as_bytes());
            hash.to_string()
        });
        if card.is_some() && card != statement.card {
            return Err(SourceError("its card does not match the signed hash".to_owned()));
        }
        Ok(statement)
    }

    /// Verifies that an agency of this job signed the statement for this job and dataset, and returns it.
    ///
    /// # Errors
    /// If a check fails. The message names the check and the claimed agency.
    pub fn verify_in(&self, job: &Job) -> Result<SourceStatement, SourceError> {
        // Parse before verifying, because only the statement names the agency whose key to use.
        let claimed = serde_json::from_str::<SourceStatement>(&self.statement);
        let agency = claimed.map_err(|error| SourceError(error.to_string()))?.agency;
        let refuse = |problem: &str| SourceError(format!("of {agency:?}: {problem}"));
        let key = agency_key(&agency, job).ok_or_else(|| refuse("not an agency of this job"))?;
        let statement = self.verify(key).map_err(|SourceError(problem)| refuse(&problem))?;
        if statement.job != job.hash().to_string() {
            return Err(refuse("signed for another job"));
        }
        let is_extended = !(statement.extensions.is_empty() && statement.critical.is_empty());
        if is_extended && !job.version().has_extensions() {
            return Err(refuse("has extensions, which the job's manifest version does not allow"));
        }
        if statement.dataset != job.spec().dataset {
            return Err(refuse("names a dataset other than the job's"));
        }
        let named = period::merge(&job.spec().periods);
        if !named.is_empty() && statement.periods() != named {
            return Err(refuse("names periods other than the job's"));
        }
        if statement.study.as_ref().is_some_and(|study| !may_name_study(job, study)) {
            return Err(refuse("names a study other than the job's"));
        }
        Ok(statement)
    }
}

/// Returns whether a statement may name this study. From manifest version 16 on, that may be a study which has
/// succeeded the job's own.
#[must_use]
pub fn may_name_study(job: &Job, study: &str) -> bool {
    job.spec()
        .study
        .as_ref()
        .is_some_and(|own| own == study || job.version().allows_successor_studies())
}

impl SignedWithdrawal {
    /// Verifies that an agency of this job signed the withdrawal of the job's dataset.
    ///
    /// # Errors
    /// If a check fails. The message names the check and the claimed agency.
    pub fn verify_in(&self, job: &Job) -> Result<(), String> {
        let Self { agency, dataset, at, signature } = self;
        let refuse = |problem: &str| format!("of {agency:?}: {problem}");
        let key = agency_key(agency, job).ok_or_else(|| refuse("not an agency of this job"))?;
        if *dataset != job.spec().dataset {
            return Err(refuse("names a dataset other than the job's"));
        }
        let signature = hex::decode(signature).unwrap_or_default();
        key.verify(&withdrawal_digest(agency, dataset, *at).0, &signature)
            .map_err(|_| refuse("not signed with the agency's key"))
    }
}

/// The public signing key of an agency in a job's roster.
fn agency_key<'a>(agency: &str, job: &'a Job) -> Option<&'a VerifyingKey> {
    job.roster().member(NodeIndex(job.manifest().index_of(agency)?))
}

fn source_digest(text: &[u8]) -> Digest {
    tributary_secagg::hash("tributary/source/v1", &[text])
}

/// Returns the digest that an agency signs to withdraw a dataset.
#[must_use]
pub fn withdrawal_digest(agency: &str, dataset: &str, unix_seconds: u64) -> Digest {
    let time = unix_seconds.to_le_bytes();
    let parts: [&[u8]; 3] = [agency.as_bytes(), dataset.as_bytes(), &time];
    tributary_secagg::hash("tributary/withdrawal/v1", &parts)
}

/// Returns the hash of a card's canonical JSON. A node signs this hash, and sends the hash in its `Hello` message when
/// it connects.
pub fn card_digest(canonical: &[u8]) -> Digest {
    tributary_secagg::hash("tributary/card/v1", &[canonical])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement() -> SourceStatement {
        SourceStatement {
            version: VERSION,
            job: "1f".repeat(32),
            agency: "nih".into(),
            dataset: "flights".into(),
            card: Some(card_digest(b"{}").to_string()),
            dataset_version: "51c0e7aa".into(),
            approval: ApprovalKind::Study,
            study: Some("77".repeat(32)),
            until: Some("2027-03-01T00:00:00Z".into()),
            extensions: Default::default(),
            critical: Vec::new(),
        }
    }

    #[test]
    fn evaluation_that_holds_only_noise_after_a_refresh_has_no_metrics() {
        use crate::plan::tests::{JOB, manifest};
        let key = Identity::from_seed(&[1; 32]).unwrap();
        let mut manifest = manifest(&format!("{JOB}[evaluation]\n"));
        manifest.roster[0].signing_key = key.verifying_key().to_string();
        let job = Job::new(manifest).unwrap();
        let (operation, round) = (job.plan().evaluation().unwrap(), job.plan().rounds - 1);
        let is_reported = |marker: &str, from_round: u32, records_per_bin: f64| {
            let statement = SourceStatement {
                job: job.hash().to_string(),
                agency: "a".into(),
                dataset: "d".into(),
                dataset_version: format!("v2{marker}"),
                study: None,
                ..statement()
            };
            let (statement, signature) = statement.sign(&key).unwrap();
            let signature = hex::encode(signature);
            let source = SignedSource { statement, signature, card: None, from_round };
            let count = (records_per_bin * operation.scale()).round() as i64;
            let counts = vec![count; operation.vector_len as usize];
            let sum = operation.pack(&operation.to_lanes(&counts));
            let sums = Withheld::reportable_sums(&job, &[source], [(round, &sum[..])]);
            job.evaluation_points(sums)[0].measured.is_some()
        };
        // These counts add up to about two standard deviations of the noise in their total.
        let sigma = job.evaluation_source().unwrap().sigma;
        let noise = 2.0 * sigma / f64::from(operation.vector_len).sqrt();
        let marker = Withheld::FromEvaluations.marker();
        assert!(!is_reported(marker, round, noise));
        assert!(is_reported(marker, round, 5.0 * noise));
        assert!(is_reported(marker, round + 1, noise));
        assert!(is_reported("", round, noise));
    }

    #[test]
    fn verification_rejects_a_changed_key_statement_or_card() {
        let key = Identity::from_seed(&[1; 32]).unwrap();
        let (text, signature) = statement().sign(&key).unwrap();
        let signed = SignedSource {
            statement: text,
            signature: hex::encode(signature),
            card: Some("{}".into()),
            from_round: 0,
        };
        assert_eq!(signed.verify(&key.verifying_key()), Ok(statement()));
        let other = Identity::from_seed(&[2; 32]).unwrap();
        assert!(signed.verify(&other.verifying_key()).is_err());
        let changed = signed.statement.replace("nih", "cdc");
        for bad in [
            SignedSource { statement: changed, ..signed.clone() },
            SignedSource { card: Some("{ }".into()), ..signed.clone() },
            SignedSource { signature: "00".into(), ..signed.clone() },
        ] {
            assert!(bad.verify(&key.verifying_key()).is_err(), "{bad:?}");
        }
        let without_card = SignedSource { card: None, ..signed };
        assert_eq!(
            without_card.verify(&key.verifying_key()),
            Ok(statement()),
            "a statement must verify without its dataset card"
        );
    }

    #[test]
    fn extensions_verify_from_manifest_version_16_unless_they_are_critical() {
        use crate::plan::tests::{JOB, manifest};
        let key = Identity::from_seed(&[1; 32]).unwrap();
        let verify = |version, critical| {
            let mut manifest = crate::Manifest { version, ..manifest(JOB) };
            manifest.roster[0].signing_key = key.verifying_key().to_string();
            let job = Job::new(manifest).unwrap();
            let mut extended = SourceStatement {
                job: job.hash().to_string(),
                agency: "a".into(),
                dataset: "d".into(),
                study: None,
                critical,
                ..statement()
            };
            extended.extensions.put("later", 1).unwrap();
            let (statement, signature) = extended.sign(&key).unwrap();
            let signed = SignedSource {
                statement,
                signature: hex::encode(signature),
                card: None,
                from_round: 0,
            };
            signed.verify_in(&job).map(|found| found == extended)
        };
        assert_eq!(verify(16, Vec::new()), Ok(true));
        assert!(verify(15, Vec::new()).unwrap_err().0.contains("manifest version"));
        assert!(verify(16, vec!["later".into()]).unwrap_err().0.contains("critical extension"));
    }

    #[test]
    fn withdrawal_digest_binds_every_field() {
        let digests = [
            withdrawal_digest("nih", "flights", 1),
            withdrawal_digest("nihf", "lights", 1),
            withdrawal_digest("nih", "flights", 2),
        ];
        assert!(digests[0] != digests[1] && digests[0] != digests[2]);
    }
}
