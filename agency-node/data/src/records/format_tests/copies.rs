//! Tests that copies are found and coincidences are not, in seeded tables, texts and pictures.

use std::path::Path;

use rand_chacha::ChaCha8Rng;
use rand_core::{RngCore, SeedableRng};

use super::tables::parquet;
use super::write;
use crate::records::{Records, Source};
use crate::source::Format;

/// Returns rows whose cells are drawn from this many values each.
fn draw(seed: u64, count: usize, varieties: &[u32]) -> Vec<String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut row = || {
        Vec::from_iter(varieties.iter().map(|values| (rng.next_u32() % values).to_string()))
            .join(",")
    };
    (0..count).map(|_| row()).collect()
}

fn numbered(rows: &[String], prefix: &str) -> Vec<String> {
    rows.iter().enumerate().map(|(at, row)| format!("{prefix}{at},{row}")).collect()
}

fn sorted(rows: &[String]) -> Vec<String> {
    let mut rows = rows.to_vec();
    rows.sort();
    rows
}

fn find(root: &Path, format: Format, mapping: &str, identity: Option<&str>) -> String {
    let records = |mapping| Records::new(root.to_owned(), Source::Format(format), Some(mapping));
    let registered = format!("{mapping}\n{}", records(mapping).unwrap().register().unwrap().stored);
    let records = records(&registered).unwrap();
    let pairs = records.find_copies(identity).unwrap();
    Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join(" ")
}

fn write_part(root: &Path, name: &str, rows: &[String]) {
    let header = Vec::from_iter((0..rows[0].split(',').count()).map(|at| format!("c{at}")));
    write(root, name, format!("{}\n{}\n", header.join(","), rows.join("\n")).as_bytes());
}

/// Returns the parts that share rows. They are named by their positions.
fn shared<'a>(parts: impl IntoIterator<Item = &'a [String]>) -> String {
    let dir = tempfile::tempdir().unwrap();
    for (at, rows) in parts.into_iter().enumerate() {
        write_part(dir.path(), &format!("{at}.csv"), rows);
    }
    find(dir.path(), Format::Csv, "[file]\npattern = '*.csv'\nskip_rows = 'none'", None)
        .replace(".csv", "")
}

#[test]
fn separate_rows_are_no_copies_however_narrow_the_table_or_small_the_parts() {
    for varieties in [&[2][..], &[70, 2], &[70, 2, 5, 12], &[70, 50, 20, 9], &[20_000, 2]] {
        for seed in 0..2 {
            let rows = draw(seed, 600, varieties);
            for size in [15, 300, 590] {
                assert_eq!(shared(rows.chunks(size)), "", "{varieties:?} {seed} {size}");
            }
            let (first, second) = rows.split_at(300);
            assert_eq!(shared([&sorted(first)[..], &sorted(second)]), "");
            for prefix in ["", "V"] {
                let parts = [numbered(first, prefix), numbered(second, prefix)];
                assert_eq!(shared([&parts[0][..], &parts[1]]), "", "{varieties:?} {prefix}");
            }
        }
    }
}

#[test]
fn repeated_and_cumulative_exports_of_a_narrow_table_are_copies() {
    for seed in 0..3 {
        let rows = draw(seed, 500, &[70, 2]);
        let (all, others) = rows.split_at(300);
        assert_eq!(shared([all, others, &sorted(all)]), "0=2");
        assert_eq!(shared([&all[1..], all]), "0=1");
        assert!(shared([&all[..100], &all[..200], all]).contains("1=2"));
        assert_eq!(shared([&sorted(&all[..200])[..], &sorted(all)]), "0=1");
        let answers = draw(seed, 300, &[2]);
        assert_eq!(shared([&answers[..200], &answers]), "0=1");
    }
}

