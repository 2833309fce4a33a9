//! Tests the default noise of statistics, evaluation and fairness rounds through the resulting plans.

use crate::plan::tests::JOB;
use crate::spec::*;
use crate::{Operation, Plan};

const EVALUATION: &str = "[evaluation]\n";
const EVALUATION_EVERY_ROUND: &str = "[evaluation]\nevery = 1\n";
const GROUPS: &str = "[[data.groups]]\ncolumn = \"k\"\nvalues = [\"p\", \"q\"]\n";
const GATE: &str = "gate = [{ metric = \"accuracy\", by = \"k\", difference = 0.1 }]\n";

fn job_toml(epsilon: f64, sections: &str) -> String {
    format!("{}\n{sections}", JOB.replace("epsilon = 2.0", &format!("epsilon = {epsilon:?}")))
}

fn job(epsilon: f64, sections: &str) -> JobSpec {
    JobSpec::from_toml(&job_toml(epsilon, sections)).unwrap()
}

fn written(epsilon: f64, sections: &str) -> WrittenJob {
    WrittenJob::from_toml(&job_toml(epsilon, sections)).unwrap()
}

/// Resolves the defaults of a job whose records have a key.
fn keyed(text: &str, records: u64) -> JobSpec {
    let mut job = WrittenJob::from_toml(text).unwrap();
    job.data.key_column = Some("id".into());
    job.resolve(&[records; 5])
}

fn with_fairness(evaluation: &str, settings: &str) -> String {
    format!("{GROUPS}{evaluation}[fairness]\n{settings}\n{GATE}")
}

fn plan(job: &JobSpec) -> Plan {
    Plan::expected(job, &[1000; 5], false).unwrap()
}

fn noise(plan: &Plan, kind: Operation) -> f64 {
    plan.for_operation(kind).unwrap().release().unwrap().parameters.noise_multiplier
}

/// The share of the job's budget that all planned attempts of these kinds spend. Costs are in `mu^2` of Gaussian
/// differential privacy, so one attempt costs `1 / noise_multiplier^2`.
fn budget_share(job: &JobSpec, kinds: &[Operation]) -> f64 {
    let plan = plan(job);
    let spent = kinds.iter().filter_map(|kind| {
        Some(f64::from(plan.for_operation(*kind)?.attempts) / noise(&plan, *kind).powi(2))
    });
    spent.sum::<f64>() / gaussian_budget(job).unwrap()
}

#[test]
fn statistics_take_a_small_share_of_every_budget() {
    for epsilon in [0.1, 0.3, 0.5, 1.0] {
        let share = budget_share(&job(epsilon, ""), &[Operation::Statistics]);
        // The share is at most `STATISTICS_SHARE` (0.08).
        assert!((0.07..=0.08).contains(&share), "{epsilon}: {share}");
    }
    // With larger budgets, the noise multiplier stays at `MIN_STATISTICS_NOISE` (20).
    assert_eq!(job(2.0, "").privacy.statistics_noise_multiplier, 20.0);
    assert_eq!(job(8.0, "").privacy.statistics_noise_multiplier, 20.0);
}

/// The rounds that read held-out records together spend up to `HELD_OUT_SHARE` (0.95) of the budget.
#[test]
fn rounds_on_held_out_records_use_most_of_the_budget_without_raising_the_training_noise() {
    use Operation::{Evaluation, Fairness, Statistics, Training};
    for epsilon in [0.1, 0.3, 2.0] {
        let without_evaluation = noise(&plan(&job(epsilon, "")), Training);
        for sections in
            [EVALUATION, EVALUATION_EVERY_ROUND, &with_fairness(EVALUATION_EVERY_ROUND, "")]
        {
            let job = keyed(&job_toml(epsilon, sections), 1000);
            let share = budget_share(&job, &[Statistics, Evaluation, Fairness]);
            assert!((0.93..=0.95).contains(&share), "{epsilon}, {sections}: {share}");
            let plan = plan(&job);
            assert_eq!(noise(&plan, Training), without_evaluation, "{epsilon}, {sections}");
            assert!(plan.epsilon().unwrap().unwrap().epsilon <= epsilon);
        }
    }
}

