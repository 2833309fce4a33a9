//! Which job runs: the queue, gathering a job's agencies, beginning it, and taking it up again.
//!
//! One job trains at a time, and beside it one question is answered. The first whose agencies are all there begins: one
//! that waits for a missing agency, or is held back, does not hold up those behind it, and neither does a question that
//! an agency has yet to accept. Of questions the next is the first of whoever was answered longest ago.

use anyhow::bail;
use tributary_job::{JobSpec, Manifest, Slot, StartModel};
use tributary_round::bridge::Bridge;
use tributary_round::{Coordinator, Effect, Event, Setup, Snapshot};
use tributary_store::{Agency, Commit, FailureCause, Job, JobState, Queued, StoreError};

use super::effects::commit_of;
use super::turns::timeouts_of;
use super::waiting::Waiting;
use super::{Hub, Running, blocking};
use crate::audit::Act;
use crate::operations::OperationError;
use crate::predecessor::Predecessor;

/// Why a question ends that was running when the service stopped.
const INTERRUPTED: &str = "the service restarted while it was answered: ask again. What agencies had charged for it \
                           stays charged";

impl Hub {
    /// Takes up what has begun, or begins the first in the queue whose agencies are all there; says of
    /// the others why they wait.
    pub(super) async fn check_queue(&mut self) -> anyhow::Result<()> {
        let asked = std::mem::take(&mut self.turns.asked);
        let mut queue = self.store.queue().await?;
        self.waiting.retain(|id, _| queue.iter().any(|j| j.id == *id));
        // One that has begun goes first, whoever was put before it.
        let runs = |id: &str| self.jobs.iter().chain(&self.postponed).any(|job| job.id == id);
        let begun = queue.iter().filter(|j| j.state == JobState::Training && !runs(&j.id));
        let begun: Vec<String> = begun.map(|j| j.id.clone()).collect();
        if !begun.is_empty() {
            for id in begun {
                if let Some(job) = self.store.job(&id).await? {
                    self.restore(job).await?;
                }
            }
            return Ok(());
        }
        self.change_questions(asked).await?;
        queue.retain(|j| j.state == JobState::Waiting);
        if queue.is_empty() {
            return Ok(());
        }
        let waiting = &self.waiting;
        let asks = |job: &Queued| {
            waiting.get(&job.id).is_some_and(|waiting| waiting.gathering.spec().is_question())
        };
        self.askers.sort(&mut queue, asks);
        let agencies = self.store.agencies().await?;
        for job in queue {
            self.check_job(job, &agencies).await?;
        }
        Ok(())
    }

    /// Looks whether everybody of a waiting job is there; begins it if it is its turn, or says why not.
    async fn check_job(&mut self, job: Queued, agencies: &[Agency]) -> anyhow::Result<()> {
        let Queued { id, held, submitter, .. } = job;
        if !self.waiting.contains_key(&id) {
            let Some(job) = self.store.job(&id).await? else { return Ok(()) };
            match JobSpec::from_toml(&job.specification) {
                Ok(spec) => {
                    tracing::info!(job = %id, "gathering agencies");
                    self.waiting.insert(id.clone(), Waiting::new(spec, job.from_job));
                }
                Err(error) => return self.fail(&id, error.to_string()).await,
            }
        }
        let slot = self.waiting.get(&id).map(|waiting| waiting.gathering.spec().slot());
        let turn = slot.and_then(|slot| self.waits_for(slot));
        let Some(waiting) = self.waiting.get_mut(&id) else { return Ok(()) };
        waiting.look(&self.sessions);
        let enrolled =
            |name: &str| agencies.iter().find(|a| a.name == name && a.revoked_at.is_none());
        let connected = |name: &str| self.sessions.contains_key(name);
        let stays_away = |name: &str| self.books.is_away(name);
        let lacks = waiting.lacks(connected, stays_away, |name| enrolled(name).is_some());
        self.turns.asked |= lacks.is_none() && !held && slot == Some(Slot::Question);
        let reason = match (lacks, turn) {
            _ if held => "held back: `aggregator job release` lets it take its turn".to_owned(),
            (Some(lacks), _) => lacks,
            (None, Some(turn)) => format!("every agency is there; {turn}"),
            (None, None) => {
                let key_of = |name: &str| enrolled(name).map(|a| hex::encode(a.signing_key));
                let aggregator = self.identity.verifying_key().to_string();
                let manifest = waiting.gathering.manifest(key_of, aggregator, id.clone());
                let from_job = waiting.from_job.clone();
                let Some(manifest) = manifest else { return Ok(()) };
                self.waiting.remove(&id);
                if slot == Some(Slot::Question) {
                    self.askers.begins(&submitter);
                }
                return self.begin(id, manifest, from_job).await;
            }
        };
        self.say(&id, reason).await
    }

