//! Tests of registration: the mapping lines that a refusal suggests, the precedence of the owner's declared settings
//! over detected ones, and the detection of file structure.

use std::path::{Path, PathBuf};

use super::*;
use crate::mapping::MappedTable;
use crate::records::Source;
use crate::records::format_tests::tables::parquet;
use crate::source::{Number, Row, Table as _};

/// A file in a temporary folder.
struct Export {
    _folder: tempfile::TempDir,
    path: PathBuf,
}

impl Export {
    fn new(name: &str, bytes: impl AsRef<[u8]>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let export = Self { path: folder.path().join(name), _folder: folder };
        export.write(bytes);
        export
    }

    fn write(&self, bytes: impl AsRef<[u8]>) {
        std::fs::write(&self.path, bytes).unwrap();
    }
}

/// Registers the file with the mapping that its owner declares. Returns the stored mapping, or the mapping lines that
/// the refusal suggests.
fn register(path: &Path, declared_mapping: &str) -> Result<String, String> {
    match Records::new(path.to_owned(), Source::File, Some(declared_mapping)).unwrap().register() {
        Ok(registration) => Ok(format!("{declared_mapping}\n{}", registration.stored)),
        Err(RegistrationError::NeedsSettings { lines, .. }) => Err(lines),
        Err(error) => panic!("{error}"),
    }
}

/// The numbers of a column, in the rows that can be read.
fn numbers(path: &Path, mapping: &str, column: &str) -> Vec<Option<f64>> {
    let records = Records::new(path.to_owned(), Source::File, Some(mapping)).unwrap();
    let mut table = MappedTable::new(records.open().unwrap(), &records.mapping);
    table.select(&[column.to_owned()]).unwrap();
    let (mut row, mut all) = (Row::default(), Vec::new());
    while table.next(&mut row).unwrap() {
        let number = if let Number::Finite(number) = row.number(0) { Some(number) } else { None };
        all.extend(row.defect().is_none().then_some(number));
    }
    all
}

#[test]
fn refusal_suggests_mapping_lines_that_resolve_it() {
    let notes = format!("1,\"a\n{}b\",1\n", "2,ok,1\n".repeat(500));
    // Each case is a file, a mapping line that the refusal must suggest, and the first value of `x` with that mapping.
    for (table, line, first) in [
        ("x;y\n7.412;1\n7.389;2\n".to_owned(), "decimal = \",\"  # or \".\"", Some(7412.0)),
        (format!("x,y\n{}t,1\n", "f,1\n".repeat(99)), "truth = true", Some(0.0)),
        ("x,y\n3/1/2024,1\n3/15/2024,1\n".to_owned(), "date = \"M/D/YYYY\"", None),
        ("x,height\n5,6\"\n".to_owned(), "quoting = \"single-line\"", Some(5.0)),
        ("x,n\n5,\"a\nb\"\n6,6\"\n".to_owned(), "quoting = \"standard\"", Some(5.0)),
        (format!("x,note,y\n{notes}"), "quoting = \"standard\"", Some(1.0)),
        (
            "x,a,b\n5,\"a \\\"b\\\"\",1\n6,\"C:\\\",1\n".to_owned(),
            "quoting = \"backslash\"",
            Some(5.0),
        ),
        ("Report\nx;y\nnote\n1;2\n3;4\n".to_owned(), "lines_above = 1", None),
    ] {
        let export = Export::new("t.csv", &table);
        let lines = register(&export.path, "").unwrap_err();
        assert!(lines.contains(line), "{table:.60}: {lines}");
        // The last table in the list has a line with only one cell (`note`). Replace that line, so that every row can
        // be read.
        export.write(table.replace("\nnote\n", "\n;2\n"));
        let mapping = register(&export.path, &lines).unwrap();
        assert_eq!(numbers(&export.path, &mapping, "x")[0], first, "{table:.60}");
    }
}

