//! Keeps the daemon offline while it cannot bring the copy of its budget ledger up to date.
//!
//! The wait precedes every start from durable state, because a start appends entries, which would make an outdated
//! ledger differ from its longer copy. Commands can take the data directory meanwhile, to repair or replace the copy.

use std::time::Duration;

use crate::data_dir::DataDir;
use crate::monitoring::metrics::Metrics;
use crate::state::daemon_status::Stoppage;
use crate::state::ledger_handover;
use crate::state::lock::DirLock;
use crate::state::storage::StorageError;
use crate::stop::{ShutdownSignal, stop_requested};

/// Interval between attempts to reach the copy.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether the ledger's copy caused an error.
pub(super) fn is_copy_error(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(StorageError::Copy(_)))
}

/// Waits until the copy is up to date, and returns the directory's lock. Returns `None` if the node is stopped first.
///
/// # Errors
/// Fails if the lock cannot be taken again after a command.
pub(super) async fn wait(
    dir: &DataDir,
    mut lock: DirLock,
    metrics: &Metrics,
    stop: &mut ShutdownSignal,
) -> anyhow::Result<Option<DirLock>> {
    let mut reported = None;
    loop {
        let problem = tokio::select! {
            () = stop_requested(stop) => return Ok(None),
            problem = update_copy(dir) => problem,
        };
        let Some(problem) = problem else { break };
        if reported.as_ref() != Some(&problem) {
            metrics.set_stopped(Stoppage::LedgerCopy, &problem);
            tracing::error!("{problem}");
            reported = Some(problem);
        }
        tokio::select! {
            () = stop_requested(stop) => return Ok(None),
            () = tokio::time::sleep(RETRY_INTERVAL) => {}
            () = ledger_handover::requested(dir.path()) => {
                drop(lock);
                let Some(new_lock) = ledger_handover::reacquire(dir.path(), stop).await? else {
                    return Ok(None);
                };
                lock = new_lock;
            }
        }
    }
    if reported.is_some() {
        tracing::info!("the node no longer waits for the copy of its budget ledger");
    }
    Ok(Some(lock))
}

/// Updates the copy, or returns its problem. The start that follows reports all other failures.
async fn update_copy(dir: &DataDir) -> Option<String> {
    dir.ledger_copy().ok()??;
    let storage = dir.storage().await.ok()?;
    let updated = storage.update_copy().await;
    storage.close().await;
    updated.err().filter(|error| matches!(error, StorageError::Copy(_))).map(|e| e.to_string())
}
