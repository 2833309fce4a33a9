//! Tests the effect of one added line on a query's answer, from the file's bytes to the sums before noise.
//!
//! The noise is calibrated to one row, so a line with any content and position must not change the sums by more than
//! one row can: see [`QuerySpec::norm_squared`]. Tables, adversarial lines and positions are generated from seeds.

#![allow(clippy::unwrap_used, clippy::panic)]

mod typed;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_data::mapping::{MappedTable, Mapping};
use tributary_data::query::compute_sums;
use tributary_data::records::{Records, RegistrationError, Source};
use tributary_data::source::{Row, Table as _, open};
use tributary_job::Version;
use tributary_job::query::{
    Column, Formula, Grid, Key, Moments, Output, QuerySpec, Selection, Tally,
};

/// Number of tables for each tested combination of `Writer` and `has_line_breaks`.
const TABLES: u64 = 20;

/// Number of trials per table. Each trial inserts one line into the original table.
const LINES: u64 = 10;

/// Fragments from which cell texts and adversarial lines are assembled.
const PIECES: [&str; 24] = [
    "ok",
    "a",
    "b",
    "4",
    " ",
    ",",
    ";",
    "\t",
    "\"",
    "\"\"",
    "\\\"",
    "\\",
    "\"\"\"",
    "6\" pipe",
    "seen, twice",
    "a,4,b",
    "\",\"",
    "\",a,",
    ",\"",
    "\"a",
    "Regards,",
    "é",
    "'",
    "4,a",
];

/// The style in which a file is written.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Writer {
    /// RFC 4180, quoting only where needed.
    Standard,
    /// RFC 4180, quoting every cell.
    Quoted,
    /// Quotation marks within cells are escaped with a backslash.
    Backslash,
    /// Quotation marks are not escaped, and texts may have line breaks.
    Careless,
    /// JSON lines.
    Json,
}

/// A seeded random generator for test inputs.
struct CaseGenerator(ChaCha20Rng);

impl CaseGenerator {
    fn below(&mut self, limit: usize) -> usize {
        (self.0.next_u64() % limit as u64) as usize
    }

    fn choose<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// Generates a short text, possibly multiline and occasionally with unusual content.
    fn text(&mut self, has_line_breaks: bool) -> String {
        let mut text = String::new();
        for _ in 0..self.below(6) {
            text += match self.below(16) {
                0..4 if has_line_breaks => "\n",
                0 => self.choose(&PIECES),
                _ => self.choose(&["ok", " well", " 6", " and, so", " said \"no\""]),
            };
        }
        text
    }

    /// Returns an adversarial line.
    fn line(&mut self) -> String {
        let separator = self.choose(&[",", ";", "\t", "\""]);
        let cells: Vec<&str> = (0..2 + self.below(9)).map(|_| self.choose(&PIECES)).collect();
        cells.join(if self.below(2) == 0 { "" } else { separator }) + "\n"
    }
}

/// A file as a list of rows, each with its line ending.
struct Table {
    name: &'static str,
    header: String,
    rows: Vec<String>,
    /// An additional row that is not in the file.
    extra_row: String,
    is_utf16: bool,
}

