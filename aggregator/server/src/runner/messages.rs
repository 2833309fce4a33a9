//! What the hub and the task of a job say to each other.

use std::collections::HashSet;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tributary_coordinator::precedence::Claim;
use tributary_coordinator::{Capacity, Standing, Timeouts};
use tributary_job::Manifest;
use tributary_wire::session::{FromNode, Hello, ToNode};

use super::storing::Writer;

/// What a job's task is given once.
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

/// How a job comes to run here.
pub(crate) enum Opening {
    /// It begins, and has the turn.
    Begin { manifest: Box<Manifest>, from_job: Option<String> },
    /// It has begun in an earlier process, and waits for its turn.
    Restore(Box<tributary_store::Job>),
}

/// An agency's session, as a job uses it.
pub(crate) struct Link {
    pub(crate) agency: String,
    pub(crate) session: u64,
    pub(crate) hello: Hello,
    /// Weak: the session ends when the hub lets it go.
    pub(crate) frames: mpsc::WeakSender<ToNode>,
    /// What the job names: an agency that has yet to hear of it would refuse the job for good.
    pub(crate) before_offer: Vec<ToNode>,
}

/// From the hub.
pub(crate) enum Command {
    Connected(Box<Link>),
    Disconnected(String),
    Frame {
        agency: String,
        frame: Box<FromNode>,
        /// Its place among the frames of its session that may wait.
        room: Option<OwnedSemaphorePermit>,
    },
    /// A card has come into the catalogue.
    Card {
        agency: String,
        card: String,
    },
    /// Time passes. A job that is not open in the store any more was cancelled.
    Tick {
        is_open: bool,
    },
    /// A node that was busy does not report that it is free again. While another job goes first at one of its agencies, being busy is
    /// no reason to end: the node may lack memory or budget for both.
    AskBusy {
        is_behind: bool,
    },
    /// Its turn ends with the running attempt.
    Hold,
    /// It has the turn.
    GoOn,
    /// No further attempt begins in this process.
    Drain,
    /// It is to go on in another process: as soon as that loses nothing, unless the other has it already.
    Leave {
        at_once: bool,
    },
    #[cfg(test)]
    Later(std::time::Duration),
}

impl Command {
    /// Whether the hub decides nothing about the job's turn until it has seen the outcome.
    pub(crate) fn is_about_turn(&self) -> bool {
        matches!(self, Self::Hold | Self::GoOn | Self::Drain)
    }
}

/// Where a job stands.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// Commands that it has carried out, the opening among them.
    pub(crate) handled: u64,
    /// Known before any agency hears of the job.
    pub(crate) hash: Option<[u8; 32]>,
    /// Bytes that it takes at most; known with the hash.
    pub(crate) memory: Option<u64>,
    pub(crate) standing: Standing,
    /// Whether no keys are agreed on yet.
    pub(crate) is_offered: bool,
    pub(crate) in_attempt: bool,
    /// Milliseconds that its newest attempt took.
    pub(crate) last_attempt: u64,
    /// What it holds at its agencies; `None` for a question, and until it is opened.
    pub(crate) claim: Option<Arc<Claim>>,
}

impl View {
    /// Before the task has done anything.
    pub(crate) const OPENING: Self = Self {
        handled: 0,
        hash: None,
        memory: None,
        standing: Standing::Asking,
        is_offered: true,
        in_attempt: false,
        last_attempt: 0,
        claim: None,
    };
}

/// To the hub.
#[derive(Debug)]
pub(crate) enum Report {
    /// A job's [`View`] is another.
    Changed,
    /// A session has to end: its node is told why, or takes no frames.
    Broken { agency: String, session: u64, why: Option<String> },
}

/// How a task ends.
#[derive(Debug)]
pub(crate) enum Exit {
    /// The job is over, as these sessions have heard.
    Over(HashSet<u64>),
    /// It is to go on in another process.
    Stopped,
}
