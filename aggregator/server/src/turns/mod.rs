//! Time-slices jobs that share an agency. A node computes for one job at a time, so only the job that has the *turn*
//! runs attempts. Jobs without a common agency run concurrently.
//!
//! A query waits for at most one attempt of each training job. Consecutive queries get as much time as that attempt
//! took, and training jobs share time about evenly. This module is independent of sessions, tasks and clocks. Times are
//! in milliseconds.

use std::collections::{HashMap, HashSet};

use tributary_coordinator::{Standing, Timeouts};

/// Number of step timeouts after which an unfinished query yields to training.
const STEPS: u64 = 4;

/// While another query waits, an unresponsive agency gets the step timeout divided by this.
const PART: u64 = 4;

/// Returns the maximum time for which queries pause training, apart from finishing a running attempt.
pub(crate) fn longest(timeouts: Timeouts) -> u64 {
    timeouts.step.saturating_mul(STEPS)
}

/// A job that is running or ready to start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Party<'a> {
    pub(crate) id: &'a str,
    pub(crate) agencies: &'a [String],
    pub(crate) is_question: bool,
    /// The job's state; `None` until it has applied the last decision.
    pub(crate) standing: Option<Standing>,
    /// Whether the job is still in the offer phase, before key agreement.
    pub(crate) is_offered: bool,
    /// How long its newest attempt took.
    pub(crate) last_attempt: u64,
}

/// A scheduling decision for one job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// The job gets the turn.
    GoOn,
    /// The job's turn ends after the running attempt.
    Hold,
    /// The job is ready, but waits for this reason.
    Waits(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    Waits,
    Has,
    Ends,
}

#[derive(Debug, Clone, Copy)]
struct Place {
    turn: Turn,
    /// When the job gained or lost the turn.
    since: u64,
    /// Sequence number of that change, which orders changes within one millisecond.
    order: u64,
    /// Whether a query has overtaken the job while it waited.
    is_passed_over: bool,
}

/// The scheduler's state: which jobs have a turn, and since when the others wait.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    places: HashMap<String, Place>,
    changes: u64,
}

impl Turns {
    /// Returns the decisions that are due, by job. Queries in `parties` must be in priority order.
    pub(crate) fn decide(
        &mut self,
        now: u64,
        timeouts: Timeouts,
        parties: &[Party],
    ) -> Vec<(String, Step)> {
        let mut all: Vec<(&Party, Place)> = Vec::new();
        for party in parties {
            let rests = party.standing.is_some_and(|standing| standing != Standing::Running);
            let known = self.places.get(party.id).copied();
            let known = known.filter(|place| place.turn != Turn::Ends || !rests);
            all.push((party, known.unwrap_or_else(|| self.place(Turn::Waits, now))));
        }
        // For each agency: the job that has or is next for its turn, and the query whose keys it holds.
        let (mut taken, mut answers) = (HashMap::new(), HashMap::new());
        for (i, (party, place)) in all.iter().enumerate() {
            let agencies = || party.agencies.iter().map(move |agency| (agency, i));
            if place.turn != Turn::Waits {
                taken.extend(agencies());
            }
            if party.is_question && !party.is_offered {
                answers.extend(agencies());
            }
        }
        let mut steps = Vec::new();
        for i in in_line(&all, now, longest(timeouts)) {
            let party = all[i].0;
            let others = |by: &HashMap<&String, usize>| {
                let others = party.agencies.iter().filter_map(|agency| by.get(agency).copied());
                let mut others: Vec<usize> = others.filter(|other| *other != i).collect();
                others.sort_unstable();
                others.dedup();
                others
            };
            if let Some(other) = others(&answers).first().filter(|_| party.is_question) {
                steps.push((party.id.to_owned(), Step::Waits(why(party, all[*other].0))));
                continue;
            }
            let before = others(&taken);
            // Reserve the agencies against later jobs; otherwise this job could starve.
            for agency in party.agencies {
                taken.entry(agency).or_insert(i);
            }
            for (other, place) in
                before.iter().map(|other| (*other, all[*other].1)).collect::<Vec<_>>()
            {
                let held_for = now.saturating_sub(place.since);
                if place.turn == Turn::Has && gives_way(all[other].0, party, held_for, timeouts) {
                    all[other].1.turn = Turn::Ends;
                    steps.push((all[other].0.id.to_owned(), Step::Hold));
                }
            }
            if let Some(other) = before.first() {
                steps.push((party.id.to_owned(), Step::Waits(why(party, all[*other].0))));
                continue;
            }
            all[i].1 = self.place(Turn::Has, now);
            steps.push((party.id.to_owned(), Step::GoOn));
            if party.is_question {
                pass_over(&mut all, party);
            }
        }
        self.places = all.into_iter().map(|(party, place)| (party.id.to_owned(), place)).collect();
        steps
    }

    fn place(&mut self, turn: Turn, since: u64) -> Place {
        self.changes += 1;
        Place { turn, since, order: self.changes, is_passed_over: false }
    }
}

/// Returns the indices of the ready jobs, in priority order.
fn in_line(all: &[(&Party, Place)], now: u64, longest: u64) -> Vec<usize> {
    let rank = |(i, (party, place)): (usize, &(&Party, Place))| {
        let is_due = place.is_passed_over && now >= place.since + party.last_attempt.min(longest);
        let rank = match party.is_question {
            true => (1, i as u64),
            false => (if is_due { 0 } else { 2 }, place.order),
        };
        (place.turn == Turn::Waits && party.standing == Some(Standing::Ready)).then_some((rank, i))
    };
    let mut line: Vec<_> = all.iter().enumerate().filter_map(rank).collect();
    line.sort_unstable();
    line.into_iter().map(|(_, i)| i).collect()
}

/// Returns whether `job`, which has held the turn for `held_for`, yields it to the job `to`.
fn gives_way(job: &Party, to: &Party, held_for: u64, timeouts: Timeouts) -> bool {
    let Some(standing) = job.standing else { return false };
    match (job.is_question, standing) {
        (_, Standing::Away) => true,
        // Nodes read its table, and would be late for another job's keys.
        (false, Standing::Asking) if job.is_offered && !to.is_question => {
            held_for >= timeouts.train
        }
        (false, Standing::Asking) => true,
        // Its attempt is about to begin.
        (false, Standing::Ready) => false,
        (false, Standing::Running) => {
            let share = to.last_attempt.saturating_sub(job.last_attempt);
            to.is_question || job.last_attempt == 0 || held_for >= share
        }
        (true, Standing::Asking) if to.is_question => held_for >= timeouts.step / PART,
        (true, _) => !to.is_question && held_for >= longest(timeouts),
    }
}

fn pass_over(all: &mut [(&Party, Place)], question: &Party) {
    let asked: HashSet<&String> = question.agencies.iter().collect();
    for (party, place) in all.iter_mut().filter(|(party, _)| !party.is_question) {
        place.is_passed_over |= party.agencies.iter().any(|agency| asked.contains(agency));
    }
}

fn why(job: &Party, other: &Party) -> String {
    match (job.is_question, other.is_question) {
        (_, false) => format!("it begins after the running attempt of job {}", other.id),
        (false, true) => format!("query {} is answered first", other.id),
        (true, true) => format!("job {} runs first", other.id),
    }
}

#[cfg(test)]
mod tests;
