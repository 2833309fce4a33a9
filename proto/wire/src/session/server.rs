//! The frames that the aggregator sends.

use std::fmt;

use super::codes::{JobOutcome, SessionRefusalCode};
use super::{LedgerMark, Secagg, short_hash};
use crate::capabilities::Capabilities;
use crate::names::DatasetName;
use crate::text::Text;

/// A frame that the aggregator sends to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToNode {
    /// The first frame of an accepted session.
    Welcome(Welcome),
    /// The aggregator refuses or ends the session.
    Refused(Refused),
    /// A job for the node to check and answer.
    JobOffer(JobOffer),
    /// A secure-aggregation frame of a job.
    Secagg(Secagg),
    /// A chunk of a job's certified training state.
    StateChunk(StateChunk),
    /// The aggregator has no work for the node at the moment.
    Idle {
        /// The reason, for display.
        text: Text,
    },
    /// A job is over.
    JobEnd(JobEnd),
    /// The signed head of a job log.
    Checkpoint(Checkpoint),
    /// A request that the node send one of its dataset cards. It is sent only to a node whose `Hello` included the
    /// card's hash.
    CardRequest {
        /// The dataset.
        dataset: DatasetName,
    },
    /// A data access request. It is sent only to a node that supports studies.
    StudyOffer(StudyOffer),
    /// The last position of the agency's budget ledger that the aggregator recorded, if any. It is sent only to a node
    /// that reported its ledger's position in its `Hello`.
    KnownLedger(Option<LedgerMark>),
    /// A request for the node's newest certified state of a job. It is sent only to a node that supports manifest
    /// version 15.
    StateRequest {
        /// The job's hash.
        job: [u8; 32],
        /// The number of chunks that the aggregator has from an interrupted answer.
        first_chunk: u32,
    },
    /// The answer to a `Hello` that named an attempt.
    Resumed {
        /// The job's hash.
        job: [u8; 32],
        /// Whether the node is still in the attempt, and repeats its messages. Otherwise it abandons the attempt.
        continues: bool,
    },
}

/// A study (a data access request) for an agency's data stewards to decide on.
#[derive(Clone, PartialEq, Eq)]
pub struct StudyOffer {
    /// Canonical JSON, at most [`crate::limits::MAX_STUDY_BYTES`].
    pub study: Vec<u8>,
    /// Ed25519 signature over the hash of `study`.
    pub signature: [u8; 64],
    /// The reason why the study closed early, or `None` while it is open. A closed study is sent only to a node that
    /// has received the study before.
    pub ended: Option<Text>,
    /// The user who requested the study, if the aggregator names one.
    pub requester: Option<Requester>,
}

/// The user who requests a job or study, for display to data stewards. A steward's signed approval does not cover this
/// information.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// The user as `role/name`, or `local` for a request made directly on the aggregator's machine.
    pub member: Text,
    /// Contact details, with one entry per source (an identity provider or an operator), at most
    /// [`crate::limits::MAX_PERSON_DETAILS`].
    pub details: Vec<PersonDetails>,
}

/// A user's contact details from one source. A field is empty if the source supplied no value for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PersonDetails {
    /// The issuer of the OpenID Connect provider that supplied the details, or empty if an operator entered them.
    pub provider: Text,
    /// The full name.
    pub full_name: Text,
    /// The organisation.
    pub organisation: Text,
    /// The email address.
    pub email: Text,
}

impl fmt::Debug for StudyOffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StudyOffer({} bytes)", self.study.len())
    }
}

/// The aggregator's first frame, with its versions and clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The aggregator's protocol version.
    pub protocol_version: u32,
    /// The aggregator's software version, for display.
    pub software_version: Text,
    /// The aggregator's clock in Unix seconds, so that the node can report clock skew.
    pub unix_seconds: u64,
    /// The aggregator's capabilities.
    pub capabilities: Capabilities,
}

/// The reason why the aggregator ends a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The reason.
    pub code: SessionRefusalCode,
    /// A message with the remedy.
    pub text: Text,
}

/// A job for the node to check and answer.
#[derive(Clone, PartialEq, Eq)]
pub struct JobOffer {
    /// Canonical JSON of the manifest, at most [`crate::limits::MAX_MANIFEST_BYTES`].
    pub manifest: Vec<u8>,
    /// Ed25519 signature over the manifest.
    pub signature: [u8; 64],
    /// The job whose model this job continues to train, if the manifest names one.
    pub start: Option<JobStart>,
    /// The second job whose model this job evaluates, if the manifest names one.
    pub compared: Option<JobStart>,
    /// The job's place in the order in which nodes reserve privacy budget and training slots. All nodes use the same
    /// order, which prevents deadlock: the lower rank goes first, and the lower job hash breaks ties. It is `None` for
    /// queries.
    pub rank: Option<u64>,
    /// The user who submitted the job, if the aggregator names one.
    pub requester: Option<Requester>,
    /// Whether the job includes every agency that offers its dataset, so that its submitter has not chosen among them.
    pub has_all_holders: bool,
}

