//! Tests every formula against a worked example.

use super::super::tests::{moments, output, selection, spec};
use super::super::{Accuracy, AnswerValue, Figure, Grid};
use super::*;

/// Evaluates the formulas without noise on five rows (x, y): (1, -1), (3, 0), (8, 1), (8, 0.5), and one without x. On
/// the scale of [-1, 1] x is -0.8, -0.4, 0.6, 0.6.
fn evaluate_formulas(columns: &[Formula]) -> Vec<Option<f64>> {
    let mut spec = spec();
    // Each pair holds the exponents of x and y in one summed product.
    let exponents = [[1, 0], [0, 1], [2, 0], [0, 2], [1, 1]];
    let (x, xy) = (moments(&["x"], &[[1, 0], [2, 0]]), moments(&["x", "y"], &exponents));
    let column = "x".to_owned();
    let bands = Key::Bands { column, width: 1.0, first: 0, count: 10, times: 1.0 };
    let numbers = Key::Numbers { column: "x".into(), values: vec![1.0, 3.0, 8.0] };
    let of_bands = |key| Tally { rows: true, bands: Some(key), ..Tally::default() };
    let plain = Tally { rows: true, moments: vec![x, xy], ..Tally::default() };
    let present = Tally { moments: vec![moments(&["x"], &[[0, 0]])], ..Tally::default() };
    spec.tables = vec![plain, of_bands(bands), of_bands(numbers), present];
    let columns = (0..).zip(columns);
    let columns = columns.map(|(at, formula): (u32, _)| output(&at.to_string(), formula.clone()));
    spec.answer = selection(columns.collect());
    spec.validate().unwrap();
    // Table 0, with scaled values: the row count; the missing count and sums of x and x^2; then for the pair, the
    // missing count and sums of x, y, x^2, y^2 and xy.
    let mut sums = vec![5.0, 1.0, 0.0, 1.52, 1.0, 0.0, 0.5, 1.52, 2.25, 1.7];
    // Table 1: the rows in each of the ten bands, then the rows without x.
    sums.extend([0.0, 1.0, 0.0, 1.0, 0.0, 0.0, 0.0, 0.0, 2.0, 0.0, 1.0]);
    // Table 2: the rows in which x is 1, 3, 8, unlisted and missing.
    sums.extend([1.0, 1.0, 2.0, 0.0, 1.0]);
    // Table 3: the number of rows in which x is missing, then the number in which it is present.
    sums.extend([1.0, 4.0]);
    let grid = Grid::finest(1000);
    let total: Vec<i64> = sums.iter().map(|sum| (sum * grid.steps() as f64) as i64).collect();
    let answer = spec.answer(&total, Accuracy::exact(grid)).unwrap();
    let [row] = &answer.rows[..] else { panic!("expected exactly one row") };
    let value = |shown: &AnswerValue| match shown {
        AnswerValue::Figure(Figure { value, within: None }) => *value,
        other => panic!("{other:?}"),
    };
    row.iter().map(value).collect()
}

#[test]
fn formulas_match_worked_examples() {
    let x = || "x".to_owned();
    let y = || "y".to_owned();
    let variance = |sample| Formula::Variance { table: 0, column: x(), sample };
    let correlation = |a, b| Formula::Correlation { table: 0, columns: [a, b] };
    let quantile = |table, at| Formula::Quantile { table, at };
    // The sums of squared deviations are 38 for x and 2.1875 for y. The products of the deviations sum to 8.5.
    for (formula, expected) in [
        (Formula::Rows { table: 0 }, 5.0),
        (Formula::Rows { table: 1 }, 5.0),
        (Formula::Rows { table: 3 }, 5.0),
        (Formula::Present { table: 0, column: x() }, 4.0),
        (Formula::Present { table: 3, column: x() }, 4.0),
        (Formula::Sum { table: 0, column: x() }, 20.0),
        (Formula::Mean { table: 0, column: x() }, 5.0),
        (variance(true), 38.0 / 3.0),
        (variance(false), 9.5),
        (Formula::Root(Box::new(variance(false))), 9.5_f64.sqrt()),
        (correlation(x(), y()), 8.5 / (38.0_f64 * 2.1875).sqrt()),
        (correlation(y(), x()), 8.5 / (38.0_f64 * 2.1875).sqrt()),
        (Formula::Slope { table: 0, y: y(), x: x() }, 8.5 / 38.0),
        (Formula::Slope { table: 0, y: x(), x: y() }, 8.5 / 2.1875),
        (Formula::WeightedSum { table: 0, column: y(), weight: x() }, 11.0),
        (Formula::WeightedSum { table: 0, column: x(), weight: y() }, 11.0),
        (Formula::WeightedMean { table: 0, column: y(), weight: x() }, 11.0 / 20.0),
        // The cumulative count reaches half of the four values of x at the upper end of the band from 3 to 4.
        (quantile(1, 0.5), 4.0),
        (quantile(1, 1.0), 9.0),
        // With listed values, the median is midway between the second and third values of x, 3 and 8.
        (quantile(2, 0.5), 5.5),
        (quantile(2, 0.0), 1.0),
        (quantile(2, 1.0), 8.0),
    ] {
        let found = evaluate_formulas(std::slice::from_ref(&formula))[0].unwrap();
        assert!((found - expected).abs() < 1e-9, "{formula:?}: {found}");
    }
}

#[test]
fn undefined_arithmetic_gives_null() {
    let number = |value| Box::new(Formula::Number(value));
    let combine =
        |left, by, right| Formula::Combined { left: number(left), by, right: number(right) };
    let found = evaluate_formulas(&[
        combine(7.0, Operator::Plus, 2.0),
        combine(7.0, Operator::Minus, 2.0),
        combine(7.0, Operator::Times, 2.0),
        combine(7.0, Operator::Over, 2.0),
        combine(7.0, Operator::Over, 0.0),
        Formula::Root(number(-1.0)),
    ]);
    assert_eq!(found, [Some(9.0), Some(5.0), Some(14.0), Some(3.5), None, None]);
}

#[test]
fn quantile_includes_negative_counts_but_never_lies_in_their_cells() {
    let column = "x".to_owned();
    let key = Key::Bands { column, width: 2.0, first: 1, count: 4, times: 1.0 };
    let at = |counts: &[f64], at| quantile(counts, &key, at, 0.0);
    // The counts sum to 15. Their cumulative sum reaches 7.5 after 0.75 bands and 15 after 2.9 bands. The quantile is
    // `width * (first + bands)`.
    assert_eq!(at(&[10.0, -4.0, 10.0, -1.0], 0.5), Some(2.0 * (1.0 + 0.75)));
    assert_eq!(at(&[10.0, -4.0, 10.0, -1.0], 1.0), Some(2.0 * (1.0 + 2.9)));
    assert_eq!((at(&[-1.0, -2.0], 0.5), at(&[], 0.5)), (None, None));
    // A last argument of -1 or 1 moves the quantile to the lower or upper end of its band.
    let ends = [-1.0, 1.0].map(|end| quantile(&[10.0, 10.0], &key, 0.4, end));
    assert_eq!(ends, [Some(2.0), Some(4.0)]);
}
