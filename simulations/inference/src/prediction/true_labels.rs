//! Reads the labels of a table as training does, so that predictions can be scored against them. This module applies no
//! model.

use std::path::Path;

use tributary_data::DataError;
use tributary_data::source::{Number, Row, Table as _};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::add_line;
use tributary_federation::tables::user_tables::{NumberColumns, TableFormat};
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_value::matching::ValueIndex;

/// Returns CSV with each row's line number and label. The cell of a missing label is empty.
pub(super) fn read(
    path: &Path,
    format: &TableFormat,
    spec: &DataSpec,
) -> Result<Vec<u8>, SimulationError> {
    let format = format.clone().tolerating_non_records();
    let file = format.detect_file_format(path, &NumberColumns::from_spec(spec))?.with_blank_rows();
    let explain = |error: DataError| file.explain_error(&error);
    let mut table = file.apply_mapping(file.open().map_err(explain)?);
    let column = &spec.label.column;
    table.select(std::slice::from_ref(column)).map_err(explain)?;
    let classes: Vec<&String> = match &spec.label.values {
        LabelValues::Binary { positive, negative } => {
            [positive].into_iter().chain(negative).collect()
        }
        LabelValues::Classes(classes) => classes.iter().collect(),
        _ => Vec::new(),
    };
    let classes = ValueIndex::new((0..).zip(classes.into_iter().map(String::as_str)));
    let (mut csv, mut row, mut scratch) = (Vec::new(), Row::default(), Vec::new());
    add_line([b"line".as_slice(), column.as_bytes()], &mut csv);
    while table.next(&mut row).map_err(explain)? {
        let text = row.cell(0).text(&mut scratch);
        if std::str::from_utf8(text).is_err() {
            return Err(SimulationError::Data(format!(
                "{}: line {}: column {column:?} is not UTF-8: name the table's encoding with --encoding",
                path.display(),
                row.line()
            )));
        }
        // A class may have the name of a marker for missing values, such as `None`.
        let is_missing = row.number(0) == Number::Missing && classes.find(text).is_none();
        let label: &[u8] = if is_missing { b"" } else { text };
        add_line([row.line().to_string().as_bytes(), label], &mut csv);
    }
    Ok(csv)
}
