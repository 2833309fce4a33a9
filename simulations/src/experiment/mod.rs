//! Sweeps: a scenario over several seeds, with lists of values of which every combination is trained and measured.
//!
//! A file becomes cells, which run through the same coordinator and engines as [`crate::federation`] always does.
//! Finished cells are kept: a run that was stopped goes on where it was, and several machines may share a results folder.
//! `simulate utility`, `inventory` and `language` are sweeps whose files are inside the program.

pub(crate) mod export;
mod file;
pub(crate) mod frame;
mod impossible;
mod intervals;
pub(crate) mod plan;
pub(crate) mod plot;
pub(crate) mod results;
pub(crate) mod runner;
mod sections;
mod tables;
mod task;
mod vary;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use crate::baselines::Contest;
use crate::cells::{ProgressCallback, ResultCache};
use crate::error::SimulationError;
use crate::results_folder::{Contents, Written};
use crate::trainers::TrainerKind;
use file::{Sweep, SweepCell};
use plan::{Cell, TrainingMethod};
use results::{Row, Run};
use runner::{Runner, jobs};

pub use crate::cells::CellsDone;
pub use impossible::Impossible;
pub(crate) use tables::digest;
pub use task::Task;

/// Points of a learning curve, about.
const CURVE: u32 = 10;
/// A quick look has so many times fewer rounds.
const QUICK: u32 = 10;

/// Names of the tables and plots.
const RESULTS: [&str; 9] = [
    "results.md",
    "results.csv",
    "results.jsonl",
    "means.csv",
    "results.parquet",
    "rounds.parquet",
    "comparison.svg",
    "learning.svg",
    "against-epsilon.svg",
];

/// What to do.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// A scenario, which may list values in `[[vary]]`; or an experiment that names one.
    #[arg(value_name = "FILE.toml")]
    pub file: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Runs of each cell, at most 10000, in place of what the file says [default: 3].
    #[arg(long, value_name = "N")]
    pub seeds: Option<u32>,
    /// Cells that are trained at once: more than one pays where agencies are few and rounds short.
    #[arg(long, value_name = "N", default_value = "1")]
    pub jobs: NonZeroUsize,
    /// Train one of N parts of the cells, from 0/N to N-1/N: for machines that share DIR. Whoever is last writes the
    /// tables.
    #[arg(long, value_name = "K/N")]
    pub task: Option<Task>,
    /// One seed and a tenth of the rounds: only to see that it works.
    #[arg(long)]
    pub quick: bool,
}

/// Does it. Returns the table of results, after writing it, every run and plots; `None` of a [`Task`] that leaves cells to
/// others.
///
/// # Errors
/// What is wrong with the file; or how many cells failed, after the others are trained and written.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    tell: ProgressCallback<'_>,
) -> Result<Option<String>, SimulationError> {
    run_watched((options, None), trainer, tell, (&|_| (), &|_| ()))
}

/// Who hears of every cell that is done, and of those that are left out.
pub type Listeners<'a> = (&'a (dyn Fn(CellsDone) + Sync), &'a dyn Fn(&Impossible));

/// As [`run`], where texts may be read with public files of another folder than the scenario names. `count` hears of every cell that is done, and `left_out` of those that cannot be trained, before any is.
///
/// # Errors
/// As [`run`].
pub fn run_watched(
    (options, assets): (&Options, Option<&Path>),
    trainer: TrainerKind,
    tell: ProgressCallback<'_>,
    (count, left_out): Listeners<'_>,
) -> Result<Option<String>, SimulationError> {
    let sweep = Sweep::load(&options.file)?.with_assets(assets)?;
    let cells = sweep.cells(options.seeds, options.quick)?;
    let (out, written) = (&options.out, Written::by("sweep", &options.out)?);
    written.check(&RESULTS.map(str::to_owned))?;
    tell("preparing the tables");
    let cache = ResultCache::new(out)?;
    let key = |one: &&SweepCell| {
        let tables = one.source.digest(out)?;
        // Comparisons have no name of their own, and would be taken for each other, or for those of earlier versions.
        let name = format!("{} {:?} {:?}", sweep.name, one.cell.what, Contest::Best);
        runner::key(&one.cell, &name, trainer, &one.conditions, &tables)
    };
    let is_trained = |one: &SweepCell| {
        let found = cache.kept::<_, Run>(&[one], key);
        found.is_ok_and(|found| found.iter().all(|(_, run)| run.is_some()))
    };
    let (cells, impossible) = impossible::sort_out(cells, (out, trainer), is_trained)?;
    impossible.iter().for_each(left_out);
    let federated = cells.iter().filter(|one| one.cell.what == TrainingMethod::Federated);
    written.put(&jobs(federated.map(|one| (&one.cell, &one.job)))?)?;
    let train = |one: &&SweepCell, key: String, tell: ProgressCallback<'_>| {
        let runner = Runner {
            name: &sweep.name,
            agencies: &one.cell.job.agencies,
            data: &one.source.data(out)?,
            conditions: &one.conditions,
            trainer,
            contest: Contest::Best,
            sites: sweep.experiment.sites,
            curve: CURVE,
            jobs: options.jobs,
        };
        let trained = runner.train(&cache, &one.cell, key, tell);
        trained.map_err(|error| one.source.explained(error, &one.cell.job.data))
    };
    let has = |at: usize| options.task.is_none_or(|task| task.has(at));
    let own = cells.iter().enumerate().filter(|(at, _)| has(*at)).map(|(_, one)| one);
    let (all, own): (Vec<&SweepCell>, Vec<&SweepCell>) = (cells.iter().collect(), own.collect());
    let kept = || -> Result<Vec<Run>, SimulationError> {
        Ok(cache.kept(&all, key)?.into_iter().filter_map(|(_, run)| run).collect())
    };
    if options.task.is_none() {
        // For whoever waits for the rest, or runs out of time before it is trained.
        let mut runs = kept()?;
        if !runs.is_empty() && runs.len() < all.len() {
            write(&written, &mut runs, &cells, &impossible)?;
        }
    }
    let (mut runs, mut failure) =
        cache.run_watched(&own, options.jobs, (tell, count), key, train)?;
    if options.task.is_some() {
        let found: Vec<(String, Option<Run>)> = cache.kept(&all, key)?;
        let mut pairs = all.iter().zip(&found);
        // Nobody waits for cells that have failed.
        if pairs.any(|(one, (key, run))| run.is_none() && !cache.has_failed(&one.cell.name, key)) {
            return failure.map_or(Ok(None), Err);
        }
        runs = found.into_iter().filter_map(|(_, run)| run).collect();
        let (failed, of) = (all.len() - runs.len(), all.len());
        if failure.is_none() && failed > 0 {
            let text = format!("{failed} of {of} cells failed in other tasks, which say why");
            failure = Some(SimulationError::Settings(text));
        }
    }
    let table = write(&written, &mut runs, &cells, &impossible);
    if table.is_ok() && runs.len() == all.len() {
        cache.tidy(&all.iter().map(|one| one.cell.name.as_str()).collect::<Vec<_>>());
    }
    results::ended(failure, table.map(Some))
}