#[test]
fn declared_format_overrides_inferred_format() {
    let export =
        Export::new("t.csv", format!("x;d\n1.234;3/4/2024\n{}", "1,5;3/15/2024\n".repeat(50)));
    let month = "[columns.m]\nexpr = \"month(d)\"\n";
    let first = |declared_mapping: &str, column| {
        numbers(&export.path, &register(&export.path, declared_mapping).unwrap(), column)[0]
    };
    assert_eq!((first("", "x"), first(month, "m")), (Some(1234.0), Some(3.0)));
    for declared_mapping in [
        "[written.x]\ndecimal = \".\"",
        "[columns.x]\ndecimal = \".\"",
        "[written.X]",
        "[file]\ninfer_formats = false",
    ] {
        assert_eq!(first(declared_mapping, "x"), Some(1.234), "{declared_mapping}");
    }
    for declared_mapping in [
        format!("{month}[written.d]\ndate = \"D/M/YYYY\""),
        format!("{month}[columns.other]\nfrom = \"d\"\ndate = \"D/M/YYYY\""),
        "[columns.m]\nexpr = \"month(date(d, 'D/M/YYYY'))\"".to_owned(),
    ] {
        let months =
            numbers(&export.path, &register(&export.path, &declared_mapping).unwrap(), "m");
        assert_eq!(months[..2], [Some(4.0), None], "{declared_mapping}");
    }
}

#[test]
fn a_hidden_column_needs_no_setting() {
    let export = Export::new("t.csv", "x,d\n1,3/4/2024\n");
    assert!(register(&export.path, "unmapped = \"hide\"\n[columns.x]").is_ok());
    // The ambiguous date in the hidden column `d` does need a setting if the row filter reads it.
    assert!(
        register(&export.path, "unmapped = \"hide\"\nrows = \"year(d) > 2000\"\n[columns.x]")
            .is_err()
    );
}

#[test]
fn one_comma_does_not_decide_how_later_rows_are_read() {
    let rows = format!("x,y\n\"1,5\",1\n{}", "7,1\n".repeat(100));
    let export = Export::new("t.csv", &rows);
    let mapping = register(&export.path, "").unwrap();
    export.write(rows + "1.234,1\n");
    let found = numbers(&export.path, &mapping, "x");
    assert_eq!((found[0], found[101]), (Some(1.5), Some(1.234)));
}

#[test]
fn formats_are_detected_per_cell_under_a_mapping_from_an_older_version() {
    let stored = "[found]\nlines_above = 0\nmultiline = false\n[found.types]\nx = \"numbers\"\nd = \"dates\"\n\
                  [columns.m]\nexpr = \"month(d)\"";
    let export = Export::new("t.csv", "x;d\n1.234;3/1/2024\n1,5;4/15/2024\n2,5;2024-05-01\n");
    assert_eq!(numbers(&export.path, stored, "x"), [Some(1.234), Some(1.5), Some(2.5)]);
    assert_eq!(numbers(&export.path, stored, "m"), [None, Some(4.0), Some(5.0)]);
}

#[test]
fn added_multiline_text_or_stray_quote_affects_only_its_row() {
    let rows = "2,ok\n".repeat(500);
    let export = Export::new("t.csv", format!("x,note\n{rows}"));
    let mapping = register(&export.path, "").unwrap();
    // Each case is the text inserted before the 500 registered rows, and the number of rows that are then readable. A
    // properly quoted multi-line text counts as one row, and a row with an unclosed quotation mark is unreadable.
    for (added_rows, count) in [
        (format!("1,\"she wrote:\n{rows}2,ok\"\n"), 501),
        (format!("1,\"a\\\"\"\n{rows}Regards,\"\n3,\"\nb\"\n"), 502),
        ("1,\"5 mm cut\n".to_owned(), 500),
        (format!("1,\"5 mm cut\n{rows}3,\"quoted\"\n"), 1001),
        (format!("1,\"5 mm cut\n{rows}3,\"\nbegins with a line break\"\n"), 1001),
        (format!("1,\"5 mm cut\n{rows}3,\",x\"\n3,\"\"\n"), 1002),
    ] {
        export.write(format!("x,note\n{added_rows}{rows}"));
        assert_eq!(numbers(&export.path, &mapping, "x").len(), count, "{added_rows:.30}");
    }
}

