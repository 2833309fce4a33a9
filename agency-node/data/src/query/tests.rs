//! Tests query sums against known results and SQL's NULL semantics, and checks the L2 sensitivity bound exhaustively on
//! small tables.

use std::collections::BTreeMap;

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use tributary_job::Version;
use tributary_job::query::{
    Column, Comparison, Filter, Formula, Key, Moments, Output, Person, Selection, Tally,
};

use super::cell_value::CellValue;
use super::*;
use crate::source::{CsvDialect, CsvTable, Zone};

fn text(values: &[&str]) -> Column {
    Column::Text { values: values.iter().map(|value| (*value).to_owned()).collect() }
}

/// Requests sums of products. Each product holds the powers of the columns: `[2, 0]` is the first column's square.
pub(super) fn moments(columns: &[&str], products: &[[u8; 2]]) -> Moments {
    let columns = columns.iter().map(|column| (*column).to_owned()).collect();
    Moments { columns, products: products.to_vec() }
}

pub(super) fn row_count_tally() -> Tally {
    Tally { rows: true, ..Tally::default() }
}

pub(super) fn query_with_tables(tables: Vec<Tally>) -> QuerySpec {
    let columns = BTreeMap::from([
        ("port".to_owned(), text(&["a", "b"])),
        ("x".to_owned(), Column::Number { min: 0.0, max: 8.0 }),
        ("y".to_owned(), Column::Number { min: -1.0, max: 1.0 }),
    ]);
    let n = Output { name: "n".into(), formula: Formula::Rows { table: 0 } };
    let answer =
        Selection { columns: vec![n], having: None, order: Vec::new(), limit: None, offset: 0 };
    let (filter, groups, person) = (None, Vec::new(), None);
    QuerySpec {
        analysis: None,
        methods: Default::default(),
        complete_lists: Default::default(),
        derived: Default::default(),
        columns,
        filter,
        groups,
        tables,
        answer,
        person,
        noise_multiplier: 20.0,
    }
}

/// Returns the sums over rows `who,port,x,y` in fixed point, where 4 grid steps represent the value 1. This grid
/// represents all values of these tests exactly.
fn sums(spec: &QuerySpec, rows: &[&str]) -> Vec<i64> {
    sums_with_key(spec, rows, 1)
}

/// Computes the sums with `key` as the seed of the random generator that samples each person's rows.
pub(super) fn sums_with_key(spec: &QuerySpec, rows: &[&str], key: u64) -> Vec<i64> {
    // A query with a person column fails validation if its rows per person are unlimited (`u32::MAX`).
    let is_bounded = spec.person.as_ref().is_none_or(|person| person.records < u32::MAX);
    assert_eq!(spec.validate().is_ok(), is_bounded);
    // The extra column `end` is never empty, because the reader would skip a row that consists only of separators.
    let lines = rows.iter().map(|row| format!("{row},.\n"));
    let text = format!("who,port,x,y,end\n{}", lines.collect::<String>());
    let mut table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
    // The range of 2^62, divided among 2^60 values, gives 4 grid steps for the value 1.
    let grid = Grid::finest(1 << 60);
    let counted =
        compute_sums(&mut table, spec, grid, &mut ChaCha20Rng::seed_from_u64(key)).unwrap();
    assert_eq!((grid.steps(), counted.rows), (4, rows.len() as u64));
    counted.sums
}

pub(super) fn squared_distance(sums: &[i64], baseline_sums: &[i64]) -> u64 {
    let square = |(a, b): (&i64, &i64)| ((a - b) * (a - b)) as u64;
    sums.iter().zip(baseline_sums).map(square).sum::<u64>()
}

#[test]
fn row_adds_the_requested_measures_to_its_group() {
    let mut spec = query_with_tables(vec![Tally {
        moments: vec![moments(&["x"], &[[1, 0]])],
        ..row_count_tally()
    }]);
    spec.groups = vec![Key::Values { column: "port".into() }];
    let found = sums(&spec, &["p,a,8,0", "p,a,2,0", "p,b,,1", "p,zz,4,1", "p,,99,1", "p,B,-9,1"]);
    // The groups are port a, port b, unlisted ports and a missing port. Each has three sums, in units of 1/4: the row
    // count, the count of missing x, and the sum of x scaled from [0, 8] to [-1, 1].
    assert_eq!(found, [8, 0, 2, 8, 4, -4, 4, 0, 0, 4, 0, 4]);
}

