//! Which attempts a plan allows, what they cost, and what an empty round does to the model state.

use super::*;
use crate::calibration::Statistic;
use crate::plan::tests::{JOB, charged, job, manifest, plan};
use crate::{Job, Manifest, ModelState, Operation};

const EMPTY: Summands = Summands { kind: AttemptKind::Empty, survivors: 5, weight_share: 1.0 };

fn job_text(rounds: u32, settings: &str) -> String {
    format!("{}{settings}\n", JOB.replace("rounds = 10", &format!("rounds = {rounds}")))
}

fn version_12(text: &str) -> Plan {
    Job::new(Manifest { version: 12, ..manifest(text) }).unwrap().plan().clone()
}

#[test]
fn spare_attempts_become_empty_rounds_unless_budget_is_reserved() {
    // `expected` is (charged training attempts, maximum number of empty rounds). `spare_attempts` defaults to 10.
    // Budget is reserved for the spare attempts in three cases: if `reserve_spare_attempts` is set, if they exceed both
    // that default and half of the rounds, or if the job has fewer than four rounds. At least one round must not be
    // empty.
    for (rounds, settings, expected) in [
        (100, "", (100, 10)),
        (100, "spare_attempts = 50", (100, 50)),
        (100, "spare_attempts = 51", (151, 0)),
        (100, "spare_attempts = 0", (100, 0)),
        (100, "reserve_spare_attempts = true", (110, 0)),
        (4, "", (4, 3)),
        (3, "", (13, 0)),
    ] {
        let plan = plan(&job_text(rounds, settings));
        assert_eq!((charged(&plan, "training"), plan.max_empty_rounds), expected, "{settings}");
        assert_eq!(plan.reserved_spare_attempts(), expected.0 - rounds);
    }
    assert_eq!(charged(&version_12(&job_text(100, "")), "training"), 110);
}

#[test]
fn reserving_spare_attempts_and_allowing_dropouts_costs_the_same_as_version_12() {
    let settings = "reserve_spare_attempts = true\nalways_allow_dropouts = true";
    assert_eq!(plan(&job_text(100, settings)).privacy, version_12(&job_text(100, "")).privacy);
}

#[test]
fn each_kind_and_cohort_has_a_hash_of_its_own_and_nodes_recognise_it() {
    let agencies: Vec<String> = (0..10).map(|i| format!("a{i}")).collect();
    let plan = plan(&JOB.replace(r#"["a", "b", "c", "d", "e"]"#, &format!("{agencies:?}")));
    // Each entry is (attempt kind, cohort size, expected minimum number of survivors).
    let attempts = [
        (AttemptKind::WholeCohort, 10, 10),
        (AttemptKind::WholeCohort, 9, 9),
        (AttemptKind::Tolerant, 10, 8),
        (AttemptKind::Empty, 10, 8),
    ];
    let mut hashes = Vec::new();
    for (kind, cohort, min_survivors) in attempts {
        let attempt = plan.attempt(plan.main(), kind, cohort).unwrap();
        assert_eq!(attempt.operation.min_survivors(), min_survivors);
        let announced = plan.announced_attempt(plan.main(), attempt.params_hash, cohort);
        assert_eq!(announced.unwrap(), attempt);
        assert!(!hashes.contains(&attempt.params_hash), "{kind:?}");
        hashes.push(attempt.params_hash);
    }
    // The parameter hash of an attempt whose noise is calibrated for ten agencies is not accepted for a cohort of nine,
    // so the plan falls back to the tolerant attempt.
    let announced = plan.announced_attempt(plan.main(), hashes[0], 9).unwrap();
    assert_eq!(announced.params_hash, hashes[2]);
}

#[test]
fn allowed_attempt_kinds_depend_on_version_and_operation() {
    let allowed = |plan: &Plan, kind: Operation| {
        [AttemptKind::WholeCohort, AttemptKind::Empty]
            .map(|attempt| plan.attempt(plan.for_operation(kind).unwrap(), attempt, 5).is_ok())
    };
    let evaluated = plan(&format!("{JOB}\n[evaluation]\nholdout = 0.2\n"));
    assert_eq!(allowed(&evaluated, Operation::Training), [true, true]);
    assert_eq!(allowed(&evaluated, Operation::Statistics), [true, false]);
    assert_eq!(allowed(&evaluated, Operation::Evaluation), [false, false]);
    assert_eq!(allowed(&version_12(JOB), Operation::Training), [false, false]);
    let tolerant = plan(&job_text(10, "always_allow_dropouts = true"));
    assert_eq!(allowed(&tolerant, Operation::Training), [false, true]);
    let local = plan(&JOB.replace("\"record\"", "\"record-local\""));
    assert_eq!(allowed(&local, Operation::Training), [false, true]);
}

/// The state after a round whose sum has this value in every coordinate. Callers pass `5.into()` as `summands` for an
/// ordinary attempt with five survivors.
fn apply_constant_sum(job: &Job, state: &ModelState, value: i64, summands: Summands) -> ModelState {
    let length = job.plan().next(state).unwrap().vector_len as usize;
    job.apply(state, &vec![value; length], summands).unwrap()
}

#[test]
fn an_empty_round_changes_nothing_whatever_its_sum() {
    let job = job(&JOB.replace("learning_rate = 0.5", "learning_rate = 0.5\nmomentum = 0.9"));
    let after_statistics = apply_constant_sum(&job, &job.initial_state(), 1000, 5.into());
    let trained = apply_constant_sum(&job, &after_statistics, 1000, 5.into());
    assert_ne!(trained.parameters, after_statistics.parameters);
    let expected = ModelState { completed: 3, ..trained.clone() };
    assert!(apply_constant_sum(&job, &trained, 1000, EMPTY) == expected);
}

#[test]
fn a_recalibration_survives_empty_rounds() {
    let training = "rounds = 5\ncalibration_rounds = 4\nmomentum = 0.9";
    let job = job(&JOB.replace("rounds = 10", training));
    let calibration = job.plan().calibration().unwrap();
    let mut state = job.initial_state();
    // Run the statistics round and the one training round that precedes the four calibration rounds.
    for _ in 0..2 {
        state = apply_constant_sum(&job, &state, -100_000, 5.into());
    }
    let trained = state.parameters.clone();
    // The calibration round that should count the label totals is empty, so the next round counts them.
    state = apply_constant_sum(&job, &state, 0, EMPTY);
    assert_eq!(calibration.statistic(2, &state), Some(Statistic::Totals));
    state = apply_constant_sum(&job, &state, 200_000, 5.into());
    assert_eq!(calibration.statistic(3, &state), Some(Statistic::Slope));
    state = apply_constant_sum(&job, &state, 50_000, 5.into());
    assert_eq!(state.parameters, trained);
    // The last round is empty, but the recalibration fitted so far is still applied to the model.
    state = apply_constant_sum(&job, &state, 0, EMPTY);
    assert!(job.plan().next(&state).is_none() && state.parameters != trained);
}

#[test]
fn a_manifest_before_version_13_cannot_choose_how_attempts_are_charged() {
    let text = job_text(10, "always_allow_dropouts = true");
    let error = Job::new(Manifest { version: 12, ..manifest(&text) }).unwrap_err().to_string();
    assert!(error.contains("version 12 of the manifest does not support"), "{error}");
}
