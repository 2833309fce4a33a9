//! Tests which rows jobs get of tables that repeat and redate their records.

use std::path::Path;
use std::sync::Mutex;

use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

use super::*;
use crate::Assets;
use crate::periods::{Budget, DateRule, DateSource};
use crate::records::{Origin, Records, SelectedRecords, Source};
use crate::source::Row;

const VERSIONS: &str = "key = { column = 'id', repeats = 'versions', order = 'changed' }\n";
const BY_POSITION: &str = "key = { column = 'id', repeats = 'versions' }\n";

#[derive(Debug, Default)]
struct Memory(Mutex<Vec<Vec<u8>>>);

impl FirstMonths for Memory {
    fn secret(&self) -> Result<Vec<u8>, DataError> {
        Ok(vec![1])
    }

    fn is_storing(&self) -> bool {
        true
    }

    fn settle(
        &self,
        _: &str,
        _: Option<&Budget>,
        settlement: &mut Settlement<'_>,
    ) -> Result<(), DataError> {
        let mut blocks = self.0.lock().unwrap();
        blocks.iter().try_for_each(|block| settlement.recall(block, true))?;
        blocks.extend(settlement.new_blocks());
        Ok(())
    }
}

/// A file that stands for a database, whose order of rows means nothing.
#[derive(Debug)]
struct Unordered;

impl Origin for Unordered {
    fn name(&self) -> &'static str {
        "unordered"
    }

    fn open(&self, path: &Path) -> Result<Box<dyn Table>, DataError> {
        Records::new(path.to_owned(), Source::File, None).unwrap().open()
    }

    fn fetch(&self, _: &Path) -> Result<Option<Arc<dyn Origin>>, DataError> {
        Ok(None)
    }
}

fn table(folder: &Path, text: &str, mapping: &str) -> Records {
    std::fs::write(folder.join("t.csv"), text).unwrap();
    Records::new(folder.join("t.csv"), Source::File, Some(mapping)).unwrap()
}

fn filter(person: Option<&str>, periods: &str) -> PeriodFilter {
    let parse = |periods: &str| periods.split(',').map(|period| period.parse().unwrap()).collect();
    PeriodFilter {
        rule: DateRule {
            date: DateSource::Column("entered".into()),
            person: person.map(str::to_owned),
        },
        periods: parse(periods),
        budget: Budget { names: Vec::new(), open: parse("2025,2026") },
    }
}

/// Joins the cells of the column `text` that a reader gets, in the order of the alphabet.
fn texts(records: &SelectedRecords) -> String {
    let (mut table, mut row, mut texts) =
        (records.open_mapped().unwrap(), Row::default(), Vec::new());
    table.select(&["text".to_owned()]).unwrap();
    while table.next(&mut row).unwrap() {
        assert_eq!((row.len(), row.defect()), (1, None));
        texts.extend_from_slice(row.cell(0).text(&mut Vec::new()));
    }
    texts.sort_unstable();
    String::from_utf8(texts).unwrap()
}

fn read(records: &Records, filter: Option<&PeriodFilter>) -> String {
    texts(&records.for_job(filter, &[]).unwrap())
}

fn by_year(records: &Records, person: Option<&str>) -> [String; 2] {
    ["2025", "2026"].map(|year| read(records, Some(&filter(person, year))))
}

#[test]
fn only_the_last_version_counts_and_the_filter_comes_afterwards() {
    let dir = tempfile::tempdir().unwrap();
    let text = "text,id,changed\na,1,10\nb,1,9\nc,2,1\nd,002,2\ne,3.0,1\nf,3,1\ng,,5\nh,4,1,x\n";
    assert_eq!(read(&table(dir.path(), text, VERSIONS), None), "adf");
    assert_eq!(read(&table(dir.path(), text, BY_POSITION), None), "bdf");
    let filtered = table(dir.path(), text, &format!("{VERSIONS}rows = \"text != 'a'\""));
    assert_eq!(read(&filtered, None), "df", "the earlier version must not return");
    let (_, counts) = filtered.count_units(None).unwrap();
    assert_eq!(
        (counts.used, counts.superseded, counts.unidentified, counts.unordered),
        (2, 3, 2, 0)
    );
    let hidden = "unmapped = 'hide'\ncolumns = { text = {}, id = {} }";
    assert_eq!(read(&table(dir.path(), text, &format!("{VERSIONS}{hidden}")), None), "adf");
}

