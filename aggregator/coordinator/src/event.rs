//! The coordinator's input events and output effects. The driver is the caller that feeds the events and carries out
//! the effects: the daemon or the simulator.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use bytes::Bytes;
use tributary_ledger::{Entry, Head};
use tributary_secagg::{Blob, DEFAULT_UPLOADS, Identity, NodeIndex, Scratch};
use tributary_wire::reasons::{EndReason, RefusalReason};
use tributary_wire::session::{AttemptProgress, HeldState, ReportCode, StateProgress, UsedNumbers};

use crate::progress::Progress;

/// The current time, supplied by the driver. `millis` is used only for durations, and `unix` only for timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic milliseconds.
    pub millis: u64,
    /// Unix seconds, for timestamps in the job log.
    pub unix: i64,
}

/// Timeouts, in milliseconds. When `gather` or `rejoin` passes, a training job is held, and a query or analysis ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// Time for all agencies of the roster to connect and accept.
    pub gather: u64,
    /// Time for a protocol step that involves no training.
    pub step: u64,
    /// Time for one phase of an attempt in which nodes may be training, uploading or fetching the sum.
    pub train: u64,
    /// Time for which an attempt that agencies have paid for waits for a node that it needs.
    pub resume: u64,
    /// Time for enough agencies to reconnect.
    pub rejoin: u64,
    /// The operator's ceiling on the time for which nodes that are still computing can extend a round.
    pub max_computing: Option<u64>,
}

impl Timeouts {
    /// Returns how long an attempt waits for a node whose connection has broken, if it could go on without that node.
    pub(crate) fn reconnection(&self) -> u64 {
        self.step / 3
    }

    /// Returns how long a paid attempt waits for a node without which it would fail.
    pub(crate) fn needed_node(&self) -> u64 {
        self.resume.min(self.rejoin).max(self.reconnection())
    }
}

/// The resources and settings that a driver provides for a coordinator's lifetime.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The aggregator's signing key.
    pub identity: Arc<Identity>,
    /// The protocol timeouts.
    pub timeouts: Timeouts,
    /// Scratch space for the model and for unfinished uploads. Only the sum has to be in memory.
    pub scratch: Scratch,
}

/// Resource limits for a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// Threads that unmask and hash.
    pub threads: NonZeroUsize,
    /// The number of concurrent uploads that is always allowed. Each is kept in scratch space until it is complete. If uploads
    /// stall, up to twice as many more are admitted.
    pub uploads: NonZeroUsize,
    /// More nodes may upload concurrently as long as their vectors total at most this many bytes. This saves the round
    /// trips that would be needed to admit small uploads a few at a time.
    pub small_upload_bytes: u64,
    /// The scratch space on disk, in bytes, that further uploads may take, so that no link idles.
    pub scratch_bytes: u64,
}

impl Capacity {
    /// Each upload of a large vector holds an open file and a connection's buffers. With this many, the aggregator's own link
    /// is usually the limit.
    const MAX_LARGE_UPLOADS: u64 = 64;

    /// Returns the number of concurrent uploads that are allowed if each vector has `bytes` bytes.
    pub fn concurrent_uploads(&self, bytes: u64) -> NonZeroUsize {
        let on_disk = (self.scratch_bytes / bytes.max(1)).min(Self::MAX_LARGE_UPLOADS);
        let fitting = on_disk.max(self.small_upload_bytes / bytes.max(1));
        let fitting = NonZeroUsize::new(usize::try_from(fitting).unwrap_or(usize::MAX));
        fitting.map_or(self.uploads, |fitting| fitting.max(self.uploads))
    }
}

impl Default for Capacity {
    fn default() -> Self {
        Self {
            threads: NonZeroUsize::MIN,
            uploads: DEFAULT_UPLOADS,
            small_upload_bytes: 4 << 20,
            scratch_bytes: 0,
        }
    }
}

/// The progress in this job that a node reports when it connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Resume {
    /// The number of rounds applied to the node's state; `None` if the node does not know the job.
    pub completed: Option<u32>,
    /// The key epoch (numbered key agreement) whose pairwise keys the node holds.
    pub epoch: Option<u32>,
    /// Identifies the node's process. Only the process that has joined an attempt has its secrets.
    pub process: Option<[u8; 16]>,
    /// The attempt in which the node is, if any.
    pub attempt: Option<AttemptProgress>,
    /// The part that the node has of a state whose transfer was interrupted.
    pub state: Option<StateProgress>,
    /// The round that the node reported, and the attempt and epoch numbers that it had used by then.
    pub used: (u32, UsedNumbers),
}

/// The effect of a node's refusal on the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The node is running another job or has reached its rate limit. This job is offered to the node again later.
    Busy,
    /// The node defers the job, pending an approval or its operating hours, and may accept later in the same session.
    NotYet,
    /// A permanent refusal because the node cannot read its dataset. It acts like `Final`, except that a job with noise
    /// starts without the node if enough others remain.
    UnreadableDataset,
    /// Any other permanent refusal. Before the first key agreement, it ends the job; afterwards, it excludes the node.
    Final,
}

