//! Forces a takeover in a clustered aggregator: the process that runs a job (its owner) stays killed or suspended until
//! another process has taken over the job.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tributary_launcher::{Federation, JobStatus, State};

use tributary_launcher::interrupt;

/// Timeout for a takeover.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// Forces a takeover and returns the seconds from stopping the owner to the next certified round, or `None` if the job
/// has no owner or has already ended. With `freeze`, the owner is suspended instead of killed.
pub fn force(processes: &mut Federation, job: &str, freeze: bool) -> Result<Option<f64>> {
    // A process that has just been restarted is still registered as the owner of its jobs. Suspending it during
    // start-up would make the start-up fail, so first wait until a round has been certified.
    if !is_open(next_round(processes, job, Instant::now())?.1.state) {
        return Ok(None);
    }
    let Some(owner) = processes.owner(job)? else { return Ok(None) };
    if freeze {
        processes.freeze(owner, true)?
    } else {
        _ = processes.kill(owner)?;
    }
    let started_at = Instant::now();
    // Wait briefly, so that a round that the old owner was still writing is not mistaken for the new owner's first
    // round.
    interrupt::sleep(POLL)?;
    let (before, _) = next_round(processes, job, started_at)?;
    let seconds = started_at.elapsed().as_secs_f64();
    if freeze {
        processes.freeze(owner, false)?
    } else {
        processes.start(owner)?
    }
    Ok(is_open(before.state).then_some(seconds))
}

/// Waits until the job has completed another round or has ended. Returns the job's status before and after the wait.
fn next_round(processes: &Federation, job: &str, since: Instant) -> Result<(JobStatus, JobStatus)> {
    let before = processes.status(job)?;
    let mut current = before.clone();
    while current.round == before.round && is_open(current.state) {
        ensure!(
            since.elapsed() < TAKEOVER_TIMEOUT,
            "no aggregator process has resumed {job}: {current:?}"
        );
        interrupt::sleep(POLL)?;
        current = processes.status(job)?;
    }
    Ok((before, current))
}

fn is_open(state: State) -> bool {
    matches!(state, State::Waiting | State::Training)
}
