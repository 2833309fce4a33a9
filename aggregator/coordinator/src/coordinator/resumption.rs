//! Keeps a node in an attempt while its connection is broken, and repeats what it has missed when it reconnects.
//!
//! Both sides only send the same frames again, and both ignore a frame that they already have. So no vector is computed twice
//! and no set of survivors is chosen twice. A node that has restarted has lost its secrets, and leaves the attempt.

use bytes::Bytes;
use tributary_secagg::{NodeIndex, NodeSet, ServerMessage, ServerPhase};

use super::members::Member;
use super::{Attempt, Coordinator, Stage};
use crate::event::{Effect, Now, Resume};

/// A frame of an attempt's current phase. Every node that is still in the attempt has answered those of earlier phases.
pub(super) struct SentFrame {
    recipients: NodeSet,
    /// The index of the chunk, if the frame is part of the sum.
    sum_chunk: Option<u32>,
    frame: Bytes,
}

impl Attempt {
    /// Keeps a frame until its phase ends. A turn to upload is not kept, because its first chunk changes.
    pub(super) fn remember(
        &mut self,
        recipients: &NodeSet,
        message: &ServerMessage,
        frame: &Bytes,
    ) {
        let sum_chunk = match message {
            ServerMessage::UploadTurn(_) => return,
            ServerMessage::SumChunk(chunk) => Some(chunk.index),
            _ => None,
        };
        self.sent.push(SentFrame {
            recipients: recipients.clone(),
            sum_chunk,
            frame: frame.clone(),
        });
    }

    /// Returns the nodes that have neither left nor missed a deadline.
    fn participants(&self) -> NodeSet {
        self.round.survivors().unwrap_or(&self.cohort).difference(&self.dropped.union(&self.late))
    }

    /// Whether agencies may have paid for this attempt, and it would fail without these nodes.
    pub(super) fn needs(&self, absent: &NodeSet) -> bool {
        let awaited = absent.intersection(&self.round.waiting_for());
        let (participants, quorum) = (self.participants(), usize::from(self.quorum));
        let would_fail = match self.phase {
            ServerPhase::Uploading => {
                participants.difference(absent).len() < quorum
                    || (!awaited.is_empty()
                        && participants.difference(&awaited).len()
                            < usize::from(self.min_survivors))
            }
            ServerPhase::Certifying => participants.difference(&awaited).len() < quorum,
            _ => participants.difference(absent).len() < quorum,
        };
        self.costs_budget && self.upload_granted && would_fail
    }
}

impl Coordinator {
    /// Handles a connection that has ended without notice. A node that has accepted the job is *paused*: it stays in its attempt,
    /// and is invited to the next one, until its time to reconnect has passed.
    pub(super) fn on_session_lost(&mut self, now: Now, node: NodeIndex, effects: &mut Vec<Effect>) {
        let has_rounds = matches!(self.stage, Stage::Running(_) | Stage::Waiting { .. });
        match self.member_mut(node) {
            Some(member) if has_rounds && member.accepted => {
                member.paused_since.get_or_insert(now.millis);
            }
            _ => self.on_disconnected(now, node, effects),
        }
    }

    /// Returns the paused nodes.
    pub(super) fn paused(&self) -> NodeSet {
        let paused = (0..).zip(&self.members).filter(|(_, member)| member.paused_since.is_some());
        NodeSet::from_nodes(self.job.roster().size(), paused.map(|(index, _)| NodeIndex(index)))
    }

    /// Disconnects the paused nodes whose time to reconnect has passed, and all of them if keys are being agreed.
    pub(super) fn expire_pauses(&mut self, now: Now, effects: &mut Vec<Effect>) {
        for node in self.paused().iter() {
            let limit = match &self.stage {
                Stage::Running(attempt)
                    if attempt.participants().contains(node) && attempt.needs(&self.paused()) =>
                {
                    self.timeouts.needed_node()
                }
                Stage::Running(_) | Stage::Waiting { .. } => self.timeouts.reconnection(),
                _ => 0,
            };
            let since = self.member(node).and_then(|member| member.paused_since);
            if since.is_some_and(|since| now.millis >= since.saturating_add(limit)) {
                if self.in_attempt() {
                    effects.push(Effect::Note(format!(
                        "{} has not reconnected in time",
                        self.name(node)
                    )));
                }
                self.on_disconnected(now, node, effects);
            }
        }
    }

    /// Sends the newest certificate to a reconnecting node that lacks nothing else of that round, and returns the node's
    /// progress after it.
    pub(super) fn repeat_certificate(
        &self,
        node: NodeIndex,
        resume: Resume,
        effects: &mut Vec<Effect>,
    ) -> Resume {
        let awaited = resume.attempt.filter(|attempt| attempt.awaits_certificate);
        match self.certificate.as_ref().zip(awaited) {
            Some((certificate, attempt)) if attempt.context == certificate.context.0 => {
                effects
                    .push(Effect::Secagg(node, ServerMessage::from(certificate.clone()).frame()));
                Resume { completed: Some(self.state.completed), attempt: None, ..resume }
            }
            _ => resume,
        }
    }

    /// Whether a paused node that reconnects can go on as if its connection had held. If the running attempt counts on it, it must be
    /// in that attempt, or have yet to join it.
    pub(super) fn can_resume(&self, node: NodeIndex, resume: &Resume) -> bool {
        let is_same_process = |member: &Member| {
            member.paused_since.is_some() && member.resume.process == resume.process
        };
        let has_kept_up = match &self.stage {
            Stage::Running(attempt) if attempt.participants().contains(node) => {
                let is_invited = attempt.phase == ServerPhase::Committing
                    && attempt.round.waiting_for().contains(node);
                is_invited || self.is_in_running_attempt(node, resume)
            }
            _ => true,
        };
        self.member(node).is_some_and(is_same_process) && has_kept_up
    }

    /// Whether a node names the running attempt, and that attempt still counts on it.
    pub(super) fn is_in_running_attempt(&self, node: NodeIndex, resume: &Resume) -> bool {
        let context = resume.attempt.map(|attempt| attempt.context);
        matches!(&self.stage, Stage::Running(attempt) if context == Some(attempt.round.ctx().0) && attempt.participants().contains(node))
    }

    /// Repeats the frames that a node may have missed, after [`Self::can_resume`].
    pub(super) fn resume(
        &mut self,
        now: Now,
        node: NodeIndex,
        resume: &Resume,
        effects: &mut Vec<Effect>,
    ) {
        if !matches!(&self.stage, Stage::Running(attempt) if attempt.participants().contains(node))
        {
            return;
        }
        let progress = resume.attempt.filter(|_| self.is_in_running_attempt(node, resume));
        if progress.is_none() {
            self.bring_up_to_date(&NodeSet::from_nodes(self.job.roster().size(), [node]), effects);
        }
        let name = self.name(node);
        let Stage::Running(attempt) = &mut self.stage else { return };
        let received = progress.map_or(0, |progress| progress.sum_chunks);
        let missed = attempt.sent.iter().filter(|sent| {
            sent.recipients.contains(node) && sent.sum_chunk.is_none_or(|index| index >= received)
        });
        effects.extend(missed.map(|sent| Effect::Secagg(node, sent.frame.clone())));
        effects.push(Effect::Note(match attempt.round.upload_progress(node) {
            Some(chunk) => format!("{name} has reconnected; its upload resumes at chunk {chunk}"),
            None => format!("{name} has reconnected, and stays in the round"),
        }));
        attempt.on_resumed(now, self.timeouts);
        let outputs = attempt.round.resume_upload(node);
        self.apply_round_outputs(now, outputs, effects);
    }
}
