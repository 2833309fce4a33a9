//! Fits with splines: against R without noise, and against the fit without noise.

use super::*;
use crate::linear_algebra::{Matrix, dot};

/// The noise of a round at an epsilon of 1.
const NOISE: f64 = 17.0;

fn open(basis: Basis, knot_count: usize) -> Spline {
    Spline { basis, knot_count, interior: Vec::new(), boundary: None }
}

/// Returns a model whose only input is a spline of `column`.
fn spline_model(family: Family, column: &str, spline: Spline) -> Regression {
    let mut model = model(family, &[column]);
    let term = |column: usize| vec![Factor { input: 0, level: Some(column) }];
    model.terms = (0..spline.column_count()).map(term).collect();
    model.inputs[0].spline = Some(spline);
    model
}

fn fit_noisily(model: &Regression, context: &Context, rows: &[Row], random: &mut Random) -> Fit {
    model.fit(context, &publish(model, context, &table(rows, 1), NOISE, random)).unwrap()
}

fn knots(fit: &Fit) -> Vec<f64> {
    fit.splines[0].spline.knots().unwrap()
}

fn terms_at(predictor: &Predictor, x: f64) -> Vec<f64> {
    let value = |factor: &Factor| predictor.factor(*factor, &[0.0, x], 0).unwrap();
    predictor.terms().iter().map(|term| term.iter().map(value).product()).collect()
}

/// Returns the inverse Fisher information of a Poisson fit to rows with equal exposures.
fn poisson_covariance(model: &Regression, context: &Context, fit: &Fit, rows: &[Row]) -> Matrix {
    let predictor = Predictor::new(&model.with_knots(&fit.splines), context).unwrap();
    let values: Vec<f64> = fit.terms.iter().map(|term| term.value).collect();
    let mut information = Matrix::diagonal(values.len(), 0.0);
    for row in rows {
        let terms = terms_at(&predictor, row[1]);
        let products = Matrix::from_fn(terms.len(), |a, b| terms[a] * terms[b]);
        information = information.plus(libm::exp(dot(&terms, &values)), &products);
    }
    // The intercept's information is the sum of the fitted means, which equals the number of events.
    let exposure = rows.iter().map(|row| row[0]).sum::<f64>() / information[(0, 0)];
    information.map_eigenvalues(|value| 1.0 / (exposure * value))
}

/// Returns the curve's change between two values of `x`, and its standard error.
fn change(model: &Regression, context: &Context, fit: &Fit, [from, to]: [f64; 2]) -> (f64, f64) {
    let predictor = Predictor::new(&model.with_knots(&fit.splines), context).unwrap();
    let [from, to] = [from, to].map(|x| terms_at(&predictor, x));
    let weights: Vec<f64> = to.iter().zip(from).map(|(to, from)| to - from).collect();
    let values: Vec<f64> = fit.terms.iter().map(|term| term.value).collect();
    (dot(&weights, &values), dot(&weights, &fit.covariance.apply(&weights)).sqrt())
}

/// Returns 400 rows that R can compute too, with the same values in `x` and `z`.
fn known_rows() -> Vec<Row> {
    let row = |index: u32| {
        let x = f64::from(index * 37 % 101) / 10.0 - 5.0 + f64::from(index % 7) / 100.0;
        let x = x * x.abs() / 4.0;
        let risk = 1.0 / (1.0 + libm::exp(1.0 - x * x / 12.0));
        [f64::from(f64::from(index * 53 % 97) / 97.0 < risk), x, x, 1.0]
    };
    (0..400).map(row).collect()
}

/// Draws a row in which `effect` is added to the linear predictor.
fn draw(family: Family, x: f64, effect: f64, random: &mut Random) -> Row {
    let uniform = random.uniform();
    match family {
        Family::Linear => [(0.3 + 0.05 * effect + 0.2 * uniform).clamp(0.0, 1.0), x, 0.0, 1.0],
        Family::Logistic => {
            [f64::from(uniform < 1.0 / (1.0 + libm::exp(1.5 - effect))), x, 0.0, 1.0]
        }
        Family::Poisson => [f64::from(uniform < 0.12 * libm::exp(effect)), x, 0.0, 30.0],
        Family::Cox => {
            let (time, end) = (-libm::log(uniform) * libm::exp(-effect), 0.8 * random.uniform());
            [f64::from(time < end), x, 0.0, 100.0 * time.min(end)]
        }
    }
}

#[track_caller]
fn assert_near(found: &[f64], expected: &[f64], tolerance: f64) {
    assert_eq!(found.len(), expected.len());
    assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < tolerance), "{found:?}");
}

