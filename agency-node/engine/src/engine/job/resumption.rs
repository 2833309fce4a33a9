//! Continues an attempt or a state transfer in a new session.
//!
//! The node only repeats messages that it has already sent, from memory. It never computes a vector or signs a set of survivors
//! again, and a node that has restarted has no attempt to continue.

use tributary_secagg::{NodeMessage, NodePhase};
use tributary_wire::session::AttemptProgress;

use super::ActiveJob;
use crate::engine::Output;

impl ActiveJob {
    /// Sends a message of the running attempt, and keeps it for a reconnection.
    pub(super) fn send_in_attempt(&mut self, message: NodeMessage, out: &mut Vec<Output>) {
        self.send(&message, out);
        if let Some(running) = &mut self.running {
            running.sent.push(message);
        }
    }

    /// Prepares for a new session, in which the aggregator repeats an invitation that the node has not answered.
    pub(in crate::engine) fn interrupt(&mut self) {
        self.pending_start = None;
        if let Some(transfer) = &mut self.transfer {
            transfer.is_interrupted = true;
        }
    }

    /// Returns how far the node has come in the running attempt.
    pub(in crate::engine) fn attempt_progress(&self) -> Option<AttemptProgress> {
        let protocol = &self.running.as_ref()?.protocol;
        Some(AttemptProgress {
            context: protocol.ctx().0,
            sum_chunks: protocol.sum_chunks(),
            awaits_certificate: protocol.phase() == NodePhase::Attested,
        })
    }

    /// Repeats the running attempt's messages if the aggregator `continues` it with this node, and otherwise drops the attempt.
    pub(in crate::engine) fn resume_attempt(&mut self, continues: bool, out: &mut Vec<Output>) {
        self.running = self.running.take().filter(|_| continues);
        for message in self.running.iter().flat_map(|running| &running.sent) {
            self.send(message, out);
        }
    }

    /// Whether the node is receiving a sum or a state.
    pub(in crate::engine) fn is_downloading(&self) -> bool {
        let phase = self.running.as_ref().map(|running| running.protocol.phase());
        phase == Some(NodePhase::Revealed) || self.is_receiving_state()
    }

    /// Whether a state is arriving in this session.
    pub(in crate::engine) fn is_receiving_state(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| !transfer.is_interrupted)
    }
}
