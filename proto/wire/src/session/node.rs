//! The frames that a node sends.

use std::fmt;

use super::codes::{RefusalCode, RefusalDetail, ReportCode, StudyAnswer};
use super::{LedgerMark, Secagg, StateChunk, short_hash};
use crate::capabilities::Capabilities;
use crate::names::DatasetName;
use crate::text::Text;

/// A frame that a node sends to the aggregator.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a session has few frames in memory at a time")]
pub enum FromNode {
    /// Always the first frame.
    Hello(Hello),
    /// The answer to a job offer.
    JobReply(JobReply),
    /// A secure-aggregation frame of a job.
    Secagg(Secagg),
    /// The node has left a round attempt or a job.
    Report(Report),
    /// The node is alive.
    Heartbeat,
    /// The node's budget ledger has new entries. Older software reads this as a [`FromNode::Heartbeat`].
    Ledger(LedgerMark),
    /// The node is still computing or downloading for a round of the job with this hash. Older software reads this as a
    /// [`FromNode::Heartbeat`].
    Computing([u8; 32]),
    /// The policy limits that the agency publishes, as JSON keyed by dataset. Older software reads this as a
    /// [`FromNode::Heartbeat`].
    Limits(Vec<u8>),
    /// The node is stopping, so that no attempt should wait for it. Older software reads this as a [`FromNode::Heartbeat`].
    Leaving,
    /// A dataset card (a dataset's public description) that the aggregator has requested.
    Card(Card),
    /// The agency's decision on a study (a data access request) that the aggregator sent to the node in this session.
    /// It is sent again whenever the decision changes.
    StudyReply(StudyReply),
    /// A part of the answer to a [`StateRequest`](super::ToNode::StateRequest).
    HeldState(HeldState),
}

/// A part of a job's newest certified state at a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldState {
    /// The job's hash.
    pub job: [u8; 32],
    /// The next chunk, or `None` if the node has no certified state of the job.
    pub chunk: Option<StateChunk>,
    /// With the first chunk, the published sum of the job's latest evaluation, if the node has it. It has at most
    /// [`crate::limits::MAX_STATE_CHUNK_BYTES`].
    pub evaluation_sum: Vec<u8>,
}

/// The numbers that a node has used in a job and will not use again. Older software reports zeros.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UsedNumbers {
    /// The newest key epoch whose start the node has answered.
    pub epoch: u32,
    /// The lowest attempt number of its next round that the node may still join.
    pub next_attempt: u16,
    /// One more than the number of the last attempt of that round that the node has charged, or 0 if there is none.
    pub charged_attempts: u16,
}

/// A node's first frame, with its versions, datasets and job progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// The node's protocol version; compare with [`crate::PROTOCOL_VERSION`].
    pub protocol_version: u32,
    /// The node's software version, for display.
    pub software_version: Text,
    /// The datasets that the node offers. Their names are distinct, and their number is at most
    /// [`crate::limits::MAX_DATASETS`].
    pub datasets: Vec<Dataset>,
    /// The job in which the node is participating, if any.
    pub resume: Option<Resume>,
    /// The newest manifest version that the node supports, or 0 if it supports only version 1.
    pub manifest_version: u32,
    /// Identifies the node's process by its start time and random bytes. Older software omits it.
    pub process: Option<[u8; 16]>,
    /// Jobs from earlier sessions that still await action at the agency, at most [`crate::limits::MAX_WAITING_JOBS`].
    /// The aggregator sends a [`JobEnd`](super::JobEnd) for each one that has ended. The list also includes a query
    /// that the node runs alongside the job in `resume`.
    pub waiting_jobs: Vec<[u8; 32]>,
    /// Datasets that the agency has withdrawn, at most [`crate::limits::MAX_WITHDRAWALS`].
    pub withdrawals: Vec<Withdrawal>,
    /// The number of entries in the node's budget ledger and an identifier of its last entry. Older software omits this
    /// field.
    pub ledger: Option<LedgerMark>,
    /// Maximum number of training jobs that the node runs at a time, from 1 to [`crate::limits::MAX_TRAINING_JOBS`]. It
    /// is 1 for older software.
    pub training_jobs: u32,
    /// The node's training jobs other than the one in `resume`, without duplicates. Together with the job in `resume`,
    /// there are at most [`crate::limits::MAX_TRAINING_JOBS`]. The total may exceed the current `training_jobs`.
    pub other_jobs: Vec<Resume>,
    /// The capabilities that the node has announced.
    pub capabilities: Capabilities,
}

/// A dataset that an agency has withdrawn.
#[derive(Clone, PartialEq, Eq)]
pub struct Withdrawal {
    /// The dataset.
    pub dataset: DatasetName,
    /// Time of the withdrawal, in Unix seconds.
    pub unix_seconds: u64,
    /// Ed25519 signature over the agency's name, `dataset` and `unix_seconds`.
    pub signature: [u8; 64],
}

/// A text with an agency's signature over its hash.
#[derive(Clone, PartialEq, Eq)]
pub struct SignedJson {
    /// Canonical JSON.
    pub text: Vec<u8>,
    /// Ed25519 signature.
    pub signature: [u8; 64],
}

