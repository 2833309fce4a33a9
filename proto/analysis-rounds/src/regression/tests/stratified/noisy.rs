//! Stratified Cox models with noise: coverage, the size and power of the test, sensitivity, and corrupt sums.

use super::cohorts::{self, AGE, Cohort, SITES, SPLIT, TRUTH};
use super::{Setup, Spell, table};
use crate::distributions::{Z_95, chi_square_p_value};
use crate::linear_algebra::dot;
use crate::regression::Fit;
use crate::regression::tests::Random;
use crate::{Method, PublishedSum, Sensitivity, Table};

/// The noise of one round at about epsilon 1 and 4.
const NOISES: [f64; 2] = [22.0, 6.1];

fn z_score(fit: &Fit, term: usize) -> f64 {
    (fit.terms[term].value - TRUTH[term]) / fit.covariance[(term, term)].sqrt()
}

fn p_value(fit: &Fit) -> f64 {
    chi_square_p_value(fit.ph_test.as_ref().unwrap().statistic(&[0, 1]).unwrap(), 2)
}

/// Returns a copy of a table in which every row has been changed.
fn changed(rows: &Table, change: impl Fn(&mut [f64])) -> Table {
    let mut copy = Table::new(0, 7);
    for unit in rows.units() {
        let mut cells: Vec<f64> = unit.rows().flatten().copied().collect();
        cells.chunks_mut(7).for_each(&change);
        copy.push_unit(&cells);
    }
    copy
}

/// Returns the sums of a small weighted fit, its setup and its rows.
fn weighted_fit() -> (Vec<PublishedSum>, Setup, Table) {
    let (mut random, mut setup) = (Random(4), SITES.setup(false));
    setup.model.weight = Some("w".into());
    let rows = SITES.draw(400, &mut random);
    (setup.publish(&rows, 0.2, &mut random), setup, rows)
}

#[test]
fn an_unusable_row_adds_nothing() {
    let (sums, setup, rows) = weighted_fit();
    let unusable = changed(&rows, |row| row[3] = f64::NAN);
    // The round of moments, which follows that of the weights, counts the units without a usable row.
    for round in 2..sums.len() {
        let sum = setup.sum(&sums[..round], &unusable, Sensitivity::Unbounded);
        assert!(sum.iter().all(|value| *value == 0.0), "round {round}");
    }
}

#[test]
fn tiny_weights_are_raised_before_their_products_become_subnormal() {
    let (sums, setup, rows) = weighted_fit();
    let [tiny, at_floor] =
        [1e-155, 1e-50 * 4.0].map(|weight| changed(&rows, |row| row[6] = weight));
    for round in 0..sums.len() {
        let sum = |rows: &Table| setup.sum(&sums[..round], rows, Sensitivity::Unbounded);
        assert_eq!(sum(&tiny), sum(&at_floor), "round {round}");
        assert!(!sum(&tiny).iter().any(|value| value.is_subnormal()), "round {round}");
    }
}

#[test]
fn little_noise_gives_nearly_the_exact_fit() {
    for cohort in [SITES, AGE, SPLIT] {
        let (mut random, name) = (Random(1), cohort.name);
        let rows = cohort.draw(3000, &mut random);
        let exact = cohort.setup(true).fit(&rows, 0.0, &mut random).unwrap();
        let noisy = cohort.setup(false).fit(&rows, 0.2, &mut random).unwrap();
        for term in 0..2 {
            let [error, noisy_error] =
                [&exact, &noisy].map(|fit| fit.covariance[(term, term)].sqrt());
            let distance = (noisy.terms[term].value - exact.terms[term].value) / error;
            assert!(distance.abs() < 0.5, "{name}: {distance}");
            assert!(
                (0.95..1.15).contains(&(noisy_error / error)),
                "{name}: {noisy_error} against {error}"
            );
            assert_eq!(noisy.terms[term].withheld, None, "{name}");
        }
        let events = [&exact, &noisy].map(|fit| fit.counts.events.unwrap());
        assert!((events[0] - events[1]).abs() < 3.0, "{name}: {events:?}");
    }
}

