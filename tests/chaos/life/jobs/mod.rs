//! `cargo xtask chaos --jobs N`: private training jobs that must finish despite maintenance and mishaps.
//!
//! Each job has a seed and a federation of its own, whose time limits are shortened to a second. After each event, the job
//! must go on with all its agencies. The module `outcome` checks the finished job.

mod events;
mod outcome;
pub(super) mod refreshes;
mod stays;
mod training;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use serde::Serialize;
use tributary_installer::files;
use tributary_launcher::interrupt;

use self::events::Event;
use self::training::Training;
use super::agency::Purpose;
use super::federation::Federation;
use crate::draw::ChaosRng;
use crate::ledgers::LOST;

/// The fewest events that must fall within a job.
const MIN_EVENTS: usize = 5;

/// The events that are drawn for a job. The last one aims at the job's final rounds, and may come too late.
const DRAWN_EVENTS: usize = MIN_EVENTS + 1;

/// The options of `cargo xtask chaos --jobs` and `--refreshes`.
#[derive(Debug, Args)]
pub struct JobsArgs {
    /// Instead of killing processes at random, run N private training jobs with consecutive seeds. Each must finish
    /// despite at least five events such as outages, restarts, refreshed tables and restores. A job whose seed is a
    /// multiple of 8 tunes a language model, which needs the libtorch trainer among the programs.
    #[arg(long, value_name = "N", group = "seeds", conflicts_with_all = ["kills", "steps", "aggregators", "rounds"])]
    pub jobs: Option<u64>,
    /// Instead of killing processes, run N jobs with consecutive seeds in which every agency's table changes every few
    /// rounds, and compare their models with those of undisturbed jobs. Odd seeds have a key column. The seeds 2, 3, 6,
    /// 7 and so on read PostgreSQL, which must be installed, and the others read files. Multiples of 5 train trees, and
    /// the others a logistic regression.
    #[arg(long, value_name = "N", group = "seeds", conflicts_with_all = ["kills", "steps", "aggregators", "rounds"])]
    pub refreshes: Option<u64>,
    /// With --jobs or --refreshes, the number of jobs that run side by side.
    #[arg(long, value_name = "N", default_value_t = 4, requires = "seeds", value_parser = clap::value_parser!(u8).range(1..))]
    at_once: u8,
    /// With --jobs, draw only these events.
    #[arg(long, value_enum, value_delimiter = ',', requires = "jobs")]
    events: Vec<Event>,
}

/// The contents of `summary.json`.
#[derive(Debug, Serialize)]
struct Summary {
    /// The number of jobs that passed every check.
    passed: usize,
    /// The number of events of each kind that fell within a job.
    events: BTreeMap<String, usize>,
    jobs: Vec<JobSummary>,
}

/// What happened to one job.
#[derive(Debug, Default, Serialize)]
struct JobSummary {
    seed: u64,
    agencies: usize,
    is_language_model: bool,
    /// The events that were over while the job still had rounds to run.
    events: Vec<String>,
    rounds: usize,
    /// The rounds that left the model unchanged or unmeasured.
    empty_rounds: usize,
    /// The rounds that a restored aggregator took over from the agencies.
    recovered_rounds: usize,
    /// The first violation, which ends the job's run.
    violation: Option<String>,
}

/// What all jobs of a run share.
struct Run<'a> {
    repository: &'a Path,
    programs: PathBuf,
    out: &'a Path,
    args: &'a JobsArgs,
}

/// Runs the jobs with the programs in `programs`, and writes the logs and the summary into `out`.
pub fn run(
    repository: &Path,
    programs: &Path,
    out: &Path,
    first_seed: u64,
    args: &JobsArgs,
) -> Result<()> {
    let run = Run { repository, programs: std::path::absolute(programs)?, out, args };
    let count = args.jobs.unwrap_or_default();
    let jobs = run_seeds(first_seed, count, args.at_once, |seed| run.job(seed))?;
    let mut events = BTreeMap::new();
    for name in jobs.iter().flat_map(|job| &job.events) {
        *events.entry(name.clone()).or_default() += 1;
    }
    let passed = jobs.iter().filter(|job| job.violation.is_none()).count();
    let summary = Summary { passed, events, jobs };
    files::write(&out.join("summary.json"), serde_json::to_string_pretty(&summary)? + "\n")?;
    let work = out.join("federation");
    println!("\n  {passed} of {count} jobs finished without a violation");
    ensure!(
        passed as u64 == count,
        "the data directories of the other jobs are kept in {}",
        work.display()
    );
    files::remove_folder(&work)
}

