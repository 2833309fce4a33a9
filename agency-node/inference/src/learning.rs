//! Reads an agency's table with its labels or answers, for training and scoring without privacy.
//!
//! This module needs no trainer.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

use tributary_data::dataset::RowNumbers;
use tributary_data::sparse::SparseRows;
use tributary_data::{Assets, DataError, Dataset};
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, FeatureSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::release;

use crate::error::InferenceError;
use crate::source::{Source, read_dataset};

/// Returns a model's data specification without the limits and columns that only a private job needs. It reads every target
/// that the table has.
pub(crate) fn local_spec(data: &DataSpec) -> DataSpec {
    DataSpec {
        max_records_per_person: None,
        row_account: true,
        secret_split: false,
        text_marks: data.text_marks.or(data.is_language_model().then_some(true)),
        key_column: None,
        groups: Vec::new(),
        unoffered_targets: Vec::new(),
        ..data.clone()
    }
}

/// Returns the model's data specification without the features that it predicts.
pub(crate) fn input_spec(model: &ModelDescription) -> DataSpec {
    let uses = model.data.used_by(&model.model).into_iter().filter(|part| !part.is_target);
    let features = uses.map(|part| {
        let mut feature = part.feature.clone();
        if let FeatureSpec::Block { count, .. } = &mut feature {
            *count = part.numbers.len() as u32;
        }
        feature
    });
    DataSpec { features: features.collect(), skip_missing_targets: false, ..model.data.clone() }
}

/// Whether a job has trained the model's base, which an agency would not have without the federation.
pub(crate) fn has_federated_base(model: &ModelSpec, assets: &Assets) -> bool {
    release::has_federated_base(model, |sha256| assets.find("base model", sha256).ok())
}

/// Returns a hash of the inputs and labels of some rows, in a time that does not follow the buckets of their words. It only
/// finds copies, and is never stored.
pub(crate) fn hash_content(dataset: &Dataset, rows: &[u32]) -> u64 {
    let (mut inputs, mut hasher) = (SparseRows::default(), DefaultHasher::new());
    let identity = Normalisation::identity(dataset.numeric_count());
    dataset.add_sparse_features(rows, &identity, &mut inputs);
    for (columns, values) in (0..rows.len()).map(|at| inputs.row(at)) {
        columns.hash(&mut hasher);
        values.iter().for_each(|value| hasher.write_u32(value.to_bits()));
    }
    dataset.task_labels(rows).iter().for_each(|label| hasher.write_u32(label.to_bits()));
    hasher.finish()
}

/// Reads a table, which must have a usable row.
pub(crate) fn load(
    path: &Path,
    source: &dyn Source,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<Dataset, InferenceError> {
    load_numbered(path, source, spec, assets).map(|(dataset, _)| dataset)
}

/// As [`load`], and also returns where the records are in the table, unless they are a language model's.
pub(crate) fn load_numbered(
    path: &Path,
    source: &dyn Source,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<(Dataset, RowNumbers), InferenceError> {
    let read = source.open_for(spec).and_then(|mut table| {
        if spec.is_language_model() {
            let (dataset, _) = read_dataset(source, &mut table, spec, assets)?;
            return Ok((dataset, RowNumbers::default()));
        }
        // Rows without a label are common. The row account reports them, and any unusable cells.
        Dataset::read_table_numbered(&mut table, spec, assets)
    });
    let dataset =
        read.and_then(|read| if read.0.is_empty() { Err(DataError::Empty) } else { Ok(read) });
    dataset.map_err(|error| match error {
        DataError::MissingColumn { .. } => match source.explain(error) {
            InferenceError::Data(problem) => InferenceError::Data(format!(
                "{problem}. Name the columns as in the model's job: {}",
                list_columns(spec)
            )),
            other => other,
        },
        // JSON lines have no header, so other columns show only as a lack of rows.
        DataError::Empty => InferenceError::Data(format!(
            "{} has no row with the columns of the model's job: {}",
            path.display(),
            list_columns(spec)
        )),
        other => source.explain(other),
    })
}

/// Lists the columns that a model reads, each with its role.
fn list_columns(spec: &DataSpec) -> String {
    let mut columns = Vec::new();
    if let Some(text) = &spec.text {
        columns.extend(text.prompt_columns().map(|name| format!("{name:?} for the prompt")));
        let role = if text.conversation.is_some() { "messages" } else { "text to learn" };
        columns.push(format!("{:?} for the {role}", text.column));
    }
    columns.extend(
        spec.features.iter().map(|feature| format!("{:?}", spec.source_column(feature.name()))),
    );
    columns
        .extend(spec.has_single_label().then(|| format!("{:?} for the label", spec.label.column)));
    columns.extend(spec.person_column.iter().map(|name| format!("{name:?} for the person")));
    columns.join(", ")
}
