//! The key agreement of an epoch, in which every pair of roster members agrees on a key.
//!
//! A training job agrees on new keys when a node returns without the current ones, as after a restore of that node or of
//! the aggregator. Keys are never restored, because their used steps could then be used again.

use tributary_secagg::{
    Abort, Digest, EpochFacts, Fault, Limits, MAX_EPOCHS, NodeIndex, NodeMessage, NodeSet, Party,
    ServerEpoch, ServerOutput,
};
use tributary_wire::reasons::EndReason;

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{DurableUpdate, Effect, Now};
use crate::record::KIND_EPOCH;

/// The last epoch in which the key agreement restarts if a node leaves during it. A retry is worthwhile, since a node
/// without keys misses rounds, but a node that leaves repeatedly must not block the others.
const MAX_EPOCH_RESTARTS: u32 = 3;

/// The number of epochs after which keys are renewed only if the job cannot continue otherwise, so that one node cannot
/// use up all epochs.
const MAX_OPTIONAL_EPOCHS: u32 = MAX_EPOCHS / 2;

impl Coordinator {
    /// Whether a job that has begun may have another key agreement.
    pub(super) fn can_renew_keys(&self) -> bool {
        self.epoch_facts.is_some() && !self.job.spec().is_query() && self.epoch < MAX_EPOCHS
    }

    /// Whether too few agencies hold the current keys, even if all of them return.
    pub(super) fn lacks_usable_keys(&self) -> bool {
        let nodes = (0..).map(NodeIndex).zip(&self.members);
        let lacking = nodes.filter(|(node, m)| m.connected && !self.holds_keys(*node));
        let lacking = NodeSet::from_nodes(self.job.roster().size(), lacking.map(|(node, _)| node));
        let holders = self.epoch_members().difference(&lacking).difference(&self.excluded());
        self.can_renew_keys() && holders.len() < usize::from(self.job.plan().thresholds.u_min)
    }

    /// Whether the agencies that are present should agree on new keys before the next attempt.
    pub(super) fn needs_new_keys(&self) -> bool {
        let present = self.present();
        let has_returned_without_keys = |node: NodeIndex| {
            !self.holds_keys(node) && self.member(node).is_some_and(|member| !member.was_invited)
        };
        let has_newcomer = present.iter().any(has_returned_without_keys);
        let holders = present.iter().filter(|node| self.holds_keys(*node));
        let holders_lack_weight =
            !self.weight.is_met_by(&NodeSet::from_nodes(present.roster_size(), holders));
        let is_useful = if self.epoch < MAX_OPTIONAL_EPOCHS {
            has_newcomer || holders_lack_weight
        } else {
            has_newcomer && holders_lack_weight
        };
        self.can_renew_keys()
            && self.are_enough(&present)
            && (is_useful || self.lacks_usable_keys())
    }

    /// Returns the agencies that could take part in an attempt if they had keys.
    pub(super) fn present(&self) -> NodeSet {
        let is_present =
            |m: &Member| m.accepted && m.excluded.is_none() && self.ahead_reason(m).is_none();
        let present = (0..).map(NodeIndex).zip(&self.members).filter(|(_, m)| is_present(m));
        NodeSet::from_nodes(self.job.roster().size(), present.map(|(node, _)| node))
    }

    /// Marks the job as one that has begun and whose keys no node holds.
    pub(super) fn discard_keys(&mut self) {
        self.epoch_facts = Some(EpochFacts {
            epoch: self.epoch,
            transcript: Digest::ZERO,
            coin: Digest::ZERO,
            members: NodeSet::new(self.job.roster().size()),
        });
    }

    /// Returns to the offer or, if the job has begun, pauses before the next attempt.
    pub(super) fn await_agencies(&mut self, now: Now) {
        self.stage = match self.epoch_facts {
            None => Stage::Offering { deadline: now.millis + self.timeouts.gather },
            Some(_) => Stage::Waiting {
                deadline: now.millis + self.timeouts.rejoin,
                not_before: now.millis + self.timeouts.step / 10,
            },
        };
    }

