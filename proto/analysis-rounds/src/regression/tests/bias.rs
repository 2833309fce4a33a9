//! Designs in which clipping biases a naive private fit: rare exposures, outliers, and persons with many rows.

use super::*;
use crate::Methods;

/// The noise of one round at an epsilon of about 1.
const NOISE: f64 = 16.0;

/// A context in which `x` lies between 0 and `max_x`, and `y` between 0 and `max_y`.
fn bounded_context(max_x: f64, max_y: f64, records_per_person: Option<u32>) -> Context {
    let mut context = context(false, records_per_person);
    context.variables[0].kind = VariableKind::Number { min: 0.0, max: max_y };
    context.variables[1].kind = VariableKind::Number { min: 0.0, max: max_x };
    context
}

/// Fits `y ~ x` with sums that state the given noise but have none, so that only the limits move the estimates.
fn fit_without_draws(family: Family, context: &Context, table: &Table, noise: f64) -> Fit {
    fit_model_without_draws(&model(family, &["x"]), context, table, noise)
}

fn fit_model_without_draws(
    model: &Regression,
    context: &Context,
    table: &Table,
    noise: f64,
) -> Fit {
    let mut sums = Vec::new();
    for _ in 0..model.shape(context).unwrap().rounds {
        sums.push(PublishedSum { values: sum_round(model, context, &sums, table), noise });
    }
    model.fit(context, &sums).unwrap()
}

/// Returns 25,000 rows, of which 500 have `x = dose`. The event has a share of 6 % among those, and 3 % otherwise.
fn rare_exposure(dose: f64) -> Table {
    let row = |index: u32| {
        let is_exposed = index < 500;
        let has_event = index % 100 < if is_exposed { 6 } else { 3 };
        let time = if has_event { f64::from(1 + index / 100 % 5 * 2) } else { 10.0 };
        [f64::from(has_event), dose * f64::from(is_exposed), 0.0, time]
    };
    table(&(0..25_000).map(row).collect::<Vec<Row>>(), 1)
}

#[test]
fn a_rare_exposure_keeps_its_effect_however_it_is_coded() {
    for family in [Family::Logistic, Family::Poisson, Family::Cox] {
        for (dose, bound) in [(1.0, 1.0), (30.0, 100.0)] {
            let context = bounded_context(bound, 1.0, None);
            let fit = fit_without_draws(family, &context, &rare_exposure(dose), NOISE);
            // The log odds, rate and hazard ratios all lie between 0.70 and 0.73.
            let term = fit.terms.last().unwrap();
            assert!((term.value * dose - 0.715).abs() < 0.06, "{family:?}, {dose}: {term:?}");
            assert_eq!(term.bias, None, "{family:?}, {dose}");
        }
    }
}

#[test]
fn the_older_methods_miss_a_rare_exposure_and_say_so() {
    let context = Context { methods: Methods::Version13, ..bounded_context(1.0, 1.0, None) };
    let fit = fit_without_draws(Family::Logistic, &context, &rare_exposure(1.0), NOISE);
    assert!(fit.terms[1].value < 0.3, "{fit:?}");
    assert_eq!([fit.terms[0].bias, fit.terms[1].bias], [None, Some(Bias::Unchecked)]);
}

#[test]
fn noise_in_one_empty_bin_of_norms_leaves_the_intervals_as_they_are() {
    let (model, context) = (model(Family::Logistic, &["x"]), bounded_context(1.0, 1.0, None));
    let table = rare_exposure(1.0);
    // The fifth round measures the histogram of norms.
    let error = |last_bin: f64| {
        let mut sums = Vec::new();
        for round in 0..model.shape(&context).unwrap().rounds {
            let mut values = sum_round(&model, &context, &sums, &table);
            if round == 4 {
                values[scores::NORM_BINS - 4] += last_bin * NOISE;
            }
            sums.push(PublishedSum { values, noise: NOISE });
        }
        model.fit(&context, &sums).unwrap().covariance[(0, 0)].sqrt()
    };
    assert_eq!(error(4.0), error(0.0));
    assert!(error(5.0) > 2.0 * error(0.0));
}

