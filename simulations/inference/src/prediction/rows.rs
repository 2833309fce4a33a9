//! Reads a table for prediction. Its rows need no label, and its format defaults to that of the tables on which the
//! simulation trained the model.

use std::path::Path;

use tributary_data::source::{Table as _, column_key};
use tributary_data::{Assets, DataError, Dataset, DatePartsTable};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::user_tables::{NumberColumns, TableFormat};
use tributary_job::spec::{DataSpec, LabelSpec};
use tributary_results::summary::{self, Summary};

use super::labelled::{
    InvalidDate, LABEL, LabelledTable, PLACEHOLDER_LABEL, RetainedColumns, TableObservations,
};

/// The parsed dataset, with the facts noted while reading it, such as the row count and the columns' ranges.
pub(super) struct Rows {
    pub(super) data: Dataset,
    pub(super) observations: TableObservations,
}

/// Returns the format of the input tables of the run in `folder`. If `table` is below `folder/data`, the run itself
/// wrote that table, so the default format is returned instead.
#[must_use]
pub fn format_of_run(folder: &Path, table: &Path) -> TableFormat {
    let canonical = |path: &Path| path.canonicalize().ok();
    let canonical_paths = canonical(table).zip(canonical(&folder.join("data")));
    let is_written_by_run = canonical_paths.is_some_and(|(table, data)| table.starts_with(data));
    let run = Summary::read(&folder.join(summary::FILE)).ok().filter(|_| !is_written_by_run);
    run.and_then(|run| run.tables).unwrap_or_default()
}

/// Reads a table in the first of three candidate formats that gives no error.
///
/// # Errors
/// If `read` fails for every format.
pub fn read_in_any_format<T>(
    [first, others @ ..]: &[TableFormat; 3],
    read: impl Fn(&TableFormat) -> Result<T, SimulationError>,
) -> Result<T, SimulationError> {
    let mut found = read(first);
    for format in others.iter().filter(|format| *format != first) {
        let Err(SimulationError::Data(problem)) = &found else { break };
        // If the error asks for a format setting, which the next format may supply, use the next format's result even
        // if it is an error too.
        let asks_for_setting =
            ["[tables]", "tables.columns"].iter().any(|part| problem.contains(part));
        let next = read(format);
        if asks_for_setting || next.is_ok() {
            found = next;
        }
    }
    found
}

/// Reads a table in the same way as a run's test table, but also keeps rows that are empty or have no label.
pub(super) fn load(
    (path, retained_columns): (&Path, RetainedColumns<'_>),
    format: &TableFormat,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<Rows, SimulationError> {
    let format = format.clone().tolerating_non_records();
    let file = format.detect_file_format(path, &NumberColumns::from_spec(spec))?.with_blank_rows();
    let exposure = spec.label.exposure.as_deref();
    let model_data = spec;
    let spec = DataSpec {
        label: LabelSpec::binary(LABEL, PLACEHOLDER_LABEL, "0"),
        person_column: None,
        max_records_per_person: None,
        groups: Vec::new(),
        // The parts of dates are derived below `LabelledTable`, which records their values.
        dates: Vec::new(),
        ..spec.clone()
    };
    let explain = |error: DataError| file.explain_error(&error);
    let mut table = file.apply_mapping(file.open().map_err(explain)?);
    let names = table.names();
    let column_exists = |column: &&str| {
        let has =
            |names: &Vec<String>| names.iter().any(|name| column_key(name) == column_key(column));
        names.as_ref().is_none_or(has)
    };
    let table = DatePartsTable::new(&mut table, model_data);
    let mut table =
        LabelledTable::new(table, &spec, exposure.filter(column_exists), retained_columns);
    let data = Dataset::read_table(&mut table, &spec, assets);
    let observed = table.into_observations();
    if let Some(InvalidDate { line, column }) = &observed.invalid_date
        && model_data.date_part(column).is_some()
    {
        return Err(SimulationError::Data(format!(
            "{}: line {line}: column {:?} is not a date, or the table does not show whether the day or the month comes \
             first: write dates as YYYY-MM-DD, and leave missing ones empty",
            path.display(),
            model_data.source_column(column)
        )));
    }
    let data = data.map_err(explain)?;
    let dropped_rows = observed.rows.saturating_sub(data.len() + observed.without_input.len());
    if dropped_rows > 0 {
        let problem = format!(
            "{}: the text is empty in {dropped_rows} of the rows: remove those rows",
            path.display()
        );
        return Err(SimulationError::Data(problem));
    }
    if let Some((line, column)) = observed.bad_exposure.zip(exposure) {
        return Err(SimulationError::Data(format!(
            "{}: line {line}: the exposure {column:?} is negative or not a number: correct it, or leave the cell empty",
            path.display()
        )));
    }
    Ok(Rows { data, observations: observed })
}
