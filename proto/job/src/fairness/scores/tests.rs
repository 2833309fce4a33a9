//! Tests of attribution, which estimates how a fairness gap would change without each agency: the sensitivity of a
//! record's contribution, and end-to-end agreement with retraining.

use super::*;
use crate::Job;
use crate::ModelState;
use crate::fairness::solve::Cholesky;
use crate::fairness::tests::text;
use crate::fairness::{Cells, Verdict};
use crate::plan::tests::job;

/// Number of records per agency. Every fifth record is held out.
const RECORDS: usize = 1000;

struct Record {
    agency: usize,
    is_held_out: bool,
    /// The group index: 0 for women and 1 for men.
    sex: u8,
    label: bool,
    x: [f32; 3],
}

/// Logistic regression weights, with the bias last.
type Model = [f64; 4];

fn predict(model: &Model, x: &[f32; 3]) -> f64 {
    let [a, b, c, bias] = model;
    let logit = a * f64::from(x[0]) + b * f64::from(x[1]) + c * f64::from(x[2]) + bias;
    1.0 / (1.0 + (-logit).exp())
}

/// Fits by Newton's method with the curvature of unclipped gradients, so that clipping only makes the steps smaller.
fn train_model<'a>(records: impl Iterator<Item = &'a Record> + Clone, clip_norm: f64) -> Model {
    let mut model = [0.0; 4];
    for _ in 0..12 {
        let (mut hessian_upper_triangle, mut gradient) =
            ([4, 3, 2, 1].map(|n| vec![0.0; n]), [0.0; 4]);
        for record in records.clone() {
            let p = predict(&model, &record.x);
            let [a, b, c] = record.x.map(f64::from);
            let x = [a, b, c, 1.0];
            let error = p - f64::from(u8::from(record.label));
            let gradient_norm = x.iter().map(|v| v * v).sum::<f64>().sqrt() * error.abs();
            let error =
                if gradient_norm > clip_norm { error * clip_norm / gradient_norm } else { error };
            for (i, row) in hessian_upper_triangle.iter_mut().enumerate() {
                gradient[i] += x[i] * error;
                row.iter_mut()
                    .zip(&x[i..])
                    .for_each(|(to, other)| *to += p * (1.0 - p) * x[i] * other);
            }
        }
        let step =
            Cholesky::factorise(&hessian_upper_triangle, 1e-3).unwrap().solve(&gradient).unwrap();
        model.iter_mut().zip(step).for_each(|(to, step)| *to -= step);
    }
    model
}

/// Generates records for five agencies. At the third, 60 % of the women's positive labels are flipped to negative.
fn table() -> Vec<Record> {
    // A linear congruential generator of uniform values in (0, 1).
    let mut state = 1_u64;
    let mut uniform = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
    };
    let mut record = |agency: usize, index: usize| {
        let is_female = uniform() < 0.5;
        let proxy_feature = uniform() < if is_female { 0.8 } else { 0.2 };
        let x = 3.4 * uniform() - 1.7;
        let logit = 1.2 * x + if proxy_feature { 0.0 } else { 1.0 };
        let label = uniform() < 1.0 / (1.0 + (-logit).exp());
        let is_flipped = agency == 2 && is_female && uniform() < 0.6;
        Record {
            agency,
            is_held_out: index.is_multiple_of(5),
            sex: u8::from(!is_female),
            label: label && !is_flipped,
            x: [x as f32, (1.7 - x.abs()) as f32, if proxy_feature { 1.0 } else { -1.0 }],
        }
    };
    let places = (0..5).flat_map(|agency| (0..RECORDS).map(move |index| (agency, index)));
    places.map(|(agency, index)| record(agency, index)).collect()
}

/// The mean predicted probability of men with a positive label, minus that of women with a positive label.
fn gap(model: &Model, table: &[Record]) -> f64 {
    let mean = |sex: u8| {
        let group = table.iter().filter(|record| record.sex == sex && record.label);
        let (sum, n) = group.fold((0.0, 0.0), |(s, n), r| (s + predict(model, &r.x), n + 1.0));
        sum / n
    };
    mean(1) - mean(0)
}

/// Attribution matches retraining even when training clips the gradients of 28 % of the records. If attribution ignored
/// that clipping, its estimate of the gap's change would be off by 0.005.
#[test]
fn attribution_matches_retraining_without_the_agency() {
    for clip_norm in [100.0, 1.0] {
        check_attribution_against_retraining(clip_norm);
    }
}

