//! The program that `cargo xtask chaos` starts. It repeatedly kills the processes of a real federation, and checks that no round is lost, no
//! differentially private release is repeated and no privacy budget is charged wrongly.
//!
//! Two jobs run concurrently at the same agencies. At seeded random times, one or all processes get SIGKILL and are
//! restarted, and a cluster's object store fails. Afterwards the evidence and every budget ledger are audited through
//! the programs' command-line interfaces, without calling their library code. With `--steps`, `--jobs` or `--refreshes`, the
//! command runs the events of a federation's life instead (module `life`).

mod draw;
mod federation;
mod job;
mod ledgers;
mod life;
mod model;
mod objects;
mod run;
mod summary;
mod takeover;

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Parser;
use tributary_installer::files;
use tributary_launcher::interrupt;

use draw::ChaosRng;
use federation::Federation;
use summary::Summary;

/// The entries that a run writes into its folder, and that the next run deletes.
const OUTPUT_ENTRIES: [&str; 3] = ["federation", "logs", "summary.json"];

/// Repeatedly kill processes of a real federation, and check that no round or budget charge is lost.
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask chaos")]
struct ChaosArgs {
    /// Total number of process kills. Each killed process is restarted, and may be killed again.
    #[arg(long, value_name = "N", default_value_t = 200)]
    pub kills: u32,
    /// Instead of killing processes under training jobs, run N random events of a federation's life: agencies join, pin
    /// keys, leave, refresh data, change stewards, spend their budgets, crash, lose a disk and restore it. Ledgers, a
    /// query and `doctor` are checked after each.
    #[arg(long, value_name = "N", conflicts_with_all = ["kills", "aggregators", "rounds"])]
    pub steps: Option<u32>,
    #[command(flatten)]
    pub jobs: life::JobsArgs,
    /// Number of aggregator processes. If N is above 1, they share a PostgreSQL database and an object store (an S3
    /// bucket, or a folder if SeaweedFS is not installed). Two more faults are then injected: outages of the object
    /// store, and takeovers, in which the process that runs a job stays suspended or killed until another process takes
    /// over the job.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=8))]
    pub aggregators: u8,
    /// Seed that determines which processes are killed, and when. Exact timing also depends on the machine.
    #[arg(long, value_name = "S", default_value_t = 1)]
    pub seed: u64,
    /// Training rounds of each job.
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(3..=1000))]
    pub rounds: u32,
    /// Folder for the summary, the logs and, after a failure, all data directories.
    #[arg(long, value_name = "DIR", default_value = "target/chaos")]
    pub out: PathBuf,
    /// Use the programs in this folder [default: those of this build, which are rebuilt if they are out of date].
    #[arg(long, value_name = "DIR")]
    pub binaries: Option<PathBuf>,
}

fn main() -> Result<()> {
    let args = &ChaosArgs::parse();
    interrupt::install()?;
    let root = tributary_tests::root();
    let out = root.join(&args.out);
    let mut entries = out.read_dir().into_iter().flatten().flatten();
    if let Some(other) =
        entries.find(|entry| OUTPUT_ENTRIES.iter().all(|name| entry.file_name() != *name))
    {
        bail!(
            "{} is not from an earlier chaos run: choose another folder with --out",
            other.path().display()
        );
    }
    files::remove_folder(&out)?;
    files::make_folder(&out)?;
    let programs = args.binaries.clone().unwrap_or_else(tributary_tests::binaries::folder);

    if let Some(steps) = args.steps {
        println!("== A federation's life");
        return life::run(&programs, &out, args.seed, steps);
    }
    if args.jobs.jobs.is_some() {
        println!("== Maintenance during training jobs");
        return life::run_jobs(&root, &programs, &out, args.seed, &args.jobs);
    }
    if args.jobs.refreshes.is_some() {
        println!("== Tables that change during training jobs");
        return life::run_refreshes(&programs, &out, args.seed, &args.jobs);
    }

    println!("== Chaos");
    let work = out.join("federation");
    let mut federation =
        Federation::start(&programs, &work, &out.join("logs"), args.aggregators.into())?;
    let object_store = federation.object_store();
    let mut summary = Summary { seed: args.seed, object_store, ..Summary::default() };
    println!(
        "  a first job runs without faults: the later jobs' models are compared with its model"
    );
    let reference = run::run_undisturbed(&mut federation, args.rounds)?;
    let mut rng = ChaosRng::new(args.seed);
    run::run_disturbed(&mut federation, args, &mut rng, &mut summary, &reference)?;
    federation.processes.stop()?;
    files::write(&out.join("summary.json"), serde_json::to_string_pretty(&summary)? + "\n")?;
    println!("\n  {}: {}", out.join("summary.json").display(), summary.format_line());
    if let Some(fault) = summary.fault() {
        bail!("{fault}. The data directories are kept in {}", work.display());
    }
    files::remove_folder(&work)
}
