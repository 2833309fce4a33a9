//! Tests of suppression, ordering and interval coverage.

use tributary_dp::{DiscreteGaussian, SecretRng};
use tributary_secagg::Thresholds;

use super::super::tests::{by_port, moments, output, selection, spec};
use super::super::{Key, Operator, Tally};
use super::*;
use crate::Rules;

/// The fixed-point integer that represents one row.
const STEPS: f64 = 1024.0;

/// Builds a total for the `by_port` query from each group's row count and sum of scaled x. The groups are EWR, JFK,
/// LGA, unlisted ports and rows without a port. Each group has three sums: its rows, its rows without x (always 0), and
/// x scaled from `[0, 10]` to `[-1, 1]`.
fn total(groups: [(f64, f64); 5]) -> Vec<i64> {
    let sums = groups.into_iter().flat_map(|(rows, x)| [rows, 0.0, x]);
    sums.map(|sum| (sum * STEPS) as i64).collect()
}

fn noisy(deviation: f64) -> Accuracy {
    Accuracy { steps: STEPS, deviation }
}

fn names(answer: &Answer) -> Vec<String> {
    let name = |row: &Vec<AnswerValue>| match &row[0] {
        AnswerValue::Group(Label::Text(name)) => name.clone(),
        other => format!("{other:?}"),
    };
    answer.rows.iter().map(name).collect()
}

fn figure(shown: &AnswerValue) -> Figure {
    match shown {
        AnswerValue::Figure(figure) => *figure,
        AnswerValue::Group(label) => panic!("{label:?}"),
    }
}

const OTHERS: &str = "Group(Others)";
const MISSING: &str = "Group(Missing)";

#[test]
fn small_groups_are_merged_under_noise() {
    let spec = by_port();
    let total = total([(500.0, 100.0), (20.0, 1.0), (300.0, 0.0), (200.0, 0.0), (3.0, 0.0)]);
    let exact = spec.answer(&total, noisy(0.0)).unwrap();
    assert_eq!(names(&exact), ["EWR", "JFK", "LGA", MISSING, OTHERS]);
    assert_eq!(figure(&exact.rows[0][2]), Figure { value: Some(6.0), within: None });
    // Three standard deviations are 30 rows, so JFK and the rows without a port merge into the group of unlisted
    // values.
    let shown = spec.answer(&total, noisy(10.0)).unwrap();
    assert_eq!(names(&shown), ["EWR", "LGA", OTHERS]);
    let Figure { value, within } = figure(&shown.rows[2][1]);
    let (low, high) = within.unwrap();
    assert_eq!(value, Some(223.0));
    let width = 2.0 * 1.96 * 10.0 * 3.0_f64.sqrt();
    assert!(
        (high - low - width).abs() < 2.0,
        "the interval must reflect the noise of three groups: {low} {high}"
    );
    // With little noise, a group still needs ten rows to be shown separately.
    let shown = spec.answer(&total, noisy(0.1)).unwrap();
    assert_eq!(names(&shown), ["EWR", "JFK", "LGA", OTHERS]);
}

#[test]
fn suppressed_count_reports_only_an_upper_bound() {
    let total = total([(500.0, 100.0), (20.0, 1.0), (3.0, 0.0), (0.0, 0.0), (0.0, 0.0)]);
    let answer = by_port().answer(&total, noisy(20.0)).unwrap();
    assert_eq!(names(&answer), ["EWR", OTHERS]);
    // The bound is 5 standard deviations (the suppression threshold of 3, plus a margin of 2), and merging four groups
    // doubles the standard deviation of 20.
    let few = Figure { value: None, within: Some((0.0, 5.0 * 20.0 * 2.0)) };
    assert_eq!(figure(&answer.rows[1][1]), few);
    assert_eq!(
        figure(&answer.rows[1][2]),
        Figure::default(),
        "the mean of a suppressed group must be suppressed"
    );
    // A query without groups always returns one row.
    let ungrouped = spec();
    let sums = [30.0, 0.0, 9.0].map(|sum| (sum * STEPS) as i64);
    let answer = ungrouped.answer(&sums, noisy(20.0)).unwrap();
    assert_eq!(figure(&answer.rows[0][0]).within, Some((0.0, 100.0)));
    assert_eq!(figure(&answer.rows[0][0]).value, None);
    let answer = ungrouped.answer(&[0; 3], noisy(0.0)).unwrap();
    assert_eq!(figure(&answer.rows[0][0]).value, Some(0.0));
    assert_eq!(figure(&answer.rows[0][1]).value, None, "the mean of nothing is NULL");
}