fn check_attribution_against_retraining(clip_norm: f64) {
    // The noise is negligible.
    let text = text("attribution = true\nnoise_multiplier = 0.01\n")
        .replace("epsilon = 2.0", "noise_multiplier = 1.0")
        .replace("clip_norm = 1.0", &format!("clip_norm = {clip_norm:.1}"))
        .replace("hidden = [4]", "hidden = []");
    let job = job(&text);
    let (plan, table) = (job.plan(), table());
    let trained_on = || table.iter().filter(|record| !record.is_held_out);
    let model = train_model(trained_on(), clip_norm);
    let mut state = job.initial_state();
    while let Some(planned) = plan.next(&state) {
        let mut sum = vec![0.0; planned.vector_len as usize];
        match planned.operation.name() {
            "fairness" => {
                let cells = Cells::from_spec(job.spec());
                for r in table.iter().filter(|record| record.is_held_out) {
                    cells.add(&[r.sex, 0], r.label, predict(&model, &r.x), &mut sum);
                }
            }
            "direction" => {
                let direction = Direction::from_job(&job, &state).unwrap();
                assert_eq!(direction.width(), 4);
                for r in &table {
                    let p = predict(&model, &r.x);
                    direction.add_to_hessian(r.label, &r.x, p, &mut sum);
                    direction.add_to_gradient(&[r.sex, 0], r.label, &r.x, p, &mut sum);
                }
            }
            "attribution" => {
                let scores = Scores::from_job(&job, &state).unwrap();
                for r in trained_on() {
                    let p = predict(&model, &r.x);
                    scores.add(r.agency, &[r.sex, 0], r.label, &r.x, p, &mut sum);
                }
            }
            _ => {}
        }
        let sum: Vec<i64> = sum.iter().map(|v| (v * planned.scale()).round() as i64).collect();
        state = job.apply(&state, &sum, 5).unwrap();
    }
    assert_ne!(job.fairness(&state).unwrap().verdict, Verdict::Pass);
    let found = job.attribution(&state).unwrap();
    assert_eq!((found.by.as_str(), found.label), ("sex", Some(true)));
    assert_eq!(
        (&found.groups, found.is_ranked_only),
        (&["male", "female"].map(str::to_owned), false)
    );
    assert_eq!(found.agencies[0].agency, "c");
    for part in &found.agencies {
        let agency_index = job.spec().agencies.iter().position(|agency| *agency == part.agency);
        let without_agency = trained_on().filter(|record| Some(record.agency) != agency_index);
        let without_agency = train_model(without_agency, clip_norm);
        let (change, retrained_change) =
            (part.change.unwrap(), gap(&without_agency, &table) - gap(&model, &table));
        assert!(
            (change.value - retrained_change).abs() < 0.003,
            "{}: {change:?} {retrained_change}",
            part.agency
        );
        let [men, women] = part.positives.map(|share| share.unwrap().value);
        assert!(men > 0.6 && (women < 0.3) == (part.agency == "c"), "{part:?}");
    }
    // The per-record scores that a data steward sees add up to the change that is reported for the agency.
    let (scores, (mean, total_records)) =
        (Scores::from_job(&job, &state).unwrap(), job.mean_score(&state).unwrap());
    let agency_records = || trained_on().filter(|record| record.agency == 2);
    let score = |r: &Record| scores.score(&r.x, predict(&model, &r.x), r.label) - mean;
    let change = agency_records().map(score).sum::<f64>()
        / (1.0 - agency_records().count() as f64 / total_records);
    let reported = found.agencies[0].change.unwrap().value;
    assert!(reported < -0.01 && (change / reported - 1.0).abs() < 0.01, "{change} {reported}");
    let json = serde_json::to_string(&found).unwrap();
    assert_eq!(serde_json::from_str::<Attribution>(&json).unwrap(), found);
}

/// Two agencies of equal size have score sums of -30 and 10, in units of the score bound 0.01.
#[test]
fn interval_combines_noise_and_approximation_error() {
    let names = ["a", "b"].map(str::to_owned);
    let sums_for = |agency_index: usize, score| AgencySums {
        agency: &names[agency_index],
        score,
        counts: [200.0; COORDINATES_PER_AGENCY - 1],
    };
    let all = [sums_for(0, -30.0), sums_for(1, 10.0)];
    // The noise has the standard deviation `max_score * noise_factor * sigma / PRIMARY_WEIGHT`, which is
    // `0.01 * sqrt(2) * 4 / 0.8 = sqrt(0.005)`. In the second case, the approximation error is a tenth of the change of
    // 0.4.
    for (relative_error, deviation) in
        [(0.0, 0.005_f64.sqrt()), (0.1, (0.005_f64 + 0.04 * 0.04).sqrt())]
    {
        let parts = agency_parts(&all, 0.01, 4.0, relative_error);
        for (part, (agency, value)) in parts.iter().zip([("a", -0.4), ("b", 0.4)]) {
            let (change, margin) = (part.change.unwrap(), z_score(2) * deviation);
            let found = [change.value, change.low, change.high];
            let expected = [value, value - margin, value + margin];
            let is_close = found
                .iter()
                .zip(expected)
                .all(|(found, expected)| (found - expected).abs() < 1e-12);
            assert!(
                part.agency == agency && is_close,
                "{relative_error}: {part:?}, not {expected:?}"
            );
        }
    }
}

