//! Tracks each agency's connection, acceptance and eligibility in a job.
//!
//! This module must stay independent of the protocol's phases.

use std::collections::BTreeMap;

use tributary_secagg::{Evidence, Fault, NodeIndex, NodeSet};
use tributary_wire::reasons::{AgencyRefusal, EndReason, RefusalReason};
use tributary_wire::session::{RefusalDetail, ReportCode};

use super::refresh::RefreshWait;
use super::{Coordinator, Stage};
use crate::event::{DurableUpdate, Effect, Now, Refusal, Resume};
use crate::record::{AgencyEntry, KIND_AGENCY};

/// The number of protocol violations at which a node is excluded from the job.
const MAX_STRIKES: u8 = 3;

/// Follows a node's fixed text for a job that its ledger has closed, which does not say what happened.
const ALREADY_ENDED_REMEDY: &str = "; the agency has left the job, or its node was restored or restarted and could not \
     resume it: submit it again as a new job";

/// The coordinator's state for one agency.
#[derive(Debug, Clone, Default)]
pub(super) struct Member {
    pub(super) connected: bool,
    pub(super) accepted: bool,
    /// When the connection broke, while the job still waits for the node. It counts as connected until then.
    pub(super) paused_since: Option<u64>,
    /// The number of certified rounds whose sums lack this agency.
    pub(super) missed_rounds: u32,
    /// The node's last known progress in this job, including its completed rounds and its key epoch.
    pub(super) resume: Resume,
    /// The reason why the agency defers the job.
    pub(super) deferral: Option<RefusalReason>,
    pub(super) refresh: RefreshWait,
    /// The agency's reason for being busy. A busy agency has a session, but counts as disconnected until this job is
    /// offered to it again.
    pub(super) busy: Option<RefusalReason>,
    /// The previous busy reason, kept so that repeated offers do not log it again.
    busy_last: Option<RefusalReason>,
    /// The reason why the agency is excluded from the job, if it is.
    pub(super) excluded: Option<String>,
    /// The number of attempts (0 or 1) for which the agency is suspended because it was late, dropped out or violated
    /// the protocol in the last attempt.
    pub(super) suspended_attempts: u8,
    /// The number of this agency's protocol violations in this job.
    pub(super) strikes: u8,
    /// Whether the node has been invited to a key agreement in its current session.
    pub(super) was_invited: bool,
    /// How often this process has asked the node for its state.
    pub(super) state_requests: u8,
    /// Whether the node has answered that the job has ended there.
    pub(super) has_ended_job: bool,
    /// That answer, until it takes effect.
    pub(super) postponed_refusal: Option<RefusalReason>,
}

impl Coordinator {
    pub(super) fn on_connected(
        &mut self,
        now: Now,
        node: NodeIndex,
        resume: Resume,
        effects: &mut Vec<Effect>,
    ) {
        let names_attempt = resume.attempt.is_some();
        let resume = self.repeat_certificate(node, resume, effects);
        let resumes = self.can_resume(node, &resume);
        if !resumes && self.member(node).is_some_and(|member| member.paused_since.is_some()) {
            self.on_disconnected(now, node, effects);
        }
        let continues = resumes && self.is_in_running_attempt(node, &resume);
        if names_attempt {
            effects.push(Effect::Resumed(node, continues));
        }
        if let Stage::Ended { end, reason } = &self.stage {
            let certificate = self.certificate.as_ref().map(|qc| qc.encode());
            let (complete, reason) = (*end == EndReason::Completed, reason.clone());
            effects.push(Effect::End { node, complete, reason, certificate });
            return;
        }
        // Before the first round, a node's resume information does not show whether it has the job's starting model.
        let start_state_unknown = self.job.manifest().start.is_some()
            && resume.completed <= Some(self.job.plan().first_round);
        let has_begun = self.epoch_facts.is_some();
        if let Some(member) = self.member_mut(node) {
            member.connected = true;
            (member.accepted, member.paused_since) = (resumes, None);
            member.deferral = None;
            // A busy node is offered the job again in the same session, whose report is outdated once the job has begun.
            if member.busy.take().is_none() || !has_begun {
                member.was_invited = false;
                member.resume = resume;
                member.resume.completed = resume.completed.filter(|_| !start_state_unknown);
            }
            // A node that may not begin another round would answer an offer by leaving its attempt.
            if !continues {
                effects.push(Effect::Offer(node));
            }
        }
        if let Some(reason) = self.rollback_reason() {
            return self.halt(reason, effects);
        }
        self.resume_fetch(node, effects);
        if resumes {
            self.resume(now, node, &resume, effects);
        }
    }