    /// Returns the highest epoch number that more than C agencies (the collusion bound), and so at least one honest one,
    /// report having used. It exceeds the aggregator's own only after a restore.
    fn reported_epoch(&self) -> u32 {
        let reported = |m: &Member| m.resume.used.1.epoch.max(m.resume.epoch.unwrap_or(0));
        let mut epochs: Vec<u32> = self.members.iter().map(reported).collect();
        epochs.sort_unstable_by(|a, b| b.cmp(a));
        epochs.get(usize::from(self.job.plan().thresholds.corrupt)).copied().unwrap_or(0)
    }

    /// Starts the key agreement of the next key epoch, unless the job lacks the turn or a user holds it.
    /// The epoch's number is persisted before any node receives it.
    pub(super) fn start_epoch(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let newest = self.epoch.max(self.reported_epoch());
        if newest >= MAX_EPOCHS {
            let text = format!("key agreement failed in {MAX_EPOCHS} epochs");
            return self.end(now, EndReason::Other, text, effects);
        }
        if self.lacks_turn || self.hold.awaits_user() {
            return;
        }
        self.hold.since = None;
        self.epoch = newest + 1;
        let mut left = NodeSet::new(self.job.roster().size());
        if self.epoch_facts.is_some() {
            left = NodeSet::full(self.job.roster().size()).difference(&self.present());
            self.discard_keys();
        }
        for (node, member) in (0..).map(NodeIndex).zip(&mut self.members) {
            member.was_invited = !left.contains(node);
        }
        let uninvited = self.excluded().union(&left);
        let (epoch, outputs) = ServerEpoch::open(&self.config, self.epoch, uninvited);
        let deadline = now.millis + self.timeouts.step;
        self.stage = Stage::Keying { epoch: Box::new(epoch), deadline, left };
        effects.push(self.persist(DurableUpdate::default()));
        self.apply_keying_outputs(now, outputs, effects);
    }

    pub(super) fn on_keying_frame(
        &mut self,
        now: Now,
        node: NodeIndex,
        frame: &[u8],
        effects: &mut Vec<Effect>,
    ) {
        let is_excluded = self.member(node).is_none_or(|m| m.excluded.is_some());
        let Stage::Keying { epoch, deadline, left } = &mut self.stage else { return };
        if is_excluded || left.contains(node) {
            return;
        }
        let limits = Limits::for_members(self.job.plan().thresholds.n);
        let waiting = epoch.waiting_for();
        let outputs = match NodeMessage::decode(frame, &limits) {
            Ok(message) => epoch.handle(node, message),
            Err(error) => Err(Fault::PeerMisbehaved {
                who: Party::Node(node),
                what: format!("sent a frame that cannot be read: {error}"),
            }),
        };
        match outputs {
            Ok(outputs) => {
                // Only progress extends the deadline; a repeated message does not.
                if epoch.waiting_for() != waiting {
                    *deadline = now.millis + self.timeouts.step;
                }
                self.apply_keying_outputs(now, outputs, effects);
            }
            // A stale message from an abandoned epoch.
            Err(Fault::Stale { .. }) => {}
            Err(fault) => self.on_fault(now, node, &fault, effects),
        }
    }

    /// Continues without the agencies that did not answer; they cannot take part until the next epoch.
    pub(super) fn on_keying_deadline(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Stage::Keying { epoch, .. } = &mut self.stage else { return };
        let waiting = epoch.waiting_for();
        let outputs = epoch.deadline();
        let missing = self.names(&waiting).join(", ");
        effects.push(Effect::Note(format!("no answer in the key agreement from {missing}")));
        self.apply_keying_outputs(now, outputs, effects);
    }

