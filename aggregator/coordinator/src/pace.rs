//! Measures how fast a job advances, from snapshots of its progress.
//!
//! The measurement uses only what a job's status shows anyway. It yields a mean over rounds and at most one agency's
//! name, never an agency's time in a round, which may depend on the records that it sampled.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tributary_wire::reasons::PauseReason;

use crate::progress::{JobPhase, Progress};

/// The number of recent rounds that count.
const RECENT_ROUNDS: usize = 20;

/// No agency is named as the slowest on the evidence of fewer rounds, or of less time.
const MIN_EVIDENCE: (usize, Duration) = (5, Duration::from_secs(5));

/// The recent rounds of a job.
#[derive(Debug, Default)]
pub struct Pace {
    /// The last snapshot, and its time.
    last: Option<(Duration, Progress)>,
    running: Round,
    recent: VecDeque<Round>,
}

#[derive(Debug, Default)]
struct Round {
    duration: Duration,
    /// For each agency, the time for which the round waited for nobody else.
    awaited: BTreeMap<String, Duration>,
    /// The part of that time in which vectors were moving.
    awaited_transfers: BTreeMap<String, Duration>,
}

impl Pace {
    /// Takes a snapshot into account, and returns it with the pace. `now` is a monotonic time.
    pub fn measure(&mut self, now: Duration, progress: Progress) -> Progress {
        if let Some((then, last)) = self.last.replace((now, progress.clone())) {
            let elapsed = now.saturating_sub(then);
            // Taking turns with another job slows the remaining rounds too, whereas an outage does not.
            let takes_turns = last.phase == JobPhase::Waiting
                && last.held_since.is_none()
                && matches!(last.pause, Some(PauseReason::Turn | PauseReason::NextAttempt));
            if last.phase == JobPhase::Round || takes_turns {
                self.running.duration += elapsed;
            }
            if let (JobPhase::Round, [agency]) = (progress.phase, progress.waiting_for.as_slice()) {
                *self.running.awaited.entry(agency.clone()).or_default() += elapsed;
                if progress.is_transferring {
                    *self.running.awaited_transfers.entry(agency.clone()).or_default() += elapsed;
                }
            }
            if progress.round > last.round {
                self.recent.push_front(std::mem::take(&mut self.running));
                self.recent.truncate(RECENT_ROUNDS);
            }
        }
        let total: Duration = self.recent.iter().map(|round| round.duration).sum();
        let mean = total.checked_div(self.recent.len() as u32).filter(|mean| !mean.is_zero());
        let round_millis = mean.and_then(|mean| u64::try_from(mean.as_millis()).ok());
        let slowest = self.slowest(total);
        let slowest_is_link = slowest.as_ref().is_some_and(|agency| self.is_link(agency));
        Progress { round_millis, slowest, slowest_is_link, ..progress }
    }

    /// Whether the recent rounds have waited for an agency's transfers more than for its computing.
    fn is_link(&self, agency: &str) -> bool {
        let all: Duration = self.recent.iter().filter_map(|round| round.awaited.get(agency)).sum();
        let transfers: Duration =
            self.recent.iter().filter_map(|round| round.awaited_transfers.get(agency)).sum();
        transfers > all / 2
    }

    /// Returns the agency for which the recent rounds waited alone for most of their `total` time. Each round counts for
    /// at most the mean, so that a single long round names nobody.
    fn slowest(&self, total: Duration) -> Option<String> {
        if self.recent.len() < MIN_EVIDENCE.0 || total < MIN_EVIDENCE.1 {
            return None;
        }
        let mean = total.checked_div(self.recent.len() as u32)?;
        let mut awaited = BTreeMap::<&String, Duration>::new();
        for (agency, time) in self.recent.iter().flat_map(|round| &round.awaited) {
            *awaited.entry(agency).or_default() += mean.min(*time);
        }
        awaited.into_iter().find(|(_, time)| *time > total / 2).map(|(agency, _)| agency.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs rounds in which all agencies need one second, and `va` the given number of further seconds. An outage of an
    /// hour precedes each round.
    fn run(delays: &[u64]) -> Progress {
        run_step(delays, false)
    }

    fn run_step(delays: &[u64], is_transferring: bool) -> Progress {
        let (mut pace, mut now, mut result) = (Pace::default(), 0, Progress::default());
        for (round, delay) in (0..).zip(delays) {
            let mut step = |seconds, phase, round, awaited: &[&str]| {
                now += seconds;
                let waiting_for = awaited.iter().map(|name| (*name).to_owned()).collect();
                let progress =
                    Progress { phase, round, waiting_for, is_transferring, ..Progress::default() };
                pace.measure(Duration::from_secs(now), progress)
            };
            step(0, JobPhase::Waiting, round, &["nih"]);
            step(3600, JobPhase::Round, round, &["nih", "va"]);
            step(1, JobPhase::Round, round, &["nih", "va"]);
            step(*delay, JobPhase::Round, round, &["va"]);
            result = step(0, JobPhase::Waiting, round + 1, &[]);
        }
        result
    }

    #[test]
    fn pace_ignores_outages_and_names_only_an_agency_that_is_slow_in_many_rounds() {
        let slow = run(&[9; 6]);
        assert_eq!((slow.round_millis, slow.slowest.as_deref()), (Some(10_000), Some("va")));
        assert!(!slow.slowest_is_link && run_step(&[9; 6], true).slowest_is_link);
        assert_eq!(run(&[9; 4]).slowest, None);
        assert_eq!(run(&[0, 0, 0, 500, 0, 0]).slowest, None);
        let recovered = run(&[[9; 20], [0; 20]].concat());
        assert_eq!((recovered.round_millis, recovered.slowest), (Some(1000), None));
    }
}