    pub(super) fn on_disconnected(&mut self, now: Now, node: NodeIndex, effects: &mut Vec<Effect>) {
        let Some(member) = self.member_mut(node) else { return };
        // A node that has ended the job says so again in its next session.
        (member.has_ended_job, member.postponed_refusal) = (false, None);
        (member.connected, member.paused_since) = (false, None);
        member.accepted = false;
        member.deferral = None;
        member.busy = None;
        match &self.stage {
            Stage::Keying { .. } => self.on_left_keying(now, node, effects),
            Stage::Running(_) => self.leave_attempt(now, node, effects),
            _ => {}
        }
    }

    /// Removes a node from the running attempt. Once uploads are permitted, other agencies may have charged privacy
    /// budget, so a node that leaves then is logged and suspended for the next attempt.
    pub(super) fn leave_attempt(&mut self, now: Now, node: NodeIndex, effects: &mut Vec<Effect>) {
        let Stage::Running(attempt) = &mut self.stage else { return };
        if !attempt.cohort.contains(node) || !attempt.dropped.insert(node) {
            return;
        }
        if attempt.upload_granted {
            attempt.left_after_grant.insert(node);
        }
        self.go_on_without_dropouts(now, |round| round.drop_node(node), effects);
    }

    pub(super) fn on_accepted(&mut self, now: Now, node: NodeIndex, effects: &mut Vec<Effect>) {
        let Some(member) = self.member_mut(node) else { return };
        if !member.connected || member.accepted {
            return;
        }
        member.accepted = true;
        member.refresh = RefreshWait::Unused;
        member.deferral = None;
        self.absence.has_approvals |= self.absence.deferring.remove(&node);
        match &self.stage {
            Stage::Offering { .. } => {
                if self.all_accepted() {
                    self.start_epoch(now, effects);
                }
            }
            Stage::Waiting { not_before, .. }
                if now.millis < *not_before && !self.may_shorten_pause() => {}
            Stage::Waiting { not_before, .. }
                if now.millis < *not_before && !self.all_reconnected() =>
            {
                self.shorten_rejoin_wait(now);
            }
            Stage::Waiting { .. } => self.begin_attempt(now, effects),
            // The node reconnected during the attempt, and is taking part already.
            Stage::Running(a) if a.cohort.contains(node) && !a.dropped.contains(node) => {}
            Stage::Running(_) => {
                let text = match self.check_eligible(node) {
                    Ok(()) => "takes part from the next round on".to_owned(),
                    Err(why) => why,
                };
                effects.push(Effect::Idle(node, text));
            }
            Stage::Keying { .. } | Stage::Ended { .. } => {}
        }
    }

    /// Whether every agency that is not excluded has accepted the job.
    pub(super) fn all_accepted(&self) -> bool {
        self.members.iter().all(|m| m.accepted || m.excluded.is_some())
    }

    /// Whether every agency that the next attempt or key agreement could include has reconnected and accepted, so that
    /// waiting is pointless.
    fn all_reconnected(&self) -> bool {
        let has_reconnected = |m: &Member| m.excluded.is_some() || (m.connected && m.accepted);
        if self.lacks_usable_keys() {
            return self.members.iter().all(has_reconnected);
        }
        self.epoch_members().iter().all(|n| self.member(n).is_some_and(has_reconnected))
    }

    /// Shortens the wait before the next attempt to a tenth of the timeout of a protocol step once at least `u_min`
    /// agencies can take part, because the missing nodes may have crashed, in which case a longer wait would not help.
    fn shorten_rejoin_wait(&mut self, now: Now) {
        if !self.has_enough_agencies() {
            return;
        }
        let shortened_deadline = now.millis + self.timeouts.step / 10;
        if let Stage::Waiting { not_before, .. } = &mut self.stage {
            *not_before = shortened_deadline.min(*not_before);
        }
    }

    /// Returns the agencies that are disconnected or busy, but not excluded.
    pub fn unavailable_agencies(&self) -> Vec<String> {
        self.members_where(|m| !m.connected && m.excluded.is_none())
    }

