//! The entries of the job log, with one body type per kind. They contain only public values.

use serde::{Deserialize, Serialize};
use tributary_job::{AttemptKind, Operation, Summands};

/// Kind of the first entry: the manifest in full.
pub const KIND_MANIFEST: &str = "manifest";
/// Kind of the entry that marks a simulation without masking or signatures, whose sums are not certified. It is the
/// second entry of the job log.
pub const KIND_UNMASKED: &str = "unmasked";
/// Kind of the entry that records a completed key agreement (key epoch).
pub const KIND_EPOCH: &str = "epoch";
/// Kind of the entry that records a certified round.
pub const KIND_ROUND: &str = "round";
/// Kind of the entry that records an aborted attempt.
pub const KIND_ABORT: &str = "attempt-aborted";
/// Kind of the entry that records a report by an agency or a fault attributed to an agency.
pub const KIND_AGENCY: &str = "agency";
/// Kind of the entry that stands for the certified rounds which a restore of the aggregator has lost.
pub const KIND_RECOVERY: &str = "recovery";
/// Kind of the last entry.
pub const KIND_END: &str = "end";

/// A certified round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoundEntry {
    /// The round number, from 0.
    pub round: u32,
    /// Attempt that succeeded, from 0.
    pub attempt: u16,
    /// The kind of that attempt.
    #[serde(default, skip_serializing_if = "is_tolerant")]
    pub attempt_kind: AttemptKind,
    /// The name of the round's operation, such as `training`, `evaluation` or `query`.
    pub operation: String,
    /// Agencies that were invited.
    pub cohort: Vec<String>,
    /// Agencies whose vectors are in the sum.
    pub survivors: Vec<String>,
    /// Invited agencies whose vectors are not in the sum.
    pub dropped: Vec<String>,
    /// The attempt's context hash, in hex.
    pub ctx: String,
    /// The root hash of the published sum, in hex.
    pub sum_root: String,
    /// Hash of the state after the round, hex.
    pub state_hash: String,
    /// The round certificate, in hex.
    pub certificate: String,
    /// Total bytes of the protocol frames that the nodes sent in the attempt that succeeded.
    pub bytes_up: u64,
    /// Milliseconds from the start of the attempt that succeeded to the round certificate.
    pub millis: u64,
    /// Agencies that missed a deadline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub late: Vec<String>,
    /// Agencies that disconnected or abandoned the attempt after others may have charged privacy budget for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<String>,
}

impl RoundEntry {
    /// Whether the round is an evaluation without metrics, because its only charged attempt failed.
    #[must_use]
    pub fn is_lost_evaluation(&self) -> bool {
        self.attempt_kind == AttemptKind::Empty
            && Operation::from_name(&self.operation).is_some_and(Operation::is_evaluation)
    }

    /// Returns the attempt kind and survivor count of the round's sum.
    #[must_use]
    pub fn summands(&self) -> Summands {
        Summands::new(self.attempt_kind, self.survivors.len())
    }
}

fn is_tolerant(kind: &AttemptKind) -> bool {
    *kind == AttemptKind::Tolerant
}

/// Certified rounds whose entries and training sums were lost, and the state after them, which a node has supplied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoveryEntry {
    /// The first lost round.
    pub first_round: u32,
    /// The number of certified rounds, including the lost ones.
    pub completed: u32,
    /// The agency that supplied the state.
    pub source: String,
    /// The agencies whose vectors may be in the lost sums.
    pub agencies: Vec<String>,
    /// The certificate of the last lost round, in hex.
    pub certificate: String,
    /// The lost round under whose number the state is stored in place of a sum. It is `None` if all lost rounds have
    /// [kept their sums](crate::lost_rounds), from which the state then follows.
    pub state_round: Option<u32>,
}

impl RecoveryEntry {
    /// Returns the lost rounds.
    #[must_use]
    pub fn rounds(&self) -> std::ops::Range<u32> {
        self.first_round..self.completed
    }
}

/// An aborted attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AbortEntry {
    /// The round number.
    pub round: u32,
    /// The attempt number within the round.
    pub attempt: u16,
    /// Agencies that were invited.
    pub cohort: Vec<String>,
    /// Agencies that missed a deadline.
    pub late: Vec<String>,
    /// Agencies that disconnected or abandoned the attempt after others may have charged privacy budget for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<String>,
    /// The reason for the abort.
    pub reason: String,
    /// True if no agency can have charged privacy budget, because the attempt ended before uploads were permitted or
    /// was an [`AttemptKind::Empty`] attempt, in which nodes send zeros to close a round after its charged attempt
    /// failed. This field is never set for manifest versions up to 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unpaid: bool,
}

/// A report by an agency, or an incident attributed to it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgencyEntry {
    /// The round number.
    pub round: u32,
    /// The agency.
    pub agency: String,
    /// The kind of incident: `report` (the agency abandoned an attempt and sent a `ReportCode`), `fault` (it sent an
    /// invalid message and was disconnected), `evicted` (it was removed from an attempt or a key agreement), `refused`
    /// (it refused the job), or `left` (its session ended during a key agreement).
    pub what: String,
    /// Details.
    pub text: String,
    /// Hex-encoded signed messages that prove the incident to anyone with the roster, if such proof exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<String>,
}

/// The reason with which a job ends after all its planned rounds.
pub const ALL_CERTIFIED: &str = "all rounds are certified";

/// Returns the body of a job's last entry, given its certified rounds and its attempts.
pub(crate) fn end_body(
    complete: bool,
    reason: &str,
    rounds: u32,
    attempts: u32,
) -> serde_json::Value {
    serde_json::json!({"complete": complete, "reason": reason, "rounds": rounds, "attempts": attempts})
}
