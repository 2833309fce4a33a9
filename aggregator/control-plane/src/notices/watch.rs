//! Detects events that the audit log lacks: changes without an entry, for example after a crash, and conditions (a
//! waiting job, a disconnected agency or an expiring certificate) that are due for a notification.
//!
//! The time at which a condition began is not persisted, so after a restart an agency has the full `away_seconds` to
//! reconnect before its absence is logged.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use tributary_coordinator::{JobPhase, Progress};
use tributary_store::{JobState, JobStateRow, PendingEvent, Store, StoreError};
use tributary_value::calendar::format_utc;
use tributary_wire::reasons::PauseReason;
use tributary_wire::session::StudyAnswer;

use super::certificates;
use crate::audit::{AWAY_PREFIX, Actor, AuditEvent};
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::jobs::status::describe_write_failure;
use crate::unix_now;

/// Interval between polls for events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum interval between checks of conditions. A check reads one database row per agency and user, so it runs as
/// rarely as the configured delays allow.
const MAX_CHECK_INTERVAL_SECONDS: u32 = 30;

pub(super) struct EventWatcher {
    dir: DataDir,
    config: Config,
    store: Store,
    /// The actor in whose name events are logged.
    service: Actor,
    /// The current conditions by deduplication key, each with the event and the time of its first observation.
    observed_conditions: BTreeMap<String, (AuditEvent, Instant)>,
    /// The number of certified rounds of each unfinished job that is not on hold, at the last check.
    rounds: BTreeMap<String, u32>,
    /// The jobs that a time limit had held at the last check. Their wait is logged without further delay.
    held_jobs: BTreeSet<String>,
}

impl EventWatcher {
    pub(super) fn new(dir: DataDir, config: Config, store: Store, service: Actor) -> Self {
        Self {
            dir,
            config,
            store,
            service,
            observed_conditions: BTreeMap::new(),
            rounds: BTreeMap::new(),
            held_jobs: BTreeSet::new(),
        }
    }

