//! Tests of a job with a fairness gate: its rounds, the fairness sums in its model state, and when the job ends.

use super::*;
use crate::operation::Operation;
use crate::plan::Plan;
use crate::plan::tests::{JOB, charged, job as job_from_toml};
use crate::spec::JobSpec;
use crate::spec::schedule::Schedule;
use crate::{Job, ModelState};

const GROUPS: &str = r#"[data]
groups = [
    { column = "sex", values = ["female", "male"] },
    { column = "age", edges = [40, 65] },
]
"#;

const FAIRNESS: &str = r#"
[evaluation]

[fairness]
gate = [{ metric = "true_positive_rate", by = "sex", difference = 0.1 }]
"#;

const ATTRIBUTION: &str = "attribution = true\n";

/// The plan tests' job with a gate on the true positive rates of women and men.
pub(crate) fn text(extra_toml: &str) -> String {
    format!("{}{FAIRNESS}{extra_toml}", JOB.replace("[data]\n", GROUPS))
}

pub(crate) fn job(extra_toml: &str) -> Job {
    job_from_toml(&text(extra_toml))
}

/// A fairness sum with the given true positive rates for women and for men. Each sex has 10,000 positive and 10,000
/// negative records.
fn fairness_sum(job: &Job, true_positive_rate: [f64; 2]) -> Vec<i64> {
    let (cells, planned) = (Cells::from_spec(job.spec()), job.plan().fairness().unwrap());
    let mut sum = vec![0.0; cells.coordinates()];
    for (sex, true_positive_rate) in (0..).zip(true_positive_rate) {
        for (label, probability, records) in [
            (true, 0.8, 10_000.0 * true_positive_rate),
            (true, 0.2, 10_000.0 * (1.0 - true_positive_rate)),
            (false, 0.8, 1000.0),
            (false, 0.2, 9000.0),
        ] {
            let mut contribution = vec![0.0; sum.len()];
            cells.add(&[sex, 0], label, probability, &mut contribution);
            sum.iter_mut()
                .zip(contribution)
                .for_each(|(sum, contribution)| *sum += records * contribution);
        }
    }
    sum.iter().map(|value| (value * planned.scale()) as i64).collect()
}

/// Runs the job with these sums in its fairness rounds, until the sums run out. All other rounds get an arbitrary
/// constant sum.
fn run(job: &Job, sums: &[Vec<i64>]) -> ModelState {
    let (plan, mut state, mut sums) = (job.plan(), job.initial_state(), sums.iter());
    while let Some(planned) = plan.next(&state) {
        let sum = if planned.operation.compares_groups() {
            sums.next().cloned()
        } else {
            Some(vec![7_000; planned.vector_len as usize])
        };
        let Some(sum) = sum else { break };
        state = job.apply(&state, &sum, 5).unwrap();
        plan.check_fairness(&state).unwrap();
        plan.check_evaluations(&state).unwrap();
        let (bytes, (min_bytes, max_bytes)) = (state.encode(), job.state_bytes());
        assert!((min_bytes..=max_bytes).contains(&bytes.len()));
        assert_eq!(plan.read_state(&bytes).unwrap(), state);
    }
    state
}

#[test]
fn fairness_rounds_come_last_in_every_schedule() {
    let once = text(ATTRIBUTION);
    let periodic = once.replace("[evaluation]\n", "[evaluation]\nevery = 4\nkeep = \"best\"\n");
    // The earlier rounds are one statistics round, which a job omits if it continues another job's model, ten training
    // rounds, and one evaluation (`once`) or three (`periodic`).
    for (text, is_continuation, earlier_rounds) in
        [(&once, false, 12), (&once, true, 11), (&periodic, false, 14), (&periodic, true, 13)]
    {
        let schedule = Schedule::from_spec(&JobSpec::from_toml(text).unwrap(), is_continuation);
        assert_eq!(schedule.rounds(), earlier_rounds + 3);
        let last =
            (earlier_rounds - 1..earlier_rounds + 4).filter_map(|round| schedule.operation(round));
        let last: Vec<&str> = last.map(Operation::name).collect();
        assert_eq!(last, ["evaluation", "fairness", "direction", "attribution"]);
        for (rounds, fairness_rounds) in (earlier_rounds..).zip([0, 1, 2, 3, 3]) {
            assert_eq!(
                (schedule.training_rounds_in(rounds), schedule.fairness_rounds_in(rounds)),
                (10, fairness_rounds)
            );
            assert_eq!(schedule.evaluations_in(rounds), schedule.evaluations);
        }
    }
    // The state holds both evaluation and fairness sums, and `run` checks that they survive encoding.
    let periodic = job_from_toml(&periodic.replace("epsilon = 2.0", "noise_multiplier = 1.0"));
    let best = run(&periodic, &[fairness_sum(&periodic, [0.7, 0.7])]);
    let sums = (best.kept_sums.map(|sums| sums.len()), best.evaluations.map(|e| e.sums.len()));
    assert_eq!((best.completed, sums), (15, (Some(1), Some(3))));
    assert_eq!(job("").plan().rounds, 13);
}

