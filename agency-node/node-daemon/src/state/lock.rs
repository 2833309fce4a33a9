//! The advisory lock that allows one writer per data directory and is released when its process exits.
//!
//! Two daemons on one directory would each keep a budget ledger in memory and miss the other daemon's charges. A second
//! lock controls writing the ledger, and a daemon lends that lock to commands. This module is independent of the
//! directory's contents.

use std::path::{Path, PathBuf};

use tributary_daemon::data_dir::heartbeat::{self, Heartbeat};
use tributary_daemon::data_dir::lock::{self, Lock};
use tributary_daemon::machine::host_name;

/// File inside the data directory that is locked; it contains the command name and process ID of the lock's holder,
/// and on a second line the boot ID and the name of its machine.
pub const FILE: &str = "node.lock";

/// Empty file that is locked by the process that may write the budget ledger and the list of datasets.
const LEDGER_LOCK_FILE: &str = "book.lock";

/// The description of a holder that has not written its name into the lock file.
const UNKNOWN_HOLDER: &str = "another process";

/// Number of attempts to take the lock. One is not enough, because a process that only checks who holds the lock also
/// takes the lock briefly.
const TRIES: u32 = 11;

/// The lock, held until it is dropped or the process ends.
#[derive(Debug)]
pub struct DirLock {
    /// The directory lock. `None` for a command that has only borrowed the ledger lock from a running daemon.
    /// Its heartbeat comes first, so that it ends while the lock is still held.
    _directory: Option<(Heartbeat, Lock)>,
    /// The ledger lock; `None` while the daemon has lent it to a command.
    ledger: Option<Lock>,
}

/// A failure to take the lock.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the directory lock or the ledger lock.
    #[error(
        "{path} is in use by {holder}: stop that process first (if it is the daemon, stop the daemon, run \
         this command, and restart the daemon)"
    )]
    Held {
        /// The data directory.
        path: PathBuf,
        /// The holder's description of itself.
        holder: String,
    },
    /// A process on another machine holds the directory lock.
    #[error(
        "{path} is in use on the machine {host}, and its database cannot be shared between machines: run this command \
         there (under Slurm, with `srun --overlap --jobid JOB`), or while the node is stopped"
    )]
    Elsewhere {
        /// The data directory.
        path: PathBuf,
        /// The name of the holder's machine.
        host: String,
    },
    /// A file system error.
    #[error("lock file {path}: {source}")]
    Io {
        /// The lock file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
}

impl DirLock {
    /// Removes the directory, if it holds nothing but the lock's files.
    pub fn remove_with_empty_directory(self, dir: &Path) {
        let files = [FILE, LEDGER_LOCK_FILE];
        if std::fs::read_dir(dir).is_ok_and(|entries| entries.count() <= files.len()) {
            let _ = files.map(|name| std::fs::remove_file(dir.join(name)));
            let _ = std::fs::remove_dir(dir);
        }
    }

    /// Takes both the directory lock and the ledger lock, and names `command` as their holder. It retries briefly, but
    /// does not wait for a holder to finish.
    ///
    /// # Errors
    /// [`LockError::Held`] names the holder.
    pub fn take(dir: &Path, command: &str) -> Result<Self, LockError> {
        let path = dir.join(FILE);
        let (name, process) = (holder_name(command), std::process::id());
        let text = format!("{name} (process {process})\n{} {}", boot_id(), host_name());
        let acquire = || -> std::io::Result<_> {
            if read_remote_holder(&path).is_some() {
                return Ok(None);
            }
            let lock = Lock::acquire(&path, TRIES, text.as_bytes())?;
            lock.map(|lock| Ok((Heartbeat::start(&path)?, lock))).transpose()
        };
        match acquire() {
            Ok(Some(lock)) => match lock_ledger(dir, TRIES)? {
                Some(ledger) => Ok(Self { _directory: Some(lock), ledger: Some(ledger) }),
                None => {
                    let holder = "a command that changes datasets or budgets".to_owned();
                    Err(LockError::Held { path: dir.to_owned(), holder })
                }
            },
            Ok(None) => {
                let holder = held_by(dir)?.unwrap_or_else(|| UNKNOWN_HOLDER.to_owned());
                Err(LockError::Held { path: dir.to_owned(), holder })
            }
            Err(source) => Err(LockError::Io { path, source }),
        }
    }

    /// Takes only the ledger lock, if the daemon has lent it.
    ///
    /// # Errors
    /// Fails if the lock file cannot be accessed.
    pub fn borrow_ledger(dir: &Path) -> Result<Option<Self>, LockError> {
        Ok(lock_ledger(dir, 1)?.map(|ledger| Self { _directory: None, ledger: Some(ledger) }))
    }

    /// Releases the ledger lock so that a command can take it. This process must not write to the ledger until
    /// [`Self::reclaim_ledger`] succeeds.
    pub fn lend_ledger(&mut self) {
        self.ledger = None;
    }

    /// Tries to retake the ledger lock, and returns whether that succeeded.
    ///
    /// # Errors
    /// Fails if the lock file cannot be accessed.
    pub fn reclaim_ledger(&mut self, dir: &Path) -> Result<bool, LockError> {
        self.ledger = lock_ledger(dir, 1)?;
        Ok(self.ledger.is_some())
    }
}

fn lock_ledger(dir: &Path, tries: u32) -> Result<Option<Lock>, LockError> {
    let path = dir.join(LEDGER_LOCK_FILE);
    Lock::acquire(&path, tries, &[]).map_err(|source| LockError::Io { path, source })
}

/// Returns the description of the process that holds a data directory, if any.
///
/// # Errors
/// Fails if the lock file cannot be accessed.
pub fn held_by(dir: &Path) -> Result<Option<String>, LockError> {
    Ok(read_holder(dir)?.map(|text| text.lines().next().unwrap_or(UNKNOWN_HOLDER).to_owned()))
}