#[test]
fn the_first_row_does_not_choose_the_encoding_of_json_lines() {
    let rows = "{\"x\": 1}\n".repeat(9);
    let export = Export::new("t.jsonl", &rows);
    let mapping = register(&export.path, "").unwrap();
    for first in [&b"\xff\xfe{\0}\0\n"[..], b"{\0}\0\n"] {
        export.write([first, rows.as_bytes()].concat());
        assert_eq!(numbers(&export.path, &mapping, "x").len(), 9);
    }
}

#[test]
fn invalid_utf_16_character_affects_no_other_row() {
    let encoded = |invalid_code_unit: &[u16]| -> Vec<u8> {
        let (before, after) = ("\u{feff}x,note\n1,a".encode_utf16(), "\n2,b\n".encode_utf16());
        before
            .chain(invalid_code_unit.iter().copied())
            .chain(after)
            .flat_map(u16::to_le_bytes)
            .collect()
    };
    let export = Export::new("t.csv", encoded(&[]));
    let mapping = register(&export.path, "").unwrap();
    for invalid_code_unit in [0xd800, 0xdc00, 0xfffe, 0] {
        export.write(encoded(&[invalid_code_unit]));
        assert_eq!(
            numbers(&export.path, &mapping, "x"),
            [Some(1.0), Some(2.0)],
            "{invalid_code_unit:x}"
        );
    }
}

#[test]
fn parquet_folder_stays_readable_when_bad_files_are_added() {
    let folder = tempfile::tempdir().unwrap();
    let (root, rows) = (folder.path(), [(1, None, None, None, 1), (2, None, None, None, 1)]);
    parquet(&root.join("1.parquet"), &rows);
    let mapping = register(root, "").unwrap();
    std::fs::write(root.join("0.parquet"), "PAR1").unwrap();
    for name in ["old", "year=2024"] {
        std::fs::create_dir(root.join(name)).unwrap();
        parquet(&root.join(name).join("2.parquet"), &rows[..1]);
    }
    // The empty mapping represents a folder that was registered without a list of columns.
    for mapping in [mapping.as_str(), ""] {
        assert_eq!(numbers(root, mapping, "who"), [Some(1.0), Some(2.0), Some(1.0)]);
        let records = Records::new(root.to_owned(), Source::File, Some(mapping)).unwrap();
        assert_eq!(records.format_changes(crate::records::Extent::FirstRows).changed.len(), 1);
        assert!(records.register().is_err());
    }
}

#[test]
fn one_persons_rows_never_change_how_other_rows_are_parsed() {
    let kinds = ["f", "t", "7.412", "7,4", "1,234", "950", "5.0", "V17", "2020-01-31"];
    let dates = ["3/4/2020", "3/24/2020", "24/3/2020"];
    let (export, mut accepted) = (Export::new("t.csv", ""), 0);
    let rules = "[columns.n]\nexpr = \"coalesce(month(x), part(x, 1000))\"\n";
    let mut read = |rows: String| {
        export.write(format!("x,y\n{rows}"));
        let records = Records::new(export.path.clone(), Source::File, Some(rules)).unwrap();
        let mapping = format!("{rules}{}", records.register_for_persons().ok()?.stored);
        accepted += 1;
        Some(["x", "n"].map(|column| numbers(&export.path, &mapping, column)[0]))
    };
    let rows = |cell: &str, count| format!("\"{cell}\",1\n").repeat(count);
    for common in kinds.iter().chain(&dates) {
        let mut readings = Vec::from_iter(read(rows(common, 30)));
        for person_cell in kinds.iter().chain(&dates) {
            readings.extend(
                [2, 100].into_iter().filter_map(|n| read(rows(common, 30) + &rows(person_cell, n))),
            );
        }
        assert!(readings.windows(2).all(|pair| pair[0] == pair[1]), "{common}: {readings:?}");
    }
    assert!(accepted > 100, "{accepted}");
    // US notation (month first, and commas as thousands separators) needs no setting.
    export.write(format!("x,y\n{}", "3/4/2020,\"1,234\"\n3/24/2020,950\n".repeat(30)));
    let records = Records::new(export.path.clone(), Source::File, None).unwrap();
    let mapping = records.register_for_persons().unwrap().stored;
    assert_eq!(numbers(&export.path, &mapping, "y")[0], Some(1234.0));
}

