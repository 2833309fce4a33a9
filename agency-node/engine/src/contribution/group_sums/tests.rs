//! Compares the group comparison rounds with a plain loop over the records, and checks their sensitivity to one unit.

use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_job::fairness::{Cells, Direction, Scores};
use tributary_job::{Job, ModelState};

use super::super::score_records;
use crate::fixtures::groups::{
    Table, data, federation, job, job_of_persons, job_of_trees, states, vector,
};

const TABLES: [Table; 5] = [Table::Apart, Table::Apart, Table::Turned, Table::Apart, Table::Apart];

const ATTRIBUTION: &str = "attribution = true\n";

/// Returns the state before the round of the named kind.
fn state_before(job: &Job, states: &[ModelState], kind: &str) -> ModelState {
    let is_next = |state: &&ModelState| {
        job.plan().next(state).is_some_and(|planned| planned.operation.name() == kind)
    };
    states.iter().find(is_next).unwrap().clone()
}

/// A record's only input, and its probability, in plain f64.
fn input_and_probability(data: &Dataset, row: u32, state: &ModelState) -> ([f32; 1], f64) {
    let mut x = Vec::new();
    data.features(&[row], &state.normalisation, &mut x);
    let [weight, bias] = state.released() else { panic!("a weight and a bias") };
    let logit = f64::from(*weight) * f64::from(x[0]) + f64::from(*bias);
    ([x[0]], 1.0 / (1.0 + (-logit).exp()))
}

#[test]
fn group_sums_match_a_reference_loop() {
    let federation = federation(&job(ATTRIBUTION), TABLES);
    let (job, states) = (&federation.job, states(&federation));
    let (own, data) = (3, data(&federation, 3));
    for kind in ["fairness", "direction", "attribution"] {
        let state = state_before(job, &states, kind);
        let planned = job.plan().next(&state).unwrap();
        let mut wanted = vec![0.0; planned.vector_len as usize];
        for row in 0..data.len() as u32 {
            let (groups, label) = (data.groups(row), data.label(row) > 0.5);
            let (x, p) = input_and_probability(&data, row, &state);
            match (kind, data.is_held_out(row, 0.5)) {
                ("fairness", true) => {
                    Cells::from_spec(job.spec()).add(groups, label, p, &mut wanted)
                }
                ("direction", _) => {
                    let direction = Direction::from_job(job, &state).unwrap();
                    direction.add_training(label, &x, p, &mut wanted);
                    direction.add_held_out(groups, label, &x, p, &mut wanted);
                }
                ("attribution", false) => {
                    let scores = Scores::from_job(job, &state).unwrap();
                    scores.add(own, groups, label, &x, p, &mut wanted);
                }
                _ => {}
            }
        }
        let mut rng = SecretRng::danger_deterministic([1; 32]);
        let found = vector(job, (own, &data), &state, &mut rng);
        assert!(wanted.iter().any(|value| value.abs() > 10.0), "{kind}: {wanted:?}");
        for (found, wanted) in found.iter().zip(&wanted) {
            let wanted = wanted * planned.scale();
            // The tolerance covers integer rounding and the model's f32 arithmetic.
            assert!((*found as f64 - wanted).abs() < 1.5 + 1e-5 * wanted.abs(), "{kind}");
        }
    }
}

