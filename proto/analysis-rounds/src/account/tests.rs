//! Tests that accounts add up, name their columns, and rarely mistake noise for an entry.

use super::*;

fn layout(columns: usize) -> AccountLayout {
    let clamped = (0..columns).map(|index| Item {
        fate: Fate::Changed(Change::Clamped),
        column: Some(format!("x{index}")),
    });
    let used = Item { fate: Fate::Used, column: None };
    AccountLayout { unit: Counted::Rows, items: std::iter::once(used).chain(clamped).collect() }
}

#[test]
fn a_row_that_is_dropped_without_a_reason_is_reported() {
    let mut counter = RowCounter::new(Vec::new());
    counter.read().keep();
    assert_eq!(counter.account().summary(), "Rows: 1 read, all used unchanged.");
    drop(counter.read());
    assert_eq!(counter.account().summary(), "Rows: 2 read, 1 used; left out: 1 (unexplained).");
    assert!(counter.account().warnings()[0].contains("bug"));
}

#[test]
fn missing_values_are_judged_by_their_total() {
    let warnings = |columns: usize| {
        let mut counter = RowCounter::new(vec!["a".into(), "b".into(), "c".into()]);
        for row in 0..100 {
            match row / 4 {
                at if at < columns => counter.read().leave_out(Omission::Missing, Some(at)),
                _ => counter.read().keep(),
            }
        }
        counter.account().warnings()
    };
    assert_eq!(warnings(1), [""; 0]);
    let [warning] = warnings(3).try_into().unwrap();
    assert!(warning.starts_with("12 rows (12 %) were left out, because a or b or c"), "{warning}");
}

#[test]
fn older_cards_judge_missing_values_by_column() {
    let mut counter = RowCounter::new(vec!["a".into(), "b".into(), "c".into()]);
    for row in 0..100 {
        match row {
            0..24 => counter.read().leave_out(Omission::Missing, Some(row / 10)),
            _ => counter.read().keep(),
        }
    }
    let expected = ["a", "b"].map(|column| {
        format!(
            "10 rows (10 %) were left out, because {column} is missing. The result describes only rows that have a value."
        )
    });
    let warnings = counter.account().omission_warnings(MissingValues::ByColumn, ListedIn::Card);
    assert_eq!(warnings, expected);
}

#[test]
fn changes_count_only_in_rows_that_are_kept() {
    let mut counter = RowCounter::new(vec!["school".into()]);
    for (value, is_kept) in [(-9.0, true), (12.0, true), (99.0, false), (3.0, true)] {
        let mut row = counter.read();
        assert_eq!(row.clamp(0, value, 0.0, 25.0), value.clamp(0.0, 25.0));
        if is_kept { row.keep() } else { row.leave_out(Omission::Filter, None) }
    }
    let mut account = counter.account();
    account.merge(&counter.account());
    assert_eq!(
        account.summary(),
        "Rows: 8 read, 6 used; left out: 2 (condition not met); changed: 2 (school clamped)."
    );
    let [warning] = account.warnings().try_into().unwrap();
    assert!(
        warning.starts_with("2 rows (33 %) were changed, because school is outside"),
        "{warning}"
    );
}

#[test]
fn noise_rarely_raises_an_alarm_and_five_standard_deviations_do() {
    let mut state = 1_u64;
    let mut uniform = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((state >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
    };
    let layout = layout(20);
    let alarms = (0..200_000).filter(|_| {
        let mut normal =
            || (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos();
        let values: Vec<f64> = (0..21).map(|_| 20.0 * normal()).collect();
        !layout.decode(&values, 20.0).warnings().is_empty()
    });
    assert!((8..=35).contains(&alarms.count()));
    let mut values = [30.0; 21];
    (values[0], values[8]) = (900.0, 100.0);
    let account = layout.decode(&values, 20.0);
    assert_eq!(
        account.counts_line(),
        "Rows (noisy, ±40): 1,000 read, 1,000 used; changed: 100 (x7 clamped)."
    );
}

#[test]
fn the_account_costs_less_than_three_percent_of_noise() {
    assert!(libm::hypot(WEIGHT, 1.0) < 1.03);
}
