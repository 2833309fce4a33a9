//! The language benchmark. It compares the bits per character of a pooled model, a federation without differential
//! privacy, and one with speaker-level privacy.
//!
//! A speaker is a role in Shakespeare's plays. The benchmark runs the sweep `scenarios/public/shakespeare.toml`.

use std::path::PathBuf;

use serde_json::json;
use tributary_federation::error::SimulationError;
use tributary_federation::trainers::TrainerKind;
use tributary_results::results_folder::WrittenFiles;

use crate::benchmarks::raw_files::prepare;
use crate::cells::ProgressCallback;
use crate::experiment::runner::Runner;
use crate::experiment::{built_in, plot, results};

/// File name of the JSON results.
pub const JSON: &str = "language.json";
/// File name of the Markdown table.
pub const TABLE: &str = "language.md";

/// The contents of the sweep file and of its job file.
const FILES: [&str; 2] = [
    include_str!("../../../scenarios/public/shakespeare.toml"),
    include_str!("../../../scenarios/public/shakespeare-job.toml"),
];
/// The kinds of run in the sweep: the pooled baseline, a federation without differential privacy, and one with
/// speaker-level privacy.
const KINDS: [&str; 3] = ["pooled", "federated", "person"];
const AGENCIES: [&str; 5] = ["a0", "a1", "a2", "a3", "a4"];

/// Name of the plot.
const PLOT: &str = "language-shakespeare.svg";
/// Name of the folder that contains the unprocessed text corpus.
const FOLDER: &str = "tinyshakespeare";

/// The options of `tributary language`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The folder `tinyshakespeare`, or its parent folder.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Number of seeds for each kind of run.
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub seeds: u32,
    /// Limit the benchmark to these kinds of run, separated by commas.
    #[arg(long, value_name = "KIND,..", value_delimiter = ',', value_parser = KINDS)]
    pub only: Vec<String>,
    /// Run a smoke test with a tiny model and two rounds.
    #[arg(long)]
    pub quick: bool,
}

/// Runs the benchmark, and returns the table of results.
///
/// # Errors
/// A raw file that is missing or damaged, or a failed run of the sweep.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    on_status: ProgressCallback<'_>,
) -> Result<String, SimulationError> {
    let written = WrittenFiles::open_for_results("language", &options.out, &[JSON, TABLE, PLOT])?;
    on_status("preparing the tables");
    let script = include_str!("../../../../benchmarks/data/shakespeare.py");
    let (data, _) = prepare((&options.data, FOLDER), &written, script, &AGENCIES)?;
    let (sweep, mut cells) =
        built_in::load(&written, ("shakespeare", &data), FILES, (options.seeds, options.quick))?;
    cells.retain(|sweep_cell| {
        options.only.is_empty() || options.only.contains(&built_in::kind(&sweep_cell.cell))
    });
    let runner = Runner::new(&sweep, &written, trainer)?;
    let (runs, failure) = runner.run_by_seed(&cells, on_status, |sweep_cell, run, on_status| {
        runner.train(sweep_cell, run, on_status)
    })?;
    let rows = results::rows(&runs);
    // A row's `mode` is the kind of run for a federation, and `none` for the pooled baseline.
    let bits_per_character =
        |mode: &str| Some(rows.iter().find(|row| row.mode == mode)?.figure("bits")?.0);
    let ratio = bits_per_character("federated")
        .zip(bits_per_character("none"))
        .map(|(federated, pooled)| federated / pooled);
    let mut table = results::markdown(&rows, &runs);
    let rounds = |row: &results::Row| {
        Some(format!("{} ({})", runs.iter().find(|run| row.has(run))?.rounds, row.label()))
    };
    table += &format!(
        "Rounds (epochs for the pooled baseline): {}.\n",
        rows.iter().filter_map(rounds).collect::<Vec<_>>().join(", ")
    );
    if let Some(percent) = ratio.map(|ratio| (ratio - 1.0) * 100.0) {
        table += &format!(
            "Federated without differential privacy: {percent:+.2} % bits per character relative to the pooled baseline.\n"
        );
    }
    let cells = built_in::runs_to_json(&runs, &cells);
    let document = json!({"cells": cells, "federated_over_pooled": ratio});
    let texts = [(TABLE, Some(table.clone())), (PLOT, plot::learning(&rows, &runs))];
    built_in::write(&written, (JSON, &document), texts, failure).map(|()| table)
}