/// Fits a linear model to 10,000 rows with an outcome near 10 that is at most `bound`. The first `count` are `outlier`.
fn fit_outliers(outlier: Row, count: usize, bound: f64) -> Fit {
    let mut random = Random(12);
    let row = |_| {
        let x = 5.0 + random.normal();
        [5.0 + x + random.normal(), x, 0.0, 1.0]
    };
    let mut rows: Vec<Row> = (0..10_000).map(row).collect();
    rows[..count].fill(outlier);
    fit_without_draws(Family::Linear, &bounded_context(100.0, bound, None), &table(&rows, 1), NOISE)
}

#[test]
fn outliers_that_the_histogram_misses_widen_the_interval() {
    let fit = fit_outliers([110.0, 5.0, 0.0, 1.0], 25, 120.0);
    // The outliers raise the mean outcome at `x = 5` from 10 to 10.25.
    let variance = crate::linear_algebra::dot(&fit.covariance.apply(&[1.0, 5.0]), &[1.0, 5.0]);
    let error = fit.terms[0].value + 5.0 * fit.terms[1].value - 10.25;
    assert!(error < -0.2 && error.abs() < Z_95 * variance.sqrt(), "{error}, {fit:?}");
    assert_eq!(fit.terms[0].bias, Some(Bias::Outliers));
}

#[test]
fn wrong_values_of_an_input_are_reported_for_its_term() {
    let fit = fit_outliers([10.0, 99.0, 0.0, 1.0], 30, 20.0);
    assert_eq!(fit.terms[1].bias, Some(Bias::Outliers), "{fit:?}");
}

#[test]
fn outliers_too_few_to_be_found_are_reported_from_the_bounds() {
    let bias = |count, bound| fit_outliers([bound, 5.0, 0.0, 1.0], count, bound).terms[1].bias;
    assert_eq!(bias(4, 500.0), Some(Bias::WideBounds));
    assert_eq!(bias(0, 40.0), None);
}

/// Fits a linear model of `effect(x)` to 20,000 rows with `x = exp(spread z)` for a normal `z`, capped at its bound
/// `max_x`. Returns the fit and the slope of least squares.
fn fit_skewed_input(spread: f64, max_x: f64, effect: fn(f64) -> f64) -> (Fit, f64) {
    let mut random = Random(16);
    let row = |_| {
        let x = libm::exp(spread * random.normal()).min(max_x);
        [5.0 + effect(x) + random.normal(), x, 0.0, 1.0]
    };
    let rows: Vec<Row> = (0..20_000).map(row).collect();
    let mean = rows.iter().map(|row| row[1]).sum::<f64>() / rows.len() as f64;
    let product = |column: usize| rows.iter().map(|row| row[column] * (row[1] - mean)).sum::<f64>();
    let context = bounded_context(max_x, 50.0, None);
    (fit_without_draws(Family::Linear, &context, &table(&rows, 1), NOISE), product(0) / product(1))
}

#[test]
fn a_curved_effect_of_a_skewed_input_widens_the_interval() {
    let (fit, exact) = fit_skewed_input(1.1, 200.0, |x| 2.0 * x.sqrt());
    let (error, standard_error) = (fit.terms[1].value - exact, fit.covariance[(1, 1)].sqrt());
    assert!(error > 0.04 * exact && error < Z_95 * standard_error, "{exact}, {fit:?}");
    assert_eq!(fit.terms[1].bias, Some(Bias::ExtremeValues));
}

