//! Computes a released model's predictions, or its inputs, for the rows of a table.
//!
//! The code is the same as for evaluating a run, except that rows need no label and the limit on records per person
//! does not apply. This module reads the model's file and runs no federation.

mod booster;
mod labelled;
mod rows;
mod true_labels;
mod warnings;

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use tributary_data::Assets;
use tributary_job::LabelScale;
use tributary_job::family::Origin;
use tributary_job::family::pretrained::BaseFiles;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, LabelValues, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::{ExportError, read_with_description};
use tributary_training::scoring::evaluation::predict;
use tributary_training::scoring::numeric_targets::to_label_units;

use labelled::RetainedColumns;
use rows::{Rows, load};
pub use rows::{format_of_run, read_in_any_format};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::all_rows;
use tributary_federation::tables::text_table::add_line;
use tributary_federation::tables::user_tables::{TableFormat, with_options};
use tributary_federation::trainers::{self, TrainerKind};
use tributary_results::finish::MODEL;
use tributary_results::results_folder;
use tributary_value::spreadsheet::escape_formula;

/// The options of `tributary predict`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The table whose rows are predicted, such as a CSV, JSON lines or Parquet file, or a folder of texts or pictures. It
    /// needs the model's feature columns, but no label column.
    #[arg(value_name = "TABLE")]
    pub table: PathBuf,
    /// The released model: model.safetensors, or the folder with it.
    #[arg(long, value_name = "FILE|DIR")]
    pub model: PathBuf,
    /// The file to write or replace: a NumPy array if its name ends in .npy, otherwise CSV.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// A column of TABLE, such as an identifier, to copy into the first column of the CSV output.
    #[arg(long, value_name = "COLUMN")]
    pub id: Option<String>,
    /// Write the model's inputs instead of predictions: numbers clamped, transformed, scaled and standardised, and a 0
    /// or 1 for each value of a categorical column.
    #[arg(long)]
    pub inputs: bool,
    /// For boosted trees: export the model to this file in XGBoost's format. --out then receives the rows of TABLE
    /// encoded as XGBoost inputs, instead of predictions. On these inputs, XGBoost makes the same predictions as the
    /// released model.
    #[arg(long, value_name = "FILE", conflicts_with = "inputs")]
    pub xgboost: Option<PathBuf>,
    /// Write the table's own labels as CSV instead of predictions, with an empty cell for each missing one. Python's
    /// `score` uses this.
    #[arg(long, hide = true, conflicts_with_all = ["id", "inputs", "xgboost"])]
    pub labels: bool,
    /// Folder with the tokenizer and base model that the model names by their hashes [default: the assets folder that
    /// the training run used; if there is none, the base model's folder or, without a base model, the folder of the
    /// model file].
    #[arg(long, value_name = "DIR")]
    pub assets: Option<PathBuf>,
    /// Format settings that cannot be detected from the table.
    #[command(flatten)]
    pub format: TableFormat,
}