impl JobOffer {
    /// The lowest rank of a held job. Every job that is not held has a lower one.
    pub const FIRST_HELD_RANK: u64 = u64::MAX << 39;
}

/// An earlier job whose model is the starting point of an offered job.
#[derive(Clone, PartialEq, Eq)]
pub struct JobStart {
    /// Canonical JSON of the earlier job's manifest, at most [`crate::limits::MAX_MANIFEST_BYTES`].
    pub manifest: Vec<u8>,
    /// The round certificate (a quorum's signatures) for the hash of that job's state, at most
    /// [`crate::limits::MAX_CERTIFICATE_BYTES`].
    pub certificate: Vec<u8>,
}

/// A chunk of a job's training state (the model and all else that the next round needs), which a quorum of agencies has
/// certified.
#[derive(Clone, PartialEq, Eq)]
pub struct StateChunk {
    /// The job's hash.
    pub job: [u8; 32],
    /// The round that produced this state.
    pub round: u32,
    /// Position of this chunk, less than `count`.
    pub index: u32,
    /// Number of chunks, 1 to [`crate::limits::MAX_STATE_CHUNKS`].
    pub count: u32,
    /// The bytes, at most [`crate::limits::MAX_STATE_CHUNK_BYTES`], never empty. They are shared by
    /// the frames of all nodes that get the same state.
    pub data: bytes::Bytes,
    /// The round certificate for the state's hash. Only chunk 0 carries it, so that a node can identify the state
    /// before storing any of it.
    pub certificate: Option<Vec<u8>>,
}

/// A job is over.
#[derive(Clone, PartialEq, Eq)]
pub struct JobEnd {
    /// The job's hash.
    pub job: [u8; 32],
    /// How it ended.
    pub outcome: JobOutcome,
    /// The reason in words.
    pub text: Text,
    /// The round certificate of the job's last certified round. It is always present if the job completed.
    pub certificate: Option<Vec<u8>>,
}

/// The head of a job log, signed by the aggregator.
#[derive(Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// The job's hash.
    pub job: [u8; 32],
    /// Number of log entries, at least 1.
    pub length: u64,
    /// Hash of the last entry.
    pub head: [u8; 32],
    /// Ed25519 signature over job, length and head.
    pub signature: [u8; 64],
    /// Whether the log states that a restore has lost rounds. It then need not extend earlier checkpoints.
    pub has_lost_rounds: bool,
}

impl StateChunk {
    /// Splits the state that `round` produced into chunks, which share its buffer.
    pub fn split<'a>(
        job: [u8; 32],
        round: u32,
        state: &'a bytes::Bytes,
        certificate: &'a [u8],
    ) -> impl Iterator<Item = Self> + 'a {
        let chunks = state.chunks(crate::limits::MAX_STATE_CHUNK_BYTES);
        let count = chunks.len() as u32;
        (0..).zip(chunks).map(move |(index, data)| Self {
            job,
            round,
            index,
            count,
            data: state.slice_ref(data),
            certificate: (index == 0).then(|| certificate.to_vec()),
        })
    }
}

impl JobOffer {
    /// Returns the payload size in bytes, which must not exceed [`crate::limits::MAX_OFFER_BYTES`].
    pub fn size(&self) -> usize {
        let earlier = self.start.iter().chain(&self.compared);
        let earlier: usize = earlier.map(|job| job.manifest.len() + job.certificate.len()).sum();
        self.manifest.len() + self.signature.len() + earlier
    }
}

impl fmt::Debug for JobOffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobOffer({} bytes)", self.size())
    }
}

impl fmt::Debug for JobStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobStart({} bytes)", self.manifest.len())
    }
}

impl fmt::Debug for StateChunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { job, round, index, count, data, .. } = self;
        let (job, len) = (short_hash(job), data.len());
        write!(
            f,
            "StateChunk({job}, round {round}, {} of {count}, {len} bytes)",
            index.saturating_add(1)
        )
    }
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (job, head) = (short_hash(&self.job), short_hash(&self.head));
        write!(f, "Checkpoint({job}, {} entries, {head})", self.length)
    }
}

impl fmt::Debug for JobEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobEnd({}, {}, {:?})", short_hash(&self.job), self.outcome, self.text)
    }
}
