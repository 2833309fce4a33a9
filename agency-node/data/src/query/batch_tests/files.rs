//! Random files: columns `c0`, `c1` and so on, with cells of every kind.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use ::parquet::basic::{Compression, Encoding, Type};
use ::parquet::column::writer::ColumnWriter;
use ::parquet::data_type::{ByteArray, Int96};
use ::parquet::file::properties::{WriterProperties, WriterVersion};
use ::parquet::file::writer::SerializedFileWriter;
use ::parquet::schema::parser::parse_message_type;

use super::CaseGenerator;

/// Declarations of Parquet physical and logical types, with `_` in place of the column name. Some entries are repeated,
/// so that they are chosen more often.
const TYPES: [&str; 24] = [
    "boolean _",
    "int32 _",
    "int32 _ (UINT_32)",
    "int32 _ (DATE)",
    "int32 _ (DECIMAL(9,2))",
    "int32 _ (TIME_MILLIS)",
    "int64 _",
    "int64 _ (UINT_64)",
    "int64 _ (DECIMAL(18,1))",
    "int64 _ (TIMESTAMP(MILLIS,true))",
    "int64 _ (TIMESTAMP(MICROS,false))",
    "int96 _",
    "float _",
    "double _",
    "double _",
    "binary _ (UTF8)",
    "binary _ (UTF8)",
    "binary _ (UTF8)",
    "binary _",
    "binary _ (DECIMAL(30,3))",
    "fixed_len_byte_array(16) _ (UUID)",
    "fixed_len_byte_array(16) _ (DECIMAL(38,2))",
    "fixed_len_byte_array(3) _ (DECIMAL(6,0))",
    "fixed_len_byte_array(2) _ (FLOAT16)",
];

/// Cell texts, separated by `|`: missing-value markers, numbers, booleans and dates in several notations, and texts
/// that differ only slightly from each other.
const TEXTS: &[u8] = b"a|b|A| a |a\0|| |NA|NaN|-99|-99.0|true|f|1|1.0|07|2,5|1.234|50,0|12 %|$5|1e3|inf|\xff|caf\xc3\xa9|\
    2024-01-31|2023-07-01T23:30:00Z|2024-03-01 08:00:00-04|31/01/2024|03/04/2024|20240131|12:30|\
    a text of more than fifteen bytes|a text of more than fifteen bytez";

pub(super) fn names(width: usize) -> Vec<String> {
    (0..width).map(|column| format!("c{column}")).collect()
}

pub(super) fn types(random: &mut CaseGenerator, width: usize) -> Vec<&'static str> {
    (0..width).map(|_| random.choose(&TYPES)).collect()
}

/// Returns one of about `distinct_values` distinct integers.
fn random_integer(random: &mut CaseGenerator, distinct_values: usize) -> i64 {
    if random.one_in(30) {
        random.choose(&[-99, -1, 20_240_131, 1 << 24, 1 << 32, 1_700_000_000_000, i64::MIN >> 2])
    } else {
        random.random_below(distinct_values) as i64
    }
}

fn random_real(random: &mut CaseGenerator, distinct_values: usize) -> f64 {
    if random.one_in(20) {
        random.choose(&[f64::NAN, f64::INFINITY, -0.0, -99.0, 1e-300, 1e17])
    } else {
        random_integer(random, distinct_values) as f64 / random.choose(&[1.0, 10.0])
    }
}

fn text(random: &mut CaseGenerator, distinct_values: usize) -> Vec<u8> {
    if random.one_in(2) {
        random.choose(&TEXTS.split(|byte| *byte == b'|').collect::<Vec<_>>()).to_vec()
    } else {
        random_real(random, distinct_values).to_string().into_bytes()
    }
}