/// Among a thousand empty groups, noise lifts one or two above three standard deviations.
#[test]
fn suppression_threshold_grows_with_the_number_of_groups() {
    let mut spec = by_port();
    let values = (0..1000).map(f64::from).collect();
    spec.groups = vec![Key::Numbers { column: "x".into(), values }];
    // There are 1002 groups (including unlisted and missing values) with three sums each. Groups 1 and 2 get 35 and 40
    // rows, on either side of the threshold of about 3.7 standard deviations (37 rows).
    let mut total = vec![0; 1002 * 3];
    (total[3], total[6]) = ((35.0 * STEPS) as i64, (40.0 * STEPS) as i64);
    assert_eq!(names(&spec.answer(&total, noisy(10.0)).unwrap()), ["Group(Number(2.0))", OTHERS]);
}

/// The reported interval contains the true count about 95 % of the time or more, whether or not the count is
/// suppressed.
#[test]
fn intervals_cover_counts_near_the_suppression_threshold() {
    let spec = spec();
    let mut rng = SecretRng::danger_deterministic([3; 32]);
    let sampler = DiscreteGaussian::new(20.0 * STEPS).unwrap();
    for rows in [30.0, 62.0, 75.0, 90.0, 110.0] {
        let covered = (0..400).filter(|_| {
            let mut total = [rows * STEPS, 0.0, 0.0].map(|sum| sum as i64);
            sampler.add_noise(&mut total, &mut rng);
            let answer = spec.answer(&total, noisy(20.0)).unwrap();
            let (low, high) = figure(&answer.rows[0][0]).within.unwrap();
            (low..=high).contains(&rows)
        });
        let covered = covered.count();
        assert!(covered >= 365, "{rows}: {covered} of 400");
    }
}

#[test]
fn noise_dominated_value_is_suppressed() {
    let mut spec = spec();
    let root_of_excess = |left: Formula, minimum: f64| {
        let right = Box::new(Formula::Number(minimum));
        let rest = Formula::Combined { left: Box::new(left), by: Operator::Minus, right };
        Box::new(Formula::Root(Box::new(rest)))
    };
    let of_rows = root_of_excess(Formula::Rows { table: 0 }, 500.0);
    let of_sum = root_of_excess(Formula::Sum { table: 0, column: "x".into() }, 2500.0);
    let product = Formula::Combined { left: of_rows, by: Operator::Times, right: of_sum };
    spec.answer = selection(vec![output("root", product)]);
    // There are just over 500 rows with a mean x of 5, so the arguments of both square roots are barely positive.
    let total = [500 * 1024 + 1, 0, 0];
    let shown = |deviation| figure(&spec.answer(&total, noisy(deviation)).unwrap().rows[0][0]);
    assert!(shown(0.0).value.is_some());
    assert_eq!(
        shown(10.0),
        Figure::default(),
        "the square root is undefined in most noise replicates"
    );
}

