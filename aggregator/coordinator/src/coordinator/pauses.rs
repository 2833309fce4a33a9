//! Resumes an upload after a broken session. The received chunks are kept until a reconnection deadline, and the upload
//! continues with the next chunk when the agency reconnects.
//!
//! Of a round's phases, only uploads are resumed: they are the longest part of a round, their privacy cost is already
//! charged, and a node that resends a chunk sends the same bytes. This module must stay independent of a chunk's
//! contents.

use tributary_secagg::{NodeIndex, ServerPhase};

use super::{Coordinator, Stage};
use crate::event::{Effect, Now, Resume};

/// An agency must reconnect within `timeouts.step / RECONNECT_DIVISOR`.
const RECONNECT_DIVISOR: u64 = 3;

impl Coordinator {
    /// Handles a lost session. A node whose upload is still awaited in the upload phase stays in the attempt as paused,
    /// until its deadline for reconnecting.
    pub(super) fn on_session_lost(&mut self, now: Now, node: NodeIndex, effects: &mut Vec<Effect>) {
        let until = now.millis + self.timeouts.step / RECONNECT_DIVISOR;
        if let Stage::Running(attempt) = &mut self.stage
            && attempt.round.phase() == ServerPhase::Uploading
            && attempt.round.waiting_for().contains(node)
            && !attempt.dropped.contains(node)
        {
            attempt.paused.entry(node).or_insert(until);
            if let Some(member) = self.member_mut(node) {
                member.connected = false;
                member.accepted = false;
            }
            return;
        }
        self.on_disconnected(now, node, effects);
    }

    /// Handles a paused node that reconnects. It resumes its upload if it still has the vector, and otherwise leaves
    /// the attempt.
    pub(super) fn resume_paused_upload(
        &mut self,
        now: Now,
        node: NodeIndex,
        resume: Resume,
        effects: &mut Vec<Effect>,
    ) {
        let Stage::Running(attempt) = &mut self.stage else { return };
        if attempt.paused.remove(&node).is_none() {
            return;
        }
        if resume.upload != Some(attempt.round.ctx().0) {
            return self.leave_attempt(now, node, effects);
        }
        let chunk = attempt.round.upload_progress(node);
        let outputs = attempt.round.resume_upload(node);
        // Restart the upload phase's timeout, as after any other upload progress.
        attempt.extend_upload_deadline(now, self.timeouts);
        let text = match chunk {
            Some(chunk) => {
                format!("{} has reconnected; its upload resumes at chunk {chunk}", self.name(node))
            }
            None => format!("{} has reconnected and waits for its turn to upload", self.name(node)),
        };
        effects.push(Effect::Note(text));
        self.apply_round_outputs(now, outputs, effects);
    }

    /// Removes paused nodes from the attempt once their time to reconnect has passed or the upload phase is over.
    pub(super) fn expire_pauses(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Stage::Running(attempt) = &mut self.stage else { return };
        let uploading = attempt.round.phase() == ServerPhase::Uploading;
        let expired = |until: &u64| !uploading || now.millis >= *until;
        let expired: Vec<_> = attempt
            .paused
            .iter()
            .filter(|(_, until)| expired(until))
            .map(|(node, _)| *node)
            .collect();
        for node in expired {
            if let Stage::Running(attempt) = &mut self.stage {
                attempt.paused.remove(&node);
                self.leave_attempt(now, node, effects);
            }
        }
    }
}
