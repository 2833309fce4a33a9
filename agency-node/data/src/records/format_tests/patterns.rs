//! Tests of folders with a pattern: its syntax, its proposal, tables in parts, and the count of unusable entries.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use tributary_job::spec::{DataSpec, RowOutcome};

use super::write;
use crate::Assets;
use crate::records::{Records, Source};
use crate::source::non_records::Depth;
use crate::source::*;

fn folder_with(names: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    names.split_whitespace().for_each(|name| write(dir.path(), name, b"text"));
    dir
}

fn register(root: &Path, format: Format, pattern: &str) -> Result<Records, String> {
    let with = |found: &str| {
        Records::new(
            root.to_owned(),
            Source::Format(format),
            Some(&format!("[file]\npattern = '{pattern}'\n{found}")),
        )
    };
    with(&with("")?.register().map_err(|error| error.to_string())?.stored)
}

/// Returns a column's cells, with `!` after those of defective rows.
fn cells(records: &Records, column: &str) -> String {
    let records = records.last_versions().unwrap();
    let (mut table, mut row, mut cells) =
        (records.open_mapped().unwrap(), Row::default(), Vec::new());
    table.select(&[column.to_owned()]).unwrap();
    while table.next(&mut row).unwrap() {
        let text = String::from_utf8_lossy(row.cell(0).text(&mut Vec::new())).into_owned();
        cells.push(text + row.defect().map_or("", |_| "!"));
    }
    cells.join(" ")
}

#[test]
fn a_pattern_is_proposed_only_for_a_clear_layout() {
    let propose = |names: &str| Description::new(folder_with(names).path(), None);
    for (names, format, pattern) in [
        ("train/a/1.png test/b/2.jpg", Format::Images, "*/{label}/**/*.{png,jpg,jpeg}"),
        ("test/x/1.png control/x/2.png", Format::Images, "{label}/**/*.{png,jpg,jpeg}"),
        (
            "a/1.png a/1.json metadata.parquet",
            Format::Images,
            "{label}/**/*.{png,jpg,jpeg} !*.json !metadata.parquet",
        ),
        ("1.txt 1.ann README.md", Format::Texts, "**/*.txt !*.ann !README.md"),
        ("7/a.pdf.txt 8/a.docx.txt", Format::Texts, "**/*.{docx,pdf}"),
        ("a.docx a.pdf b.docx", Format::Texts, "**/*.docx !*.pdf"),
        ("Word/a.docx.txt PDFs/a.pdf.txt", Format::Texts, "**/*.docx !*.pdf"),
        ("x/a.rtf x/b.rtf x/c.rtf y/a.pdf y/b.pdf y/c.pdf", Format::Texts, "**/*.rtf !*.pdf"),
        ("a.docx a.pdf b.docx c.pdf", Format::Texts, "**/*.{docx,pdf} !a.pdf"),
        ("a.csv a.csv.gz a.xlsx", Format::Csv, "**/*.csv !*.csv.gz !*.xlsx"),
        ("csv/a.csv parquet/a.parquet", Format::Parquet, "**/*.parquet !*.csv"),
        (
            "x/1.png x/2.png x/3.png y/1.jpg y/2.jpg y/3.jpg",
            Format::Images,
            "{label}/**/*.{png,jpg,jpeg}",
        ),
        ("1.png 1.dcm 1.tif", Format::Images, "**/*.{png,jpg,jpeg} !*.dcm !*.tif"),
        ("bus/1.png train/2.png", Format::Images, "{label}/**/*.{png,jpg,jpeg}"),
        ("1.xml 2.xml", Format::Texts, "**/*.xml"),
        ("train/1 test/2", Format::Texts, "**/*"),
        ("1.jsonl 2.jsonl.gz _SUCCESS", Format::Jsonl, "**/*.{gz,jsonl} !_SUCCESS"),
    ] {
        let found = propose(names).unwrap();
        assert_eq!((found.format, found.pattern.unwrap().to_string().as_str()), (format, pattern));
    }
    for unclear in [
        "1.txt 2.txt 3.png",
        "train/1.png test/2.png",
        "train/a/1.png b/2.png",
        "1.png 1.tif 2.tif",
        "README",
        "a.docx a.pdf other/a.pdf",
    ] {
        assert!(propose(unclear).unwrap_err().to_string().contains("--pattern"), "{unclear}");
    }
}