impl Table {
    fn new(writer: Writer, has_line_breaks: bool, random: &mut CaseGenerator) -> Self {
        let width = 3 + random.below(3);
        // The indices of the two columns that the query reads; all other columns hold free text.
        let (port, number) = (random.below(width), random.below(width));
        let number = if number == port { (port + 1) % width } else { number };
        let delimiter = random.choose(&[",", ";", "\t"]);
        let end = random.choose(&["\n", "\r\n"]);
        let name = |at| match at {
            at if at == port => "port".to_owned(),
            at if at == number => "x".to_owned(),
            at => format!("note{at}"),
        };
        let names: Vec<String> = (0..width).map(name).collect();
        let mut row = || {
            let cells: Vec<String> = (0..width)
                .map(|at| match at {
                    at if at == port => random.choose(&["a", "b", "c", ""]).to_owned(),
                    at if at == number => random.choose(&["0", "4", "8"]).to_owned(),
                    _ => random.text(has_line_breaks),
                })
                .collect();
            match writer {
                Writer::Json => {
                    let cells = names.iter().cloned().zip(cells.iter().map(|c| c.as_str().into()));
                    let object: serde_json::Map<String, serde_json::Value> = cells.collect();
                    format!("{}{end}", serde_json::Value::from(object))
                }
                _ => {
                    let cells: Vec<String> =
                        cells.iter().map(|cell| format_cell(cell, writer, delimiter)).collect();
                    cells.join(delimiter) + end
                }
            }
        };
        let (rows, extra_row) = ((0..30).map(|_| row()).collect(), row());
        let (name, header) = match writer {
            Writer::Json => ("t.jsonl", String::new()),
            _ => ("t.csv", names.join(delimiter) + end),
        };
        Self { name, header, rows, extra_row, is_utf16: random.below(4) == 0 }
    }

    /// Writes the file, optionally with an extra line after the given number of rows.
    fn write(&self, folder: &Path, extra: Option<(&str, usize)>) {
        let (line, at) = extra.unwrap_or(("", 0));
        let (before, after) = self.rows.split_at(at);
        let text = self.header.clone() + &before.concat() + line + &after.concat();
        let bytes = if self.is_utf16 {
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        } else {
            text.into_bytes()
        };
        fs::write(folder.join(self.name), bytes).unwrap();
    }
}

/// Formats a cell in the writer's style.
fn format_cell(cell: &str, writer: Writer, delimiter: &str) -> String {
    let needs_quoting = cell.contains(['"', '\n', '\r']) || cell.contains(delimiter);
    match writer {
        Writer::Careless if cell.contains('\n') => format!("\"{}\"", cell.replace('"', "")),
        Writer::Careless => cell.replace(delimiter, " "),
        Writer::Backslash if needs_quoting => {
            format!("\"{}\"", cell.replace('\\', "\\\\").replace('"', "\\\""))
        }
        Writer::Standard if !needs_quoting => cell.to_owned(),
        Writer::Backslash => cell.to_owned(),
        _ => format!("\"{}\"", cell.replace('"', "\"\"")),
    }
}

/// Returns a query for the row count and the sums of `x`, grouped by the category column `port`.
fn query() -> QuerySpec {
    let x = Moments { columns: vec!["x".into()], products: vec![[1, 0], [2, 0]] };
    let rows = Output { name: "n".into(), formula: Formula::Rows { table: 0 } };
    QuerySpec {
        columns: BTreeMap::from([
            ("port".into(), Column::Text { values: vec!["a".into(), "b".into()] }),
            ("x".into(), Column::Number { min: 0.0, max: 8.0 }),
        ]),
        filter: None,
        groups: vec![Key::Values { column: "port".into() }],
        tables: vec![Tally { rows: true, moments: vec![x], ..Tally::default() }],
        answer: Selection {
            columns: vec![rows],
            having: None,
            order: Vec::new(),
            limit: None,
            offset: 0,
        },
        person: None,
        noise_multiplier: 20.0,
        analysis: None,
        methods: Default::default(),
        complete_lists: Default::default(),
        derived: Default::default(),
    }
}

/// Registers the file and returns the owner's mapping with the detected format appended, or `None` if registration
/// refuses the file.
fn register(path: &Path, owner_mapping: &str) -> Option<Mapping> {
    let records = |mapping| Records::new(path.to_owned(), Source::File, Some(mapping)).unwrap();
    let mapping = owner_mapping.to_owned() + &records(owner_mapping).register().ok()?.stored;
    records(&mapping).check().ok().map(|_| Mapping::parse(&mapping).unwrap())
}

