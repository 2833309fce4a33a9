//! Writing the state while rounds run. A disk that takes nothing is waited for: everything stands still, and goes
//! on by itself. What one job cannot store ends that job alone.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use tributary_daemon::disk;
use tributary_job::Slot;
use tributary_round::Effect;
use tributary_secagg::NodeIndex;
use tributary_store::{Commit, FailureCause, StoreError};

use super::scratch::StoredBlob;
use super::{Hub, blocking};
use crate::audit::{Act, Actor, SERVICE};

/// Until a disk is tried again.
const AGAIN: Duration = Duration::from_secs(2);

/// How often the disk is looked at while all is well.
const LOOK: Duration = Duration::from_secs(5);

/// Until it is said again what is wrong with it.
const SAY_AGAIN: Duration = Duration::from_secs(60);

impl Hub {
    /// Looks whether the disk takes what is written, also while nobody wants anything written: an aggregator that cannot
    /// serve a job is not ready for one.
    pub(super) fn look_at_disk(&mut self) {
        if self.disk_looked.is_some_and(|at| at.elapsed() < LOOK) {
            return;
        }
        self.disk_looked = Some(Instant::now());
        let problem = blocking(|| disk::problem(self.store.folder()));
        let problem = problem.map(|problem| problem.to_string());
        if problem.is_some() || self.jobs.training.is_none() {
            blocking(|| self.scratch_folder.close_idle());
        }
        if self.metrics.disk(problem.as_deref()) {
            match problem {
                Some(problem) => tracing::error!("{problem}"),
                None => tracing::info!("the disk takes what is written again"),
            }
        }
    }

    /// Makes a step of a job durable, as soon as the disk takes it.
    ///
    /// # Errors
    /// For [`Hub::cannot_store`].
    pub(super) async fn commit(
        &mut self,
        job: &str,
        commit: &Commit<StoredBlob>,
    ) -> Result<(), StoreError> {
        let (mut said, since) = (None, Instant::now());
        let done = loop {
            let Err(error) = self.store.commit_piecewise(job, commit).await else { break Ok(()) };
            if let Err(error) = self.wait_for_disk(error, &mut said).await {
                break Err(error);
            }
        };
        // No agency is late because of it, also not of what the database itself waited.
        self.started += since.elapsed();
        done
    }

    /// Goes on where looking something up has failed and can succeed later: the next look is a second away.
    ///
    /// # Errors
    /// Any other error, and every one once the service is to stop.
    pub(super) fn tolerate_temporary(&self, done: anyhow::Result<()>) -> anyhow::Result<()> {
        let Err(error) = done else { return Ok(()) };
        let store = error.downcast_ref::<StoreError>();
        if !store.is_some_and(|error| error.failure_cause().is_temporary()) || *self.stop.borrow() {
            return Err(error);
        }
        tracing::error!("{error:#}. It is tried again");
        Ok(())
    }

    /// Appends to the aggregator's own record, as soon as the disk takes it.
    ///
    /// # Errors
    /// If waiting does not help, or the service is to stop.
    pub(super) async fn note(&mut self, event: Act) -> Result<(), StoreError> {
        let (actor, mut said) = (Actor::new(self.identity.clone(), SERVICE), None);
        let since = Instant::now();
        let done = loop {
            let Err(error) = actor.note(&self.store, event.clone()).await else { break Ok(()) };
            if let Err(error) = self.wait_for_disk(error, &mut said).await {
                break Err(error);
            }
        };
        self.started += since.elapsed();
        done
    }

    /// Waits until it is worth another try. `said` is when the operator was told last.
    ///
    /// # Errors
    /// The error itself, if waiting does not help or the service is to stop.
    async fn wait_for_disk(
        &mut self,
        error: StoreError,
        said: &mut Option<Instant>,
    ) -> Result<(), StoreError> {
        if !error.failure_cause().is_temporary() {
            return Err(error);
        }
        // They may hold the room that is missing.
        blocking(|| self.scratch_folder.close_idle());
        self.metrics.disk(Some(&error.to_string()));
        // Once it takes something, that is said with the next tick.
        self.disk_looked = None;
        if said.is_none_or(|at| at.elapsed() >= SAY_AGAIN) {
            tracing::error!("{error}. All jobs pause until then, and go on by themselves");
            *said = Some(Instant::now());
        }
        tokio::select! {
            () = asked(self.stop.clone()) => Err(error),
            () = tokio::time::sleep(AGAIN) => Ok(()),
        }
    }

    /// Ends a job of which a step cannot be stored, and lets its agencies go.
    ///
    /// # Errors
    /// The error itself, if it is not about this job: nothing may go on then.
    pub(super) async fn cannot_store(&mut self, id: &str, error: StoreError) -> anyhow::Result<()> {
        if error.failure_cause() != FailureCause::Operation {
            return Err(error.into());
        }
        let reason = format!("a step of this job cannot be stored: {error}");
        self.fail(id, reason.clone()).await?;
        let is_it = |slot: &Slot| self.jobs.get(*slot).is_some_and(|job| job.id == id);
        let Some(slot) = Slot::ALL.into_iter().find(is_it) else { return Ok(()) };
        let Some(job) = self.jobs.get(slot) else { return Ok(()) };
        for node in (0..job.coordinator.manifest().roster.len() as u16).map(NodeIndex) {
            let (complete, reason) = (false, reason.clone());
            let end = Effect::End { node, complete, reason, certificate: None };
            let frames = self.jobs.get(slot).and_then(|job| job.bridge.frames(&end));
            frames.into_iter().for_each(|(node, frames)| self.send(slot, node, frames));
        }
        self.forget(slot, false);
        Ok(())
    }
}

/// Returns when the service is to stop.
pub(super) async fn asked(mut stop: watch::Receiver<bool>) {
    // An error means that the sender is gone, which is as good as a signal.
    let _ = stop.wait_for(|stop| *stop).await;
}
