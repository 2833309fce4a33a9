//! Determines from another process whether the daemon is running and connected, and implements `tributary node health`.
//!
//! This module opens no database or connection. The data directory's lock shows whether the daemon runs, and the
//! daemon's status file supplies all other details.

use anyhow::bail;
use tributary_arguments::Wait;
use tributary_daemon::waiting::{Progress, wait_until};
use tributary_job::Job;
use tributary_wire::summary::{JobProgress, JobSummary};

use crate::data_dir::DataDir;
use crate::engine::StoredJob;
use crate::state::daemon_status::DaemonStatus;
use crate::state::lock;

/// The state of the daemon, as seen by another process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Daemon {
    /// The daemon is not running. The value names the command that holds the directory's lock, if any.
    Down(Option<String>),
    /// The daemon is running and reports this status.
    Running(DaemonStatus),
}

impl Daemon {
    /// Reads the lock and the status file.
    pub(crate) fn probe(dir: &DataDir) -> anyhow::Result<Self> {
        Ok(match lock::held_by(dir.path())? {
            Some(holder) if lock::is_daemon(&holder) => {
                Self::Running(DaemonStatus::read_or_diagnose(dir.path()))
            }
            other => Self::Down(other),
        })
    }

    /// Returns the aggregator's current reports on this node's training jobs.
    pub(crate) fn jobs(&self) -> &[JobProgress] {
        match self {
            Self::Running(status) if status.connected => &status.jobs,
            _ => &[],
        }
    }

    /// Returns a line for each job that has not begun here because this node is reading or preparing its records.
    pub(crate) fn describe_preparations(&self) -> Vec<String> {
        let Self::Running(status) = self else { return Vec::new() };
        let describe = |job| format!("job {job} is starting: this node is preparing the records");
        status.starting_jobs.iter().map(describe).collect()
    }

    /// Returns the summary of a training job in progress. Without a report from the aggregator, it has only the round
    /// that this node has reached.
    pub(crate) fn job_summary(&self, job: &StoredJob) -> Option<JobSummary> {
        let hash = hex::encode(job.hash());
        if let Some(report) = self.jobs().iter().find(|report| report.hash == hash) {
            return Some(report.summary.clone());
        }
        let planned = Job::from_canonical(&job.manifest).ok().filter(|_| !job.is_query())?;
        let round = match &job.state {
            Some((state, _)) => planned.plan().read_state(state).ok()?.completed,
            None => 0,
        };
        Some(JobSummary { round, rounds: planned.plan().rounds, ..JobSummary::default() })
    }

    /// Returns a one-line summary for the operator.
    pub(crate) fn summary(&self) -> String {
        match self {
            Self::Down(None) => "the daemon is not running".to_owned(),
            Self::Down(Some(holder)) => format!("the daemon is not running; {holder} is using the data directory"),
            Self::Running(status) if status.connected => {
                format!("the daemon is running; session with the aggregator since {}", status.since)
            }
            // The daemon is an older version, or could not write its status file.
            Self::Running(status) if status.since.is_empty() => match &status.problem {
                Some(problem) => format!("the daemon is running but paused: {problem}"),
                None => "the daemon is running but has not reported whether it has a session; see its log"
                    .to_owned(),
            },
            Self::Running(DaemonStatus { since, problem, .. }) => format!(
                "the daemon is running; no session with the aggregator since {since}: {}",
                problem.as_deref().unwrap_or("the daemon has just begun to connect")
            ),
        }
    }

    /// Checks that the daemon is running, is connected to the aggregator and reports no error in its policy file.
    ///
    /// # Errors
    /// Describes the problem and its remedy.
    pub(crate) fn check_health(&self) -> anyhow::Result<()> {
        match self {
            Self::Down(_) => bail!(
                "{}: start it with `systemctl start agency-node` or `tributary node serve`",
                self.summary()
            ),
            // `policy` holds the policy file's error, if there is one.
            Self::Running(DaemonStatus { connected: true, policy: None, .. }) => Ok(()),
            Self::Running(DaemonStatus { connected: true, policy: Some(problem), .. }) => {
                bail!("{problem}")
            }
            Self::Running(_) => bail!("{}", self.summary()),
        }
    }

    /// Returns the status as JSON.
    pub(crate) fn json(&self) -> serde_json::Value {
        let status = match self {
            Self::Down(_) => None,
            Self::Running(status) => Some(status),
        };
        let connected = status.is_some_and(|status| status.connected);
        serde_json::json!({
            "running": status.is_some(),
            "started": status.map(|status| &status.started),
            "connected": connected,
            "since": status.map(|status| &status.since),
            "problem": status.and_then(|status| status.problem.as_ref()),
            "waits": status.and_then(|status| status.waits.as_ref()),
            "policy": status.and_then(|status| status.policy.as_ref()),
        })
    }
}

/// Reports by exit code whether the daemon is running and, unless `alive` is set, has a session with the aggregator and
/// a usable policy.
pub(crate) fn health(dir: &DataDir, alive: bool) -> anyhow::Result<()> {
    match Daemon::probe(dir)? {
        Daemon::Running(_) if alive => Ok(()),
        daemon => daemon.check_health(),
    }
}

/// With `--wait`, waits until [`health`] succeeds.
pub(crate) async fn await_health(dir: &DataDir, alive: bool, wait: Wait) -> anyhow::Result<()> {
    wait_until(wait, async || Ok(Progress::from_check(health(dir, alive)))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::status_file::StatusFile;

    #[test]
    fn only_a_daemon_with_a_session_is_healthy() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        assert!(health(&dir, true).unwrap_err().to_string().contains("is not running"));
        let command = dir.lock("dataset add").unwrap();
        let error = health(&dir, true).unwrap_err().to_string();
        assert!(error.contains("dataset add"), "{error}");
        drop(command);

        let _daemon = dir.lock("serve").unwrap();
        health(&dir, true).unwrap();
        assert!(health(&dir, false).unwrap_err().to_string().contains("has not reported"));
        let status_file = StatusFile::new(dir.path());
        status_file.offline("connection refused", None);
        assert!(health(&dir, false).unwrap_err().to_string().contains("connection refused"));
        status_file.connected();
        health(&dir, false).unwrap();
        status_file.policy(Some("no policy at x"));
        assert_eq!(health(&dir, false).unwrap_err().to_string(), "no policy at x");
        health(&dir, true).unwrap();
        status_file.policy(None);
        let json = Daemon::probe(&dir).unwrap().json();
        assert!(json["running"] == true && json["connected"] == true, "{json}");
    }
}
