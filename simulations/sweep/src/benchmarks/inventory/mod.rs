//! The inventory benchmark, which predicts from the description of a federal agency's AI use case whether the use case
//! affects people's rights or safety.
//!
//! It runs the sweep `scenarios/public/inventory.toml`: federated adapters on a sentence encoder, with pooled and
//! single-agency baselines. The user supplies the encoder and its tokenizer.

mod measure;
mod predictions;

use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::json;
use tributary_federation::error::SimulationError;
use tributary_federation::trainers::TrainerKind;
use tributary_job::WrittenJob;
use tributary_job::spec::{ModelSpec, TokenizerSpec};
use tributary_model_files::provenance::sha256;
use tributary_results::results_folder::{Contents, WrittenFiles};

use crate::benchmarks::raw_files::prepare;
use crate::cells::ProgressCallback;
use crate::experiment::runner::Runner;
use crate::experiment::{built_in, plot, results};
use measure::Agencies;

/// File name of the JSON results.
pub const JSON: &str = "inventory.json";
/// File name of the Markdown table.
pub const TABLE: &str = "inventory.md";

/// Name of the plot.
const PLOT: &str = "language-inventory.svg";
/// Name of the folder that holds the inventory as it was downloaded.
const FOLDER: &str = "federal_ai_inventory";

/// The options of `tributary inventory`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The folder `federal_ai_inventory`, or its parent folder.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Folder with model.safetensors and tokenizer.json of all-MiniLM-L6-v2.
    #[arg(long, value_name = "DIR")]
    pub encoder: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Number of seeds for each combination of training method and settings.
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub seeds: u32,
    /// Run a smoke test with one seed and two rounds.
    #[arg(long)]
    pub quick: bool,
    /// Evaluate on a fifth of the training rows instead of the test rows, for tuning hyperparameters.
    #[arg(long)]
    pub validation: bool,
}

/// The table statistics that the preparation script prints.
#[derive(Debug, Deserialize)]
struct TableStatistics {
    agencies: Vec<String>,
    /// Numbers of training and test rows.
    rows: (usize, usize),
    /// Numbers of training and test rows that affect rights or safety.
    positive: (usize, usize),
}

/// Runs the benchmark, and returns the table of results.
///
/// # Errors
/// If a data or encoder file is missing or invalid, or if a cell fails.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    on_status: ProgressCallback<'_>,
) -> Result<String, SimulationError> {
    let written = WrittenFiles::open_for_results("inventory", &options.out, &[JSON, TABLE, PLOT])?;
    on_status("preparing the tables");
    let script = include_str!("../../../../../benchmarks/data/inventory.py");
    let arguments = if options.validation { &["--validation"][..] } else { &[] };
    let (data, output) = prepare((&options.data, FOLDER), &written, script, arguments)?;
    let prepared: TableStatistics =
        serde_json::from_slice(&output).map_err(|e| SimulationError::Data(e.to_string()))?;
    let job = job(&prepared, &options.encoder, &written)?;
    let text = job.to_toml().map_err(SimulationError::settings)?;
    let files = [include_str!("../../../../scenarios/public/inventory.toml"), &text];
    let seeds = if options.quick { 1 } else { options.seeds };
    let (sweep, cells) =
        built_in::load(&written, ("inventory", &data), files, (seeds, options.quick))?;
    let runner = Runner::new(&sweep, &written, trainer)?;
    let agencies = Agencies::new(&data, &job.outline(), &runner)?;
    let (runs, failure) = runner.run_by_seed(&cells, on_status, |sweep_cell, run, on_status| {
        agencies.train(sweep_cell, run, on_status)
    })?;
    let (rows, count) = (results::rows(&runs), job.agencies.len());
    let TableStatistics { rows: (train, test), positive, .. } = prepared;
    let table = format!(
        "{}{count} agencies, {train} descriptions to train on ({} affect rights or safety), {test} held out ({} do). \
         Always predicting \"no\" is correct for {:.1} % of the held-out descriptions.\n",
        results::markdown(&rows, &runs),
        positive.0,
        positive.1,
        100.0 - 100.0 * positive.1 as f64 / test.max(1) as f64
    );
    let mut cells = built_in::runs_to_json(&runs, &cells);
    // Insert `with_offsets` as null where it is absent, that is, where each agency has its own model. The key holds a
    // run's metrics with per-agency logit offsets.
    cells.iter_mut().for_each(|cell| cell["with_offsets"] = cell["with_offsets"].clone());
    let document = json!({
        "agencies": count, "rows": [train, test], "positive": positive, "validation": options.validation, "cells": cells,
    });
    let plot = plot::comparison(&rows, &["auc", "offset_auc", "own_auc"], "standard deviation");
    let texts = [(TABLE, Some(table.clone())), (PLOT, plot)];
    built_in::write(&written, (JSON, &document), texts, failure).map(|()| table)
}

/// Builds the job for the prepared agencies, and copies the encoder's files to the assets folder that the nodes read.
fn job(
    prepared: &TableStatistics,
    encoder: &Path,
    out: &WrittenFiles,
) -> Result<WrittenJob, SimulationError> {
    let job =
        WrittenJob::from_toml(include_str!("../../../../scenarios/public/inventory-job.toml"));
    let mut job = job.map_err(SimulationError::settings)?;
    job.agencies.clone_from(&prepared.agencies);
    let copy_asset = |name: &str| {
        let from = encoder.join(name);
        let file = std::fs::read(&from).map_err(SimulationError::io(&from))?;
        let hash = sha256(&file);
        out.put(&Contents::from([(format!("tables/assets/{name}"), file)]))?;
        Ok::<_, SimulationError>(hash)
    };
    if let ModelSpec::Encoder(model) = &mut job.model {
        model.base = Some(copy_asset("model.safetensors")?);
    }
    let tokenizer = job.data.text.as_mut().map(|text| &mut text.tokenizer);
    if let Some(TokenizerSpec::File { sha256, .. }) = tokenizer {
        *sha256 = copy_asset("tokenizer.json")?;
    }
    Ok(job)
}
