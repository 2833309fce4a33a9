//! Hands the budget ledger from a running daemon to a command, so that the ledger has one writer at any time.
//!
//! For a command that appends to the ledger or changes a dataset, the daemon *pauses* between two frames (messages) of
//! its session with the aggregator. It lends the ledger lock, keeps its session and in-memory state, and afterwards
//! reads the command's changes. For any other command that needs the directory lock, the daemon *releases the
//! directory* between two rounds. It drops its in-memory state and the directory lock, and afterwards reloads its
//! durable state as after a restart.
//!
//! The command signals the daemon with a request file. This module handles only that file and the locks.

use std::path::Path;
use std::time::{Duration, Instant};

use tributary_messages::say;

use crate::state::lock::{DirLock, LockError, is_daemon};
use crate::stop::{ShutdownSignal, immediate_stop_requested, stop_requested};

/// The request file in the data directory.
const REQUEST_FILE: &str = "node.wanted";

/// The request file's content if a pause is enough.
const PAUSE: &str = "pause";

/// Interval at which each side checks whether the other has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The polling interval during a pause, when other parties are waiting for this node.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long a command waits for a pause. It is long because the daemon cannot pause during a training step.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(900);

/// How long a command waits for the daemon to release the directory. A round or query may have to finish first.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(120);

/// A request is considered stale if no process takes the lock within this time. The same duration serves as the delay
/// before a command reports a busy daemon, and the retry delay after a lock error.
const STALE_REQUEST_AGE: Duration = Duration::from_secs(3);

/// Locks the directory for a command, asking a running daemon to release it.
///
/// # Errors
/// As [`DirLock::take`]: immediately if another command holds the lock, or after a timeout if the daemon does not
/// release it.
pub async fn lock_directory(dir: &Path, command: &str) -> Result<DirLock, LockError> {
    let held = match DirLock::take(dir, command) {
        Err(held @ LockError::Held { .. }) => held,
        result => return result,
    };
    let request = dir.join(REQUEST_FILE);
    let by_daemon = matches!(&held, LockError::Held { holder, .. } if is_daemon(holder));
    if !by_daemon || tributary_files::save(&request, command.as_bytes(), false).is_err() {
        return Err(held);
    }
    say!("the daemon is running: waiting until it releases the data directory between two rounds");
    let deadline = Instant::now() + HANDOVER_TIMEOUT;
    let result = loop {
        match DirLock::take(dir, command) {
            Err(LockError::Held { .. }) if Instant::now() < deadline => {
                tokio::time::sleep(POLL_INTERVAL).await;
                if !request.exists() {
                    let _ = tributary_files::save(&request, command.as_bytes(), false);
                }
            }
            result => break result,
        }
    };
    let _ = std::fs::remove_file(&request);
    result
}

/// Locks the ledger for a command that appends to it or changes a dataset. Hold the lock only briefly, because a round
/// may be waiting.
///
/// # Errors
/// As [`lock_directory`].
pub async fn lock_ledger(dir: &Path, command: &str) -> Result<DirLock, LockError> {
    let has_daemon = crate::state::lock::held_by(dir)?.is_some_and(|holder| is_daemon(&holder));
    if !has_daemon {
        return lock_directory(dir, command).await;
    }
    let (request, started, mut has_warned) = (dir.join(REQUEST_FILE), Instant::now(), false);
    let result = loop {
        // Another command may have removed the shared request file.
        if !request.exists()
            && let Err(error) = tributary_files::save(&request, PAUSE.as_bytes(), false)
            && !request.exists()
        {
            return Err(LockError::Io { path: request, source: std::io::Error::other(error) });
        }
        match DirLock::borrow_ledger(dir).transpose() {
            Some(result) => break result,
            None if started.elapsed() > PAUSE_TIMEOUT => break DirLock::take(dir, command),
            None => tokio::time::sleep(PAUSE_POLL_INTERVAL).await,
        }
        if started.elapsed() > STALE_REQUEST_AGE && !std::mem::replace(&mut has_warned, true) {
            say!("the daemon is busy: waiting until it can pause; see `tributary node status`");
        }
    };
    clear_pause_request(dir);
    result
}

/// Returns whether a command is waiting for a pause.
pub fn is_pause_requested(dir: &Path) -> bool {
    std::fs::read(dir.join(REQUEST_FILE)).is_ok_and(|request| request == PAUSE.as_bytes())
}