/// An invalid result of a mapping expression (the float NaN) is formatted like the text `NaN`, which marks a missing
/// value. The decoder must distinguish them, whichever it reads first.
#[test]
fn cell_decoding_is_independent_of_earlier_rows() {
    let spec = query_with_tables(vec![row_count_tally()]);
    let (mut bad, mut text) = (Row::default(), Row::default());
    // The rows have the line numbers 1 and 2, and three cells each.
    bad.start(1, 3);
    bad.set_real(0, f64::NAN);
    text.start(2, 3);
    text.set_text(0, b"NaN");
    let (bad, text) = ((&bad, CellValue::Other), (&text, CellValue::Missing));
    for order in [[bad, text], [text, bad]] {
        let mut cells = CellDecoder::new(&spec, Zone::default()).unwrap();
        for (row, expected) in order {
            assert_eq!(cells.read(row)[0], expected, "{order:?}");
        }
    }
}

#[test]
fn quantile_histogram_bins_are_nested_within_groups() {
    let column = "x".to_owned();
    let bands = Key::Bands { column, width: 4.0, first: 0, count: 2, times: 1.0 };
    let mut spec = query_with_tables(vec![
        row_count_tally(),
        Tally { bands: Some(bands), ..row_count_tally() },
    ]);
    spec.groups = vec![Key::Numbers { column: "y".into(), values: vec![0.0, 1.0] }];
    let found = sums(&spec, &["p,a,1,0", "p,a,7,0", "p,a,7,1", "p,a,,1", "p,a,8,0.5", "p,a,1,"]);
    // The groups are y = 0, y = 1, any other y and a missing y. Each has four counts: all rows, x < 4, x >= 4 and a
    // missing x.
    let expected = [2, 1, 1, 0, 2, 0, 1, 1, 1, 0, 1, 0, 1, 1, 0, 0].map(|rows| 4 * rows);
    assert_eq!(found, expected);
}

#[test]
fn conditions_follow_sql_null_semantics() {
    use Filter::{All, Any, Missing, Not};
    let above = |to| Filter::Compare { column: "x".into(), is: Comparison::Greater, to };
    let port = || Filter::In { column: "port".into(), values: vec!["a".into()] };
    let not = |filter| Not(Box::new(filter));
    let table = ["p,a,1,0", "p,a,5,0", "p,b,5,0", "p,c,,0", "p,,5,0", "p,,,0"];
    // Each case is a filter and the number of rows that match it. A row adds 4 grid steps to a count.
    for (filter, expected) in [
        (above(3.0), 3),
        (not(above(3.0)), 1),
        (port(), 2),
        (not(port()), 2),
        (All(vec![above(3.0), port()]), 1),
        (Any(vec![above(3.0), port()]), 4),
        (not(All(vec![above(3.0), port()])), 3),
        (Any(vec![not(port()), Missing { column: "port".into() }]), 4),
        (not(Missing { column: "x".into() }), 4),
        (All(Vec::new()), 6),
        (Any(Vec::new()), 0),
    ] {
        let mut spec = query_with_tables(vec![
            row_count_tally(),
            Tally { filter: Some(filter.clone()), ..row_count_tally() },
        ]);
        assert_eq!(sums(&spec, &table), [24, 4 * expected], "{filter:?}");
        (spec.filter, spec.tables) = (Some(filter), vec![row_count_tally()]);
        assert_eq!(sums(&spec, &table), [4 * expected]);
    }
}

