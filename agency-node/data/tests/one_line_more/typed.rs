//! Tests the sensitivity bound for typed columns, in which one row can change the type of the whole column. Each table
//! is written before and after one row is added or removed, as programs such as pandas would write it.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tributary_job::Version;
use tributary_job::query::{Person, QuerySpec};

use super::{distance, query, register, sums};

/// The number of rows in each table before the change.
const ROWS: i64 = 300;

/// The cells of a column, in the type that it has in the file.
enum Cells {
    Whole(Vec<i64>),
    /// NaN marks a missing value.
    Decimal(Vec<f64>),
    Text(Vec<String>),
    /// Microseconds since 1970.
    Moment(Vec<i64>),
}

/// Writes a file as pandas does: all columns may have missing cells.
fn write(path: &Path, columns: &[(&str, Cells)]) {
    let field = |(name, cells): &(&str, Cells)| match cells {
        Cells::Whole(_) => format!("optional int64 {name};"),
        Cells::Decimal(_) => format!("optional double {name};"),
        Cells::Text(_) => format!("optional binary {name} (UTF8);"),
        Cells::Moment(_) => format!("optional int64 {name} (TIMESTAMP(MICROS,false));"),
    };
    let fields: String = columns.iter().map(field).collect();
    let schema = Arc::new(parse_message_type(&format!("message t {{ {fields} }}")).unwrap());
    let file = File::create(path).unwrap();
    let mut writer = SerializedFileWriter::new(file, schema, Default::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for (_, cells) in columns {
        let mut column = group.next_column().unwrap().unwrap();
        match (column.untyped(), cells) {
            (ColumnWriter::Int64ColumnWriter(w), Cells::Whole(cells) | Cells::Moment(cells)) => {
                w.write_batch(cells, Some(&vec![1; cells.len()]), None).unwrap();
            }
            (ColumnWriter::DoubleColumnWriter(w), Cells::Decimal(cells)) => {
                w.write_batch(cells, Some(&vec![1; cells.len()]), None).unwrap();
            }
            (ColumnWriter::ByteArrayColumnWriter(w), Cells::Text(cells)) => {
                let bytes: Vec<ByteArray> = cells.iter().map(|c| c.as_str().into()).collect();
                w.write_batch(&bytes, Some(&vec![1; cells.len()]), None).unwrap();
            }
            _ => panic!("the column writer does not match the cells' type"),
        }
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.close().unwrap();
}

/// Returns a mapping that derives `x` as the month of the column `seen`, whose dates are in ISO 8601 or day-first
/// notation.
fn month_mapping(separator: &str) -> String {
    let pattern = ["D", "M", "YYYY"].join(separator);
    format!("[columns.x]\nexpr = \"month(seen)\"\n[written.seen]\ndate = \"{pattern}\"\n")
}

fn ports(rows: i64) -> Cells {
    Cells::Text((0..rows).map(|i| if i % 3 == 0 { "a" } else { "b" }.to_owned()).collect())
}

/// Returns the squared L2 distance between the query's sums for two states of a table, and asserts that every row is
/// counted in the first state. The sums are in units of 1/4, so each row adds 4 to a count. `write(false)` writes the
/// first state and `write(true)` the second.
fn squared_change_of_sums(
    path: &Path,
    owner_mapping: &str,
    spec: &QuerySpec,
    write: impl Fn(bool),
) -> u64 {
    write(false);
    let mapping = register(path, owner_mapping).unwrap();
    let before = sums(path, &mapping, spec);
    assert!(before.iter().sum::<i64>() >= 4 * ROWS, "{owner_mapping}: {before:?}");
    write(true);
    distance(&before, &sums(path, &mapping, spec))
}

/// Returns a row's day, month and year, and the corresponding timestamp.
fn day(row: i64) -> ([i64; 3], i64) {
    let (day, month) = (row % 28 + 1, row % 2 * 6 + 1);
    // The first of January or July 2024, in days since 1970.
    let first = if month == 1 { 19_723 } else { 19_905 };
    ([day, month, 2024], (first + day - 1) * 86_400_000_000)
}

#[test]
fn a_row_that_changes_the_type_of_a_column_changes_no_other_row() {
    let folder = tempfile::tempdir().unwrap();
    let path = &folder.path().join("t.parquet");
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    // The added cell turns the date column into text. It is a nonexistent date, a date with day and month swapped, or a
    // word. The mapping declares a pattern, because a text such as 03/04/2024 is otherwise ambiguous.
    for (separator, outlier) in [("/", "31/02/2024"), ("/", "12/31/2024"), ("-", "unknown")] {
        let squared_distance =
            squared_change_of_sums(path, &month_mapping(separator), &query(), |is_changed| {
                let texts = (0..ROWS)
                    .map(|row| day(row).0.map(|number| format!("{number:02}")).join(separator));
                let seen = if is_changed {
                    Cells::Text(texts.chain([outlier.to_owned()]).collect())
                } else {
                    Cells::Moment((0..ROWS).map(|row| day(row).1).collect())
                };
                write(path, &[("port", ports(ROWS + i64::from(is_changed))), ("seen", seen)]);
            });
        assert!(squared_distance <= squared_sensitivity, "{outlier}: {squared_distance}");
    }
    // A non-numeric code turns a numeric column into text, with either decimal mark.
    for comma in [false, true] {
        let squared_distance = squared_change_of_sums(path, "", &query(), |is_changed| {
            let number = |row: i64| (row % 17) as f64 / 2.0;
            let text = |row| {
                if comma {
                    number(row).to_string().replace('.', ",")
                } else {
                    number(row).to_string()
                }
            };
            let x = if is_changed {
                Cells::Text((0..ROWS).map(text).chain(["V17".to_owned()]).collect())
            } else {
                Cells::Decimal((0..ROWS).map(number).collect())
            };
            write(path, &[("port", ports(ROWS + i64::from(is_changed))), ("x", x)]);
        });
        assert!(squared_distance <= squared_sensitivity, "{comma}: {squared_distance}");
    }
}

/// Covers CSV and JSON lines that a program repeatedly exports from a typed table.
#[test]
fn type_change_in_csv_or_json_affects_no_other_row() {
    let folder = tempfile::tempdir().unwrap();
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    let iso = |row: i64| {
        let [day, month, year] = day(row).0;
        format!("{year}-{month:02}-{day:02}")
    };
    let day_first = |row: i64| day(row).0.map(|number| format!("{number:02}")).join("/");
    let port = |row: i64| if row % 3 == 0 { "a" } else { "b" };
    for file in ["t.csv", "t.jsonl"] {
        let path = &folder.path().join(file);
        let squared_distance =
            squared_change_of_sums(path, &month_mapping("/"), &query(), |is_changed| {
                let line = |seen: &str, port: &str| match file {
                    "t.csv" => format!("{seen},{port}\n"),
                    _ => format!("{{\"seen\": \"{seen}\", \"port\": \"{port}\"}}\n"),
                };
                let seen = |row| if is_changed { day_first(row) } else { iso(row) };
                let rows: String = (0..ROWS).map(|row| line(&seen(row), port(row))).collect();
                let header = if file == "t.csv" { "seen,port\n" } else { "" };
                let outlier = if is_changed { line("31/02/2024", "a") } else { String::new() };
                fs::write(path, header.to_owned() + &rows + &outlier).unwrap();
            });
        assert!(squared_distance <= squared_sensitivity, "{file}: {squared_distance}");
    }
    let path = &folder.path().join("n.csv");
    let squared_distance = squared_change_of_sums(path, "", &query(), |is_changed| {
        let number = |row: i64| ((row % 17) as f64 / 2.0).to_string();
        let x = |row| if is_changed { number(row).replace('.', ",") } else { number(row) };
        let rows: String = (0..ROWS).map(|row| format!("{};{}\n", x(row), port(row))).collect();
        fs::write(path, "x;port\n".to_owned() + &rows + if is_changed { "V17;a\n" } else { "" })
            .unwrap();
    });
    assert!(squared_distance <= squared_sensitivity, "{squared_distance}");
}

/// One missing integer turns all others into decimals. This must affect neither sums nor functions that read a number's
/// digits.
#[test]
fn integers_rewritten_as_decimals_are_read_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let path = &folder.path().join("t.csv");
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    let hashing_mapping = "[columns.x]\nexpr = \"part(x, 9)\"\n";
    // The cases cover files that already have decimals in another column, and files that have none.
    // `zero_fraction` is the suffix that an integer gets when it is written as a decimal.
    for (separator, dose, zero_fraction) in [
        (";", "12,5", ",0"),
        (";", "12", ",0"),
        ("\t", "12", ",0"),
        (",", "\"12,5\"", ",0"),
        (",", "12.5", ".0"),
        (";", "12", ".00"),
    ] {
        for owner_mapping in ["", hashing_mapping] {
            let write = |is_changed: bool| {
                let x = |row: i64| match (is_changed, separator) {
                    (false, _) => (row % 17).to_string(),
                    (true, ",") if zero_fraction == ",0" => {
                        format!("\"{}{zero_fraction}\"", row % 17)
                    }
                    (true, _) => format!("{}{zero_fraction}", row % 17),
                };
                let port = |row: i64| if row % 3 == 0 { "a" } else { "b" };
                let line = |x: &str, port: &str, dose: &str| [x, port, dose].join(separator) + "\n";
                let rows: String = (0..ROWS).map(|row| line(&x(row), port(row), dose)).collect();
                let outlier = if is_changed { line("", "a", dose) } else { String::new() };
                fs::write(path, line("x", "port", "dose") + &rows + &outlier).unwrap();
            };
            // The row with the missing value may also be removed, which turns the other values into integers.
            for is_removal in [false, true] {
                let squared_distance =
                    squared_change_of_sums(path, owner_mapping, &query(), |is_changed| {
                        write(is_changed != is_removal)
                    });
                assert!(
                    squared_distance <= squared_sensitivity,
                    "{separator:?}, {dose}, {zero_fraction}, {owner_mapping}, {is_removal}: {squared_distance}"
                );
            }
        }
    }
}

/// Exporters append a time to every date once one cell has a time or is text. The mapping functions that read dates as
/// text must still give the same results.
#[test]
fn timestamp_or_word_in_a_date_column_affects_no_other_row() {
    let folder = tempfile::tempdir().unwrap();
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    let iso = |row: i64| {
        let [day, month, year] = day(row).0;
        format!("{year}-{month:02}-{day:02}")
    };
    let port = |row: i64| if row % 3 == 0 { "a" } else { "b" };
    for rule in ["part(seen, 9)", "last(seen, 2)"] {
        let rule = format!("[columns.x]\nexpr = \"{rule}\"\n");
        for outlier in ["2024-03-05 10:30:00", "unknown"] {
            let path = &folder.path().join("t.csv");
            let squared_distance = squared_change_of_sums(path, &rule, &query(), |is_changed| {
                let time = if is_changed { " 00:00:00" } else { "" };
                let line = |row| format!("{}{time},{}\n", iso(row), port(row));
                let rows: String = (0..ROWS).map(line).collect();
                let outlier = if is_changed { format!("{outlier},a\n") } else { String::new() };
                fs::write(path, "seen,port\n".to_owned() + &rows + &outlier).unwrap();
            });
            assert!(
                squared_distance <= squared_sensitivity,
                "{rule}, {outlier}: {squared_distance}"
            );
        }
        let path = &folder.path().join("t.parquet");
        let squared_distance = squared_change_of_sums(path, &rule, &query(), |is_changed| {
            let texts = (0..ROWS).map(|row| iso(row) + " 00:00:00");
            let seen = if is_changed {
                Cells::Text(texts.chain(["unknown".to_owned()]).collect())
            } else {
                Cells::Moment((0..ROWS).map(|row| day(row).1).collect())
            };
            write(path, &[("port", ports(ROWS + i64::from(is_changed))), ("seen", seen)]);
        });
        assert!(squared_distance <= squared_sensitivity, "{rule}: {squared_distance}");
    }
}

/// One missing person identifier makes exporters write the column as floats, in Parquet and in JSON lines. The rows of
/// the other persons must still be included in the sums.
#[test]
fn missing_identifier_does_not_invalidate_other_identifiers() {
    let folder = tempfile::tempdir().unwrap();
    let path = &folder.path().join("t.parquet");
    let person = Person { column: "who".into(), records: 1 };
    let spec = QuerySpec { person: Some(person), ..query() };
    let who = |row: i64| 100_000_000_000_000_000 + row * 1_000_003;
    let squared_distance = squared_change_of_sums(path, "", &spec, |is_changed| {
        let (rows, all) = (0..ROWS, ROWS + i64::from(is_changed));
        let who = if is_changed {
            // The missing value turns the identifiers into floating-point numbers, which lose their last digits.
            Cells::Decimal(rows.map(|row| who(row) as f64).chain([f64::NAN]).collect())
        } else {
            Cells::Whole(rows.map(who).collect())
        };
        let x = Cells::Whole((0..all).map(|row| row % 9).collect());
        write(path, &[("who", who), ("port", ports(all)), ("x", x)]);
    });
    assert!(squared_distance <= spec.norm_squared(Version::NEWEST), "{squared_distance}");
    let path = &folder.path().join("t.jsonl");
    let squared_distance = squared_change_of_sums(path, "", &spec, |is_changed| {
        let who =
            |row| if is_changed { format!("{:.1}", who(row) as f64) } else { who(row).to_string() };
        let line = |who: &str, row: i64| {
            format!("{{\"who\": {who}, \"port\": \"a\", \"x\": {}}}\n", row % 9)
        };
        let rows: String = (0..ROWS).map(|row| line(&who(row), row)).collect();
        fs::write(path, rows + &if is_changed { line("null", 1) } else { String::new() }).unwrap();
    });
    assert!(squared_distance <= spec.norm_squared(Version::NEWEST), "{squared_distance}");
}

#[test]
fn schema_change_in_one_file_leaves_the_folder_readable() {
    let folder = tempfile::tempdir().unwrap();
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    let x = |rows: i64| Cells::Whole((0..rows).map(|row| row % 9).collect());
    let codes = |rows: i64| (0..rows).map(|row| format!("{row}"));
    let path_in_folder = |name: &str| folder.path().join(name);
    for (what, columns) in [
        // pandas writes its row index as an extra column once a row has been dropped.
        (
            "index",
            vec![("x", x(ROWS - 1)), ("__index_level_0__", x(ROWS - 1)), ("code", x(ROWS - 1))],
        ),
        (
            "code",
            vec![
                ("x", x(ROWS + 1)),
                ("code", Cells::Text(codes(ROWS).chain(["V17".into()]).collect())),
            ],
        ),
    ] {
        let columns = std::cell::RefCell::new(columns);
        let squared_distance = squared_change_of_sums(folder.path(), "", &query(), |is_changed| {
            fs::create_dir_all(folder.path()).unwrap();
            write(
                &path_in_folder("1.parquet"),
                &[("port", ports(ROWS)), ("x", x(ROWS)), ("code", x(ROWS))],
            );
            if !is_changed {
                write(
                    &path_in_folder("2.parquet"),
                    &[("port", ports(ROWS)), ("x", x(ROWS)), ("code", x(ROWS))],
                );
                return;
            }
            let mut all = std::mem::take(&mut *columns.borrow_mut());
            all.push(("port", ports(if what == "index" { ROWS - 1 } else { ROWS + 1 })));
            write(&path_in_folder("2.parquet"), &all);
        });
        assert!(squared_distance <= squared_sensitivity, "{what}: {squared_distance}");
    }
}

/// When Spark and DuckDB write one file per day, they omit a column from a file in which no record has a value for that
/// column.
#[test]
fn file_without_a_column_leaves_the_folder_readable() {
    let folder = tempfile::tempdir().unwrap();
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    // Values at the bounds of `x` (0 and 8) and at their midpoint need no randomised rounding, so the row order does
    // not matter.
    let x = |rows: i64| Cells::Whole((0..rows).map(|row| row % 3 * 4).collect());
    // The new file's name sorts before those of the others in one case, and after them in the other.
    for name in ["0.parquet", "9.parquet"] {
        let added_file = folder.path().join(name);
        let squared_distance = squared_change_of_sums(folder.path(), "", &query(), |is_changed| {
            for file in ["1.parquet", "2.parquet"] {
                write(&folder.path().join(file), &[("port", ports(ROWS)), ("x", x(ROWS))]);
            }
            if is_changed {
                write(&added_file, &[("port", ports(1))]);
            }
        });
        assert!(squared_distance <= squared_sensitivity, "{name}: {squared_distance}");
        fs::remove_file(added_file).unwrap();
    }
}
