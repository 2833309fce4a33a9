//! What a running daemon tells other processes about itself, in a file of the data directory.
//!
//! The file is only for operators and monitoring. The node bases none of its decisions on it, and only the data
//! directory's lock shows whether a daemon is running. Its contents must not depend on dataset records, contributions or keys.

use std::path::Path;

use serde::{Deserialize, Serialize};
use tributary_wire::summary::JobProgress;

use super::{disk, lock};
use crate::engine::BlockedJob;

/// The status file's name in the data directory.
pub const FILE: &str = "daemon.json";

/// The contents of the file. A field must keep its name and meaning, because a command from a newer software version
/// may read the file of an older daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DaemonStatus {
    /// When the daemon started, RFC 3339.
    pub started: String,
    /// Whether there is a session with the aggregator.
    pub connected: bool,
    /// Time of the last change of `connected`, in RFC 3339 format.
    pub since: String,
    /// Why there is no session, if that is known.
    pub problem: Option<String>,
    /// The kind of `problem`, if it lasts until the operator acts.
    pub stoppage: Option<Stoppage>,
    /// Why the node is idle although it is connected.
    pub waits: Option<String>,
    /// The problem with the policy file and its remedy, if any.
    pub policy: Option<String>,
    /// The aggregator's summaries of the training jobs that are in progress or waiting here.
    pub jobs: Vec<JobProgress>,
    /// The jobs that wait for the operator.
    pub blocked_jobs: Vec<BlockedJob>,
    /// The identifiers of the offered jobs whose records the node is reading or preparing.
    pub starting_jobs: Vec<String>,
}

/// What keeps the whole node away from the aggregator until its operator acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stoppage {
    /// The data directory cannot be written.
    Disk,
    /// The copy of the budget ledger cannot be brought up to date.
    LedgerCopy,
    /// The node cannot be opened without a valid policy.
    Policy,
    /// Another copy of the node may have spent budget.
    Halt,
    /// A certificate is unusable, or the aggregator refuses the node.
    Session,
}

impl DaemonStatus {
    /// Reads a data directory's status file. Returns `None` if it is missing or unreadable.
    pub fn read(data_dir: &Path) -> Option<Self> {
        serde_json::from_str(&std::fs::read_to_string(data_dir.join(FILE)).ok()?).ok()
    }

    /// Returns the status of a daemon that is known to run. If it could not write its file, the disk may be full, which
    /// this process can check.
    pub fn read_or_diagnose(data_dir: &Path) -> Self {
        Self::read(data_dir).unwrap_or_else(|| {
            let problem = disk::problem(data_dir);
            Self { stoppage: problem.as_ref().map(|_| Stoppage::Disk), problem, ..Self::default() }
        })
    }

    /// Returns the daemon's status, or an empty one if no daemon runs.
    pub(crate) fn read_if_running(data_dir: &Path) -> Self {
        let holder = lock::held_by(data_dir).ok().flatten();
        if holder.is_some_and(|holder| lock::is_daemon(&holder)) {
            Self::read_or_diagnose(data_dir)
        } else {
            Self::default()
        }
    }
}