#[test]
fn every_entry_is_used_excluded_or_unusable_and_counts_for_its_own_unit() {
    let dir =
        folder_with(&format!("1/a.pdf.txt 1/a.json 2/{}b.pdf.txt 2/c.tif README", "d/".repeat(20)));
    std::os::unix::fs::symlink("a.pdf.txt", dir.path().join("1/link.pdf.txt")).unwrap();
    std::os::unix::fs::symlink("1", dir.path().join("4")).unwrap();
    let log = ["1/a.pdf", "3/x.pdf", r"3/\udcfc.pdf"]
        .map(|file| format!(r#"{{"file": "{file}", "problem": "is a scan"}}"#));
    write(dir.path(), ".conversion.jsonl", log.join("\n").as_bytes());
    let records = register(dir.path(), Format::Texts, "{person}/**/*.pdf !README").unwrap();
    assert_eq!(cells(&records, PERSON), "1 1! 2! 2 3! 3! !");
    assert!(cells(&records, FILE_NAME).starts_with("a.pdf.txt "));
    let files = records.inventory().unwrap();
    assert_eq!(files.summary(), "files: 2 used, 6 unusable, 1 excluded; persons: 2");
    assert!(files.has_closed_folder());

    let load = |person: &str| {
        let text = "row_account = true\ntext = { column = 'text', context = 8, tokenizer = { kind = 'bytes' } }";
        let spec: DataSpec = toml::from_str(&format!("{person}\n{text}")).unwrap();
        (records.last_versions().unwrap().load(&spec, &Assets::none()).unwrap().0, spec)
    };
    for (person, expected) in [("", [2.0, 5.0]), ("person_column = 'person'", [2.0, 1.0])] {
        let (data, spec) = load(person);
        let others: Vec<u32> = (0..data.units_without_records() as u32).collect();
        let counts =
            data.count_units(&[RowOutcome::USED, RowOutcome::UNUSABLE_FILE], &[0, 1], &others);
        assert_eq!(counts.into_values(), expected);
        // An earlier manifest without noise counts the files as malformed.
        assert_eq!(data.count_rows(&spec.counted_outcomes(false), 2).iter().sum::<f64>(), 7.0);
    }
}

#[test]
fn a_document_that_exists_only_in_the_excluded_format_is_reported() {
    let dir = folder_with("a.docx.txt a.pdf.txt b.pdf.txt drafts/c.pdf.txt");
    let inventory = |pattern| register(dir.path(), Format::Texts, pattern).unwrap().inventory();
    let files = inventory("**/*.docx !*.pdf !drafts").unwrap();
    assert!(files.summary().starts_with("files: 1 used, 1 unusable, 2 excluded (1 named like"));
    assert_eq!(files.unusable[&3].0, "b.pdf");
    assert!(inventory("**/*.docx !*.pdf !drafts !b.pdf").unwrap().unusable.is_empty());
}

#[test]
fn a_new_pattern_may_add_file_types_but_not_move_the_key() {
    let dir = folder_with("a/b/1.txt");
    let [old, wider, moved] = ["{person}/*/*.txt", "{person}/*/*.{txt,md} !x", "*/{person}/*.txt"]
        .map(|pattern| register(dir.path(), Format::Texts, pattern).unwrap());
    assert!(
        old.reads_same_identifiers(&wider, PERSON) && !old.reads_same_identifiers(&moved, PERSON)
    );
    assert!(old.reads_same_identifiers(&moved, FILE_NAME));
}

#[test]
fn table_files_are_one_table_and_a_later_bad_part_costs_only_itself() {
    let dir = folder_with("");
    write(dir.path(), "b.csv", b"x,y\n1,a\n2,b\n");
    write(dir.path(), "c.csv", b"y,x\nc,3\nd,4\n");
    let records = register(dir.path(), Format::Csv, "*.csv").unwrap();
    assert_eq!(cells(&records, "x"), "1 2 3 4");
    for bad in [&b""[..], b"z\n5\n", b"\x1f\x8bbroken", b"PK\x03\x04"] {
        write(dir.path(), "a.csv", bad);
        assert_eq!(cells(&records, "x"), "! 1 2 3 4");
        assert_eq!(records.inventory().unwrap().unusable[&1].0, "a.csv");
        assert!(register(dir.path(), Format::Csv, "*.csv").is_err());
    }
    write(dir.path(), "a.csv", b"x,y\n5,e\n6,f,g\n");
    let error = records.check().unwrap_err().to_string();
    assert!(error.starts_with("\"a.csv\": line 3: "), "{error}");
    for name in ["a.csv", "b.csv", "c.csv"] {
        fs::remove_file(dir.path().join(name)).unwrap();
    }
    assert_eq!(cells(&records, "x"), "");

    write(dir.path(), "1.jsonl", br#"{"text": "a", "patient": 7}"#);
    write(dir.path(), "2.jsonl", br#"{"text": "b"}"#);
    assert_eq!(cells(&register(dir.path(), Format::Jsonl, "*").unwrap(), "text"), "a b");
    assert!(register(dir.path(), Format::Texts, "*").is_err(), "raw JSON is no document");
}

#[test]
fn a_converted_document_has_the_person_of_its_original() {
    let dir = folder_with("7.docx.txt 7.pdf.txt 7.txt");
    for pattern in ["{person}.txt", "{person}.{docx,pdf,txt}"] {
        assert_eq!(cells(&register(dir.path(), Format::Texts, pattern).unwrap(), PERSON), "7 7 7");
    }
}

#[test]
fn json_is_no_text_in_a_folder_that_was_registered_without_a_pattern() {
    let dir = folder_with("1.jsonl 2.txt 3.xml");
    let records = Records::new(dir.path().to_owned(), Source::Format(Format::Texts), None).unwrap();
    assert_eq!(cells(&records, "text"), "! text text");
}

#[test]
fn a_part_beside_its_compressed_copy_is_read_once() {
    use std::io::Write;

    let (dir, table) = (folder_with(""), b"x,y\n1,a\n2,b\n");
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(table).unwrap();
    write(dir.path(), "a.csv.gz", &encoder.finish().unwrap());
    let records = register(dir.path(), Format::Csv, "*.{csv,gz}").unwrap();
    assert_eq!(cells(&records, "x"), "1 2");
    write(dir.path(), "a.csv", table);
    assert_eq!(cells(&records, "x"), "1 2");
    assert_eq!(records.inventory().unwrap().unusable[&2].0, "a.csv.gz");
}

#[test]
fn links_and_stray_files_add_no_person_to_the_noisy_account() {
    for (pattern, names, link, scan) in [
        ("{person}.txt", "7.txt 7.txt.bak", "latest.txt", "7/scans/b.pdf"),
        ("**/{person}/*.txt", "7/a.txt 7/old/a.tif", "7/old/a.txt", "b.pdf"),
    ] {
        let dir = folder_with(names);
        std::os::unix::fs::symlink("elsewhere", dir.path().join(link)).unwrap();
        write(
            dir.path(),
            ".conversion.jsonl",
            format!(r#"{{"file": "{scan}", "problem": "is a scan"}}"#).as_bytes(),
        );
        let records = register(dir.path(), Format::Texts, pattern).unwrap();
        let text = "text = { column = 'text', context = 8, tokenizer = { kind = 'bytes' } }";
        let spec: DataSpec =
            toml::from_str(&format!("person_column = 'person'\nrow_account = true\n{text}"))
                .unwrap();
        let (data, _) = records.last_versions().unwrap().load(&spec, &Assets::none()).unwrap();
        assert_eq!(data.units_without_records(), 0, "{pattern}");
        assert_eq!(records.inventory().unwrap().unusable.len(), 3);
    }
}

/// Returns an unregistered table of these parts. `settings` continues the mapping's section `[file]`.
fn table_of(parts: &[&[u8]], format: Format, settings: &str) -> (TempDir, Records) {
    let dir = folder_with("");
    for (at, part) in parts.iter().enumerate() {
        write(dir.path(), &format!("{at}.{}", format.name()), part);
    }
    let mapping = format!("[file]\npattern = '*'\n{settings}");
    let records =
        Records::new(dir.path().to_owned(), Source::Format(format), Some(&mapping)).unwrap();
    (dir, records)
}

#[test]
fn no_part_decides_the_decimal_mark_of_another() {
    for (clear, unclear, setting) in
        [("100,5", "200.500", "decimal = ','"), ("100.5", "200,500", "decimal = '.'")]
    {
        let (clear, unclear) =
            (format!("a;{clear}\n").repeat(40), format!("b;{unclear}\n").repeat(10));
        let register = |second: &str, settings: &str| {
            let (first, second) = (format!("g;x\n{clear}"), format!("g;x\n{second}"));
            let (_dir, records) =
                table_of(&[first.as_bytes(), second.as_bytes()], Format::Csv, settings);
            records.register()
        };
        let error = register(&unclear, "").unwrap_err().to_string();
        assert!(error.contains("x: one of the folder's files seems"), "{error}");
        register(&unclear, &format!("[written.x]\n{setting}")).unwrap();
        register(&format!("{clear}{unclear}"), "").unwrap();
    }
}

#[test]
fn daily_parts_share_their_order_of_dates_and_a_later_decimal_mark_is_reported() {
    let part = |row: &str, count| format!("day;x\n{}", format!("{row}\n").repeat(count));
    let parts = [part("25/3/2020;100,5", 40), part("3/4/2020;200,5", 10)];
    let (dir, _) = table_of(&[parts[0].as_bytes(), parts[1].as_bytes()], Format::Csv, "");
    let records = register(dir.path(), Format::Csv, "*").unwrap();
    assert_eq!(records.suspicious_rows(Depth::Bounded).concat(), "");
    write(dir.path(), "new.csv", part("4/4/2020;200.500", 10).as_bytes());
    assert!(records.suspicious_rows(Depth::Bounded).concat().contains("another decimal mark"));
}

#[test]
fn a_part_that_the_declared_encoding_would_garble_is_named() {
    let parts: [&[u8]; 3] =
        [b"g,x\nK\xf6ln,1\n", b"g,x\nUlm,2\n", "\u{feff}g,x\nKöln,3\n".as_bytes()];
    let (dir, records) = table_of(&parts, Format::Csv, "encoding = 'windows-1252'");
    assert_eq!(cells(&records, "g"), "Köln Ulm Köln");
    assert!(records.suspicious_rows(Depth::Bounded).is_empty());
    write(dir.path(), "new.csv", "g,x\nKöln,4\n".as_bytes());
    assert!(records.register().unwrap_err().to_string().contains("\"new.csv\" is UTF-8"));
    assert!(records.suspicious_rows(Depth::Bounded).concat().contains("\"new.csv\" is UTF-8"));
}

#[test]
fn the_total_of_a_later_part_is_no_record() {
    let first: &[u8] = b"g,x\na,911\nb,523\na,737\nb,341\n";
    let later: &[u8] = b"g,x\na,1013\nb,2027\na,1531\nb,1142\nTotal,5713\n";
    let (_dir, records) = table_of(&[first, later], Format::Csv, "");
    let error = records.register().unwrap_err().to_string();
    assert!(
        error.contains("line 2000000006 looks like a total") && error.contains("g=Total"),
        "{error}"
    );
    let (_dir, records) = table_of(&[first, later], Format::Csv, "skip_rows = 'g=Total'");
    let settings = format!("skip_rows = 'g=Total'\n{}", records.register().unwrap().stored);
    let (_dir, records) = table_of(&[first, later], Format::Csv, &settings);
    assert_eq!(cells(&records, "x"), "911 523 737 341 1013 2027 1531 1142");
}

#[test]
fn json_parts_that_lack_a_column_are_counted() {
    let parts: [&[u8]; 2] =
        [b"{\"x\": 1, \"y\": 2}\n{\"x\": 3, \"y\": 4, \"rare\": 5}", br#"{"x": null, "y": 6}"#];
    let (dir, records) = table_of(&parts, Format::Jsonl, "");
    assert!(records.register().unwrap().remarks.is_empty());
    write(dir.path(), "new.jsonl", br#"{"y": 7}"#);
    let expected = r#"1 of 3 parts: no record of "new.jsonl" has "x""#;
    assert!(records.register().unwrap().remarks.concat().contains(expected));
    assert!(records.suspicious_rows(Depth::Bounded).concat().contains(expected));
    assert_eq!(cells(&records, "y"), "2 4 6 7");
}

#[test]
fn a_table_with_a_log_is_refused_from_above_and_from_below() {
    for (log, name) in [
        ("_delta_log/00000000000000000000.json", "Delta Lake"),
        ("metadata/v1.metadata.json", "Iceberg"),
        ("metadata/00001-9c12d441.gz.metadata.json", "Iceberg"),
        (".hoodie/hoodie.properties", "Hudi"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "table/data/year=2025/1.csv", b"x,y\n1,2\n");
        let records = |folder: &str| {
            let mapping = Some("[file]\npattern = '**/*.csv'");
            Records::new(dir.path().join(folder), Source::Format(Format::Csv), mapping).unwrap()
        };
        records("table").register().unwrap();
        write(&dir.path().join("table"), log, b"{}");
        for folder in ["", "table", "table/data", "table/data/year=2025"] {
            let described = Description::new(&dir.path().join(folder), None).unwrap_err();
            let registered = records(folder).register().unwrap_err();
            for error in [described.to_string(), registered.to_string()] {
                assert!(error.contains(name) && error.contains("Export the"), "{error}");
            }
            assert_eq!(records(folder).check().unwrap(), 1, "jobs must read as before");
        }
        let without_table = "**/*.csv !table".parse().unwrap();
        assert_eq!(TransactionLog::find(dir.path(), Some(&without_table)), None);
    }
}