/// Writes the predictions, and returns warnings about the table.
///
/// # Errors
/// If the file is not a released model that predicts a label, the table lacks one of the model's columns, or the
/// trainer is unavailable.
pub fn run(options: &Options, trainer: TrainerKind) -> Result<Vec<String>, SimulationError> {
    let Options { table, model: path, out, id, inputs, xgboost, labels, assets, format } = options;
    // The errors of `format.check()` name scenario settings, such as `tables.decimal`. Report the matching option,
    // `--decimal`, instead.
    let check = format.check();
    check.map_err(|problem| SimulationError::Settings(problem.replacen("tables.", "--", 1)))?;
    if id.is_some() && is_npy_path(out) {
        let problem = "--id: an array cannot hold identifiers: write CSV, or omit --id (the array's rows are in the \
            table's order)";
        return Err(SimulationError::Settings(problem.to_owned()));
    }
    let path = if path.is_dir() { path.join(MODEL) } else { path.clone() };
    let refuse = |problem: String| SimulationError::Results { path: path.clone(), problem };
    check_not_input(out, "--out", [table, &path])?;
    if let Some(booster) = xgboost {
        check_not_input(booster, "--xgboost", [table, &path])?;
        if booster == out {
            return Err(SimulationError::Settings(
                "--xgboost and --out name the same file".to_owned(),
            ));
        }
    }
    let (model, parameters) = read_with_description(&path).map_err(|error| match error {
        ExportError::Io { path, source } => SimulationError::Io { path, source },
        other => refuse(other.to_string()),
    })?;
    if model.data.is_language_model() {
        return Err(refuse("is a language model: it predicts no label".to_owned()));
    }
    if !inputs && model.data.targets_are_features() {
        let problem = "the model predicts feature values and has no label: run its network in Python, with \
            `tributary.load`";
        return Err(refuse(problem.to_owned()));
    }
    if !inputs && !model.personal.is_empty() && model.agency.is_none() {
        let names = model.personal.join(", ");
        return Err(refuse(format!(
            "lacks the personalised parameters {names}, which stay at each agency: use an agency's personalised model \
             (`tributary node model export`)"
        )));
    }
    let model_folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let run_format = format_of_run(model_folder.unwrap_or(Path::new(".")), table);
    let formats = format.candidates_from_run(&run_format.with_picture_of(&model.model));
    if *labels {
        let read =
            read_in_any_format(&formats, |format| true_labels::read(table, format, &model.data));
        std::fs::write(out, read.map_err(with_options)?).map_err(SimulationError::io(out))?;
        return Ok(Vec::new());
    }
    let run_assets = model_folder.and_then(results_folder::assets);
    let base = base_model(&model.model).filter(|_| assets.is_none() && run_assets.is_none());
    let base = base.map(tributary_scenario_loader::pretrained::base_folder);
    let base = base.transpose().map_err(SimulationError::Settings)?;
    let assets = assets.as_deref().or(run_assets.as_deref()).or(base.as_deref()).or(model_folder);
    let assets = Assets::new(assets.unwrap_or(Path::new(".")));
    let spec = input_spec(&model);
    let extras = RetainedColumns { id: id.as_deref(), numbers: xgboost.is_some() };
    let read = read_in_any_format(&formats, |format| {
        load((table.as_path(), extras), format, &spec, &assets)
    });
    let Rows { data, observations: observed } = read.map_err(with_options)?;
    let mut warnings = warnings::input_warnings(&spec, &data, &observed);
    let (rows, norm) = (all_rows(&data), &model.normalisation);
    let (names, values) = if let Some(file) = xgboost {
        booster::write(&model, &path, file)?;
        booster::inputs(&spec, &data, &observed.numbers)
    } else if *inputs {
        let mut values = Vec::new();
        data.features(&rows, norm, &mut values);
        (input_names(&spec), values)
    } else {
        let specs = (&model.model, &model.data);
        let mut trainer = trainers::make(trainer, specs, &assets)?;
        let mut values = predict(trainer.as_mut(), &parameters, &data, &rows, norm)?;
        // Convert predicted numbers and counts from the training scale to the label's units.
        if let Some(scale) = LabelScale::from_data(&model.data, norm) {
            let answers = to_label_units(&scale, &values, Some(&observed.exposures));
            values = answers.into_iter().map(|value| value as f32).collect();
        }
        warnings.extend(warnings::exposure_warning(&spec, &observed));
        (output_names(&model.data.label), values)
    };
    // A model skips rows without a text or a usable vector. Insert NaN for them, so that the output stays aligned with the table.
    let values = insert_nan_rows(values, names.len(), &observed.without_input);
    let ids = id.as_ref().map(|id| (id, &observed.ids[..]));
    write(out, ids, &names, &values).map_err(SimulationError::io(out))?;
    Ok(warnings)
}

/// Returns the base model, if the model's description says where to find it.
fn base_model(model: &ModelSpec) -> Option<BaseFiles<'_>> {
    let ModelSpec::Encoder(encoder) = model else { return model.base_files() };
    let Origin { name, revision, licence, .. } = encoder.origin.as_ref()?;
    Some(BaseFiles { name, revision, licence, files: &[] })
}

/// Refuses to write to one of the command's input files, which are the table and the model file.
fn check_not_input(
    out: &Path,
    option: &str,
    input_paths: [&Path; 2],
) -> Result<(), SimulationError> {
    let canonical_out = out.canonicalize().ok();
    if canonical_out.is_some()
        && input_paths.iter().any(|path| path.canonicalize().ok() == canonical_out)
    {
        let problem = format!("is an input of this command: name another file in {option}");
        return Err(SimulationError::Results { path: out.to_owned(), problem });
    }
    Ok(())
}

