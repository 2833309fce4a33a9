//! The events of the audit log. Logs are kept for years, so every kind that was ever written must stay readable, and
//! fields may only be added.

use serde::{Deserialize, Serialize};
use tributary_job::source::SignedSource;
use tributary_ledger::Head;

/// Kind of the entry that reports lost entries.
pub const GAP: &str = "record-gap";

/// An audit event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Event {
    /// The agency enrolled, and this node generated its keys.
    Enrolled {
        /// The agency.
        agency: String,
        /// The aggregator's address.
        aggregator: String,
        /// Fingerprint of the aggregator's signing key.
        aggregator_key: String,
        /// Fingerprint of this node's signing key.
        signing_key: String,
        /// The user who ran the command.
        by: String,
    },
    /// The daemon has read its policy, at startup or after the policy file changed.
    PolicyLoaded {
        /// Version of the software.
        version: String,
        /// SHA-256 of the policy file, hex.
        policy: String,
    },
    /// The aggregator offered a job that this node had not been offered since its daemon started.
    OfferSeen {
        /// The job.
        job: Job,
        /// Fingerprint of the key that signed the offer.
        aggregator_key: String,
    },
    /// An offered job waits for a data steward's approval.
    RequestOpened {
        /// The job's hash, hex.
        job: String,
        /// Description of the approval that is required.
        why: String,
    },
    /// A dataset's standing set, the agencies with which jobs are approved automatically, was fixed or replaced.
    StandingSet {
        /// The dataset.
        dataset: String,
        /// The agencies.
        agencies: std::collections::BTreeSet<String>,
        /// The data steward or the job that has decided it.
        by: String,
    },
    /// A job was refused, by the policy, the budget or a decision of the agency.
    JobRefused {
        /// The job's hash, hex.
        job: String,
        /// The refusal code that was sent to the aggregator.
        code: String,
        /// Explanation for the operator.
        why: String,
    },
    /// A job was accepted.
    JobAccepted {
        /// The job.
        job: Job,
        /// Description of the approval under which the job was accepted.
        grounds: String,
        /// The node's version identifier for the dataset.
        dataset_version: String,
        /// The agency's signed source statement, which names the dataset and the approval that the job uses, as sent to
        /// the aggregator. Earlier software versions sent none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<SignedSource>,
    },
    /// A running job was paused. No round runs until it resumes.
    JobPaused {
        /// The job's hash, hex.
        job: String,
        /// The refusal code that was sent to the aggregator.
        code: String,
        /// Explanation for the operator.
        why: String,
    },
    /// The aggregator has held a job because a time limit passed, and this agency's steward or operator must act.
    JobHeld {
        /// The job's hash, hex.
        job: String,
        /// When the hold began, according to the aggregator.
        since: String,
        /// What the job waits for, and who must act.
        why: String,
    },
    /// A paused job resumed, or a job continues with a different dataset version, dataset card or approval.
    JobResumed {
        /// The job's hash, hex.
        job: String,
        /// Description of the approval under which the job continues.
        grounds: String,
        /// The version of the dataset's contents. Up to release 0.7.0, only the source statement has it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        dataset_version: Option<String>,
        /// The new source statement for the aggregator, if it changed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<SignedSource>,
    },
    /// An attempt at a round was charged to the privacy budget, so its masked vector may be sent.
    Release {
        /// The job's hash, hex.
        job: String,
        /// The number of the secure aggregation round.
        round: u32,
        /// The attempt number within the round.
        attempt: u16,
        /// The name of the operation whose noisy result is released, such as a training step or an evaluation.
        operation: String,
        /// The dataset.
        dataset: String,
        /// The attempt's Renyi DP cost at the budget account's Renyi order, or 0 in privacy mode `none`.
        rdp: f64,
        /// The epsilon that all jobs together have spent from the dataset's privacy budget, including this attempt.
        /// Absent if the privacy loss is unbounded.
        epsilon_spent: Option<f64>,
    },
    /// A round was certified: a quorum of agencies signed its sum and the resulting state.
    RoundCertified {
        /// The job's hash, hex.
        job: String,
        /// The number of the secure aggregation round.
        round: u32,
        /// The attempt number within the round.
        attempt: u16,
        /// Agencies whose vectors are in the sum.
        survivors: Vec<String>,
    },
    /// A job ended at this node.
    JobEnded {
        /// The job's hash, hex.
        job: String,
        /// Description of how the job ended.
        outcome: String,
    },
    /// A job's signed release was verified and stored.
    ModelReceived {
        /// The job's hash, hex.
        job: String,
        /// The job's identifier.
        identifier: String,
        /// SHA-256 of the model file, hex.
        model: String,
    },
    /// The list of releases says that a model was recalled, is affected by a withdrawal, or has another version number.
    ModelChanged {
        /// The job's hash, hex.
        job: String,
        /// The model's name, version and state, as a sentence.
        notice: String,
    },
    /// `NAME@current` names another version than before.
    ModelCurrent {
        /// The hash of that version's job, hex.
        job: String,
        /// The name, with the new and the earlier version, as a sentence.
        notice: String,
    },
    /// What the aggregator sent as a job's release failed verification, and was not stored.
    ModelRejected {
        /// The job's hash, hex.
        job: String,
        /// The check that failed.
        why: String,
    },
    /// A data steward approved a job.
    Approved {
        /// The job's hash, hex.
        job: String,
        /// The dataset.
        dataset: String,
        /// The node's version identifier for the dataset.
        dataset_version: String,
        /// The steward.
        steward: String,
        /// Fingerprint of the steward's key.
        steward_key: String,
        /// Expiry time, in RFC 3339 format.
        expires: String,
        /// The user who ran the command.
        by: String,
        /// The signed statement, if a passkey has signed it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proof: Option<Box<super::PasskeyProof>>,
    },
    /// A job was denied.
    Denied {
        /// The job's hash, hex.
        job: String,
        /// The person who decided, and the user who ran the command.
        by: String,
        /// The reason given.
        reason: String,
    },
    /// A job's approval was revoked.
    Revoked {
        /// The job's hash, hex.
        job: String,
        /// The person who decided, and the user who ran the command.
        by: String,
        /// The reason given.
        reason: String,
    },
    /// The aggregator forwarded a study (a data access request).
    StudyOffered {
        /// The study.
        study: Study,
        /// Fingerprint of the key that signed the offer.
        aggregator_key: String,
        /// Whether the dataset's terms of use exclude the study, so that no data steward has to decide.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        excluded_by_terms: bool,
    },
    /// A data steward approved a study.
    StudyApproved {
        /// The study's hash, hex.
        study: String,
        /// The dataset.
        dataset: String,
        /// The node's version identifier for the dataset, or `any` for all versions.
        dataset_version: String,
        /// Whether the approval covers custom neural networks that the study's jobs supply.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        own_networks: bool,
        /// The steward.
        steward: String,
        /// Fingerprint of the steward's key.
        steward_key: String,
        /// Expiry time, in RFC 3339 format.
        expires: String,
        /// The user who ran the command.
        by: String,
        /// The signed statement, if a passkey has signed it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proof: Option<Box<super::PasskeyProof>>,
    },
    /// A study was denied.
    StudyDenied {
        /// The study's hash, hex.
        study: String,
        /// The person who decided, and the user who ran the command.
        by: String,
        /// The reason given.
        reason: String,
    },
    /// A study's approval was revoked.
    StudyRevoked {
        /// The study's hash, hex.
        study: String,
        /// The person who decided, and the user who ran the command.
        by: String,
        /// The reason given.
        reason: String,
    },
    /// A dataset was registered.
    DatasetAdded {
        /// The dataset's name.
        dataset: String,
        /// The rounded, public record count.
        declared_records: u64,
        /// The node's version identifier for the dataset's file.
        dataset_version: String,
        /// The user who ran the command.
        by: String,
    },
    /// A dataset's file changed since it was last read.
    DatasetChanged {
        /// The dataset's name.
        dataset: String,
        /// The previous version.
        was: String,
        /// The new version.
        is: String,
    },
    /// The table that a job has loaded is empty or has lost many usable values. The counts are not recorded here.
    TableDegraded {
        /// The job's hash, hex.
        job: String,
        /// The dataset's name.
        dataset: String,
        /// When the job first loaded such a table.
        since: String,
    },
    /// The node has a new open problem. Its message, which may hold counts, is not recorded here.
    ProblemOpened {
        /// The kind of problem.
        code: String,
        /// The dataset's name, or the address of a recalled model.
        subject: String,
        /// What the problem does to jobs.
        effect: String,
    },
    /// A dataset's mapping or card was replaced, which changes how its file is read.
    DatasetMapped {
        /// The dataset's name.
        dataset: String,
        /// The dataset's previous version, taken from the latest entry of this log that records one.
        was: String,
        /// The new version.
        is: String,
        /// The user who ran the command.
        by: String,
    },
    /// A dataset was withdrawn: no job uses it again.
    DatasetWithdrawn {
        /// The dataset's name.
        dataset: String,
        /// The reason given, which is not sent to any other party.
        reason: String,
        /// The user who ran the command.
        by: String,
    },
    /// A steward was registered or removed.
    Steward {
        /// `added` or `removed`.
        what: String,
        /// The steward's name.
        steward: String,
        /// Fingerprint of the steward's key.
        steward_key: String,
        /// The user who ran the command.
        by: String,
    },
    /// Another agency's signing key was pinned or unpinned.
    Peer {
        /// `pinned` or `removed`.
        what: String,
        /// The agency.
        agency: String,
        /// Fingerprint of its signing key.
        fingerprint: String,
        /// The user who ran the command.
        by: String,
    },
    /// The node's certificate is about to expire and has not been renewed.
    CertificateEnds {
        /// Expiry time, in RFC 3339 format.
        ends: String,
    },
    /// Any other command that changed the node's state.
    Operator {
        /// The command.
        command: String,
        /// The command's outcome.
        outcome: String,
        /// The user who ran the command.
        by: String,
    },
    /// Entries of this log were lost, and the log continues without them.
    RecordGap {
        /// The latest head (entry count and last hash) that the log is known to have had before the entries were lost.
        lost: Head,
        /// The reason that the node's operator gave.
        reason: String,
        /// The user who ran the command.
        by: String,
    },
}