    pub(super) async fn run(mut self) -> Infallible {
        let delays = self.config.notices;
        let check_interval_seconds =
            (delays.waits_seconds.min(delays.away_seconds) / 4).min(MAX_CHECK_INTERVAL_SECONDS);
        let (mut next_check, mut has_failed) = (Instant::now(), false);
        loop {
            let (mut result, now) = (self.log_events().await, Instant::now());
            if result.is_ok() && now >= next_check {
                next_check = now + Duration::from_secs(check_interval_seconds.into());
                result = self.log_conditions(now, unix_now()).await;
            }
            if let (Err(error), false) = (&result, has_failed) {
                tracing::warn!("audit events will be appended later: {error}");
            }
            has_failed = result.is_err();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Appends to the audit log the job ends, study decisions and dataset withdrawals that it still lacks.
    pub(super) async fn log_events(&self) -> Result<(), StoreError> {
        let mut events = Vec::new();
        for JobStateRow { id, state, reason, .. } in self.store.unlogged_job_ends().await? {
            events.push(AuditEvent::JobEnded {
                job: id,
                complete: state == JobState::Done,
                reason,
            });
        }
        for answer in [StudyAnswer::Approved.as_str(), StudyAnswer::Refused.as_str()] {
            for decision in self.store.unlogged_answers(answer).await? {
                let study = hex::encode(decision.study);
                events.push(AuditEvent::AccessDecided { study, agency: decision.agency, answer });
            }
        }
        for (agency, dataset) in self.store.unlogged_withdrawals().await? {
            events.push(AuditEvent::DatasetWithdrawn { agency, dataset });
        }
        for event in events {
            self.service.log_event(&self.store, event).await?;
        }
        Ok(())
    }

    /// Appends audit events for waiting jobs, disconnected or reconnected agencies, and expiring certificates. `unix`
    /// is `now` in Unix seconds.
    pub(super) async fn log_conditions(
        &mut self,
        now: Instant,
        unix: i64,
    ) -> Result<(), StoreError> {
        let connected = self.store.connected().await?.into_iter();
        let connected: BTreeSet<String> = connected.map(|session| session.agency).collect();
        let mut current_conditions =
            certificates::expiry_events(&self.dir, &self.config, &self.store, unix).await?;
        for agency in self.store.agencies().await? {
            if agency.revoked_at.is_none() && !connected.contains(&agency.name) {
                current_conditions
                    .push(AuditEvent::AgencyAway { agency: agency.name, since: format_utc(unix) });
            }
        }
        current_conditions.extend(self.waiting_jobs().await?);
        // Start from all conditions that the store records as active. The loop removes those that still hold from this
        // set, which leaves the ended ones.
        let mut ended_conditions = self.store.active_conditions().await?;
        let (mut observed_conditions, mut due_events) = (BTreeMap::new(), Vec::new());
        for event in current_conditions {
            let Some(PendingEvent::ConditionStart(subject)) = event.dedup_key() else { continue };
            if ended_conditions.remove(&subject) {
                continue;
            }
            let (first_event, since) =
                self.observed_conditions.remove(&subject).unwrap_or_else(|| (event.clone(), now));
            // Log a job's current wait reason, but for an agency the time at which it was first seen disconnected.
            let (delay_seconds, to_log) = match event {
                AuditEvent::JobWaits { ref job, .. } if self.held_jobs.contains(job) => (0, event),
                AuditEvent::JobWaits { .. } => (self.config.notices.waits_seconds, event),
                AuditEvent::AgencyAway { .. } => {
                    (self.config.notices.away_seconds, first_event.clone())
                }
                _ => (0, event),
            };
            if now.saturating_duration_since(since).as_secs() >= u64::from(delay_seconds) {
                due_events.push(to_log);
            }
            observed_conditions.insert(subject, (first_event, since));
        }
        self.observed_conditions = observed_conditions;
        for subject in ended_conditions {
            match subject.strip_prefix(AWAY_PREFIX).filter(|agency| connected.contains(*agency)) {
                Some(agency) => {
                    due_events.push(AuditEvent::AgencyBack { agency: agency.to_owned() })
                }
                None => self.store.skip_event(&PendingEvent::ConditionEnd(subject.clone())).await?,
            }
        }
        for event in due_events {
            self.service.log_event(&self.store, event).await?;
        }
        Ok(())
    }

    /// Returns events for jobs that make no progress. A job that has certified a round since the last check does not
    /// count as waiting.
    async fn waiting_jobs(&mut self) -> Result<Vec<AuditEvent>, StoreError> {
        let (jobs, stalled) = (self.store.unheld_jobs().await?, self.store.stalled_jobs().await?);
        let (previous_rounds, mut events) = (std::mem::take(&mut self.rounds), Vec::new());
        self.held_jobs.clear();
        for job in jobs {
            let progress: Option<Progress> = serde_json::from_str(&job.progress).ok();
            let round = progress.as_ref().map_or(0, |progress| progress.round);
            self.rounds.insert(job.id.clone(), round);
            if progress.as_ref().is_some_and(Progress::is_held) {
                self.held_jobs.insert(job.id.clone());
            }
            if previous_rounds.get(&job.id).is_none_or(|previous| *previous == round) {
                let cause = stalled.get(&job.id);
                events.extend(wait_event(job, progress, cause));
            }
        }
        Ok(events)
    }
}

/// Returns the event for a job that is blocked now. `stalled` is the reason, if any, why the aggregator cannot store
/// the job's round.
fn wait_event(
    job: JobStateRow,
    progress: Option<Progress>,
    stalled: Option<&String>,
) -> Option<AuditEvent> {
    if job.state == JobState::Waiting {
        return Some(AuditEvent::JobWaits { job: job.id, stage: "queue", reason: job.reason });
    }
    let progress = progress?;
    let stage = if progress.phase == JobPhase::Offering { "offer" } else { "rounds" };
    let aggregator_wait_event =
        |reason| Some(AuditEvent::JobWaits { job: job.id.clone(), stage, reason });
    let why = match (&progress.pause, stalled) {
        (Some(PauseReason::Damaged | PauseReason::Halted), _)
        | (Some(PauseReason::StoreUnavailable), None) => {
            return aggregator_wait_event(progress.step);
        }
        (_, Some(cause)) => return aggregator_wait_event(describe_write_failure(cause)),
        // A round that keeps failing is one stoppage, also while it is tried again.
        (Some(PauseReason::Turn | PauseReason::NextAttempt) | None, _)
            if progress.held_since.is_some() =>
        {
            "its attempts keep failing"
        }
        (Some(PauseReason::NotAccepted { .. }), _) => "agencies have yet to accept it",
        (Some(PauseReason::AgenciesBusy { .. }), _) => "agencies are busy with other jobs",
        (Some(PauseReason::TooFewAgencies { .. }), _) => "too few agencies take part",
        // These pauses end automatically. `Turn` means waiting for another job's round; if the other job stalls, the
        // event is logged for the other job instead.
        (
            Some(
                PauseReason::Turn
                | PauseReason::NextAttempt
                | PauseReason::Handover
                | PauseReason::EmptyRounds
                | PauseReason::Dropouts
                | PauseReason::RecordCount
                | PauseReason::MisreadRows
                | PauseReason::CutAnswers
                | PauseReason::Held,
            )
            | None,
            _,
        ) => {
            return None;
        }
    };
    let mut reason = vec![why.to_owned()];
    reason.extend(progress.missing_weight.map(|missing| missing.to_string()));
    for (label, names) in [("not connected", progress.missing), ("not answered", progress.asked)] {
        reason.extend((!names.is_empty()).then(|| format!("{label}: {}", names.join(", "))));
    }
    reason.extend(progress.sits_out.iter().map(|(agency, why)| format!("{agency}: {why}")));
    Some(AuditEvent::JobWaits { job: job.id, stage, reason: reason.join("; ") })
}