/// Inserts rows of NaN at `nan_rows`, which are ascending row indices of the result.
fn insert_nan_rows(values: Vec<f32>, width: usize, nan_rows: &[usize]) -> Vec<f32> {
    if nan_rows.is_empty() {
        return values;
    }
    let (mut all, mut rest) = (Vec::new(), values.into_iter());
    for nan_row in nan_rows {
        all.extend(rest.by_ref().take(nan_row * width - all.len()));
        all.resize((nan_row + 1) * width, f32::NAN);
    }
    all.extend(rest);
    all
}

/// Returns the model's data specification without the features that it predicts.
fn input_spec(model: &ModelDescription) -> DataSpec {
    let uses = model.data.used_by(&model.model).into_iter().filter(|part| !part.is_target);
    let features = uses.map(|part| {
        let mut feature = part.feature.clone();
        if let FeatureSpec::Block { count, .. } = &mut feature {
            *count = part.numbers.len() as u32;
        }
        feature
    });
    DataSpec { features: features.collect(), ..model.data.clone() }
}

/// A name for each input of a model.
fn input_names(spec: &DataSpec) -> Vec<String> {
    let mut names = Vec::new();
    for feature in &spec.features {
        match feature {
            FeatureSpec::Category { column, values } => {
                names.extend(values.iter().map(|value| format!("{column}={value}")));
            }
            FeatureSpec::Vector { column, length, .. } => {
                names.extend((0..*length).map(|at| format!("{column}[{at}]")));
            }
            _ => names.extend(feature.columns().map(Cow::into_owned)),
        }
    }
    let tokens = spec.text.iter().flat_map(|text| 0..text.context);
    names.extend(tokens.map(|at| format!("token{at}")));
    names
}

/// Returns the column names of the predictions. `probability` is that of the positive class or, for a survival model,
/// of an event by the end of the last time interval.
fn output_names(label: &LabelSpec) -> Vec<String> {
    match &label.values {
        LabelValues::Classes(classes) => classes.clone(),
        LabelValues::Number { .. } | LabelValues::Count { .. } => vec!["prediction".to_owned()],
        _ => vec!["probability".to_owned()],
    }
}

/// Whether the path names a NumPy `.npy` file.
fn is_npy_path(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "npy")
}

/// Writes rows of `names.len()` values as NumPy or CSV. In CSV, each row starts with its identifier, if given.
fn write(
    path: &Path,
    ids: Option<(&String, &[Vec<u8>])>,
    names: &[String],
    values: &[f32],
) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    let width = names.len().max(1);
    if is_npy_path(path) {
        file.write_all(&numpy_header(values.len() / width, width))?;
        for value in values {
            file.write_all(&value.to_le_bytes())?;
        }
        return file.flush();
    }
    let mut line = Vec::new();
    // The names come from the job, which another party may have written.
    let names = names.iter().map(|name| escape_formula(name));
    add_line(ids.iter().map(|(id, _)| (*id).clone()).chain(names), &mut line);
    file.write_all(&line)?;
    for (at, row) in values.chunks(width).enumerate() {
        line.clear();
        let id = ids.and_then(|(_, ids)| ids.get(at)).cloned();
        add_line(id.into_iter().chain(row.iter().map(|v| v.to_string().into_bytes())), &mut line);
        file.write_all(&line)?;
    }
    file.flush()
}

/// The header of a NumPy file, format 1.0, with an array of 32-bit floats.
fn numpy_header(rows: usize, width: usize) -> Vec<u8> {
    const MAGIC: &[u8] = b"\x93NUMPY\x01\x00";
    let mut header_dict =
        format!("{{'descr': '<f4', 'fortran_order': False, 'shape': ({rows}, {width}), }}");
    // Pad the header so that the array data begins at a multiple of 64 bytes. The count includes the header's two-byte
    // length field and its final line feed.
    while !(MAGIC.len() + 2 + header_dict.len() + 1).is_multiple_of(64) {
        header_dict.push(' ');
    }
    header_dict.push('\n');
    [MAGIC, &(header_dict.len() as u16).to_le_bytes(), header_dict.as_bytes()].concat()
}

#[cfg(test)]
mod tests;