/// Like [`register`], but if registration fails and its error proposes settings, retries with those settings.
fn register_as_proposed(path: &Path) -> Option<Mapping> {
    match Records::new(path.to_owned(), Source::File, None).unwrap().register() {
        Err(RegistrationError::NeedsSettings { lines, .. }) => register(path, &(lines + "\n")),
        _ => register(path, ""),
    }
}

/// Returns the sums in grid steps of 1/4. All values of these tables lie on that grid.
fn sums(path: &Path, mapping: &Mapping, spec: &QuerySpec) -> Vec<i64> {
    let mut table = MappedTable::new(open(path, mapping.read_options(path)).unwrap(), mapping);
    let rng = &mut ChaCha20Rng::from_seed([1; 32]);
    compute_sums(&mut table, spec, Grid::finest(1 << 60), rng).unwrap().sums
}

/// Returns the squared distance between two vectors of sums, divided by 16 because the sums are scaled by 4 (the grid
/// step is 1/4).
fn distance(a: &[i64], b: &[i64]) -> u64 {
    a.iter().zip(b).map(|(a, b)| (a - b).unsigned_abs().pow(2)).sum::<u64>().div_ceil(16)
}

/// The results for the tables of one writer.
#[derive(Debug, Default)]
struct Outcome {
    /// The number of tables that registration accepted.
    registered: u64,
    /// The largest squared change that an added line caused in the sums.
    max_squared_distance: u64,
}

fn outcome(writer: Writer, has_line_breaks: bool) -> Outcome {
    let (folder, spec) = (tempfile::tempdir().unwrap(), query());
    let mut totals = Outcome::default();
    for seed in 0..TABLES {
        let mut random = CaseGenerator(ChaCha20Rng::seed_from_u64(seed));
        let table = Table::new(writer, has_line_breaks, &mut random);
        let path = folder.path().join(table.name);
        table.write(folder.path(), None);
        let mapping = match writer {
            Writer::Careless if has_line_breaks => register(&path, ""),
            Writer::Standard | Writer::Quoted | Writer::Json => register(&path, ""),
            _ => register_as_proposed(&path),
        };
        let Some(mapping) = mapping else { continue };
        let before = sums(&path, &mapping, &spec);
        // The first sum of each of the four groups (a, b, other, missing) is its row count, at 4 grid steps per row.
        let counted = before.iter().step_by(before.len() / 4).sum::<i64>() as u64;
        // If the writer does not escape quotes, row boundaries depend on the reader.
        if writer != Writer::Careless {
            assert_eq!(counted, 4 * 30, "{writer:?}, seed {seed}: all 30 rows must be counted");
        }
        totals.registered += 1;
        let limit = spec.norm_squared(Version::NEWEST);
        for trial in 0..LINES {
            let line = if trial == 0 { table.extra_row.clone() } else { random.line() };
            let at = random.below(table.rows.len() + 1);
            table.write(folder.path(), Some((&line, at)));
            let squared_distance = distance(&before, &sums(&path, &mapping, &spec));
            assert!(
                squared_distance <= limit,
                "{writer:?}, seed {seed}: inserting {line:?} after row {at} gives a squared distance of {squared_distance}"
            );
            totals.max_squared_distance = totals.max_squared_distance.max(squared_distance);
        }
    }
    totals
}

#[test]
fn added_line_changes_the_sums_by_at_most_the_sensitivity() {
    let squared_sensitivity = query().norm_squared(Version::NEWEST);
    for (writer, has_line_breaks) in [
        (Writer::Standard, false),
        (Writer::Standard, true),
        (Writer::Quoted, true),
        (Writer::Backslash, false),
        (Writer::Backslash, true),
        (Writer::Careless, false),
        (Writer::Careless, true),
        (Writer::Json, true),
    ] {
        let found = outcome(writer, has_line_breaks);
        // Every table has texts with special characters, so a writer that does not escape quotes makes most tables
        // invalid.
        let min_registered = if writer == Writer::Careless { 1 } else { TABLES - 2 };
        let exercises_the_bound =
            found.registered >= min_registered && found.max_squared_distance == squared_sensitivity;
        assert!(exercises_the_bound, "{writer:?}, {has_line_breaks}: {found:?}");
    }
}

