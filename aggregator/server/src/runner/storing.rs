//! Writes changes to jobs, and audit events, to the store while rounds run. If the store is temporarily unavailable, a
//! write is retried until the store recovers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, watch};
use tributary_control_plane::audit::{Actor, AuditEvent, SERVICE};
use tributary_control_plane::jobs::reasons;
use tributary_files::ScratchFolder;
use tributary_secagg::Identity;
use tributary_store::{Commit, JobState, Store, StoreError};
use tributary_wire::reasons::EndReason;

use super::scratch::{self, StoredBlob};
use crate::blocking;
use crate::metrics::Metrics;

/// Delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Interval between log messages about an unavailable store.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A store writer for the hub or for one job, which retries temporary failures.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) store: Store,
    pub(crate) identity: Arc<Identity>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) scratch_folder: Arc<ScratchFolder>,
    /// Becomes true when shutdown is requested.
    pub(crate) stop: watch::Receiver<bool>,
    /// This process's ownership term (fencing token) for the job, in a cluster.
    term: Option<i64>,
    /// The writes that wait for the store.
    stalled: Arc<StalledWrites>,
    /// Admits writers one at a time, in order of arrival. SQLite allows one writer at a time, and without this lock the
    /// others would sleep and poll.
    write_lock: Arc<Mutex<()>>,
}

/// The writes that wait for the store.
#[derive(Default)]
struct StalledWrites {
    count: AtomicUsize,
    /// The most recent object store error of a stalled write.
    object_store_error: std::sync::Mutex<Option<String>>,
}

impl StalledWrites {
    fn object_store_error(&self) -> std::sync::MutexGuard<'_, Option<String>> {
        self.object_store_error.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Guard that counts one stalled write until it is dropped.
struct StallGuard<'a>(&'a StalledWrites);

impl Drop for StallGuard<'_> {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::Relaxed) == 1 {
            *self.0.object_store_error() = None;
        }
    }
}

impl Writer {
    pub(crate) fn new(store: Store, identity: Arc<Identity>, metrics: Arc<Metrics>) -> Self {
        let (scratch_folder, stop) = (scratch::folder(&store), watch::channel(false).1);
        let (stalled, write_lock) = (Arc::default(), Arc::default());
        Self { store, identity, metrics, scratch_folder, stop, term: None, stalled, write_lock }
    }

    /// Returns a writer whose commits succeed only while `term`, if given, is the job's current ownership term.
    pub(crate) fn with_term(self, term: Option<i64>) -> Self {
        Self { term, ..self }
    }

    /// Commits a batch of changes to a job, retrying until the store accepts the write.
    ///
    /// # Errors
    /// Fails if the error is not temporary, or if shutdown is requested during the retries.
    pub(crate) async fn commit(
        &self,
        job: &str,
        commit: Commit<StoredBlob>,
    ) -> Result<(), StoreError> {
        let commit = Commit { term: self.term, ..commit };
        self.retry_write(|| self.store.commit_piecewise(job, &commit)).await
    }

    /// Commits a batch of changes that has no model-sized values, without retrying.
    pub(crate) async fn try_commit(&self, job: &str, commit: Commit) -> Result<(), StoreError> {
        self.store.commit(job, &Commit { term: self.term, ..commit }).await
    }

    /// Appends an event to the audit log, retrying temporary errors.
    pub(crate) async fn audit(&self, event: AuditEvent) -> Result<(), StoreError> {
        let actor = Actor::new(self.identity.clone(), SERVICE);
        self.retry_write(|| actor.log_event(&self.store, event.clone())).await
    }

    /// Marks a job as failed, retrying temporary errors.
    pub(crate) async fn fail(&self, id: &str, reason: String) -> Result<(), StoreError> {
        tracing::error!(job = %id, %reason, "job failed");
        let state = Some((JobState::Failed, reason.clone()));
        let reason_code = reasons::encode(&EndReason::Other);
        self.commit(id, Commit { state, reason_code, ..Commit::default() }).await?;
        self.audit(AuditEvent::JobEnded { job: id.to_owned(), complete: false, reason }).await
    }

    /// Returns whether any write is waiting for the store.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled.count.load(Ordering::Relaxed) > 0
    }

    /// Returns the error of a write that is waiting for the object store, if any.
    pub(crate) fn object_store_error(&self) -> Option<String> {
        self.stalled.object_store_error().clone()
    }

    async fn retry_write<F>(&self, write: impl Fn() -> F) -> Result<(), StoreError>
    where
        F: Future<Output = Result<(), StoreError>>,
    {
        let (mut last_logged, mut stalled) = (None::<Instant>, None);
        loop {
            let write_guard =
                if self.store.is_shared() { None } else { Some(self.write_lock.lock().await) };
            let error = match write().await {
                Err(error) if error.failure_cause().is_temporary() => error,
                result => return result,
            };
            drop(write_guard);
            stalled.get_or_insert_with(|| {
                self.stalled.count.fetch_add(1, Ordering::Relaxed);
                StallGuard(&self.stalled)
            });
            if matches!(error, StoreError::Objects { .. }) {
                *self.stalled.object_store_error() = Some(error.to_string());
            }
            // Idle scratch files may hold the disk space that the write needs.
            blocking(|| self.scratch_folder.close_idle());
            self.metrics.set_disk_problem(Some(&error.to_string()));
            if last_logged.is_none_or(|logged_at| logged_at.elapsed() >= LOG_INTERVAL) {
                tracing::error!(
                    "{error}. All jobs pause until the write succeeds, and resume automatically"
                );
                last_logged = Some(Instant::now());
            }
            tokio::select! {
                () = wait_for_stop(self.stop.clone()) => return Err(error),
                () = tokio::time::sleep(RETRY_DELAY) => {}
            }
        }
    }
}

/// Waits until shutdown is requested.
pub(crate) async fn wait_for_stop(mut stop: watch::Receiver<bool>) {
    // An error means that the sender was dropped, which is treated as a shutdown request.
    let _ = stop.wait_for(|stop| *stop).await;
}
