//! Decides which failed attempts count towards the limit of a round, and when the next attempt begins.
//!
//! In a training job, an attempt counts only if a node may have charged privacy budget for it, or if a node gave up for a
//! reason that waiting does not remove. A round whose other attempts keep failing holds the job, and is tried again at
//! growing intervals. Nodes enforce the limit on charged attempts themselves.

use tributary_job::spec::MAX_ATTEMPTS;
use tributary_job::{AttemptKind, OperationPlan};
use tributary_secagg::Abort;
use tributary_wire::session::ReportCode;

use super::{Attempt, Coordinator, Stage};
use crate::event::{DurableUpdate, Effect, Now};
use crate::record::{AbortEntry, KIND_ABORT};
use crate::snapshot::Snapshot;

/// The shortest pause before an attempt is `timeouts.step / PAUSE_DIVISOR`.
const PAUSE_DIVISOR: u64 = 10;

/// How often the pause doubles within the first [`MAX_ATTEMPTS`] attempts of a round.
const EARLY_DOUBLINGS: u16 = 4;

/// How often the pause has doubled after those attempts. With the default timeouts, the attempt numbers of a round then
/// last for more than four months.
const LATE_DOUBLINGS: u16 = 6;

/// The highest attempt number to which a node's report moves a round, so that a false report cannot use up the numbers.
const MAX_SKIPPED_ATTEMPTS: u16 = 4096;

/// The failed attempts of the running round.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The number of attempts that do not count towards the plan's `max_attempts`.
    pub(super) uncounted: u16,
    /// An unpaid attempt that a restart interrupted, until the job log records it.
    pub(super) interrupted: Option<AbortEntry>,
    /// The cause of the last failure in this process.
    last_failure: Option<String>,
    /// The agencies that left the last failed attempt or were late for it.
    pub(super) dropouts: Vec<String>,
    /// Whether a node gave up an attempt for a reason that waiting does not remove.
    pub(super) has_lasting_failure: bool,
    /// Whether a node has charged the round to an earlier job of the same plan.
    pub(super) was_paid_by_predecessor: bool,
}

impl Coordinator {
    /// Skips the attempts of the running round that nodes have joined without this aggregator's knowledge, as after a
    /// restore. A false report can cost one round, and only before this process has certified any.
    pub(super) fn skip_used_attempts(&mut self, operation: &OperationPlan) {
        if !self.may_be_outdated() {
            return;
        }
        let present = self.members.iter().filter(|m| m.connected && m.excluded.is_none());
        let in_round = present.filter(|member| member.resume.used.0 == self.state.completed);
        let (joined, charged) = in_round.map(|member| member.resume.used.1).fold(
            (0_u16, 0_u16),
            |(joined, charged), used| {
                (joined.max(used.next_attempt), charged.max(used.charged_attempts))
            },
        );
        let was_unpaid =
            self.retries.interrupted.take_if(|entry| entry.attempt < charged).is_some();
        let joined = joined.min(MAX_SKIPPED_ATTEMPTS);
        // Only one reported charge counts, or a node could use up the round's attempts by reconnecting.
        let is_charge_new = (was_unpaid || charged.min(joined) > self.next_attempt)
            && !std::mem::replace(&mut self.recovery.has_counted_charge, true);
        self.total_attempts += u32::from(is_charge_new);
        if (charged > 0 || self.retries.was_paid_by_predecessor)
            && self.job.plan().pays_once(operation)
        {
            self.attempt_policy.record_charge();
        }
        let skipped = joined.saturating_sub(self.next_attempt);
        self.next_attempt += skipped;
        if self.has_extra_attempts() {
            self.retries.uncounted =
                (self.retries.uncounted + skipped).saturating_sub(is_charge_new.into());
        }
    }

    /// Whether the round has had all the attempts that it may have.
    pub(super) fn has_spent_attempts(&self) -> bool {
        let counted = self.next_attempt.saturating_sub(self.retries.uncounted);
        counted >= self.job.plan().max_attempts || self.next_attempt == u16::MAX
    }

    /// Whether the round has failed so often that only extra attempts remain.
    pub(super) fn keeps_failing(&self) -> bool {
        self.next_attempt >= self.job.plan().max_attempts
    }

    /// Whether the pause before the next attempt may end early because agencies have returned. Otherwise, a node that
    /// leaves and returns without end could use up the attempt numbers.
    pub(super) fn may_shorten_pause(&self) -> bool {
        self.next_attempt <= MAX_ATTEMPTS
    }

    /// Describes the failures of the round.
    pub(super) fn describe_failures(&self) -> String {
        let text = format!("round {} failed {} times", self.state.completed, self.next_attempt);
        self.with_last_failure(&text)
    }

    /// Appends the cause of the last failed attempt in this process, if any, to `reason`.
    pub(super) fn with_last_failure(&self, reason: &dyn std::fmt::Display) -> String {
        match &self.retries.last_failure {
            Some(last) => format!("{reason}, last failure: {last}"),
            None => reason.to_string(),
        }
    }

    /// Whether an attempt of this kind is left uncounted from its beginning, because its uploads cost no privacy budget.
    pub(super) fn is_free(&self, kind: AttemptKind) -> bool {
        self.has_extra_attempts()
            && (kind == AttemptKind::Empty || self.job.plan().privacy.is_none())
    }

    /// Whether a node that gives up the running attempt with this code would also give up the later ones.
    pub(super) fn is_lasting(code: ReportCode) -> bool {
        matches!(
            code,
            ReportCode::BudgetSpent
                | ReportCode::NoEpochState
                | ReportCode::NonFinite
                | ReportCode::StateMismatch
                | ReportCode::AttemptSpent
                | ReportCode::DatasetChanged
                | ReportCode::ProtocolFault
        )
    }

