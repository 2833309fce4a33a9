//! Continues a training job after the aggregator was restored from an older backup.
//!
//! The rounds that were certified after the backup cannot be repeated, because the agencies have paid for them. The
//! coordinator therefore fetches the newest certified state from a node. It trusts the quorum's certificate, never the
//! node. A query cannot be recovered, and halts instead. This module must stay independent of backups.

use tributary_job::ModelState;
use tributary_secagg::{NodeIndex, ResultQc};
use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
use tributary_wire::reasons::RefusalReason;
use tributary_wire::session::{HeldState, RefusalDetail};

use super::members::Member;
use super::{Coordinator, Retries, Stage};
use crate::event::{CertifiedOutcome, DurableUpdate, Effect, Now, RecoveredSums, Refusal};
use crate::lost_rounds;
use crate::record::{KIND_RECOVERY, RecoveryEntry};

/// How often one node is asked for its state. No attempt begins meanwhile, so the limit bounds the delay that a lying
/// node can cause.
const MAX_STATE_REQUESTS: u8 = 3;

/// The progress of a recovery.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// Whether this process has certified a round, which shows that its state is the newest.
    pub(super) is_current: bool,
    /// Whether the job log has lost rounds.
    pub(super) has_lost_rounds: bool,
    /// Whether a charge that only a node's report shows has been counted.
    pub(super) has_counted_charge: bool,
    /// The state that is being fetched.
    fetch: Option<Fetch>,
    /// When the postponed refusals take effect, even if agencies are still missing.
    refusals_due: Option<u64>,
}

/// A state that is arriving from a node.
#[derive(Debug)]
struct Fetch {
    node: NodeIndex,
    deadline: u64,
    /// When the node lost its session, if it has none.
    absent_since: Option<u64>,
    chunks: u32,
    state: Vec<u8>,
    certificate: Vec<u8>,
    evaluation_sum: Vec<u8>,
}

impl Coordinator {
    /// Whether the job log states that a restore has lost rounds.
    pub fn has_lost_rounds(&self) -> bool {
        self.recovery.has_lost_rounds
    }

    /// Whether the agencies may know of rounds, attempts or key epochs that this aggregator has lost.
    pub(super) fn may_be_outdated(&self) -> bool {
        !self.recovery.is_current && !self.job.spec().is_query()
    }

    /// Whether a node is sending its state, or is about to be asked for it.
    pub(super) fn is_recovering(&self) -> bool {
        self.recovery.fetch.is_some() || self.next_state_source().is_some()
    }

    /// Postpones the refusal of a node at which the job has ended, because the job may have been completed after the
    /// backup. Returns whether the refusal was postponed.
    pub(super) fn postpone_refusal(
        &mut self,
        now: Now,
        node: NodeIndex,
        reason: &RefusalReason,
    ) -> bool {
        let applies = self.may_be_outdated() && reason.detail == Some(RefusalDetail::AlreadyEnded);
        let is_new =
            |member: &&mut Member| !member.has_ended_job || member.postponed_refusal.is_some();
        let Some(member) = self.member_mut(node).filter(is_new).filter(|_| applies) else {
            return false;
        };
        (member.accepted, member.has_ended_job) = (false, true);
        member.postponed_refusal = Some(reason.clone());
        self.recovery.refusals_due.get_or_insert(now.millis + self.timeouts.rejoin);
        true
    }

    /// Asks the next node for its state, or applies the postponed refusals once no newer state can be expected.
    pub(super) fn advance_recovery(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_connected = |fetch: &Fetch| self.member(fetch.node).is_some_and(|m| m.connected);
        let is_connected = self.recovery.fetch.as_ref().is_some_and(is_connected);
        if let Some(fetch) = &mut self.recovery.fetch {
            // A node that has sent a part of its state may reconnect and send the rest.
            let may_return = !is_connected
                && fetch.chunks > 0
                && now.millis < *fetch.absent_since.get_or_insert(now.millis) + self.timeouts.step;
            if now.millis < fetch.deadline && (is_connected || may_return) {
                return;
            }
        }
        self.recovery.fetch = self.next_state_source().map(|node| Fetch {
            node,
            deadline: now.millis + self.timeouts.train,
            absent_since: None,
            chunks: 0,
            state: Vec::new(),
            certificate: Vec::new(),
            evaluation_sum: Vec::new(),
        });
        if let Some(node) = self.recovery.fetch.as_ref().map(|fetch| fetch.node) {
            if let Some(member) = self.member_mut(node) {
                member.state_requests += 1;
            }
            return effects.push(Effect::RequestState(node, 0));
        }
        let Some(due) = self.recovery.refusals_due else { return };
        let has_answered = |m: &Member| {
            m.excluded.is_some() || m.has_ended_job || m.accepted || m.deferral.is_some()
        };
        if self.recovery.is_current || now.millis >= due || self.members.iter().all(has_answered) {
            self.recovery.refusals_due = None;
            for node in (0..self.members.len() as u16).map(NodeIndex) {
                let postponed = self.member_mut(node).and_then(|m| m.postponed_refusal.take());
                if let Some(reason) = postponed.filter(|_| !self.is_ended()) {
                    self.on_refused(now, node, Refusal::Final, reason, effects);
                }
            }
        }
    }