    /// Handles a node that leaves during the key agreement. Up to epoch `MAX_EPOCH_RESTARTS`, the key agreement
    /// restarts when the node returns. In later epochs it continues without the node. Excluded nodes are ignored.
    pub(super) fn on_left_keying(&mut self, now: Now, node: NodeIndex, effects: &mut Vec<Effect>) {
        let is_excluded = self.member(node).is_none_or(|m| m.excluded.is_some());
        let Stage::Keying { left, .. } = &mut self.stage else { return };
        if is_excluded || !left.insert(node) {
            return;
        }
        if self.epoch <= MAX_EPOCH_RESTARTS {
            self.await_agencies(now);
        }
        self.log_incident(now, node, "left", ("left during key agreement", None), effects);
    }

    /// Handles a node that preempts this job in favour of a job with higher priority just as the key agreement starts.
    /// This is not a fault, and the job returns to the offer stage. After epoch [`MAX_EPOCH_RESTARTS`], the node counts
    /// as having left, so that it cannot use up the job's `MAX_EPOCHS` key epochs.
    pub(super) fn on_busy_in_keying(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if matches!(self.stage, Stage::Keying { .. }) && self.epoch <= MAX_EPOCH_RESTARTS {
            self.await_agencies(now);
            effects.push(self.persist(DurableUpdate::default()));
        }
    }

    fn apply_keying_outputs(
        &mut self,
        now: Now,
        outputs: Vec<ServerOutput>,
        effects: &mut Vec<Effect>,
    ) {
        let mut aborted = None;
        for output in outputs {
            match output {
                ServerOutput::Send(..) | ServerOutput::SendAll(..) => self.send(output, effects),
                ServerOutput::Evicted { node, why, evidence } => {
                    self.penalise(node, &why, true);
                    self.log_incident(now, node, "evicted", (&why, evidence.as_ref()), effects);
                }
                ServerOutput::Aborted(abort) => aborted = Some(abort),
                ServerOutput::Opened { .. } | ServerOutput::Certified(_) => {}
            }
        }
        if let Some(abort) = aborted {
            return self.on_keying_aborted(now, &abort, effects);
        }
        let Stage::Keying { epoch, .. } = &self.stage else { return };
        if let Some(facts) = epoch.facts() {
            for (i, member) in self.members.iter_mut().enumerate() {
                let holds_keys = facts.members.contains(NodeIndex(i as u16));
                member.resume.epoch = holds_keys.then_some(self.epoch);
            }
            self.epoch_facts = Some(facts.clone());
            self.on_keys_agreed(now, effects);
        }
    }

    /// Retries with a new epoch, without the excluded nodes, as soon as all other nodes have accepted the job offer.
    fn on_keying_aborted(&mut self, now: Now, abort: &Abort, effects: &mut Vec<Effect>) {
        let remaining = self.members.len() - self.excluded().len();
        if self.epoch >= MAX_EPOCHS || remaining < usize::from(self.job.plan().thresholds.u_min) {
            let text = format!("key agreement failed: {abort}");
            return self.end(now, EndReason::Other, text, effects);
        }
        effects.push(Effect::Note(format!("epoch {}: key agreement failed: {abort}", self.epoch)));
        self.await_agencies(now);
        if self.is_offered() && self.all_accepted() {
            self.start_epoch(now, effects);
        } else {
            effects.push(self.persist(DurableUpdate::default()));
        }
    }

    fn on_keys_agreed(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut update = DurableUpdate::default();
        let transcript = self.epoch_facts.as_ref().map(|facts| facts.transcript.to_string());
        // The coin is the jointly generated random seed of the communication graph.
        let coin = self.epoch_facts.as_ref().map(|facts| facts.coin.to_string());
        let body = serde_json::json!({"epoch": self.epoch, "transcript": transcript, "coin": coin});
        self.append_entry(&mut update, now, KIND_EPOCH, body);
        effects.push(self.persist(update));
        self.begin_attempt(now, effects);
    }
}
