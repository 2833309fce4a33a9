//! The utility benchmark: a repeatable measurement of accuracy against epsilon on real data, in every privacy mode.
//!
//! It prepares tables from public files, runs the sweeps of `scenarios/public`, and checks the results against the
//! accuracy targets.

mod digits;
mod heart;
mod income;
mod tables;
mod targets;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::benchmarks::raw_files::{find_raw_folder, missing_files_error};
use crate::cells::ProgressCallback;
use crate::experiment::results::{self, Row, Run};
use crate::experiment::runner::Runner;
use crate::experiment::{built_in, export, plot};
use tables::Tables;
pub use targets::Target;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers::TrainerKind;
use tributary_results::results_folder::WrittenFiles;

/// File name of the JSON results.
pub const JSON: &str = "utility.json";
/// File name of the Markdown table.
pub const TABLE: &str = "utility.md";

/// Names of all result files.
const RESULTS: [&str; 7] = [
    JSON,
    TABLE,
    "utility.csv",
    "utility-heart.svg",
    "utility-digits.svg",
    "utility-flights.svg",
    "utility-income.svg",
];

/// The benchmark problem to run, or all problems.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Choice {
    /// Heart disease at four hospitals, with the train/test split of the FLamby benchmark.
    Heart,
    /// Handwritten digits, divided among ten agencies by writer.
    Digits,
    /// The demo's flights of ten carriers.
    Flights,
    /// Income above 50,000 dollars in eight states.
    Income,
    /// Every problem whose files are present.
    All,
}

/// The options of `tributary utility`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The benchmark problem to run.
    #[arg(value_enum, default_value = "all")]
    pub problem: Choice,
    /// The parent folder of the data folders `heart_disease`, `mnist_by_writer`, `flights-v1` and `acs_income_states`.
    /// For a single problem, you can give its data folder directly.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Number of runs for each combination of privacy mode and epsilon. Each run has a different seed.
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub seeds: u32,
    /// Number of runs to train in parallel.
    #[arg(long, value_name = "N", default_value = "1")]
    pub jobs: NonZeroUsize,
    /// Run a smoke test with one seed, epsilon 1 and a tenth of the rounds.
    #[arg(long)]
    pub quick: bool,
    /// Evaluate on a fifth of the training records instead of the test records, for tuning hyperparameters. The flights
    /// problem always uses its test records.
    #[arg(long)]
    pub validation: bool,
    /// Fail unless the results meet all of the benchmark's accuracy targets.
    #[arg(long)]
    pub check: bool,
}

/// The contents of `utility.json`.
#[derive(Debug, Serialize)]
struct Document<'a> {
    software_version: &'a str,
    trainer: &'a str,
    /// Whether the validation split was used instead of the test records.
    validation: bool,
    quick: bool,
    rows: &'a [Row],
    targets: &'a [Target],
    runs: &'a [Run],
}

/// Builds tables from the raw files in a folder. If the `bool` is true, a fifth of the training records is held out in
/// place of the test records.
type TableReader = fn(&Path, bool) -> Result<Tables, SimulationError>;

