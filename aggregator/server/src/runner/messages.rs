//! Messages between the hub and a job's task.
//!
//! Jobs that share an agency are time-sliced: only the job that holds the *turn* may run attempts.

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
    /// The job's priority, derived from its position in the queue. When jobs compete to reserve privacy budget at a
    /// node, the lower rank goes first.
    pub(crate) rank: u64,
    pub(crate) reports: mpsc::UnboundedSender<Report>,
}

impl Context {
    pub(super) fn report(&self, report: Report) {
        // Sending fails only if the hub has stopped, in which case this task also ends.
        let _ = self.reports.send(report);
    }
}

/// How a job's task starts.
pub(crate) enum StartMode {
    /// A new job, which already holds the scheduling turn.
    Begin { manifest: Box<Manifest>, from_job: Option<String> },
    /// A job that started earlier and is restored from the store. It waits for its turn.
    Restore(Box<tributary_store::Job>),
}

/// An agency's session, as a job uses it.
pub(crate) struct Link {
    pub(crate) agency: String,
    pub(crate) session: u64,
    pub(crate) hello: Hello,
    /// The session's outgoing frame queue. The sender is weak, so that the session ends when the hub drops its own,
    /// strong sender.
    pub(crate) frames: mpsc::WeakSender<ToNode>,
    /// The messages that ask the agency to approve the job's project and study. They are sent before the job is
    /// offered, because an agency that has not received them would refuse the job permanently.
    pub(crate) study_offers: Vec<ToNode>,
}

/// A command from the hub to a job's task.
pub(crate) enum Command {
    Connected(Box<Link>),
    /// An agency's session has ended. `has_left` is whether its node has said that it is stopping.
    Disconnected {
        agency: String,
        has_left: bool,
    },
    Frame {
        agency: String,
        frame: Box<FromNode>,
        /// The session's flow-control permit, held until the frame is handled.
        permit: Option<OwnedSemaphorePermit>,
    },
    /// An agency whose session has broken is still computing.
    Computing(String),
    /// An agency's dataset card has been added to the catalogue.
    Card {
        agency: String,
        card: String,
    },
    /// Advances timers. `is_open` is whether the store lists the job as unfinished. If it does not, the task checks
    /// whether the job was cancelled.
    Tick {
        is_open: bool,
    },
    /// Offers the job again to the nodes that replied `Busy`, because nodes do not report when they become free.
    /// `is_behind` means that the job waits for another job at one of its agencies. While `is_behind` is true, a busy
    /// node does not make the job time out, because the node may lack the memory or privacy budget to hold both jobs at
    /// once.
    RetryBusy {
        is_behind: bool,
    },
    /// Ends the job's turn after the running attempt.
    Yield,
    /// Gives the job the turn.
    Proceed,
    /// Applies a user's request to hold the job (`true`) or to resume it.
    SetHeld(bool),
    /// Prevents further attempts from starting in this process, which is shutting down.
    Drain,
    /// Hands the job over to another process as soon as no work would be lost, or immediately (`at_once`) if that
    /// process already owns the job.
    HandOver {
        at_once: bool,
    },
    #[cfg(test)]
    AdvanceClock(std::time::Duration),
}

impl Command {
    /// Returns whether the hub must see this command's outcome before it schedules the job again.
    pub(crate) fn affects_turn(&self) -> bool {
        matches!(self, Self::Yield | Self::Proceed | Self::SetHeld(_) | Self::Drain)
    }
}

/// The state that a job's task publishes to the hub.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// Number of commands handled, counting startup as one.
    pub(crate) commands_handled: u64,
    /// The manifest hash, set before the job is offered to any agency.
    pub(crate) hash: Option<[u8; 32]>,
    /// Estimated peak memory in bytes, set together with the hash.
    pub(crate) memory: Option<u64>,
    pub(crate) readiness: TurnReadiness,
    /// Whether the job is still waiting for its agencies to accept it, before key agreement.
    pub(crate) is_offered: bool,
    pub(crate) in_attempt: bool,
    /// Whether the job is held, by a user or because a time limit has passed.
    pub(crate) is_held: bool,
    /// Duration of the job's latest attempt, in milliseconds.
    pub(crate) last_attempt_millis: u64,
    /// The job's reservations of privacy budget and memory at its agencies; `None` for a query and during startup.
    pub(crate) claim: Option<Arc<Claim>>,
}

impl View {
    /// The view of a task that is still starting.
    pub(crate) const INITIAL: Self = Self {
        commands_handled: 0,
        hash: None,
        memory: None,
        readiness: TurnReadiness::AwaitingReplies,
        is_offered: true,
        in_attempt: false,
        is_held: false,
        last_attempt_millis: 0,
        claim: None,
    };
}

/// A message from a job's task to the hub.
#[derive(Debug)]
pub(crate) enum Report {
    /// A job's [`View`] has changed.
    Changed,
    /// Asks the hub to close a session. `why` is the reason to send to the node, or `None` if the node has stopped
    /// reading frames.
    AbortSession { agency: String, session: u64, why: Option<String> },
}

/// How a task ends.
#[derive(Debug)]
pub(crate) enum Exit {
    /// The job has ended, and the nodes of the sessions with these identifiers were told so.
    Ended(HashSet<u64>),
    /// The job will continue in another process.
    Stopped,
}