/// Returns the number of rows that a query would count.
fn rows(path: &Path, mapping: &Mapping) -> u64 {
    let mut table = MappedTable::new(open(path, mapping.read_options(path)).unwrap(), mapping);
    table.select(&["label".to_owned()]).unwrap();
    let (mut row, mut rows) = (Row::default(), 0);
    while table.next(&mut row).unwrap() {
        rows += u64::from(row.defect().is_none());
    }
    rows
}

/// The rows are labelled multiline texts. In a two-column table, some lines of these texts look like complete rows.
#[test]
fn two_stray_quotes_absorb_no_rows_if_every_text_is_quoted() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    let letter = format!("Dear all,\n{}Regards, Joe\n", "it goes on\n".repeat(20));
    let row = |text: &str, label: &str| format!("\"{text}\",\"{label}\"\n");
    let registered_content =
        row("note", "label") + &(row("ok", "1") + &row(&letter, "0")).repeat(20);
    fs::write(&path, &registered_content).unwrap();
    let mapping = register(&path, "").unwrap();
    assert_eq!(rows(&path, &mapping), 40);
    // One stray quote appears to open a text, and the other appears to close it.
    let (first, last) = ("\"5 mm cut,1\n", "6\",1\n");
    for between in [1, 5, 15] {
        let others = row("fine", "1").repeat(between);
        fs::write(&path, registered_content.clone() + first + &others + last + &row("ok", "0"))
            .unwrap();
        // The 40 original rows, the rows between the stray quotes and the final row are counted. The two malformed
        // lines are not.
        assert_eq!(rows(&path, &mapping), 40 + between as u64 + 1, "{between}");
    }
    // A correctly quoted text whose lines imitate rows counts as one row.
    let crafted = row(&"Regards, Joe\n\"\"so\"\",\"\"1\"\"\n1,\"\"\"\"\n".repeat(9), "1");
    fs::write(&path, registered_content + &crafted).unwrap();
    assert_eq!(rows(&path, &mapping), 41);
}

/// An adversary may control a text cell. The cell must not inject rows through characters whose UTF-16 bytes imitate a
/// row. If every text is quoted, it must not inject rows through line breaks either.
#[test]
fn adversarial_text_cannot_inject_extra_rows() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    let write_table = |encode: fn(&str) -> Vec<u8>, extra: &str| {
        let all = "\"note\",\"label\"\n".to_owned() + &"\"fine\",\"1\"\n".repeat(40) + extra;
        fs::write(&path, encode(&all)).unwrap();
    };
    let utf8 = |text: &str| text.as_bytes().to_vec();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    // A row in which each character has its two UTF-16 bytes swapped.
    let byte_swapped_row: String =
        "\"fine\",\"1\"\n".chars().map(|c| char::from_u32((c as u32) << 8).unwrap()).collect();
    let lines = "\"she wrote:\n".to_owned() + &"fine,1\n".repeat(300) + "bye\",\"1\"\n";
    // The second byte of U+0A15 in UTF-16LE is 0x0A, so a reader that is off by one byte sees a line feed, followed by
    // rows.
    let byte_swapped_cell = format!("\"\u{a15}{}\",\"1\"\n", byte_swapped_row.repeat(300));
    for (encode, extra) in
        [(utf8 as fn(&str) -> Vec<u8>, &lines), (utf16, &lines), (utf16, &byte_swapped_cell)]
    {
        write_table(encode, "");
        let mapping = register(&path, "").unwrap();
        assert_eq!(rows(&path, &mapping), 40);
        write_table(encode, extra);
        assert_eq!(rows(&path, &mapping), 41, "{extra:.20?}");
        // The count is also right if the file already contains the adversarial row when it is registered.
        assert_eq!(rows(&path, &register(&path, "").unwrap()), 41);
    }
}
