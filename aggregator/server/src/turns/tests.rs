//! Tests of the scheduler with simulated jobs that only consume time.

use super::*;

const TIMEOUTS: Timeouts = Timeouts {
    gather: 1000,
    step: 1000,
    train: 1000,
    resume: 1000,
    rejoin: 1000,
    max_computing: None,
};

/// A simulated job whose attempts all take the same time. A query has a single attempt.
#[derive(Debug, Default)]
struct FakeJob {
    id: String,
    agencies: Vec<String>,
    attempt_millis: u64,
    has_turn: bool,
    /// When the running attempt ends.
    attempt_end: Option<u64>,
    /// The start time of each attempt.
    start_times: Vec<u64>,
}

/// Creates a simulated job. Each letter of `agencies` is one agency, and an `id` that starts with `q` denotes a query.
fn fake_job(id: &str, agencies: &str, attempt_millis: u64) -> FakeJob {
    let agencies = agencies.chars().map(String::from).collect();
    FakeJob { id: id.to_owned(), agencies, attempt_millis, ..FakeJob::default() }
}

impl FakeJob {
    fn scheduler_entry(&self) -> Option<ScheduledJob<'_>> {
        let (is_query, is_running) = (self.id.starts_with('q'), self.attempt_end.is_some());
        (!is_query || is_running || self.start_times.is_empty()).then(|| ScheduledJob {
            id: &self.id,
            agencies: &self.agencies,
            is_query,
            readiness: Some(if is_running { TurnReadiness::Running } else { TurnReadiness::Ready }),
            is_offered: self.start_times.is_empty(),
            last_attempt_millis: if self.start_times.len() > usize::from(is_running) {
                self.attempt_millis
            } else {
                0
            },
        })
    }

    fn proceed(&mut self, now: u64) {
        if self.has_turn && self.attempt_end.is_none() && self.scheduler_entry().is_some() {
            self.start_times.push(now);
            self.attempt_end = Some(now + self.attempt_millis);
        }
    }
}

/// Simulates `time` milliseconds, checking that no agency is ever in two attempts at once. Returns the start times of
/// each job's attempts.
fn simulate(mut jobs: Vec<FakeJob>, time: u64) -> Vec<Vec<u64>> {
    let mut turns = Turns::default();
    for now in 0..time {
        for job in jobs.iter_mut().filter(|job| job.attempt_end == Some(now)) {
            job.attempt_end = None;
            job.proceed(now);
        }
        // Decide repeatedly, because one decision can enable the next within the same millisecond.
        for _ in 0..3 {
            let entries: Vec<ScheduledJob> =
                jobs.iter().filter_map(FakeJob::scheduler_entry).collect();
            for (id, step) in turns.decide(now, TIMEOUTS, &entries) {
                let job = jobs.iter_mut().find(|job| job.id == id).unwrap();
                match step {
                    Step::Proceed => job.has_turn = true,
                    Step::Yield => job.has_turn = false,
                    Step::Blocked(_) => {}
                }
                job.proceed(now);
            }
        }
        let busy =
            jobs.iter().filter(|job| job.attempt_end.is_some()).flat_map(|job| &job.agencies);
        let mut seen = HashSet::new();
        assert!(busy.into_iter().all(|agency| seen.insert(agency)), "at {now}: {jobs:#?}");
    }
    jobs.into_iter().map(|job| job.start_times).collect()
}

#[test]
fn jobs_without_a_common_agency_never_wait_and_others_take_turns() {
    let start_times = simulate(
        vec![fake_job("1", "ab", 10), fake_job("2", "cd", 10), fake_job("3", "de", 10)],
        60,
    );
    assert_eq!(start_times, [vec![0, 10, 20, 30, 40, 50], vec![0, 20, 40], vec![10, 30, 50]]);
}

#[test]
fn a_job_of_short_rounds_gets_about_as_much_time_as_one_of_long_rounds() {
    let start_times = simulate(vec![fake_job("long", "ab", 100), fake_job("short", "bc", 5)], 2000);
    let (long, short) = (start_times[0].len() * 100, start_times[1].len() * 5);
    assert!(long.abs_diff(short) <= 200, "{long} {short}");
}

#[test]
fn job_with_all_agencies_is_not_starved_by_smaller_jobs() {
    let start_times = simulate(
        vec![fake_job("1", "a", 7), fake_job("2", "b", 11), fake_job("all", "ab", 5)],
        200,
    );
    assert!(start_times[2].len() >= 10, "{start_times:?}");
}

#[test]
fn queries_pause_training_for_one_attempts_duration_but_at_least_one_query_runs() {
    let queries = |time| (0..9).map(move |i| fake_job(&format!("q{i}"), "ab", time));
    let first_starts =
        |start_times: &[Vec<u64>]| start_times.iter().map(|at| at[0]).collect::<Vec<_>>();
    let start_times = simulate(queries(10).chain([fake_job("job", "ab", 30)]).collect(), 200);
    // After the first query, each training attempt of 30 ms is followed by three queries of 10 ms.
    assert_eq!(first_starts(&start_times[..7]), [0, 40, 50, 60, 100, 110, 120]);
    // A query of 50 ms runs although it takes longer than a training attempt. Between two queries, each of the two
    // training jobs runs one attempt of 3 ms.
    let start_times =
        simulate(queries(50).chain([fake_job("1", "a", 3), fake_job("2", "a", 3)]).collect(), 200);
    assert_eq!(first_starts(&start_times[..3]), [0, 56, 112]);
}

#[test]
fn stalled_job_yields_its_turn() {
    // Each case has the job that holds the turn, the state in which it stalls, the job that waits, and the time at
    // which the first job must yield.
    for (name, stalled_readiness, other, expected_time) in [
        ("new", TurnReadiness::AwaitingReplies, "q2", 0),
        ("new", TurnReadiness::AwaitingReplies, "job", TIMEOUTS.train),
        ("q1", TurnReadiness::Blocked, "job", 0),
        ("q1", TurnReadiness::Blocked, "q2", 0),
        ("q1", TurnReadiness::AwaitingReplies, "job", max_training_pause(TIMEOUTS)),
        ("q1", TurnReadiness::AwaitingReplies, "q2", TIMEOUTS.step / SILENT_AGENCY_DIVISOR),
    ] {
        let first = fake_job(name, "a", 5);
        let mut turns = Turns::default();
        let (mut first_entry, second) = (first.scheduler_entry().unwrap(), fake_job(other, "a", 5));
        assert_eq!(turns.decide(0, TIMEOUTS, &[first_entry]), [(name.to_owned(), Step::Proceed)]);
        first_entry.readiness = Some(stalled_readiness);
        let is_held_at = |now: &u64| {
            let steps =
                turns.decide(*now, TIMEOUTS, &[first_entry, second.scheduler_entry().unwrap()]);
            steps.contains(&(name.to_owned(), Step::Yield))
        };
        assert_eq!(
            (0..9000).find(is_held_at),
            Some(expected_time),
            "{stalled_readiness:?} {other}"
        );
    }
}