#[test]
fn a_strong_curved_effect_is_reported_although_the_bound_is_close() {
    let (fit, exact) = fit_skewed_input(1.0, 30.0, |x| 7.0 * x.sqrt());
    let (error, standard_error) = (fit.terms[1].value - exact, fit.covariance[(1, 1)].sqrt());
    assert!(error.abs() < Z_95 * standard_error, "{exact}, {fit:?}");
    assert_eq!(fit.terms[1].bias, Some(Bias::ExtremeValues));
}

#[test]
fn an_input_without_a_long_tail_gets_no_allowance_however_wide_its_bounds() {
    let (fit, exact) = fit_skewed_input(0.25, 200.0, |x| 4.0 * x);
    assert!((fit.terms[1].value - exact).abs() < 0.01 * exact, "{exact}, {fit:?}");
    assert_eq!(fit.terms[1].bias, None);
}

#[test]
fn weights_too_few_to_be_found_are_reported_from_their_bound() {
    let bias = |bound: f64| {
        let mut random = Random(17);
        let row = |index: u32| {
            let x = 5.0 + random.normal();
            [5.0 + x + random.normal(), x, 0.0, if index < 4 { bound } else { 1.0 }]
        };
        let rows: Vec<Row> = (0..10_000).map(row).collect();
        let mut context = bounded_context(10.0, 20.0, None);
        context.variables[3].kind = VariableKind::Number { min: 0.0, max: bound };
        let weight = Some(context.variables[3].name.clone());
        let model = Regression { weight, ..model(Family::Linear, &["x"]) };
        fit_model_without_draws(&model, &context, &table(&rows, 1), NOISE).terms[1].bias
    };
    assert_eq!([bias(10.0), bias(400.0)], [None, Some(Bias::WideWeights)]);
}

/// Fits a logistic model to 10,000 rows. The first `heavy` have this `weight` and an event rate of `percent`, and the
/// others have the weight 1 and a rate of 5 %.
fn fit_heavy_rows(heavy: u32, weight: f64, percent: u32, bound: f64) -> Fit {
    let row = |index: u32| {
        let (weight, percent) = if index < heavy { (weight, percent) } else { (1.0, 5) };
        [f64::from(index / 2 % 100 < percent), f64::from(index % 2), 0.0, weight]
    };
    let mut context = bounded_context(1.0, 1.0, None);
    context.variables[3].kind = VariableKind::Number { min: 0.0, max: bound };
    let model = Regression { weight: Some("t".into()), ..model(Family::Logistic, &["x"]) };
    let rows: Vec<Row> = (0..10_000).map(row).collect();
    fit_model_without_draws(&model, &context, &table(&rows, 1), NOISE)
}

#[test]
fn large_weights_are_not_capped_although_their_rows_have_small_residuals() {
    // The weighted rows have 560 events in 17,600. Without weights, the log odds would be -2.98.
    let fit = fit_heavy_rows(400, 20.0, 1, 100.0);
    assert!((fit.terms[0].value - libm::log(560.0 / 17_040.0)).abs() < 0.06, "{fit:?}");
}

#[test]
fn large_weights_that_the_histogram_misses_are_reported_whatever_their_outcomes() {
    assert_eq!(fit_heavy_rows(45, 50.0, 0, 50.0).terms[0].bias, Some(Bias::Outliers));
}

#[test]
fn a_wide_bound_of_the_weights_adds_no_noise_to_the_score() {
    let error = |bound: f64| fit_heavy_rows(400, 2.0, 5, bound).covariance[(1, 1)].sqrt();
    assert!(error(32.0) < 1.2 * error(2.0), "{} against {}", error(32.0), error(2.0));
}

