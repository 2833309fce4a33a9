//! The `tributary sweep` command, which runs a sweep locally or submits it to a cluster.

use std::path;

use anyhow::Result;
use serde::Serialize;
use tributary_messages::{say, warning};
use tributary_process::shell::quoted;
use tributary_sweep::cluster::{Submission, kubernetes, slurm};
use tributary_sweep::experiment::{self, CellsDone, InfeasibleCells};
use tributary_training::compute::Precision;

use super::experiment::{print_result_paths, with_progress};
use crate::cli::{SweepArgs, TrainingArgs, WithTraining};
use crate::progress::ProgressFormat;

/// The JSON progress event for a finished cell (one training run of the sweep): `done` of `of` cells are complete.
#[derive(Debug, Serialize)]
struct Event {
    event: &'static str,
    done: usize,
    of: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    left_seconds: Option<u64>,
}

/// Runs a sweep locally, or submits it to a cluster.
pub fn run(args: &SweepArgs) -> Result<()> {
    let WithTraining { options, training } = &args.sweep;
    if args.cluster.slurm || args.cluster.kubernetes.is_some() {
        return submit(args);
    }
    let on_cells_done = |CellsDone { done, total, remaining }: CellsDone| {
        let left_seconds = remaining.map(|remaining| remaining.as_secs());
        let event = Event { event: "cell", done, of: total, left_seconds };
        match training.progress {
            ProgressFormat::Json => {
                eprintln!("{}", serde_json::to_string(&event).unwrap_or_default())
            }
            // A cluster task has no terminal, so write progress to its log.
            ProgressFormat::Bar if options.task.is_some() => {
                say!("{done} of {total} cells are done")
            }
            _ => {}
        }
    };
    let on_infeasible = |InfeasibleCells { name, problem }: &InfeasibleCells| {
        warning!("cell_skipped", "skipping {name}, running the other cells: {problem}").emit();
    };
    let table = with_progress(training, |trainer, on_status| {
        let options = (options, args.assets.as_deref(), &args.caller);
        experiment::run_with_listeners(
            options,
            trainer,
            on_status,
            (&on_cells_done, &on_infeasible),
        )
    })?;
    training.progress.end(&options.out);
    if let Some(table) = table {
        println!("{table}");
        print_result_paths(&options.out, ["results.csv", "results.md"]);
    } else {
        println!("This task is done. The last task to finish writes the result tables.");
    }
    Ok(())
}

/// Submits the sweep to a cluster scheduler.
fn submit(args: &SweepArgs) -> Result<()> {
    let SweepArgs { sweep: WithTraining { options, training }, assets, cluster, caller } = args;
    anyhow::ensure!(
        caller.socket.is_none(),
        "a strategy, callbacks and a module that needs Python run in your Python process, so they cannot be used on a Slurm or \
         Kubernetes cluster"
    );
    let mut arguments = training_arguments(training);
    if let Some(assets) = assets {
        arguments.extend(["--assets".to_owned(), path::absolute(assets)?.display().to_string()]);
    }
    let sweep = Submission::new(options, arguments, cluster)?;
    let tasks = sweep.tasks();
    if let Some(path) = &cluster.kubernetes {
        kubernetes::write(&sweep, path)?;
        println!("{tasks} tasks; start them with: kubectl create -f {}", quoted(path));
        return Ok(());
    }
    let submitted = slurm::submit(&sweep)?;
    match submitted.jobs {
        Some([array_job, summary_job]) => {
            println!(
                "submitted  job {array_job} in {tasks} tasks; job {summary_job} writes the result tables"
            );
        }
        None => println!("{tasks} tasks\n{}", submitted.commands.join("\n")),
    }
    println!("script     {}, with the tasks' logs beside it", submitted.script.display());
    Ok(())
}

/// Returns the trainer options to pass to each task.
fn training_arguments(training: &TrainingArgs) -> Vec<String> {
    let device = training.device.chosen().unwrap_or_else(|| "auto".to_owned());
    let precision = Precision::NAMES.iter().find(|name| name.parse() == Ok(training.precision));
    let mut arguments = vec!["--trainer", training.trainer.name()];
    arguments.extend(["--device", device.as_str()]);
    arguments.extend(precision.iter().flat_map(|name| ["--precision", **name]));
    let mut arguments: Vec<String> = arguments.into_iter().map(str::to_owned).collect();
    let rows = training.microbatch.map(|rows| ["--microbatch".to_owned(), rows.to_string()]);
    arguments.extend(rows.into_iter().flatten());
    arguments
}