#[test]
fn knots_coefficients_and_standard_errors_are_those_of_r() {
    // glm(y ~ ns(x, df = 3), binomial), with sandwich::sandwich. The bounds of z are 10^8 times too wide.
    for (column, tolerance) in [("x", 1e-5), ("z", 1e-3)] {
        let model = spline_model(Family::Logistic, column, open(Basis::Ns, 4));
        let fit = fit_exactly(&model, &known_rows(), 1).unwrap();
        assert_near(&knots(&fit), &[-6.25, -0.680625, 0.748225, 6.375625], tolerance);
        let values: Vec<f64> = fit.terms.iter().map(|term| term.value).collect();
        assert_near(&values, &[2.047544, -1.6320825, -4.2958623, 1.0265563], tolerance);
        let errors: Vec<f64> = (0..4).map(|term| fit.covariance[(term, term)].sqrt()).collect();
        assert_near(&errors, &[0.5522438, 0.4799435, 1.2602246, 0.5269384], tolerance);
        assert_eq!(fit.terms[3].name, format!("ns({column})3"));
    }
    let model = spline_model(Family::Logistic, "x", open(Basis::Rcs, 4));
    let fit = fit_exactly(&model, &known_rows(), 1).unwrap();
    assert_near(&knots(&fit), &[-5.02550125, -0.55764125, 0.59333625, 5.18134375], 1e-8);
}

#[test]
fn a_noisy_curve_agrees_with_the_exact_one_in_every_family() {
    let (mut random, context) = (Random(11), context(false, None));
    for family in FAMILIES {
        let row = |_| {
            let x = random.normal();
            draw(family, x, 0.25 * x * x - 0.2 * x, &mut random)
        };
        let rows: Vec<Row> = (0..12_000).map(row).collect();
        let model = spline_model(family, "x", open(Basis::Rcs, 4));
        let noisy = fit_noisily(&model, &context, &rows, &mut random);
        assert_near(&knots(&noisy), &[-1.645, -0.385, 0.385, 1.645], 0.25);
        assert!(noisy.terms.iter().all(|term| term.withheld.is_none()), "{family:?}");
        let mut exact = fit_exactly(&model.with_knots(&noisy.splines), &rows, 1).unwrap();
        // The input is normal, so there is no long tail to allow for, although a rate rises steeply towards wide bounds.
        assert!(noisy.terms.iter().all(|term| term.bias.is_none()), "{family:?}");
        if family == Family::Poisson {
            // Counts of 0 or 1 are underdispersed, which narrows the exact sandwich band. A noisy fit assumes a dispersion
            // of at least 1, so it is compared with the exact band at that dispersion.
            exact.covariance = poisson_covariance(&model, &context, &exact, &rows);
        }
        for x in [-2.0, -1.0, 1.0, 2.0] {
            let [(found, error), (expected, exact_error)] =
                [&noisy, &exact].map(|fit| change(&model, &context, fit, [0.0, x]));
            assert!(
                (found - expected).abs() < 3.0 * error,
                "{family:?} at {x}: {found}, {expected}, {error}"
            );
            assert!(
                (1.0..2.5).contains(&(error / exact_error)),
                "{family:?} at {x}: {error}, {exact_error}"
            );
        }
    }
}

#[test]
fn a_tail_with_few_events_and_a_long_tail_leave_a_usable_curve() {
    let mut random = Random(11);
    let age = |random: &mut Random| (random.normal() * 12.0 + 60.0).max(0.0);
    let pay = |random: &mut Random| 30.0 * libm::exp(random.normal());
    type Case = (Spline, f64, fn(&mut Random) -> f64, fn(f64) -> f64, [f64; 2]);
    let cases: [Case; 2] = [
        (open(Basis::Rcs, 5), 120.0, age, |age| (age - 60.0) / 12.0, [50.0, 70.0]),
        (open(Basis::Ns, 4), 1e4, pay, |pay| 0.6 * libm::log(pay / 30.0), [10.0, 100.0]),
    ];
    for (spline, max, sample, effect, values) in cases {
        let mut context = context(false, None);
        context.variables[1].kind = VariableKind::Number { min: 0.0, max };
        let row = |_| {
            let x = sample(&mut random).min(max);
            draw(Family::Logistic, x, effect(x), &mut random)
        };
        let rows: Vec<Row> = (0..10_000).map(row).collect();
        let model = spline_model(Family::Logistic, "x", spline);
        let fit = fit_noisily(&model, &context, &rows, &mut random);
        assert!(fit.terms[1..].iter().all(|term| term.withheld.is_none()), "{:?}", fit.terms);
        let (found, error) = change(&model, &context, &fit, values);
        let truth = effect(values[1]) - effect(values[0]);
        assert!(error < 0.3 && (found - truth).abs() < 3.0 * error, "{found}, {truth}, {error}");
    }
}

