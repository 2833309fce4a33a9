//! Reads the labels of a table as training does, so that predictions can be scored against them. This module applies no
//! model.

use std::fs::File;
use std::path::Path;

use tributary_data::DataError;
use tributary_data::source::{Number, Row, Table as _};
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_value::matching::ValueIndex;

use crate::error::InferenceError;
use crate::source::Source;

/// Writes CSV with each row's line number and label into `file`, which becomes `out`. The cell of a missing label is empty.
pub(super) fn write(
    (path, source): (&Path, &dyn Source),
    spec: &DataSpec,
    (out, file): (&Path, &File),
) -> Result<(), InferenceError> {
    let explain = |error: DataError| source.explain(error);
    let mut table = source.open_for(spec).map_err(explain)?;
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
    let (mut csv, mut row, mut scratch) =
        (csv::Writer::from_writer(file), Row::default(), Vec::new());
    let write_error = |error: csv::Error| InferenceError::file(out, error);
    csv.write_record(["line", column.as_str()]).map_err(write_error)?;
    while table.next(&mut row).map_err(explain)? {
        let text = row.cell(0).text(&mut scratch);
        if std::str::from_utf8(text).is_err() {
            return Err(InferenceError::Data(format!(
                "{}: line {}: column {column:?} is not UTF-8: name the table's encoding with --encoding",
                path.display(),
                row.line()
            )));
        }
        // A class may have the name of a marker for missing values, such as `None`.
        let is_missing = row.number(0) == Number::Missing && classes.find(text).is_none();
        let label: &[u8] = if is_missing { b"" } else { text };
        csv.write_record([row.line().to_string().as_bytes(), label]).map_err(write_error)?;
    }
    csv.flush().map_err(InferenceError::io(out))
}