/// Number of cells that a file has.
///
/// # Errors
/// What is wrong with the file.
pub fn count_cells(options: &Options) -> Result<usize, SimulationError> {
    Ok(Sweep::load(&options.file)?.cells(options.seeds, options.quick)?.len())
}

/// A tenth of the rounds.
pub(crate) fn shorten(cells: &mut [Cell]) {
    for cell in cells.iter_mut().filter(|cell| cell.what == TrainingMethod::Federated) {
        cell.job.choose_rounds((cell.job.training.rounds / QUICK).max(2));
    }
}

/// Writes the results: runs and means for programs, a table and plots for people. Returns the table.
fn write(
    written: &Written,
    runs: &mut [Run],
    cells: &[SweepCell],
    impossible: &[Impossible],
) -> Result<String, SimulationError> {
    let given: BTreeMap<&str, _> =
        cells.iter().map(|one| (one.cell.name.as_str(), &one.cell.given)).collect();
    for run in runs.iter_mut() {
        run.given = given.get(run.name.as_str()).copied().cloned().unwrap_or_default();
    }
    let runs = &*runs;
    let rows = intervals::rows(&results::rows(runs));
    let mut table = results::markdown(&rows, runs);
    if rows.iter().any(|row| row.seeds > 1) {
        table +=
            "± is half of the 95 % confidence interval of a mean over the seeds (Student's t).\n";
    }
    for Impossible { name, problem } in impossible {
        table += &format!("\nLeft out: {name}: {problem}\n");
    }
    let told: Vec<Run> = runs.iter().map(Run::for_programs).collect();
    let lines: Result<Vec<String>, _> = told.iter().map(serde_json::to_string).collect();
    let lines = lines.map_err(SimulationError::settings)?;
    let mut files = vec![
        ("results.md", table.clone()),
        ("results.csv", export::csv(&told)),
        ("results.jsonl", lines.join("\n") + "\n"),
        ("means.csv", export::means(&rows, runs).csv()),
    ];
    files.extend(plots(&rows, runs));
    let files = files.into_iter().map(|(name, text)| (name.to_owned(), text.into_bytes()));
    let mut files: Contents = files.collect();
    for (name, frame) in
        [("results.parquet", export::runs(&told)), ("rounds.parquet", export::rounds(runs))]
    {
        let wrong = |e: frame::Error| SimulationError::Results {
            path: name.into(),
            problem: e.to_string(),
        };
        files.insert(name.to_owned(), frame.parquet().map_err(wrong)?);
    }
    written.put(&files)?;
    Ok(table)
}

/// Each plot with the name of its file.
fn plots(rows: &[Row], runs: &[Run]) -> Vec<(&'static str, String)> {
    let named = |row: &Row| match row.target {
        Some(epsilon) => format!("{}, epsilon {epsilon}", row.label()),
        None => row.label(),
    };
    let Some(first) = rows.first() else { return Vec::new() };
    let title = format!("{}: {}", first.problem, first.quality().1);
    let values: Vec<_> = rows.iter().map(|row| (named(row), vec![row.quality().0])).collect();
    let measure = "mean and 95 % interval over the seeds";
    let mut plots = vec![("comparison.svg", plot::dots((&title, measure), &[measure], &values))];
    let curve = |row: &Row| {
        let runs: Vec<&Run> = runs.iter().filter(|run| row.has(run)).collect();
        let curve = intervals::curve(&runs);
        (!curve.is_empty()).then(|| (row.mode.clone(), named(row), curve))
    };
    let curves: Vec<_> = rows.iter().filter_map(curve).collect();
    if !curves.is_empty() {
        let description = "Mean quality on held-out records as training went on, with the 95 % \
                           interval over the seeds.";
        plots.push(("learning.svg", plot::learning_on_average(&title, description, &curves)));
    }
    plots.extend(plot::against_epsilon(rows).map(|svg| ("against-epsilon.svg", svg)));
    plots
}
