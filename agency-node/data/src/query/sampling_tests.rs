//! Tests that per-person row sampling is bounded, uniform and independent of other persons.
//!
//! Sums are fixed-point numbers with a step of 1/4, so counts are scaled by 4 and squared norms by 16. Test rows have
//! the columns `who,port,x,y`, where `who` identifies the person. A sampling key seeds the choice of each person's
//! rows.

use proptest::prelude::*;
use tributary_job::Version;
use tributary_job::query::{Comparison, Filter, Key, Person, QuerySpec, Tally};

use super::tests::{
    moments, query_with_all_measures, query_with_tables, row_count_tally, squared_distance,
    sums_with_key,
};

/// A query grouped by port, with at most `records` rows per person.
fn person_level_query(records: u32, tables: Vec<Tally>) -> QuerySpec {
    let groups = vec![Key::Values { column: "port".into() }];
    let person = Some(Person { column: "who".into(), records });
    QuerySpec { groups, person, ..query_with_tables(tables) }
}

#[test]
fn rows_per_person_are_bounded_in_each_table() {
    let x_above_3 = Filter::Compare { column: "x".into(), is: Comparison::Greater, to: 3.0 };
    let persons = Tally { persons: true, ..row_count_tally() };
    let tables =
        vec![row_count_tally(), Tally { filter: Some(x_above_3), ..row_count_tally() }, persons];
    let table =
        ["p,a,1,0", "p,b,1,0", "p,a,5,0", "q,a,5,0", "q,a,5,0", "q,a,5,0", ",a,5,0", "p,c,5,0"];
    // Each case is the row limit per person, and the expected count in each of the query's three tables of sums, summed
    // over ports.
    for (records, expected) in [(1, [2, 2, 2]), (2, [4, 4, 3]), (3, [6, 5, 4]), (9, [7, 5, 4])] {
        let spec = person_level_query(records, tables.clone());
        for key in 0..50 {
            let found = sums_with_key(&spec, &table, key);
            let total = [0, 1, 2].map(|at| found.iter().skip(at).step_by(3).sum::<i64>() / 4);
            assert_eq!(total, expected, "{records} rows per person, sampling key {key}: {found:?}");
        }
    }
    // Without a per-person bound, as in noise-free queries, all rows count. `all` lists the three tables' counts for
    // port a, port b, unlisted ports and a missing port, in that order.
    let all = [5, 4, 2, 1, 0, 1, 1, 1, 1, 0, 0, 0].map(|rows| 4 * rows);
    assert_eq!(sums_with_key(&person_level_query(u32::MAX, tables), &table, 1), all);
}