/// Writes columns of these types with random writer settings. Some columns have no missing cells.
pub(super) fn parquet(random: &mut CaseGenerator, path: &Path, types: &[&str], rows: usize) {
    let field = |(declaration, name): (&&str, String)| {
        let repetition = random.choose(&["optional", "optional", "required"]);
        format!("{repetition} {};", declaration.replace(" _", &format!(" {name}")))
    };
    let fields: String = types.iter().zip(names(types.len())).map(field).collect();
    let schema = Arc::new(parse_message_type(&format!("message t {{ {fields} }}")).unwrap());
    let mut properties = WriterProperties::builder()
        .set_writer_version(
            random.choose(&[WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0]),
        )
        .set_compression(random.choose(&[Compression::UNCOMPRESSED, Compression::SNAPPY]))
        .set_dictionary_enabled(!random.one_in(4))
        // Once the dictionary is full, later pages use plain encoding.
        .set_dictionary_page_size_limit(random.choose(&[100, 1 << 20]))
        .set_data_page_row_count_limit(random.choose(&[40, 1000, 20_000]))
        .set_write_batch_size(20);
    for field in schema.get_fields() {
        if matches!(field.get_physical_type(), Type::DOUBLE | Type::INT32) && random.one_in(3) {
            let encoding = Encoding::BYTE_STREAM_SPLIT;
            properties = properties.set_column_encoding(field.name().into(), encoding);
        }
    }
    let (file, properties) = (File::create(path).unwrap(), Arc::new(properties.build()));
    let mut writer = SerializedFileWriter::new(file, schema.clone(), properties).unwrap();
    let mut remaining_rows = rows;
    while remaining_rows > 0 {
        let rows = random.choose(&[0, remaining_rows / 3 + 1, remaining_rows]);
        remaining_rows -= rows;
        let mut group = writer.next_row_group().unwrap();
        for field in schema.get_fields() {
            // One in this many cells is NULL on average. The value 0 marks a required column, which has no NULLs.
            let null_one_in =
                if field.is_optional() { random.choose(&[1, 3, 10, 10, usize::MAX]) } else { 0 };
            let levels: Vec<i16> = (0..rows)
                .map(|_| (null_one_in == 0 || !random.one_in(null_one_in)).into())
                .collect();
            let mut column = group.next_column().unwrap().unwrap();
            write(random, column.untyped(), &levels);
            column.close().unwrap();
        }
        group.close().unwrap();
    }
    writer.close().unwrap();
}

/// Writes random values to a column. `levels` has the Parquet definition level of each row: 1 for a value and 0 for
/// NULL.
fn write(random: &mut CaseGenerator, column: &mut ColumnWriter<'_>, levels: &[i16]) {
    let distinct_values = random.choose(&[3, 12, 12, 100_000]);
    macro_rules! write {
        ($writer:expr, $value:expr) => {{
            let cells: Vec<_> = levels.iter().filter(|level| **level > 0).map(|_| $value).collect();
            let levels = ($writer.get_descriptor().max_def_level() > 0).then_some(levels);
            $writer.write_batch(&cells, levels, None).unwrap();
        }};
    }
    match column {
        ColumnWriter::BoolColumnWriter(w) => write!(w, random.one_in(2)),
        ColumnWriter::Int32ColumnWriter(w) => {
            write!(w, random_integer(random, distinct_values) as i32)
        }
        ColumnWriter::Int64ColumnWriter(w) => write!(w, random_integer(random, distinct_values)),
        ColumnWriter::Int96ColumnWriter(w) => {
            // An INT96 timestamp has two words of nanoseconds within the day, followed by the Julian day number.
            let mut word = || random.random_below(distinct_values) as u32;
            write!(w, Int96::from(vec![word(), word() % 20_000, 2_460_000 + word()]));
        }
        ColumnWriter::FloatColumnWriter(w) => {
            write!(w, random_real(random, distinct_values) as f32)
        }
        ColumnWriter::DoubleColumnWriter(w) => write!(w, random_real(random, distinct_values)),
        ColumnWriter::ByteArrayColumnWriter(w) => {
            write!(w, ByteArray::from(text(random, distinct_values)))
        }
        ColumnWriter::FixedLenByteArrayColumnWriter(w) => {
            let first = 16 - w.get_descriptor().type_length() as usize;
            let mut bytes = || {
                i128::from(random_integer(random, distinct_values)).to_be_bytes()[first..].to_vec()
            };
            write!(w, ByteArray::from(bytes()).into());
        }
    }
}