#[test]
fn delimiter_between_quoted_cells_is_not_mistaken_for_a_quoted_cell() {
    let rows = format!("\"x\",\"a\",\"b\",\"c\"\n{}", "1,\"a\",\"b\",\"c\"\n".repeat(50));
    let export = Export::new("t.csv", &rows);
    let mapping = register(&export.path, "").unwrap();
    assert!(mapping.contains("quoted = true"), "{mapping}");
    export.write(rows + "2,\"a\n5,\",\",,\n5,\",\",,\nend\"\n");
    assert_eq!(numbers(&export.path, &mapping, "x")[50..], [Some(2.0)]);
}

#[test]
fn a_very_long_first_row_does_not_hide_the_header() {
    let first = format!("{};1;1\n", "a".repeat(300_000));
    let export =
        Export::new("t.csv", format!("Report\nnote;x;y\n{first}{}", "b;2;1\n".repeat(500)));
    let mapping = register(&export.path, "").unwrap();
    assert_eq!(numbers(&export.path, &mapping, "x").len(), 501);
}

#[test]
fn file_signature_in_a_row_does_not_change_the_registered_format() {
    // An SPSS portable file has this signature at byte 40. `$FL2@(#)` is the start of an SPSS system file.
    let note = |head: &str| format!("{head}{}ASCII SPSS PORT FILE", " ".repeat(40 - head.len()));
    let layout = "[file]\nlayout = [{ name = \"x\", start = 1, end = 1 }]\n";
    for (name, declared_mapping, normal_content, with_foreign_signature) in [
        ("t.csv", "", "x,note\n1,a\n", note("x,note\n1,") + "\n"),
        ("t.jsonl", "", "{\"x\": 1}\n", note("{\"x\": 1, \"note\": \"") + "\"}\n"),
        ("t.txt", layout, "1\n", "$FL2@(#)\n".to_owned()),
    ] {
        let export = Export::new(name, normal_content);
        let mapping = register(&export.path, declared_mapping).unwrap();
        export.write(with_foreign_signature + normal_content.trim_start_matches("x,note\n"));
        assert_eq!(numbers(&export.path, &mapping, "x").last(), Some(&Some(1.0)), "{name}");
    }
}

#[test]
fn a_later_export_never_changes_the_stored_format() {
    use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

    let export = Export::new("t.csv", "x\ty\n1.234,5\t1\n2,5\t0\n8.500\t1\n");
    let mapping = register(&export.path, "").unwrap();
    let records = Records::new(export.path.clone(), Source::File, Some(&mapping)).unwrap();
    let feature = FeatureSpec::numeric("x", 0.0, 9e3, Transform::Identity);
    let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![feature]);
    for (others, contradicted) in [("", None), ("2.5\t0\n3.5\t0\n", Some("x".to_owned()))] {
        export.write(format!("x\ty\n8.500\t1\n{others}"));
        let (snapshot, mut row) =
            (records.snapshot().unwrap().last_versions().unwrap(), Row::default());
        let mut table = snapshot.open_mapped().unwrap();
        table.select(&["x".to_owned()]).unwrap();
        assert!(table.next(&mut row).unwrap());
        assert_eq!(row.number(0), Number::Finite(8500.0));
        assert_eq!(records.find_contradicted_column(&spec), contradicted);
    }
}