    /// Returns the agencies that have answered the latest offer with `busy`.
    pub fn busy_agencies(&self) -> Vec<String> {
        self.members_where(|m| m.busy.is_some() && m.excluded.is_none())
    }

    /// Returns the agencies that have no session and are not excluded.
    pub(super) fn missing(&self) -> Vec<String> {
        let has_no_session = |m: &Member| !m.connected || m.paused_since.is_some();
        self.members_where(|m| has_no_session(m) && m.busy.is_none() && m.excluded.is_none())
    }

    /// Describes the excluded agencies, grouped by reason. Empty if there are none.
    pub(super) fn describe_exclusions(&self) -> String {
        let mut excluded: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (i, member) in self.members.iter().enumerate() {
            if let Some(why) = &member.excluded {
                excluded.entry(why).or_default().push(self.name(NodeIndex(i as u16)));
            }
        }
        let excluded = excluded.iter().map(|(why, names)| format!("{}: {why}", names.join(", ")));
        excluded.collect::<Vec<_>>().join("; ")
    }

    /// Maps each agency that is not taking part to the reason. Agencies that are merely disconnected are omitted.
    pub(super) fn non_participants(&self) -> BTreeMap<String, String> {
        // Until a key agreement is complete no node has keys, so missing keys are not reported.
        let has_keys = !self.epoch_members().is_empty();
        let goes_on = has_keys && !self.is_ended() && self.has_enough_agencies();
        let why = |(i, member): (usize, &Member)| {
            let node = NodeIndex(i as u16);
            if let Some(why) = &member.excluded {
                return Some((self.name(node), exclusion_text(why)));
            }
            if let Some(why) = &member.busy {
                return Some((self.name(node), why.text.clone()));
            }
            // A job that cannot go on without the agency lists it among its deferrals instead.
            if let Some(reason) = member.deferral.as_ref().filter(|_| goes_on) {
                return Some((self.name(node), format!("it defers the job: {reason}")));
            }
            let why = match self.check_eligible(node) {
                _ if !has_keys || !member.connected => return None,
                Err(why) => why,
                Ok(()) if member.suspended_attempts > 0 => {
                    "suspended for one attempt, because it was late, dropped out or violated the protocol in the last one"
                        .to_owned()
                }
                Ok(()) => return None,
            };
            Some((self.name(node), why))
        };
        self.members.iter().enumerate().filter_map(why).collect()
    }

    /// Handles a node's refusal of the job offer. The refusal is ignored if the node is disconnected or excluded.
    pub(super) fn on_refused(
        &mut self,
        now: Now,
        node: NodeIndex,
        refusal: Refusal,
        reason: RefusalReason,
        effects: &mut Vec<Effect>,
    ) {
        if !self.member(node).is_some_and(|m| m.connected && m.excluded.is_none()) {
            return;
        }
        if self.postpone_refusal(now, node, &reason) {
            return;
        }
        let name = self.name(node);
        match refusal {
            Refusal::Busy => {
                let last = self.member_mut(node).and_then(|m| m.busy_last.replace(reason.clone()));
                if last.as_ref() != Some(&reason) {
                    effects.push(Effect::Note(format!("{name} is busy: {reason}")));
                }
                self.on_busy_in_keying(now, effects);
                self.on_disconnected(now, node, effects);
                if let Some(member) = self.member_mut(node) {
                    member.busy = Some(reason);
                }
                return;
            }
            Refusal::NotYet => return self.on_deferred(now, node, reason, effects),
            Refusal::UnreadableDataset if self.epoch_facts.is_none() && self.can_exclude(1) => {
                return self.begin_without(now, node, &reason.text, effects);
            }
            Refusal::UnreadableDataset | Refusal::Final if self.epoch_facts.is_none() => {
                let remedy = match reason.detail {
                    Some(RefusalDetail::AlreadyEnded) => ALREADY_ENDED_REMEDY,
                    _ => "",
                };
                let text = format!("{name} refuses the job: {reason}{remedy}");
                let end = EndReason::Refused(AgencyRefusal { agency: name, reason });
                return self.end(now, end, text, effects);
            }
            Refusal::UnreadableDataset | Refusal::Final => {
                self.exclude(node, format!("it refused the job: {reason}"));
                self.log_incident(now, node, "refused", (&reason.text, None), effects);
            }
        }
        self.on_disconnected(now, node, effects);
        // End at once if too few agencies remain, because other jobs are queued behind this one.
        if matches!(self.stage, Stage::Waiting { .. }) {
            self.end_if_too_few(now, effects);
        }
    }

