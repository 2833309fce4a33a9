//! Sweeps, which train and evaluate a scenario for every combination of the listed settings and for several seeds.
//!
//! A sweep file expands into cells, one per combination and seed. Each cell runs through the ordinary coordinator and
//! node engines, using [`tributary_federation::rounds`]. Finished cells are cached, so an interrupted sweep resumes,
//! and several machines may share a results folder. `tributary utility`, `inventory` and `language` are sweeps whose
//! files are compiled into the program.

pub(crate) mod built_in;
pub(crate) mod export;
pub(crate) mod file;
pub(crate) mod frame;
mod infeasible;
mod intervals;
mod notes;
pub(crate) mod plan;
pub(crate) mod plot;
pub(crate) mod results;
pub(crate) mod runner;
mod sections;
mod sites;
mod starts;
mod tables;
mod task;
mod vary;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use tributary_federation::error::SimulationError;
use tributary_federation::python;
use tributary_federation::rounds::Caller;
use tributary_federation::trainers::TrainerKind;
use tributary_results::results_folder::{Contents, WrittenFiles};

use crate::cells::ProgressCallback;
use file::{Sweep, SweepCell};
use results::Run;
use runner::{Runner, write_jobs};

pub use crate::cells::CellsDone;
pub use infeasible::InfeasibleCells;
pub use task::Task;

/// File names of the result tables and plots.
const RESULTS: [&str; 11] = [
    "results.md",
    "results.csv",
    "results.jsonl",
    "means.csv",
    "curves.csv",
    "agencies.csv",
    "results.parquet",
    "rounds.parquet",
    "comparison.svg",
    "learning.svg",
    "against-epsilon.svg",
];

/// The options of `tributary sweep`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// A scenario file, which may list values in `[[vary]]`, or an experiment file that refers to a scenario.
    #[arg(value_name = "FILE.toml")]
    pub file: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Number of seeds for each combination of settings, at most 10000 [default: the file's `seeds` setting, or 3 if
    /// that is unset].
    #[arg(long, value_name = "N")]
    pub seeds: Option<u32>,
    /// Number of cells to train concurrently. A cell is one run, for one combination of settings and seed. Values above
    /// 1 save time if there are few agencies and rounds are short.
    #[arg(long, value_name = "N", default_value = "1")]
    pub jobs: NonZeroUsize,
    /// Divide the cells among N tasks, and run only task K, where K is from 0 to N-1. The tasks may run on different
    /// machines, but must share the results folder. The last task to finish writes the result tables.
    #[arg(long, value_name = "K/N")]
    pub task: Option<Task>,
    /// Run a smoke test with one seed and a tenth of the rounds. If the file has a `[quick]` section, its settings
    /// apply instead of the reduction in rounds.
    #[arg(long)]
    pub quick: bool,
    /// Train even if so many rows are misread that the models may be wrong, and mark the results as unreliable.
    #[arg(long)]
    pub show_withheld: bool,
}

impl Options {
    fn cells(
        &self,
        sweep: &Sweep,
    ) -> Result<(Vec<SweepCell>, Vec<InfeasibleCells>), SimulationError> {
        sweep.split_valid(if self.quick { Some(1) } else { self.seeds }, self.quick)
    }
}

/// Runs the sweep, writes its results and plots, and returns the table of results. Returns `None` for a [`Task`] if
/// other tasks are unfinished.
///
/// # Errors
/// If the file is invalid. Failed cells are reported after the others have been trained and written.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    on_status: ProgressCallback<'_>,
) -> Result<Option<String>, SimulationError> {
    run_with_listeners((options, None, &Caller::default()), trainer, on_status, (&|_| (), &|_| ()))
}

/// Callbacks for finished cells and for infeasible ones, which are left out because their jobs cannot be planned.
pub type Listeners<'a> = (&'a (dyn Fn(CellsDone) + Sync), &'a dyn Fn(&InfeasibleCells));

