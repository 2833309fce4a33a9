//! What an entry of the audit record says. Records live for years: a kind that was ever written is read
//! for good, and fields are only added.

use serde::{Deserialize, Serialize};
use tributary_job::source::SignedSource;
use tributary_ledger::Head;

/// Kind of the entry that says that entries were lost.
pub const GAP: &str = "record-gap";

/// One event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Event {
    /// The agency enrolled: keys were made here.
    Enrolled {
        /// The agency.
        agency: String,
        /// Where the aggregator is.
        aggregator: String,
        /// Fingerprint of the aggregator's signing key.
        aggregator_key: String,
        /// Fingerprint of this node's signing key.
        signing_key: String,
        /// Who did it.
        by: String,
    },
    /// The daemon has started and read its policy.
    PolicyLoaded {
        /// Version of the software.
        version: String,
        /// SHA-256 of the policy file, hex.
        policy: String,
    },
    /// A job was offered for the first time since the daemon started.
    OfferSeen {
        /// The job.
        job: Job,
        /// Fingerprint of the key that signed the offer.
        aggregator_key: String,
    },
    /// The offer waits for an approval.
    RequestOpened {
        /// The job's hash, hex.
        job: String,
        /// For whose, in words.
        why: String,
    },
    /// A job was refused, or an agency's own list said no.
    JobRefused {
        /// The job's hash, hex.
        job: String,
        /// The code that was sent.
        code: String,
        /// In words for the operator.
        why: String,
    },
    /// A job was accepted.
    JobAccepted {
        /// The job.
        job: Job,
        /// Who approved it.
        grounds: String,
        /// Version of the dataset, as this node names it.
        dataset_version: String,
        /// What the aggregator is told that this agency takes part with. Earlier software told nothing.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<SignedSource>,
    },
    /// A job in progress waits: no round runs until it goes on.
    JobPaused {
        /// The job's hash, hex.
        job: String,
        /// The code that was sent.
        code: String,
        /// In words for the operator.
        why: String,
    },
    /// A job goes on: one that waited, or with another version, card or approval than was said before.
    JobResumed {
        /// The job's hash, hex.
        job: String,
        /// Who approved it.
        grounds: String,
        /// What the aggregator is told from now on that this agency takes part with, if that is new.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<SignedSource>,
    },
    /// An attempt is paid for and may leave.
    Release {
        /// The job's hash, hex.
        job: String,
        /// Secure round.
        round: u32,
        /// Attempt.
        attempt: u16,
        /// What is released.
        operation: String,
        /// The dataset.
        dataset: String,
        /// Renyi divergence that the attempt costs, at the account's order; 0 in mode `none`.
        rdp: f64,
        /// Epsilon that the account has spent with it; absent where no number bounds it.
        epsilon_spent: Option<f64>,
    },
    /// A round is certified.
    RoundCertified {
        /// The job's hash, hex.
        job: String,
        /// Secure round.
        round: u32,
        /// Attempt.
        attempt: u16,
        /// Agencies whose vectors are in the sum.
        survivors: Vec<String>,
    },
    /// A job is over here.
    JobEnded {
        /// The job's hash, hex.
        job: String,
        /// How.
        outcome: String,
    },
    /// A data steward approved a job.
    Approved {
        /// The job's hash, hex.
        job: String,
        /// The dataset.
        dataset: String,
        /// Its version, as this node names it.
        dataset_version: String,
        /// The steward.
        steward: String,
        /// Fingerprint of their key.
        steward_key: String,
        /// Until when, RFC 3339.
        expires: String,
        /// Who ran the command.
        by: String,
        /// The signed statement, if a passkey has signed it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proof: Option<Box<super::PasskeyProof>>,
    },
    /// Somebody denied a job.
    Denied {
        /// The job's hash, hex.
        job: String,
        /// Who, and who ran the command.
        by: String,
        /// Why.
        reason: String,
    },
    /// Somebody took an approval back.
    Revoked {
        /// The job's hash, hex.
        job: String,
        /// Who, and who ran the command.
        by: String,
        /// Why.
        reason: String,
    },
    /// Somebody asks for access, by the aggregator.
    StudyOffered {
        /// The study.
        study: Study,
        /// Fingerprint of the key that signed the offer.
        aggregator_key: String,
        /// Whether the dataset's terms exclude it, so that no data steward has to decide.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        excluded_by_terms: bool,
    },
    /// A data steward approved a study.
    StudyApproved {
        /// The study's hash, hex.
        study: String,
        /// The dataset.
        dataset: String,
        /// Its version, as this node names it; `any` for every one.
        dataset_version: String,
        /// Whether networks are covered that its jobs bring.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        own_networks: bool,
        /// The steward.
        steward: String,
        /// Fingerprint of their key.
        steward_key: String,
        /// Until when, RFC 3339.
        expires: String,
        /// Who ran the command.
        by: String,
        /// The signed statement, if a passkey has signed it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proof: Option<Box<super::PasskeyProof>>,
    },
    /// Somebody denied a study.
    StudyDenied {
        /// The study's hash, hex.
        study: String,
        /// Who, and who ran the command.
        by: String,
        /// Why.
        reason: String,
    },
    /// Somebody took the approval of a study back.
    StudyRevoked {
        /// The study's hash, hex.
        study: String,
        /// Who, and who ran the command.
        by: String,
        /// Why.
        reason: String,
    },
    /// A dataset was registered.
    DatasetAdded {
        /// Its name.
        dataset: String,
        /// The count that others are told.
        declared_records: u64,
        /// Version of its file, as this node names it.
        dataset_version: String,
        /// Who did it.
        by: String,
    },
    /// A dataset's file is another one than when it was last looked at.
    DatasetChanged {
        /// Its name.
        dataset: String,
        /// Version before.
        was: String,
        /// Version now.
        is: String,
    },
    /// A dataset got another mapping: its file is read in another way.
    DatasetMapped {
        /// Its name.
        dataset: String,
        /// Version before, the newest in this record.
        was: String,
        /// Version now.
        is: String,
        /// Who did it.
        by: String,
    },
    /// A dataset was withdrawn: no job uses it again.
    DatasetWithdrawn {
        /// Its name.
        dataset: String,
        /// Why. Nobody else is told.
        reason: String,
        /// Who did it.
        by: String,
    },
    /// A steward was registered or removed.
    Steward {
        /// `added` or `removed`.
        what: String,
        /// Their name.
        steward: String,
        /// Fingerprint of their key.
        steward_key: String,
        /// Who did it.
        by: String,
    },
    /// A peer's key was pinned or unpinned.
    Peer {
        /// `pinned` or `removed`.
        what: String,
        /// The agency.
        agency: String,
        /// Fingerprint of its signing key.
        fingerprint: String,
        /// Who did it.
        by: String,
    },
    /// The node's certificate is about to end, and has not been renewed.
    CertificateEnds {
        /// When, RFC 3339.
        ends: String,
    },
    /// Another command that changed something.
    Operator {
        /// The command.
        command: String,
        /// What came of it.
        outcome: String,
        /// Who ran it.
        by: String,
    },
    /// Entries of this record were lost; what follows goes on without them.
    RecordGap {
        /// The newest head that is known of them.
        lost: Head,
        /// Why, as the operator says it.
        reason: String,
        /// Who said so.
        by: String,
    },
}

