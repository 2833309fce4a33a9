//! Whether the service runs on a data directory: it holds a lock on a file there, which ends with its
//! process, and says in it who it is. Another program on the port has no such lock.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use tributary_daemon::data_dir::lock::{self, Lock, PAUSE};
use tributary_store::Process;

use crate::data_dir::DataDir;
use crate::unix_now;

/// The lock file inside the data directory.
const FILE: &str = "service.lock";

/// Tries of a service that starts, since whoever looks at the lock holds it for an instant, and of somebody who wants to know
/// what it says of itself.
const TRIES: u32 = 100;

/// What the running service says about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Its number at the operating system.
    pub process: u32,
    /// Since when it runs, Unix seconds.
    pub since: i64,
    /// Where it listens.
    pub listen: SocketAddr,
}

/// Held while the service runs.
#[derive(Debug)]
pub struct Running {
    _lock: Lock,
}

impl Running {
    /// Takes the data directory for the service that listens there.
    ///
    /// # Errors
    /// If another one runs on it.
    pub fn begin(dir: &DataDir, listen: SocketAddr) -> anyhow::Result<Self> {
        let path = path(dir);
        let service = Service { process: std::process::id(), since: unix_now(), listen };
        let taken = Lock::take(&path, TRIES, &serde_json::to_vec(&service)?);
        match taken.with_context(|| format!("lock file {}", path.display()))? {
            Some(lock) => Ok(Self { _lock: lock }),
            None => {
                bail!("another `aggregator serve` runs on {}: stop it first", dir.path().display())
            }
        }
    }
}

/// The service that runs on a data directory; `None` if none does.
///
/// # Errors
/// If the lock cannot be looked at.
pub fn service(dir: &DataDir) -> anyhow::Result<Option<Service>> {
    let path = path(dir);
    let at = || format!("lock file {}", path.display());
    let mut tries = 0;
    loop {
        let Some(said) = lock::holder(&path).with_context(at)? else { return Ok(None) };
        match serde_json::from_slice(&said) {
            Ok(service) => return Ok(Some(service)),
            // It has the lock and is about to say who it is.
            Err(_) if tries < TRIES => tries += 1,
            Err(error) => return Err(error).with_context(at),
        }
        std::thread::sleep(PAUSE);
    }
}

fn path(dir: &DataDir) -> PathBuf {
    dir.path().join(FILE)
}

/// The keys in which the processes of a cluster differ although they must be equal, each with the remedy.
pub fn cluster_warnings(processes: &[Process]) -> Vec<String> {
    let Some(oldest) = processes.iter().min_by_key(|process| process.since) else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    for Process { name, authority, release_key, .. } in processes {
        let first = &oldest.name;
        if *authority != oldest.authority {
            warnings.push(format!(
                "{name} and {first} trust other authorities: copy the files ca*.pem from where they were changed last"
            ));
        }
        if *release_key != oldest.release_key {
            warnings.push(format!(
                "{name} and {first} differ in release-key.pem: copy the published one to both"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_seen_while_it_runs_and_keeps_a_second_one_out() {
        let folder = tempfile::tempdir().unwrap();
        let dir = DataDir::at(folder.path());
        let listen: SocketAddr = "127.0.0.1:7443".parse().unwrap();
        assert_eq!(service(&dir).unwrap(), None);
        let running = Running::begin(&dir, listen).unwrap();
        let seen = service(&dir).unwrap().unwrap();
        assert_eq!((seen.process, seen.listen), (std::process::id(), listen));
        let second = Running::begin(&dir, listen).unwrap_err().to_string();
        assert!(second.contains("another `aggregator serve`"), "{second}");
        drop(running);
        assert_eq!(service(&dir).unwrap(), None, "the file is there, and nobody holds it");
        Running::begin(&dir, listen).unwrap();
    }
}
