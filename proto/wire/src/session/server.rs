//! What the aggregator says.

use std::fmt;

use super::codes::{JobOutcome, SessionRefusalCode};
use super::{BookMark, Secagg, short_hash};
use crate::names::DatasetName;
use crate::text::Text;

/// A frame of the aggregator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToNode {
    /// Always the first frame of a session that goes on.
    Welcome(Welcome),
    /// The session is over.
    Refused(Refused),
    /// A job for the node to check and answer.
    JobOffer(JobOffer),
    /// A frame for a job's state machines.
    Secagg(Secagg),
    /// A piece of a certified state.
    StateChunk(StateChunk),
    /// The node sits out.
    Idle {
        /// Why.
        text: Text,
    },
    /// A job is over.
    JobEnd(JobEnd),
    /// Where the record of a job ends.
    Checkpoint(Checkpoint),
    /// The card of a dataset is wanted. Only for a node that has named one.
    CardRequest {
        /// The dataset.
        dataset: DatasetName,
    },
    /// Somebody asks for access. Only for a node that knows jobs that name studies.
    StudyOffer(StudyOffer),
    /// What the aggregator heard last of the agency's budget book, if it ever did. Only for a node that has told its own.
    KnownBook(Option<BookMark>),
}

/// An access request for an agency's stewards.
#[derive(Clone, PartialEq, Eq)]
pub struct StudyOffer {
    /// Canonical JSON, at most [`crate::limits::MAX_STUDY_BYTES`].
    pub study: Vec<u8>,
    /// Ed25519 signature over its hash.
    pub signature: [u8; 64],
    /// Why it is over before its last day; `None` while it is open. Only for a node that knows the study.
    pub ended: Option<Text>,
    /// Who asks; `None` from earlier software.
    pub requester: Option<Requester>,
}

/// Who asks for a job or a study, for data stewards to read. It is not part of what they approve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// Role and name, or `local` for the aggregator's own machine.
    pub member: Text,
    /// One entry for each party that has described this person, at most [`crate::limits::MAX_PERSON_DETAILS`].
    pub details: Vec<PersonDetails>,
}

/// What one party says about a person. Fields that it does not know are empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PersonDetails {
    /// The issuer of the OpenID Connect provider that says it; empty if an operator of the aggregator has entered it.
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

/// Who the aggregator is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The protocol version it speaks.
    pub protocol_version: u32,
    /// Its software version, for people.
    pub software_version: Text,
    /// Its clock, seconds since 1970, so that the node can name a skew.
    pub unix_seconds: u64,
}

/// Why a session is over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The reason.
    pub code: SessionRefusalCode,
    /// What to do about it.
    pub text: Text,
}

/// A job for the node to check and answer.
#[derive(Clone, PartialEq, Eq)]
pub struct JobOffer {
    /// Canonical JSON of the manifest, at most [`crate::limits::MAX_MANIFEST_BYTES`].
    pub manifest: Vec<u8>,
    /// Ed25519 signature over the manifest.
    pub signature: [u8; 64],
    /// The job from whose model this one goes on, if its manifest names one.
    pub start: Option<JobStart>,
    /// The job's place in the order in which all nodes reserve: a lower rank goes first, and the lower hash among equal
    /// ranks. `None` from earlier software, and for questions.
    pub rank: Option<u64>,
    /// Who has submitted the job; `None` from earlier software.
    pub requester: Option<Requester>,
}

/// A job from whose model another one goes on.
#[derive(Clone, PartialEq, Eq)]
pub struct JobStart {
    /// Canonical JSON of its manifest, at most [`crate::limits::MAX_MANIFEST_BYTES`].
    pub manifest: Vec<u8>,
    /// The certificate of its state's hash, at most [`crate::limits::MAX_CERTIFICATE_BYTES`].
    pub certificate: Vec<u8>,
}

/// A piece of a certified state.
#[derive(Clone, PartialEq, Eq)]
pub struct StateChunk {
    /// The job.
    pub job: [u8; 32],
    /// Round whose result the state is.
    pub round: u32,
    /// Position of this piece, less than `count`.
    pub index: u32,
    /// Number of pieces, 1 to [`crate::limits::MAX_STATE_CHUNKS`].
    pub count: u32,
    /// The bytes, at most [`crate::limits::MAX_STATE_CHUNK_BYTES`], never empty. They are shared by
    /// the frames of all nodes that get the same state.
    pub data: bytes::Bytes,
    /// The certificate of the state's hash: present in piece 0 and only there, so that a node knows
    /// what it is loading before it stores a byte.
    pub certificate: Option<Vec<u8>>,
}

/// A job is over.
#[derive(Clone, PartialEq, Eq)]
pub struct JobEnd {
    /// The job.
    pub job: [u8; 32],
    /// How it ended.
    pub outcome: JobOutcome,
    /// The reason in words.
    pub text: Text,
    /// The certificate of the last result; always present when the job is completed.
    pub certificate: Option<Vec<u8>>,
}

/// Where the record of a job ends, signed by the aggregator.
#[derive(Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// The job.
    pub job: [u8; 32],
    /// Entries of the record, at least 1.
    pub length: u64,
    /// Hash of the last one.
    pub head: [u8; 32],
    /// Ed25519 signature over the three.
    pub signature: [u8; 64],
}

impl JobOffer {
    /// Bytes of all that it carries, which together must be at most [`crate::limits::MAX_OFFER_BYTES`].
    pub fn size(&self) -> usize {
        let start = self.start.as_ref();
        let start = start.map_or(0, |start| start.manifest.len() + start.certificate.len());
        self.manifest.len() + self.signature.len() + start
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