#[test]
fn every_format_gives_the_last_version_of_keys_with_any_digits() {
    let dir = tempfile::tempdir().unwrap();
    let rows = [("a", "1"), ("b", "1,000"), ("c", "1"), ("d", "1.10"), ("e", "1.1")];
    let objects = rows.map(|(text, id)| format!(r#"{{"text":"{text}","id":"{id}"}}"#));
    for (name, text) in
        [("t.json", format!("[{}]", objects.join(","))), ("t.jsonl", objects.join("\n"))]
    {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        let records = Records::new(path, Source::File, Some(BY_POSITION)).unwrap();
        assert_eq!(read(&records, None), "bcde", "{name}");
    }
}

#[test]
fn timestamps_are_ordered_as_instants() {
    let dir = tempfile::tempdir().unwrap();
    for (later, earlier) in [
        ("2026-11-01T01:10:00-05:00", "2026-11-01T01:50:00-04:00"),
        ("2026-03-01 10:00:00.25", "2026-03-01 10:00:00.125"),
        ("1.10.2026", "2.9.2026"),
        ("20260340", "20260301"),
        ("0", ""),
        ("1772000000000000049", "1772000000000000000"),
    ] {
        let records =
            table(dir.path(), &format!("text,id,changed\na,1,{later}\nb,1,{earlier}\n"), VERSIONS);
        assert_eq!(read(&records, None), "a", "{later}");
    }
    let text =
        "text,id,changed\na,1,2026-03-01\nb,1,46100\nc,2,soon\nd,2,later\ne,3,\nf,K,1\ng,k,2\n";
    let (_, counts) = table(dir.path(), text, VERSIONS).count_units(None).unwrap();
    assert_eq!((counts.unordered, counts.respelled), (2, 1));
}

#[test]
fn doubtful_keys_orders_and_filters_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let count = |rows: &str| {
        let mapping = format!("{VERSIONS}rows = \"text != 'deleted'\"");
        table(dir.path(), &format!("text,id,changed\n{rows}"), &mapping)
            .count_units(None)
            .unwrap()
            .1
    };
    for (first, second, unordered) in [
        ("1.9", "1.10", 1),
        ("1.9", "2.10", 0),
        ("2026-03-01 10:00", "2026-03-01", 1),
        ("2026-03-01 10:00", "2026-03-01T10:30:00+01:00", 1),
        ("2026-03-01 10:00", "2026-03-03", 0),
    ] {
        assert_eq!(count(&format!("a,1,{first}\nb,1,{second}\n")).unordered, unordered, "{second}");
    }
    assert_eq!(count("a,1,5\nb,1,5\nc,2,5\n").tied, 1);
    assert_eq!(count("a,2.02500E+11,1\nb,2E+11,1\nc,1E211,1\n").unidentified, 2);
    assert_eq!(count("a,1,1\n,1,2\na,2,1\ndeleted,2,2\n").undecided, 1);
    assert_eq!(count("a,0,1\nb,0,2\nc,000,3\nd,5,1\ne,5,2\n").placeholders, 2);
    assert_eq!(count("a,0,1\nb,0,2\nd,5,1\ne,5,2\n").placeholders, 0);
    assert_eq!(count("a,10000,1\nb,\"10,000\",2\nc,\"10,00\",1\n").used, 2);
}

#[test]
fn parts_are_ordered_by_the_numbers_in_their_names() {
    let dir = tempfile::tempdir().unwrap();
    for (night, text) in [(9, "a"), (10, "b"), (1, "c")] {
        std::fs::write(
            dir.path().join(format!("night-{night}.csv")),
            format!("text,id\nx,1\n{text},1\n"),
        )
        .unwrap();
    }
    let mapping = format!("{BY_POSITION}file = {{ format = 'csv', pattern = '*.csv' }}");
    assert_eq!(
        read(&Records::new(dir.path().to_owned(), Source::File, Some(&mapping)).unwrap(), None),
        "b"
    );
}

#[test]
fn a_database_gives_the_same_version_in_any_order() {
    let dir = tempfile::tempdir().unwrap();
    let mut rows = ["a,1,5", "b,1,5", "c,1,4", "d,2,1", "d,2,1"];
    let mut found = Vec::new();
    for _ in 0..rows.len() {
        rows.rotate_left(1);
        let path = table(dir.path(), &format!("text,id,changed\n{}\n", rows.join("\n")), "")
            .path()
            .to_owned();
        let records =
            Records::new(path, Source::External(Arc::new(Unordered)), Some(VERSIONS)).unwrap();
        assert_eq!(records.count_units(None).unwrap().1.unordered, 1);
        found.push(read(&records, None));
    }
    found.dedup();
    assert!(found == ["ad"] || found == ["bd"], "{found:?}");
}

#[test]
fn a_table_that_changes_after_the_first_pass_gives_no_record_twice() {
    let dir = tempfile::tempdir().unwrap();
    let selected = table(dir.path(), "text,id\na,1\n", BY_POSITION).for_job(None, &[]).unwrap();
    table(dir.path(), "text,id\na,1\nb,2\nb,2\nc,1\n", "");
    assert_eq!(texts(&selected), "a");
}

#[test]
fn a_unit_stays_in_the_period_of_its_earliest_date_when_first_read() {
    let dir = tempfile::tempdir().unwrap();
    let list = Arc::new(Memory::default());
    let export = |rows: &str, mapping: &str| {
        table(dir.path(), &format!("text,who,entered\n{rows}"), mapping)
            .with_first_months(list.clone())
    };
    let first = "a,1,2026\nb,1,2025\nc,P,2026\nd,P,\ne,,2026\nf,3,2027\n";
    assert_eq!(by_year(&export(first, "rows = \"text != 'b'\""), Some("who")), ["a", "cd"]);
    // Old rows are deleted, an earlier row arrives, and a date that no job has used is corrected.
    let second = export("a,01,2026\nc,p,2026\ng,p,2025\nf,3,2025\n", "");
    assert_eq!(by_year(&second, Some("who")), ["af", "cg"]);
    assert_eq!(second.count_units(Some(&filter(Some("who"), "2025,2026"))).unwrap().1.held, 2);

    let selected = second.for_job(Some(&filter(Some("who"), "2025")), &[]).unwrap();
    assert!(selected.open_mapped().unwrap().with_person_column(Some("text")).select(&[]).is_err());
}

#[test]
fn a_job_on_one_period_remembers_the_units_of_all() {
    let dir = tempfile::tempdir().unwrap();
    let list = Arc::new(Memory::default());
    let export = |text: &str| table(dir.path(), text, BY_POSITION).with_first_months(list.clone());
    let many: String = (2..70_000).map(|id| format!(",{id},2026\n")).collect();
    assert_eq!(
        read(&export(&format!("text,id,entered\na,1,2025\n{many}")), Some(&filter(None, "2026"))),
        ""
    );
    let moved = export(&format!("text,id,entered\nb,1,2026\n{}", many.replace("2026\n", "2025\n")));
    let (_, counts) = moved.count_units(Some(&filter(None, "2025,2026"))).unwrap();
    assert_eq!(Vec::from_iter(counts.periods.used.into_values()), [1, 69_998]);
    assert_eq!(list.0.lock().unwrap().concat().len(), 15 * 69_999);
}

#[test]
fn a_key_that_names_no_single_record_is_watched_and_moves_no_row() {
    for (statement, key) in [
        ("key = { column = 'id', repeats = 'separate' }", Some("id".to_owned())),
        ("", Some("id".to_owned())),
    ] {
        let (dir, list) = (tempfile::tempdir().unwrap(), Arc::new(Memory::default()));
        let export = |rows: &str| {
            let records = table(dir.path(), &format!("text,id,entered\n{rows}"), statement);
            records.with_confirmed_key(key.clone()).with_first_months(list.clone())
        };
        assert_eq!(by_year(&export("a,1,2026\nb,2,2025\n"), None), ["b", "a"]);
        let later = export("a,1,2026\nc,1,2025\nb,2,2026\nd,,2026\n");
        assert_eq!(by_year(&later, None), ["c", "abd"]);
        let (_, counts) = later.count_units(Some(&filter(None, "2025,2026"))).unwrap();
        assert_eq!((counts.repeated, counts.spanning, counts.moved, counts.keyless), (1, 1, 1, 1));
        let without_key =
            table(dir.path(), "text,entered\na,2025\n", statement).with_confirmed_key(key.clone());
        assert_eq!(by_year(&without_key.with_first_months(list.clone()), None), ["a", ""]);
    }
}

#[test]
fn the_rows_of_persons_are_never_versions() {
    let dir = tempfile::tempdir().unwrap();
    let records = table(dir.path(), "text,id,who,entered\na,1,1,2025\n", BY_POSITION);
    let error = records.for_job(Some(&filter(Some("who"), "2025")), &[]).unwrap_err();
    assert!(error.to_string().contains("key.repeats"), "{error}");
    assert!(Mapping::parse(&format!("{BY_POSITION}columns.id.values = {{ a = 'b' }}")).is_err());
}

#[test]
fn an_added_row_changes_one_person_whatever_its_spelling() {
    let dir = tempfile::tempdir().unwrap();
    let numeric = FeatureSpec::numeric("x", 0.0, 9.0, Transform::Identity);
    let spec = DataSpec {
        person_column: Some("id".into()),
        ..DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric])
    };
    // Returns the number of rows of each person whom a job on 2025 gets.
    let persons = |added: &str, mapping: &str| {
        let text = format!("id,entered,x,y\nq,2025,1,1\n0700,2026,1,1\naB3x,2026,1,1\n{added}");
        let records = table(dir.path(), &text, mapping);
        let selected = records.for_job(Some(&filter(Some("id"), "2025")), &[]).unwrap();
        let (data, _) = selected.load(&spec, &Assets::none()).unwrap();
        let persons = data.persons().unwrap();
        Vec::from_iter((0..persons.len() as u32).map(|person| persons.all_rows_of(person).len()))
    };
    assert_eq!(persons("", ""), [1]);
    for spelling in ["700", "700.0", "Ab3x"] {
        let added = format!("{spelling},2025,1,1\n");
        assert_eq!(persons(&added, ""), [1, 2], "{spelling}");
        assert_eq!(persons(&added, "file.exact_identifiers = true"), [1, 1], "{spelling}");
    }
}

#[test]
fn exact_keys_are_no_versions_of_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let text = "text,id\na,aB3x\nb,Ab3x\n";
    assert_eq!(read(&table(dir.path(), text, BY_POSITION), None), "b");
    let exact = table(dir.path(), text, &format!("{BY_POSITION}file.exact_identifiers = true"));
    assert_eq!(read(&exact, None), "ab");
    let identifier = exact.mapping().identifier(None).unwrap();
    assert_eq!(identifier.scope(), "exact key id");
    assert_eq!(Identifier::from_scope("exact key id").unwrap().rule, IdentifierRule::Exact);
}
