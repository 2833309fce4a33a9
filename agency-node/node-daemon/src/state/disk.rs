//! Diagnoses whether the disk prevents this node from writing, and waits until the disk is writable again.
//!
//! The check runs only after a failure. It tries to write a probe file, so it does not depend on the node's own files.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tributary_daemon::data_dir::disk;

use crate::state::gate::NotCharged;
use crate::state::storage::StorageError;
use crate::stop::{ShutdownSignal, stop_requested};

/// Interval for polling an unwritable disk.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum delay before the first check of the disk in an outage. The delay doubles if an outage begins within this
/// time after the previous one ended, as happens when too little space was freed.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

/// SQLite's result code for a full disk: <https://www.sqlite.org/rescode.html#full>.
const SQLITE_FULL: u32 = 13;

/// If `folder` is not writable, adds the reason to `error` as context.
pub fn explain(folder: &Path, error: anyhow::Error) -> anyhow::Error {
    match problem(folder) {
        Some(problem) => error.context(problem),
        None => error,
    }
}

/// Describes why this process cannot write to a folder, with the remedy.
pub fn problem(folder: &Path) -> Option<String> {
    disk::find_write_problem(folder).map(|problem| problem.to_string())
}

/// Tracks the periods in which the disk is unwritable.
pub struct Outage {
    folder: PathBuf,
    /// The polling interval.
    poll_interval: Duration,
    /// The end of the last outage.
    last_end: Option<Instant>,
    /// The delay before the first check in the last outage. It doubles when an outage recurs soon.
    pause: Duration,
}

impl Outage {
    /// Creates the tracker for a folder.
    pub fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            poll_interval: POLL_INTERVAL,
            last_end: None,
            pause: POLL_INTERVAL,
        }
    }

    /// Returns the disk's problem if it may have caused `error`. If `error` has another cause as well, that cause is
    /// reported when the operation fails again on a writable disk.
    pub fn diagnose(&self, error: &anyhow::Error) -> Option<String> {
        // An upload without a budget charge is a software defect, and must not be retried as a disk outage.
        if error.is::<NotCharged>() {
            return None;
        }
        let was_full = || {
            let folder = self.folder.display();
            is_full(error)
                .then(|| format!("there was not enough disk space in {folder}: free some"))
        };
        problem(&self.folder).or_else(was_full)
    }

    /// Waits until the folder is writable. Returns `false` if the node is asked to stop first.
    pub async fn wait(&mut self, stop: &mut ShutdownSignal) -> bool {
        let recurred = self.last_end.is_some_and(|ended_at| ended_at.elapsed() < MAX_RETRY_DELAY);
        self.pause =
            if recurred { (self.pause * 2).min(MAX_RETRY_DELAY) } else { self.poll_interval };
        let mut pause = self.pause;
        loop {
            tokio::select! {
                () = stop_requested(stop) => return false,
                () = tokio::time::sleep(pause) => {}
            }
            if problem(&self.folder).is_none() {
                self.last_end = Some(Instant::now());
                return true;
            }
            pause = self.poll_interval;
        }
    }
}

/// Returns whether the error is a lack of room for a model state, or SQLite's "disk full". Space may have been freed since.
fn is_full(error: &anyhow::Error) -> bool {
    let storage_error = error.downcast_ref::<StorageError>();
    if let Some(StorageError::StateNotWritten { error, .. }) = storage_error {
        return matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    }
    let Some(StorageError::Database(sqlx::Error::Database(error))) = storage_error else {
        return false;
    };
    let code = error.code().and_then(|code| code.parse::<u32>().ok());
    // The low byte of an extended result code is the primary code.
    code.is_some_and(|code| code & 0xff == SQLITE_FULL)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stop::Stop;

    #[test]
    fn error_is_unchanged_if_the_disk_is_writable() {
        let dir = tempfile::tempdir().unwrap();
        let error = explain(dir.path(), anyhow::anyhow!("something else"));
        assert_eq!(format!("{error:#}"), "something else");
        assert_eq!(Outage::new(dir.path()).diagnose(&error), None);
        assert_eq!(
            std::fs::read_dir(dir.path()).unwrap().count(),
            0,
            "the write probe must leave no file behind"
        );
    }

    #[test]
    fn a_state_that_does_not_fit_is_an_outage_although_small_files_fit() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, error) = (dir.path().to_owned(), ErrorKind::StorageFull.into());
        let error = StorageError::StateNotWritten { folder, bytes: 1, error };
        let problem = Outage::new(dir.path()).diagnose(&error.into()).unwrap();
        assert!(problem.contains("not enough disk space"), "{problem}");
    }

    #[tokio::test]
    async fn waiting_ends_with_the_outage_or_when_the_node_is_to_stop() {
        let dir = tempfile::tempdir().unwrap();
        let (stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        let interval = Duration::from_millis(5);
        let mut outage = Outage { poll_interval: interval, ..Outage::new(dir.path()) };
        assert!(outage.wait(&mut stop).await && outage.pause == interval);
        // An outage that recurs immediately gets a longer backoff.
        assert!(outage.wait(&mut stop).await && outage.pause == 2 * interval);
        stop_sender.send_replace(Stop::Drain);
        assert!(!outage.wait(&mut stop).await);
    }
}
