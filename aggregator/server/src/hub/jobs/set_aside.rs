//! Fault isolation for jobs. A job whose task fails or cannot start is set aside: its status shows the cause, and it is
//! retried with backoff while other jobs continue. Nodes are still notified if the job ends while it is set aside.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::error::TrySendError;
use tributary_control_plane::jobs::reasons;
use tributary_coordinator::precedence::Claim;
use tributary_coordinator::{JobPhase, Progress};
use tributary_job::{JobHash, JobSpec};
use tributary_store::{Commit, JobState, QueuedJob, StoreError};
use tributary_wire::reasons::{PauseReason, WaitReason};

use crate::hub::{Hub, ended_jobs, is_temporary};

/// The retry delay after a job's first failure. Each further failure doubles the delay.
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Maximum retry delay, so that a job resumes within this time after an operator restores a missing or damaged object
/// in the object store.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Maximum retry delay for a job whose task was running. Restarting the task closes its agencies' sessions, which
/// disturbs other jobs.
const MAX_RETRY_DELAY_AFTER_RUNNING: Duration = Duration::from_secs(600);

/// The jobs whose task has failed, by identifier. An entry stays until its job ends, so that the backoff grows.
pub(in crate::hub) type SetAside = HashMap<String, FailedJob>;

/// A job whose task has failed.
pub(in crate::hub) struct FailedJob {
    retry_delay: Duration,
    pub(in crate::hub) retry_at: Instant,
    /// The failure cause, or `None` once it has been written to the job's status in the database.
    unstored_cause: Option<(PauseReason, String)>,
    /// The reservations that a started training job may hold at its agencies.
    pub(super) claim: Option<Arc<Claim>>,
}

impl Hub {
    /// Suspends a job for a later retry, either because an error affects only this job, or because the job's task could
    /// not keep running until a temporary error cleared.
    pub(in crate::hub) fn set_aside(
        &mut self,
        id: &str,
        spec: Option<&JobSpec>,
        error: &anyhow::Error,
    ) {
        if let Some(StoreError::NotOwner(_)) = error.downcast_ref() {
            tracing::warn!("{error}");
            return;
        }
        let (reason, text) = describe_failure(id, error);
        let max_delay = match reason {
            PauseReason::StoreUnavailable => INITIAL_RETRY_DELAY,
            _ if self.interrupted_jobs.contains(id) => MAX_RETRY_DELAY_AFTER_RUNNING,
            _ => MAX_RETRY_DELAY,
        };
        let previous_failure = self.set_aside.get(id);
        let retry_delay = previous_failure.map_or(INITIAL_RETRY_DELAY, |previous_failure| {
            (previous_failure.retry_delay * 2).min(max_delay)
        });
        if previous_failure.is_none()
            || self.outage_log_throttle.admit_line(Instant::now()).is_some()
        {
            tracing::error!(job = %id, "the job will be retried while other jobs continue: {error:#}");
        }
        self.metrics.job_paused(id, Some(&reason));
        let claim = spec
            .filter(|spec| !spec.is_query() && self.jobs_awaiting_end.contains(id))
            .map(|spec| Arc::new(Claim { agencies: spec.agencies.clone(), ..Claim::default() }));
        let (retry_at, unstored_cause) = (Instant::now() + retry_delay, Some((reason, text)));
        self.set_aside
            .insert(id.to_owned(), FailedJob { retry_delay, retry_at, unstored_cause, claim });
    }

    /// Sets a job aside if `step`, the result of a hub operation such as resuming the job, is an error that affects
    /// only that job.
    ///
    /// # Errors
    /// Returns the error in `step` if the store is unavailable or another process owns the job. The next tick retries
    /// the operation.
    pub(in crate::hub) fn isolate_failure(
        &mut self,
        id: &str,
        step: anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        match step {
            Err(error) if !is_temporary(&error) => self.set_aside(id, None, &error),
            step => return step,
        }
        Ok(())
    }

    /// Returns whether a failed job's retry delay is still running.
    pub(in crate::hub) fn is_set_aside(&self, id: &str) -> bool {
        self.set_aside.get(id).is_some_and(|failed| Instant::now() < failed.retry_at)
    }

