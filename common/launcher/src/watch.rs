//! Polls a job's status in a federation of real processes, and detects a stalled job or an exited process.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::{Federation, JobStatus, State};

/// Detects that no round has finished for too long.
pub struct StallDetector {
    job: String,
    stall_timeout: Duration,
    round: u32,
    /// When `round` last changed or, before its first change, when the detector was created.
    since: Instant,
}

impl StallDetector {
    /// Starts watching a job.
    pub fn new(job: &str, stall_timeout: Duration) -> Self {
        Self { job: job.to_owned(), stall_timeout, round: 0, since: Instant::now() }
    }

    /// Returns the job's status. Fails if the job is stuck or a process has exited unexpectedly.
    pub fn status(&mut self, federation: &mut Federation) -> Result<JobStatus> {
        federation.expect_running()?;
        let status = federation.status(&self.job)?;
        let is_open = matches!(status.state, State::Waiting | State::Training);
        if !(is_open && self.is_stuck(Instant::now(), status.round)) {
            return Ok(status);
        }
        let JobStatus { round, waiting_for, missing, reason, .. } = status;
        let (job, seconds) = (&self.job, self.stall_timeout.as_secs());
        let (waiting_for, missing) = (waiting_for.join(" "), missing.join(" "));
        Err(federation.failure(&format!(
            "has finished no round of {job} for {seconds} s after round {round} (waiting for: {waiting_for}; not connected: \
             {missing}; {reason})"
        )))
    }

    fn is_stuck(&mut self, now: Instant, round: u32) -> bool {
        if round != self.round {
            (self.round, self.since) = (round, now);
        }
        now.duration_since(self.since) >= self.stall_timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_never_ends_is_noticed() {
        let stall = Duration::from_secs(180);
        let mut watch = StallDetector::new("job", stall);
        let start = watch.since;
        assert!(!watch.is_stuck(start + stall / 2, 0));
        assert!(!watch.is_stuck(start + stall, 1));
        assert!(!watch.is_stuck(start + stall * 3 / 2, 1));
        assert!(watch.is_stuck(start + stall * 2, 1));
    }
}
