//! End-to-end fits on in-memory rows: against reference results, with noise, and with corrupt sums.

mod bias;
mod splines;
mod stratified;
mod withholding;

use super::*;
use crate::distributions::Z_95;
use crate::{Sensitivity, Variable, VariableKind, sum_units};

/// The outcome `y`, the inputs `x` and `z`, and `t`, which serves as the time, the exposure or the weight.
pub(super) type Row = [f64; 4];

/// A linear congruential generator for reproducible test data.
pub(crate) struct Random(pub u64);

impl Random {
    pub fn uniform(&mut self) -> f64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
    }

    pub fn normal(&mut self) -> f64 {
        (-2.0 * libm::log(self.uniform())).sqrt()
            * libm::cos(std::f64::consts::TAU * self.uniform())
    }
}

const FAMILIES: [Family; 4] = [Family::Linear, Family::Logistic, Family::Poisson, Family::Cox];

pub(crate) fn model(family: Family, columns: &[&str]) -> Regression {
    let (outcome, time) = (Quantity::from_column("y"), Quantity::from_column("t"));
    let response = match family {
        Family::Linear => Response::Linear { outcome },
        Family::Logistic => Response::Logistic { outcome },
        Family::Poisson => Response::Poisson { outcome, exposure: Some(time) },
        Family::Cox => Response::Cox { time, event: outcome },
    };
    let inputs = columns
        .iter()
        .map(|name| Input {
            quantity: Quantity::from_column(name),
            levels: Vec::new(),
            spline: None,
        })
        .collect();
    let terms = (0..columns.len()).map(|input| vec![Factor { input, level: None }]).collect();
    Regression {
        response,
        inputs,
        terms,
        intercept: true,
        weight: None,
        agency_effects: false,
        cox: CoxOptions::default(),
    }
}

pub(super) fn context(is_exact: bool, records_per_person: Option<u32>) -> Context {
    let bounds = [("y", 0.0, 1.0), ("x", -8.0, 8.0), ("z", -1e9, 1e9), ("t", 0.0, 100.0)];
    let variables = bounds.map(|(name, min, max)| Variable {
        name: name.into(),
        kind: VariableKind::Number { min, max },
    });
    Context {
        variables: variables.into(),
        agencies: vec!["north".into()],
        records_per_person,
        is_exact,
        methods: crate::Methods::Version15,
    }
}

pub(super) fn table(rows: &[Row], rows_per_unit: usize) -> Table {
    let mut table = Table::new(0, 4);
    rows.chunks(rows_per_unit).for_each(|unit| table.push_unit(unit.as_flattened()));
    table
}

/// Returns the sum of the round that follows the `earlier` sums. The summation does not clip the privacy units'
/// vectors, so the tests see the vectors exactly as the regression computes them.
pub(super) fn sum_round(
    model: &Regression,
    context: &Context,
    earlier: &[PublishedSum],
    table: &Table,
) -> Vec<f64> {
    sum_units(
        &*model.round(context, earlier),
        table,
        model.shape(context).unwrap().length,
        Sensitivity::Unbounded,
    )
}

/// Runs all rounds and returns their sums, with Gaussian noise of standard deviation `noise`.
pub(super) fn publish(
    model: &Regression,
    context: &Context,
    table: &Table,
    noise: f64,
    random: &mut Random,
) -> Vec<PublishedSum> {
    let mut sums = Vec::new();
    for _ in 0..model.shape(context).unwrap().rounds {
        let mut values = sum_round(model, context, &sums, table);
        if noise > 0.0 {
            values.iter_mut().for_each(|value| *value += noise * random.normal());
        }
        sums.push(PublishedSum { values, noise });
    }
    sums
}

fn fit_exactly(model: &Regression, rows: &[Row], rows_per_unit: u32) -> Result<Fit, AnalysisError> {
    let context = context(true, (rows_per_unit > 1).then_some(rows_per_unit));
    model.fit(
        &context,
        &publish(model, &context, &table(rows, rows_per_unit as usize), 0.0, &mut Random(0)),
    )
}

