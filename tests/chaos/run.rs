//! Runs overlapping jobs while processes are killed, and checks the results.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tributary_launcher::{JobStatus, Node, State};

use super::ChaosArgs;
use super::draw::{ChaosRng, Victim};
use super::federation::Federation;
use super::job::{self, DATASET};
use super::ledgers::{BudgetLedger, rounds};
use super::model;
use super::objects::Outage;
use super::summary::Summary;
use super::takeover;
use tributary_launcher::StallDetector;
use tributary_launcher::interrupt;

/// The run counts as stuck if a job certifies no round for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum difference of a parameter from the model of the job that ran without faults, allowing for noise and
/// dropouts. A wrong mask makes the sum uniformly random, which gives differences in the thousands.
const MAX_MODEL_DISTANCE: f64 = 20.0;
/// Maximum time between two injected faults, in milliseconds.
const MAX_KILL_INTERVAL_MS: u64 = 700;
/// Maximum time from a kill to the restart, in milliseconds.
const MAX_RESTART_DELAY_MS: u64 = 500;
/// Number of concurrent jobs, equal to a node's default limit.
const CONCURRENT_JOBS: usize = 2;
/// Number of kills per injected object store outage. An outage lasts one second plus up to `MAX_EXTRA_OUTAGE_MS`.
const KILLS_PER_OUTAGE: u32 = 12;
const MAX_EXTRA_OUTAGE_MS: u64 = 6000;
/// Maximum number of injected faults between two certified rounds of a job. Each fault can use up one of the round's 16
/// attempts, so without this limit a slow machine would fail the job although nothing is defective.
const MAX_DISTURBANCES_PER_ROUND: u32 = 6;
const POLL: Duration = Duration::from_millis(60);

/// Runs a job without faults and returns its model.
pub fn run_undisturbed(federation: &mut Federation, rounds: u32) -> Result<Vec<f32>> {
    let id = federation.submit(&job::text(0, rounds))?;
    let mut watch = StallDetector::new(&id, STALL_TIMEOUT);
    loop {
        let status = watch.status(&mut federation.processes)?;
        match status.state {
            State::Done => break,
            State::Failed => bail!("the fault-free reference job failed: {}", status.reason),
            _ => interrupt::sleep(POLL)?,
        }
    }
    let (folder, verification_error) = federation.export_and_verify(&id)?;
    if let Some(verification_error) = verification_error {
        bail!("the fault-free reference job does not verify: {verification_error}");
    }
    model::parameters(&folder.join("model.safetensors"))
}

/// An unfinished job that is subject to fault injection.
struct OpenJob {
    id: String,
    watch: StallDetector,
    /// Number of certified rounds at the last poll.
    round: u32,
    /// Whether the job has certified a round while another job was also training.
    has_overlapped: bool,
    /// Faults injected since the job's last certified round.
    disturbances: u32,
}

