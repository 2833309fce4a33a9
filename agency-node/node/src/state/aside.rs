//! Hands the budget ledger from a running daemon to a command, so that it has one writer at any time.
//!
//! For a command that appends to the ledger or changes a dataset, the daemon *pauses* between two frames. It lends the
//! ledger lock, keeps its session and in-memory state, and then reads the changes. For any other command it *steps
//! aside* between two rounds. It drops its in-memory state, releases the directory, and then reloads its durable state
//! as after a restart.
//!
//! The command signals the daemon with a request file. This module handles only that file and the locks.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::state::lock::{DirLock, LockError, is_book_held, is_daemon};
use crate::stop::{Stopping, at_once, stop_requested};

/// The request file in the data directory.
const NOTE: &str = "node.wanted";

/// The request file's content if a pause is enough. Earlier daemons step aside regardless of the content.
const PAUSE: &str = "pause";

/// Interval at which each side checks whether the other has finished.
const LOOK: Duration = Duration::from_millis(200);

/// The polling interval during a pause, when other parties are waiting for this node.
const GLANCE: Duration = Duration::from_millis(10);

/// How long a command waits for a pause: the daemon may be training.
const PATIENCE_FOR_PAUSE: Duration = Duration::from_secs(900);

/// How long a command waits for the daemon to step aside. A round or query may have to finish first.
const PATIENCE: Duration = Duration::from_secs(120);

/// A request is considered stale if no process takes the lock within this time.
const LEFT_BEHIND: Duration = Duration::from_secs(3);

/// Locks the directory for a command, asking a running daemon to step aside.
///
/// # Errors
/// As [`DirLock::take`]: for another command at once, for the daemon if it does not step aside in time.
pub async fn take(dir: &Path, command: &str) -> Result<DirLock, LockError> {
    let held = match DirLock::take(dir, command) {
        Err(held @ LockError::Held { .. }) => held,
        had => return had,
    };
    let note = dir.join(NOTE);
    let by_daemon = matches!(&held, LockError::Held { holder, .. } if is_daemon(holder));
    if !by_daemon || tributary_files::save(&note, command.as_bytes(), false).is_err() {
        return Err(held);
    }
    eprintln!("the daemon is running: waiting until it pauses between two rounds");
    let until = Instant::now() + PATIENCE;
    let had = loop {
        match DirLock::take(dir, command) {
            Err(LockError::Held { .. }) if Instant::now() < until => {
                tokio::time::sleep(LOOK).await;
                if !note.exists() {
                    let _ = tributary_files::save(&note, command.as_bytes(), false);
                }
            }
            had => break had,
        }
    };
    let _ = std::fs::remove_file(&note);
    had
}

/// Locks the ledger for a command that appends to it or changes a dataset. Hold the lock only briefly, because a round
/// may be waiting.
///
/// # Errors
/// As [`take`].
pub async fn take_book(dir: &Path, command: &str) -> Result<DirLock, LockError> {
    let has_daemon = crate::state::lock::held_by(dir)?.is_some_and(|holder| is_daemon(&holder));
    if !has_daemon || !can_lend(dir).await? {
        return take(dir, command).await;
    }
    let (note, begun, mut is_said) = (dir.join(NOTE), Instant::now(), false);
    let had = loop {
        // Another command may have removed the shared request file.
        if !note.exists()
            && let Err(error) = tributary_files::save(&note, PAUSE.as_bytes(), false)
            && !note.exists()
        {
            return Err(LockError::Io { path: note, source: std::io::Error::other(error) });
        }
        match DirLock::borrow_book(dir).transpose() {
            Some(had) => break had,
            None if begun.elapsed() > PATIENCE_FOR_PAUSE => break DirLock::take(dir, command),
            None => tokio::time::sleep(GLANCE).await,
        }
        if begun.elapsed() > LEFT_BEHIND && !std::mem::replace(&mut is_said, true) {
            eprintln!("the daemon is busy: waiting until it can pause; see `agency-node status`");
        }
    };
    forget_pause(dir);
    had
}

/// Returns whether the daemon supports lending the ledger. Right after another command, the lock is free until the
/// daemon polls again. An earlier daemon never holds it.
async fn can_lend(dir: &Path) -> Result<bool, LockError> {
    let begun = Instant::now();
    while !is_book_held(dir)? {
        if begun.elapsed() > LEFT_BEHIND {
            return Ok(false);
        }
        tokio::time::sleep(GLANCE).await;
    }
    Ok(true)
}

/// Returns whether a command is waiting for a pause.
pub fn is_pause_wanted(dir: &Path) -> bool {
    std::fs::read(dir.join(NOTE)).is_ok_and(|note| note == PAUSE.as_bytes())
}

/// Waits until a command requests a pause.
pub async fn pause_wanted(dir: &Path) {
    while !is_pause_wanted(dir) {
        tokio::time::sleep(LOOK).await;
    }
}

fn forget_pause(dir: &Path) {
    if is_pause_wanted(dir) {
        let _ = std::fs::remove_file(dir.join(NOTE));
    }
}

/// Lends the ledger until the waiting commands have finished. Returns `false`, without the lock, if the daemon must
/// stop first.
pub async fn pause(dir: &Path, lock: &mut DirLock, stop: &mut Stopping) -> bool {
    lock.lend_book();
    let lent = Instant::now();
    loop {
        tokio::select! {
            () = at_once(stop) => return false,
            () = tokio::time::sleep(GLANCE) => {}
        }
        if is_pause_wanted(dir) && lent.elapsed() < LEFT_BEHIND {
            continue;
        }
        match lock.take_book_back(dir) {
            Ok(true) => {
                // A command that still waits writes it again.
                forget_pause(dir);
                return true;
            }
            Ok(false) => {}
            Err(error) => {
                tracing::error!("{error}; the node does nothing until it has this lock again");
                tokio::time::sleep(LEFT_BEHIND).await;
            }
        }
    }
}