#[test]
fn fairness_attempts_are_planned_and_the_gate_limit_is_hashed() {
    let job = job(ATTRIBUTION);
    let plan = job.plan();
    // Returns the planned number of attempts and the noise multiplier of a kind of round.
    let noise = |kind: &str| {
        let planned = plan.privacy.as_ref().unwrap().release(kind).unwrap();
        (planned.count, planned.release.parameters.noise_multiplier)
    };
    let found = ["fairness", "direction", "attribution"].map(noise);
    // The direction and attribution rounds use `ATTRIBUTION_NOISE_FACTOR` times the fairness round's noise multiplier.
    assert_eq!(found, [(3, 9.73), (3, 19.46), (3, 19.46)]);
    assert!(plan.epsilon().unwrap().unwrap().epsilon <= 2.0);
    assert_eq!(charged(self::job("").plan(), "direction"), 0);
    let other = job_from_toml(&text(ATTRIBUTION).replace("difference = 0.1", "difference = 0.2"));
    let hash = |job: &Job| job.plan().params_hash(job.plan().main()).unwrap();
    assert_ne!(hash(&job), hash(&other));
}

/// Each agency has its own coordinates in the attribution round, so the bound to which its integer values are clamped
/// need not leave headroom for other agencies' values.
#[test]
fn attribution_counts_are_not_clamped_with_many_agencies() {
    let mut spec = JobSpec::from_toml(&text(ATTRIBUTION)).unwrap();
    spec.agencies = (0..100).map(|i| format!("a{i}")).collect();
    let plan = Plan::expected(&spec, &[100_000; 100], false).unwrap();
    let attribution_plan = plan.for_operation(Operation::Attribution).unwrap();
    assert!(
        attribution_plan.clamp() as f64 > 100_000.0 * attribution_plan.scale(),
        "the clamp {} is too small for 100,000 records at scale {}",
        attribution_plan.clamp(),
        attribution_plan.scale()
    );
}

#[test]
fn job_ends_early_if_its_gate_passes_and_continues_if_it_fails() {
    let job = job(ATTRIBUTION);
    let plan = job.plan();
    let next = |state: &ModelState| plan.next(state).map(|planned| planned.operation.name());
    let verdict = |state: &ModelState| job.fairness(state).unwrap().verdict;
    assert!(job.fairness(&run(&job, &[])).is_none());
    for (true_positive_rates, expected_verdict, expected_next) in [
        ([0.70, 0.72], Verdict::Pass, None),
        ([0.50, 0.80], Verdict::Fail, Some("direction")),
        ([0.65, 0.74], Verdict::Inconclusive, Some("direction")),
    ] {
        let state = run(&job, &[fairness_sum(&job, true_positive_rates)]);
        assert_eq!(
            (state.completed, verdict(&state), next(&state)),
            (13, expected_verdict, expected_next),
            "{true_positive_rates:?}"
        );
        assert_eq!(plan.is_ended_by_fairness_verdict(&state), expected_next.is_none());
    }
    // Without records the verdict is inconclusive, but the job ends because there is no gap to attribute.
    let length = |kind| plan.for_operation(kind).unwrap().vector_len as usize;
    let without_records = run(&job, &[vec![0; length(Operation::Fairness)]]);
    assert_eq!((verdict(&without_records), next(&without_records)), (Verdict::Inconclusive, None));
    let zero_sums =
        [Operation::Direction, Operation::Attribution].map(|kind| vec![0; length(kind)]);
    let [direction, attribution] = zero_sums;
    let final_state = run(&job, &[fairness_sum(&job, [0.5, 0.8]), direction, attribution]);
    assert_eq!(
        (
            final_state.completed,
            next(&final_state),
            plan.is_ended_by_fairness_verdict(&final_state)
        ),
        (15, None, false)
    );
    assert!(job.attribution(&final_state).is_none(), "all-zero sums must give no attribution");
    let job_without_attribution = self::job("");
    let failed =
        run(&job_without_attribution, &[fairness_sum(&job_without_attribution, [0.5, 0.8])]);
    assert!(
        job_without_attribution.plan().next(&failed).is_none()
            && !job_without_attribution.plan().is_ended_by_fairness_verdict(&failed)
    );
}

#[test]
fn state_with_inconsistent_fairness_sums_is_rejected() {
    let job = job(ATTRIBUTION);
    let plan = job.plan();
    let direction = vec![0; plan.for_operation(Operation::Direction).unwrap().vector_len as usize];
    let good = run(&job, &[fairness_sum(&job, [0.5, 0.8]), direction]);
    let error_after = |change: &dyn Fn(&mut Vec<Vec<i64>>)| {
        let mut state = good.clone();
        change(state.kept_sums.as_mut().unwrap());
        plan.check_fairness(&state).unwrap_err().to_string()
    };
    assert!(error_after(&|sums| sums.truncate(1)).contains("sums do not match"));
    assert!(error_after(&|sums| sums[1].truncate(1)).contains("sums do not match"));
    let passed = fairness_sum(&job, [0.7, 0.7]);
    assert!(
        error_after(&|sums| sums[0].clone_from(&passed)).contains("verdict that ended the job")
    );
    let without_sums = ModelState { kept_sums: None, ..good.clone() };
    assert!(plan.check_fairness(&without_sums).is_err());
    let hash = |state: &ModelState| state.hash(&job.hash());
    assert_ne!(hash(&without_sums), hash(&good));
    // The state of a job without a fairness gate has no `kept_sums`, and one that has them is rejected.
    let plain = job_from_toml(JOB);
    let first = plain.initial_state();
    let with_unexpected_sums = ModelState { kept_sums: Some(Vec::new()), ..first.clone() };
    assert_eq!((first.kept_sums.as_ref(), first.encode().len()), (None, plain.state_bytes().0));
    assert!(plain.plan().check_fairness(&with_unexpected_sums).is_err());
    assert!(plain.plan().read_state(&with_unexpected_sums.encode()).is_err());
}
