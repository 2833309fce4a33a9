//! Reads Parquet's lists of numbers or booleans, nested or not, as arrays, and its flat lists of texts as JSON.
//!
//! As with an array of JSON lines, the cell is missing. [`Row::read_array`] has the elements, and [`Row::codes_text`] the codes.
//! The module `objects` reads lists of structs. Lists of other types are not supported.

use ::parquet::basic::{Repetition, Type};
use ::parquet::schema::types::{ColumnDescriptor, SchemaDescriptor};
use serde_json::json;
use tributary_value::array::{MAX_ARRAY_DIMENSIONS, count_elements};

use super::Column;
use super::tensors::TensorType;
use super::values::{Kind, Values};
use crate::Zone;
use crate::array::{may_be_rounded_codes, transpose};
use crate::row::{Cell, Number, Row};

/// Returns the list `a` for a name such as `a.list.element.b`, under which releases up to 0.6.0 stored a field of that list.
pub fn list_of_field(name: &str) -> Option<&str> {
    let levels = [".list.", ".bag.", ".array."];
    let inner = levels.into_iter().filter_map(|level| name.find(level)).min();
    inner.map_or_else(|| name.strip_suffix(".array"), |end| name.get(..end))
}

/// Returns today's name of a column that was stored with a dataset. Releases up to 0.8.0 called a list of texts `a.list.element`.
pub(super) fn current_name(stored: &str) -> &str {
    let levels = [
        ".list.element",
        ".list.item",
        ".list.array_element",
        ".bag.element",
        ".bag.item",
        ".bag.array_element",
        ".array",
    ];
    let list = levels.into_iter().find_map(|level| stored.strip_suffix(level));
    list.filter(|list| list_of_field(stored) == Some(*list)).unwrap_or(stored)
}

/// The state of a list column, which is decoded one row at a time.
pub(super) struct ListReader {
    /// The repetition level of each element: the depth of the outermost list in which it starts a new item.
    pub repetition_levels: Vec<i16>,
    depth: i16,
    /// The lowest definition level of an element. A lower one marks a null or empty list.
    element_level: i16,
    tensor: Option<TensorType>,
    elements: Vec<f32>,
}

impl ListReader {
    pub(super) fn new(column: &ColumnDescriptor, tensor: Option<TensorType>) -> Self {
        let is_nullable = column.self_type().get_basic_info().repetition() == Repetition::OPTIONAL;
        Self {
            repetition_levels: Vec::new(),
            depth: column.max_rep_level(),
            element_level: column.max_def_level() - i16::from(is_nullable),
            tensor,
            elements: Vec::new(),
        }
    }
}

/// Returns the name of a leaf column. That of a list of numbers or texts omits the levels that Parquet adds, such as
/// `.list.element`, and all fields in a list of structs have the name of that list.
pub(super) fn column_name(column: &ColumnDescriptor) -> String {
    let path = list_path(column).or_else(|| object_list_path(column));
    path.map_or_else(|| column.path().string(), |path| path.join("."))
}

/// Returns the index of each column's first leaf. Only a list of structs has several leaves.
pub(super) fn first_leaves(schema: &SchemaDescriptor) -> Vec<usize> {
    let list = |leaf: usize| object_list_path(&schema.columns()[leaf]);
    let is_first =
        |leaf: &usize| *leaf == 0 || list(*leaf).is_none() || list(*leaf) != list(leaf - 1);
    (0..schema.num_columns()).filter(is_first).collect()
}

/// Returns the path of the list of structs of which a leaf is a field, or `None` for any other column.
pub(super) fn object_list_path(column: &ColumnDescriptor) -> Option<&[String]> {
    if column.max_rep_level() == 0 || list_path(column).is_some() {
        return None;
    }
    let path = column.path().parts();
    let is_level = |name: &String| ["list", "bag", "array"].contains(&name.as_str());
    let start = 1 + path.iter().skip(1).position(is_level)?;
    let field = path.get(start + if path[start] == "array" { 1 } else { 2 })?;
    (!is_level(field)).then(|| &path[..start])
}

/// Returns the path of a list of numbers or a flat list of texts, or `None` for any other column.
pub(super) fn list_path(column: &ColumnDescriptor) -> Option<&[String]> {
    let is_supported = match column.physical_type() {
        Type::BYTE_ARRAY => column.max_rep_level() == 1,
        Type::BOOLEAN | Type::FLOAT | Type::DOUBLE | Type::INT32 | Type::INT64 => true,
        // Floats of 16 bits.
        Type::FIXED_LEN_BYTE_ARRAY => column.type_length() == 2,
        _ => false,
    };
    let is_element = |name: &str| ["element", "item", "array_element"].contains(&name);
    let (mut path, depth) = (column.path().parts(), usize::try_from(column.max_rep_level()).ok()?);
    for _ in 0..depth {
        path = match path {
            [path @ .., list, element]
                if (list == "list" || list == "bag") && is_element(element) =>
            {
                path
            }
            [path @ .., array] if array == "array" => path,
            _ => return None,
        };
    }
    (is_supported && (1..=MAX_ARRAY_DIMENSIONS).contains(&depth) && !path.is_empty())
        .then_some(path)
}