/// Most rows lie in the first band (histogram bin). They could all equal its lower end, as zeros often do, so the
/// median's interval must cover the whole band.
#[test]
fn quantile_interval_covers_its_whole_band() {
    let mut spec = spec();
    let column = "x".to_owned();
    let bands = Key::Bands { column, width: 1.0, first: 0, count: 10, times: 1.0 };
    spec.tables = vec![Tally { rows: true, bands: Some(bands), ..Tally::default() }];
    spec.answer = selection(vec![output("median", Formula::Quantile { table: 0, at: 0.5 })]);
    // The total has ten bands and one cell for missing values.
    let mut total = vec![50 * 1024; 11];
    total[0] = 600 * 1024;
    let (low, high) = figure(&spec.answer(&total, noisy(5.0)).unwrap().rows[0][0]).within.unwrap();
    assert!(low == 0.0 && (0.99..1.01).contains(&high), "{low} {high}");
}

#[test]
fn having_order_limit_and_offset_are_applied() {
    let mut spec = by_port();
    let rows = || Formula::Rows { table: 0 };
    let total = total([(50.0, 0.0), (500.0, 0.0), (300.0, 0.0), (0.0, 0.0), (70.0, 0.0)]);
    let group_names = |spec: &QuerySpec| names(&spec.answer(&total, noisy(0.0)).unwrap());
    let order = |formula, descending| Order { formula, descending, missing_first: false };
    spec.answer.order = vec![order(rows(), true)];
    assert_eq!(group_names(&spec), ["JFK", "LGA", MISSING, "EWR"]);
    spec.answer.order = vec![order(Formula::Group(0), true)];
    assert_eq!(
        group_names(&spec),
        ["LGA", "JFK", "EWR", MISSING],
        "NULL sorts last in both directions"
    );
    spec.answer.order[0].missing_first = true;
    (spec.answer.limit, spec.answer.offset) = (Some(2), 1);
    assert_eq!(group_names(&spec), ["LGA", "JFK"]);
    (spec.answer.limit, spec.answer.offset) = (None, 0);
    let above_minimum = |minimum| Having::Compare {
        left: rows(),
        is: Comparison::Greater,
        right: Formula::Number(minimum),
    };
    let missing = Having::Missing(Formula::Group(0));
    spec.answer.having =
        Some(Having::All(vec![above_minimum(60.0), Having::Not(Box::new(missing))]));
    assert_eq!(group_names(&spec), ["LGA", "JFK"]);
    let divided = Formula::Combined {
        left: Box::new(rows()),
        by: Operator::Over,
        right: Box::new(Formula::Number(0.0)),
    };
    let null_comparison = Having::Compare { left: divided, is: Comparison::Less, right: rows() };
    spec.answer.having =
        Some(Having::Any(vec![null_comparison.clone(), Having::Not(Box::new(null_comparison))]));
    assert!(
        group_names(&spec).is_empty(),
        "a comparison with NULL and its negation are both unknown"
    );
}

#[test]
fn total_of_the_wrong_length_is_rejected() {
    assert!(spec().answer(&[1, 2], noisy(1.0)).is_err());
    let nothing = QuerySpec { tables: Vec::new(), ..spec() };
    assert!(nothing.answer(&[], noisy(1.0)).is_err());
}

#[test]
fn expected_margins_reflect_noise_and_rounding() {
    let margins = spec().expected_margins(10_000.0, noisy(20.0)).unwrap();
    let (count, mean) = (margins[0].unwrap(), margins[1].unwrap());
    assert!((count - 1.96 * 20.0).abs() < 1.5, "{count}");
    // The mean's margin is the sum's margin times half the range of x, divided by the row count.
    assert!((mean / (5.0 * 1.96 * 20.0 / 10_000.0) - 1.0).abs() < 0.05, "{mean}");
    let few = spec().expected_margins(10.0, noisy(20.0)).unwrap();
    assert!(few.iter().all(Option::is_none), "{few:?}");
    // Coarse rounding also widens the interval.
    let coarse = Accuracy { steps: 1.0, deviation: 20.0 };
    let rounded = spec().expected_margins(1e6, coarse).unwrap()[1].unwrap();
    // The noise variance is 20^2, and rounding adds a variance of at most 1/4 per row.
    let combined_deviation = (400.0_f64 + 1e6 / 4.0).sqrt();
    assert!((rounded / (5.0 * 1.96 * combined_deviation / 1e6) - 1.0).abs() < 0.05, "{rounded}");
}

