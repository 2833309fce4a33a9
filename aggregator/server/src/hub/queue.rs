//! The periodic queue check, which resumes started jobs and determines why each of the remaining jobs waits.
//!
//! A job that an operator has put on hold, or that waits for an agency, does not block the jobs behind it.

use std::collections::{HashMap, HashSet};

use tributary_control_plane::jobs::{StoredJob, reasons};
use tributary_store::{Commit, FailureCause, JobState, QueuedJob, StoreError, StoredProject};
use tributary_wire::reasons::WaitReason;

use super::Hub;
use super::project_membership::ProjectBlocker;
use super::waiting::{Wait, WaitingJob};
use crate::runner::messages::StartMode;

impl Hub {
    pub(super) async fn check_queue(&mut self) -> anyhow::Result<()> {
        let owned_jobs = self.update_ownership().await?;
        let is_owned =
            |id: &str| owned_jobs.as_ref().is_none_or(|owned_jobs| owned_jobs.contains(id));
        let mut queue = self.store.queue().await?;
        self.announce_ends(&queue).await?;
        let unfinished_ids: HashSet<&str> = queue.iter().map(|job| job.id.as_str()).collect();
        self.waiting.retain(|id, _| unfinished_ids.contains(id.as_str()) && is_owned(id));
        for (id, _) in self
            .set_aside
            .extract_if(|id, _| !unfinished_ids.contains(id.as_str()) || !is_owned(id))
        {
            self.metrics.job_paused(&id, None);
        }
        self.interrupted_jobs.retain(|id| unfinished_ids.contains(id.as_str()));
        for job in &mut self.jobs {
            let queued = queue.iter().find(|queued| queued.id == job.id);
            // A held job that was cancelled must end without another attempt.
            if let Some(queued) = queued {
                job.set_held(queued);
            }
            job.tick(queued.is_some());
        }
        // A process that is shutting down starts and resumes no jobs.
        if self.draining {
            return Ok(());
        }
        let running_ids: HashSet<&str> = self.jobs.iter().map(|job| job.id.as_str()).collect();
        queue.retain(|job| !running_ids.contains(job.id.as_str()) && is_owned(&job.id));
        self.store_failure_causes(&queue).await?;
        queue.retain(|job| !self.is_set_aside(&job.id));
        // Jobs that have already started resume before any waiting job starts, regardless of queue order.
        for job in queue.iter().filter(|job| job.state == JobState::Training) {
            let resumed = self.resume_job(job).await;
            self.isolate_failure(&job.id, resumed)?;
        }
        queue.retain(|job| job.state == JobState::Waiting);
        // Read projects after the queue, so that every queued job's project is found.
        let (agencies, projects) = if queue.is_empty() {
            Default::default()
        } else {
            (self.store.agencies().await?, self.store.projects().await?)
        };
        let enrolled = agencies.iter().filter(|agency| agency.revoked_at.is_none());
        let keys = enrolled.map(|agency| (agency.name.as_str(), agency.signing_key)).collect();
        for job in &queue {
            let result = self.gather_agencies(job, &keys, &projects).await;
            if result.is_err() {
                self.waiting.remove(&job.id);
            }
            self.isolate_failure(&job.id, result)?;
        }
        self.queue = queue;
        self.schedule();
        self.store_wait_reasons().await
    }

    async fn resume_job(&mut self, queued: &QueuedJob) -> anyhow::Result<()> {
        let id = queued.id.as_str();
        let job = self.store.job(id).await?.filter(|job| job.state == JobState::Training);
        let Some(job) = job else { return Ok(()) };
        match tributary_job::json::parse_manifest(job.manifest.as_deref().unwrap_or_default()) {
            Ok(manifest) => {
                // Closing the sessions makes the nodes reconnect and report their progress to the job's new task, which
                // `spawn_job` starts.
                if self.interrupted_jobs.remove(id) {
                    manifest
                        .spec
                        .agencies
                        .iter()
                        .for_each(|agency| drop(self.close_session(agency)));
                }
                self.spawn_job(queued, manifest.spec, None, StartMode::Restore(Box::new(job)));
            }
            Err(error) => {
                self.fail_job(id, format!("the job's manifest cannot be read: {error}")).await?
            }
        }
        Ok(())
    }

