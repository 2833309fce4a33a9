//! Messages between the hub and a job's task.

use std::collections::HashSet;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tributary_coordinator::precedence::Claim;
use tributary_coordinator::{Capacity, Timeouts, TurnReadiness};
use tributary_job::Manifest;
use tributary_wire::session::{FromNode, Hello, ToNode};

use super::storing::Writer;

/// The dependencies that a job's task receives at startup.
pub(crate) struct Context {
    pub(crate) writer: Writer,
    pub(crate) timeouts: Timeouts,
    pub(crate) capacity: Capacity,
    /// The rank of the job's position in the queue.
    pub(crate) rank: u64,
    pub(crate) reports: mpsc::UnboundedSender<Report>,
}

impl Context {
    pub(super) fn report(&self, report: Report) {
        // Without a hub the task ends, too.
        let _ = self.reports.send(report);
    }
}

/// How a job's task starts.
pub(crate) enum StartMode {
    /// A new job, which already holds the scheduling turn.
    Begin { manifest: Box<Manifest>, from_job: Option<String> },
    /// A job that started in an earlier process, which waits for its turn.
    Restore(Box<tributary_store::Job>),
}

/// An agency's session, as a job uses it.
pub(crate) struct Link {
    pub(crate) agency: String,
    pub(crate) session: u64,
    pub(crate) hello: Hello,
    /// Weak: the session ends when the hub lets it go.
    pub(crate) frames: mpsc::WeakSender<ToNode>,
    /// Offers of the job's project and study. An agency that lacks them would refuse the job permanently.
    pub(crate) before_offer: Vec<ToNode>,
}

/// A command from the hub to a job's task.
pub(crate) enum Command {
    Connected(Box<Link>),
    Disconnected(String),
    Frame {
        agency: String,
        frame: Box<FromNode>,
        /// The session's flow-control permit, held until the frame is handled.
        permit: Option<OwnedSemaphorePermit>,
    },
    /// A card has come into the catalogue.
    Card {
        agency: String,
        card: String,
    },
    /// Advances timers. A job that is no longer open in the store was cancelled.
    Tick {
        is_open: bool,
    },
    /// Repeats the offer to busy nodes, which do not report when they are free. While the job is behind another at one
    /// of its agencies, a busy node does not end it: the node may lack memory or budget for both.
    RetryBusy {
        is_behind: bool,
    },
    /// Ends the job's turn after the running attempt.
    Hold,
    /// Gives the job the turn.
    Proceed,
    /// No further attempt begins in this process.
    Drain,
    /// Hands the job over to another process: once no work is lost, or immediately if that process already owns it.
    Leave {
        at_once: bool,
    },
    #[cfg(test)]
    AdvanceClock(std::time::Duration),
}

impl Command {
    /// Returns whether the hub must see this command's outcome before it schedules the job again.
    pub(crate) fn affects_turn(&self) -> bool {
        matches!(self, Self::Hold | Self::Proceed | Self::Drain)
    }
}

/// The state that a job's task publishes to the hub.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// Number of commands handled, counting startup as one.
    pub(crate) handled: u64,
    /// The manifest hash, set before the job is offered to any agency.
    pub(crate) hash: Option<[u8; 32]>,
    /// Estimated peak memory in bytes, set together with the hash.
    pub(crate) memory: Option<u64>,
    pub(crate) readiness: TurnReadiness,
    /// Whether the job is still in the offer phase, before key agreement.
    pub(crate) is_offered: bool,
    pub(crate) in_attempt: bool,
    /// Milliseconds that its newest attempt took.
    pub(crate) last_attempt: u64,
    /// The job's reservations at its agencies; `None` for a query and during startup.
    pub(crate) claim: Option<Arc<Claim>>,
}

impl View {
    /// Before the task has done anything.
    pub(crate) const OPENING: Self = Self {
        handled: 0,
        hash: None,
        memory: None,
        readiness: TurnReadiness::AwaitingReplies,
        is_offered: true,
        in_attempt: false,
        last_attempt: 0,
        claim: None,
    };
}

/// A message from a job's task to the hub.
#[derive(Debug)]
pub(crate) enum Report {
    /// A job's [`View`] has changed.
    Changed,
    /// A session must close. Without a reason, its node has stopped reading frames.
    AbortSession { agency: String, session: u64, why: Option<String> },
}

/// How a task ends.
#[derive(Debug)]
pub(crate) enum Exit {
    /// The job has ended, and these sessions were notified.
    Over(HashSet<u64>),
    /// The job will continue in another process.
    Stopped,
}
