//! Reads a table for prediction. Its rows need no label.

use std::path::Path;

use tributary_data::source::{Table as _, column_key};
use tributary_data::{Assets, DataError, Dataset, DatePartsTable};
use tributary_job::spec::{DataSpec, LabelSpec};

use super::labelled::{
    InvalidDate, LABEL, LabelledTable, PLACEHOLDER_LABEL, RetainedColumns, TableObservations,
};
use super::warnings::{reading_warnings, unscored_warning};
use crate::error::InferenceError;
use crate::source::{Source, identifying_columns, read_dataset};

/// The output column with the line of each row, or with the number of each file of a folder.
const LINE: &str = "line";

/// The parsed dataset, with the facts noted while reading it, such as the row count and the columns' ranges.
pub(super) struct Rows {
    pub(super) data: Dataset,
    pub(super) observations: TableObservations,
    /// The names of the columns in [`TableObservations::ids`].
    pub(super) id_names: Vec<String>,
    /// Warnings about the rows and cells that were left out or changed.
    pub(super) warnings: Vec<String>,
    /// Whether the rows are an agency's records, read as jobs read them.
    pub(super) are_records: bool,
}

/// Reads a table as training does, but also keeps rows that have no label. `id` is the identifier column that the user
/// has named, and `numbers` selects [`TableObservations::numbers`].
pub(super) fn load(
    (path, source): (&Path, &dyn Source),
    (id, numbers): (Option<&str>, bool),
    spec: &DataSpec,
    assets: &Assets,
) -> Result<Rows, InferenceError> {
    let records = source.as_records();
    let mut id_names =
        records.map(|records| identifying_columns(records, spec)).unwrap_or_default();
    if let Some(id) = id {
        id_names.retain(|name| column_key(name) != column_key(id));
        id_names.insert(0, id.to_owned());
    }
    let are_records = records.is_some();
    let retained_columns = RetainedColumns { ids: &id_names, numbers, are_records };
    let exposure = spec.label.exposure.as_deref();
    let model_data = spec;
    let spec = DataSpec {
        label: LabelSpec::binary(LABEL, PLACEHOLDER_LABEL, "0"),
        person_column: None,
        key_column: None,
        max_records_per_person: None,
        groups: Vec::new(),
        // The parts of dates are derived below `LabelledTable`, which records their values.
        dates: Vec::new(),
        ..spec.clone()
    };
    let explain = |error: DataError| source.explain(error);
    let mut mapped = source.open_for(model_data).map_err(explain)?;
    let names = mapped.names();
    let column_exists = |column: &&str| {
        let has =
            |names: &Vec<String>| names.iter().any(|name| column_key(name) == column_key(column));
        names.as_ref().is_none_or(has)
    };
    let table = DatePartsTable::new(&mut mapped, model_data);
    let mut table =
        LabelledTable::new(table, &spec, exposure.filter(column_exists), retained_columns);
    let read = read_dataset(source, &mut table, &spec, assets);
    let mut warnings = Vec::new();
    let mut observed = table.into_observations();
    if let Some(InvalidDate { line, column }) = &observed.invalid_date
        && model_data.date_part(column).is_some()
    {
        let problem = format!(
            "{}: line {line}: column {:?} is not a date, or the table does not show whether the day or the month comes \
             first: write dates as YYYY-MM-DD, and leave missing ones empty",
            path.display(),
            model_data.source_column(column)
        );
        if !are_records {
            return Err(InferenceError::Data(problem));
        }
        warnings.push(format!("{problem}. As in jobs, such dates count as missing"));
    }
    if observed.unscored.len() == observed.rows
        && let Some(error) = observed.wrong_shape.take()
    {
        return Err(explain(error));
    }
    let (data, skipped) = read.map_err(explain)?;
    if skipped.over_record_limit {
        let problem = "has more rows than a node reads: predict it in parts";
        return Err(InferenceError::file(path, problem));
    }
    if are_records {
        warnings.extend(reading_warnings(&mapped.notes(), &skipped));
    } else if let Some(text) = spec.text.as_ref().filter(|_| skipped.cut_texts > 0) {
        warnings.push(format!(
            "column {:?} is longer than {} tokens in {} of the rows: the model ignores the rest",
            text.column, text.context, skipped.cut_texts
        ));
    }
    warnings.extend(unscored_warning(source, &observed, model_data));
    if data.is_empty() {
        let problem = format!("{}: no row can be predicted", path.display());
        warnings.insert(0, problem);
        return Err(InferenceError::Data(warnings.join("; ")));
    }
    let dropped_rows = observed.rows.saturating_sub(data.len() + observed.unscored.len());
    if dropped_rows > 0 {
        let problem = format!(
            "{}: the text is empty in {dropped_rows} of the rows: remove those rows",
            path.display()
        );
        return Err(InferenceError::Data(problem));
    }
    if let Some((line, column)) = observed.bad_exposure.zip(exposure) {
        return Err(InferenceError::Data(format!(
            "{}: line {line}: the exposure {column:?} is negative or not a number: correct it, or leave the cell empty",
            path.display()
        )));
    }
    id_names.extend(are_records.then(|| LINE.to_owned()));
    Ok(Rows { data, observations: observed, id_names, warnings, are_records })
}