    /// Asks a node that has reconnected for the rest of the state that it was sending.
    pub(super) fn resume_fetch(&mut self, node: NodeIndex, effects: &mut Vec<Effect>) {
        if let Some(fetch) = self.recovery.fetch.as_mut().filter(|fetch| fetch.node == node)
            && fetch.absent_since.take().is_some()
        {
            effects.push(Effect::RequestState(node, fetch.chunks));
        }
    }

    /// Receives a chunk of the requested state, and adopts the state once it is complete.
    pub(super) fn on_held_state(
        &mut self,
        now: Now,
        node: NodeIndex,
        held: HeldState,
        effects: &mut Vec<Effect>,
    ) {
        let Some(mut fetch) = self.recovery.fetch.take_if(|fetch| fetch.node == node) else {
            return;
        };
        let max_chunks = self.job.state_bytes().1.div_ceil(MAX_STATE_CHUNK_BYTES);
        let chunk =
            held.chunk.filter(|c| c.index == fetch.chunks && c.count as usize <= max_chunks);
        if let Some(chunk) = chunk {
            if let Some(certificate) = chunk.certificate {
                (fetch.certificate, fetch.evaluation_sum) = (certificate, held.evaluation_sum);
            }
            fetch.state.extend_from_slice(&chunk.data);
            fetch.chunks += 1;
            if fetch.chunks < chunk.count {
                fetch.deadline = now.millis + self.timeouts.train;
                self.recovery.fetch = Some(fetch);
                return;
            }
            match self
                .job
                .read_certified_state(&std::mem::take(&mut fetch.state), &fetch.certificate)
            {
                Ok(certified) => self.adopt(now, certified, fetch, effects),
                Err(error) => {
                    let text = format!("{} sent a state that is refused: {error}", self.name(node));
                    effects.push(Effect::Note(text));
                }
            }
        }
        if let Some(member) = self.member_mut(node) {
            member.state_requests = MAX_STATE_REQUESTS;
        }
        if matches!(self.stage, Stage::Waiting { .. }) {
            self.begin_attempt(now, effects);
        }
    }

    /// Continues from a certified state if it is newer than this aggregator's.
    fn adopt(
        &mut self,
        now: Now,
        (state, certificate): (ModelState, ResultQc),
        fetch: Fetch,
        effects: &mut Vec<Effect>,
    ) {
        let lost = self.state.completed..state.completed;
        if lost.is_empty() || self.in_attempt() || self.is_ended() {
            return;
        }
        let last_sum = Some(fetch.evaluation_sum);
        let sums =
            lost_rounds::kept_sums(&self.job, lost.clone(), (&state, &certificate), last_sum);
        let state_round = lost.clone().rev().find(|round| !sums.contains_key(round));
        let entry = RecoveryEntry {
            first_round: lost.start,
            completed: lost.end,
            source: self.name(fetch.node),
            agencies: self.members_where(|member| member.excluded.is_none()),
            certificate: hex::encode(&fetch.certificate),
            state_round,
        };
        effects.push(Effect::Note(format!(
            "this aggregator had lost rounds {} to {}, and continues from the certified state that {} holds",
            lost.start,
            lost.end - 1,
            entry.source
        )));
        // The first lost round may have had an attempt that is counted already.
        self.total_attempts = lost.end.max(self.total_attempts + lost.len() as u32 - 1);
        self.state = self.job.spool(state, &self.scratch);
        self.certificate = Some(certificate);
        (self.next_attempt, self.retries, self.hold.since) = (0, Retries::default(), None);
        self.attempt_policy.record_recovery();
        self.recovery.has_lost_rounds = true;
        // The job has begun, so it must not wait for every agency's acceptance again.
        if self.epoch_facts.is_none() {
            self.discard_keys();
            self.await_agencies(now);
        }
        let mut update = DurableUpdate {
            certified: Some(CertifiedOutcome {
                round: lost.end - 1,
                sum: Default::default(),
                state: self.state.bytes(),
                certificate: fetch.certificate,
            }),
            recovered: Some(RecoveredSums { sums, state_round }),
            ..DurableUpdate::default()
        };
        let body = serde_json::to_value(&entry).unwrap_or_default();
        self.append_entry(&mut update, now, KIND_RECOVERY, body);
        self.checkpoint = Some(self.chain.head().clone());
        effects.push(self.persist(update));
    }