    /// Checks whether all agencies of a waiting job are ready. `keys` are the signing keys of the enrolled agencies.
    async fn gather_agencies(
        &mut self,
        job: &QueuedJob,
        keys: &HashMap<&str, [u8; 32]>,
        projects: &[StoredProject],
    ) -> anyhow::Result<()> {
        let id = &job.id;
        if !self.waiting.contains_key(id) {
            let Some(job) = self.store.job(id).await? else { return Ok(()) };
            let job = StoredJob::new(job);
            match job.spec() {
                Ok(spec) => {
                    tracing::info!(job = %id, "gathering agencies");
                    self.waiting
                        .insert(id.clone(), WaitingJob::new(spec.clone(), job.from_job.clone()));
                }
                Err(error) => return self.fail_job(id, error.to_string()).await,
            }
        }
        let Some(waiting) = self.waiting.get(id) else { return Ok(()) };
        let membership_wait = match self.project_blocker(waiting.gathering.spec(), projects)? {
            Some(ProjectBlocker::Ended(reason)) => return self.fail_job(id, reason).await,
            Some(ProjectBlocker::AwaitingAgencies(reason)) => Some(reason),
            None => None,
        };
        let Some(waiting) = self.waiting.get_mut(id) else { return Ok(()) };
        waiting.update_presence(&self.sessions);
        let connected = |name: &str| self.sessions.contains_key(name);
        let has_outdated_ledger = |name: &str| self.ledgers.is_outdated(name);
        let blocker = if job.held {
            Some(Wait {
                reason: WaitReason::Held,
                text: "held back: `tributary job resume` returns the job to the queue".to_owned(),
            })
        } else {
            waiting.blocker(connected, has_outdated_ledger, |name| keys.contains_key(name))
        };
        match blocker.or(membership_wait) {
            Some(reason) => (waiting.reason, waiting.ready_manifest) = (Some(reason), None),
            // The manifest stays valid until the session of one of the job's agencies ends.
            None if waiting.ready_manifest.is_some() => {}
            None => {
                let key_of = |name: &str| keys.get(name).map(hex::encode);
                let aggregator = self.identity.verifying_key().to_string();
                waiting.ready_manifest = waiting.gathering.manifest(key_of, aggregator, id.clone());
            }
        }
        Ok(())
    }

    /// Stores the wait reasons that have changed.
    async fn store_wait_reasons(&mut self) -> anyhow::Result<()> {
        let changed = self.waiting.iter().filter(|(_, job)| job.stored_reason != job.reason);
        let changed: Vec<_> =
            changed.filter_map(|(id, job)| Some((id.clone(), job.reason.clone()?))).collect();
        for (id, wait) in changed {
            let state = Some((JobState::Waiting, wait.text.clone()));
            let commit =
                Commit { state, reason_code: reasons::encode(&wait.reason), ..Commit::default() };
            match self.job_writer(&id).commit(&id, commit).await {
                Ok(()) => self.waiting.entry(id).and_modify(|job| job.stored_reason = Some(wait)),
                Err(error @ StoreError::NotOwner(_)) => return Err(error.into()),
                // The error is specific to this job's database write, so fail this job and continue with the others.
                Err(error) if error.failure_cause() == FailureCause::Operation => {
                    self.fail_job(&id, error.to_string()).await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
        }
        Ok(())
    }

    async fn fail_job(&mut self, id: &str, reason: String) -> anyhow::Result<()> {
        let waiting = self.waiting.remove(id);
        self.job_writer(id).fail(id, reason).await?;
        if waiting.is_none_or(|job| !job.gathering.spec().is_query()) {
            self.metrics.job_ended(false);
        }
        Ok(())
    }
}