impl Column {
    /// Writes the decoded row's list to a cell. A null list leaves the cell missing.
    pub(super) fn put_list(&mut self, (row, cell): (&mut Row, usize), zone: &Zone) {
        let Some(list) = &mut self.list else { return };
        let (levels, elements) = (&self.definition_levels, &mut list.elements);
        let is_complete = levels.iter().all(|level| *level >= list.element_level);
        if !is_complete && levels.len() == 1 {
            if list.depth == 1 && levels.first() == Some(&(list.element_level - 1)) {
                row.set_empty_list(cell);
            }
            return;
        }
        if matches!(self.values, Values::Bytes(_)) {
            return row.set_list(cell, self.list_to_json(zone).as_bytes());
        }
        let shape = shape_of(&list.repetition_levels, list.depth).filter(|_| is_complete);
        let shape = shape.and_then(|shape| match &list.tensor {
            None => Some(shape),
            Some(tensor) => (tensor.is_valid() && count_elements(&tensor.shape) == levels.len())
                .then(|| tensor.shape.clone()),
        });
        let Some(shape) = shape else { return row.set_array(cell, &[], &[]) };
        convert(&self.values, self.kind, zone, elements);
        // The values omit nulls, so they move to their places from the back.
        let mut next = elements.len();
        if next != levels.len() {
            elements.resize(levels.len(), f32::NAN);
            for (at, level) in levels.iter().enumerate().rev() {
                let is_present =
                    *level == self.max_definition_level && (1..=at + 1).contains(&next);
                next -= usize::from(is_present);
                elements[at] = if is_present { elements[next] } else { f32::NAN };
            }
        }
        match list.tensor.as_ref().and_then(|tensor| tensor.permutation.as_ref()) {
            Some(order) if !order.is_sorted() => {
                let mut ordered = Vec::new();
                let shape = transpose((&shape, elements), order, &mut ordered);
                row.set_array(cell, &shape, &ordered);
            }
            _ => row.set_array(cell, &shape, elements),
        }
        if may_be_rounded_codes(&shape, elements) {
            row.keep_exact_list(cell, self.list_to_json(zone).as_bytes());
        }
    }

    /// Returns the decoded row's flat list as JSON, with every digit of its numbers. A text that is not UTF-8 becomes a nested
    /// list, which is no code.
    fn list_to_json(&self, zone: &Zone) -> String {
        let (mut element, mut next_value, mut items) = (Row::default(), 0, Vec::new());
        let are_texts = matches!(self.values, Values::Bytes(_));
        for level in &self.definition_levels {
            element.start(0, 1);
            if *level == self.max_definition_level {
                self.values.put(next_value, self.kind, (&mut element, 0), zone);
                next_value += 1;
            }
            let mut scratch = Vec::new();
            let text = String::from_utf8_lossy(element.cell(0).text(&mut scratch));
            items.push(match (are_texts, element.cell(0)) {
                (true, _) if !element.is_utf8() => json!([text]).to_string(),
                (true, _) if *level == self.max_definition_level => json!(text).to_string(),
                (_, Cell::Missing) => "null".to_owned(),
                _ => text.into_owned(),
            });
        }
        format!("[{}]", items.join(","))
    }
}

/// Returns the shape of a row's nested lists, or `None` if those at some depth differ in length.
fn shape_of(repetition_levels: &[i16], depth: i16) -> Option<Vec<u32>> {
    let (mut shape, mut outer_items) = (Vec::new(), 1);
    for level in 1..=depth {
        let starts_item = |repetition: &&i16| **repetition <= level;
        let items = repetition_levels.iter().filter(starts_item).count();
        let stride = repetition_levels.len().checked_div(items)?;
        let is_regular = items * stride == repetition_levels.len()
            && items.is_multiple_of(outer_items)
            && repetition_levels.iter().step_by(stride).all(|repetition| starts_item(&repetition));
        shape.push(u32::try_from(items / outer_items).ok().filter(|_| is_regular)?);
        outer_items = items;
    }
    Some(shape)
}