/// Runs jobs until the requested number of processes has been killed, and adds the results to `summary`. `reference`
/// holds the model parameters of the job that ran without faults.
pub fn run_disturbed(
    federation: &mut Federation,
    args: &ChaosArgs,
    rng: &mut ChaosRng,
    summary: &mut Summary,
    reference: &[f32],
) -> Result<()> {
    let (started_at, mut submitted) = (Instant::now(), 0);
    let mut open_jobs: Vec<OpenJob> = Vec::new();
    let mut next_fault_at = Instant::now() + rng.millis(MAX_KILL_INTERVAL_MS);
    while summary.kills < args.kills || !open_jobs.is_empty() {
        let are_kills_done = summary.kills >= args.kills;
        // Restart killed processes and end any outage: when that is due or, with `true`, immediately.
        federation.revive(are_kills_done)?;
        // Submit the next job only after every unfinished job has certified a round, so that the nodes are asked to
        // accept the new job during another job's training.
        let has_room =
            open_jobs.len() < CONCURRENT_JOBS && open_jobs.iter().all(|job| job.round > 0);
        if has_room && (!are_kills_done || submitted < CONCURRENT_JOBS) {
            submitted += 1;
            let id = federation.submit(&job::text(u32::try_from(submitted)?, args.rounds))?;
            let watch = StallDetector::new(&id, STALL_TIMEOUT);
            open_jobs.push(OpenJob { id, watch, round: 0, has_overlapped: false, disturbances: 0 });
        }
        let are_overlapping = open_jobs.iter().filter(|job| job.round > 0).count() > 1;
        for mut job in std::mem::take(&mut open_jobs) {
            let status = job.watch.status(&mut federation.processes)?;
            if status.round < job.round {
                summary.lost_rounds += u64::from(job.round - status.round);
                let (id, round) = (&job.id, job.round);
                summary
                    .findings
                    .push(format!("{id}: regressed from round {round} to {}", status.round));
            }
            job.has_overlapped |= are_overlapping && status.round > job.round;
            if status.round > job.round {
                job.disturbances = 0;
            }
            job.round = status.round;
            // The evidence of a job that is over cannot be exported during an outage.
            if matches!(status.state, State::Done | State::Failed) && !federation.has_outage() {
                federation.revive(true)?;
                finish(federation, &job, &status, reference, summary)?;
            } else {
                open_jobs.push(job);
            }
        }
        let is_due = !are_kills_done
            && Instant::now() >= next_fault_at
            && open_jobs.iter().all(|job| job.disturbances < MAX_DISTURBANCES_PER_ROUND);
        if let Some(job) = open_jobs.first().filter(|_| is_due) {
            disturb(federation, &job.id, rng, summary)?;
            open_jobs.iter_mut().for_each(|job| job.disturbances += 1);
            next_fault_at = Instant::now() + rng.millis(MAX_KILL_INTERVAL_MS);
        }
        interrupt::sleep(POLL)?;
    }
    let reservations = remaining_reservations(&federation.processes.nodes)?;
    summary.overcharged += reservations.len() as u64;
    summary.findings.extend(reservations);
    summary.seconds = started_at.elapsed().as_secs_f64();
    Ok(())
}

/// Kills processes, forces another aggregator process to take over this job, or makes the object store fail.
fn disturb(
    federation: &mut Federation,
    job: &str,
    rng: &mut ChaosRng,
    summary: &mut Summary,
) -> Result<()> {
    if summary.kills >= KILLS_PER_OUTAGE * summary.outages + KILLS_PER_OUTAGE / 2 {
        let outage =
            if summary.outages.is_multiple_of(2) { Outage::Refuses } else { Outage::Stalls };
        if federation
            .begin_outage(outage, Duration::from_secs(1) + rng.millis(MAX_EXTRA_OUTAGE_MS))?
        {
            summary.outages += 1;
            if outage == Outage::Refuses
                && federation.processes.aggregator.call(&["status"]).is_ok()
            {
                summary.findings.push("`status` succeeds during an object store outage".into());
            }
            return Ok(());
        }
    }
    let victim = rng.victim(federation.processes.nodes.len());
    // A takeover lasts about 15 seconds, so force only one per four aggregator kills.
    let is_due = 4 * summary.takeover_seconds.len() <= summary.kills_of_the_aggregator as usize;
    let is_cluster = federation.processes.cluster.is_some();
    if is_cluster && victim == Victim::Aggregator && is_due && !federation.has_outage() {
        federation.revive(true)?;
        // Every second takeover is forced by suspending the aggregator process that runs the job, instead of killing
        // it.
        let freeze = summary.takeover_seconds.len().is_multiple_of(2);
        summary.takeover_seconds.extend(takeover::force(&mut federation.processes, job, freeze)?);
        return Ok(());
    }
    let killed = federation.kill(victim, rng.millis(MAX_RESTART_DELAY_MS))?;
    summary.kills += killed;
    match victim {
        Victim::Aggregator => summary.kills_of_the_aggregator += killed,
        Victim::All => {
            summary.kills_of_the_aggregator += 1;
            summary.kills_of_all_at_once += 1;
        }
        Victim::Node(_) => {}
    }
    Ok(())
}

