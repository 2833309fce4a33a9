//! Computes a released model's predictions, or its inputs, for the rows of a table.
//!
//! The code is the same as for evaluating a run, except that rows need no label and the limit on records per person
//! does not apply. This module reads the model's file and runs no federation.

mod booster;
mod labelled;
mod network;
mod output;
mod rows;
mod true_labels;
mod warnings;

use std::borrow::Cow;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use tributary_job::LabelScale;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, LabelValues, TargetSpec};
use tributary_model_files::export::ModelFile;
use tributary_training::alone::own;
use tributary_training::scoring::evaluation::predict;
use tributary_training::scoring::numeric_targets::to_label_units;

pub use self::output::STANDARD_OUTPUT;
use self::output::{Identifiers, is_npy_path};
use self::rows::{Rows, load};
use crate::classifier::{SharedModel, Table, label_warnings, read_model};
use crate::error::InferenceError;
use crate::host::{Host, card_warning, read_table};
use crate::learning::input_spec;

/// The most inputs of a model on words that `--inputs` writes. They take 1 GiB, although nearly all are zero.
const MAX_WORD_INPUTS: usize = 1 << 28;

/// What a prediction writes.
#[derive(Debug, Clone, clap::Args)]
pub struct Request {
    /// The file to write or replace: a NumPy array if its name ends in .npy, otherwise CSV. With `-`, CSV goes to
    /// standard output.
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
}

/// Writes the predictions of the model in the file `path`, and returns warnings about the table.
///
/// # Errors
/// If the file is not a released model or is a language model, the table lacks one of the model's columns, or the
/// trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    table: &Path,
    request: &Request,
) -> Result<Vec<String>, InferenceError> {
    let Request { out, id, inputs, xgboost, labels } = request;
    if id.is_some() && is_npy_path(out) {
        let problem = "--id: an array cannot hold identifiers: write CSV, or omit --id (the array's rows are in the \
            table's order)";
        return Err(InferenceError::Settings(problem.to_owned()));
    }
    let refuse = |problem: String| InferenceError::file(path, problem);
    check_not_input(out, "--out", [table, path])?;
    if let Some(booster) = xgboost {
        check_not_input(booster, "--xgboost", [table, path])?;
        if booster == out {
            return Err(InferenceError::Settings(
                "--xgboost and --out name the same file".to_owned(),
            ));
        }
    }
    let (model, file, adapted) = read_model(path)?;
    let ModelFile { parameters, metadata } = &file;
    // An adapted classifier has the agency's own targets and classes.
    let labelled = adapted.as_ref().map_or(&model.data, |adapted| &adapted.data);
    if adapted.is_some() && xgboost.is_some() {
        return Err(refuse(
            "is an adapted classifier, which XGBoost cannot hold: omit --xgboost".to_owned(),
        ));
    }
    if model.data.is_language_model() {
        return Err(refuse("is a language model: it predicts no label".to_owned()));
    }
    if *labels && labelled.targets_are_features() {
        return Err(refuse("predicts feature values, and has no label".to_owned()));
    }
    if *labels && labelled.label.has_targets() {
        return Err(refuse("has several targets, and no single label".to_owned()));
    }
    if !inputs && !model.personal.is_empty() && model.agency.is_none() {
        let names = model.personal.join(", ");
        return Err(refuse(format!(
            "lacks the personalised parameters {names}, which stay at each agency: use an agency's personalised model \
             (`tributary node model export`)"
        )));
    }
    if *labels {
        let csv = read_table(host, table, (&model.model, labelled), metadata, |source| {
            true_labels::read(table, source, labelled)
        })?;
        let written = output::create(out, true).and_then(|mut file| file.write_all(&csv));
        return written.map(|()| Vec::new()).map_err(InferenceError::io(out));
    }
    let (assets, spec) = (host.find_assets(&model)?, input_spec(&model));
    let wide_spec = adapted.as_ref().and_then(|_| own::widen(&spec));
    let (Rows { data, observations: observed, id_names, mut warnings, are_records }, wide) =
        read_table(host, table, (&model.model, &spec), metadata, |source| {
            let mut rows =
                load((table, source), (id.as_deref(), xgboost.is_some()), &spec, &assets)?;
            rows.warnings.extend(card_warning(source, metadata, Some(spec.label.column.as_str())));
            let read_wide = |spec| load((table, source), (None, false), spec, &assets);
            Ok((rows, wide_spec.as_ref().map(read_wide).transpose()?.map(|rows| rows.data)))
        })?;
    warnings.extend(warnings::input_warnings(&spec, &data, &observed));
    let rows: Vec<u32> = (0..data.len() as u32).collect();
    let norm = &model.normalisation;
    let (names, values) = if let Some(file) = xgboost {
        booster::write(&model, path, file)?;
        booster::inputs(&spec, &data, &observed.numbers)
    } else if *inputs {
        let max_rows = MAX_WORD_INPUTS / spec.input_width().max(1);
        if spec.has_words() && rows.len() > max_rows {
            return Err(InferenceError::Settings(format!(
                "--inputs: each row has {} inputs, so at most {max_rows} rows fit into memory: split the table",
                spec.input_width()
            )));
        }
        let mut values = Vec::new();
        data.features(&rows, norm, &mut values);
        (input_names(&spec), values)
    } else if let Some(adapted) = &adapted {
        let shared = SharedModel { host, path, model: &model, file: &file, assets: &assets };
        (output_names(&labelled.label), shared.predict(adapted, &Table::new(table, data, wide)?)?)
    } else if model.data.targets_are_features() {
        let mut trainer = host.create_trainer(&model, &assets)?;
        network::predict(trainer.as_mut(), (&model, parameters), &data)?
    } else {
        let mut trainer = host.create_trainer(&model, &assets)?;
        let mut values = predict(trainer.as_mut(), parameters, &data, &rows, norm)?;
        // Convert predicted numbers and counts from the training scale to the label's units.
        if let Some(scale) = LabelScale::from_data(&model.data, norm) {
            let answers = to_label_units(&scale, &values, Some(&observed.exposures));
            values = answers.into_iter().map(|value| value as f32).collect();
        }
        warnings.extend(warnings::exposure_warning(&spec, &observed));
        (output_names(&model.data.label), values)
    };
    // Insert NaN for the rows that the model cannot read, so that the output stays aligned with the table.
    let unscored: Vec<usize> = observed.unscored.iter().map(|row| row.index).collect();
    let mut values = insert_nan_rows(values, names.len(), &unscored);
    let mut is_empty = vec![false; names.len()];
    if !inputs && xgboost.is_none() {
        warnings.extend(label_warnings(&model, &file, adapted.as_ref()));
        let tasks = labelled.label.tasks().into_iter().zip(labelled.predicted_tasks());
        for (task, _) in tasks.filter(|(_, is_predicted)| !is_predicted) {
            values.chunks_mut(names.len()).for_each(|row| row[task.outputs.clone()].fill(f32::NAN));
            is_empty[task.outputs].fill(true);
        }
    }
    let ids = Identifiers { names: &id_names, cells: &observed.ids };
    warnings.extend(ids.escape_warning(out));
    let shape = network::shape(&model)
        .filter(|_| !inputs && adapted.is_none())
        .unwrap_or_else(|| vec![names.len()]);
    output::write((out.as_path(), are_records), ids, (&names, &is_empty, &shape), &values)
        .map_err(InferenceError::io(out))?;
    Ok(warnings)
}

