//! The periodic queue check: resumes started jobs, and determines why each other job waits.
//!
//! A job that is held or waits for an agency does not block the jobs behind it.

use std::collections::{HashMap, HashSet};

use tributary_control_plane::jobs::{StoredJob, reasons};
use tributary_store::{Commit, FailureCause, JobState, Queued, StoreError, StoredProject};
use tributary_wire::reasons::WaitReason;

use super::Hub;
use super::joined::Unjoined;
use super::waiting::{Wait, Waiting};
use crate::runner::messages::Opening;

impl Hub {
    pub(super) async fn check_queue(&mut self) -> anyhow::Result<()> {
        let here = self.share().await?;
        let is_here = |id: &str| here.as_ref().is_none_or(|here| here.contains(id));
        let mut queue = self.store.queue().await?;
        self.announce_ends(&queue).await?;
        let open: HashSet<&str> = queue.iter().map(|job| job.id.as_str()).collect();
        self.waiting.retain(|id, _| open.contains(id.as_str()) && is_here(id));
        for (id, _) in
            self.set_aside.extract_if(|id, _| !open.contains(id.as_str()) || !is_here(id))
        {
            self.metrics.job_paused(&id, None);
        }
        self.left.retain(|id| open.contains(id.as_str()));
        self.jobs.iter_mut().for_each(|job| job.tick(open.contains(job.id.as_str())));
        if self.draining {
            return Ok(());
        }
        let runs: HashSet<&str> = self.jobs.iter().map(|job| job.id.as_str()).collect();
        queue.retain(|job| !runs.contains(job.id.as_str()) && is_here(&job.id));
        self.show_causes(&queue).await?;
        queue.retain(|job| !self.is_set_aside(&job.id));
        // Started jobs resume first, regardless of queue order.
        for job in queue.iter().filter(|job| job.state == JobState::Training) {
            let taken_up = self.take_up(job).await;
            self.isolate(&job.id, taken_up)?;
        }
        queue.retain(|job| job.state == JobState::Waiting);
        // Read projects after the queue, so that every queued job's project is found.
        let (agencies, projects) = match queue.is_empty() {
            true => Default::default(),
            false => (self.store.agencies().await?, self.store.projects().await?),
        };
        let enrolled = agencies.iter().filter(|agency| agency.revoked_at.is_none());
        let keys = enrolled.map(|agency| (agency.name.as_str(), agency.signing_key)).collect();
        for job in &queue {
            let gathered = self.gather(job, &keys, &projects).await;
            if gathered.is_err() {
                self.waiting.remove(&job.id);
            }
            self.isolate(&job.id, gathered)?;
        }
        self.queue = queue;
        self.schedule();
        self.say_reasons().await
    }

    async fn take_up(&mut self, queued: &Queued) -> anyhow::Result<()> {
        let id = queued.id.as_str();
        let job = self.store.job(id).await?.filter(|job| job.state == JobState::Training);
        let Some(job) = job else { return Ok(()) };
        match tributary_job::json::manifest(job.manifest.as_deref().unwrap_or_default()) {
            Ok(manifest) => {
                // The nodes reconnect and report their progress.
                if self.left.remove(id) {
                    manifest.spec.agencies.iter().for_each(|agency| drop(self.close(agency)));
                }
                self.start(queued, manifest.spec, None, Opening::Restore(Box::new(job)));
            }
            Err(error) => self.fail(id, format!("its manifest cannot be read: {error}")).await?,
        }
        Ok(())
    }

    /// Checks whether all agencies of a waiting job are ready. `keys` are the signing keys of the enrolled agencies.
    async fn gather(
        &mut self,
        job: &Queued,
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
                        .insert(id.clone(), Waiting::new(spec.clone(), job.from_job.clone()));
                }
                Err(error) => return self.fail(id, error.to_string()).await,
            }
        }
        let Some(waiting) = self.waiting.get(id) else { return Ok(()) };
        let unjoined = match self.unjoined(waiting.gathering.spec(), projects)? {
            Some(Unjoined::Over(reason)) => return self.fail(id, reason).await,
            Some(Unjoined::Waits(reason)) => Some(reason),
            None => None,
        };
        let Some(waiting) = self.waiting.get_mut(id) else { return Ok(()) };
        waiting.look(&self.sessions);
        let connected = |name: &str| self.sessions.contains_key(name);
        let stays_away = |name: &str| self.books.is_away(name);
        let lacks = match job.held {
            true => Some(Wait {
                reason: WaitReason::Held,
                text: "held back: `aggregator job resume` returns it to the queue".to_owned(),
            }),
            false => waiting.lacks(connected, stays_away, |name| keys.contains_key(name)),
        };
        match lacks.or(unjoined) {
            Some(reason) => (waiting.reason, waiting.ready) = (Some(reason), None),
            // The manifest stays valid until one of the job's sessions ends.
            None if waiting.ready.is_some() => {}
            None => {
                let key_of = |name: &str| keys.get(name).map(hex::encode);
                let aggregator = self.identity.verifying_key().to_string();
                waiting.ready = waiting.gathering.manifest(key_of, aggregator, id.clone());
            }
        }
        Ok(())
    }

    /// Stores the wait reasons that have changed.
    async fn say_reasons(&mut self) -> anyhow::Result<()> {
        let news = self.waiting.iter().filter(|(_, job)| job.said != job.reason);
        let news: Vec<_> =
            news.filter_map(|(id, job)| Some((id.clone(), job.reason.clone()?))).collect();
        for (id, wait) in news {
            let state = Some((JobState::Waiting, wait.text.clone()));
            let commit =
                Commit { state, reason_code: reasons::encode(&wait.reason), ..Commit::default() };
            match self.writer_of(&id).commit(&id, commit).await {
                Ok(()) => self.waiting.entry(id).and_modify(|job| job.said = Some(wait)),
                Err(error @ StoreError::NotOwner(_)) => return Err(error.into()),
                // This error affects only this job.
                Err(error) if error.failure_cause() == FailureCause::Operation => {
                    self.fail(&id, error.to_string()).await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
        }
        Ok(())
    }

    async fn fail(&mut self, id: &str, reason: String) -> anyhow::Result<()> {
        let waiting = self.waiting.remove(id);
        self.writer_of(id).fail(id, reason).await?;
        if waiting.is_none_or(|job| !job.gathering.spec().is_question()) {
            self.metrics.job_over(false);
        }
        Ok(())
    }
}