    pub(super) fn on_aborted(&mut self, now: Now, abort: &Abort, effects: &mut Vec<Effect>) {
        let Some(attempt) = self.take_attempt(now) else { return };
        // No node charges privacy budget before uploads are permitted, so an attempt that is aborted before then does
        // not count towards the plan's limit on total attempts.
        let is_empty = attempt.kind == AttemptKind::Empty;
        let may_be_resent = self.job.plan().resends_vectors() && attempt.attempt > 0;
        if !attempt.upload_granted && !is_empty && !may_be_resent {
            self.total_attempts = self.total_attempts.saturating_sub(1);
        }
        let was_free = self.is_free(attempt.kind);
        let costs_nothing = was_free || (self.has_extra_attempts() && !attempt.upload_granted);
        self.retries.uncounted = self.retries.uncounted.saturating_sub(was_free.into())
            + u16::from(costs_nothing && !attempt.has_lasting_failure);
        self.retries.has_lasting_failure |= attempt.has_lasting_failure;
        self.attempt_policy.record_abort(attempt.kind, attempt.upload_granted);
        self.suspend(&attempt.late.union(&attempt.left_after_grant));
        let abort = match attempt.cancelled_because {
            Some(why) => {
                format!("{why} {}", self.names(&attempt.dropped.union(&attempt.late)).join(", "))
            }
            None => abort.to_string(),
        };
        let entry = self.abort_entry(&attempt, abort.clone());
        effects.push(Effect::Note(format!(
            "round {}, attempt {}: {abort}",
            entry.round, entry.attempt
        )));
        let report = attempt.first_report.as_ref().map(|report| format!(" ({report})"));
        self.retries.last_failure = Some(format!("{abort}{}", report.unwrap_or_default()));
        self.retries.dropouts = self.names(&attempt.dropped.union(&attempt.late));
        let mut update = DurableUpdate::default();
        let body = serde_json::to_value(&entry).unwrap_or_default();
        self.append_entry(&mut update, now, KIND_ABORT, body);
        // Back off, because the outage that broke this attempt may break the next.
        let doublings = if self.may_shorten_pause() {
            attempt.attempt.min(EARLY_DOUBLINGS)
        } else {
            LATE_DOUBLINGS
        };
        let not_before = now.millis + ((self.timeouts.step / PAUSE_DIVISOR) << doublings);
        self.stage = Stage::Waiting { deadline: now.millis + self.timeouts.rejoin, not_before };
        effects.push(self.persist(update));
        if self.keeps_failing() && !self.has_spent_attempts() {
            self.begin_hold(now, &self.describe_failures(), effects);
        }
    }

    /// Stores that no upload has been permitted in an attempt whose nodes compute for a long time. A restart of the
    /// aggregator otherwise has to assume that the attempt was charged. Short rounds are spared the additional writes.
    pub(super) fn store_long_attempt_as_unpaid(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let applies = self.has_extra_attempts() && self.job.plan().privacy.is_some();
        let Stage::Running(attempt) = &mut self.stage else { return };
        let is_long = now.millis >= attempt.started + self.timeouts.step / PAUSE_DIVISOR;
        let will_be_charged = !attempt.upload_granted && attempt.kind != AttemptKind::Empty;
        if applies && is_long && will_be_charged && !attempt.is_stored_as_unpaid {
            attempt.is_stored_as_unpaid = true;
            effects.push(self.persist(DurableUpdate::default()));
        }
    }

    /// Undoes [`Self::store_long_attempt_as_unpaid`] once uploads are permitted. This must precede the messages that
    /// permit them.
    pub(super) fn store_upload_grant(&mut self, effects: &mut Vec<Effect>) {
        let Stage::Running(attempt) = &mut self.stage else { return };
        if attempt.upload_granted && std::mem::take(&mut attempt.is_stored_as_unpaid) {
            effects.push(self.persist(DurableUpdate::default()));
        }
    }

    /// Makes a snapshot treat the running attempt as aborted, if that attempt is stored as unpaid.
    pub(super) fn describe_unpaid_attempt(&self, snapshot: &mut Snapshot) {
        let Stage::Running(attempt) = &self.stage else { return };
        if attempt.is_stored_as_unpaid && !attempt.upload_granted {
            snapshot.spent = snapshot.spent.saturating_sub(1);
            snapshot.uncounted_attempts += 1;
            snapshot.attempt_policy.record_abort(attempt.kind, false);
            let reason = "the aggregator restarted".to_owned();
            snapshot.unpaid_attempt = Some(self.abort_entry(attempt, reason));
        }
    }

    /// Adds the unpaid attempt that a restart interrupted to the job log, if there is one.
    pub(super) fn log_interrupted_attempt(&mut self, update: &mut DurableUpdate, now: Now) {
        if let Some(entry) = self.retries.interrupted.take() {
            let body = serde_json::to_value(&entry).unwrap_or_default();
            self.append_entry(update, now, KIND_ABORT, body);
        }
    }

    /// Whether an attempt that costs no privacy budget can be repeated without limit.
    pub(super) fn has_extra_attempts(&self) -> bool {
        self.hold.is_patient && self.job.plan().allows_extra_attempts(self.job.spec())
    }

    fn abort_entry(&self, attempt: &Attempt, reason: String) -> AbortEntry {
        AbortEntry {
            round: self.state.completed,
            attempt: attempt.attempt,
            cohort: self.names(&attempt.cohort),
            late: self.names(&attempt.late),
            gone: self.names(&attempt.left_after_grant),
            reason,
            unpaid: attempt.kind == AttemptKind::Empty || !attempt.upload_granted,
        }
    }
}