/// Writes a random CSV file in which some rows are ragged, are blank, or have misplaced quotation marks.
pub(super) fn csv(random: &mut CaseGenerator, path: &Path, width: usize, rows: usize) {
    let delimiter = random.choose(&[b",", b",", b";", b"\t"]);
    let line_end = random.choose(&["\n", "\n", "\r\n", "\r"]).as_bytes();
    let (quoted_one_in, defect_one_in) =
        (random.choose(&[1, 3, usize::MAX]), random.choose(&[8, 100, usize::MAX]));
    let distinct_values = random.choose(&[3, 12, 100_000]);
    let names: Vec<Vec<u8>> = names(width).into_iter().map(String::into_bytes).collect();
    let mut lines = vec![names.join(&delimiter[..])];
    for _ in 0..rows {
        let cells =
            if random.one_in(defect_one_in) { random.random_below(width + 3) } else { width };
        let cell = |_| {
            let text = text(random, distinct_values);
            let (prefix, suffix) =
                match (random.one_in(defect_one_in), random.one_in(quoted_one_in)) {
                    (true, _) => (
                        random.choose(&[
                            "", "\"", "\"", " \"", "=\"", "\"\"", "\"x\n", "\"\\\"", "\"x,;\t",
                        ]),
                        random.choose(&[
                            "", "\"", "\"", "\" ", "\"x", "\"\"\"", "\\\"", "\r", "\r\"", "\n",
                        ]),
                    ),
                    (false, true) => ("\"", "\""),
                    (false, false) => ("", ""),
                };
            [prefix.as_bytes(), &text, suffix.as_bytes()].concat()
        };
        lines.push((0..cells).map(cell).collect::<Vec<_>>().join(&delimiter[..]));
    }
    // Some files end with a line break.
    lines.extend(random.vec_up_to(1, |_| Vec::new()));
    std::fs::write(path, lines.join(line_end)).unwrap();
}

/// Writes the same table as Parquet and CSV. Its columns hold high-cardinality integers, low-cardinality integers, and
/// high-cardinality long texts.
pub(super) fn write_long_table(parquet: &Path, csv: &Path, rows: i64) {
    let high_cardinality: Vec<i64> = (0..rows).map(|row| row * 7919 % 90_001).collect();
    let low_cardinality: Vec<i64> = (0..rows).map(|row| row % 11).collect();
    let name = |row| format!("a person with a long name and the number {}", row / 2 % 70_001);
    let schema = "message t { required int64 c0; required int64 c1; required binary c2 (UTF8); }";
    let schema = Arc::new(parse_message_type(schema).unwrap());
    let properties = WriterProperties::builder().set_dictionary_page_size_limit(1 << 24).build();
    let file = File::create(parquet).unwrap();
    let mut writer = SerializedFileWriter::new(file, schema, Arc::new(properties)).unwrap();
    let (mut group, mut numbers) =
        (writer.next_row_group().unwrap(), [&high_cardinality, &low_cardinality].into_iter());
    while let Some(mut column) = group.next_column().unwrap() {
        match column.untyped() {
            ColumnWriter::Int64ColumnWriter(w) => {
                w.write_batch(numbers.next().unwrap(), None, None)
            }
            ColumnWriter::ByteArrayColumnWriter(w) => {
                let names: Vec<_> = (0..rows).map(|row| name(row).into_bytes().into()).collect();
                w.write_batch(&names, None, None)
            }
            _ => panic!("unexpected column type"),
        }
        .unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.close().unwrap();
    let line = |((high_cardinality, low_cardinality), row)| {
        format!("{high_cardinality},{low_cardinality},{}\n", name(row))
    };
    let lines: String = high_cardinality.iter().zip(&low_cardinality).zip(0..).map(line).collect();
    std::fs::write(csv, format!("c0,c1,c2\n{lines}")).unwrap();
}
