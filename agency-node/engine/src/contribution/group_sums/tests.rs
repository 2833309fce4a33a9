//! Compares the fairness, direction and attribution rounds with a plain loop over the records, and checks their
//! sensitivity to one privacy unit.

use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_job::fairness::{Cells, Direction, Scores};
use tributary_job::{Job, ModelState};

use super::super::score_records;
use crate::fixtures::groups::{
    Table, boosted_trees_job, data, federation, job, person_level_job, states, vector,
};

const TABLES: [Table; 5] =
    [Table::Correlated, Table::Correlated, Table::Inverted, Table::Correlated, Table::Correlated];

const ATTRIBUTION: &str = "attribution = true\n";

/// Returns the model state before the first round whose operation is named `kind`.
fn state_before(job: &Job, states: &[ModelState], kind: &str) -> ModelState {
    let is_next = |state: &&ModelState| {
        job.plan().next(state).is_some_and(|planned| planned.operation.name() == kind)
    };
    states.iter().find(is_next).unwrap().clone()
}

/// Returns a record's single input feature and its predicted probability, computed independently in f64.
fn input_and_probability(data: &Dataset, row: u32, state: &ModelState) -> ([f32; 1], f64) {
    let mut x = Vec::new();
    data.features(&[row], &state.normalisation, &mut x);
    let [weight, bias] = state.released_parameters() else {
        panic!("expected one weight and one bias")
    };
    let logit = f64::from(*weight) * f64::from(x[0]) + f64::from(*bias);
    ([x[0]], 1.0 / (1.0 + (-logit).exp()))
}

#[test]
fn group_sums_match_a_reference_loop() {
    let federation = federation(&job(ATTRIBUTION), TABLES);
    let (job, states) = (&federation.job, states(&federation));
    let (roster_index, data) = (3, data(&federation, 3));
    for kind in ["fairness", "direction", "attribution"] {
        let state = state_before(job, &states, kind);
        let planned = job.plan().next(&state).unwrap();
        let mut expected = vec![0.0; planned.vector_len as usize];
        for row in 0..data.len() as u32 {
            let (groups, label) = (data.groups(row), data.label(row) > 0.5);
            let (x, p) = input_and_probability(&data, row, &state);
            match (kind, data.is_held_out(row, 0.5)) {
                ("fairness", true) => {
                    Cells::from_spec(job.spec()).add(groups, label, p, &mut expected)
                }
                ("direction", _) => {
                    let direction = Direction::from_job(job, &state).unwrap();
                    direction.add_to_hessian(label, &x, p, &mut expected);
                    direction.add_to_gradient(groups, label, &x, p, &mut expected);
                }
                ("attribution", false) => {
                    let scores = Scores::from_job(job, &state).unwrap();
                    scores.add(roster_index, groups, label, &x, p, &mut expected);
                }
                _ => {}
            }
        }
        let mut rng = SecretRng::danger_deterministic([1; 32]);
        let actual = vector(job, (roster_index, &data), &state, &mut rng);
        assert!(expected.iter().any(|value| value.abs() > 10.0), "{kind}: {expected:?}");
        for (actual, expected) in actual.iter().zip(&expected) {
            let expected = expected * planned.scale();
            // The tolerance covers integer rounding and the model's f32 arithmetic.
            assert!((*actual as f64 - expected).abs() < 1.5 + 1e-5 * expected.abs(), "{kind}");
        }
    }
}

/// A person with many records has the same weight as one with few, regardless of the predictions.
#[test]
fn each_person_has_weight_one_in_group_sums() {
    let federation = federation(&person_level_job(ATTRIBUTION), TABLES);
    let (job, states, data) = (&federation.job, states(&federation), data(&federation, 0));
    let state = state_before(job, &states, "fairness");
    let planned = job.plan().next(&state).unwrap();
    let (persons, mut expected) = (data.persons().unwrap(), vec![0.0; planned.vector_len as usize]);
    let (mut person_sum, mut training_persons) = (expected.clone(), 0.0);
    for rows in (0..persons.len() as u32).map(|person| persons.rows_of(person)) {
        if !data.is_held_out(rows[0], 0.5) {
            training_persons += 1.0;
            continue;
        }
        person_sum.fill(0.0);
        for row in rows {
            let (_, p) = input_and_probability(&data, *row, &state);
            Cells::from_spec(job.spec()).add(
                data.groups(*row),
                data.label(*row) > 0.5,
                p,
                &mut person_sum,
            );
        }
        expected
            .iter_mut()
            .zip(&person_sum)
            .for_each(|(sum, person_sum)| *sum += person_sum / rows.len() as f64);
    }
    let mut rng = SecretRng::danger_deterministic([3; 32]);
    for (actual, expected) in vector(job, (0, &data), &state, &mut rng).iter().zip(&expected) {
        let expected = expected * planned.scale();
        assert!(
            (*actual as f64 - expected).abs() < 1.5 + 1e-5 * expected.abs(),
            "{actual} {expected}"
        );
    }
    // In the per-record scores that a steward sees, the weights also add up to the number of persons who are not held
    // out.
    let scores = score_records(job, &state_before(job, &states, "attribution"), &data).unwrap();
    let total_weight: f64 = scores.iter().map(|scored| scored.weight).sum();
    assert!((total_weight - training_persons).abs() < 1e-9, "{total_weight} {training_persons}");
}