#[test]
fn without_a_key_the_rounds_on_held_out_records_take_a_quarter_of_the_budget() {
    for epsilon in [0.1, 2.0] {
        for sections in [EVALUATION, &with_fairness(EVALUATION_EVERY_ROUND, "")] {
            let job = written(epsilon, sections).resolve(&[1000; 5]);
            let share = budget_share(&job, &[Operation::Evaluation, Operation::Fairness]);
            assert!((0.24..=0.25).contains(&share), "{epsilon}, {sections}: {share}");
            assert!(plan(&job).epsilon().unwrap().unwrap().epsilon <= epsilon);
        }
    }
}

#[test]
fn attribution_takes_a_small_share_from_training() {
    use Operation::{Attribution, Direction, Evaluation, Fairness, Statistics};
    let job = keyed(&job_toml(0.3, &with_fairness(EVALUATION, "attribution = true")), 1000);
    let attribution_share = budget_share(&job, &[Direction, Attribution]);
    // The share is at most `ATTRIBUTION_SHARE` (0.08).
    assert!((0.078..=0.08).contains(&attribution_share), "{attribution_share}");
    let held_out = budget_share(&job, &[Statistics, Evaluation, Fairness, Direction]);
    assert!((0.93..=0.95).contains(&held_out), "{held_out}");
}

#[test]
fn defaults_meet_the_target_epsilon_with_unusual_privacy_settings_models_and_tables() {
    let evaluated = job_toml(2.0, EVALUATION_EVERY_ROUND);
    let trees = crate::trees::tests::tree_job_toml() + EVALUATION_EVERY_ROUND;
    for (text, records) in [
        (job_toml(0.02, EVALUATION_EVERY_ROUND), 1000),
        (job_toml(20.0, EVALUATION_EVERY_ROUND), 1000),
        (job_toml(60.0, EVALUATION_EVERY_ROUND), 1000),
        (evaluated.replace("delta = 1e-6", "delta = 1e-9"), 1000),
        (evaluated.replace("delta = 1e-6", "delta = 1e-10"), 1000),
        (evaluated.replace("delta = 1e-6", "delta = 5e-3"), 1000),
        (evaluated.replace("\"record\"", "\"record-local\""), 1000),
        (evaluated.replace("min_survivors = 4", "min_survivors = 4\nmax_attempts = 16"), 1000),
        (trees.replace("epsilon = 2.0", "epsilon = 0.1"), 1000),
        // If a table has more than 2^20 records, statistics and evaluation rounds use a sample of them.
        (job_toml(2.0, EVALUATION), 1_060_000),
        (job_toml(0.3, EVALUATION_EVERY_ROUND), 1_300_000),
        (evaluated.clone(), 20_000_000),
    ] {
        let job = keyed(&text, records);
        let plan = Plan::expected(&job, &[records; 5], false).expect(&text);
        let epsilon = plan.epsilon().unwrap().unwrap().epsilon;
        assert!(epsilon <= job.privacy.epsilon.unwrap(), "{epsilon}: {text}");
        let mut unevaluated = job.clone();
        unevaluated.evaluation = None;
        let without_evaluation = Plan::expected(&unevaluated, &[records; 5], false).unwrap();
        assert_eq!(
            noise(&plan, Operation::Training),
            noise(&without_evaluation, Operation::Training),
            "{text}"
        );
    }
}