    /// Returns the node that should be asked for its state next: the one that reports the most rounds, or one at which
    /// the job has ended.
    fn next_state_source(&self) -> Option<NodeIndex> {
        if !self.may_be_outdated() || self.halted.is_some() || self.in_attempt() || self.is_ended()
        {
            return None;
        }
        let may_hold_more = |m: &Member| m.has_ended_job || self.has_later_round(m);
        let can_be_asked = |m: &Member| m.connected && m.state_requests < MAX_STATE_REQUESTS;
        let members = (0..).map(NodeIndex).zip(&self.members);
        let sources = members.filter(|(_, m)| can_be_asked(m) && may_hold_more(m));
        sources.max_by_key(|(_, m)| m.resume.completed).map(|(node, _)| node)
    }

    fn has_later_round(&self, member: &Member) -> bool {
        member.resume.completed > Some(self.state.completed)
    }

    /// Returns the reason why an agency cannot take part if it is ahead of the aggregator. In a training job a later key
    /// epoch is no obstacle, because the keys are agreed again.
    pub(super) fn ahead_reason(&self, member: &Member) -> Option<String> {
        let completed = self.state.completed;
        match (member.resume.completed, member.resume.epoch) {
            (Some(round), _) if round > completed => Some(format!(
                "the agency has {round} certified rounds, but this aggregator has {completed}, as after a restore from a \
                 backup"
            )),
            (_, Some(epoch)) if epoch > self.epoch && self.job.spec().is_query() => Some(format!(
                "the agency holds keys of epoch {epoch}, but this aggregator's newest epoch is {}, as after a restore \
                 from a backup",
                self.epoch
            )),
            _ => None,
        }
    }

    /// Stops further attempts without ending the job at any agency, so that the job can resume once an operator has
    /// removed the cause.
    pub(super) fn halt(&mut self, reason: String, effects: &mut Vec<Effect>) {
        if self.halted.is_none() {
            effects.push(Effect::Note(reason.clone()));
        }
        self.halted = Some(reason);
        self.stage = Stage::Waiting { deadline: u64::MAX, not_before: u64::MAX };
        effects.push(self.persist(DurableUpdate::default()));
    }

    /// Halts because the model cannot be read from scratch space. The certified state is still in the aggregator's
    /// durable store, so the job need not end.
    pub(super) fn halt_on_scratch_error(
        &mut self,
        error: &std::io::Error,
        effects: &mut Vec<Effect>,
    ) {
        let reason = format!(
            "the model cannot be read from its scratch file in the data directory: {error}. The job waits: check the \
             disk and start the service again; it resumes from its last certified round"
        );
        self.halt(reason, effects);
    }

    /// Returns a reason to halt if more than C agencies (the collusion bound), and so at least one honest one, claim to
    /// be ahead and cannot send their state. C or fewer agencies could all be lying, so they are only left out.
    pub(super) fn rollback_reason(&self) -> Option<String> {
        self.rollback_reason_above(usize::from(self.job.plan().thresholds.corrupt))
    }

    /// Returns a reason to halt if more than `tolerated` agencies claim to be ahead and cannot send their state.
    pub(super) fn rollback_reason_above(&self, tolerated: usize) -> Option<String> {
        let is_query = self.job.spec().is_query();
        let ahead =
            self.members_where(|m| m.connected && is_query && self.ahead_reason(m).is_some());
        if ahead.len() <= tolerated {
            return None;
        }
        let newest = self.members.iter().filter_map(|m| m.resume.completed).max().unwrap_or(0);
        Some(format!(
            "this aggregator's state is older than that of its agencies (they have up to {newest} certified rounds, \
             the aggregator has {}): it was restored from a backup that does not hold their newest rounds, and these \
             rounds cannot be repeated. Agencies that are ahead: {}. No round's sum was released twice. The job waits: \
             restore the newest aggregator.db and start the service again, or, if that file is lost, cancel the query and \
             submit it again",
            self.state.completed,
            ahead.join(", ")
        ))
    }
}