/// An input to the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A node has connected.
    Connected(NodeIndex, Resume),
    /// A node has stopped.
    Disconnected(NodeIndex),
    /// A node's connection has ended without notice, so the node may be back in a moment.
    SessionLost(NodeIndex),
    /// A node accepted the offer.
    Accepted(NodeIndex),
    /// A node refused or deferred the offer.
    Refused(NodeIndex, Refusal, RefusalReason),
    /// A frame of the secure-aggregation protocol.
    Secagg(NodeIndex, Bytes),
    /// A node is still computing or downloading for the running attempt.
    Computing(NodeIndex),
    /// A part of a node's answer to [`Effect::RequestState`].
    HeldState(NodeIndex, HeldState),
    /// A node abandoned an attempt.
    Reported {
        /// The node.
        node: NodeIndex,
        /// The round number.
        round: u32,
        /// The attempt number within the round.
        attempt: u16,
        /// Why the node gave up.
        code: ReportCode,
        /// The node's report code, with its text.
        text: String,
    },
    /// The driver ends the job, and the string explains why. The coordinator records the end as [`EndReason::Other`]; a
    /// driver that has a more specific reason code must store that code itself.
    Cancelled(String),
    /// A timer tick, on which deadlines are checked.
    Tick,
}

/// The data that must be durable before the following effects run.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct DurableUpdate {
    /// New entries of the job log.
    pub entries: Vec<Entry>,
    /// The encoded snapshot from which the job resumes after a restart.
    pub snapshot: Option<Vec<u8>>,
    /// A certified round: its number, the sum's packed lanes, the new state, the certificate.
    pub certified: Option<CertifiedOutcome>,
    /// Set if `certified` is a state that a node has supplied after a restore. It replaces the sum in `certified`.
    pub recovered: Option<RecoveredSums>,
    /// The progress that `status` shows.
    pub progress: Option<Progress>,
    /// Whether the job has put itself on hold until a user resumes it.
    pub has_own_hold: bool,
    /// Set when the job has ended: whether all rounds are certified, and the reason.
    pub finished: Option<(bool, String)>,
    /// The typed reason that belongs to `finished`.
    pub end_reason: Option<EndReason>,
    /// The head of the job log after a round is certified or the job ends, both of which are irreversible. The head is
    /// signed and sent to every agency, but only once this update is durable.
    pub checkpoint: Option<Head>,
}

/// The durable outcome of a certified round.
#[derive(Debug, Clone, PartialEq)]
pub struct CertifiedOutcome {
    /// The round.
    pub round: u32,
    /// The published sum, as integers packed at the plan's bit width.
    pub sum: Blob,
    /// The canonical encoding of the state after the round.
    pub state: Blob,
    /// The round certificate: a quorum's signatures on the sum and the state.
    pub certificate: Vec<u8>,
}

/// The values that are stored as the published sums of lost rounds.
#[derive(Debug, Clone, PartialEq)]
pub struct RecoveredSums {
    /// The sums that are still known, by round.
    pub sums: BTreeMap<u32, Vec<u8>>,
    /// The round under whose number a copy of the recovered state is stored, for the job's evidence.
    pub state_round: Option<u32>,
}

/// An action for the driver. Effects must be carried out in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Persist the update in one transaction. If that fails, the driver must stop.
    Persist(Box<DurableUpdate>),
    /// Offer the job to a node.
    Offer(NodeIndex),
    /// Send a protocol frame to a node. Recipients of the same frame share one buffer.
    Secagg(NodeIndex, Bytes),
    /// Send the newest certified state and its certificate to a node that missed rounds.
    State {
        /// The recipient.
        node: NodeIndex,
        /// The number of rounds applied to the state.
        completed: u32,
        /// Canonical bytes of the state, shared by all nodes that get it.
        state: Bytes,
        /// Certificate that carries the state's hash.
        certificate: Vec<u8>,
        /// What the node has of an interrupted transfer, which is not sent again.
        received: Option<StateProgress>,
    },
    /// Send the initial state, taken from the job that this job continues, to a node that may lack all or the rest of it.
    Start(NodeIndex, Option<StateProgress>),
    /// Ask a node for its newest certified state, from the chunk with this index.
    RequestState(NodeIndex, u32),
    /// Tell a node that has reconnected whether it is still in the attempt that it has named.
    Resumed(NodeIndex, bool),
    /// Tell a node why it takes no part in the running attempt.
    Idle(NodeIndex, String),
    /// Close a node's session, with the reason.
    Disconnect(NodeIndex, String),
    /// Tell a node that the job is over, if it has a session.
    End {
        /// The recipient.
        node: NodeIndex,
        /// Whether all rounds are certified.
        complete: bool,
        /// The reason for the end.
        reason: String,
        /// Certificate of the newest certified state, if there is one.
        certificate: Option<Vec<u8>>,
    },
    /// Tell the driver that the job has ended.
    Finished {
        /// Whether all rounds are certified.
        complete: bool,
        /// The reason for the end.
        reason: String,
    },
    /// A line for the operator's log.
    Note(String),
}