/// Three mutually exclusive counts by port need only the noise of a single count.
#[test]
fn mutually_exclusive_counts_have_sensitivity_one() {
    let port = |values: &[&str]| Filter::In {
        column: "port".into(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    let filters = [port(&["a"]), port(&["b"]), Filter::Not(Box::new(port(&["a", "b"])))];
    let spec = query_with_tables(
        filters.map(|filter| Tally { filter: Some(filter), ..row_count_tally() }).to_vec(),
    );
    let found = ["a", "b", "c", ""].map(|port| sums(&spec, &[&format!("p,{port},1,0")]));
    assert_eq!(found, [[4, 0, 0], [0, 4, 0], [0, 0, 4], [0; 3]]);
    assert_eq!(spec.norm_squared(Version::NEWEST), 1);
}

/// A query that uses every kind of measure.
pub(super) fn query_with_all_measures() -> QuerySpec {
    let column = "x".to_owned();
    let bands = Key::Bands { column, width: 2.0, first: 0, count: 4, times: 1.0 };
    let x_at_least_4 =
        Filter::Compare { column: "x".into(), is: Comparison::GreaterOrEqual, to: 4.0 };
    let all = [[1, 0], [0, 1], [2, 0], [0, 2], [1, 1]];
    let (x_moments, joint_moments) =
        (moments(&["x"], &[[1, 0], [2, 0]]), moments(&["x", "y"], &all));
    let port_moments = moments(&["port"], &[]);
    let mut spec = query_with_tables(vec![
        Tally {
            moments: vec![x_moments.clone(), joint_moments, port_moments],
            ..row_count_tally()
        },
        Tally { filter: Some(x_at_least_4), moments: vec![x_moments], ..row_count_tally() },
        Tally { bands: Some(bands), ..row_count_tally() },
        Tally { moments: vec![moments(&["y"], &[[0, 0]])], ..Tally::default() },
    ]);
    spec.groups = vec![Key::Values { column: "port".into() }];
    spec
}

/// Returns `port,x,y` rows with every combination of representative values, including missing ones.
fn representative_rows() -> Vec<String> {
    let mut rows = Vec::new();
    for port in ["a", "b", "c", ""] {
        for x in ["", "0", "4", "6", "8"] {
            rows.extend(["", "-1", "0.5", "1"].map(|y| format!("{port},{x},{y}")));
        }
    }
    rows
}

/// In one-row and two-row tables of representative values, no row changes the sums by more than the L2 sensitivity
/// bound, and some row attains the bound.
#[test]
fn row_level_sensitivity_bound_holds_and_is_tight() {
    let mut spec = query_with_all_measures();
    let above = |column: &str| {
        let (column, is) = (column.to_owned(), Comparison::Greater);
        Filter::Compare { column, is, to: 0.25 }
    };
    let not = |filter| Filter::Not(Box::new(filter));
    let missing = Filter::Missing { column: "x".into() };
    // A row matches at most one of the two filters on `y` and at most one of the three on `x`.
    for filter in [above("y"), not(above("y")), above("x"), not(above("x")), missing] {
        spec.tables.push(Tally { filter: Some(filter), ..row_count_tally() });
    }
    let rows: Vec<String> = representative_rows().iter().map(|kind| format!("p,{kind}")).collect();
    let mut largest = 0;
    for first in &rows {
        let baseline_sums = sums(&spec, &[first]);
        for second in rows.iter().step_by(7) {
            let sums_with_row = sums(&spec, &[second, first]);
            largest = largest.max(squared_distance(&sums_with_row, &baseline_sums));
        }
        largest = largest.max(squared_distance(&baseline_sums, &vec![0; baseline_sums.len()]));
    }
    assert_eq!(
        largest,
        16 * spec.norm_squared(Version::NEWEST),
        "sums are scaled by 4, so the squared norm is scaled by 16"
    );
}

/// The sensitivity bound also covers all rows of one person, however they are interleaved with another's.
#[test]
fn person_level_sensitivity_bound_holds_for_any_rows() {
    let mut spec = query_with_all_measures();
    spec.tables.push(Tally { persons: true, ..row_count_tally() });
    spec.person = Some(Person { column: "who".into(), records: 2 });
    let spec = spec.with_person_weights(Version::NEWEST);
    let kinds = ["a,8,1", "a,0,-1", "b,8,1", "c,,", ",6,0.5"];
    let rows: Vec<String> = ["p", "q"]
        .iter()
        .flat_map(|who| kinds.iter().map(move |kind| format!("{who},{kind}")))
        .collect();
    let (mut largest, bound) = (0, 16 * spec.norm_squared(Version::NEWEST));
    for a in &rows {
        for b in &rows {
            for c in &rows {
                let table = [a.as_str(), b, c];
                let others: Vec<&str> =
                    table.iter().copied().filter(|row| row.starts_with('q')).collect();
                let distance = squared_distance(&sums(&spec, &table), &sums(&spec, &others));
                assert!(
                    distance <= bound,
                    "{table:?}: squared distance {distance} exceeds the bound {bound}"
                );
                largest = largest.max(distance);
            }
        }
    }
    // The largest change comes from two rows in one result cell. They count as one distinct person, so the change is
    // slightly below the bound.
    assert!(
        largest > bound * 9 / 10,
        "the bound is not tight: the largest squared distance is {largest}, the bound {bound}"
    );
}

#[test]
fn unreadable_rows_are_skipped_and_missing_columns_are_errors() {
    let spec = query_with_tables(vec![row_count_tally()]);
    let read = |text: &[u8]| {
        let mut table = CsvTable::with_dialect(text, CsvDialect::default(), None).unwrap();
        compute_sums(&mut table, &spec, Grid::finest(1 << 60), &mut ChaCha20Rng::from_seed([1; 32]))
    };
    // The short row and the row with invalid UTF-8 are skipped. The other two rows add 4 grid steps each.
    let found = read(b"port,x,y\na,1,1\na,1\n\xff,1,1\nb,many,1\n").unwrap();
    let clamped = Vec::new();
    assert_eq!(
        found,
        QuerySums {
            sums: vec![8],
            rows: 4,
            skipped_rows: 2,
            bad_numbers: 1,
            clamped_columns: clamped,
            account: found.account.clone(),
        }
    );
    assert_eq!(found.account.summary(), "Rows: 4 read, 2 used; left out: 2 (malformed).");
    assert!(matches!(read(b"port,x\na,1\n"), Err(DataError::MissingColumn { .. })));
}

#[test]
fn clamped_columns_are_reported_only_if_they_affect_the_answer() {
    let clamped = |spec: &QuerySpec| {
        let text = "port,x,y\na,99,0\na,-1,0\na,4,0\na,,0\na,many,9\n";
        let mut table =
            CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
        let rng = &mut ChaCha20Rng::from_seed([1; 32]);
        compute_sums(&mut table, spec, Grid::finest(1 << 60), rng).unwrap().clamped_columns
    };
    // Two of the three numbers in `x` (67%) are outside its bounds.
    let x = vec![("x".to_owned(), 67)];
    let mean = Tally { moments: vec![moments(&["x"], &[[1, 0]])], ..row_count_tally() };
    assert_eq!(clamped(&query_with_tables(vec![mean])), x);
    let column = "x".to_owned();
    let bands = Key::Bands { column, width: 4.0, first: 0, count: 2, times: 1.0 };
    assert_eq!(
        clamped(&query_with_tables(vec![Tally {
            bands: Some(bands.clone()),
            ..row_count_tally()
        }])),
        x
    );
    let mut spec = query_with_tables(vec![row_count_tally()]);
    spec.groups = vec![bands];
    assert_eq!(clamped(&spec), x);
    // Conditions use unclamped numbers, and counting the non-missing values needs no bounds.
    let present = Tally { moments: vec![moments(&["x"], &[[0, 0]])], ..row_count_tally() };
    let mut spec = query_with_tables(vec![present]);
    spec.filter = Some(Filter::Compare { column: "x".into(), is: Comparison::Greater, to: 3.0 });
    assert!(clamped(&spec).is_empty());
}

#[test]
fn sql_sums_equal_the_accumulators_sum_of_single_units() {
    use tributary_job::sum::{Accumulator, Bound};
    for unit_rows in [1, 2] {
        let mut spec = query_with_all_measures();
        spec.person = (unit_rows > 1).then(|| Person { column: "who".into(), records: 2 });
        let spec = spec.with_person_weights(Version::NEWEST);
        let kinds = representative_rows().into_iter().cycle().take(200).enumerate();
        let rows: Vec<String> =
            kinds.map(|(at, kind)| format!("p{},{kind}", at / unit_rows)).collect();
        let rows: Vec<&str> = rows.iter().map(String::as_str).collect();
        let sum = |rows: &[&str]| -> Vec<f64> {
            sums(&spec, rows).iter().map(|steps| *steps as f64 / 4.0).collect()
        };
        let mut total =
            Accumulator::new(sum(&rows).len(), Bound::inclusive(spec.norm(Version::NEWEST)));
        rows.chunks(unit_rows).for_each(|unit| total.add(|out| out.add_all(&sum(unit))));
        assert_eq!(total.finish().values(), sum(&rows));
    }
}