/// Refuses to write to one of the command's input files, which are the table and the model file.
fn check_not_input(
    out: &Path,
    option: &str,
    input_paths: [&Path; 2],
) -> Result<(), InferenceError> {
    let canonical_out = out.canonicalize().ok();
    if canonical_out.is_some()
        && input_paths.iter().any(|path| path.canonicalize().ok() == canonical_out)
    {
        let problem = format!("is an input of this command: name another file in {option}");
        return Err(InferenceError::File { path: out.to_owned(), problem });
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

/// A name for each input of a model.
fn input_names(spec: &DataSpec) -> Vec<String> {
    let mut names = Vec::new();
    for feature in &spec.features {
        match feature {
            FeatureSpec::Category { column, values } => {
                names.extend(values.iter().map(|value| format!("{column}={value}")));
            }
            FeatureSpec::Vector { column, .. }
            | FeatureSpec::Words { column, .. }
            | FeatureSpec::Array { column, .. }
                if feature.width() > 1 =>
            {
                names.extend((0..feature.width()).map(|at| format!("{column}[{at}]")));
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
        LabelValues::Targets(targets) => {
            targets.iter().flat_map(TargetSpec::output_columns).collect()
        }
        LabelValues::Number { .. } | LabelValues::Count { .. } => vec!["prediction".to_owned()],
        _ => vec!["probability".to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_without_a_prediction_keep_their_place() {
        let found = insert_nan_rows(vec![1.0, 2.0, 3.0, 4.0], 2, &[0, 2, 4]);
        assert_eq!(format!("{found:?}"), "[NaN, NaN, 1.0, 2.0, NaN, NaN, 3.0, 4.0, NaN, NaN]");
    }
}