#[test]
fn a_few_shared_rows_are_copies_if_rows_are_otherwise_unique() {
    let wide = draw(1, 2000, &[10_000, 365, 70, 12, 30, 2]);
    assert_eq!(shared([&wide[..1003], &wide[1000..]]), "0=1");
    let identified = numbered(&draw(1, 2000, &[70, 2]), "V");
    assert_eq!(shared([&identified[..1005], &identified[1000..]]), "0=1");
    let nights = identified[1..].chunks(200).map(|night| [night, &identified[..1]].concat());
    assert_eq!(shared(Vec::from_iter(nights).iter().map(Vec::as_slice)).split(' ').count(), 9);
}

#[test]
fn a_small_part_is_found_in_a_large_one_that_repeats_rows_by_chance() {
    let rows = draw(2, 20_000, &[70, 50, 20, 2]);
    assert_eq!(shared([&rows[5000..5050], &rows]), "0=1");
    assert_eq!(shared([&rows[..50], &rows[50..]]), "");
}

#[test]
fn an_exports_date_and_row_numbers_and_the_notation_hide_no_copy() {
    let rows = draw(3, 100, &[70, 50, 20]);
    let resaved = sorted(&rows).into_iter().map(|row| format!("{row}.0,2026-01-01"));
    let first = rows.iter().map(|row| format!("{row},2025-01-01"));
    let parts = [Vec::from_iter(first), resaved.collect()].map(|rows| numbered(&rows, ""));
    assert_eq!(shared([&parts[0][..], &parts[1]]), "0=1");
}

#[test]
fn the_filter_and_the_agencys_statement_clear_copies_but_hidden_columns_still_count() {
    let dir = tempfile::tempdir().unwrap();
    let mut rows = numbered(&draw(4, 200, &[70, 2]), "V");
    rows[100..110].iter_mut().for_each(|row| row.replace_range(4.., ",120,1"));
    write_part(dir.path(), "a.csv", &rows[..110]);
    write_part(dir.path(), "b.csv", &rows[100..]);
    let with = |above: &str, below: &str| {
        find(dir.path(), Format::Csv, &format!("{above}\n[file]\npattern = '*'\n{below}"), None)
    };
    assert_eq!(with("unmapped = 'hide'", "[columns.C1]\nfrom = 'c2'"), "a.csv=b.csv");
    assert_eq!(with("rows = 'c1 < 100'", ""), "");
    assert_eq!(with("", "equal_records_are_separate = true"), "");
}

#[test]
fn parquet_and_json_parts_and_a_tiny_named_copy_are_compared() {
    let dir = tempfile::tempdir().unwrap();
    let rows = Vec::from_iter((0..90).map(|who| (7 * who, Some(1.5), None, None, 1)));
    for (folder, rows) in [("day=1", &rows[..60]), ("day=2", &rows[30..])] {
        std::fs::create_dir(dir.path().join(folder)).unwrap();
        parquet(&dir.path().join(folder).join("0.parquet"), rows);
    }
    assert_eq!(find(dir.path(), Format::Parquet, "", None), "day=1/0.parquet=day=2/0.parquet");

    let line = |n| format!("{{\"messages\": [\"Question {n}\"], \"meta\": {{\"by\": \"a\"}}}}\n");
    for (name, numbers) in [("a.jsonl", 0..60), ("b.jsonl", 30..90), ("c.jsonl", 90..150)] {
        write(dir.path(), name, String::from_iter(numbers.map(line)).as_bytes());
    }
    assert_eq!(
        find(dir.path(), Format::Jsonl, "file.pattern = '*.jsonl'", None),
        "a.jsonl=b.jsonl"
    );

    for name in ["a.csv", "b.csv", "b (1).csv"] {
        write(dir.path(), name, b"age,back\n40,no\n");
    }
    assert_eq!(find(dir.path(), Format::Csv, "file.pattern = '*.csv'", None), "b (1).csv=b.csv");
}