#[test]
fn score_uses_the_clipped_gradient_from_version_8() {
    let text = text("attribution = true\n")
        .replace("epsilon = 2.0", "noise_multiplier = 1.0")
        .replace("hidden = [4]", "hidden = []");
    let (manifest, x) = (crate::plan::tests::manifest(&text), [1.0, -1.0, 1.0]);
    for (version, negative_label_score) in [(7, 0.8), (8, 0.5)] {
        let job = Job::new(crate::Manifest { version, ..manifest.clone() }).unwrap();
        let state = before_attribution(&job);
        let influence = Influence { direction: vec![0.0, 0.0, 0.0, 2.0], max_score: 10.0 };
        let scores =
            Scores { influence: Some(influence), ..Scores::from_job(&job, &state).unwrap() };
        // With a 1 appended for the bias, `x` has norm 2, so the normalised bias input is 0.5. The gradient has norm
        // 1.6 for a negative label and 0.4 for a positive one.
        let found = [false, true].map(|label| scores.score(&x, 0.8, label));
        let expected = [negative_label_score, -0.2];
        let is_close =
            found.iter().zip(expected).all(|(found, expected)| (found - expected).abs() < 1e-12);
        assert!(is_close, "version {version}: {found:?}");
    }
}

/// The state before the attribution round, after a direction round whose sum (a Hessian and a gradient) is all zeros,
/// so that no influence direction can be solved for.
fn before_attribution(job: &Job) -> ModelState {
    let mut state = job.initial_state();
    while let Some(planned) = job.plan().next(&state).filter(|p| !p.operation.is_by_agency()) {
        let mut sum = vec![0; planned.vector_len as usize];
        if planned.operation.name() == "fairness" {
            // Of 5,000 positives per group, half of the women and 90 % of the men are predicted positive. Each group
            // has five coordinates: true negatives, false positives, false negatives, true positives and the sum of
            // predicted probabilities.
            let records = [0.0, 0.0, 2500.0, 2500.0, 2500.0, 0.0, 0.0, 500.0, 4500.0, 4500.0];
            let records = records.map(|records| (records * planned.scale()) as i64);
            sum.iter_mut().zip(records).for_each(|(to, records)| *to = records);
        }
        state = job.apply(&state, &sum, 5).unwrap();
    }
    state
}

#[test]
fn record_contribution_stays_within_the_planned_clip_norm() {
    let job = job(&text("attribution = true\n"));
    let round = job.plan().releases().find(|planned| planned.operation.is_by_agency()).unwrap();
    assert_eq!((round.clip_norm(), round.vector_len as usize), (1.0, Scores::coordinates(5)));
    let state = before_attribution(&job);
    // A zero sum in the direction round gives no influence direction. A nonzero sum can give any direction, so the loop
    // also tests extreme directions.
    let mut scores = Scores::from_job(&job, &state).unwrap();
    assert!(scores.influence.is_none() && scores.score(&[1.0; 4], 0.5, true) == 0.0);
    let influence = |direction| Some(Influence { direction, max_score: 0.1 });
    for influence in [None, influence(vec![3.0, -2.0, 0.0, 1e9, 5.0]), influence(vec![f64::MAX; 5])]
    {
        scores.influence = influence;
        for (i, p) in [0.0, 0.1, 0.5, 1.0, f64::NAN].into_iter().enumerate() {
            for x in [[0.0, 0.0, 0.0, 0.0], [1.0, -1.0, 9.0, 0.1], [f32::MAX; 4], [f32::NAN; 4]] {
                for label in [false, true] {
                    let mut sum = vec![0.0; Scores::coordinates(5)];
                    scores.add(i, &[i as u8 % 3, 0], label, &x, p, &mut sum);
                    let norm = sum.iter().map(|v| v * v).sum::<f64>().sqrt();
                    // The record's count alone contributes `SECONDARY_WEIGHT` (0.6) to the norm.
                    assert!((0.59..=1.0 + 1e-12).contains(&norm), "{x:?} {p} {label}: {norm}");
                    let agency_coordinates =
                        i * COORDINATES_PER_AGENCY..(i + 1) * COORDINATES_PER_AGENCY;
                    assert!(
                        sum.iter()
                            .enumerate()
                            .all(|(index, v)| agency_coordinates.contains(&index) || *v == 0.0)
                    );
                }
            }
        }
    }
}
