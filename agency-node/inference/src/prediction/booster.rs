//! `tributary predict --xgboost`: exports the released trees as an XGBoost model, and encodes a table's rows so that
//! XGBoost makes the same predictions for them as the released trees.

use std::fs;
use std::path::Path;

use tributary_data::Dataset;
use tributary_job::spec::DataSpec;
use tributary_model_files::description::ModelDescription;
use tributary_model_files::xgboost::{self, Column, Inputs};

use crate::error::InferenceError;

/// Returns the XGBoost form of the model in the file `source`.
pub(super) fn export(model: &ModelDescription, source: &Path) -> Result<Vec<u8>, InferenceError> {
    let family = model.model.family();
    let Some(trees) = family.forest() else {
        let problem = format!(
            "the model family is {:?}, but only trees can be exported to XGBoost",
            family.name()
        );
        return Err(InferenceError::file(source, problem));
    };
    let bytes = fs::read(source).map_err(InferenceError::io(source))?;
    let file = xgboost::file(&bytes, trees, &model.data, Inputs::Encoded);
    file.map_err(|error| InferenceError::file(source, error))
}

/// Returns XGBoost's feature names.
pub(super) fn input_names(spec: &DataSpec) -> Vec<String> {
    Column::all(spec, Inputs::Encoded).into_iter().map(|column| column.name).collect()
}

/// Returns XGBoost's inputs row by row. A number keeps its original unit, but its column may
/// have a constant that is subtracted to preserve precision in f32. A category becomes the index of its value among the
/// values that the job lists for the column. `numbers` are the unscaled cells of `data`.
pub(super) fn inputs(spec: &DataSpec, data: &Dataset, numbers: &[f64]) -> Vec<f32> {
    let (columns, cells) = (Column::all(spec, Inputs::Encoded), data.columns());
    let mut values = Vec::with_capacity(numbers.len());
    for (row, numbers) in (0..).zip(numbers.chunks_exact(columns.len().max(1))) {
        let input = |(at, (column, number)): (usize, (&Column, &f64))| {
            column.encode(*number).unwrap_or_else(|| cells.cell(row, at))
        };
        values.extend(columns.iter().zip(numbers).enumerate().map(input));
    }
    values
}
