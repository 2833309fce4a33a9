//! The parsed and validated frames of a session between a node and the aggregator.
//!
//! These types are independent of the generated protobuf types, so that crates without IO can use them. Hashes are 32
//! raw bytes. Objects that other crates define (manifests, round certificates and secure-aggregation frames) are opaque
//! bytes.

mod codes;
mod node;
mod server;

pub use codes::{
    JobOutcome, RefusalCode, RefusalDetail, ReportCode, SessionRefusalCode, StudyAnswer,
};
pub use node::{
    AttemptProgress, Card, Dataset, FromNode, HeldState, Hello, JobDecision, JobReply, Report,
    Resume, SignedJson, StateProgress, StudyReply, UsedNumbers, Withdrawal,
};
pub use server::{
    Checkpoint, JobEnd, JobOffer, JobStart, PersonDetails, Refused, Requester, StateChunk,
    StudyOffer, ToNode, Welcome,
};

use std::fmt;

/// One frame of the secure-aggregation protocol, for the state machines of a job. Nodes and the aggregator both send
/// this type.
#[derive(Clone, PartialEq, Eq)]
pub struct Secagg {
    /// The job's hash.
    pub job: [u8; 32],
    /// The frame, at most [`crate::limits::MAX_SECAGG_BYTES`], never empty.
    pub frame: bytes::Bytes,
}

impl fmt::Debug for Secagg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secagg({}, {} bytes)", short_hash(&self.job), self.frame.len())
    }
}

/// The position of an agency's privacy budget ledger: its number of entries and an identifier of its last entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct LedgerMark {
    /// Number of ledger entries.
    pub entries: u64,
    /// Identifies the last entry. It reveals nothing without the agency's salt.
    pub mark: [u8; 32],
}

impl fmt::Debug for LedgerMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LedgerMark({}, {})", self.entries, short_hash(&self.mark))
    }
}

/// The first six bytes in hexadecimal: enough to tell jobs apart in a log.
pub(crate) fn short_hash(hash: &[u8; 32]) -> String {
    hash.iter().take(6).map(|b| format!("{b:02x}")).collect()
}