/// Checks a finished job and prints its result.
fn finish(
    federation: &Federation,
    job: &OpenJob,
    status: &JobStatus,
    reference: &[f32],
    summary: &mut Summary,
) -> Result<()> {
    let id = &job.id;
    summary.runs += 1;
    summary.overlapping_runs += u32::from(job.has_overlapped);
    summary.rounds += u64::from(status.round);
    if status.state == State::Failed {
        summary.lost_rounds += u64::from(status.rounds.saturating_sub(status.round)).max(1);
        summary.findings.push(format!("{id} failed: {}", status.reason));
    }
    if status.round > 0 {
        check(federation, id, status, reference, summary)?;
    }
    let state = if status.state == State::Done { "done" } else { "FAILED" };
    println!("  {id}: {state}, {} rounds; {} kills so far", status.round, summary.kills);
    Ok(())
}

/// Verifies the evidence and compares it with every agency's budget ledger.
fn check(
    federation: &Federation,
    id: &str,
    status: &JobStatus,
    reference: &[f32],
    summary: &mut Summary,
) -> Result<()> {
    let (round, hash) = (status.round, status.hash.as_deref().context("the job has no hash")?);
    let (folder, verification_error) = federation.export_and_verify(id)?;
    if let Some(verification_error) = verification_error {
        summary.wrong_sums += 1;
        summary.findings.push(format!("{id} does not verify: {verification_error}"));
    }
    let distance =
        model::distance(reference, &model::parameters(&folder.join("model.safetensors"))?);
    summary.model_distance = summary.model_distance.max(distance);
    if distance > MAX_MODEL_DISTANCE {
        summary.wrong_sums += 1;
        summary.findings.push(format!(
            "{id}: a parameter differs by {distance} from the fault-free reference model"
        ));
    }
    let job_log =
        fs::read_to_string(folder.join("rounds.jsonl")).context("cannot read the job log")?;
    let rounds = rounds(&job_log)?;
    if rounds.len() as u64 != u64::from(round) {
        summary.lost_rounds += u64::from(round).abs_diff(rounds.len() as u64);
        summary.findings.push(format!("{id}: {} of {round} rounds in the job log", rounds.len()));
    }
    let nodes = &federation.processes.nodes;
    let read = |node: &Node| {
        Ok((node.agency().to_owned(), BudgetLedger::parse(&node.export_budget_ledger()?)?))
    };
    let ledgers: Vec<(String, BudgetLedger)> = nodes.iter().map(read).collect::<Result<_>>()?;
    for (agency, ledger) in &ledgers {
        let (overcharges, undercharges) = ledger.check(agency, hash, &rounds);
        summary.attempts += ledger.attempts(hash);
        summary.overcharged += overcharges.len() as u64;
        summary.undercharged += undercharges.len() as u64;
        summary.findings.extend(overcharges);
        summary.findings.extend(undercharges);
    }
    Ok(())
}

/// Returns the privacy budget reservations that remain after the nodes have had time to learn that the jobs ended.
fn remaining_reservations(nodes: &[Node]) -> Result<Vec<String>> {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let mut found = Vec::new();
        for node in nodes {
            let budget = node.budget(DATASET)?;
            let number = |key: &str| budget[key].as_f64();
            let (spent, committed) = number("spent")
                .zip(number("committed"))
                .context("the budget lacks `spent` or `committed`")?;
            if spent != committed {
                found.push(format!(
                    "{}: {committed} spent or reserved, {spent} spent",
                    node.agency()
                ));
            }
        }
        if found.is_empty() || Instant::now() >= deadline {
            return Ok(found);
        }
        interrupt::sleep(POLL)?;
    }
}