#[test]
fn few_wide_bins_of_age_do_not_confound_a_term_that_follows_age() {
    let (setup, rows) = (AGE.setup(false), AGE.draw(3000, &mut Random(7)));
    // The sums state a noise that leaves room for three bins, but have none, so any difference is the method's bias.
    let mut sums = Vec::new();
    for _ in 0..setup.model.shape(&setup.context).unwrap().rounds {
        let values = setup.sum(&sums, &rows, Sensitivity::One);
        sums.push(PublishedSum { values, noise: NOISES[0] });
    }
    let binned = setup.model.fit(&setup.context, &sums).unwrap();
    let exact = AGE.setup(true).fit(&rows, 0.0, &mut Random(0)).unwrap();
    let distance = (binned.terms[0].value - exact.terms[0].value) / exact.covariance[(0, 0)].sqrt();
    assert!(distance.abs() < 0.5, "{distance}");
}

#[test]
fn a_small_table_in_which_everybody_has_the_event_gives_an_estimate() {
    let mut random = Random(8);
    let spell = |index: u32| {
        let stop = (40.0 + 45.0 * random.uniform()).floor();
        let (start, x) = ((stop * random.uniform()).floor(), random.normal());
        let (z, stratum) = (f64::from(index % 2), f64::from(index / 2 % 2));
        Spell { start, stop, event: 1.0, x, z, stratum, weight: 1.0 }
    };
    let spells: Vec<Spell> = (0..1500).map(spell).collect();
    for _ in 0..3 {
        let fit = Setup::new(2, false, false)
            .fit(&table(spells.chunks(1)), NOISES[0], &mut random)
            .unwrap();
        let error = fit.covariance[(1, 1)].sqrt();
        let is_shown = fit.terms[1].withheld.is_none();
        assert!(is_shown && error < 0.2 && fit.terms[1].value.abs() < 3.0 * error, "{fit:?}");
    }
}

#[test]
fn the_test_finds_an_effect_that_reverses() {
    let mut random = Random(2);
    let rows = SPLIT.draw(5000, &mut random);
    let p_value =
        |rows: &Table| p_value(&SPLIT.setup(false).fit(rows, 2.0, &mut Random(3)).unwrap());
    assert!(p_value(&rows) > 0.01);
    assert!(p_value(&changed(&rows, |row| row[3] *= (4.0 - row[0]).signum())) < 1e-6);
}

#[test]
fn a_term_that_follows_the_strata_is_withheld_and_an_empty_stratum_gets_no_weight() {
    let mut random = Random(4);
    let rows = changed(&SPLIT.draw(5000, &mut random), |row| row[4] = f64::from(row[5] >= 2.0));
    let fit = Setup::new(5, true, false).fit(&rows, 3.0, &mut random).unwrap();
    assert!(fit.terms[1].withheld.is_some(), "{fit:?}");
    assert!(fit.strata[4].weight < 0.5 && fit.strata[0].weight > 0.9, "{:?}", fit.strata);
}

#[test]
fn a_person_has_a_norm_of_at_most_one_in_every_round() {
    for methods in [crate::Methods::Version14, crate::Methods::Version15] {
        assert_person_is_bounded(methods);
    }
}

fn assert_person_is_bounded(methods: crate::Methods) {
    let (mut setup, mut random) = (SPLIT.setup(false), Random(5));
    setup.context.methods = methods;
    let sums = setup.publish(&SPLIT.draw(1000, &mut random), 0.5, &mut random);
    // Each person has 50 consecutive intervals in changing strata, and at most one event.
    let person = |x: f64, has_event: bool| -> Vec<Spell> {
        let spell = |index: u32| {
            let (start, event) = (0.2 * f64::from(index), f64::from(has_event && index == 49));
            Spell {
                start,
                stop: start + 0.2,
                event,
                x,
                z: 1.0,
                stratum: f64::from(index % 4),
                weight: 1.0,
            }
        };
        (0..50).map(spell).collect()
    };
    for round in 0..sums.len() {
        let squares = [person(6.0, true), person(6.0, false), person(-6.0, true)].map(|spells| {
            let values =
                setup.sum(&sums[..round], &table([spells.as_slice()]), Sensitivity::Unbounded);
            dot(&values, &values)
        });
        let largest = squares.into_iter().fold(0.0, f64::max);
        assert!(largest > 0.05 && largest < 1.0 + 1e-9, "round {round}: {squares:?}");
    }
}

