//! Time-slices jobs that share an agency. A node computes for one job at a time, so only the job that has the *turn*
//! runs attempts. Jobs without a common agency run concurrently.
//!
//! A query waits for at most one attempt of each training job. Queries may then keep overtaking a waiting training job
//! for as long as that job's latest attempt took, up to `max_training_pause`. Training jobs share time about evenly
//! with each other. This module is independent of sessions, tasks and clocks. Times are in milliseconds.

use std::collections::{HashMap, HashSet};

use tributary_coordinator::{Timeouts, TurnReadiness};

/// Time for which an unfinished query may hold the turn before it yields to a training job, as a multiple of the
/// timeout of one protocol step.
const MAX_QUERY_STEPS: u64 = 4;

/// A query that still awaits an agency's reply to the offer of its manifest yields to the next query after holding the
/// turn for `timeouts.step / SILENT_AGENCY_DIVISOR`.
const SILENT_AGENCY_DIVISOR: u64 = 4;

/// Returns the maximum time for which queries pause training, apart from finishing a running attempt.
pub(crate) fn max_training_pause(timeouts: Timeouts) -> u64 {
    timeouts.step.saturating_mul(MAX_QUERY_STEPS)
}

/// A job that is running or ready to start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScheduledJob<'a> {
    pub(crate) id: &'a str,
    pub(crate) agencies: &'a [String],
    pub(crate) is_query: bool,
    /// The job's readiness for a turn; `None` until the job has applied the scheduler's latest `Step`.
    pub(crate) readiness: Option<TurnReadiness>,
    /// Whether the job is still in the offer phase, before key agreement.
    pub(crate) is_offered: bool,
    /// Duration of the job's latest attempt.
    pub(crate) last_attempt_millis: u64,
}

/// A scheduling decision for one job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// The job gets the turn.
    Proceed,
    /// The job's turn ends after the running attempt.
    Yield,
    /// The job is ready, but waits for this reason.
    Blocked(String),
}

/// Whether a job waits for the turn, holds it, or gives it up after its running attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    Waiting,
    Active,
    Ending,
}

#[derive(Debug, Clone, Copy)]
struct TurnState {
    turn: Turn,
    /// When the job gained or lost the turn.
    since: u64,
    /// Sequence number of the job's last gain or loss of the turn, which orders such changes within one millisecond.
    sequence: u64,
    /// Whether a query has overtaken the job while it waited.
    was_overtaken: bool,
}

/// The scheduler's state: which jobs hold a turn, and when each of the others began to wait.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    states: HashMap<String, TurnState>,
    change_count: u64,
}

impl Turns {
    /// Returns the decisions that are due, by job. Queries in `jobs` must be in priority order.
    pub(crate) fn decide(
        &mut self,
        now: u64,
        timeouts: Timeouts,
        jobs: &[ScheduledJob],
    ) -> Vec<(String, Step)> {
        let mut job_states: Vec<(&ScheduledJob, TurnState)> = Vec::new();
        for scheduled in jobs {
            let is_idle =
                scheduled.readiness.is_some_and(|readiness| readiness != TurnReadiness::Running);
            let previous_state = self.states.get(scheduled.id).copied();
            let previous_state =
                previous_state.filter(|state| state.turn != Turn::Ending || !is_idle);
            job_states.push((
                scheduled,
                previous_state.unwrap_or_else(|| self.next_state(Turn::Waiting, now)),
            ));
        }
        // `turn_holders` maps each agency to the job that holds the turn there or gets it next. `active_queries` maps
        // each agency to its query that is past the offer phase, unless that query waits for a node to return.
        let (mut turn_holders, mut active_queries) = (HashMap::new(), HashMap::new());
        for (i, (scheduled, state)) in job_states.iter().enumerate() {
            let agencies = || scheduled.agencies.iter().map(move |agency| (agency, i));
            if state.turn != Turn::Waiting {
                turn_holders.extend(agencies());
            }
            let is_blocked = scheduled.readiness == Some(TurnReadiness::Blocked);
            if scheduled.is_query && !scheduled.is_offered && !is_blocked {
                active_queries.extend(agencies());
            }
        }
        let mut steps = Vec::new();
        for i in ready_order(&job_states, now, max_training_pause(timeouts)) {
            let scheduled = job_states[i].0;
            let other_jobs = |job_by_agency: &HashMap<&String, usize>| {
                let other_jobs = scheduled
                    .agencies
                    .iter()
                    .filter_map(|agency| job_by_agency.get(agency).copied());
                let mut other_jobs: Vec<usize> = other_jobs.filter(|other| *other != i).collect();
                other_jobs.sort_unstable();
                other_jobs.dedup();
                other_jobs
            };
            if let Some(other) = other_jobs(&active_queries).first().filter(|_| scheduled.is_query)
            {
                steps.push((
                    scheduled.id.to_owned(),
                    Step::Blocked(wait_reason(scheduled, job_states[*other].0)),
                ));
                continue;
            }
            let blockers = other_jobs(&turn_holders);
            // Reserve the agencies against jobs of lower priority; otherwise this job could starve.
            for agency in scheduled.agencies {
                turn_holders.entry(agency).or_insert(i);
            }
            for (other, state) in
                blockers.iter().map(|other| (*other, job_states[*other].1)).collect::<Vec<_>>()
            {
                let held_for = now.saturating_sub(state.since);
                if state.turn == Turn::Active
                    && should_yield(job_states[other].0, scheduled, held_for, timeouts)
                {
                    job_states[other].1.turn = Turn::Ending;
                    steps.push((job_states[other].0.id.to_owned(), Step::Yield));
                }
            }
            if let Some(other) = blockers.first() {
                steps.push((
                    scheduled.id.to_owned(),
                    Step::Blocked(wait_reason(scheduled, job_states[*other].0)),
                ));
                continue;
            }
            job_states[i].1 = self.next_state(Turn::Active, now);
            steps.push((scheduled.id.to_owned(), Step::Proceed));
            if scheduled.is_query {
                mark_overtaken(&mut job_states, scheduled);
            }
        }
        self.states = job_states
            .into_iter()
            .map(|(scheduled, state)| (scheduled.id.to_owned(), state))
            .collect();
        steps
    }