/// Each of a person's rows is equally likely to be sampled. In a distinct-person count, each group in which the person
/// has rows is equally likely instead, regardless of their number of rows in it.
#[test]
fn sampling_is_uniform_over_rows_or_distinct_cells() {
    const KEYS: u64 = 4000;
    let persons = Tally { persons: true, ..row_count_tally() };
    let mean = Tally { moments: vec![moments(&["x"], &[[1, 0]])], ..row_count_tally() };
    let other_persons_rows = ["q,a,0,0", "q,b,0,0"];
    for (tally, visits, expected) in [
        // Of person p's six rows, one has port a, two have port b, and three have an unlisted port.
        (row_count_tally(), ["a", "b", "b", "c", "c", "c"], [1.0 / 6.0, 2.0 / 6.0, 3.0 / 6.0]),
        (persons, ["a", "b", "b", "c", "c", "c"], [1.0 / 3.0; 3]),
    ] {
        for records in [1, 2] {
            let spec = person_level_query(records, vec![tally.clone()]);
            let table = visits.map(|port| format!("p,{port},0,0"));
            let table: Vec<&str> = table.iter().map(String::as_str).collect();
            let mut found = [0; 3];
            for key in 0..KEYS {
                let sums = sums_with_key(&spec, &table, key);
                found.iter_mut().zip(sums).for_each(|(all, rows)| *all += rows / 4);
            }
            for (found, expected) in found.into_iter().zip(expected) {
                let share = found as f64 / (KEYS * u64::from(records)) as f64;
                // The tolerance is four standard deviations.
                assert!(
                    (share - expected).abs() < 0.032,
                    "{records} rows per person: sampled fraction is {share}, expected {expected}"
                );
            }
        }
    }
    // The sum of `x` must use the value of the sampled row. The values 0, 4 and 8 are scaled to -1, 0 and 1 according
    // to the column's bounds.
    let spec = QuerySpec { groups: Vec::new(), ..person_level_query(1, vec![mean]) };
    let table =
        ["p,a,0,0", other_persons_rows[0], "p,a,4,0", "p,a,8,0", "p,a,,0", other_persons_rows[1]];
    let mut found = [0; 4];
    for key in 0..KEYS {
        let sums = sums_with_key(&spec, &table, key);
        // The sums are the row count, the count of missing `x` and the sum of `x`. `at` is the index of p's sampled
        // row.
        let at = match sums[..] {
            [8, 4, -4] => 3,
            // Person q always adds -4 to the sum of `x`, so p's rows 0, 1 and 2 give the sums -8, -4 and 0.
            [8, 0, x] => ((x + 8) / 4) as usize,
            _ => panic!("{sums:?}"),
        };
        found[at] += 1;
    }
    assert!(found.iter().all(|found| (900..1100).contains(found)), "{found:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// For every sampling key and row order, the sums with a person equal the sums without that person plus that
    /// person's contribution, which is within the sensitivity bound.
    #[test]
    fn adding_a_person_does_not_change_other_persons_contributions(
        records in 1..7_u32, key in any::<u64>(),
        table in prop::collection::vec((0..3_usize, 0..4_usize, 0..5_usize, 0..4_usize), 0..40),
    ) {
        let mut spec = query_with_all_measures();
        let port = |port: &str| Filter::In { column: "port".into(), values: vec![port.into()] };
        spec.tables.extend(["a", "b"].map(|name| Tally { filter: Some(port(name)), ..row_count_tally() }));
        spec.tables.push(Tally { persons: true, ..row_count_tally() });
        spec.person = Some(Person { column: "who".into(), records });
        let spec = spec.with_person_weights(Version::NEWEST);
        // Person p is the one who is added. An empty identifier belongs to no person.
        let table: Vec<String> = table.into_iter().map(|(who, port, x, y)| {
            let (who, port) = (["p", "q", ""][who], ["a", "b", "c", ""][port]);
            format!("{who},{port},{},{}", ["", "0", "4", "6", "8"][x], ["", "-1", "0.5", "1"][y])
        }).collect();
        let sums_where = |keep_row: &dyn Fn(&str) -> bool| {
            let rows: Vec<&str> = table.iter().map(String::as_str).filter(|row| keep_row(row)).collect();
            sums_with_key(&spec, &rows, key)
        };
        let (all, alone) = (sums_where(&|_| true), sums_where(&|row| row.starts_with('p')));
        let others = sums_where(&|row| !row.starts_with('p'));
        let sum: Vec<i64> = others.iter().zip(&alone).map(|(a, b)| a + b).collect();
        prop_assert_eq!(&all, &sum);
        let bound = 16 * spec.norm_squared(Version::NEWEST);
        prop_assert!(squared_distance(&all, &others) <= bound);
    }
}

/// One person can reach the row limit in each of several tables of sums whose filters are mutually exclusive. In a
/// distinct-person count, the number of cells that a person affects is at most the smaller of the row limit and the
/// table's number of cells.
#[test]
fn person_level_sensitivity_bound_is_tight() {
    let port = |port: &str| Filter::In { column: "port".into(), values: vec![port.into()] };
    let tables = ["a", "b"].map(|name| Tally { filter: Some(port(name)), ..row_count_tally() });
    let persons = Tally { persons: true, ..row_count_tally() };
    // Each case is the tables of sums, the number of grouping keys, and the expected squared sensitivity.
    for (tables, groups, expected) in
        [(tables.to_vec(), 0, 18), (vec![persons.clone()], 0, 1), (vec![persons], 1, 3)]
    {
        let mut spec = person_level_query(3, tables);
        spec.groups.truncate(groups);
        let table = ["p,a,1,0", "p,b,1,0"].repeat(3);
        let found = sums_with_key(&spec, &[table, vec!["p,c,1,0", "p,,1,0"]].concat(), 1);
        assert_eq!(squared_distance(&found, &vec![0; found.len()]), 16 * expected);
        assert_eq!(spec.norm_squared(Version::NEWEST), expected);
    }
}

/// If the noise is already calibrated to many rows per person, the distinct-person count gets a weight above 1, which
/// is divided out of the answer.
#[test]
fn distinct_person_count_is_weighted_when_rows_are_also_counted() {
    let tables = vec![row_count_tally(), Tally { persons: true, ..row_count_tally() }];
    let spec = QuerySpec { groups: Vec::new(), ..person_level_query(16, tables) }
        .with_person_weights(Version::NEWEST);
    let found = sums_with_key(&spec, &["p,a,1,0"].repeat(20), 1);
    // Of the person's 20 rows, 16 are counted. The distinct-person count has the weight 8, half of the row limit.
    assert_eq!(found, [4 * 16, 4 * 8]);
    assert_eq!(squared_distance(&found, &[0, 0]), 16 * spec.norm_squared(Version::NEWEST));
}

#[test]
fn the_spellings_of_an_identifier_share_one_limit_on_rows() {
    let spec = person_level_query(1, vec![row_count_tally()]);
    let count = |table: &[&str]| sums_with_key(&spec, table, 1).iter().sum::<i64>() / 4;
    assert_eq!(count(&["0700,a,1,0", "700,a,1,0", "700.0,a,1,0", "P,a,1,0", "p,a,1,0"]), 2);
    assert_eq!(count(&[",a,1,0", "2.025E+11,a,1,0", "0,a,1,0"]), 1);
}
