//! The file formats that the property test covers. A new format needs one entry in [`FORMATS`].

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use parquet::data_type::{ByteArray, ByteArrayType, DoubleType};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::columns::Row;
use super::writers::{gzip, workbook, zip};

/// A way to store a table.
pub struct FileFormat {
    /// Name of the file or folder.
    pub file: &'static str,
    /// The TOML text of the dataset mapping that this format requires, or an empty string if it needs none.
    pub mapping: &'static str,
    /// Writes all rows, replacing any existing file or folder.
    pub write: fn(&Path, &[Row]),
}

const fn plain(file: &'static str, write: fn(&Path, &[Row])) -> FileFormat {
    FileFormat { file, mapping: "", write }
}

pub const FORMATS: &[FileFormat] = &[
    plain("commas.csv", |path, rows| save(path, csv(rows, ",", false))),
    plain("semicolons.csv", |path, rows| {
        save(path, "Report\n\n".to_owned() + &csv(rows, ";", false))
    }),
    plain("quoted.csv", |path, rows| save(path, csv(rows, ",", true))),
    plain("utf16.tsv", |path, rows| {
        let text = format!("\u{feff}{}", csv(rows, "\t", false).replace('\n', "\r\n"));
        save(path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
    }),
    plain("lines.jsonl", |path, rows| save(path, json_lines(rows))),
    plain("array.json", |path, rows| {
        save(path, format!("[{}]", json_lines(rows).trim_end().replace('\n', ",\n")))
    }),
    plain("file.parquet", parquet),
    plain("folder", parquet_folder),
    plain("packed.csv.gz", |path, rows| save(path, gzip(csv(rows, ",", false).as_bytes()))),
    plain("packed.zip", |path, rows| save(path, zip(&[("lines.jsonl", json_lines(rows))]))),
    plain("numbers.xlsx", |path, rows| save(path, worksheet(rows, ""))),
    plain("texts.xlsx", |path, rows| save(path, worksheet(rows, "'"))),
    FileFormat {
        file: "fixed.txt",
        mapping: LAYOUT,
        write: |path, rows| save(path, fixed_width(rows)),
    },
    FileFormat {
        file: "bytes.txt",
        mapping: LAYOUT,
        write: |path, rows| save(path, fixed_width_in_bytes(rows)),
    },
];

fn save(path: &Path, bytes: impl AsRef<[u8]>) {
    fs::write(path, bytes).unwrap();
}

/// Returns valid CSV. Every cell is quoted if `quotes_all` is set; otherwise only the cells that need it are.
pub fn csv(rows: &[Row], separator: &str, quotes_all: bool) -> String {
    let cell = |text: &str| {
        if quotes_all || text.contains(['"', '\n']) || text.contains(separator) {
            format!("\"{}\"", text.replace('"', "\"\""))
        } else {
            text.to_owned()
        }
    };
    let lines = [Row::NAMES].into_iter().chain(rows.iter().map(Row::cells));
    lines.map(|cells| cells.map(cell).join(separator) + "\n").collect()
}

/// Returns a workbook with a title row above the row of column names. If `prefix` is `'`, all cells are stored as text;
/// otherwise plain numbers are stored as numbers.
fn worksheet(rows: &[Row], prefix: &str) -> Vec<u8> {
    let lines = [Row::NAMES].into_iter().chain(rows.iter().map(Row::cells));
    let lines = lines.map(|cells| cells.map(|cell| format!("{prefix}{cell}")).to_vec());
    workbook(&[("Data", [vec!["Report".to_owned()]].into_iter().chain(lines).collect())])
}

const LAYOUT: &str = "[file]\nlayout = [{ name = 'port', width = 1 }, { name = 'x', width = 12 }, \
                      { name = 'dose', width = 4 }, { name = 'note', width = 200 }]\n";

/// Fixed-width text has no way to write a line break within a field, so line breaks are replaced with spaces.
fn fixed_width(rows: &[Row]) -> String {
    let line = |row: &Row| {
        format!("{:1.1}{:>12}{:4}{}\n", row.port, row.x, row.dose, row.note.replace('\n', " "))
    };
    rows.iter().map(line).collect()
}

/// Pads every field to a number of bytes, so that each line has the length of the layout.
fn fixed_width_in_bytes(rows: &[Row]) -> String {
    let field = |(text, width): (&str, usize)| {
        let text = &text[..text.floor_char_boundary(width)];
        text.replace('\n', " ") + &" ".repeat(width - text.len())
    };
    let line = |row: &Row| {
        row.cells().into_iter().zip([1, 12, 4, 200]).map(field).collect::<String>() + "\n"
    };
    rows.iter().map(line).collect()
}

fn json_lines(rows: &[Row]) -> String {
    let line = |row: &Row| {
        let pairs = Row::NAMES.into_iter().map(str::to_owned).zip(row.cells().map(Into::into));
        format!("{}\n", serde_json::Value::Object(pairs.collect()))
    };
    rows.iter().map(line).collect()
}

/// Writes every column as text, except that `x` is a double if `is_typed` is set.
fn parquet_file(path: &Path, rows: &[Row], is_typed: bool) {
    let field = |name| match name {
        "x" if is_typed => "required double x;".to_owned(),
        name => format!("required binary {name} (UTF8);"),
    };
    let schema = parse_message_type(&format!("message t {{ {} }}", Row::NAMES.map(field).concat()));
    let (file, schema) = (File::create(path).unwrap(), Arc::new(schema.unwrap()));
    let mut writer = SerializedFileWriter::new(file, schema, Default::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for (at, name) in Row::NAMES.into_iter().enumerate() {
        let (mut column, cells) =
            (group.next_column().unwrap().unwrap(), rows.iter().map(|row| row.cells()[at]));
        if name == "x" && is_typed {
            let numbers: Vec<f64> = cells.map(|cell| cell.parse().unwrap()).collect();
            column.typed::<DoubleType>().write_batch(&numbers, None, None).unwrap();
        } else {
            let texts: Vec<ByteArray> = cells.map(Into::into).collect();
            column.typed::<ByteArrayType>().write_batch(&texts, None, None).unwrap();
        }
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.close().unwrap();
}

fn parquet(path: &Path, rows: &[Row]) {
    parquet_file(path, rows, false);
}

/// Writes a folder of Parquet files. Rows with `port` equal to `b` and a plain number in `x` go into a file where `x`
/// is a double. All other rows go into small files with only text columns.
fn parquet_folder(path: &Path, rows: &[Row]) {
    _ = fs::remove_dir_all(path);
    fs::create_dir(path).unwrap();
    let is_typed = |row: &Row| row.port == "b" && row.x.parse::<f64>().is_ok();
    let (typed, texts): (Vec<Row>, Vec<Row>) = rows.iter().cloned().partition(is_typed);
    parquet_file(&path.join("typed.parquet"), &typed, true);
    for (at, rows) in texts.chunks(12).enumerate() {
        parquet_file(&path.join(format!("{at}.parquet")), rows, false);
    }
}