#[test]
fn a_person_is_in_one_bin_of_the_weights_and_only_version_15_separates_events() {
    let mut setup = Setup::new(2, true, false);
    setup.model.weight = Some("w".into());
    let censored = Spell { stop: 1.0, weight: 4.0, ..Spell::default() };
    let spells = [censored, Spell { start: 1.0, stop: 2.0, event: 1.0, weight: 0.5, ..censored }];
    for (methods, bin) in [(crate::Methods::Version14, 31), (crate::Methods::Version15, 63)] {
        setup.context.methods = methods;
        let values = setup.sum(&[], &table([spells.as_slice()]), Sensitivity::Unbounded);
        assert_eq!((values[bin], dot(&values, &values)), (1.0, 1.0));
    }
}

#[test]
fn arbitrary_sums_cause_no_panic() {
    let mut random = Random(6);
    let rows = SPLIT.draw(40, &mut random);
    for (strata, is_exact) in [(1, false), (4, false), (1, true)] {
        let setup = Setup::new(strata, true, is_exact);
        let honest = setup.publish(&rows, if is_exact { 0.0 } else { 0.1 }, &mut random);
        for (round, scale) in
            (0..13).flat_map(|round| [0.0, 1e3, 1e300].map(|scale| (round, scale)))
        {
            let mut sums = honest.clone();
            sums[round]
                .values
                .iter_mut()
                .for_each(|value| *value = scale * (random.uniform() - 0.4));
            for end in [round + 1, round + 2, sums.len() - 1] {
                setup.sum(&sums[..end], &rows, Sensitivity::One);
            }
            let _ = setup.model.fit(&setup.context, &sums);
        }
    }
}

/// What repeated fits of one cohort gave.
#[derive(Default)]
struct Tally {
    /// For each term, the errors in standard errors of the estimates that were shown without a warning.
    z_scores: [Vec<f64>; 2],
    p_values: Vec<f64>,
    /// The number of fits that warned about their bins of time.
    coarse: u32,
}

fn repeat_fits(cohort: &Cohort, noise: f64, runs: u64) -> Tally {
    let (setup, mut tally) = (cohort.setup(false), Tally::default());
    for run in 0..runs {
        let mut random = Random((run << 32) + ((cohort.name.len() as u64) << 16) + noise as u64);
        let fit = setup.fit(&cohort.draw(15_000, &mut random), noise, &mut random).unwrap();
        for (term, estimate) in fit.terms.iter().enumerate() {
            let is_plain =
                estimate.withheld.is_none() && estimate.bias.is_none() && !fit.has_coarse_times;
            tally.z_scores[term].extend(is_plain.then(|| z_score(&fit, term)));
        }
        tally.coarse += u32::from(fit.has_coarse_times);
        if fit.terms.iter().all(|term| term.withheld.is_none()) {
            tally.p_values.push(p_value(&fit));
        }
    }
    tally
}

#[test]
#[ignore = "slow: fits each of 12 cohorts 40 times"]
fn intervals_cover_and_the_test_keeps_its_size() {
    let runs = std::env::var("TRIBUTARY_TEST_SEEDS").map_or(20, |runs| runs.parse().unwrap());
    let (mut z_scores, mut p_values) = (Vec::new(), Vec::new());
    let share = |values: &[f64], is_counted: fn(f64) -> bool| {
        values.iter().filter(|value| is_counted(**value)).count() as f64 / values.len() as f64
    };
    for (cohort, noise) in
        cohorts::ALL.iter().flat_map(|cohort| NOISES.map(|noise| (cohort, noise)))
    {
        let tally = repeat_fits(cohort, noise, runs);
        let terms = tally.z_scores.each_ref().map(|z| {
            let count = z.len() as f64;
            let (mean, root) = (z.iter().sum::<f64>() / count, (dot(z, z) / count).sqrt());
            format!("{count:3} shown, mean z {mean:5.2}, rms {root:4.2}")
        });
        let rejected = share(&tally.p_values, |p| p < 0.05);
        println!(
            "{:23} noise {noise:4}: {}; {} coarse; rejected {rejected:.2}",
            cohort.name,
            terms.join("; "),
            tally.coarse
        );
        z_scores.extend(tally.z_scores.concat());
        p_values.extend(tally.p_values);
    }
    let (covered, rejected) =
        (share(&z_scores, |z| z.abs() < Z_95), share(&p_values, |p| p < 0.05));
    println!(
        "{covered:.3} of {} intervals cover; {rejected:.3} of {} tests reject",
        z_scores.len(),
        p_values.len()
    );
    assert!(covered >= 0.93 && rejected <= 0.075);
}
