//! Limits how long a job waits for agencies to accept it or to return. When a limit passes, a training job is
//! [held](super::hold), and a query or an analysis ends.
//!
//! Data stewards may take days to accept a job. A node without a session is not given that long once every other agency
//! has accepted. This module must stay independent of the protocol's phases.

use std::collections::BTreeSet;

use tributary_secagg::NodeIndex;
use tributary_wire::reasons::EndReason;
use tributary_wire::session::RefusalDetail;

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{DurableUpdate, Effect, Now};

/// A query or an analysis waits for a disconnected node for `timeouts.step / QUERY_WAIT_DIVISOR`, because its
/// researcher is waiting too.
const QUERY_WAIT_DIVISOR: u64 = 10;

/// The multiple of `timeouts.step` that allows for a node's restart. An offer waits that long if more is at stake than
/// one answer: an agency's part in a whole training job, or the work of a data steward.
const RESTART_WAIT_STEPS: u64 = 2;

/// The reason for excluding a node that did not return.
const ABSENCE_REASON: &str = "its node was disconnected when the job began";

/// The state of the wait for disconnected nodes.
#[derive(Debug, Default)]
pub(super) struct Absence {
    /// The time since which the offer has waited for nothing else.
    since: Option<u64>,
    /// The nodes whose stewards may still be deciding: they have deferred the job, or may have done so before the
    /// aggregator restarted, and have not accepted it since.
    pub(super) deferring: BTreeSet<NodeIndex>,
    /// Whether a node has accepted the job after deferring it. Its steward's approval would be lost with the job.
    pub(super) has_approvals: bool,
}

impl Coordinator {
    /// Restarts the time limit for accepting the job if an agency has replied that it is busy. The driver calls this for
    /// as long as the agency may be busy with another job.
    pub fn wait_for_busy(&mut self, now: Now) {
        // These waits do not end by themselves, so the time limit must pass and cause a notification.
        let needs_person = |member: &Member| {
            let detail = member.busy.as_ref().and_then(|reason| reason.detail);
            matches!(detail, Some(RefusalDetail::BudgetHeld | RefusalDetail::NotResumed))
        };
        if let Stage::Offering { deadline } = &mut self.stage
            && !self.members.iter().any(needs_person)
            && self.members.iter().any(|member| member.busy.is_some())
        {
            *deadline = now.millis + self.timeouts.gather;
            // A job that waits only for other jobs regains its place in the queue.
            if self.members.iter().all(|m| m.accepted || m.excluded.is_some() || m.busy.is_some()) {
                self.hold.since = None;
            }
        }
    }

    /// Applies the time limits of a job that waits for agencies. None applies while a user holds the job.
    pub(super) fn check_time_limits(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.hold.awaits_user() {
            self.absence.since = None;
            return;
        }
        if self.hold.is_patient && self.lacks_consent() {
            self.begin_hold(now, &self.with_deferrals("it needs a new approval"), effects);
        }
        self.update_refresh_waits(now);
        self.hold_if_weight_is_missing(now, effects);
        self.begin_without_excused(now, effects);
        self.check_absent_nodes(now, effects);
        match self.stage {
            Stage::Offering { deadline } if now.millis >= deadline && !self.all_accepted() => {
                let agencies = self.members_where(|m| !m.accepted && m.excluded.is_none());
                let text = self.with_deferrals(&describe_unaccepted(&agencies));
                self.on_time_limit(now, EndReason::NotAccepted { agencies }, text, effects);
            }
            // The job has lost agencies while it waited for its turn.
            Stage::Waiting { .. }
                if self.hold.is_patient
                    && self.awaits_only_turn()
                    && !(self.draining || self.halted.is_some() || self.has_enough_agencies()) =>
            {
                self.wait_for_agencies(now, effects);
            }
            Stage::Waiting { deadline, .. } if now.millis >= deadline => {
                self.on_rejoin_limit(now, effects);
            }
            _ => {}
        }
    }