/// Returns whether a command is waiting for the daemon to pause or step aside.
pub fn is_wanted(dir: &Path) -> bool {
    dir.join(NOTE).exists()
}

/// Waits until a command makes such a request.
pub async fn wanted(dir: &Path) {
    while !is_wanted(dir) {
        tokio::time::sleep(LOOK).await;
    }
}

/// Waits, without the lock, until the command is done, and takes the lock again; `None` if the daemon is to stop before.
///
/// # Errors
/// From the file system.
pub async fn wait(dir: &Path, stop: &mut Stopping) -> Result<Option<DirLock>, LockError> {
    let mut idle = Instant::now();
    loop {
        tokio::select! {
            () = stop_requested(stop) => return Ok(None),
            () = tokio::time::sleep(LOOK) => {}
        }
        let is_held = crate::state::lock::held_by(dir)?.is_some();
        if is_held {
            idle = Instant::now();
        } else if is_wanted(dir) && idle.elapsed() < LEFT_BEHIND {
            continue;
        } else {
            let _ = std::fs::remove_file(dir.join(NOTE));
            match DirLock::take(dir, "serve") {
                Err(LockError::Held { .. }) => {}
                had => return had.map(Some),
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
        let (tell, mut stop) = tokio::sync::watch::channel(Stop::No);
        let daemon = DirLock::take(dir, "serve").unwrap();
        assert!(!is_wanted(dir));
        let command = async {
            let lock = take(dir, "dataset add").await.unwrap();
            assert!(!is_wanted(dir));
            tokio::time::sleep(2 * LOOK).await;
            drop(lock);
        };
        let daemon = async {
            wanted(dir).await;
            drop(daemon);
            wait(dir, &mut stop).await.unwrap().unwrap()
        };
        let ((), daemon) = tokio::join!(command, daemon);
        assert!(DirLock::take(dir, "dataset add").is_err());
        // Another command does not yield the lock, and a stopping daemon does not wait for it.
        drop(daemon);
        let other = DirLock::take(dir, "dataset map").unwrap();
        assert!(take(dir, "dataset add").await.is_err() && !is_wanted(dir));
        tell.send_replace(Stop::Drain);
        assert!(wait(dir, &mut stop).await.unwrap().is_none());
        drop(other);
    }

    #[tokio::test]
    async fn in_a_pause_the_book_has_one_writer_and_the_directory_stays_the_daemons() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let (_tell, mut stop) = tokio::sync::watch::channel(Stop::No);
        let mut daemon = DirLock::take(dir, "serve").unwrap();
        assert!(DirLock::borrow_book(dir).unwrap().is_none());
        let (writers, done) = (std::cell::Cell::new(1), std::cell::Cell::new(0));
        let command = async || {
            let _book = take_book(dir, "dataset add").await.unwrap();
            assert_eq!(writers.replace(1), 0);
            assert!(DirLock::take(dir, "serve").is_err(), "a second daemon");
            tokio::time::sleep(5 * GLANCE).await;
            writers.set(0);
            done.set(done.get() + 1);
        };
        let lending = async {
            while done.get() < 2 {
                wanted(dir).await;
                assert!(is_pause_wanted(dir));
                writers.set(0);
                assert!(pause(dir, &mut daemon, &mut stop).await);
                assert_eq!(writers.replace(1), 0);
            }
        };
        tokio::join!(command(), command(), lending);
        assert!(!is_wanted(dir));
        // A daemon that dies in a pause cannot start again before the command is done.
        daemon.lend_book();
        let book = DirLock::borrow_book(dir).unwrap().unwrap();
        drop(daemon);
        assert!(DirLock::take(dir, "serve").is_err());
        drop(book);
        DirLock::take(dir, "serve").unwrap();
    }

    #[tokio::test]
    async fn a_command_right_after_another_one_asks_for_a_pause_and_no_more() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let mut daemon = DirLock::take(dir, "serve").unwrap();
        daemon.lend_book();
        let lending = async {
            // Let the command check the lock first.
            tokio::task::yield_now().await;
            assert!(daemon.take_book_back(dir).unwrap());
            wanted(dir).await;
            assert!(is_pause_wanted(dir));
            daemon.lend_book();
        };
        let (book, ()) = tokio::join!(take_book(dir, "dataset add"), lending);
        book.unwrap();
    }

    #[tokio::test]
    async fn a_daemon_that_cannot_lend_the_book_has_to_step_aside() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        // Simulate an older daemon, which locks the directory but not the ledger.
        let mut daemon = DirLock::take(dir, "serve").unwrap();
        daemon.lend_book();
        let stepping_aside = async {
            wanted(dir).await;
            assert!(!is_pause_wanted(dir));
            drop(daemon);
        };
        let (lock, ()) = tokio::join!(take_book(dir, "dataset add"), stepping_aside);
        assert!(crate::state::lock::held_by(dir).unwrap().unwrap().contains("dataset add"));
        drop(lock);
    }

    #[tokio::test]
    async fn a_note_that_was_left_behind_keeps_the_daemon_for_a_moment_only() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(NOTE), "").unwrap();
        let (_tell, mut stop) = tokio::sync::watch::channel(Stop::No);
        assert!(wait(dir.path(), &mut stop).await.unwrap().is_some());
        assert!(!is_wanted(dir.path()));
    }
}