#[test]
fn all_rows_of_a_person_count_towards_a_death_rate() {
    let (mut random, mut persons) = (Random(13), Table::new(0, 4));
    let (mut deaths, mut years) = (0.0, 0.0);
    for person in 0..4000 {
        let life = -10.0 * libm::log(random.uniform());
        let row = |year: u32| {
            let left = life - f64::from(year);
            [f64::from(left <= 1.0), f64::from(person % 2), 0.0, left.min(1.0)]
        };
        let rows: Vec<Row> = (0..life.ceil().min(30.0) as u32).map(row).collect();
        persons.push_unit(rows.as_flattened());
        if person % 2 == 0 {
            (deaths, years) = (deaths + f64::from(life <= 30.0), years + life.min(30.0));
        }
    }
    let context = bounded_context(1.0, 1.0, Some(u32::MAX));
    let fit = fit_without_draws(Family::Poisson, &context, &persons, 5.0);
    assert!((fit.terms[0].value - libm::log(deaths / years)).abs() < 0.005, "{fit:?}");
}

#[test]
fn persons_with_one_to_hundreds_of_correlated_rows_get_the_clustered_fit() {
    let (mut random, mut persons) = (Random(14), Table::new(0, 4));
    for person in 0..3000 {
        // Persons with many rows have higher outcomes, so limiting them would lower the intercept.
        let size = libm::exp(1.5 + 1.3 * random.normal()).ceil().min(400.0);
        let level = 5.0 + 0.3 * libm::log(size) + random.normal();
        let row = |_| [level + random.normal(), f64::from(person % 2), 0.0, 1.0];
        persons.push_unit((0..size as u32).map(row).collect::<Vec<Row>>().as_flattened());
    }
    let (model, context) =
        (model(Family::Linear, &["x"]), bounded_context(1.0, 15.0, Some(u32::MAX)));
    let exact_context = Context { is_exact: true, ..context.clone() };
    let sums = publish(&model, &exact_context, &persons, 0.0, &mut random);
    let exact = model.fit(&exact_context, &sums).unwrap();
    let fit = fit_without_draws(Family::Linear, &context, &persons, 1.0);
    for term in 0..2 {
        let [error, exact_error] = [&fit, &exact].map(|fit| fit.covariance[(term, term)].sqrt());
        assert!((fit.terms[term].value - exact.terms[term].value).abs() < 0.5 * error, "{fit:?}");
        assert!((0.9..1.6).contains(&(error / exact_error)), "{error} against {exact_error}");
    }
}

#[test]
fn the_counts_of_extreme_units_stay_within_a_norm_of_one() {
    for methods in [Methods::Version14, Methods::Version15] {
        assert_extreme_counts_are_bounded(methods);
    }
}

fn assert_extreme_counts_are_bounded(methods: Methods) {
    let (model, context) = (
        model(Family::Linear, &["x"]),
        Context { methods, ..bounded_context(1e4, 1e4, Some(u32::MAX)) },
    );
    let mut random = Random(15);
    let rows: Vec<Row> =
        (0..2000).map(|_| [5.0 + random.normal(), 5.0 + random.normal(), 0.0, 1.0]).collect();
    let sums = publish(&model, &context, &table(&rows, 1), 0.001, &mut random);
    let mut rounds_with_counts = 0;
    for round in 0..sums.len() {
        let (program, mut largest_count) = (model.round(&context, &sums[..round]), 0.0_f64);
        for step in 0..300 {
            let far = 5.0 + libm::exp2(f64::from(step / 3) / 7.0);
            let row = [[far, 5.0, 0.0, 1.0], [5.0, far, 0.0, 1.0], [far, far, 0.0, 1.0]]
                [step as usize % 3];
            let copies = vec![row; 1 + step as usize % 7];
            let (unit, length) = (table(&copies, copies.len()), sums[round].values.len());
            let values = sum_units(&*program, &unit, length, Sensitivity::Unbounded);
            assert!(crate::linear_algebra::dot(&values, &values) < 1.0 + 1e-9, "{round}: {row:?}");
            let counts = values.iter().skip(scores::length(2));
            largest_count = counts.fold(largest_count, |largest, count| largest.max(*count));
        }
        rounds_with_counts += usize::from(largest_count > 0.6);
    }
    assert!(rounds_with_counts >= 12, "{rounds_with_counts}");
}