/// Draws rows in which `x` has the coefficient 0.5 (0.05 in the linear model), and `z` has no effect.
fn draw_rows(family: Family, count: usize, random: &mut Random) -> Vec<Row> {
    let row = |_| {
        let (x, z, uniform_draw) =
            (random.normal(), 1e6 + 1e-3 * random.normal(), random.uniform());
        match family {
            Family::Linear => [0.4 + 0.05 * x + 0.2 * uniform_draw, x, z, 1.0],
            Family::Logistic => {
                [f64::from(uniform_draw < 1.0 / (1.0 + libm::exp(1.0 - 0.5 * x))), x, z, 1.0]
            }
            Family::Poisson => [f64::from(uniform_draw < 0.15 * libm::exp(0.5 * x)), x, z, 30.0],
            Family::Cox => {
                let (time, censoring_time) = (
                    libm::pow(libm::log(uniform_draw) * libm::exp(-0.5 * x), 2.0),
                    3.0 * random.uniform(),
                );
                [f64::from(time < censoring_time), x, z, time.min(censoring_time)]
            }
        }
    };
    (0..count).map(row).collect()
}

#[test]
fn cox_matches_the_published_fit_of_the_leukaemia_trial() {
    // Freireich's 6-MP trial, with censored times negative. Efron's method gives a log hazard ratio of 1.5721 for the
    // control arm.
    let treated =
        [-6, 6, 6, 6, 7, -9, -10, 10, -11, 13, 16, -17, -19, -20, 22, 23, -25, -32, -32, -34, -35];
    let control = [1, 1, 2, 2, 3, 4, 4, 5, 5, 8, 8, 8, 8, 11, 11, 12, 12, 15, 17, 22, 23];
    let arm = |times: [i32; 21], x: f64| {
        times.map(|time| [f64::from(time > 0), x, 0.0, f64::from(time.abs())])
    };
    let fit = fit_exactly(
        &model(Family::Cox, &["x"]),
        &[arm(treated, 0.0), arm(control, 1.0)].concat(),
        1,
    )
    .unwrap();
    assert!((fit.terms[0].value - 1.5721).abs() < 1e-4, "{fit:?}");
    assert_eq!(fit.counts.events, Some(30.0));
}

#[test]
fn copies_of_a_persons_row_change_neither_estimates_nor_standard_errors() {
    for family in [Family::Linear, Family::Logistic, Family::Poisson] {
        let (model, rows) = (model(family, &["x", "z"]), draw_rows(family, 200, &mut Random(1)));
        let copies: Vec<Row> = rows.iter().flat_map(|row| [*row; 3]).collect();
        let [single, clustered] =
            [fit_exactly(&model, &rows, 1), fit_exactly(&model, &copies, 3)].map(Result::unwrap);
        for term in 1..3 {
            let variance = single.covariance[(term, term)];
            assert!(
                (single.terms[term].value - clustered.terms[term].value).abs()
                    < 1e-5 * variance.sqrt()
            );
            assert!(
                (clustered.covariance[(term, term)] / variance - 1.0).abs() < 1e-4,
                "{family:?}"
            );
        }
    }
}

#[test]
fn integer_weights_match_duplicated_rows() {
    let mut rows = draw_rows(Family::Logistic, 200, &mut Random(2));
    rows.iter_mut().for_each(|row| row[3] = 1.0 + f64::from(row[1] > row[0]));
    let copies: Vec<Row> = rows.iter().flat_map(|row| vec![*row; row[3] as usize]).collect();
    let plain = model(Family::Logistic, &["x"]);
    let weighted = Regression { weight: Some("t".into()), ..plain.clone() };
    let [expected, found] =
        [fit_exactly(&plain, &copies, 1), fit_exactly(&weighted, &rows, 1)].map(Result::unwrap);
    assert!((expected.terms[1].value - found.terms[1].value).abs() < 1e-7);
}