/// The details of a job that the audit log records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Job {
    /// The job's hash, hex.
    pub hash: String,
    /// The job's name.
    pub name: String,
    /// The dataset.
    pub dataset: String,
    /// Privacy mode.
    pub mode: String,
    /// The planned epsilon. Absent in mode `none`.
    pub epsilon: Option<f64>,
    /// The job's delta.
    pub delta: f64,
    /// Number of secure aggregation rounds.
    pub rounds: u32,
    /// The agencies in the job's roster, including this one.
    pub agencies: Vec<String>,
    /// A one-line description, if the job is a query. Earlier software versions did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asks: Option<String>,
}

/// The details of a study that the audit log records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Study {
    /// The study's hash, hex.
    pub hash: String,
    /// The study's title.
    pub title: String,
    /// The requesting researcher, according to the aggregator.
    pub by: String,
    /// The dataset.
    pub dataset: String,
    /// Maximum epsilon that the study's jobs together may spend from the dataset's budget.
    pub epsilon: f64,
    /// The study's last day.
    pub until: String,
}

impl Event {
    /// Returns the entry kind, which is the serialised name of the variant.
    pub fn kind(&self) -> String {
        let body = self.to_body().unwrap_or_default();
        body.get("event").and_then(|kind| kind.as_str()).unwrap_or_default().to_owned()
    }

    /// Serialises the event as the body of a log entry.
    ///
    /// # Errors
    /// If it cannot be written as JSON.
    pub fn to_body(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::to_value(self)
    }

    /// Parses the body of a log entry.
    ///
    /// # Errors
    /// Fails if the body is not a valid event.
    pub fn from_body(body: &serde_json::Value) -> Result<Self, serde_json::Error> {
        serde_json::from_value(body.clone())
    }
}
