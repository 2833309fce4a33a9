//! Applies a released model on a researcher's machine, where a results folder may record the model's assets.
//!
//! `tributary-inference` does the work. This module supplies its options, tables, assets and trainer.

mod errors;
mod host;
#[cfg(test)]
mod notation_tests;
mod tables;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use tributary_federation::error::SimulationError;
use tributary_federation::tables::user_tables::TableFormat;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_inference::compare::{self, Comparison, Test};
use tributary_inference::generate::GeneratedTexts;
use tributary_inference::{
    adapt, exported_state_warning, generate, prediction, unfinished_warning,
};
use tributary_messages::warning;
use tributary_results::finish::MODEL;

use self::errors::to_simulation_error;
use self::host::Workstation;
use self::tables::Rows;
pub use self::tables::TableOptions;

/// The options of `tributary predict`.
#[derive(Debug, Clone, clap::Args)]
pub struct PredictOptions {
    /// The table whose rows are predicted, such as a CSV, JSON lines or Parquet file, or a folder of texts or pictures. It
    /// needs the model's feature columns, but no label column.
    #[arg(value_name = "TABLE")]
    pub table: PathBuf,
    /// The released model: model.safetensors, or the folder with it.
    #[arg(long, value_name = "FILE|DIR")]
    pub model: PathBuf,
    /// What to write.
    #[command(flatten)]
    pub request: prediction::Request,
    /// Folder with the tokenizer and base model that the model names by their hashes [default: the assets folder that
    /// the training run used; if there is none, the base model's folder or, without a base model, the folder of the
    /// model file].
    #[arg(long, value_name = "DIR")]
    pub assets: Option<PathBuf>,
    /// How the table is read.
    #[command(flatten)]
    pub tables: TableOptions,
}

/// The options of `tributary model generate`.
#[derive(Debug, Clone, clap::Args)]
pub struct GenerateOptions {
    /// The released model: model.safetensors, or the folder with it.
    #[arg(value_name = "MODEL")]
    pub model: PathBuf,
    /// The prompt and the sampling.
    #[command(flatten)]
    pub request: generate::Request,
    /// Folder with the tokenizer and the base model [default: the assets folder that the training run used; if there is
    /// none, the base model's folder or, without a base model, the folder of the model file].
    #[arg(long, value_name = "DIR")]
    pub assets: Option<PathBuf>,
}

/// The options of `tributary model adapt`.
#[derive(Debug, Clone, clap::Args)]
pub struct AdaptOptions {
    /// The classifier or tuned language model: the folder of its results, export or release, or its model.safetensors.
    #[arg(value_name = "RELEASE")]
    pub model: PathBuf,
    /// The agency's records: a table with the columns that the model was trained on, or a folder of documents.
    #[arg(value_name = "DATA")]
    pub table: PathBuf,
    /// The training and its output.
    #[command(flatten)]
    pub request: adapt::Request,
    /// Folder with the tokenizer and the base model [default: the assets folder that the training run used, or else the
    /// base model's folder].
    #[arg(long, value_name = "DIR")]
    pub assets: Option<PathBuf>,
    /// How the tables are read.
    #[command(flatten)]
    pub tables: TableOptions,
}

/// The options of `tributary model compare`.
#[derive(Debug, Clone, clap::Args)]
pub struct CompareOptions {
    /// The shared model or an adapted classifier: the folder of its results, export or release, or its model.safetensors.
    #[arg(value_name = "MODEL")]
    pub model: PathBuf,
    /// The agency's records to train on: a table or folder with the columns that the model was trained on.
    #[arg(value_name = "DATA")]
    pub table: PathBuf,
    /// The records to score, on which the shared model must not have trained.
    #[arg(long, value_name = "FILE")]
    pub test: PathBuf,
    /// Folder with the tokenizer and the base model [default: the assets folder that the training run used, or else the
    /// base model's folder].
    #[arg(long, value_name = "DIR")]
    pub assets: Option<PathBuf>,
    /// How the tables are read.
    #[command(flatten)]
    pub tables: TableOptions,
}

/// Writes the predictions, and returns warnings about the table.
pub fn predict(
    options: &PredictOptions,
    trainer: TrainerKind,
) -> Result<Vec<String>, SimulationError> {
    let PredictOptions { table, model, request, assets, tables } = options;
    tables.check()?;
    let model = &model_file(model);
    let host = Workstation { model, assets: assets.as_deref(), trainer, tables, rows: Rows::All };
    let mut warnings =
        prediction::run(&host, model, table, request).map_err(to_simulation_error)?;
    warnings.extend(tables.card_warning(table, model));
    Ok(warnings)
}

/// Generates the texts.
pub fn generate(
    options: &GenerateOptions,
    trainer: TrainerKind,
) -> Result<GeneratedTexts, SimulationError> {
    let (model, assets) = (&model_file(&options.model), options.assets.as_deref());
    let tables = &TableOptions { mapping: None, card: None, format: TableFormat::default() };
    let host = Workstation { model, assets, trainer, tables, rows: Rows::Records };
    generate::run(&host, model, &options.request).map_err(to_simulation_error)
}

/// Adapts the model, and returns its card.
pub fn adapt(
    options: &AdaptOptions,
    trainer: TrainerKind,
    on_status: &dyn Fn(&str),
) -> Result<adapt::Card, SimulationError> {
    let AdaptOptions { model, table, request, assets, tables } = options;
    tables.check()?;
    let (model, assets) = (&model_file(model), assets.as_deref());
    let host = Workstation { model, assets, trainer, tables, rows: Rows::Records };
    let held_out = Err("a model file does not say which records its job has trained on");
    trainers::with_all_cores(|| adapt::run(&host, model, (table, held_out), request, on_status))
        .map_err(to_simulation_error)
}

/// Compares the model with training alone.
pub fn compare(
    options: &CompareOptions,
    trainer: TrainerKind,
    on_status: &dyn Fn(&str),
) -> Result<Comparison, SimulationError> {
    let CompareOptions { model, table, test, assets, tables } = options;
    tables.check()?;
    let (model, assets) = (&model_file(model), assets.as_deref());
    let host = Workstation { model, assets, trainer, tables, rows: Rows::Records };
    trainers::with_all_cores(|| compare::run(&host, model, (table, Test::Table(test)), on_status))
        .map_err(to_simulation_error)
}

/// Returns the model file for a path that names it or its folder. Warns if the model is unfinished or not current.
fn model_file(path: &Path) -> PathBuf {
    let file = if path.is_dir() { path.join(MODEL) } else { path.to_owned() };
    for warning in unfinished_warning(&file).into_iter().chain(exported_state_warning(&file)) {
        warning!("released_model", "{warning}").emit();
    }
    file
}