/// A benchmark problem: its raw data and its sweep.
struct Problem {
    choice: Choice,
    /// Folder of the raw files.
    folder: &'static str,
    /// The contents of the sweep file and of its job file.
    texts: [&'static str; 2],
    /// Converts the raw files to agency tables; `None` if they need no conversion.
    read: Option<TableReader>,
}

static PROBLEMS: [Problem; 4] = [
    Problem {
        choice: Choice::Heart,
        folder: "heart_disease",
        texts: [
            include_str!("../../../../scenarios/public/heart.toml"),
            include_str!("../../../../scenarios/public/heart-job.toml"),
        ],
        read: Some(heart::read),
    },
    Problem {
        choice: Choice::Digits,
        folder: "mnist_by_writer",
        texts: [
            include_str!("../../../../scenarios/public/digits.toml"),
            include_str!("../../../../scenarios/public/digits-job.toml"),
        ],
        read: Some(digits::read),
    },
    Problem {
        choice: Choice::Flights,
        folder: "flights-v1",
        texts: [
            include_str!("../../../../scenarios/public/flights.toml"),
            include_str!("../../../../scenarios/demo/flights.toml"),
        ],
        read: None,
    },
    Problem {
        choice: Choice::Income,
        folder: "acs_income_states",
        texts: [
            include_str!("../../../../scenarios/public/income.toml"),
            include_str!("../../../../scenarios/public/income-job.toml"),
        ],
        read: Some(income::read),
    },
];

/// Builds a problem's tables under `root` from the files in `raw`. With `validation`, the test records are not used.
///
/// # Errors
/// A file that is missing or not as expected; the message quotes no data values.
pub fn tables(
    problem: Choice,
    raw: &Path,
    root: &Path,
    validation: bool,
) -> Result<DataDir, SimulationError> {
    let read = PROBLEMS
        .iter()
        .find(|candidate| candidate.choice == problem)
        .and_then(|candidate| candidate.read);
    read.map_or(Ok(DataDir::new(raw)), |read| read(raw, validation)?.write(root))
}

/// Runs the benchmark. Returns the table of results, and the accuracy targets that could be evaluated.
///
/// # Errors
/// If raw files are missing or damaged, or if a run of a sweep fails.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    on_status: ProgressCallback<'_>,
) -> Result<(String, Vec<Target>), SimulationError> {
    let wanted = || PROBLEMS.iter().filter(|p| [p.choice, Choice::All].contains(&options.problem));
    let (written, mut sweeps) =
        (WrittenFiles::open_for_results("utility", &options.out, &RESULTS)?, Vec::new());
    for Problem { choice, folder, texts, read } in wanted() {
        let Some(raw) = find_raw_folder(&options.data, folder) else {
            on_status(&format!("skipping {folder}: folder not found"));
            continue;
        };
        on_status(&format!("preparing {folder}"));
        let name = format!("{choice:?}").to_lowercase();
        let make = |root: &Path| tables(*choice, &raw, root, options.validation);
        let data = match read {
            Some(_) => written.put_tables(&format!("data/{name}"), make)?.0,
            None => DataDir::new(&raw),
        };
        let seeds = if options.quick { 1 } else { options.seeds };
        sweeps.push(built_in::load(&written, (&name, &data), *texts, (seeds, options.quick))?);
    }
    if sweeps.is_empty() {
        let folders: Vec<&str> = wanted().map(|problem| problem.folder).collect();
        return Err(missing_files_error(
            &options.data,
            &folders.join(" or "),
            "benchmarks/accuracy/README.md",
        ));
    }
    let (mut runs, mut failure) = (Vec::new(), None);
    for (sweep, cells) in &sweeps {
        let is_wanted = |epsilon: f64| !options.quick || epsilon == 1.0;
        let cells: Vec<_> = cells
            .iter()
            .filter(|sweep_cell| sweep_cell.cell.job.privacy.epsilon.is_none_or(is_wanted))
            .collect();
        let runner = Runner::new(sweep, &written, trainer)?;
        let (finished, failed) =
            runner.run(&cells, options.jobs, (on_status, &|_| ()), |cell, run, on_status| {
                runner.train(cell, run, on_status)
            })?;
        runs.extend(finished);
        failure = failure.or(failed);
    }
    let rows = results::rows(&runs);
    let (table, targets) = (results::markdown(&rows, &runs), targets::check(&rows, &runs)?);
    let document = Document {
        software_version: env!("CARGO_PKG_VERSION"),
        trainer: trainer.name(),
        validation: options.validation,
        quick: options.quick,
        rows: &rows,
        targets: &targets,
        runs: &runs,
    };
    let plots = rows.chunk_by(|a, b| a.problem == b.problem);
    let plots =
        plots.map(|rows| (format!("utility-{}.svg", rows[0].problem), plot::against_epsilon(rows)));
    let texts = [(TABLE, table.clone()), ("utility.csv", export::csv(&runs))];
    let texts = texts.into_iter().map(|(name, text)| (name.to_owned(), Some(text))).chain(plots);
    built_in::write(&written, (JSON, &document), texts, failure).map(|()| (table, targets))
}
