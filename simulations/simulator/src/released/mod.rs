//! Applies a released model on a researcher's machine, where a results folder may record the model's assets.
//!
//! `tributary-inference` does the work. This module supplies its options, tables, assets and trainer.

#[cfg(test)]
mod batch_tests;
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
use tributary_inference::compare::versions::{self, Versions};
use tributary_inference::compare::{self, SEPARATE_TABLE, Test};
use tributary_inference::generate::GeneratedTexts;
use tributary_inference::{
    Host, InferenceError, adapt, exported_state_warning, generate, prediction, unfinished_warning,
};
use tributary_messages::warning;
use tributary_results::finish::MODEL;

use self::errors::to_simulation_error;
use self::host::Workstation;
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
    /// The agency's records to train on: a table or folder with the columns that the model was trained on. Or further versions of
    /// the model, each of which is then compared with the first.
    #[arg(value_name = "DATA|MODEL", required = true)]
    pub others: Vec<PathBuf>,
    /// The records to score, on which no shared model may have trained.
    #[arg(long, value_name = "FILE")]
    pub test: PathBuf,
    /// The wanted accuracy.
    #[command(flatten)]
    pub request: compare::Request,
    /// Folder with the tokenizer and the base model [default: the assets folder that the training run used, or else the
    /// base model's folder].
    #[arg(long, value_name = "DIR")]
    pub assets: Option<PathBuf>,
    /// How the tables are read.
    #[command(flatten)]
    pub tables: TableOptions,
}

/// Writes the predictions, and reports on the table's rows.
pub fn predict(
    options: &PredictOptions,
    trainer: TrainerKind,
) -> Result<prediction::Report, SimulationError> {
    let PredictOptions { table, model, request, assets, tables } = options;
    tables.check()?;
    if table.extension().is_some_and(|ending| ending == "toml") {
        return Err(SimulationError::settings(format!(
            "{} is no table. Only a node reads a database: give a connection file to `tributary node model predict`",
            table.display()
        )));
    }
    let model = &model_file(model);
    let host = Workstation { model, assets: assets.as_deref(), trainer, tables };
    let mut report = prediction::run(&host, model, table, request).map_err(to_simulation_error)?;
    report.warnings.extend(tables.card_warning(table, model));
    Ok(report)
}

/// Generates the texts.
pub fn generate(
    options: &GenerateOptions,
    trainer: TrainerKind,
) -> Result<GeneratedTexts, SimulationError> {
    let (model, assets) = (&model_file(&options.model), options.assets.as_deref());
    let tables = &TableOptions { mapping: None, card: None, format: TableFormat::default() };
    let host = Workstation { model, assets, trainer, tables };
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
    let host = Workstation { model, assets, trainer, tables };
    let held_out = Err("a model file does not say which records its job has trained on");
    trainers::with_all_cores(|| adapt::run(&host, model, (table, held_out), request, on_status))
        .map_err(to_simulation_error)
}

/// Compares the model with training alone or with other versions. Returns the results, and the warnings.
pub fn compare(
    options: &CompareOptions,
    (trainer, is_json): (TrainerKind, bool),
    on_status: &dyn Fn(&str),
) -> Result<(String, Vec<String>), SimulationError> {
    let CompareOptions { model, others, test, request, assets, tables } = options;
    tables.check()?;
    let (models, own): (Vec<_>, Vec<_>) =
        others.iter().partition(|path| compare::names_model(path));
    let named: Vec<&PathBuf> = [model].into_iter().chain(models).collect();
    let (files, assets) =
        (Vec::from_iter(named.iter().map(|path| model_file(path))), assets.as_deref());
    let hosts = files.iter().map(|model| Workstation { model, assets, trainer, tables });
    let hosts: Vec<Workstation<'_>> = hosts.collect();
    let compared = trainers::with_all_cores(|| match (&hosts[..], &own[..]) {
        ([host], [table]) => {
            let records = (table.as_path(), Test::Table(test));
            let found = compare::run(host, host.model, records, *request, on_status)?;
            Ok((found.format(is_json), found.warnings))
        }
        (_, []) => {
            let names = Vec::from_iter(named.iter().map(|path| path.display().to_string()));
            let files = Vec::from_iter(
                names.iter().zip(&hosts).map(|(name, host)| (&name[..], host.model)),
            );
            let hosts = Vec::from_iter(hosts.iter().map(|host| host as &dyn Host));
            let test = versions::Test {
                table: test,
                held_out: &[],
                trained_on: None,
                origin: SEPARATE_TABLE,
            };
            let found = Versions::open(&files, *request)?.compare(&hosts, &test, on_status)?;
            Ok((found.format(is_json), found.warnings))
        }
        (_, [.., table]) => Err(InferenceError::Settings(format!(
            "{} is no model: name one model and one table to compare with training alone, or only models to compare them \
             with each other",
            table.display()
        ))),
    });
    compared.map_err(to_simulation_error)
}

/// Returns the model file for a path that names it or its folder. Warns if the model is unfinished or not current.
pub(crate) fn model_file(path: &Path) -> PathBuf {
    let file = if path.is_dir() { path.join(MODEL) } else { path.to_owned() };
    for warning in unfinished_warning(&file).into_iter().chain(exported_state_warning(&file)) {
        warning!("released_model", "{warning}").emit();
    }
    file
}