/// Returns a text of random words.
fn prose(seed: u64, words: usize) -> String {
    Vec::from_iter(draw(seed, words, &[500]).iter().map(|word| format!("w{word}"))).join(" ")
}

fn copied_texts(files: &[(String, String)], pattern: &str, identity: Option<&str>) -> String {
    let dir = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, text)| write(dir.path(), name, text.as_bytes()));
    find(dir.path(), Format::Texts, &format!("file.pattern = '{pattern}'"), identity)
}

#[test]
fn a_text_is_recognised_by_its_words() {
    let (start, end) = (prose(1, 60), prose(2, 60));
    let original = format!("{start} well-known {end}.");
    for (name, text, is_copy) in [
        ("b.txt", original.to_uppercase().replace(' ', "\r\n"), true),
        ("b.pdf.txt", format!("General Hospital\n{start} well-\nknown\nPage 1 of 2\n{end}"), true),
        // The notes have moved, and only the name shows the twin.
        ("a.pdf.txt", format!("{end} 1 {start}"), true),
        ("a.pdf.txt", prose(3, 120), false),
        ("b.txt", format!("{start} unknown {end}."), false),
        ("b.txt", format!("{original} {}", prose(3, 120)), false),
    ] {
        let files = [("a.docx.txt".to_owned(), original.clone()), (name.to_owned(), text)];
        assert_eq!(!copied_texts(&files, "*", None).is_empty(), is_copy, "{:?}", files[1]);
    }
}

#[test]
fn stock_texts_and_forms_are_no_copies() {
    let (form, normal) = (prose(1, 200), prose(2, 25));
    let text = |number: u64| match number % 4 {
        0 => "No findings.".to_owned(),
        1 => normal.clone(),
        2 => format!("Case {number} {form}"),
        _ => prose(number, 8),
    };
    let name = |number| format!("{}/{}.txt", number / 7, number % 7);
    let mut files = Vec::from_iter((0..56).map(|number| (name(number), text(number))));
    assert_eq!(copied_texts(&files, "**/*", None), "");
    files.push(("other.txt".to_owned(), text(2)));
    assert_eq!(copied_texts(&files, "**/*", None), "0/2.txt=other.txt");
}

#[test]
fn short_texts_are_copies_by_their_names_and_one_unit_may_repeat_its_own() {
    let files = |names: [&str; 2], words| names.map(|name| (name.to_owned(), prose(1, words)));
    assert_eq!(copied_texts(&files(["a.txt", "b.txt"], 5), "*", None), "");
    assert_eq!(copied_texts(&files(["a.txt", "a - Copy.txt"], 5), "*", None), "a - Copy.txt=a.txt");
    for (names, identity, is_copy) in [
        (["1/a.txt", "1/b.txt"], "person", false),
        (["1/a.txt", "2/a.txt"], "person", true),
        (["1/a.txt", "1/b.txt"], "file_name", true),
        (["1/a.txt", "2/a.txt"], "file_name", false),
    ] {
        let found = copied_texts(&files(names, 20), "{person}/*", Some(identity));
        assert_eq!(!found.is_empty(), is_copy, "{names:?} {identity}");
    }
}

#[test]
fn equal_pictures_are_copies_unless_they_are_blank() {
    let dir = tempfile::tempdir().unwrap();
    for (name, step) in [("a", 3_u8), ("b", 5), ("c", 3), ("d", 0), ("e", 0)] {
        let mut bytes = Vec::new();
        let mut writer = png::Encoder::new(&mut bytes, 8, 8).write_header().unwrap();
        writer.write_image_data(&Vec::from_iter((0..64).map(|at| step.wrapping_mul(at)))).unwrap();
        writer.finish().unwrap();
        write(dir.path(), &format!("{name}.png"), &bytes);
    }
    let mapping = "file.picture = { width = 8, height = 8 }";
    assert_eq!(find(dir.path(), Format::Images, mapping, None), "a.png=c.png");
}