/// A person with many records has the same weight as one with few, regardless of the predictions.
#[test]
fn each_person_has_weight_one_in_group_sums() {
    let federation = federation(&job_of_persons(ATTRIBUTION), TABLES);
    let (job, states, data) = (&federation.job, states(&federation), data(&federation, 0));
    let state = state_before(job, &states, "fairness");
    let planned = job.plan().next(&state).unwrap();
    let (persons, mut wanted) = (data.persons().unwrap(), vec![0.0; planned.vector_len as usize]);
    let (mut one, mut trained) = (wanted.clone(), 0.0);
    for rows in (0..persons.len() as u32).map(|person| persons.rows_of(person)) {
        if !data.is_held_out(rows[0], 0.5) {
            trained += 1.0;
            continue;
        }
        one.fill(0.0);
        for row in rows {
            let (_, p) = input_and_probability(&data, *row, &state);
            Cells::from_spec(job.spec()).add(
                data.groups(*row),
                data.label(*row) > 0.5,
                p,
                &mut one,
            );
        }
        wanted.iter_mut().zip(&one).for_each(|(sum, one)| *sum += one / rows.len() as f64);
    }
    let mut rng = SecretRng::danger_deterministic([3; 32]);
    for (found, wanted) in vector(job, (0, &data), &state, &mut rng).iter().zip(&wanted) {
        let wanted = wanted * planned.scale();
        assert!((*found as f64 - wanted).abs() < 1.5 + 1e-5 * wanted.abs(), "{found} {wanted}");
    }
    // The per-record scores that a steward sees pass the same check.
    let scores = score_records(job, &state_before(job, &states, "attribution"), &data).unwrap();
    let counted: f64 = scores.iter().map(|scored| scored.weight).sum();
    assert!((counted - trained).abs() < 1e-9, "{counted} {trained}");
}

/// Prepends one record, or all records of one person, to the table.
#[test]
fn one_unit_changes_group_sums_by_at_most_the_sensitivity() {
    let trees = job_of_trees(ATTRIBUTION);
    for (text, unit_records) in
        [(job(ATTRIBUTION), 1), (trees, 1), (job_of_persons(ATTRIBUTION), 4)]
    {
        let federation = federation(&text, TABLES);
        let (job, states) = (&federation.job, states(&federation));
        let spec = &job.spec().data;
        let read = |rows: &str| {
            let text = format!("who,sex,x,y\n{rows}");
            Dataset::read_csv(text.as_bytes(), spec).unwrap()
        };
        let others = "p1,f,2,0\np1,m,8,1\np2,m,2,1\np2,f,8,0\n".repeat(20);
        for kind in ["fairness", "direction", "attribution"] {
            let state = state_before(job, &states, kind);
            let release = job.plan().next(&state).unwrap().release().cloned().unwrap();
            let mut largest = 0.0_f64;
            // Some of them are held out.
            for i in 0..12 {
                let x = if i == 7 { String::new() } else { i.to_string() };
                let unit = format!("n{i},{},{x},{}\n", ["f", "m", "x"][i % 3], i % 2);
                let sum = |data: &Dataset| {
                    let mut rng = SecretRng::danger_deterministic([2; 32]);
                    vector(job, (0, data), &state, &mut rng)
                };
                let with = sum(&read(&format!("{}{others}", unit.repeat(unit_records))));
                let pairs = with.into_iter().zip(sum(&read(&others)));
                let distance = pairs.map(|(a, b)| ((a - b) as f64).powi(2)).sum::<f64>().sqrt();
                assert!(distance <= release.sensitivity, "{kind} {i}: {distance}");
                largest = largest.max(distance);
            }
            assert!(largest > 0.4 * release.sensitivity, "{kind}: nobody took part, {largest}");
        }
    }
}

/// The per-record scores that a steward sees sum to the agency score that the federation sees.
#[test]
fn records_add_up_to_the_agencys_own_score() {
    for text in [job(ATTRIBUTION), job_of_trees(ATTRIBUTION)] {
        let federation = federation(&text, TABLES);
        let (job, states) = (&federation.job, states(&federation));
        let last = states.last().unwrap();
        let (found, (mean, all)) = (job.attribution(last).unwrap(), job.mean_score(last).unwrap());
        assert_eq!(found.agencies.last().unwrap().agency, "c", "its labels are turned");
        for part in &found.agencies {
            let agency = job.spec().agencies.iter().position(|agency| *agency == part.agency);
            let scores = score_records(job, last, &data(&federation, agency.unwrap())).unwrap();
            let own: f64 = scores.iter().map(|scored| scored.weight * (scored.score - mean)).sum();
            let change = own / (1.0 - scores.len() as f64 / all);
            let reported = part.change.unwrap().value;
            assert!((change - reported).abs() < 0.01 * reported.abs() + 1e-4, "{part:?} {change}");
        }
        assert!(score_records(job, &states[0], &data(&federation, 0)).is_err());
    }
}
