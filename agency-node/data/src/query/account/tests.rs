//! Seeded properties of the row account on untidy tables: the counts add up, agree with a direct count, and no privacy
//! unit moves them by more than the sensitivity allows.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use serde_json::json;
use tributary_job::Version;
use tributary_job::account::{Change, Fate, Omission, RowAccount, WEIGHT};
use tributary_job::analyses::{self, PublishedSum, Sensitivity, sum_round};
use tributary_job::query::{
    Accuracy, Comparison, Filter, Grid, Key, Methods, Person, QuerySpec, Tally,
};

use crate::query::tests::{moments, query_with_tables, row_count_tally};
use crate::query::{QuerySums, compute_sums, read_analysis_table};
use crate::source::{CsvDialect, CsvTable};

/// The cells `who`, `port`, `x` and `y`. The bounds of `x` are 0 and 8, and the condition is `y > 0`.
type Cells = [&'static str; 4];

fn random_rows(seed: u64) -> Vec<Cells> {
    let mut rng = ChaCha20Rng::seed_from_u64(seed);
    let mut choose = |texts: &[&'static str]| texts[rng.next_u32() as usize % texts.len()];
    let row = |_| {
        [
            choose(&["p", "q", "q", "r", "r", "r", "s", "t", "u", ""]),
            choose(&["a", "a", "b", "z", ""]),
            choose(&["2", "4", "8", "-9", "99", "many", ""]),
            choose(&["1", "1", "1", "-1"]),
        ]
    };
    (0..seed % 40).map(row).collect()
}

/// Returns the table, which ends with a malformed row.
fn text(rows: &[Cells]) -> String {
    let lines: String = rows.iter().map(|row| row.join(",") + "\n").collect();
    format!("who,port,x,y\n{lines}p,a\n")
}

fn grid() -> Grid {
    Grid::finest(1 << 42)
}

fn person(records: Option<u32>) -> Option<Person> {
    records.map(|records| Person { column: "who".into(), records })
}

fn sql(tables: Vec<Tally>, records: Option<u32>) -> QuerySpec {
    QuerySpec {
        filter: Some(Filter::Compare { column: "y".into(), is: Comparison::Greater, to: 0.0 }),
        groups: vec![Key::Values { column: "port".into() }],
        person: person(records),
        methods: Methods::Version14,
        ..query_with_tables(tables)
    }
}

/// Replaces the condition by `x < 3 AND port = 'a'`, whose columns have untidy cells.
fn with_untidy_condition(spec: QuerySpec) -> QuerySpec {
    let filter = Some(Filter::All(vec![
        Filter::Compare { column: "x".into(), is: Comparison::Less, to: 3.0 },
        Filter::In { column: "port".into(), values: vec!["a".into()] },
    ]));
    QuerySpec { filter, ..spec }.with_complete_lists(["port".to_owned()].into())
}

fn mean() -> Tally {
    Tally { moments: vec![moments(&["x"], &[[1, 0]])], ..row_count_tally() }
}

fn distinct_persons() -> Tally {
    Tally { persons: true, ..row_count_tally() }
}

fn run_sql(spec: &QuerySpec, rows: &[Cells]) -> QuerySums {
    let text = text(rows);
    let mut table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
    compute_sums(&mut table, spec, grid(), &mut ChaCha20Rng::seed_from_u64(1)).unwrap()
}

fn analyses(records: Option<u32>, noise_multiplier: f64) -> Vec<QuerySpec> {
    let methods = [
        json!({ "regression": {
            "response": { "linear": { "outcome": { "column": "x" } } },
            "inputs": [{ "quantity": { "column": "port" }, "levels": ["a", "b"] }],
            "terms": [[{ "input": 0, "level": 1 }]],
            "intercept": true,
            "agency_effects": false,
        } }),
        json!({ "survival": {
            "time": "x", "event": "y", "event_value": 1.0, "groups": [{ "column": "port" }],
            "intervals": { "ends": [8.0] },
        } }),
        json!({ "summary": { "characteristics": [
            { "number": { "column": "x", "min": 0.0, "max": 8.0 } }, { "category": { "column": "port" } },
        ] } }),
        json!({ "marginals": { "columns": [{ "name": "x" }, { "name": "port" }] } }),
    ];
    let spec = |analysis| QuerySpec {
        analysis: Some(serde_json::from_value(analysis).unwrap()),
        groups: Vec::new(),
        noise_multiplier,
        ..sql(Vec::new(), records)
    };
    methods.into_iter().map(spec).collect()
}

/// Returns the exact account, and the account's part of the first round's vector.
fn run_analysis(spec: &QuerySpec, rows: &[Cells]) -> (RowAccount, Vec<f64>) {
    struct Nothing;
    impl analyses::RoundProgram for Nothing {
        fn contribute(&self, _: analyses::Unit<'_>, _: &mut analyses::Contribution) {}
    }
    let text = text(rows);
    let mut table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
    let (units, sums) =
        read_analysis_table(&mut table, spec, &mut ChaCha20Rng::seed_from_u64(1)).unwrap();
    let length = spec.account_layout().items.len();
    (sums.account, sum_round(&Nothing, &units, length, Sensitivity::One).sum.into_values())
}

fn left_out(account: &RowAccount, reason: Omission) -> usize {
    let entries = account.left_out.iter().filter(|entry| entry.reason == reason);
    entries.map(|entry| entry.rows.count as usize).sum()
}

fn changed(account: &RowAccount, reason: Change, column: &str) -> usize {
    let mut entries = account.changed.iter();
    let entry =
        entries.find(|entry| entry.reason == reason && entry.column.as_deref() == Some(column));
    entry.map_or(0, |entry| entry.rows.count as usize)
}

/// Checks the counts that all queries and analyses share against a direct count, and returns the selected rows.
fn check_totals(account: &RowAccount, rows: &[Cells], has_persons: bool) -> Vec<Cells> {
    let identified: Vec<Cells> =
        rows.iter().copied().filter(|row| !has_persons || !row[0].is_empty()).collect();
    let selected: Vec<Cells> = identified.iter().copied().filter(|row| row[3] == "1").collect();
    let all_left_out: f64 = account.left_out.iter().map(|entry| entry.rows.count).sum();
    assert_eq!(account.read.count, rows.len() as f64 + 1.0);
    assert_eq!(account.used.count + all_left_out, account.read.count);
    assert_eq!(
        [Omission::Unexplained, Omission::Unreadable, Omission::NoPerson, Omission::Filter]
            .map(|reason| left_out(account, reason)),
        [0, 1, rows.len() - identified.len(), identified.len() - selected.len()]
    );
    assert!(account.changed.iter().all(|entry| entry.rows.count <= account.used.count));
    selected
}

fn count(rows: &[Cells], column: usize, texts: &[&str]) -> usize {
    rows.iter().filter(|row| texts.contains(&row[column])).count()
}

fn beyond_limit(selected: &[Cells], records: Option<u32>) -> usize {
    let limit = records.unwrap_or(u32::MAX) as usize;
    ["p", "q", "r", "s", "t", "u"]
        .iter()
        .map(|who| count(selected, 0, &[who]).saturating_sub(limit))
        .sum()
}

#[test]
fn the_counts_of_a_query_add_up_and_match_its_sums() {
    for (seed, records) in
        (0..120).flat_map(|seed| [None, Some(1), Some(3), Some(u32::MAX)].map(|r| (seed, r)))
    {
        let (rows, spec) = (random_rows(seed), sql(vec![mean()], records));
        let QuerySums { sums, account, .. } = run_sql(&spec, &rows);
        let selected = check_totals(&account, &rows, records.is_some());
        let dropped = beyond_limit(&selected, records);
        assert_eq!(left_out(&account, Omission::PersonLimit), dropped);
        // Each of the four groups has three sums, of which the first counts its rows. The third group is "other".
        let rows_of = |group: usize| (sums[3 * group] / grid().steps()) as usize;
        assert_eq!((0..4).map(rows_of).sum::<usize>(), account.used.count as usize);
        assert_eq!(changed(&account, Change::Unlisted, "port"), rows_of(2));
        if dropped == 0 {
            assert_eq!(
                [Change::Clamped, Change::Unparsable, Change::Skipped]
                    .map(|kind| changed(&account, kind, "x")),
                [&["-9", "99"][..], &["many"], &[""]].map(|texts| count(&selected, 2, texts))
            );
        }
        if records.is_none() {
            let vector = spec.answer(&sums, Accuracy::exact(grid())).unwrap().row_account.unwrap();
            assert!((vector.read.count - account.read.count).abs() < 1e-3, "{vector:?}");
        }
    }
}

#[test]
fn a_count_of_persons_loses_rows_only_where_a_person_is_in_too_many_groups() {
    let rows =
        [["p", "a", "2", "1"], ["p", "a", "4", "1"], ["p", "b", "2", "1"], ["p", "b", "2", "1"]];
    let dropped = |tables, records| {
        left_out(&run_sql(&sql(tables, Some(records)), &rows).account, Omission::PersonLimit)
    };
    assert_eq!([1, 2].map(|records| dropped(vec![distinct_persons()], records)), [2, 0]);
    assert_eq!([2, 4].map(|records| dropped(vec![distinct_persons(), mean()], records)), [2, 0]);
}

#[test]
fn a_value_is_not_reported_if_the_aggregate_filters_it_out() {
    let filter = Some(Filter::Compare { column: "x".into(), is: Comparison::Greater, to: 0.0 });
    let spec = sql(vec![row_count_tally(), Tally { filter, ..mean() }], None);
    let account = run_sql(&spec, &[["p", "a", "-9", "1"], ["p", "a", "99", "1"]]).account;
    assert_eq!((account.used.count, changed(&account, Change::Clamped, "x")), (2.0, 1));
}

#[test]
fn untidy_values_in_a_condition_are_counted_whether_or_not_they_meet_it() {
    for (seed, records) in (0..60).flat_map(|seed| [None, Some(40)].map(|r| (seed, r))) {
        let mut rows = random_rows(seed);
        rows.retain(|row| !row[0].is_empty());
        let (selected, others): (Vec<Cells>, Vec<Cells>) =
            rows.iter().partition(|row| row[1] == "a" && ["2", "-9"].contains(&row[2]));
        let unparsable = count(&others, 2, &["many"]);
        let beyond = count(&others, 2, &["-9", "99"]);
        // A row with two faults counts under the later check.
        let is_only_unlisted =
            |row: &&Cells| row[1] == "z" && !["many", "-9", "99"].contains(&row[2]);
        let unlisted = others.iter().filter(is_only_unlisted).count();
        let counting = with_untidy_condition(sql(vec![row_count_tally()], records));
        let summary =
            json!({ "summary": { "characteristics": [{ "category": { "column": "port" } }] } });
        let analysis = Some(serde_json::from_value(summary).unwrap());
        let analysis =
            with_untidy_condition(QuerySpec { analysis, ..analyses(records, 1.0).remove(0) });
        let QuerySums { sums, account, .. } = run_sql(&counting, &rows);
        let vector = sums[counting.layout().unwrap().len()..].iter().map(|sum| *sum as f64);
        for (spec, (account, vector)) in
            [(&counting, (account, vector.collect())), (&analysis, run_analysis(&analysis, &rows))]
        {
            assert_eq!(
                [
                    Omission::FilterUnparsable,
                    Omission::FilterUnlisted,
                    Omission::FilterOutOfBounds,
                    Omission::Filter,
                    Omission::Unexplained
                ]
                .map(|reason| left_out(&account, reason)),
                [unparsable, unlisted, beyond, others.len() - unparsable - unlisted - beyond, 0]
            );
            assert_eq!(changed(&account, Change::OutOfBounds, "x"), count(&selected, 2, &["-9"]));
            // A person counts under a cause only if none of their rows is selected.
            let is_counted =
                |row: &&Cells| records.is_none() || count(&selected, 0, &[row[0]]) == 0;
            let fate = Fate::LeftOut(Omission::FilterOutOfBounds);
            assert_eq!(
                vector[spec.account_layout().position(fate, Some("x")).unwrap()] > 0.0,
                others.iter().filter(is_counted).any(|row| ["-9", "99"].contains(&row[2]))
            );
        }
    }
}

#[test]
fn a_condition_reports_no_value_twice_and_none_of_a_column_without_a_list() {
    let rows = [["p", "a", "-9", "1"], ["p", "z", "2", "1"]];
    let spec = with_untidy_condition(sql(vec![row_count_tally(), mean()], None));
    assert_eq!(
        run_sql(&spec.with_complete_lists([].into()), &rows).account.summary(),
        "Rows: 3 read, 1 used; left out: 1 (condition not met), 1 (malformed); changed: 1 (x clamped)."
    );
}

#[test]
fn the_counts_of_an_analysis_add_up_and_name_the_columns() {
    for (seed, records) in
        (0..60).flat_map(|seed| [None, Some(2), Some(u32::MAX)].map(|r| (seed, r)))
    {
        let rows = random_rows(seed);
        for (index, spec) in analyses(records, 0.0).iter().enumerate() {
            let (account, values) = run_analysis(spec, &rows);
            let mut selected = check_totals(&account, &rows, records.is_some());
            let dropped = beyond_limit(&selected, records);
            assert_eq!(left_out(&account, Omission::PersonLimit), dropped);
            // Without noise, the vector carries the exact account.
            let sent = spec.take_account(&mut [PublishedSum { values, noise: 0.0 }]).unwrap();
            assert_eq!((sent.read, sent.used), (account.read, account.used));
            assert!(account.changed.iter().all(|entry| sent.changed.contains(entry)));
            assert!(account.left_out.iter().all(|entry| sent.left_out.contains(entry)));
            // The regression and the survival curves need a number and a listed port.
            if index < 2 {
                selected
                    .retain(|row| ["a", "b"].contains(&row[1]) && !["many", ""].contains(&row[2]));
            }
            if dropped == 0 {
                assert_eq!(account.used.count as usize, selected.len());
                assert_eq!(
                    changed(&account, Change::Clamped, "x"),
                    count(&selected, 2, &["-9", "99"])
                );
                assert_eq!(
                    changed(&account, Change::Unlisted, "port"),
                    count(&selected, 1, &["z"])
                );
            }
        }
    }
    let rows =
        [["p", "z", "2", "1"], ["p", "a", "", "1"], ["p", "a", "many", "1"], ["p", "a", "-9", "1"]];
    for spec in &analyses(None, 1.0)[..2] {
        assert_eq!(
            run_analysis(spec, &rows).0.summary(),
            "Rows: 5 read, 1 used; left out: 1 (malformed), 1 (x missing), 1 (port not listed), 1 (x invalid); \
             changed: 1 (x clamped)."
        );
    }
}

#[test]
fn averaging_is_reported_only_for_used_rows_that_differ() {
    // The rows of `p` are equal, except one that fails the condition. Those of `q` differ, and one is clamped.
    let rows = [
        ["p", "b", "8", "-1"],
        ["p", "a", "2", "1"],
        ["p", "a", "2", "1"],
        ["q", "a", "2", "1"],
        ["q", "a", "99", "1"],
    ];
    for (records, expected) in [(u32::MAX, [0, 2, 2, 0]), (1, [0; 4])] {
        for (spec, expected) in analyses(Some(records), 1.0).iter().zip(expected) {
            let (account, values) = run_analysis(spec, &rows);
            assert_eq!(changed(&account, Change::Averaged, "who"), expected);
            let item = spec.account_layout().position(Fate::Changed(Change::Averaged), Some("who"));
            // The row that is not clamped has half of its person's weight.
            assert_eq!(item.map_or(0.0, |at| values[at]), WEIGHT * expected as f64 / 4.0);
        }
    }
}

#[test]
fn a_placeholder_identifier_is_in_the_exact_account_and_never_in_a_noisy_one() {
    let person = |number: usize| [&*format!("p{number}").leak(), "a", "2", "1"];
    let rows: Vec<Cells> = (0..100).map(person).chain([["0", "a", "2", "1"]; 50]).collect();
    for noise in [0.0, 1.0] {
        for spec in analyses(Some(u32::MAX), noise) {
            assert_eq!(changed(&run_analysis(&spec, &rows).0, Change::Placeholder, "who"), 50);
            let item =
                spec.account_layout().position(Fate::Changed(Change::Placeholder), Some("who"));
            assert_eq!(item.is_some(), noise == 0.0);
        }
    }
}

#[test]
fn no_privacy_unit_moves_the_vector_by_more_than_the_sensitivity() {
    let distance =
        |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| (a - b).powi(2)).sum::<f64>().sqrt();
    let (mut largest_in_sql, mut largest_in_analyses) = (0.0_f64, 0.0_f64);
    for (seed, records) in (1..80).flat_map(|seed| [None, Some(1), Some(3)].map(|r| (seed, r))) {
        let rows = random_rows(seed);
        // The neighbouring table lacks the first row or, with persons, all rows of `r` and all without an identifier.
        let is_kept = |(at, row): &(usize, Cells)| match records {
            None => *at > 0,
            Some(_) => !["r", ""].contains(&row[0]),
        };
        let fewer: Vec<Cells> =
            rows.iter().copied().enumerate().filter(is_kept).map(|(_, row)| row).collect();
        let mut queries = vec![sql(vec![row_count_tally()], records), sql(vec![mean()], records)];
        queries.extend(records.map(|_| sql(vec![mean(), distinct_persons()], records)));
        queries.push(with_untidy_condition(sql(vec![row_count_tally()], records)));
        for spec in queries {
            let vector = |rows: &[Cells]| -> Vec<f64> {
                run_sql(&spec, rows)
                    .sums
                    .iter()
                    .map(|sum| *sum as f64 / grid().steps() as f64)
                    .collect()
            };
            let (all, others, sums) = (vector(&rows), vector(&fewer), spec.layout().unwrap().len());
            assert!(distance(&all[sums..], &others[sums..]) <= spec.account_weight());
            largest_in_sql =
                largest_in_sql.max(distance(&all, &others) / spec.norm(Version::NEWEST));
        }
        let untidy = analyses(records, 1.0).into_iter().map(with_untidy_condition);
        for spec in analyses(records, 1.0).into_iter().chain(untidy) {
            let shift = distance(&run_analysis(&spec, &rows).1, &run_analysis(&spec, &fewer).1);
            largest_in_analyses = largest_in_analyses.max(shift / WEIGHT);
        }
    }
    assert!((0.999..=1.0).contains(&largest_in_sql), "{largest_in_sql}");
    assert!((largest_in_analyses - 1.0).abs() < 1e-12, "{largest_in_analyses}");
}

#[test]
fn an_analysis_account_equals_the_accumulators_sum_of_single_units() {
    use tributary_job::sum::{Accumulator, Bound};
    let near = |(a, b): (&f64, &f64)| (a - b).abs() < 1e-6;
    for (seed, records) in (1..40).flat_map(|seed| [None, Some(3)].map(|r| (seed, r))) {
        let mut rows = random_rows(seed);
        rows.sort_by_key(|row| row[0]);
        for spec in analyses(records, 1.0) {
            // Every table ends with the same malformed row.
            let malformed = run_analysis(&spec, &[]).1;
            let vector = |rows: &[Cells]| -> Vec<f64> {
                run_analysis(&spec, rows).1.iter().zip(&malformed).map(|(a, b)| a - b).collect()
            };
            let mut total = Accumulator::new(malformed.len(), Bound::inclusive(WEIGHT));
            for unit in rows.chunk_by(|a, b| records.is_some() && a[0] == b[0]) {
                total.add(|out| out.add_all(&vector(unit)));
            }
            let (expected, found) = (total.finish().into_values(), vector(&rows));
            assert!(expected.iter().zip(&found).all(near), "{seed}: {expected:?}, {found:?}");
        }
    }
}

#[test]
fn shares_stay_within_the_budget_on_coarse_grids() {
    for (steps, changes) in
        (0..40_i64).flat_map(|steps| (1..=64).map(move |changes| (steps, changes)))
    {
        assert!(super::share_of_change(steps, changes).pow(2) * changes as i64 <= steps * steps);
    }
}