#[test]
fn a_pattern_of_digits_spares_numbers_that_are_dates_by_chance() {
    let export = Export::new("t.csv", "day,income\n240131,120315\n000000,987654\n240201,456789\n");
    let records = Records::new(export.path.clone(), Source::File, None).unwrap();
    let stated = ColumnFormat {
        date: Some("YYMMDD".into()),
        first_year: Some(1950),
        ..ColumnFormat::default()
    };
    let expected = Expectation { stated, ..Expectation::default() };
    let found = detect_formats(&|| records.open(), records.mapping(), None, &expected).unwrap();
    assert_eq!(Vec::from_iter(found.column_formats.keys()), ["day"]);
}

#[test]
fn the_decimal_mark_and_the_date_pattern_of_a_file_apply_to_every_column_whatever_its_cells() {
    let stated = "[file]\ndecimal = ','\ndate = 'D/M/YYYY'\n";
    let stored = |table: &str| {
        let export = Export::new("t.csv", table);
        let mapping = register(&export.path, stated).unwrap();
        (numbers(&export.path, &mapping, "x"), mapping)
    };
    let (values, ambiguous) = stored("x;day;note\n7.412;3/4/2024;a\n999;5/6/2024;b\n");
    assert_eq!(values, [Some(7412.0), Some(999.0)]);
    assert_eq!(
        Mapping::parse(&ambiguous).unwrap().column_formats()["day"].date.as_deref(),
        Some("D/M/YYYY")
    );
    for other in ["1;;\n2;;\n", "1,5;31/1/2024;1.234\n2,5;30/1/2024;c\n"] {
        assert_eq!(stored(&format!("x;day;note\n{other}")).1, ambiguous, "{other}");
    }
}

#[test]
fn a_column_that_contradicts_the_format_of_its_file_needs_its_own() {
    for (stated, cells, line) in [
        ("decimal = ','", ["1.5", "2.25", "1.234"], "decimal = \".\""),
        ("date = 'D/M/YYYY'", ["1/31/2024", "1/30/2024", "3/4/2024"], "date = \"M/D/YYYY\""),
        ("date = 'DD.MM.YYYY'", ["1/31/2024", "1/30/2024", "3/4/2024"], "date = \"M/D/YYYY\""),
        ("date = 'D/M/YYYY'", ["1,5", "2,25", "3,5"], "decimal = \",\""),
    ] {
        let export = Export::new("t.csv", format!("x;y\n{};a\n", cells.join(";a\n")));
        let mapping = format!("[file]\n{stated}\n");
        let lines = register(&export.path, &mapping).unwrap_err();
        assert_eq!(lines, format!("[written.\"x\"]\n{line}"));
        register(&export.path, &(mapping + &lines)).unwrap();
    }
    let export = Export::new("t.csv", "day,amount\n20240131,20240130\n");
    let lines = register(&export.path, "[file]\ndate = 'YYYYMMDD'\n").unwrap_err();
    assert!(lines.starts_with("[written.\"NAME\"]"), "{lines}");
}

#[test]
fn no_row_can_deny_the_other_rows_the_format_of_their_file() {
    let keys = Vec::from_iter((0..MAX_KEYS).map(|key| format!("\"k{key}\": \"a\"")));
    let export = Export::new("t.jsonl", format!("{{{}}}\n{{\"x\": \"1.234\"}}\n", keys.join(",")));
    assert!(register(&export.path, "[file]\ndecimal = ','\ninfer_formats = false\n").is_err());
}

#[test]
fn the_format_of_a_file_merges_no_codes() {
    let export = Export::new(
        "t.csv",
        format!("icd;y\n{}", "250.0;a\n250;a\nV45;a\nE11;a\nI10;a\n".repeat(20)),
    );
    let stated = "[file]\ndecimal = ','\n";
    assert_eq!(register(&export.path, stated).unwrap_err(), "[written.\"icd\"]");
    let mapping =
        Mapping::parse(&register(&export.path, &format!("{stated}[written.icd]")).unwrap())
            .unwrap();
    assert_eq!(mapping.column_type("icd"), None);
}