/// Waits until a command requests a pause.
pub async fn pause_requested(dir: &Path) {
    while !is_pause_requested(dir) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn clear_pause_request(dir: &Path) {
    if is_pause_requested(dir) {
        let _ = std::fs::remove_file(dir.join(REQUEST_FILE));
    }
}

/// Lends the ledger until the waiting commands have finished. Returns `false`, without the lock, if the daemon is asked
/// to stop before they have finished.
pub async fn pause(dir: &Path, lock: &mut DirLock, stop: &mut ShutdownSignal) -> bool {
    lock.lend_ledger();
    let lent_at = Instant::now();
    loop {
        tokio::select! {
            () = immediate_stop_requested(stop) => return false,
            () = tokio::time::sleep(PAUSE_POLL_INTERVAL) => {}
        }
        if is_pause_requested(dir) && lent_at.elapsed() < STALE_REQUEST_AGE {
            continue;
        }
        match lock.reclaim_ledger(dir) {
            Ok(true) => {
                // A command that is still waiting recreates the request file.
                clear_pause_request(dir);
                return true;
            }
            Ok(false) => {}
            Err(error) => {
                tracing::error!("{error}; the node does nothing until it has this lock again");
                tokio::time::sleep(STALE_REQUEST_AGE).await;
            }
        }
    }
}

/// Returns whether a command is waiting for the daemon to pause or to release the directory.
pub fn is_requested(dir: &Path) -> bool {
    dir.join(REQUEST_FILE).exists()
}

/// Waits until a command asks the daemon to pause or to release the directory.
pub async fn requested(dir: &Path) {
    while !is_requested(dir) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the command has finished, and takes the directory lock again. Returns `None` if the daemon is asked to
/// stop first.
///
/// # Errors
/// Fails if the lock file cannot be accessed.
pub async fn reacquire(
    dir: &Path,
    stop: &mut ShutdownSignal,
) -> Result<Option<DirLock>, LockError> {
    let mut unlocked_since = Instant::now();
    loop {
        tokio::select! {
            () = stop_requested(stop) => return Ok(None),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        let is_held = crate::state::lock::held_by(dir)?.is_some();
        if is_held {
            unlocked_since = Instant::now();
        } else if is_requested(dir) && unlocked_since.elapsed() < STALE_REQUEST_AGE {
            continue;
        } else {
            let _ = std::fs::remove_file(dir.join(REQUEST_FILE));
            match DirLock::take(dir, "serve") {
                Err(LockError::Held { .. }) => {}
                result => return result.map(Some),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stop::Stop;

    #[tokio::test]
    async fn a_command_gets_the_lock_of_the_daemon_and_the_daemon_gets_it_back() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let (stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        let daemon = DirLock::take(dir, "serve").unwrap();
        assert!(!is_requested(dir));
        let command = async {
            let lock = lock_directory(dir, "dataset add").await.unwrap();
            assert!(!is_requested(dir));
            tokio::time::sleep(2 * POLL_INTERVAL).await;
            drop(lock);
        };
        let daemon = async {
            requested(dir).await;
            drop(daemon);
            reacquire(dir, &mut stop).await.unwrap().unwrap()
        };
        let ((), daemon) = tokio::join!(command, daemon);
        assert!(DirLock::take(dir, "dataset add").is_err());
        // A command that holds the directory lock does not hand it over to another command, and a stopping daemon does
        // not wait for the lock.
        drop(daemon);
        let other = DirLock::take(dir, "dataset map").unwrap();
        assert!(lock_directory(dir, "dataset add").await.is_err() && !is_requested(dir));
        stop_sender.send_replace(Stop::Drain);
        assert!(reacquire(dir, &mut stop).await.unwrap().is_none());
        drop(other);
    }

    #[tokio::test]
    async fn pause_keeps_one_ledger_writer_and_the_directory_lock() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let (_stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        let mut daemon = DirLock::take(dir, "serve").unwrap();
        assert!(DirLock::borrow_ledger(dir).unwrap().is_none());
        // `writers` counts the current writers of the ledger, initially the daemon, and `done` counts finished
        // commands.
        let (writers, done) = (std::cell::Cell::new(1), std::cell::Cell::new(0));
        let command = async || {
            let _ledger_lock = lock_ledger(dir, "dataset add").await.unwrap();
            assert_eq!(writers.replace(1), 0);
            assert!(DirLock::take(dir, "serve").is_err(), "a second daemon must not get the lock");
            tokio::time::sleep(5 * PAUSE_POLL_INTERVAL).await;
            writers.set(0);
            done.set(done.get() + 1);
        };
        let lending = async {
            while done.get() < 2 {
                requested(dir).await;
                assert!(is_pause_requested(dir));
                writers.set(0);
                assert!(pause(dir, &mut daemon, &mut stop).await);
                assert_eq!(writers.replace(1), 0);
            }
        };
        tokio::join!(command(), command(), lending);
        assert!(!is_requested(dir));
        // A daemon that dies in a pause cannot start again before the command is done.
        daemon.lend_ledger();
        let ledger_lock = DirLock::borrow_ledger(dir).unwrap().unwrap();
        drop(daemon);
        assert!(DirLock::take(dir, "serve").is_err());
        drop(ledger_lock);
        DirLock::take(dir, "serve").unwrap();
    }

    #[tokio::test]
    async fn command_right_after_another_borrows_the_ledger_and_not_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let mut daemon = DirLock::take(dir, "serve").unwrap();
        daemon.lend_ledger();
        let ledger_lock = lock_ledger(dir, "dataset add").await.unwrap();
        assert!(!is_requested(dir) && !daemon.reclaim_ledger(dir).unwrap());
        assert!(is_daemon(&crate::state::lock::held_by(dir).unwrap().unwrap()));
        drop(ledger_lock);
        assert!(daemon.reclaim_ledger(dir).unwrap());
    }

    #[tokio::test]
    async fn stale_request_file_delays_the_daemon_only_briefly() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(REQUEST_FILE), "").unwrap();
        let (_stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        assert!(reacquire(dir.path(), &mut stop).await.unwrap().is_some());
        assert!(!is_requested(dir.path()));
    }
}