#[test]
fn only_the_part_of_a_spline_beyond_the_records_is_withheld() {
    let mut random = Random(6);
    let row = |_| draw(Family::Logistic, random.uniform(), 0.0, &mut random);
    let rows: Vec<Row> = (0..6000).map(row).collect();
    let spline = Spline::from_knots(Basis::Rcs, &[0.2, 3.0, 5.0, 7.0]);
    let model = spline_model(Family::Logistic, "x", spline);
    let fit = fit_noisily(&model, &context(false, None), &rows, &mut random);
    let withheld: Vec<bool> = fit.terms.iter().map(|term| term.withheld.is_some()).collect();
    assert_eq!(withheld, [false, false, false, true]);
    let (found, error) = change(&model, &context(false, None), &fit, [0.1, 0.9]);
    assert!(error < 0.3 && found.abs() < 3.0 * error, "{found}, {error}");
}

#[test]
fn knots_leave_a_value_that_most_records_share() {
    let mut random = Random(7);
    let row = |_| {
        let x = (20.0 * random.uniform() - 14.0).max(0.0);
        draw(Family::Linear, x, x.sqrt(), &mut random)
    };
    let rows: Vec<Row> = (0..10_000).map(row).collect();
    let model = spline_model(Family::Linear, "x", open(Basis::Rcs, 4));
    let noisy = fit_noisily(&model, &context(false, None), &rows, &mut random);
    for fit in [noisy, fit_exactly(&model, &rows, 1).unwrap()] {
        assert!(fit.splines[0].has_moved_knots && knots(&fit)[1] > 0.2, "{:?}", fit.splines);
        assert!(fit.terms.iter().all(|term| term.withheld.is_none()));
    }
}

#[test]
fn no_person_exceeds_the_sensitivity_of_the_histograms() {
    let mut model = spline_model(Family::Linear, "x", open(Basis::Ns, 2));
    model.inputs.push(Input { quantity: Quantity::from_column("t"), ..model.inputs[0].clone() });
    model.terms.push(vec![Factor { input: 1, level: Some(0) }]);
    let context = context(false, Some(u32::MAX));
    let squared_norm = |rows: &[Row]| {
        let sum = sum_round(&model, &context, &[], &table(rows, rows.len()));
        dot(&sum, &sum)
    };
    let (row, unusable) = ([0.5, 1.0, 0.0, 1.0], [f64::NAN, 1.0, 0.0, 1.0]);
    assert!((squared_norm(&[row, unusable, row, row]) - 1.0).abs() < 1e-12);
    assert!((squared_norm(&[row, [0.5, 8.0, 0.0, 100.0]]) - 0.5).abs() < 1e-12);
    assert_eq!(squared_norm(&[unusable]), 0.0);
}

#[test]
fn corrupt_histograms_cause_no_panic() {
    let mut random = Random(9);
    let rows = table(&known_rows()[..40], 1);
    let splines =
        [open(Basis::Ns, 4), open(Basis::Rcs, 12), Spline::from_knots(Basis::Ns, &[0.0, 1.0])];
    for (spline, is_exact) in splines.iter().flat_map(|spline| [(spline, true), (spline, false)]) {
        let (model, context) =
            (spline_model(Family::Linear, "z", spline.clone()), context(is_exact, None));
        let Shape { rounds, length } = model.shape(&context).unwrap();
        for scale in [0.0, 1.0, 1e300, f64::NAN] {
            let mut sums = Vec::new();
            for _ in 0..rounds {
                if sums.len() <= model.knot_rounds(&context) + 1 {
                    sum_round(&model, &context, &sums, &rows);
                }
                let values = (0..length).map(|_| scale * (random.uniform() - 0.4)).collect();
                sums.push(PublishedSum { values, noise: f64::from(!is_exact) });
            }
            let _ = model.fit(&context, &sums);
        }
    }
}

#[test]
fn a_spline_needs_all_its_columns() {
    let mut model = spline_model(Family::Linear, "x", open(Basis::Ns, 4));
    assert!(Predictor::new(&model, &context(false, None)).is_err());
    model.terms.pop();
    assert!(model.shape(&context(false, None)).unwrap_err().0.contains("all columns of a spline"));
    model.terms[0][0].level = Some(3);
    assert!(model.shape(&context(false, None)).is_err());
}
