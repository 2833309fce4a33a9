//! Reads Parquet's lists of numbers, which hold vectors.
//!
//! As with an array of JSON lines, the cell is missing, and [`Row::list`] has the list as JSON text. Lists of other
//! types and nested lists are not supported.

use std::io::Write as _;

use ::parquet::basic::Type;
use ::parquet::schema::types::ColumnDescriptor;

use super::Column;
use super::values::Values;
use crate::source::Zone;
use crate::source::row::{Cell, Row};

/// The position within a list column's decoded rows.
#[derive(Default)]
pub(super) struct ListReader {
    /// The repetition level of each element. A row starts at level 0.
    pub repetition_levels: Vec<i16>,
    /// The index of the next row's first level.
    pub next_level: usize,
    json: Vec<u8>,
    element: Row,
}

/// Returns the name of a leaf column. That of a list of numbers omits the levels that Parquet adds, such as
/// `.list.element`.
pub(super) fn column_name(column: &ColumnDescriptor) -> String {
    list_path(column).map_or_else(|| column.path().string(), |path| path.join("."))
}

/// Returns the path of a list of numbers, or `None` for any other column.
pub(super) fn list_path(column: &ColumnDescriptor) -> Option<&[String]> {
    let is_number = match column.physical_type() {
        Type::FLOAT | Type::DOUBLE | Type::INT32 | Type::INT64 => true,
        // Floats of 16 bits.
        Type::FIXED_LEN_BYTE_ARRAY => column.type_length() == 2,
        _ => false,
    };
    let is_element = |name: &str| ["element", "item", "array_element"].contains(&name);
    let path = match column.path().parts() {
        [path @ .., list, element] if (list == "list" || list == "bag") && is_element(element) => {
            path
        }
        [path @ .., array] if array == "array" => path,
        _ => return None,
    };
    (is_number && column.max_rep_level() == 1 && !path.is_empty()).then_some(path)
}

impl Column {
    /// Writes the next row's list to a cell. A null or empty list leaves the cell missing, and a null element becomes
    /// `null`.
    pub(super) fn put_next_list(&mut self, (row, cell): (&mut Row, usize), zone: &Zone) {
        let Some(list) = &mut self.list else { return };
        let start = list.next_level;
        let later = list.repetition_levels.iter().skip(start + 1);
        list.next_level += 1 + later.take_while(|level| **level > 0).count();
        let levels = self.definition_levels.get(start..list.next_level).unwrap_or_default();
        if levels.len() <= 1 && levels.first() != Some(&self.max_definition_level) {
            return;
        }
        list.json.clear();
        for level in levels {
            list.json.push(if list.json.is_empty() { b'[' } else { b',' });
            list.element.start(0, 1);
            if *level == self.max_definition_level {
                let at = self.next_value;
                self.next_value += 1;
                // Most embeddings have this type, which is slow to convert to a cell. Writing to memory cannot fail.
                if let Values::Float(values) = &self.values
                    && let Some(value) = values.get(at).filter(|value| value.is_finite())
                {
                    _ = write!(list.json, "{value}");
                    continue;
                }
                self.values.put(at, self.kind, (&mut list.element, 0), zone);
            }
            _ = match list.element.cell(0) {
                Cell::Integer(value) => write!(list.json, "{value}"),
                Cell::Real(value) if value.is_finite() => write!(list.json, "{value}"),
                _ => write!(list.json, "null"),
            };
        }
        list.json.push(b']');
        row.set_list(cell, &list.json);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use ::parquet::data_type::{FloatType, Int32Type};
    use ::parquet::file::writer::SerializedFileWriter;
    use ::parquet::schema::parser::parse_message_type;

    use super::*;
    use crate::source::{Batch, ParquetTable, Table as _};

    #[test]
    fn each_row_gets_its_own_list_whatever_the_others_lack() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.parquet");
        let schema = "message t { optional group v (LIST) { repeated group list { optional float element; } } \
                      required int32 id; }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let mut file =
            SerializedFileWriter::new(File::create(&path).unwrap(), schema, Default::default())
                .unwrap();
        let mut group = file.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        // The rows are [0.1, 2], null, [], [null, 3] and [4].
        let (defined, repeated) = ([3, 3, 0, 1, 2, 3, 3], [0, 1, 0, 0, 0, 1, 0]);
        column
            .typed::<FloatType>()
            .write_batch(&[0.1, 2.0, 3.0, 4.0], Some(&defined), Some(&repeated))
            .unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<Int32Type>().write_batch(&[0, 1, 2, 3, 4], None, None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        file.close().unwrap();

        let open = || {
            let mut table = ParquetTable::new(File::open(&path).unwrap()).unwrap();
            assert_eq!(table.names().unwrap(), ["v", "id"]);
            table.select(&["v".to_owned(), "id".to_owned()]).unwrap();
            table
        };
        let (mut table, mut row) = (open(), Row::default());
        for (id, list) in (0..).zip([Some("[0.1,2]"), None, None, Some("[null,3]"), Some("[4]")]) {
            assert!(table.next(&mut row).unwrap());
            let expected = (list.map(str::as_bytes), Cell::Missing, Cell::Integer(id));
            assert_eq!((row.list(0), row.cell(0), row.cell(1)), expected);
        }
        assert!(!table.next(&mut row).unwrap());
        let mut batch = Batch::default();
        assert!(open().next_batch(&mut batch).unwrap());
        assert_eq!(batch.columns[0].codes, [crate::source::dictionary::MISSING; 5]);
    }
}
