//! Stratified Cox models without noise: R's results, invariances, and refusals.

use super::cohorts::{AGE, SITES, SPLIT};
use super::{Setup, Spell, table};
use crate::account::{Fate, Finding, Omission};
use crate::regression::tests::Random;
use crate::regression::{CoxOptions, Fit, Quantity};
use crate::{Method, Table, VariableKind};

/// Returns 600 rows with tied times in three strata. In R, with `i <- 0:599`, `uniform(a, b)` is
/// `((a * i * i + b * i) %% 1009 + 0.5) / 1009`.
fn spells() -> Vec<Spell> {
    let spell = |i: u32| {
        let uniform = |a: u32, b: u32| (f64::from((a * i * i + b * i) % 1009) + 0.5) / 1009.0;
        let (x, z, stratum) =
            (uniform(3, 17), f64::from(uniform(5, 101) < 0.4), f64::from(i % 7 % 3));
        let start = (20.0 * uniform(11, 31)).floor();
        let wait =
            (-30.0 * libm::log(uniform(13, 211)) / libm::exp(x - 0.5 * z + 0.4 * stratum)).ceil();
        let (stop, event) = (start + wait.min(25.0), f64::from(wait <= 25.0));
        Spell { start, stop, event, x, z, stratum, weight: 0.5 + uniform(7, 59) }
    };
    (0..600).map(spell).collect()
}

fn fit(setup: &Setup, table: &Table) -> Fit {
    setup.fit(table, 0.0, &mut Random(0)).unwrap()
}

/// Returns the coefficients, their standard errors, and the tests of `x`, of `z` and of both.
fn figures(fit: &Fit) -> Vec<f64> {
    let errors = [0, 1].map(|term| fit.covariance[(term, term)].sqrt());
    let test = |terms: &[usize]| fit.ph_test.as_ref().unwrap().statistic(terms).unwrap();
    let values = fit.terms.iter().map(|term| term.value);
    values.chain(errors).chain([test(&[0]), test(&[1]), test(&[0, 1])]).collect()
}

#[track_caller]
fn assert_close(found: &[f64], expected: &[f64]) {
    let are_close = found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 2e-5);
    assert!(are_close, "{found:?} against {expected:?}");
}

#[test]
fn estimates_and_tests_equal_those_of_r() {
    let (mut setup, spells) = (Setup::new(3, false, true), spells());
    // `coxph(Surv(start, stop, event) ~ x + z + strata(s), robust = TRUE, id = i)` and `cox.zph` of it.
    let delayed = fit(&setup, &table(spells.chunks(1)));
    assert_close(
        &figures(&delayed),
        &[0.849562, -0.510360, 0.159416, 0.100962, 0.038160, 0.124200, 0.163781],
    );
    assert_eq!(delayed.counts.events, Some(463.0));
    assert_eq!(delayed.strata.iter().map(|stratum| stratum.events).sum::<f64>(), 463.0);

    setup.model.cox.entry = None;
    let from_zero = fit(&setup, &table(spells.chunks(1)));
    assert_close(
        &figures(&from_zero),
        &[0.657708, -0.414591, 0.161485, 0.099494, 0.487958, 0.999592, 1.511096],
    );

    // With `weights = w, cluster = i %/% 3`. The test is then robust, which `cox.zph` is not.
    let mut setup = Setup::new(3, true, true);
    setup.model.weight = Some("w".into());
    let clustered = fit(&setup, &table(spells.chunks(3)));
    assert_close(&figures(&clustered), &[0.829738, -0.530513, 0.158855, 0.104540]);
    assert!(clustered.ph_test.unwrap().is_robust);
}

#[test]
fn splitting_a_persons_follow_up_changes_nothing() {
    let split = |spell: &Spell| {
        let middle = spell.start + 0.6 * (spell.stop - spell.start).floor();
        [Spell { stop: middle, event: 0.0, ..*spell }, Spell { start: middle, ..*spell }]
    };
    let (setup, spells) = (Setup::new(3, true, true), spells());
    let parts: Vec<Spell> = spells.iter().flat_map(split).collect();
    let whole = figures(&fit(&setup, &table(spells.chunks(1))));
    assert_close(&figures(&fit(&setup, &table(parts.chunks(2)))), &whole);
}

#[test]
fn continuous_times_need_no_coarse_bins() {
    for cohort in [SITES, AGE, SPLIT] {
        let fit = fit(&cohort.setup(true), &cohort.draw(1500, &mut Random(1)));
        let z_score = (fit.terms[0].value - 0.4) / fit.covariance[(0, 0)].sqrt();
        assert!(z_score.abs() < 3.0 && !fit.has_coarse_times, "{}: {fit:?}", cohort.name);
    }
}

#[test]
fn an_empty_stratum_is_reported_and_a_term_that_follows_the_strata_is_refused() {
    let (setup, mut spells) = (Setup::new(4, false, true), spells());
    let with_empty = fit(&setup, &table(spells.chunks(1)));
    assert_close(&figures(&with_empty), &[0.849562, -0.510360]);
    assert_eq!(with_empty.strata[3].records, Some(0.0));
    spells.iter_mut().for_each(|spell| spell.z = f64::from(spell.stratum == 1.0));
    let error = setup.fit(&table(spells.chunks(1)), 0.0, &mut Random(0)).unwrap_err();
    assert!(error.0.starts_with("z: the same in all rows of a stratum"), "{error}");
}

#[test]
fn rows_that_do_not_enter_before_their_exit_are_accounted_for() {
    let findings = |setup: &Setup, spell: Spell| {
        let mut findings = Vec::new();
        setup.model.row_check(&setup.context)(&spell.cells(), &mut findings);
        findings
    };
    let left_out = |reason, variable| vec![Finding { fate: Fate::LeftOut(reason), variable }];
    let (mut setup, usable) = (Setup::new(3, false, true), Spell { stop: 2.0, ..Spell::default() });
    assert_eq!(findings(&setup, usable), []);
    for start in [2.0, 3.0] {
        assert_eq!(
            findings(&setup, Spell { start, ..usable }),
            left_out(Omission::EntryAfterExit, 1)
        );
    }
    assert_eq!(
        findings(&setup, Spell { start: f64::NAN, ..usable }),
        left_out(Omission::Missing, 0)
    );
    assert_eq!(findings(&setup, Spell { stratum: 3.0, ..usable }), left_out(Omission::Unlisted, 5));
    setup.model.cox = CoxOptions { rejects_negative_times: true, ..CoxOptions::default() };
    assert_eq!(findings(&setup, Spell { stop: 0.0, ..usable }), []);
    assert_eq!(
        findings(&setup, Spell { stop: -1.0, ..usable }),
        left_out(Omission::NegativeTime, 1)
    );
}

#[test]
fn impossible_options_are_refused_before_any_round() {
    let error = |change: fn(&mut Setup)| {
        let mut setup = Setup::new(3, false, false);
        change(&mut setup);
        setup.model.shape(&setup.context).unwrap_err().0
    };
    let late_entry = |setup: &mut Setup| {
        setup.context.variables[0].kind = VariableKind::Number { min: 110.0, max: 200.0 };
    };
    for (message, expected) in [
        (error(late_entry), "no row can enter before its exit"),
        (
            error(|setup| setup.model.cox.entry = Some(Quantity::from_column("t"))),
            "both the entry and the exit",
        ),
        (error(|setup| setup.model.cox.strata[0].levels.clear()), "must be categorical"),
        (error(|setup| *setup = Setup::new(201, false, false)), "at most 200 strata"),
    ] {
        assert!(message.contains(expected), "{message}");
    }
}