/// Replaces `out` with the values as floats. A value that is no number, such as a date, becomes infinite.
fn convert(values: &Values, kind: Kind, zone: &Zone, out: &mut Vec<f32>) {
    out.clear();
    match (values, kind) {
        (Values::Bool(values), _) => out.extend(values.iter().map(|value| f32::from(*value))),
        (Values::Float(values), _) => out.extend_from_slice(values),
        (Values::Double(values), _) => out.extend(values.iter().map(|value| *value as f32)),
        (Values::Int32(values), Kind::Plain) => out.extend(values.iter().map(|v| *v as f32)),
        (Values::Int64(values), Kind::Plain) => out.extend(values.iter().map(|v| *v as f32)),
        (Values::Int32(values), Kind::Unsigned) => {
            out.extend(values.iter().map(|value| value.cast_unsigned() as f32));
        }
        _ => {
            let mut element = Row::default();
            out.extend((0..values.len()).map(|at| {
                element.start(0, 1);
                values.put(at, kind, (&mut element, 0), zone);
                match element.number(0) {
                    Number::Missing => f32::NAN,
                    Number::Invalid => f32::INFINITY,
                    Number::Finite(number) => number as f32,
                }
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use ::parquet::data_type::{ByteArray, ByteArrayType, FloatType, Int32Type, Int64Type};
    use ::parquet::file::writer::SerializedFileWriter;
    use ::parquet::schema::parser::parse_message_type;

    use super::*;
    use crate::{Batch, ParquetFolder, ParquetTable, ReadOptions, Table};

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
            assert_eq!((row.list_text(0).as_deref(), row.cell(0), row.cell(1)), expected);
        }
        assert!(!table.next(&mut row).unwrap());
        let mut batch = Batch::default();
        assert!(open().next_batch(&mut batch).unwrap());
        assert_eq!(batch.columns[0].codes, [crate::dictionary::MISSING; 5]);
    }

    /// Writes five rows with a list of texts `t` and a list of integers `n`.
    fn write_codes(path: &std::path::Path) {
        let schema = "message t { optional group t (LIST) { repeated group list { optional binary element (UTF8); } } \
                      optional group n (LIST) { repeated group list { optional int64 element; } } }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let mut file =
            SerializedFileWriter::new(File::create(path).unwrap(), schema, Default::default())
                .unwrap();
        let mut group = file.next_row_group().unwrap();
        let (defined, repeated) = ([3, 3, 0, 1, 2, 3, 3], [0, 1, 0, 0, 0, 1, 0]);
        let texts =
            [&b"I10"[..], b"a \"b\"", b"007", b"\xff"].map(|text| ByteArray::from(text.to_vec()));
        let mut column = group.next_column().unwrap().unwrap();
        column
            .typed::<ByteArrayType>()
            .write_batch(&texts, Some(&defined), Some(&repeated))
            .unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let numbers = [123_456_789, 2, 16_777_217, 4];
        column.typed::<Int64Type>().write_batch(&numbers, Some(&defined), Some(&repeated)).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        file.close().unwrap();
    }

    #[test]
    fn lists_of_codes_stay_intact_in_a_file_and_in_a_folder_with_older_names() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.parquet");
        write_codes(&path);
        let stored = ReadOptions {
            is_registered: true,
            folder_columns: Some(vec!["t.list.element".to_owned(), "n".to_owned()]),
            ..ReadOptions::from_path(folder.path())
        };
        let tables: [Box<dyn Table>; 2] = [
            Box::new(ParquetTable::new(File::open(&path).unwrap()).unwrap()),
            Box::new(ParquetFolder::new(folder.path(), &stored).unwrap()),
        ];
        for mut table in tables {
            assert_eq!(table.names().unwrap(), ["t", "n"]);
            table.select(&["t".to_owned(), "n".to_owned()]).unwrap();
            let (mut row, mut vectors) = (Row::default(), Vec::new());
            for expected in [
                [r#"["I10","a \"b\""]"#, "[123456789,2]"],
                ["", ""],
                ["[]", "[]"],
                [r#"[null,"007"]"#, "[null,16777217]"],
                ["[[\"\u{fffd}\"]]", "[4]"],
            ] {
                assert!(table.next(&mut row).unwrap());
                let codes = |at| String::from_utf8(row.codes_text(at, &mut Vec::new()).to_vec());
                assert_eq!([0, 1].map(|at| codes(at).unwrap()), expected);
                vectors.push(row.read_vector(1, &mut Vec::new()).ok());
            }
            assert_eq!(vectors, [Some(2), None, None, None, Some(1)]);
        }
    }

    #[test]
    fn only_rectangular_lists_have_a_shape() {
        assert_eq!(shape_of(&[0, 2, 2, 1, 2, 2], 2), Some(vec![2, 3]));
        assert_eq!(shape_of(&[0, 3, 2, 3, 1, 3, 2, 3], 3), Some(vec![2, 2, 2]));
        assert_eq!(shape_of(&[0, 1, 1], 2), Some(vec![3, 1]));
        assert_eq!(shape_of(&[0, 2, 1, 2, 2, 2], 2), None);
        assert_eq!(shape_of(&[0, 2, 1], 2), None);
    }
}