    /// Whether enough agencies remain after excluding `count` more. A job without noise needs the whole roster.
    pub(super) fn can_exclude(&self, count: usize) -> bool {
        let (plan, excluded) = (self.job.plan(), self.excluded().len());
        let remaining = self.members.len().saturating_sub(excluded);
        plan.privacy.is_some() && remaining >= usize::from(plan.thresholds.u_min) + count
    }

    /// Excludes an agency before the first key agreement. Its session stays open, so that `status` shows the reason for
    /// the exclusion.
    fn begin_without(
        &mut self,
        now: Now,
        node: NodeIndex,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(member) = self.member_mut(node) {
            member.accepted = false;
            member.deferral = None;
        }
        self.exclude(node, format!("it refused the job: {reason}"));
        self.log_incident(now, node, "refused", (reason, None), effects);
        if matches!(self.stage, Stage::Offering { .. }) && self.all_accepted() {
            self.start_epoch(now, effects);
        }
    }

    /// Handles a deferral. The node takes no part until it accepts the job, but keeps its session and keys.
    fn on_deferred(
        &mut self,
        now: Now,
        node: NodeIndex,
        reason: RefusalReason,
        effects: &mut Vec<Effect>,
    ) {
        let name = self.name(node);
        self.absence.deferring.insert(node);
        let Some(member) = self.member_mut(node) else { return };
        // The node drops a state that it has partly received.
        (member.accepted, member.resume.state) = (false, None);
        // Ignore a repeated deferral, so that it cannot fill the log.
        if member.deferral.as_ref() == Some(&reason) {
            return;
        }
        effects.push(Effect::Note(format!("{name} defers the job: {reason}")));
        member.deferral = Some(reason);
        self.update_refresh_waits(now);
        match &self.stage {
            Stage::Keying { .. } => self.on_left_keying(now, node, effects),
            Stage::Running(_) => self.leave_attempt(now, node, effects),
            _ => {}
        }
        if !self.is_ended() {
            effects.push(self.persist(DurableUpdate::default()));
        }
    }

    /// Returns the connected agencies that have not answered the offer. Empty outside `Stage::Offering`.
    pub(super) fn unanswered(&self) -> Vec<String> {
        if !matches!(self.stage, Stage::Offering { .. }) {
            return Vec::new();
        }
        let awaits_reply = |m: &Member| m.connected && !m.accepted && m.deferral.is_none();
        self.members_where(|m| awaits_reply(m) && m.excluded.is_none())
    }

    /// Returns the agencies that defer the job, or are busy for another reason than a slot, with their reasons.
    pub(super) fn deferrals(&self) -> Vec<AgencyRefusal> {
        let deferrals = self.members.iter().enumerate().filter_map(|(i, member)| {
            let busy = member.busy.as_ref().filter(|reason| reason.detail.is_some());
            let reason = member.deferral.as_ref().or(busy)?.clone();
            Some(AgencyRefusal { agency: self.name(NodeIndex(i as u16)), reason })
        });
        deferrals.collect()
    }

    /// Describes the deferring agencies with their reasons. Empty if there are none.
    pub(super) fn describe_deferrals(&self) -> String {
        let descriptions =
            self.deferrals().into_iter().map(|one| format!("{} ({})", one.agency, one.reason));
        descriptions.collect::<Vec<_>>().join(", ")
    }

    /// Appends the description of any deferrals to `text`.
    pub(super) fn with_deferrals(&self, text: &str) -> String {
        match self.describe_deferrals() {
            deferrals if deferrals.is_empty() => text.to_owned(),
            deferrals => format!("{text}; deferred by {deferrals}"),
        }
    }