/// The test compares the sums with and without one added privacy unit: one record, or all records of one person.
#[test]
fn one_unit_changes_group_sums_by_at_most_the_sensitivity() {
    let trees = boosted_trees_job(ATTRIBUTION);
    for (text, unit_records) in
        [(job(ATTRIBUTION), 1), (trees, 1), (person_level_job(ATTRIBUTION), 4)]
    {
        let federation = federation(&text, TABLES);
        let (job, states) = (&federation.job, states(&federation));
        let spec = &job.spec().data;
        let read = |rows: &str| {
            let text = format!("who,sex,x,y\n{rows}");
            Dataset::read_csv(text.as_bytes(), spec).unwrap()
        };
        let base_rows = "p1,f,2,0\np1,m,8,1\np2,m,2,1\np2,f,8,0\n".repeat(20);
        for kind in ["fairness", "direction", "attribution"] {
            let state = state_before(job, &states, kind);
            let release = job.plan().next(&state).unwrap().release().cloned().unwrap();
            let mut max_distance = 0.0_f64;
            // Tries several added units, so that some are held out and others are trained on.
            for i in 0..12 {
                // One of the units has a missing feature value.
                let x = if i == 7 { String::new() } else { i.to_string() };
                let unit = format!("n{i},{},{x},{}\n", ["f", "m", "x"][i % 3], i % 2);
                let sum = |data: &Dataset| {
                    let mut rng = SecretRng::danger_deterministic([2; 32]);
                    vector(job, (0, data), &state, &mut rng)
                };
                let sum_with_unit =
                    sum(&read(&format!("{}{base_rows}", unit.repeat(unit_records))));
                let pairs = sum_with_unit.into_iter().zip(sum(&read(&base_rows)));
                let distance = pairs.map(|(a, b)| ((a - b) as f64).powi(2)).sum::<f64>().sqrt();
                assert!(distance <= release.sensitivity, "{kind} {i}: {distance}");
                max_distance = max_distance.max(distance);
            }
            assert!(
                max_distance > 0.4 * release.sensitivity,
                "{kind}: no added unit contributed; the largest change is {max_distance}"
            );
        }
    }
}

/// The per-record scores that a steward sees sum to the agency score that the federation sees.
#[test]
fn records_add_up_to_the_agencys_own_score() {
    for text in [job(ATTRIBUTION), boosted_trees_job(ATTRIBUTION)] {
        let federation = federation(&text, TABLES);
        let (job, states) = (&federation.job, states(&federation));
        let last = states.last().unwrap();
        let (actual, (mean, total_records)) =
            (job.attribution(last).unwrap(), job.mean_score(last).unwrap());
        assert_eq!(actual.agencies.last().unwrap().agency, "c", "agency c has inverted labels");
        for agency_result in &actual.agencies {
            let agency =
                job.spec().agencies.iter().position(|agency| *agency == agency_result.agency);
            let scores = score_records(job, last, &data(&federation, agency.unwrap())).unwrap();
            let agency_score: f64 =
                scores.iter().map(|scored| scored.weight * (scored.score - mean)).sum();
            // This is the formula for an agency's effect on the fairness gap that `Job::mean_score` documents.
            let change = agency_score / (1.0 - scores.len() as f64 / total_records);
            let reported = agency_result.change.unwrap().value;
            assert!(
                (change - reported).abs() < 0.01 * reported.abs() + 1e-4,
                "{agency_result:?} {change}"
            );
        }
        assert!(score_records(job, &states[0], &data(&federation, 0)).is_err());
    }
}