/// A job, as far as people ask about it afterwards.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Job {
    /// Its hash, hex.
    pub hash: String,
    /// Its name.
    pub name: String,
    /// The dataset.
    pub dataset: String,
    /// Privacy mode.
    pub mode: String,
    /// Epsilon that it plans for; absent in mode `none`.
    pub epsilon: Option<f64>,
    /// Its delta.
    pub delta: f64,
    /// Secure rounds.
    pub rounds: u32,
    /// The other members of its roster and this agency.
    pub agencies: Vec<String>,
    /// What is asked, in a line, if it is a question. Earlier software did not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asks: Option<String>,
}

/// A study, as far as people ask about it afterwards.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Study {
    /// Its hash, hex.
    pub hash: String,
    /// Its title.
    pub title: String,
    /// Who asks, as the aggregator says.
    pub by: String,
    /// The dataset.
    pub dataset: String,
    /// The most that its jobs may take of the dataset's budget.
    pub epsilon: f64,
    /// Its last day.
    pub until: String,
}

impl Event {
    /// Kind in the record: the name of its variant, as the body has it.
    pub fn kind(&self) -> String {
        let body = self.to_body().unwrap_or_default();
        body.get("event").and_then(|kind| kind.as_str()).unwrap_or_default().to_owned()
    }

    /// As the body of an entry.
    ///
    /// # Errors
    /// If it cannot be written as JSON.
    pub fn to_body(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::to_value(self)
    }

    /// From the body of an entry.
    ///
    /// # Errors
    /// What does not fit, in words.
    pub fn from_body(body: &serde_json::Value) -> Result<Self, serde_json::Error> {
        serde_json::from_value(body.clone())
    }
}
