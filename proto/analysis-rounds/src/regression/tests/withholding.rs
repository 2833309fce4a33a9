//! Models that the rounds of manifest version 14 often leave incomplete at about epsilon 1.

use super::*;
use crate::Methods;

/// Asserts that version 15 shows the last term in most of ten fits, near its `truth`, and more often than version 14.
fn assert_shown(model: &Regression, rows: &[Row], truth: f64) {
    let count_shown = |methods| {
        let (context, rows) = (Context { methods, ..context(false, None) }, table(rows, 1));
        let is_shown = |seed: &u64| {
            let sums = publish(model, &context, &rows, 19.0, &mut Random(*seed));
            let (fit, last) = (model.fit(&context, &sums).unwrap(), model.terms.len());
            let distance = (fit.terms[last].value - truth) / fit.covariance[(last, last)].sqrt();
            fit.terms[last].withheld.is_none() && distance.abs() < 4.0
        };
        (0..10).filter(is_shown).count()
    };
    let [before, now] = [Methods::Version14, Methods::Version15].map(count_shown);
    assert!(now >= 8 && now > before, "{before}, {now}");
}

#[test]
fn a_reference_level_with_four_percent_of_the_rows_hides_no_other() {
    let mut model = model(Family::Logistic, &["x"]);
    model.inputs[0].levels = (0..7).map(|level| level.to_string()).collect();
    model.terms = (1..7).map(|level| vec![Factor { input: 0, level: Some(level) }]).collect();
    let row = |index: u32| {
        let level = if index < 320 { 0 } else { 1 + index % 6 };
        [f64::from(index % 5 < 2), f64::from(level), 0.0, 1.0]
    };
    assert_shown(&model, &(0..8000).map(row).collect::<Vec<_>>(), 0.0);
}

#[test]
fn a_square_that_nearly_follows_its_column_is_shown() {
    let mut random = Random(1);
    let row = |index: u32| {
        let x = 3.0 * libm::exp(0.04 * random.normal());
        [f64::from(index % 5 < 2), x, 0.0, x * x]
    };
    let rows: Vec<Row> = (0..6000).map(row).collect();
    assert_shown(&model(Family::Logistic, &["x", "t"]), &rows, 0.0);
}
