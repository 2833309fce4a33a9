//! Controls the aggregator through its command line: setup, serving, tokens and jobs.

use std::net::{SocketAddr, TcpStream};
use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use crate::{Daemon, Process, free_address};

/// Time limit for the aggregator to start accepting connections.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// An aggregator's data directory and listen address.
#[derive(Debug)]
pub struct Aggregator {
    daemon: Daemon,
    address: SocketAddr,
}

impl Deref for Aggregator {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.daemon
    }
}

impl Aggregator {
    /// Initialises an aggregator in `parent_dir/aggregator`, on a free loopback port.
    pub fn init(program: &Path, parent_dir: &Path, logs: &Path) -> Result<Self> {
        let new = Self::new_uninitialised(program, parent_dir, logs, "aggregator")?;
        new.call(&["init", "--listen", &new.address.to_string(), "--name", "demo"])?;
        Ok(new)
    }

    /// Creates the wrapper for an aggregator in `parent_dir/name` without initialising it.
    pub(crate) fn new_uninitialised(
        program: &Path,
        parent_dir: &Path,
        logs: &Path,
        name: &str,
    ) -> Result<Self> {
        let daemon =
            Daemon::new(&format!("the {name}"), program, parent_dir.join(name), logs, name);
        Ok(Self { daemon, address: free_address()? })
    }

    /// Returns the listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL to which nodes connect.
    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Starts the service and waits until its port accepts connections.
    pub fn serve(&self) -> Result<Process> {
        let mut process = self.start(&mut self.command(&["serve"]))?;
        let what = format!("accept connections on {}", self.address);
        let accepts = |_: &Process| {
            TcpStream::connect_timeout(&self.address, Duration::from_millis(200)).is_ok()
        };
        process.wait_until(&what, STARTUP_TIMEOUT, accepts)?;
        Ok(process)
    }

    /// Creates a one-time enrolment token for an agency.
    pub fn create_token(&self, agency: &str) -> Result<String> {
        self.call_for_id(&["enrol", "token", "--agency", agency])
    }

    /// Submits a job file and returns the job's identifier.
    pub fn submit(&self, job: &Path) -> Result<String> {
        self.call_for_id(&["job", "submit", &job.to_string_lossy()])
    }

    /// Returns the output of `tributary job status --json`.
    pub fn status(&self, job: &str) -> Result<Value> {
        self.json(&["job", "status", job])
    }

    /// Exports a job's evidence, including its manifest, job log and sums, to the directory `out`.
    pub fn export(&self, job: &str, out: &Path) -> Result<()> {
        self.call(&["job", "export", job, "--out", &out.to_string_lossy()]).map(drop)
    }
}
