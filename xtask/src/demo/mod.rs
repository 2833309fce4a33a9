//! `cargo xtask demo`: a whole federation of real processes on this machine.
//!
//! The demo runs the commands that operators would run: it sets up an aggregator, enrols ten agency nodes with one-time
//! tokens, registers each agency's data, submits the job, watches the rounds, kills one node without warning and brings
//! it back, and collects the results. It calls the programs and reads their JSON output, but links none of their code.

pub mod binaries;
mod crash_schedule;
mod enrol;
mod finish;
mod job;
mod language;
mod output;
mod report;
mod training;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use tributary_installer::files;
use tributary_launcher::showcase;

use crate::Trainer;
use crate::setup::{self, Plan};
use crate::support::repo::Repo;
use crate::support::ui;

use job::DemoJob;
use output::Output;

/// The introduction, which lists the steps and their durations.
const INTRODUCTION: &str = "\
Ten agencies are going to train one model on this machine, with real processes and differential privacy:
  1. data      public flights, through pip           about 15 seconds, first run only
  2. build     aggregator, agency-node, simulate     several minutes, first run only
  3. run       enrol, train, compare, report         about a minute";

/// Options of `cargo xtask demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// The demo to run.
    #[arg(value_enum, default_value_t = Demo::Flights)]
    pub demo: Demo,
    /// Trainer to use. The demo trains boosted trees, so neither choice needs libtorch.
    #[arg(long, value_enum, default_value_t = Trainer::Auto)]
    pub trainer: Trainer,
    /// Folder for the results, relative to the repository. It must be new, empty, or from an earlier demo [default:
    /// target/demo, or target/demo-language].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Number of training rounds, to shorten the demo.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub rounds: Option<u32>,
    /// Use only the N agencies with the most records.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(3..=10))]
    pub agencies: Option<u16>,
    /// Build profile of the binaries.
    #[arg(long, value_enum, default_value_t = Profile::Dev)]
    pub profile: Profile,
    /// Use the programs of this folder instead of building them.
    #[arg(long, value_name = "DIR", conflicts_with = "profile")]
    pub binaries: Option<PathBuf>,
    /// Do not kill and restart a node during training.
    #[arg(long)]
    pub no_kill: bool,
    /// Keep the data directories (keys, databases) of the aggregator and the nodes afterwards.
    #[arg(long)]
    pub keep: bool,
    /// After the demo, run a small federation and open its web interfaces in a browser. The federation runs until you
    /// press Ctrl-C.
    #[arg(long)]
    pub open: bool,
}

/// The demos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Demo {
    /// Ten real nodes predict late flights.
    Flights,
    /// Ten simulated airlines tune a language model. This installs PyTorch, which takes several gigabytes.
    Language,
}

/// Build profile of the binaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// The profile of tests and plain `cargo build`, so nothing is built twice. Training code is still optimised.
    Dev,
    /// The profile of an installation from source, which optimises each crate as far as its work needs. It takes several
    /// times as long to build.
    Release,
    /// The profile of the distributed packages, which optimises all code fully. It takes longest to build.
    Dist,
}

impl Profile {
    /// Returns cargo's name for the profile.
    pub fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Release => "release",
            Self::Dist => "dist",
        }
    }
}

/// Runs the demo.
pub fn run(repo: &Repo, args: &DemoArgs) -> Result<()> {
    if args.demo == Demo::Language {
        return language::run(repo, args);
    }
    let mut phases = Phases::start();
    println!("{INTRODUCTION}");
    let out = args.out.as_deref().unwrap_or("target/demo".as_ref());
    let out = Output::prepare(&repo.root().join(out))?;
    setup::run(repo, &Plan { libtorch: false, data: true })?;
    phases.end("setup");

    let programs = binaries::find_or_build(repo, args.binaries.as_deref(), args.profile)?;
    phases.end("build");

    let template = files::read_text(&repo.demo_job())?;
    let job = DemoJob::new(&template, args.rounds, args.agencies)?;
    let data = repo.flights();
    let context = DemoContext { out: &out, data: &data, programs: &programs, job: &job, args };
    context.run(&mut phases)?;
    if args.open {
        showcase::visit(&programs, &data, &out.path("portal"))?;
    }
    Ok(())
}

/// The inputs of a demo run, after the programs are built and the data is prepared.
pub struct DemoContext<'a> {
    /// The results folder.
    pub out: &'a Output,
    /// The prepared data.
    pub data: &'a Path,
    /// The folder of the programs.
    pub programs: &'a Path,
    /// The job to train.
    pub job: &'a DemoJob,
    /// The command-line options.
    pub args: &'a DemoArgs,
}

impl DemoContext<'_> {
    /// Enrols the nodes, trains the model, stops the federation's processes and reports the results.
    pub fn run(&self, phases: &mut Phases) -> Result<()> {
        ui::heading("Enrol");
        self.out.write("job.toml", &self.job.text)?;
        let mut federation = enrol::run(self)?;
        phases.end("enrol");

        ui::heading("Train");
        let id = federation.aggregator.submit(&self.out.path("job.toml"))?;
        let crash_plan = training::watch(&mut federation, &id, self)?;
        federation.stop()?;
        phases.end("train");

        ui::heading("Results");
        federation.aggregator.export(&id, &self.out.path("run"))?;
        self.out.write("timings.json", &phases.json()?)?;
        finish::simulate(self)?;
        phases.end("finish");
        if self.args.keep {
            println!("  the data directories are kept in {}", self.out.root().display());
        } else {
            federation.remove_state()?;
        }
        report::print(self, phases, crash_plan.as_ref())
    }
}

/// Wall-clock time by phase.
#[derive(Debug)]
pub struct Phases {
    start: Instant,
    last: Instant,
    seconds: BTreeMap<&'static str, Duration>,
}

impl Phases {
    /// Starts the clock.
    pub fn start() -> Self {
        let now = Instant::now();
        Self { start: now, last: now, seconds: BTreeMap::new() }
    }

    /// Records the time since the previous call as the duration of `phase`.
    pub fn end(&mut self, phase: &'static str) {
        let now = Instant::now();
        self.seconds.insert(phase, now - self.last);
        self.last = now;
    }

    /// Duration of a phase; zero if it has not ended.
    pub fn duration(&self, phase: &str) -> Duration {
        self.seconds.get(phase).copied().unwrap_or_default()
    }

    /// Time from the start to the end of the last recorded phase.
    pub fn total(&self) -> Duration {
        self.last - self.start
    }

    /// The phases so far as a JSON object of seconds. `tributary job finish` adds its own time and the
    /// total.
    pub fn json(&self) -> Result<String> {
        let seconds: BTreeMap<_, _> =
            self.seconds.iter().map(|(phase, took)| (*phase, took.as_secs_f64())).collect();
        serde_json::to_string_pretty(&seconds).context("cannot write timings")
    }
}

#[cfg(test)]
mod tests;