    /// Writes down why a job waits, if that is news.
    async fn say(&mut self, id: &str, reason: String) -> anyhow::Result<()> {
        let Some(waiting) = self.waiting.get_mut(id) else { return Ok(()) };
        if waiting.said == reason {
            return Ok(());
        }
        waiting.said.clone_from(&reason);
        let state = Some((JobState::Waiting, reason));
        match self.commit(id, &Commit { state, ..Commit::default() }).await {
            Ok(()) => Ok(()),
            // Another job may run, which has nothing to do with it.
            Err(error) if error.failure_cause() == FailureCause::Operation => {
                self.fail(id, error.to_string()).await
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn begin(
        &mut self,
        id: String,
        mut manifest: Manifest,
        from_job: Option<String>,
    ) -> anyhow::Result<()> {
        let other = match self.predecessor(from_job).await {
            Ok(other) => other,
            Err(error) => return self.fail_unless_store(&id, error).await,
        };
        let (slot, now) = (manifest.spec.slot(), self.now());
        if slot == Slot::Question {
            self.turns.begin(now.millis);
        }
        let timeouts = timeouts_of(slot, self.timeouts);
        let begun = || {
            manifest.start = other.as_ref().map(Predecessor::start).transpose()?;
            let job = tributary_job::Job::new(manifest)?;
            let (bridge, start) = self.opening(&job, other.as_ref())?;
            let setup =
                Setup { identity: self.identity.clone(), timeouts, scratch: self.scratch() };
            anyhow::Ok((bridge, Coordinator::begin(job, start, setup, now)?))
        };
        // The first values of a large model are drawn here.
        let (bridge, (mut coordinator, effects)) = match blocking(begun) {
            Ok(begun) => begun,
            Err(error) => return self.fail(&id, format!("{error:#}")).await,
        };
        coordinator.set_capacity(self.capacity);
        // One commit: a job that trains has its manifest, its first entry and its snapshot.
        let mut effects = effects.into_iter();
        let first = match effects.next() {
            Some(Effect::Persist(update)) => commit_of(*update)?,
            _ => Commit::default(),
        };
        let state = Some((JobState::Training, String::new()));
        let job = coordinator.job();
        let (hash, manifest) = (job.hash().to_string(), Some(job.text().to_owned()));
        let commit = Commit { state, manifest, ..first };
        if let Err(error) = self.commit(&id, &commit).await {
            return self.cannot_store(&id, error).await;
        }
        self.begun.add(coordinator.job().hash().0, &id);
        tracing::info!(job = %id, "job begins");
        let event = Act::JobStarted { job: id.clone(), hash };
        self.note(event).await?;
        *self.jobs.slot(slot) = Some(Running::new(id, coordinator, bridge));
        self.carry_out(slot, effects.collect()).await?;
        self.announce_all(slot).await
    }

    /// Takes up a job that has begun. A question that was being answered ends instead: some of its agencies may have
    /// restarted, too, and they have closed it. One that waits for agencies to accept it goes on waiting.
    ///
    /// # Errors
    /// From the database, or if the job that it goes on from is lost there: that one had all that it takes, and an end
    /// of this one would be for good.
    async fn restore(&mut self, job: Job) -> anyhow::Result<()> {
        // A database that cannot be read now is no reason to fail the job.
        let certified = self.store.state(&job.id).await?.map(|s| (s.bytes, s.certificate));
        let other = match self.predecessor(job.from_job.clone()).await {
            Ok(other) => other,
            Err(OperationError::Store(error)) => return Err(error.into()),
            Err(_) => {
                let (id, other) = (&job.id, job.from_job.as_deref().unwrap_or_default());
                bail!(
                    "job {id} goes on from the model of job {other}, which is not in aggregator.db any more: put the \
                     newest backup back that has it (`aggregator backup restore`) and start the service again, or end \
                     the job with `aggregator job cancel {id}`"
                );
            }
        };
        let restored = || {
            let text = job.manifest.as_deref().ok_or(StoreError::Corrupt("job.manifest"))?;
            let planned = tributary_job::Job::from_canonical(text)?;
            let timeouts = timeouts_of(planned.spec().slot(), self.timeouts);
            let snapshot = job.snapshot.as_deref().ok_or(StoreError::Corrupt("job.snapshot"))?;
            let snapshot: Snapshot = serde_json::from_slice(snapshot)?;
            let (mut bridge, start) = self.opening(&planned, other.as_ref())?;
            if certified.is_some() {
                bridge.begun();
            }
            let setup =
                Setup { identity: self.identity.clone(), timeouts, scratch: self.scratch() };
            let mut coordinator =
                Coordinator::restore(planned, start, setup, self.now(), &snapshot, certified)?;
            coordinator.set_capacity(self.capacity);
            anyhow::Ok(Running::new(job.id.clone(), coordinator, bridge))
        };
        match blocking(restored) {
            Ok(running) => {
                let (coordinator, id) = (&running.coordinator, &running.id);
                let (slot, round) =
                    (coordinator.job().spec().slot(), coordinator.state().completed);
                let is_over =
                    coordinator.job().plan().next(coordinator.state().outline()).is_none();
                // Nobody was asked for keys yet.
                let waits = coordinator.epoch() == 0;
                if slot == Slot::Training {
                    tracing::info!(job = %id, round, "job goes on after a restart");
                }
                *self.jobs.slot(slot) = Some(running);
                match slot {
                    Slot::Training => self.announce_all(slot).await,
                    Slot::Question if waits => {
                        self.announce_all(slot).await?;
                        self.postpone_question();
                        Ok(())
                    }
                    // Its sum is certified, and only its end was not written down.
                    Slot::Question if is_over => self.event(slot, Event::Tick).await,
                    Slot::Question => self.event(slot, Event::Cancelled(INTERRUPTED.into())).await,
                }
            }
            Err(error) => self.fail(&job.id, format!("{error:#}")).await,
        }
    }

    /// The job from whose model another one goes on.
    async fn predecessor(
        &self,
        from_job: Option<String>,
    ) -> Result<Option<Predecessor>, OperationError> {
        match from_job {
            Some(other) => Predecessor::load(&self.store, &other).await.map(Some),
            None => Ok(None),
        }
    }

    /// What speaks for a job, and the model that it goes on from.
    fn opening(
        &self,
        job: &tributary_job::Job,
        other: Option<&Predecessor>,
    ) -> anyhow::Result<(Bridge, Option<StartModel>)> {
        let bridge = Bridge::new(job, &self.identity);
        match other {
            Some(other) => {
                let (state, certificate) = (other.state.clone(), other.certificate.clone());
                let bridge = bridge.going_on_from(&other.job, other.round, state, certificate)?;
                Ok((bridge, Some(other.model(job.manifest())?)))
            }
            None => Ok((bridge, None)),
        }
    }

    /// Ends a job that cannot be; a database that cannot be read now is no reason to.
    async fn fail_unless_store(&mut self, id: &str, error: OperationError) -> anyhow::Result<()> {
        match error {
            OperationError::Store(error) => Err(error.into()),
            error => self.fail(id, error.to_string()).await,
        }
    }

    async fn announce_all(&mut self, slot: Slot) -> anyhow::Result<()> {
        let mut there: Vec<String> = self.sessions.keys().cloned().collect();
        there.sort();
        for agency in there {
            self.arrived(slot, &agency).await?;
        }
        self.settle().await
    }

    pub(super) async fn check_cancelled(&mut self, slot: Slot) -> anyhow::Result<()> {
        let Some(id) = self.jobs.get(slot).map(|j| j.id.clone()) else { return Ok(()) };
        match self.store.job_state(&id).await? {
            Some((JobState::Failed, reason)) => self.handle(slot, Event::Cancelled(reason)).await,
            _ => Ok(()),
        }
    }

    pub(super) async fn fail(&mut self, id: &str, reason: String) -> anyhow::Result<()> {
        tracing::error!(job = %id, %reason, "job failed");
        self.waiting.remove(id);
        let state = Some((JobState::Failed, reason.clone()));
        self.commit(id, &Commit { state, ..Commit::default() }).await?;
        let act = Act::JobEnded { job: id.to_owned(), complete: false, reason };
        Ok(self.note(act).await?)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use tributary_round::{Capacity, Timeouts};
    use tributary_secagg::Identity;
    use tributary_store::Store;

    #[tokio::test]
    async fn a_job_whose_predecessor_is_lost_waits_for_a_backup_and_is_not_ended() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        store.submit("old", "toy", "", "local", 1, None).await.unwrap();
        store.submit("next", "toy", "", "local", 2, Some("old")).await.unwrap();
        // The old one has no state any more.
        for (job, state) in [("old", JobState::Failed), ("next", JobState::Training)] {
            let state = Some((state, String::new()));
            store.commit(job, &Commit { state, ..Commit::default() }).await.unwrap();
        }
        let identity = Arc::new(Identity::generate().unwrap());
        let timeouts = Timeouts { gather: 1, step: 1, train: 1, rejoin: 1 };
        let mut hub = Hub::new(store, identity, timeouts, Capacity::default());
        let error = hub.check_queue().await.unwrap_err().to_string();
        assert!(error.contains("job old") && error.contains("backup restore"), "{error}");
        let (state, _) = hub.store.job_state("next").await.unwrap().unwrap();
        assert_eq!(state, JobState::Training);
    }
}
