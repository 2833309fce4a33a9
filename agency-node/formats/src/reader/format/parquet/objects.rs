//! Reads Parquet's lists of structs, such as the messages of a conversation, as JSON lists of objects.
//!
//! Each field is a leaf column of its own, whose repetition and definition levels give the place of each value. The library's
//! record reader is not used, because one text that is not UTF-8 makes it fail for the whole file.

use ::parquet::basic::Repetition;
use ::parquet::schema::types::SchemaDescriptor;
use serde_json::{Value as Json, json};

use super::Column;
use super::lists::object_list_path;
use super::values::{Kind, Values};
use crate::{Cell, Row, Zone};

/// Maximum number of values in one cell, which bounds the memory of its JSON form.
const MAX_VALUES: usize = 1 << 17;

/// The place of a leaf column's values within a list of structs.
pub(super) struct Field {
    /// The position of the list's cell in a row.
    cell: usize,
    steps: Vec<Step>,
}

/// A node of the schema between the list and a leaf.
struct Step {
    /// The node's key in its object, unless it is a level that Parquet adds around the elements of a list.
    key: Option<String>,
    is_repeated: bool,
    /// The definition level from which the node is present.
    level: i16,
}

impl Field {
    /// Returns `None` if the leaf is not within a list of structs.
    pub(super) fn new(schema: &SchemaDescriptor, leaf: usize, cell: usize) -> Option<Self> {
        let column = schema.column(leaf);
        let start = object_list_path(&column)?.len();
        let (mut node, mut level, mut steps) = (schema.root_schema(), 0, Vec::new());
        let mut is_element = false;
        for name in column.path().parts() {
            let fields = node.is_group().then(|| node.get_fields())?;
            node = fields.iter().find(|field| field.name() == name)?.as_ref();
            let repetition = node.get_basic_info().repetition();
            let is_repeated = repetition == Repetition::REPEATED;
            level += i16::from(repetition != Repetition::REQUIRED);
            steps.push(Step {
                key: (!is_repeated && !is_element).then(|| name.clone()),
                is_repeated,
                level,
            });
            is_element = is_repeated && matches!(name.as_str(), "list" | "bag");
        }
        Some(Self { cell, steps: steps.split_off(start) })
    }

    /// Returns the place of a value, and creates the lists and objects that lead to it. `indices` has its position in each
    /// list. Returns `None` if the value is null, or its levels are inconsistent.
    fn place<'a>(
        &self,
        mut node: &'a mut Json,
        level: i16,
        indices: &[usize],
    ) -> Option<&'a mut Json> {
        let mut indices = indices.iter();
        for step in &self.steps {
            if level < step.level {
                return None;
            }
            if let Some(key) = &step.key {
                if node.is_null() {
                    *node = json!({});
                }
                node = node.as_object_mut()?.entry(key.as_str()).or_insert(Json::Null);
            } else if step.is_repeated {
                if node.is_null() {
                    *node = json!([]);
                }
                let (items, index) = (node.as_array_mut()?, *indices.next()?);
                if index == items.len() {
                    items.push(Json::Null);
                }
                node = items.get_mut(index)?;
            }
        }
        Some(node)
    }
}

/// Writes the decoded row's list to a cell. A null, empty or oversized list leaves the cell missing.
pub(super) fn put_objects(columns: &[Column], (row, cell): (&mut Row, usize), zone: &Zone) {
    let (mut list, mut count) = (Json::Null, 0);
    for column in columns {
        let field = column.field.as_ref().filter(|field| field.cell == cell);
        let Some((field, reader)) = field.zip(column.list.as_ref()) else { continue };
        count += column.values.len();
        if count.max(column.definition_levels.len()) > MAX_VALUES {
            return;
        }
        let (mut indices, mut next_value) = (vec![0; field.steps.len()], 0);
        for (level, repetition) in column.definition_levels.iter().zip(&reader.repetition_levels) {
            let depth = usize::try_from(*repetition).ok().and_then(|depth| depth.checked_sub(1));
            if let Some([index, deeper @ ..]) = depth.and_then(|depth| indices.get_mut(depth..)) {
                *index += 1;
                deeper.fill(0);
            }
            if let Some(place) = field.place(&mut list, *level, &indices) {
                *place = to_json(column, next_value, zone);
            }
            next_value += usize::from(*level == column.max_definition_level);
        }
    }
    if list.is_array() {
        // Another row can change the order of the fields, which must not change this row's text.
        list.sort_all_objects();
        row.set_list(cell, list.to_string().as_bytes());
    }
}

/// Converts a decoded value. Bytes that are not UTF-8 become null.
fn to_json(column: &Column, at: usize, zone: &Zone) -> Json {
    if let Values::Bool(values) = &column.values {
        return json!(values.get(at));
    }
    if let (Values::Bytes(values), Kind::Plain) = (&column.values, column.kind) {
        return json!(values.get(at).and_then(|bytes| bytes.as_utf8().ok()));
    }
    let mut scratch = Row::default();
    scratch.start(0, 1);
    column.put((&column.values, at), (&mut scratch, 0), zone);
    match scratch.cell(0) {
        Cell::Integer(number) => json!(number),
        Cell::Real(number) => json!(number),
        Cell::Text(text) => json!(std::str::from_utf8(text).ok()),
        Cell::Missing => Json::Null,
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use ::parquet::data_type::{ByteArray, ByteArrayType, DoubleType, Int32Type};
    use ::parquet::file::writer::SerializedFileWriter;
    use ::parquet::schema::parser::parse_message_type;

    use super::*;
    use crate::{Batch, ParquetTable, Table as _};

    #[test]
    fn the_fields_of_a_list_form_one_column_and_a_bad_text_costs_only_itself() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.parquet");
        let schema = "message t { optional group m (LIST) { repeated group list { required group element { \
                      optional double weight; required group parts (LIST) { repeated group list { \
                      required binary element (UTF8); } } } } } required int32 id; }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let mut file =
            SerializedFileWriter::new(File::create(&path).unwrap(), schema, Default::default())
                .unwrap();
        let mut group = file.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column
            .typed::<DoubleType>()
            .write_batch(&[0.0, 0.5], Some(&[2, 3, 0, 1, 3]), Some(&[0, 1, 0, 0, 0]))
            .unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let texts = [&b" a"[..], b"", b"c", b"\xff"].map(|text| ByteArray::from(text.to_vec()));
        column
            .typed::<ByteArrayType>()
            .write_batch(&texts, Some(&[3, 3, 3, 0, 1, 3]), Some(&[0, 2, 1, 0, 0, 0]))
            .unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<Int32Type>().write_batch(&[0, 1, 2, 3], None, None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        file.close().unwrap();

        let open = || {
            let mut table = ParquetTable::new(File::open(&path).unwrap()).unwrap();
            assert_eq!(table.names().unwrap(), ["m", "id"]);
            table.select(&["m".to_owned(), "id".to_owned()]).unwrap();
            table
        };
        let (mut table, mut row) = (open(), Row::default());
        let first = r#"[{"parts":[" a",""]},{"parts":["c"],"weight":0}]"#;
        for (id, list) in
            (0..).zip([Some(first), None, None, Some(r#"[{"parts":[null],"weight":0.5}]"#)])
        {
            assert!(table.next(&mut row).unwrap());
            let found = row.list(0).map(|json| std::str::from_utf8(json).unwrap());
            assert_eq!((found, row.cell(1), row.len()), (list, Cell::Integer(id), 2));
        }
        let mut batch = Batch::default();
        assert!(open().next_batch(&mut batch).unwrap());
        assert_eq!((batch.rows, batch.columns.len()), (4, 2));
    }
}