    /// Waits until enough agencies can take part in an attempt, or ends the job if that can never happen.
    pub(super) fn wait_for_agencies(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.end_if_too_few(now, effects) {
            return;
        }
        // A job that would end at the limit gives an agency that has deferred it at least the time for accepting an offer.
        let is_extended =
            !self.hold.is_patient && self.members.iter().any(|m| m.deferral.is_some());
        let timeout = self.timeouts.rejoin.max(if is_extended { self.timeouts.gather } else { 0 });
        let rejoin_deadline = now.millis + self.timeouts.rejoin;
        let deadline = match self.stage {
            // `u64::MAX` means that the job had no deadline, for example while it lacked the turn.
            Stage::Waiting { deadline: u64::MAX, .. } => now.millis + timeout,
            Stage::Waiting { deadline, .. } if !is_extended || deadline > rejoin_deadline => {
                deadline
            }
            _ => now.millis + timeout,
        };
        self.stage = Stage::Waiting { deadline, not_before: now.millis + self.timeouts.step };
        // A hold may last for weeks, and has been logged once.
        if self.has_hold() {
            return;
        }
        // `absent` includes agencies that are connected but defer the job.
        let absent = self.members_where(|m| !m.accepted && m.excluded.is_none()).join(", ");
        let waiting_suffix =
            if absent.is_empty() { absent } else { format!("; waiting for {absent}") };
        let (round, u_min) = (self.state.completed, self.job.plan().thresholds.u_min);
        let need = match self.missing_weight() {
            Some(missing) => missing.to_string(),
            None => format!("needs {u_min} agencies{waiting_suffix}"),
        };
        effects.push(Effect::Note(format!("round {round}: {need}")));
        effects.push(self.persist(DurableUpdate::default()));
    }

    fn on_rejoin_limit(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.hold.is_patient && self.has_enough_agencies() {
            return;
        }
        // If even one agency reports a later round or key epoch than the aggregator's, halt the job (start no further
        // attempts). The aggregator may really have been restored from an older backup.
        if let Some(reason) = self.rollback_reason_above(0) {
            return self.halt(reason, effects);
        }
        let agencies = self.members_where(|m| !m.connected);
        let text = format!("too few agencies came back in time; missing: {}", agencies.join(", "));
        let text = self.with_deferrals(&text);
        self.on_time_limit(now, EndReason::AgenciesLost { agencies }, text, effects);
    }

    fn on_time_limit(&mut self, now: Now, end: EndReason, text: String, effects: &mut Vec<Effect>) {
        if self.hold.is_patient {
            self.begin_hold(now, &text, effects);
        } else {
            self.end(now, end, text, effects);
        }
    }

    /// Begins the job without the disconnected nodes once they have had time to return. For a job that needs them, that
    /// time is a limit, unless the job waits for one of their stewards.
    fn check_absent_nodes(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let absent = self.sole_absentees();
        if absent.is_empty() {
            self.absence.since = None;
            return;
        }
        let waited = now.millis.saturating_sub(*self.absence.since.get_or_insert(now.millis));
        let can_begin = self.can_exclude(absent.len()) && self.weight.is_met_by(&self.present());
        let (deferring, is_query) = (&self.absence.deferring, self.job.spec().is_query());
        let awaits_steward = absent.iter().any(|node| deferring.contains(node));
        let loses_approvals = !can_begin && (self.absence.has_approvals || !deferring.is_empty());
        let limit = if awaits_steward && !can_begin {
            return;
        } else if is_query && !awaits_steward && !loses_approvals {
            self.timeouts.step / QUERY_WAIT_DIVISOR
        } else if is_query || (can_begin && !awaits_steward) {
            self.timeouts.step.saturating_mul(RESTART_WAIT_STEPS)
        } else {
            self.timeouts.rejoin
        };
        if waited < limit {
            return;
        }
        if !can_begin {
            let agencies = self.missing();
            let text = describe_unaccepted(&agencies);
            return self.on_time_limit(now, EndReason::NotAccepted { agencies }, text, effects);
        }
        self.begin_without_absent(now, absent, ABSENCE_REASON, effects);
    }

    /// Excludes the nodes for which the offer waits, and starts the first key agreement.
    pub(super) fn begin_without_absent(
        &mut self,
        now: Now,
        absent: impl IntoIterator<Item = NodeIndex>,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) {
        for node in absent {
            if let Some(member) = self.member_mut(node) {
                member.deferral = None;
            }
            self.exclude(node, reason.to_owned());
            self.log_incident(now, node, "left", (reason, None), effects);
        }
        self.start_epoch(now, effects);
    }

    /// Returns the disconnected nodes if the offer waits only for them, and otherwise no node.
    fn sole_absentees(&self) -> Vec<NodeIndex> {
        let is_awaited = |member: &Member| !member.accepted && member.excluded.is_none();
        let awaited = (0..).map(NodeIndex).zip(&self.members).filter(|(_, m)| is_awaited(m));
        let awaited: Vec<(NodeIndex, &Member)> = awaited.collect();
        let are_absent = awaited.iter().all(|(_, m)| !m.connected && m.busy.is_none());
        if !are_absent || self.halted.is_some() || !matches!(self.stage, Stage::Offering { .. }) {
            return Vec::new();
        }
        awaited.into_iter().map(|(node, _)| node).collect()
    }
}

fn describe_unaccepted(agencies: &[String]) -> String {
    format!("not every agency accepted in time; missing: {}", agencies.join(", "))
}
