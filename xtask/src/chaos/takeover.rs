//! Forces a takeover: the process that owns a job stays killed or frozen until another has taken the job.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tributary_launcher::{Federation, JobStatus, State};

use crate::support::interrupt;

/// Timeout for a takeover.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// Forces a takeover and returns the seconds until the next certified round, or `None` if the job has no owner or has
/// already ended.
pub fn force(processes: &mut Federation, job: &str, freeze: bool) -> Result<Option<f64>> {
    // A process that has just been restarted still owns its jobs by name. Frozen in the middle of its start, it would fail
    // to start, so wait until it has certified a round.
    if !is_open(next_round(processes, job, Instant::now())?.1.state) {
        return Ok(None);
    }
    let Some(owner) = processes.owner(job)? else { return Ok(None) };
    if freeze {
        processes.freeze(owner, true)?
    } else {
        _ = processes.kill(owner)?;
    }
    let begun = Instant::now();
    // A write that was in flight may still be stored.
    interrupt::sleep(POLL)?;
    let (before, _) = next_round(processes, job, begun)?;
    let seconds = begun.elapsed().as_secs_f64();
    if freeze {
        processes.freeze(owner, false)?
    } else {
        processes.start(owner)?
    }
    Ok(is_open(before.state).then_some(seconds))
}

/// Waits for the job's next round or its end; returns its status before and after.
fn next_round(processes: &Federation, job: &str, since: Instant) -> Result<(JobStatus, JobStatus)> {
    let before = processes.status(job)?;
    let mut now = before.clone();
    while now.round == before.round && is_open(now.state) {
        ensure!(since.elapsed() < TAKEOVER_TIMEOUT, "no process goes on with {job}: {now:?}");
        interrupt::sleep(POLL)?;
        now = processes.status(job)?;
    }
    Ok((before, now))
}

fn is_open(state: State) -> bool {
    matches!(state, State::Waiting | State::Training)
}
