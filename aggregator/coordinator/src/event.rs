//! What the outside tells the coordinator, and what it wants done.

use std::num::NonZeroUsize;
use std::sync::Arc;

use bytes::Bytes;
use tributary_ledger::{Entry, Head};
use tributary_secagg::{Blob, DEFAULT_UPLOADS, Identity, NodeIndex, Scratch};
use tributary_wire::reasons::{EndReason, RefusalReason};

use crate::progress::Progress;

/// Time as the driver sees it. Only differences of `millis` and the text of `unix` matter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic milliseconds.
    pub millis: u64,
    /// Unix seconds, for the record.
    pub unix: i64,
}

/// How long each wait may take, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// For all agencies of the roster to be there and accept.
    pub gather: u64,
    /// For one step of the protocol without training.
    pub step: u64,
    /// For training and upload.
    pub train: u64,
    /// For enough agencies to come back.
    pub rejoin: u64,
}

/// What the driver gives a coordinator for as long as it lives.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The aggregator's signing key.
    pub identity: Arc<Identity>,
    /// How long each wait may take.
    pub timeouts: Timeouts,
    /// Room for the model and for unfinished uploads. Only the sum has to be in memory.
    pub scratch: Scratch,
}

/// How much of the machine a job may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// Threads that unmask and hash.
    pub threads: NonZeroUsize,
    /// Nodes that upload at a time: every unfinished upload is kept in scratch space. Where uploads stall,
    /// up to three times as many have a turn in the end.
    pub uploads: NonZeroUsize,
    /// More nodes than that upload at a time as long as their vectors together have at most so many bytes: every batch of
    /// turns costs a round trip.
    pub short_bytes: u64,
}

impl Capacity {
    /// Nodes that upload a vector of so many bytes at a time.
    pub fn uploads_of(&self, bytes: u64) -> NonZeroUsize {
        let fit = usize::try_from(self.short_bytes / bytes.max(1)).unwrap_or(usize::MAX);
        NonZeroUsize::new(fit).map_or(self.uploads, |fit| fit.max(self.uploads))
    }
}

impl Default for Capacity {
    fn default() -> Self {
        Self { threads: NonZeroUsize::MIN, uploads: DEFAULT_UPLOADS, short_bytes: 4 << 20 }
    }
}

/// What a node says it still has of this job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Resume {
    /// Secure rounds its state has applied; `None` if it does not know the job.
    pub completed: Option<u32>,
    /// The epoch whose keys it holds.
    pub epoch: Option<u32>,
    /// Context of an attempt whose masked vector it still has: the upload can go on where the
    /// session broke.
    pub upload: Option<[u8; 32]>,
}

/// What a node's refusal means for the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// It is still in another job, or has had too many of late: it is asked again after a while.
    Busy,
    /// It may take part later, in the same session: somebody has yet to approve the job, or the hour is to come.
    NotYet,
    /// For good, and the reason is its own alone: the others go on without it, if they are enough.
    Unable,
    /// For good.
    Final,
}

/// Something happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// An agency's session is there.
    Connected(NodeIndex, Resume),
    /// Its session is gone.
    Disconnected(NodeIndex),
    /// It takes part.
    Accepted(NodeIndex),
    /// It does not, for this reason.
    Refused(NodeIndex, Refusal, RefusalReason),
    /// A frame of the secure-aggregation protocol.
    Secagg(NodeIndex, Bytes),
    /// It is still computing for the running attempt.
    Computing(NodeIndex),
    /// It gave up an attempt.
    Reported {
        /// The node.
        node: NodeIndex,
        /// Secure round.
        round: u32,
        /// Attempt.
        attempt: u16,
        /// Whether its state is not the certified one.
        lacks_state: bool,
        /// The reason, from the fixed list.
        text: String,
    },
    /// The driver ends the job, with this text. The end counts as [`EndReason::Other`] here; the driver keeps its own reason.
    Cancelled(String),
    /// Time passes.
    Tick,
}

/// What must be durable before the effects that follow.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct DurableUpdate {
    /// Entries of the round record.
    pub entries: Vec<Entry>,
    /// What to go on from after a restart.
    pub snapshot: Option<Vec<u8>>,
    /// A certified round: its number, the sum's packed lanes, the new state, the certificate.
    pub certified: Option<Certified>,
    /// For `status`.
    pub progress: Option<Progress>,
    /// The job is over: whether all rounds are certified, and why not.
    pub finished: Option<(bool, String)>,
    /// The typed reason that belongs to `finished`.
    pub end_reason: Option<EndReason>,
    /// Head of the record after a step that nobody may take back: every agency is told it, signed, once
    /// the step is durable and not before.
    pub checkpoint: Option<Head>,
}

/// The lasting outcome of a round.
#[derive(Debug, Clone, PartialEq)]
pub struct Certified {
    /// The round.
    pub round: u32,
    /// The published sum, packed lanes of the plan's width.
    pub sum: Blob,
    /// The state after it, canonical bytes.
    pub state: Blob,
    /// The result quorum's certificate.
    pub certificate: Vec<u8>,
}

/// Something to be done, in this order.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Make durable, in one transaction. If that fails the driver stops.
    Persist(Box<DurableUpdate>),
    /// Offer the job to a node.
    Offer(NodeIndex),
    /// Send a protocol frame to a node. The bytes are shared where several nodes get the same.
    Secagg(NodeIndex, Bytes),
    /// Send the newest certified state and its certificate to a node that missed rounds.
    State {
        /// To whom.
        node: NodeIndex,
        /// Rounds that the state has applied.
        completed: u32,
        /// Canonical bytes of the state, shared by all nodes that get it.
        state: Bytes,
        /// Certificate that carries the state's hash.
        certificate: Vec<u8>,
    },
    /// Send the state that the job starts from, which is another job's, to a node that may not have it.
    Start(NodeIndex),
    /// Tell a node why it sits out.
    Idle(NodeIndex, String),
    /// Close a node's session, with the reason.
    Disconnect(NodeIndex, String),
    /// Tell a node that the job is over, if it has a session.
    End {
        /// To whom.
        node: NodeIndex,
        /// Whether all rounds are certified.
        complete: bool,
        /// Why not.
        reason: String,
        /// Certificate of the newest certified state, if there is one.
        certificate: Option<Vec<u8>>,
    },
    /// The job is over for the driver too.
    Finished {
        /// Whether all rounds are certified.
        complete: bool,
        /// Why not.
        reason: String,
    },
    /// A line for the operator's log.
    Note(String),
}