#[test]
fn fit_errors_name_the_offending_terms() {
    let error = |change: fn(&mut Row)| {
        let mut rows = draw_rows(Family::Logistic, 200, &mut Random(3));
        rows.iter_mut().for_each(change);
        fit_exactly(&model(Family::Logistic, &["x", "z"]), &rows, 1).unwrap_err().0
    };
    for (message, expected) in [
        (error(|row| row[0] = f64::from(row[1] > 0.0)), "separation by x"),
        (error(|row| row[2] = row[0] * f64::from(row[1] > 1.0)), "separation by z:"),
        (error(|row| row[2] = 3.0 * row[1] + 1.0), "z is collinear with x"),
        (error(|row| row[2] = 0.1), "z: constant"),
        (error(|row| row[0] = 1.0), "the outcome is the same"),
        (error(|row| row[1] = f64::NAN), "only 0 usable rows"),
    ] {
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn private_standard_errors_match_the_empirical_spread() {
    let (mut random, context) = (Random(4), context(false, None));
    let mut mean_squared_z = 0.0;
    for family in FAMILIES.repeat(10) {
        let (model, rows) = (model(family, &["x"]), draw_rows(family, 1500, &mut random));
        let fit = model
            .fit(&context, &publish(&model, &context, &table(&rows, 1), 3.0, &mut random))
            .unwrap();
        let (slope, truth) =
            (fit.terms.len() - 1, if family == Family::Linear { 0.05 } else { 0.5 });
        let z_score = (fit.terms[slope].value - truth) / fit.covariance[(slope, slope)].sqrt();
        assert!(z_score.abs() < 2.0 * Z_95, "{family:?}: {fit:?}");
        mean_squared_z += z_score * z_score / 40.0;
    }
    assert!((0.5..1.6).contains(&mean_squared_z), "{mean_squared_z}");
}

#[test]
fn an_extreme_person_has_a_norm_of_at_most_one_in_every_round() {
    for methods in [crate::Methods::Version14, crate::Methods::Version15] {
        assert_extreme_person_is_bounded(methods);
    }
}

fn assert_extreme_person_is_bounded(methods: crate::Methods) {
    let context = Context { methods, ..context(false, Some(50)) };
    for family in FAMILIES {
        let model = Regression { weight: Some("t".into()), ..model(family, &["x", "z"]) };
        let sums = publish(
            &model,
            &context,
            &table(&draw_rows(family, 400, &mut Random(5)), 2),
            0.1,
            &mut Random(6),
        );
        for round in 0..sums.len() {
            let squares = [[1.0, 1e9], [0.0, 1e9], [1.0, -1e9], [0.0, -1e9]].map(|[y, z]| {
                let values = sum_round(
                    &model,
                    &context,
                    &sums[..round],
                    &table(&[[y, 8.0, z, 100.0]; 50], 50),
                );
                values.iter().map(|value| value * value).sum::<f64>()
            });
            let largest = squares.into_iter().fold(0.0, f64::max);
            assert!(
                largest > 0.3 && largest < 1.0 + 1e-9,
                "{family:?}, round {round}: {squares:?}"
            );
        }
    }
}

#[test]
fn arbitrary_sums_cause_no_panic() {
    let mut random = Random(7);
    for (family, is_exact) in
        FAMILIES.into_iter().flat_map(|family| [(family, false), (family, true)])
    {
        let (model, context) = (model(family, &["x", "z"]), context(is_exact, None));
        let rows = table(&draw_rows(family, 30, &mut random), 1);
        let honest = publish(&model, &context, &rows, f64::from(!is_exact), &mut random);
        for (corrupt_round, scale) in (0..7).flat_map(|corrupt_round| {
            [0.0, 1e3, 1e300, f64::NAN].map(|scale| (corrupt_round, scale))
        }) {
            let mut sums = honest.clone();
            sums[corrupt_round]
                .values
                .iter_mut()
                .for_each(|value| *value = scale * (random.uniform() - 0.4));
            sum_round(&model, &context, &sums[..=corrupt_round], &rows);
            let _ = model.fit(&context, &sums);
        }
    }
}

#[test]
fn a_model_with_indices_out_of_range_is_refused() {
    for factor in [Factor { input: 1, level: None }, Factor { input: 0, level: Some(0) }] {
        let model = Regression { terms: vec![vec![factor]], ..model(Family::Linear, &["x"]) };
        assert!(model.shape(&context(false, None)).is_err());
    }
}

#[test]
fn unused_input_is_rejected() {
    let mut model = model(Family::Linear, &["x", "z"]);
    model.terms.pop();
    assert_eq!(model.formula(), "y ~ x");
    let error = model.shape(&context(false, None)).unwrap_err();
    assert_eq!(error.0, "no term uses the input z; remove it");
}

#[test]
fn the_description_names_the_levels_that_select_rows() {
    let mut model = model(Family::Linear, &["z"]);
    model.inputs[0].levels = vec!["17".into(), "4711".into()];
    model.terms[0][0].level = Some(1);
    let description = model.describe(&context(true, None)).join(" ");
    assert!(description.contains("only rows with these levels of z: 17, 4711."), "{description}");
}

#[test]
fn outliers_that_the_histogram_misses_are_kept_if_the_bounds_are_wide() {
    let (mut random, model) = (Random(8), model(Family::Linear, &["x"]));
    let mut rows: Vec<Row> =
        (0..20_000).map(|_| [random.normal(), random.normal(), 0.0, 1.0]).collect();
    rows[..20].fill([14.0, 1.0, 0.0, 1.0]);
    let exact = rows.iter().map(|row| row[0]).sum::<f64>() / 20_000.0;
    let bias = |bound: f64| {
        let (mut context, mut sums) = (context(false, None), Vec::new());
        context.variables[0].kind = VariableKind::Number { min: -bound, max: bound };
        // The sums state a positive `noise`, but no noise is added to their values, so only clipping moves the
        // estimate.
        for _ in 0..model.shape(&context).unwrap().rounds {
            let values = sum_round(&model, &context, &sums, &table(&rows, 1));
            sums.push(PublishedSum { values, noise: 20.0 });
        }
        (model.fit(&context, &sums).unwrap().terms[0].value - exact).abs()
    };
    let (tight, wide) = (bias(14.0), bias(60.0));
    assert!(wide < 0.6 * tight, "{wide} against {tight}");
}

/// Fits a linear model to 5,000 rows whose outcome, which stands for medical costs, has the bounds 0 and 2,000. The
/// outcome is `transform` of a standard normal draw, tripled in the 1,000 rows that have `x = 1`.
fn fit_costs(transform: fn(f64) -> f64, random: &mut Random) -> Fit {
    let (model, mut context) = (model(Family::Linear, &["x"]), context(false, None));
    context.variables[0].kind = VariableKind::Number { min: 0.0, max: 2000.0 };
    context.variables[1].kind = VariableKind::Number { min: 0.0, max: 1.0 };
    let row = |index: u32| {
        let x = f64::from(index < 1000);
        [((1.0 + 2.0 * x) * transform(random.normal())).min(2000.0), x, 0.0, 1.0]
    };
    let rows: Vec<Row> = (0..5000).map(row).collect();
    model.fit(&context, &publish(&model, &context, &table(&rows, 1), 8.0, random)).unwrap()
}

#[test]
fn score_gets_more_than_its_default_share_of_the_sensitivity_when_noise_dominates() {
    let (model, mut context) = (model(Family::Linear, &["x"]), context(false, None));
    context.variables[0].kind = VariableKind::Number { min: 0.0, max: 2000.0 };
    context.variables[1].kind = VariableKind::Number { min: 0.0, max: 1.0 };
    let mut random = Random(11);
    let row = |index: u32| [libm::exp(1.5 * random.normal()), f64::from(index % 2), 0.0, 1.0];
    let rows: Vec<Row> = (0..20_000).map(row).collect();
    let sums = publish(&model, &context, &table(&rows, 1), 16.0, &mut random);
    // The sixth round is the first of those that are averaged into the estimate. The score (the gradient of the
    // log-likelihood) of some of the rows below exceeds the clip norm.
    let squared_norm = |part: &[f64]| part.iter().map(|value| value * value).sum::<f64>();
    let score_shares = (1..=40).map(|step| {
        let row = [50.0 * f64::from(step), 1.0, 0.0, 1.0];
        let values = sum_round(&model, &context, &sums[..5], &table(&[row], 1));
        assert!(squared_norm(&values) <= 1.0 + 1e-9, "{values:?}");
        squared_norm(&values[scores::SCORE..][..2])
    });
    assert!(score_shares.fold(0.0, f64::max) > 0.8);
}

#[test]
fn intervals_cover_the_effect_on_a_long_tailed_outcome() {
    let (mut random, truth) = (Random(9), 2.0 * libm::exp(1.5 * 1.5 / 2.0));
    let (mut covered, mut bias) = (0, 0.0);
    let mut long_tail_count = 0;
    for _ in 0..60 {
        let fit = fit_costs(|normal| libm::exp(1.5 * normal), &mut random);
        let z_score = (fit.terms[1].value - truth) / fit.covariance[(1, 1)].sqrt();
        covered += u32::from(fit.terms[1].withheld.is_none() && z_score.abs() < Z_95);
        bias += z_score / 60.0;
        long_tail_count += u32::from(fit.has_long_tail);
    }
    // At a coverage of 94 %, on average 56.4 of 60 confidence intervals contain the true value, with a standard
    // deviation of 1.8.
    assert!(
        covered >= 53 && bias.abs() < 0.5,
        "{covered} of 60 intervals cover the true effect, with a bias of {bias} standard errors"
    );
    assert!(long_tail_count > 30, "{long_tail_count} of 60");
}

#[test]
fn wide_bounds_alone_rarely_make_a_long_tail() {
    let mut random = Random(10);
    let fits = (0..200).map(|_| fit_costs(|normal| 50.0 + 10.0 * normal, &mut random));
    // The histogram's noise sometimes looks like a tail. At most 5 % of the fits may report one.
    let false_alarms = fits.filter(|fit| fit.has_long_tail).count();
    assert!(false_alarms <= 10, "{false_alarms} of 200");
}

/// Fits 7,000 rows with 3,500 events at `x = 0`, and 3,000 rows with the given number of `events` at `x = 1`. With a
/// `bound`, `x` is a number from 0 to that bound; otherwise it is a category.
fn fit_two_levels(family: Family, bound: Option<f64>, events: u32, noise: f64, seed: u64) -> Fit {
    let (mut model, mut context) = (model(family, &["x"]), context(false, None));
    if let Some(max) = bound {
        context.variables[1].kind = VariableKind::Number { min: 0.0, max };
    } else {
        model.inputs[0].levels = vec!["0".into(), "1".into()];
        model.terms[0][0].level = Some(1);
    }
    let row = |index: u32| {
        [
            f64::from(index < events || index >= 6500),
            f64::from(index < 3000),
            0.0,
            f64::from(1 + index % 50),
        ]
    };
    let rows: Vec<Row> = (0..10_000).map(row).collect();
    model
        .fit(&context, &publish(&model, &context, &table(&rows, 1), noise, &mut Random(seed)))
        .unwrap()
}

#[test]
fn a_level_without_events_is_withheld_however_small_the_noise() {
    for family in [Family::Logistic, Family::Poisson, Family::Cox] {
        for (seed, noise) in (0..).zip([0.01, 0.2, 1.0, 5.0]) {
            for bound in [None, Some(1.0)] {
                let fit = fit_two_levels(family, bound, 0, noise, seed);
                assert!(
                    fit.terms.last().unwrap().withheld.is_some(),
                    "{family:?}, {noise}, {bound:?}: {fit:?}"
                );
            }
        }
    }
}

#[test]
fn private_fit_converges_for_a_very_strong_effect() {
    let term = &fit_two_levels(Family::Logistic, None, 3, 0.01, 0).terms[1];
    // The odds are 3 : 2,997 at `x = 1` and 1 : 1 at `x = 0`, so the odds ratio is 1 / 999.
    assert!(term.withheld.is_none() && (term.value + libm::log(999.0)).abs() < 0.1, "{term:?}");
}