    /// Handles a node's report that it abandons the running attempt. Stale and repeated reports are ignored.
    pub(super) fn on_report(
        &mut self,
        now: Now,
        node: NodeIndex,
        round_and_attempt: (u32, u16),
        (code, text): (ReportCode, &str),
        effects: &mut Vec<Effect>,
    ) {
        let running = (self.state.completed, self.next_attempt.saturating_sub(1));
        let (is_lasting, name) = (Self::is_lasting(code), self.name(node));
        let Stage::Running(attempt) = &mut self.stage else { return };
        let is_participating = attempt.cohort.contains(node) && !attempt.dropped.contains(node);
        if round_and_attempt != running || !is_participating {
            return;
        }
        // The interrupted job whose plan this job completes may have paid for its last round, which only the ledgers know.
        let plan = self.job.plan();
        let was_paid = code == ReportCode::AttemptSpent
            && self.job.spec().continuation.is_some()
            && self.certificate.is_none()
            && plan.operation(plan.first_round).is_some_and(|first| plan.pays_once(first))
            && attempt.kind != tributary_job::AttemptKind::Empty;
        self.retries.was_paid_by_predecessor |= was_paid;
        attempt.has_lasting_failure |= is_lasting && !was_paid;
        attempt.first_report.get_or_insert_with(|| format!("{name}: {text}"));
        self.forget_state(node);
        self.log_incident(now, node, "report", (text, None), effects);
        self.leave_attempt(now, node, effects);
    }

    /// Marks a node's model state as unknown, so that the node receives the certified state before its next attempt.
    pub(super) fn forget_state(&mut self, node: NodeIndex) {
        if let Some(member) = self.member_mut(node) {
            member.resume.completed = None;
        }
    }

    /// Logs a node's protocol fault and closes that node's session.
    pub(super) fn on_fault(
        &mut self,
        now: Now,
        node: NodeIndex,
        fault: &Fault,
        effects: &mut Vec<Effect>,
    ) {
        let text = fault.to_string();
        if matches!(fault, Fault::PeerMisbehaved { .. }) {
            let keying = matches!(self.stage, Stage::Keying { .. });
            self.penalise(node, &text, keying);
        }
        self.log_incident(now, node, "fault", (&text, None), effects);
        effects.push(Effect::Disconnect(node, text));
        self.on_disconnected(now, node, effects);
    }

    /// Handles a node that the protocol evicted. It receives no more messages of the attempt.
    pub(super) fn on_evicted(
        &mut self,
        now: Now,
        node: NodeIndex,
        why: &str,
        evidence: Option<&Evidence>,
        effects: &mut Vec<Effect>,
    ) {
        self.penalise(node, why, evidence.is_some());
        match &mut self.stage {
            Stage::Running(attempt) => {
                attempt.dropped.insert(node);
            }
            // The node was evicted while the round was being certified, because its model state differs from the
            // quorum's.
            _ => self.forget_state(node),
        }
        self.log_incident(now, node, "evicted", (why, evidence), effects);
    }

    /// Suspends a node for one attempt after a protocol violation, and excludes it after `MAX_STRIKES` violations. One
    /// violation proves little, because the coordinator cannot tell which of two contradicting nodes is honest.
    /// `at_once` excludes `node` immediately, for proven violations and those that would force a new key agreement.
    pub(super) fn penalise(&mut self, node: NodeIndex, why: &str, at_once: bool) {
        let Some(member) = self.member_mut(node) else { return };
        member.suspended_attempts = 1;
        member.strikes = member.strikes.saturating_add(1);
        if at_once || member.strikes >= MAX_STRIKES {
            self.exclude(node, why.to_owned());
        }
    }

    pub(super) fn exclude(&mut self, node: NodeIndex, why: String) {
        if let Some(member) = self.member_mut(node) {
            member.excluded.get_or_insert(why);
        }
    }

    /// Returns the nodes that are excluded from the job.
    pub(super) fn excluded(&self) -> NodeSet {
        let out = self.members.iter().enumerate().filter(|(_, m)| m.excluded.is_some());
        NodeSet::from_nodes(self.job.roster().size(), out.map(|(i, _)| NodeIndex(i as u16)))
    }

    /// Suspends these nodes for the next attempt, provided that it can run without them.
    pub(super) fn suspend(&mut self, nodes: &NodeSet) {
        for node in nodes.iter() {
            if let Some(member) = self.member_mut(node) {
                member.suspended_attempts = 1;
            }
        }
    }