    fn next_state(&mut self, turn: Turn, since: u64) -> TurnState {
        self.change_count += 1;
        TurnState { turn, since, sequence: self.change_count, was_overtaken: false }
    }
}

/// Returns the indices of the ready jobs in priority order: training jobs that queries have delayed long enough, then
/// queries, then the other training jobs.
fn ready_order(job_states: &[(&ScheduledJob, TurnState)], now: u64, max_pause: u64) -> Vec<usize> {
    let rank = |(i, (scheduled, state)): (usize, &(&ScheduledJob, TurnState))| {
        let is_due = state.was_overtaken
            && now >= state.since + scheduled.last_attempt_millis.min(max_pause);
        let rank = if scheduled.is_query {
            (1, i as u64)
        } else {
            (if is_due { 0 } else { 2 }, state.sequence)
        };
        (state.turn == Turn::Waiting && scheduled.readiness == Some(TurnReadiness::Ready))
            .then_some((rank, i))
    };
    let mut ranked: Vec<_> = job_states.iter().enumerate().filter_map(rank).collect();
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, i)| i).collect()
}

/// Returns whether `job`, which has held the turn for `held_for`, yields it to `next_job`.
fn should_yield(
    job: &ScheduledJob,
    next_job: &ScheduledJob,
    held_for: u64,
    timeouts: Timeouts,
) -> bool {
    let Some(readiness) = job.readiness else { return false };
    match (job.is_query, readiness) {
        (_, TurnReadiness::Blocked) => true,
        // Nodes are loading the dataset of `job`, and would be late for the key agreement of `next_job`.
        (false, TurnReadiness::AwaitingReplies) if job.is_offered && !next_job.is_query => {
            held_for >= timeouts.train
        }
        (false, TurnReadiness::AwaitingReplies) => true,
        // The job's attempt is about to begin.
        (false, TurnReadiness::Ready) => false,
        (false, TurnReadiness::Running) => {
            // A job with shorter attempts keeps the turn for about as long as one attempt of the next job takes. The
            // attempt time of `job` is subtracted because `job` still finishes its running attempt after it yields.
            let time_slice = next_job.last_attempt_millis.saturating_sub(job.last_attempt_millis);
            next_job.is_query || job.last_attempt_millis == 0 || held_for >= time_slice
        }
        (true, TurnReadiness::AwaitingReplies) if next_job.is_query => {
            held_for >= timeouts.step / SILENT_AGENCY_DIVISOR
        }
        (true, _) => !next_job.is_query && held_for >= max_training_pause(timeouts),
    }
}

/// Marks the training jobs that share an agency with `query` as overtaken by it.
fn mark_overtaken(job_states: &mut [(&ScheduledJob, TurnState)], query: &ScheduledJob) {
    let query_agencies: HashSet<&String> = query.agencies.iter().collect();
    for (scheduled, state) in job_states.iter_mut().filter(|(scheduled, _)| !scheduled.is_query) {
        state.was_overtaken |=
            scheduled.agencies.iter().any(|agency| query_agencies.contains(agency));
    }
}

fn wait_reason(job: &ScheduledJob, other: &ScheduledJob) -> String {
    match (job.is_query, other.is_query) {
        (_, false) => format!("this job begins after the running attempt of job {}", other.id),
        (false, true) => format!("query {} is answered first", other.id),
        (true, true) => format!("job {} runs first", other.id),
    }
}

#[cfg(test)]
mod tests;