/// Refuses a directory on a shared file system while a process on another machine holds it. SQLite's write-ahead log
/// coordinates processes through shared memory, so a second machine could damage the budget ledger.
///
/// # Errors
/// [`LockError::Elsewhere`], or if the lock file cannot be accessed.
pub fn require_same_machine(dir: &Path) -> Result<(), LockError> {
    match other_machine(&read_holder(dir)?.unwrap_or_default()) {
        Some(host) => Err(LockError::Elsewhere { path: dir.to_owned(), host: host.to_owned() }),
        None => Ok(()),
    }
}

fn read_holder(dir: &Path) -> Result<Option<String>, LockError> {
    let path = dir.join(FILE);
    match lock::read_holder(&path) {
        Ok(Some(content)) => Ok(Some(String::from_utf8(content).unwrap_or_default())),
        Ok(None) => Ok(read_remote_holder(&path)),
        Err(source) => Err(LockError::Io { path, source }),
    }
}

/// Returns the description of a living holder on another machine, whose locks the file system may not show here.
fn read_remote_holder(path: &Path) -> Option<String> {
    let holder = String::from_utf8(lock::read_last_holder(path)).ok()?;
    (other_machine(&holder).is_some() && heartbeat::is_beating(path)).then_some(holder)
}

/// Returns the name of the machine in a holder's description, unless it is this machine or unknown.
fn other_machine(holder: &str) -> Option<&str> {
    let ((boot, host), own) = (holder.lines().nth(1)?.split_once(' ')?, boot_id());
    (boot != own && !boot.is_empty() && !own.is_empty()).then_some(host)
}

/// Identifies the running kernel, which containers share although their host names differ. It is empty if it is hidden.
fn boot_id() -> String {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    id.unwrap_or_default().trim().to_owned()
}

/// Returns whether a holder is the daemon. An unknown holder is assumed to be the daemon, because the daemon holds the
/// lock longest.
pub fn is_daemon(holder: &str) -> bool {
    holder.starts_with(&holder_name("serve")) || holder == UNKNOWN_HOLDER
}

/// How a command names itself in the lock file. Other versions parse this text, so it must not change.
fn holder_name(command: &str) -> String {
    format!("`agency-node {command}`")
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use tributary_daemon::data_dir::lock::RETRY_INTERVAL;

    use super::*;

    #[test]
    fn second_writer_gets_an_error_that_names_the_lock_holder() {
        let dir = tempfile::tempdir().unwrap();
        let first = DirLock::take(dir.path(), "serve").unwrap();
        let error = DirLock::take(dir.path(), "dataset add").unwrap_err().to_string();
        let process = std::process::id().to_string();
        assert!(error.contains("agency-node serve") && error.contains(&process), "{error}");
        assert!(error.contains("stop the daemon"), "{error}");
        drop(first);
        DirLock::take(dir.path(), "job abandon").unwrap();
    }

    #[test]
    fn a_directory_is_refused_only_while_another_machine_holds_it() {
        let dir = tempfile::tempdir().unwrap();
        let daemon = DirLock::take(dir.path(), "serve").unwrap();
        require_same_machine(dir.path()).unwrap();
        let write = |text: &str| std::fs::write(dir.path().join(FILE), text).unwrap();
        write("`agency-node serve` (process 7)");
        require_same_machine(dir.path()).unwrap();
        write("`agency-node serve` (process 7)\nanother-boot gpu17");
        let error = require_same_machine(dir.path()).unwrap_err().to_string();
        assert!(error.contains("machine gpu17"), "{error}");
        assert_eq!(held_by(dir.path()).unwrap().unwrap(), "`agency-node serve` (process 7)");
        drop(daemon);
        // A process that another test has just forked may still share the lock.
        while held_by(dir.path()).unwrap().is_some() {
            std::thread::sleep(RETRY_INTERVAL);
        }
        require_same_machine(dir.path()).unwrap();
    }

    #[test]
    fn another_machine_is_noticed_where_the_file_system_shares_no_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let remote = Heartbeat::start(&path).unwrap();
        std::fs::write(&path, "`agency-node serve` (process 7)\nanother-boot gpu17").unwrap();
        assert!(matches!(require_same_machine(dir.path()), Err(LockError::Elsewhere { .. })));
        let error = DirLock::take(dir.path(), "serve").unwrap_err().to_string();
        assert!(error.contains("(process 7)"), "{error}");
        drop(remote);
        require_same_machine(dir.path()).unwrap();
        DirLock::take(dir.path(), "serve").unwrap();
    }

    #[test]
    fn probing_reports_the_holder_and_blocks_no_writer() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(held_by(dir.path()).unwrap(), None, "a new directory has no holder");
        let daemon = DirLock::take(dir.path(), "serve").unwrap();
        assert!(is_daemon(&held_by(dir.path()).unwrap().unwrap()));
        drop(daemon);
        let command = DirLock::take(dir.path(), "dataset add").unwrap();
        assert!(!is_daemon(&held_by(dir.path()).unwrap().unwrap()));
        drop(command);
        assert_eq!(held_by(dir.path()).unwrap(), None);
        // A check for the lock's holder takes the lock only briefly, so a process that arrives during that check waits
        // instead of failing.
        let probe = File::open(dir.path().join(FILE)).unwrap();
        probe.try_lock_shared().unwrap();
        let release_thread = std::thread::spawn(move || {
            std::thread::sleep(RETRY_INTERVAL);
            drop(probe);
        });
        DirLock::take(dir.path(), "serve").unwrap();
        release_thread.join().unwrap();
    }
}