/// Calls `run` for `count` consecutive seeds on `at_once` threads, and returns the results in the order of the seeds.
fn run_seeds<T: Send>(
    first_seed: u64,
    count: u64,
    at_once: u8,
    run: impl Fn(u64) -> T + Sync,
) -> Result<Vec<T>> {
    let started = AtomicU64::new(0);
    let work = || -> Vec<(u64, T)> {
        let numbers = std::iter::repeat_with(|| started.fetch_add(1, Ordering::Relaxed));
        let numbers = numbers.take_while(|number| *number < count && interrupt::check().is_ok());
        numbers.map(|number| (number, run(first_seed.wrapping_add(number)))).collect()
    };
    let finished: Result<Vec<_>> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..at_once).map(|_| scope.spawn(work)).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.map_err(|_| anyhow!("a job's thread panicked"))).collect()
    });
    interrupt::check()?;
    let results: BTreeMap<_, _> = finished?.into_iter().flatten().collect();
    Ok(results.into_values().collect())
}

impl Run<'_> {
    fn job(&self, seed: u64) -> JobSummary {
        let mut summary =
            JobSummary { seed, is_language_model: seed.is_multiple_of(8), ..JobSummary::default() };
        let work = self.out.join(format!("federation/{seed}"));
        let result = self.live(&work, &mut summary).and_then(|()| files::remove_folder(&work));
        summary.violation = result.err().map(|error| format!("{error:#}"));
        println!("  seed {seed}: {}", summary.violation.as_deref().unwrap_or("passed"));
        summary
    }

    fn live(&self, work: &Path, summary: &mut JobSummary) -> Result<()> {
        let (seed, rng) = (summary.seed, &mut ChaosRng::new(summary.seed));
        // Half of the jobs need all their agencies in every round, and the others can spare one.
        let (purpose, needed) = if summary.is_language_model {
            (Purpose::LanguageModel, 3)
        } else {
            (Purpose::TableModel, 5)
        };
        summary.agencies = needed + rng.below(2) as usize;
        let logs = self.out.join(format!("logs/{seed}"));
        let federation =
            Federation::found(&self.programs, work, &logs, purpose, summary.agencies, rng)?;
        let mut training = Training::submit(federation, purpose, self.repository, rng)?;
        let mut record = |training: &mut Training, name: &str| -> Result<()> {
            let status = training.status()?;
            if !status.is_done() {
                println!(
                    "  seed {seed}: {name}, over in round {} of {}",
                    status.round, status.rounds
                );
                summary.events.push(name.to_owned());
            }
            training.await_everyone().with_context(|| format!("after the event {name}"))
        };

        training.events_left = DRAWN_EVENTS as u32;
        if rng.below(2) == 0 {
            events::approve_late(&mut training, rng)?;
            record(&mut training, "late-first-approval")?;
        }
        training.begin(rng)?;
        let kinds =
            if self.args.events.is_empty() { Event::value_variants() } else { &self.args.events };
        for left in (1..=DRAWN_EVENTS).rev() {
            training.events_left = left as u32;
            if left == 1 {
                let distance = 1 + rng.below(3) as u32;
                training.wait_until("near its end", |status| {
                    status.round + distance >= status.rounds
                })?;
            }
            let event = kinds[rng.below(kinds.len() as u64) as usize];
            event
                .perform(&mut training, rng)
                .with_context(|| format!("during the event {event}"))?;
            record(&mut training, &event.to_string())?;
            training.back_up_some(rng)?;
        }
        training.events_left = 0;
        training.wait_until("done", |_| false)?;
        let rounds = outcome::check(&mut training, needed)?;
        // An outage may leave the round of the evaluation empty, but a refresh must not spoil it.
        if purpose == Purpose::TableModel
            && rounds.last().is_some_and(|last| last.attempt_kind != "empty")
        {
            outcome::check_evaluation(&work.join("release"))?;
        }
        summary.rounds = rounds.len();
        let count = |kind: &str| rounds.iter().filter(|round| round.attempt_kind == kind).count();
        (summary.empty_rounds, summary.recovered_rounds) = (count("empty"), count(LOST));
        ensure!(
            summary.events.len() >= MIN_EVENTS,
            "only {:?} fell within the job",
            summary.events
        );
        Ok(())
    }
}