#[test]
fn explicit_noise_is_kept_and_defaults_use_the_remaining_budget() {
    use Operation::{Evaluation, Fairness, Statistics};
    let explicit = with_fairness("[evaluation]\nnoise_multiplier = 6.0\n", "");
    let explicit = job_toml(2.0, &explicit)
        .replace("[privacy]", "[privacy]\nstatistics_noise_multiplier = 9.0");
    let job = keyed(&explicit, 1000);
    assert_eq!([Statistics, Evaluation].map(|kind| noise(&plan(&job), kind)), [9.0, 6.0]);
    let derived = keyed(&explicit.replace("noise_multiplier = 6.0", ""), 1000);
    let share = budget_share(&derived, &[Statistics, Evaluation, Fairness]);
    assert!((0.93..=0.95).contains(&share), "{share}");
    // Stating the noise of the evaluation does not enlarge the share of the fairness round.
    assert_eq!(noise(&plan(&job), Fairness), noise(&plan(&derived), Fairness));
    // Planning rejects an explicit noise multiplier so small that the job would exceed its target epsilon.
    let excessive = JobSpec::from_toml(&explicit.replace("= 6.0", "= 1.0")).unwrap();
    assert!(Plan::expected(&excessive, &[1000; 5], false).is_err());
}

#[test]
fn fixed_defaults_apply_to_manifests_and_to_jobs_without_a_target_epsilon() {
    let without_target =
        job_toml(2.0, EVALUATION).replace("epsilon = 2.0", "noise_multiplier = 2.0");
    let mut manifest = serde_json::to_value(job(0.5, EVALUATION)).unwrap();
    manifest["privacy"].as_object_mut().unwrap().remove("statistics_noise_multiplier");
    manifest["evaluation"].as_object_mut().unwrap().remove("noise_multiplier");
    let stored: JobSpec = serde_json::from_value(manifest).unwrap();
    for job in [WrittenJob::from_toml(&without_target).unwrap(), stored.into()] {
        let job = job.resolve(&[1000; 5]);
        assert_eq!(job.privacy.statistics_noise_multiplier, 20.0);
        assert_eq!(job.evaluation.unwrap().noise_multiplier, 10.0);
    }
}

#[test]
fn defaults_follow_a_changed_epsilon_and_changed_rounds() {
    let sections = with_fairness(EVALUATION_EVERY_ROUND, "");
    let file = written(2.0, &sections).to_toml().unwrap();
    let changed = JobSpec::from_toml(&file.replace("epsilon = 2.0", "epsilon = 0.3")).unwrap();
    assert_eq!(changed, job(0.3, &sections));
    let mut longer = written(2.0, &sections);
    longer.choose_rounds(200);
    let written = job_toml(2.0, &sections).replace("rounds = 10", "rounds = 200");
    assert_eq!(longer.outline(), JobSpec::from_toml(&written).unwrap());
}

#[test]
fn omitted_noise_is_copied_from_a_previously_resolved_job() {
    let sections = with_fairness(EVALUATION, "");
    let (file, mut resolved) = (written(1.0, &sections), job(1.0, &sections));
    resolved.privacy.statistics_noise_multiplier = 20.0;
    resolved.evaluation.as_mut().unwrap().noise_multiplier = 10.0;
    resolved.fairness.as_mut().unwrap().noise_multiplier = 10.0;
    assert_ne!(file.outline(), resolved);
    assert_eq!(file.complete_from(&resolved), resolved);
}

#[test]
fn errors_name_the_invalid_setting_not_derived_defaults() {
    for (from, to, field) in [
        ("epsilon = 2.0", "epsilon = -1.0", "epsilon"),
        ("epsilon = 2.0", "epsilon = nan", "epsilon"),
        ("delta = 1e-6", "delta = 0.0", "privacy.delta"),
        ("min_survivors = 4", "max_attempts = 0", "max_attempts"),
        ("every = 1", "every = 0", "evaluation.every"),
    ] {
        let error = JobSpec::from_toml(&job_toml(2.0, EVALUATION_EVERY_ROUND).replace(from, to))
            .unwrap_err();
        let error = error.to_string();
        assert!(error.contains(field) && !error.contains("must be finite and positive"), "{error}");
    }
}