    /// Returns the connected, eligible nodes whose masks can be removed: each has at least `shamir_t` holders of its
    /// secret shares in the returned set. Suspended nodes are included only if the cohort would otherwise not be enough.
    pub(super) fn cohort(&self) -> NodeSet {
        let roster = self.job.roster();
        let choose = |include_suspended: bool| {
            let eligible = self.members.iter().enumerate().filter_map(|(i, m)| {
                let node = NodeIndex(i as u16);
                let is_available =
                    m.connected && m.accepted && (include_suspended || m.suspended_attempts == 0);
                let is_eligible = self.check_eligible(node).is_ok();
                (is_available && is_eligible).then_some(node)
            });
            let set = NodeSet::from_nodes(roster.size(), eligible);
            // With a sparse masking graph, even a connected node may have too few connected peers.
            self.epoch_facts.as_ref().map_or(set.clone(), |facts| facts.openable(roster, &set))
        };
        let cohort = choose(false);
        if self.are_enough(&cohort) { cohort } else { choose(true) }
    }

    /// Whether enough agencies are present for an attempt, or for the key agreement that must precede it.
    pub(super) fn has_enough_agencies(&self) -> bool {
        self.are_enough(&self.cohort()) || self.needs_new_keys()
    }

    /// Checks that a node can be in a cohort, and returns the reason if not.
    fn check_eligible(&self, node: NodeIndex) -> Result<(), String> {
        let Some(member) = self.member(node) else {
            return Err("not in the roster".into());
        };
        if let Some(why) = self.ahead_reason(member) {
            return Err(why);
        }
        match &member.excluded {
            Some(why) => Err(exclusion_text(why)),
            None if self.holds_keys(node) => Ok(()),
            None => Err(format!(
                "the agency does not hold the keys of epoch {}; it can join again after the next key agreement, or \
                 with the next job",
                self.epoch
            )),
        }
    }

    /// Whether a node holds the keys of the newest key epoch.
    pub(super) fn holds_keys(&self, node: NodeIndex) -> bool {
        self.member(node).is_some_and(|member| member.resume.epoch == Some(self.epoch))
            && self.epoch_facts.as_ref().is_some_and(|facts| facts.members.contains(node))
    }

    /// Returns the nodes that hold the keys of the newest complete key epoch.
    pub(super) fn epoch_members(&self) -> NodeSet {
        let empty_set = || NodeSet::new(self.job.roster().size());
        self.epoch_facts.as_ref().map_or_else(empty_set, |facts| facts.members.clone())
    }

    /// Writes an incident about an agency to the job log and the service log. `what` is the kind of incident, such as
    /// `refused` or `evicted`.
    pub(super) fn log_incident(
        &mut self,
        now: Now,
        node: NodeIndex,
        what: &str,
        (text, evidence): (&str, Option<&Evidence>),
        effects: &mut Vec<Effect>,
    ) {
        let entry = AgencyEntry {
            round: self.state.completed,
            agency: self.name(node),
            what: what.to_owned(),
            text: text.to_owned(),
            evidence: evidence.map(|evidence| hex::encode(evidence.encode())),
        };
        effects.push(Effect::Note(format!("{}: {what}: {text}", entry.agency)));
        let mut update = DurableUpdate::default();
        let body = serde_json::to_value(&entry).unwrap_or_default();
        self.append_entry(&mut update, now, KIND_AGENCY, body);
        effects.push(self.persist(update));
    }

    pub(super) fn member(&self, node: NodeIndex) -> Option<&Member> {
        self.members.get(usize::from(node.0))
    }

    pub(super) fn member_mut(&mut self, node: NodeIndex) -> Option<&mut Member> {
        self.members.get_mut(usize::from(node.0))
    }

    pub(super) fn name(&self, node: NodeIndex) -> String {
        match self.job.manifest().roster.get(usize::from(node.0)) {
            Some(entry) => entry.agency.clone(),
            None => format!("node {}", node.0),
        }
    }

    pub(super) fn names(&self, set: &NodeSet) -> Vec<String> {
        set.iter().map(|n| self.name(n)).collect()
    }

    pub(super) fn members_where(&self, keep: impl Fn(&Member) -> bool) -> Vec<String> {
        let pick = |(i, m)| keep(m).then(|| self.name(NodeIndex(i as u16)));
        self.members.iter().enumerate().filter_map(pick).collect()
    }
}

/// Formats the status of an agency that is excluded from the job.
fn exclusion_text(why: &str) -> String {
    format!("excluded for the rest of the job ({why})")
}