/// Like [`run`], with an optional assets folder (base models and tokenizers) that overrides the scenario's, and the
/// caller that runs strategies and callbacks.
/// `on_cells_done` is called after each finished cell, and `on_infeasible` once for each infeasible combination of
/// settings, before training starts.
///
/// # Errors
/// As [`run`].
pub fn run_with_listeners(
    (options, assets, caller): (&Options, Option<&Path>, &Caller),
    trainer: TrainerKind,
    on_status: ProgressCallback<'_>,
    (on_cells_done, on_infeasible): Listeners<'_>,
) -> Result<Option<String>, SimulationError> {
    let sweep = Sweep::load(&options.file)?.with_assets(assets)?;
    caller.accept_module();
    let (cells, invalid_cells) = options.cells(&sweep)?;
    for SweepCell { cell, conditions, .. } in &cells {
        if cell.method == plan::TrainingMethod::Federated {
            caller.check(&cell.job, conditions.protocol)?;
        }
    }
    let calls_python = |SweepCell { cell, .. }: &SweepCell| {
        caller.takes_part_in(&cell.job) || python::takes_part_in(&cell.job.model)
    };
    if options.task.is_some() && cells.iter().any(calls_python) {
        let problem = "task: tasks share their results through the cache, and runs that call Python code are never \
            cached: run the whole sweep in one call";
        return Err(SimulationError::Settings(problem.to_owned()));
    }
    let (out, written) = (&options.out, WrittenFiles::open("sweep", &options.out)?);
    written.check(&RESULTS.map(str::to_owned))?;
    on_status("preparing the tables");
    let runner = Runner::new(&sweep, &written, trainer)?
        .with_caller(caller)
        .withholding(!options.show_withheld);
    let is_trained =
        |sweep_cell: &SweepCell| runner.cached_run(sweep_cell).is_ok_and(|run| run.is_some());
    let (cells, infeasible_cells) = infeasible::split_feasible(cells, (out, trainer), is_trained)?;
    let infeasible_cells = [invalid_cells, infeasible_cells].concat();
    infeasible_cells.iter().for_each(on_infeasible);
    write_jobs(&written, &cells)?;
    let is_in_task = |at: usize| options.task.is_none_or(|task| task.has(at));
    let task_cells = cells
        .iter()
        .enumerate()
        .filter(|(at, _)| is_in_task(*at))
        .map(|(_, sweep_cell)| sweep_cell);
    let cached_runs = || -> Result<Vec<Run>, SimulationError> {
        cells.iter().filter_map(|sweep_cell| runner.cached_run(sweep_cell).transpose()).collect()
    };
    if options.task.is_none() {
        // First write the result tables from the cached cells, so that they are available even if the sweep is
        // interrupted.
        let mut runs = cached_runs()?;
        if !runs.is_empty() && runs.len() < cells.len() {
            write(&written, &mut runs, &cells, &infeasible_cells)?;
        }
    }
    let task_cells: Vec<&SweepCell> = task_cells.collect();
    let (mut runs, mut failure) = runner.run(
        &task_cells,
        options.jobs,
        (on_status, on_cells_done),
        |sweep_cell, run, on_status| runner.train(sweep_cell, run, on_status),
    )?;
    if options.task.is_some() {
        runs = Vec::new();
        for sweep_cell in &cells {
            match runner.cached_run(sweep_cell)? {
                Some(run) => runs.push(run),
                // A cell that failed in any task counts as finished, so that the other cells' results are still
                // written.
                None if runner
                    .cache
                    .has_failed(&sweep_cell.cell.name, &runner.key(sweep_cell)?) => {}
                None => return failure.map_or(Ok(None), Err),
            }
        }
        let (failed, total) = (cells.len() - runs.len(), cells.len());
        if failure.is_none() && failed > 0 {
            let text = format!("{failed} of {total} cells failed in other tasks; see their logs");
            failure = Some(SimulationError::Settings(text));
        }
    }
    let table = write(&written, &mut runs, &cells, &infeasible_cells);
    if table.is_ok() && runs.len() == cells.len() {
        runner.cache.remove_leftovers(
            &cells.iter().map(|sweep_cell| sweep_cell.cell.name.as_str()).collect::<Vec<_>>(),
        );
    }
    combine_outcomes(failure, table.map(Some))
}

/// Returns the number of cells in a sweep file.
///
/// # Errors
/// If the file is invalid.
pub fn count_cells(options: &Options) -> Result<usize, SimulationError> {
    Ok(options.cells(&Sweep::load(&options.file)?)?.0.len())
}

/// Combines the error of any failed cells with the outcome of writing the results. If both training and writing failed,
/// as often happens on a full disk, both errors are reported.
fn combine_outcomes<T>(
    failure: Option<SimulationError>,
    written: Result<T, SimulationError>,
) -> Result<T, SimulationError> {
    match (failure, written) {
        (None, written) => written,
        (Some(failure), Ok(_)) => Err(failure),
        (Some(failure), Err(error)) => Err(SimulationError::Settings(format!(
            "{failure}; the result tables cannot be written either: {error}"
        ))),
    }
}

/// Writes the machine-readable runs and means, the Markdown table and the plots. Returns the Markdown table.
fn write(
    written: &WrittenFiles,
    runs: &mut [Run],
    cells: &[SweepCell],
    infeasible_cells: &[InfeasibleCells],
) -> Result<String, SimulationError> {
    let by_name: BTreeMap<&str, _> =
        cells.iter().map(|sweep_cell| (sweep_cell.cell.name.as_str(), &sweep_cell.cell)).collect();
    for run in runs.iter_mut() {
        by_name.get(run.name.as_str()).into_iter().for_each(|cell| run.describe(cell));
    }
    let runs = &*runs;
    let rows = intervals::rows(&results::rows(runs));
    let mut table = results::markdown(&rows, runs);
    if rows.iter().any(results::Row::has_intervals) {
        table +=
            "± is half of the 95 % confidence interval of a mean over the seeds (Student's t).\n";
    }
    table += &notes::announce(runs, cells);
    for InfeasibleCells { name, problem } in infeasible_cells {
        table += &format!("\nLeft out: {name}: {problem}\n");
    }
    let exported: Vec<Run> = runs.iter().map(Run::for_export).collect();
    let lines: Result<Vec<String>, _> = exported.iter().map(serde_json::to_string).collect();
    let lines = lines.map_err(SimulationError::settings)?;
    let mut files = vec![
        ("results.md", table.clone()),
        ("results.csv", export::csv(&exported)),
        ("results.jsonl", lines.join("\n") + "\n"),
        ("means.csv", export::means(&rows, runs).csv()),
        ("curves.csv", export::curves(&rows, runs).csv()),
        ("agencies.csv", export::agencies(&rows, runs).csv()),
    ];
    let plots = [
        ("comparison.svg", plot::comparison(&rows, &[], "95 % interval")),
        ("learning.svg", plot::learning(&rows, runs)),
        ("against-epsilon.svg", plot::against_epsilon(&rows)),
    ];
    files.extend(plots.into_iter().filter_map(|(name, svg)| Some((name, svg?))));
    let files = files.into_iter().map(|(name, text)| (name.to_owned(), text.into_bytes()));
    let mut files: Contents = files.collect();
    for (name, frame) in
        [("results.parquet", export::runs(&exported)), ("rounds.parquet", export::rounds(runs))]
    {
        let bytes = frame.parquet().map_err(|e| SimulationError::results(name, e))?;
        files.insert(name.to_owned(), bytes);
    }
    written.put(&files)?;
    Ok(table)
}