/// A node's answer to a study.
#[derive(Clone, PartialEq, Eq)]
pub struct StudyReply {
    /// Hash of the study.
    pub study: [u8; 32],
    /// The answer.
    pub answer: StudyAnswer,
    /// Expiry of the approval in Unix seconds, or 0 if `answer` is not an approval.
    pub until: u64,
    /// For a refusal, the data steward's message to the requester. Otherwise empty.
    pub message: Text,
}

/// A dataset that the node makes available for jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dataset {
    /// Its registered name.
    pub name: DatasetName,
    /// The public record count that the agency declares for the dataset. It is at least 1, and changes only when the
    /// agency declares a new count, not when rows are added or removed.
    pub declared_records: u64,
    /// The hash of the dataset card, or `None` if there is no card.
    pub card: Option<[u8; 32]>,
}

/// An agency's signed dataset card.
#[derive(Clone, PartialEq, Eq)]
pub struct Card {
    /// The dataset.
    pub dataset: DatasetName,
    /// Canonical JSON, at most [`crate::limits::MAX_CARD_BYTES`].
    pub card: Vec<u8>,
    /// The agency's Ed25519 signature over the hash of `card`.
    pub signature: [u8; 64],
}

/// A node's progress in a job, from which the node resumes after it reconnects.
#[derive(Clone, PartialEq, Eq)]
pub struct Resume {
    /// The job's hash.
    pub job: [u8; 32],
    /// First round whose result the node does not have.
    pub next_round: u32,
    /// The key epoch whose pairwise keys the node holds, if any.
    pub epoch: Option<u32>,
    /// The attempt in which the node is, if any.
    pub attempt: Option<AttemptProgress>,
    /// The part that the node has of a state whose transfer was interrupted.
    pub state: Option<StateProgress>,
    /// The numbers that an aggregator must skip if it has lost track of them.
    pub used: UsedNumbers,
    /// The job's identifier. Older software omits it.
    pub identifier: Option<Text>,
}

/// How far a node that reconnects has come in an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AttemptProgress {
    /// The context hash, which identifies the attempt.
    pub context: [u8; 32],
    /// The number of chunks of the sum that the node has.
    pub sum_chunks: u32,
    /// Whether the node has signed the result, and lacks only the certificate.
    pub awaits_certificate: bool,
}

/// The first chunks of a certified state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateProgress {
    /// The job that produced the state, which is an earlier one for a job's initial state.
    pub job: [u8; 32],
    /// The round that produced the state.
    pub round: u32,
    /// The number of chunks that have arrived.
    pub chunks: u32,
}

/// A node's answer to a job offer.
#[derive(Clone, PartialEq, Eq)]
pub struct JobReply {
    /// The job's hash.
    pub job: [u8; 32],
    /// Whether the node accepts the job.
    pub answer: JobDecision,
    /// On acceptance, the agency's source statement (its signed part of the model's provenance), of at most
    /// [`crate::limits::MAX_SOURCE_BYTES`]. Older software omits it.
    pub source: Option<SignedJson>,
}

/// A node's acceptance or refusal of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobDecision {
    /// The node takes part.
    Accepted,
    /// The node refuses or defers the job.
    Refused {
        /// The reason.
        code: RefusalCode,
        /// A more specific case of `code`, if any.
        detail: Option<RefusalDetail>,
        /// Public values that accompany the code; with [`RefusalCode::ApprovalRefused`], a data steward's message to
        /// the submitter.
        text: Text,
    },
}

/// A node's report that it has left a round attempt or a job.
#[derive(Clone, PartialEq, Eq)]
pub struct Report {
    /// The job's hash.
    pub job: [u8; 32],
    /// The round.
    pub round: u32,
    /// The attempt.
    pub attempt: u16,
    /// The reason.
    pub code: ReportCode,
    /// Public values that accompany the code; never row content, batch sizes or data-dependent text.
    pub text: Text,
}

impl fmt::Debug for Resume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { job, next_round, epoch, attempt, .. } = self;
        let attempt = attempt.map(|attempt| short_hash(&attempt.context));
        let job = short_hash(job);
        write!(f, "Resume({job}, next round {next_round}, epoch {epoch:?}, attempt {attempt:?})")
    }
}

impl fmt::Debug for Card {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Card({}, {} bytes)", self.dataset, self.card.len())
    }
}

impl fmt::Debug for Withdrawal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Withdrawal({}, {})", self.dataset, self.unix_seconds)
    }
}

impl fmt::Debug for SignedJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SignedJson({} bytes)", self.text.len())
    }
}

impl fmt::Debug for StudyReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StudyReply({}, {}, until {})", short_hash(&self.study), self.answer, self.until)
    }
}

impl fmt::Debug for JobReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobReply({}, {:?})", short_hash(&self.job), self.answer)
    }
}

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { job, round, attempt, code, text } = self;
        write!(f, "Report({}, round {round}, attempt {attempt}, {code}, {text:?})", short_hash(job))
    }
}