/// In each trial, adds ten agencies' noise shares from the production sampler to a fresh copy of the exact sums. Each
/// interval has about 95 % coverage.
#[test]
fn intervals_reach_their_nominal_coverage() {
    let x = || "x".to_owned();
    let mut spec = spec();
    let of_x = moments(&["x"], &[[1, 0], [2, 0]]);
    let of_both = moments(&["x", "y"], &[[1, 0], [0, 1], [2, 0], [0, 2], [1, 1]]);
    let plain = Tally { rows: true, moments: vec![of_x, of_both], ..Tally::default() };
    let bands = Key::Bands { column: x(), width: 0.5, first: 0, count: 20, times: 1.0 };
    spec.tables = vec![plain, Tally { rows: true, bands: Some(bands), ..Tally::default() }];
    let sum = Formula::Sum { table: 0, column: x() };
    let share = Formula::Combined {
        left: Box::new(sum),
        by: Operator::Over,
        right: Box::new(Formula::Rows { table: 0 }),
    };
    spec.answer = selection(vec![
        output("n", Formula::Rows { table: 0 }),
        output("mean", Formula::Mean { table: 0, column: x() }),
        output("variance", Formula::Variance { table: 0, column: x(), sample: true }),
        output("correlation", Formula::Correlation { table: 0, columns: [x(), "y".into()] }),
        output("share", share),
        output("median", Formula::Quantile { table: 1, at: 0.5 }),
    ]);
    spec.validate().unwrap();
    let thresholds = Thresholds::solve(10, 0.2, 0.2, 3).unwrap();
    let release =
        Release::derive(&spec.release(&thresholds, 10_000, Rules::FromVersion10)).unwrap();
    // Of 5,000 rows, 100 have no x, and the mean of x is 5.5. `u` and `v` are the sums of scaled x and y, and `uu`,
    // `vv` and `uv` are the sums of their squares and products.
    let n = 4900.0;
    let (u, v, uu, vv, uv) = (0.1 * n, 0.2 * n, 0.2 * n, 0.3 * n, 0.15 * n);
    let mut sums = vec![5000.0, 100.0, u, uu, 100.0, u, v, uu, vv, uv];
    sums.extend((0..20).map(|band| if band < 11 { 200.0 } else { 300.0 }));
    sums.push(100.0);
    let noiseless: Vec<i64> = sums.iter().map(|sum| (sum * release.scale) as i64).collect();
    let exact = spec.answer(&noiseless, Accuracy { steps: release.scale, deviation: 0.0 }).unwrap();
    let truth: Vec<f64> = exact.rows[0].iter().map(|shown| figure(shown).value.unwrap()).collect();
    let (sampler, accuracy) = (release.sampler().unwrap(), Accuracy::from_release(&release, 10));
    let mut rng = SecretRng::danger_deterministic([42; 32]);
    let (trials, mut covered) = (1000, vec![0; truth.len()]);
    for _ in 0..trials {
        let mut total = noiseless.clone();
        (0..10).for_each(|_| sampler.add_noise(&mut total, &mut rng));
        let answer = spec.answer(&total, accuracy).unwrap();
        for ((covered, shown), truth) in covered.iter_mut().zip(&answer.rows[0]).zip(&truth) {
            let (low, high) = figure(shown).within.unwrap();
            *covered += i32::from((low..=high).contains(truth));
        }
    }
    assert!(covered.iter().all(|covered| *covered >= 920), "of {trials}: {covered:?}");
    // Intervals are no wider than necessary, except that a quantile's interval is widened by one histogram band.
    assert!(covered[..5].iter().all(|covered| *covered <= 985), "of {trials}: {covered:?}");
}
