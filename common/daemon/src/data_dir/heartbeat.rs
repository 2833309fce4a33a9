//! Shows other machines that the holder of a lock file is alive, by renewing the file's modification time.
//!
//! Some mounts keep every kind of lock on one machine, such as NFS with `nolock` and Lustre with `localflock`. The heartbeat stops
//! with its process, so nobody has to remove a lock after a crash. It needs clocks that agree within a few seconds.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

/// The time between two renewals.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time without a renewal after which the holder counts as dead.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How far a holder that stops sets the time back, so that no other machine waits for [`TIMEOUT`].
const STOPPED_AGE: Duration = Duration::from_secs(3600);

/// The time between two looks at another holder's file.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Renews a file's modification time until it is dropped.
#[derive(Debug)]
pub struct Heartbeat(Option<(Sender<()>, JoinHandle<()>)>);

impl Heartbeat {
    /// Starts to renew the file at `path`.
    ///
    /// # Errors
    /// If the file cannot be opened, or no thread can be started.
    pub fn start(path: &Path) -> io::Result<Self> {
        let file = tributary_files::open_private(path)?;
        let (running, stopped) = channel::<()>();
        // Errors are ignored, because the locks still hold and the next renewal may succeed.
        let beat = move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                _ = file.set_modified(SystemTime::now());
            }
            _ = file.set_modified(SystemTime::now() - STOPPED_AGE);
        };
        let thread = std::thread::Builder::new().name("heartbeat".into()).spawn(beat)?;
        Ok(Self(Some((running, thread))))
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            _ = thread.join();
        }
    }
}

/// Whether a process renews the file at `path`. It waits for the next renewal, or until ten seconds have passed since the last.
pub fn is_beating(path: &Path) -> bool {
    let (started, first) = (Instant::now(), read_recent_time(path));
    while first.is_some() && started.elapsed() < TIMEOUT {
        std::thread::sleep(POLL_INTERVAL);
        let latest = read_recent_time(path);
        if latest != first {
            return latest.is_some();
        }
    }
    false
}

/// Returns the modification time if it is within [`TIMEOUT`] of now. Opening the file makes NFS refresh its cached attributes.
fn read_recent_time(path: &Path) -> Option<SystemTime> {
    let modified = File::open(path).ok()?.metadata().ok()?.modified().ok()?;
    let distance = modified.elapsed().unwrap_or_else(|future| future.duration());
    (distance < TIMEOUT).then_some(modified)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_beats_until_its_holder_stops_or_dies() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        assert!(!is_beating(&path));
        let heartbeat = Heartbeat::start(&path).unwrap();
        assert!(is_beating(&path));
        drop(heartbeat);
        assert_eq!(read_recent_time(&path), None);
        // A holder that is killed leaves the time of its last renewal.
        let last_renewal = SystemTime::now() - (TIMEOUT - 3 * POLL_INTERVAL);
        File::open(&path).unwrap().set_modified(last_renewal).unwrap();
        assert!(!is_beating(&path));
    }
}