    /// Stores the new failure causes of these jobs, none of which has a task.
    pub(in crate::hub) async fn store_failure_causes(
        &mut self,
        jobs: &[QueuedJob],
    ) -> anyhow::Result<()> {
        for job in jobs {
            let unstored_cause =
                self.set_aside.get(&job.id).and_then(|failed| failed.unstored_cause.clone());
            let Some((reason, text)) = unstored_cause else { continue };
            let commit = if job.state == JobState::Waiting {
                let reason_code = reasons::encode(&WaitReason::Damaged);
                Commit { state: Some((JobState::Waiting, text)), reason_code, ..Commit::default() }
            } else {
                // Tolerate a read error, because an unreadable job row may be the cause of the failure.
                let stored = match self.store.job(&job.id).await {
                    Err(error) if error.failure_cause().is_temporary() => return Err(error.into()),
                    stored => stored.ok().flatten(),
                };
                let stored_progress =
                    stored.and_then(|stored| serde_json::from_str(&stored.progress).ok());
                let Progress { round, rounds, survivors_last, .. } =
                    stored_progress.unwrap_or_default();
                let progress = Progress {
                    phase: JobPhase::Waiting,
                    step: format!("stands still: {text}"),
                    pause: Some(reason),
                    round,
                    rounds,
                    survivors_last,
                    ..Progress::default()
                };
                Commit { progress: Some(serde_json::to_string(&progress)?), ..Commit::default() }
            };
            if let Err(error) = self.job_writer(&job.id).try_commit(&job.id, commit).await {
                tracing::debug!(job = %job.id, %error, "cannot store the job's failure cause yet");
            } else if let Some(failed) = self.set_aside.get_mut(&job.id) {
                failed.unstored_cause = None;
            }
        }
        Ok(())
    }

    /// Notifies nodes of jobs that ended without a running task, such as one that was cancelled while set aside.
    /// `queue` holds all unfinished jobs.
    pub(in crate::hub) async fn announce_ends(
        &mut self,
        queue: &[QueuedJob],
    ) -> anyhow::Result<()> {
        for (agency, hash) in std::mem::take(&mut self.unsent_ends) {
            self.send_end(&agency, hash);
        }
        let started_jobs = queue.iter().filter(|job| job.state == JobState::Training);
        self.jobs_awaiting_end.extend(started_jobs.map(|job| job.id.clone()));
        let unfinished_ids =
            queue.iter().map(|job| &job.id).chain(self.jobs.iter().map(|job| &job.id));
        let unfinished_ids: HashSet<&String> = unfinished_ids.collect();
        let ended: Vec<String> = self
            .jobs_awaiting_end
            .iter()
            .filter(|id| !unfinished_ids.contains(id))
            .cloned()
            .collect();
        for id in ended {
            let job = match self.store.job(&id).await {
                Err(error) if error.failure_cause().is_temporary() => return Err(error.into()),
                job => job.ok().flatten(),
            };
            self.jobs_awaiting_end.remove(&id);
            let ended = job.filter(|job| matches!(job.state, JobState::Failed | JobState::Done));
            let Some(manifest) = ended.and_then(|job| job.manifest) else { continue };
            let hash = JobHash::from_canonical(manifest.as_bytes()).0;
            let agencies =
                tributary_job::json::parse_manifest(&manifest).map(|parsed| parsed.spec.agencies);
            let agencies = agencies.unwrap_or_default();
            agencies.iter().for_each(|agency| self.send_end(agency, hash));
            self.retry_busy_agencies(|other| {
                agencies.iter().any(|agency| other.has_agency(agency))
            });
        }
        Ok(())
    }

    /// Notifies an agency of a job's end, on a later tick if the send queue of the agency's session is full. A
    /// disconnected node is notified when it connects.
    pub(super) fn send_end(&mut self, agency: &str, hash: [u8; 32]) {
        let Some(session) = self.sessions.get(agency) else { return };
        if let Err(TrySendError::Full(_)) = session.frames.try_send(ended_jobs::job_end_frame(hash))
        {
            self.unsent_ends.push((agency.to_owned(), hash));
        }
    }
}

/// Returns whether an error affects the whole store rather than one job's data.
pub(in crate::hub) fn is_store_unavailable(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(StoreError::BadObject { .. }) | None => false,
        Some(error) => error.failure_cause().is_temporary(),
    }
}

/// Returns the pause reason and the message for a job's status. Every federation member may read the status, so the
/// message names no path and no server.
fn describe_failure(id: &str, error: &anyhow::Error) -> (PauseReason, String) {
    if is_store_unavailable(error) {
        let text = "the aggregator cannot read the job's state now; the job resumes automatically";
        return (PauseReason::StoreUnavailable, text.to_owned());
    }
    let text = match error.downcast_ref() {
        Some(StoreError::BadObject { object, fault }) => {
            let name = object.rsplit('/').next().unwrap_or_default();
            format!(
                "the object {name} of a model that the job needs {fault}. The job resumes when an operator has \
                 restored the object; `tributary job cancel {id}` ends the job"
            )
        }
        Some(_) => format!(
            "the job's stored state cannot be read; see the aggregator's log. The job resumes when an \
             operator has fixed the cause; `tributary job cancel {id}` ends the job"
        ),
        None => format!("{error:#}"),
    };
    (PauseReason::Damaged, text)
}
