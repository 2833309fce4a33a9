//! Tests that the row account adds up, that one privacy unit moves its counts by at most 1, and that the rows of a person
//! are all used or sampled at random.

use proptest::prelude::*;
use tributary_job::account::Entry;
use tributary_job::spec::{FeatureSpec, LabelSpec, TextSpec, TokenizerSpec, Transform};

use super::*;

/// The cells of a row: person, label, number or text, and category.
type Cells = [&'static str; 4];

fn table_spec() -> DataSpec {
    let category = FeatureSpec::Category { column: "k".into(), values: vec!["r".into()] };
    let features = vec![FeatureSpec::numeric("x", 0.0, 40.0, Transform::Identity), category];
    DataSpec { row_account: true, ..DataSpec::new(LabelSpec::binary("y", "1", "0"), features) }
}

/// Returns the specification of a job that reads column `x` as bytes.
fn text_spec(label: LabelSpec, prompt: Option<&str>) -> DataSpec {
    let text = TextSpec {
        column: "x".into(),
        context: 4,
        tokenizer: TokenizerSpec::Bytes,
        masked: false,
        prompt: prompt.map(str::to_owned),
        end: None,
        pair: None,
        conversation: None,
        tokenization: None,
        omit_first_separator: false,
        prefers_answer: false,
        prefix: None,
        pair_prefix: None,
    };
    DataSpec { text: Some(text), row_account: true, ..DataSpec::new(label, Vec::new()) }
}

fn with_persons(spec: DataSpec, limit: Option<u32>) -> DataSpec {
    DataSpec { person_column: Some("who".into()), max_records_per_person: limit, ..spec }
}

fn read(spec: &DataSpec, lines: impl Iterator<Item = String>) -> Dataset {
    let text: String = lines.map(|line| line + "\n").collect();
    Dataset::read_tolerant(format!("who,y,x,k\n{text}").as_bytes(), spec).unwrap().0
}

fn private_counts(spec: &DataSpec, data: &Dataset) -> Vec<f64> {
    let units: Vec<u32> = (0..data.units().map_or(data.len(), Persons::len) as u32).collect();
    let others: Vec<u32> = (0..data.units_without_records() as u32).collect();
    data.count_units(&spec.counted_outcomes(true), &units, &others).into_values()
}

fn count<Reason: PartialEq>(entries: &[Entry<Reason>], reason: Reason) -> f64 {
    entries.iter().filter(|entry| entry.reason == reason).map(|entry| entry.rows.count).sum()
}

fn specs() -> impl Strategy<Value = DataSpec> {
    let kinds = vec![
        table_spec(),
        DataSpec {
            label: LabelSpec::time_to_event("y", "1", "0", "x"),
            features: table_spec().features.split_off(1),
            ..table_spec()
        },
        text_spec(LabelSpec::next_token(), None),
        text_spec(LabelSpec::next_token(), Some("{k}:")),
        text_spec(LabelSpec::binary("y", "1", "0"), None),
    ];
    let persons = prop::sample::select(vec![None, Some(None), Some(Some(2))]);
    (prop::sample::select(kinds), persons)
        .prop_map(|(spec, persons)| persons.map_or(spec.clone(), |limit| with_persons(spec, limit)))
}

fn rows() -> impl Strategy<Value = Vec<Cells>> {
    let of = |cells: &[&'static str]| prop::sample::select(cells.to_vec());
    let row = [
        of(&["ann", "bo", "cy", ""]),
        of(&["1", "0", "0", "1", "", "maybe"]),
        of(&["3", "7", "-99", "", "a rather long text"]),
        of(&["r", "r", "unknown colour", "", "r,one cell too many"]),
    ];
    // A line of empty cells is not a row.
    prop::collection::vec(row.prop_filter("blank", |cells| !cells.concat().is_empty()), 1..40)
}

proptest! {
    #[test]
    fn counts_add_up_and_explain_every_row(spec in specs(), rows in rows()) {
        let data = read(&spec, rows.iter().map(|cells| cells.join(",")));
        let account = data.row_account(&spec, true);
        let left_out: f64 = account.left_out.iter().map(|entry| entry.rows.count).sum();
        prop_assert_eq!(account.read.count, rows.len() as f64);
        prop_assert_eq!(account.used.count + left_out, account.read.count);
        prop_assert_eq!(count(&account.left_out, Omission::Unexplained), 0.0);
        prop_assert!(spec.has_documents() || account.used.count == data.len() as f64);
        // The public list of outcomes has a place for every row.
        let shared: f64 = data.count_rows(&spec.counted_outcomes(false), data.len()).iter().sum();
        prop_assert!((shared - account.read.count).abs() < 1e-6, "{shared} {account:?}");
    }

    #[test]
    fn one_privacy_unit_moves_the_counts_by_at_most_one(spec in specs(), rows in rows()) {
        let has_persons = spec.person_column.is_some();
        let is_other = |(at, cells): &(usize, &Cells)| if has_persons { cells[0] != "ann" } else { *at > 0 };
        let others = rows.iter().enumerate().filter(is_other).map(|(_, cells)| cells.join(","));
        let without = private_counts(&spec, &read(&spec, others));
        let with = private_counts(&spec, &read(&spec, rows.iter().map(|cells| cells.join(","))));
        let shift: f64 = with.iter().zip(&without).map(|(a, b)| (a - b).abs()).sum();
        prop_assert!(shift <= 1.0, "{with:?} {without:?}");
    }
}

#[test]
fn the_account_names_the_column_of_each_omission_and_change() {
    let spec = table_spec();
    let lines = ["a,1,3,r", "a,,3,r", "a,maybe,3,r", "a,0,-99,blue", "a,0,three,r"];
    let data = read(&spec, lines.into_iter().map(str::to_owned));
    let summary = data.row_account(&spec, true).summary();
    for part in [
        "5 read, 3 used",
        "1 (y missing)",
        "1 (y not listed)",
        "1 (x clamped)",
        "1 (x unparsable)",
        "1 (k not listed)",
    ] {
        assert!(summary.contains(part), "{summary}");
    }
    let total: f64 = private_counts(&spec, &data).iter().sum();
    assert_eq!(total, 5.0);
}

#[test]
fn a_limit_keeps_a_uniform_sample_and_no_limit_keeps_every_row() {
    let months = |spec: &DataSpec| {
        let data = read(spec, (0..400 * 36).map(|at| format!("p{},1,{},r", at / 36, at % 36)));
        let month = |row: usize| (f64::from(data.numerics.row(row)[0]) + 1.0) * 20.0;
        let mean = (0..data.len()).map(month).sum::<f64>() / data.len() as f64;
        (data.len(), mean, count(&data.row_account(spec, true).left_out, Omission::PersonLimit))
    };
    assert_eq!(months(&with_persons(table_spec(), None)).0, 400 * 36);
    let (rows, mean, left_out) = months(&with_persons(table_spec(), Some(4)));
    assert_eq!((rows, left_out), (400 * 4, 400.0 * 32.0));
    assert!((mean - 17.5).abs() < 0.8, "{mean}");
    let older = DataSpec { row_account: false, ..with_persons(table_spec(), None) };
    assert!((months(&older).1 - 7.5).abs() < 1e-3, "earlier manifest versions keep the first 16");
}

#[test]
fn rounds_draw_from_all_windows_of_a_long_document() {
    let spec = text_spec(LabelSpec::next_token(), None);
    let data =
        read(&spec, ["a,1,short,r".to_owned(), format!("a,1,{},r", "x".repeat(4000))].into_iter());
    let (texts, mut state) = (data.texts().unwrap(), 1_u64);
    let mut random = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state >> 24
    };
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..60 {
        let drawn = texts.draw_rows(1, &mut random);
        assert!(drawn.len() == 256 && drawn.windows(2).all(|pair| pair[0] < pair[1]));
        seen.extend(drawn.iter().copied());
    }
    assert_eq!(seen.len(), texts.all_rows_of(1).len());
    assert!(texts.rows_of(1).iter().any(|row| *row > 900), "the fixed sample is random too");
    let sampled = |is_private| count(&data.row_account(&spec, is_private).changed, Change::Sampled);
    assert_eq!((sampled(true), sampled(false)), (1.0, 0.0));
}

#[test]
fn only_a_row_whose_answer_does_not_fit_has_a_cut_text() {
    let mut spec = text_spec(LabelSpec::next_token(), Some("{k}:"));
    spec.text.iter_mut().for_each(|text| text.context = 16);
    let long = "o".repeat(40);
    let rows = [format!("a,1,{long},r"), format!("a,1,ok,{long}"), "a,1,ok,r".to_owned()];
    let data = read(&spec, rows.into_iter());
    assert_eq!([0, 1, 2].map(|record| data.is_text_cut(record)), [true, false, false]);
}
