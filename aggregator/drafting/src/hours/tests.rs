//! Tests that a fitted job file keeps its time, its epsilon and the user's settings.

use super::*;

const DECLARED: [u64; 3] = [1_000_000, 500_000, 500_000];

const TABLE: &str = r#"
name = "visits"
description = "Predicts who comes back"
agencies = ["a", "b", "c"]
dataset = "visits"
[model]
family = "trees"
[privacy]
mode = "record"
epsilon = 2.0
delta = 1e-8
[data]
label = { column = "back", positive = "yes", negative = "no" }
features = [{ kind = "numeric", column = "age", min = 0, max = 110 }]
"#;

fn language_job() -> String {
    let job = include_str!("../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
    let settings = "passes=auto model.lora.rank=1 privacy.mode=record privacy.epsilon=2.0 privacy.delta=1e-8 evaluation.holdout=0.1";
    let settings: Vec<Setting> = settings.split(' ').map(|one| one.parse().unwrap()).collect();
    edit::apply(job, &settings, &[ROUNDS.to_owned()]).unwrap()
}

fn draft(job: &str) -> TimedDraft<'_> {
    TimedDraft { job, stated: &[], declared: &DECLARED, tables: &[] }
}

/// Returns the usual job, and the job that is fitted into a share of its time.
fn shorten(draft: TimedDraft<'_>, share: f64) -> (Variant, Variant) {
    let usual = draft.vary(Vec::new()).unwrap();
    let fit = draft.fit(share * usual.seconds / 3600.0).unwrap();
    assert!(fit.decision.text.contains("times as large"), "{fit:?}");
    let fitted = draft.vary(fit.settings).unwrap();
    let used = fitted.seconds / (share * usual.seconds);
    assert!((0.85..=1.0).contains(&used), "{used}");
    assert!(fitted.plan.epsilon().unwrap().unwrap().epsilon <= 2.0);
    (usual, fitted)
}

#[test]
fn a_language_job_gets_smaller_samples_and_more_noise() {
    let (usual, fitted) = shorten(draft(&language_job()), 0.03);
    assert_eq!(fitted.spec.training.rounds, usual.spec.training.rounds);
    assert!(fitted.noise().unwrap() > 5.0 * usual.noise().unwrap());
    assert!(fitted.evaluations < 0.3 * fitted.seconds);
}

#[test]
fn jobs_on_tables_get_fewer_rounds() {
    for job in [TABLE.to_owned(), TABLE.replace("\"trees\"", "'mlp'\nhidden = []")] {
        let (usual, fitted) = shorten(draft(&job), 0.6);
        assert!(fitted.spec.training.rounds < usual.spec.training.rounds);
    }
}

#[test]
fn stated_settings_are_kept() {
    let stated = [setting(RATE, 0.02), setting(HOLDOUT, 0.1)];
    let job = edit::apply(&language_job(), &stated, &[]).unwrap();
    let draft = TimedDraft { stated: &stated, ..draft(&job) };
    assert_eq!(shorten(draft, 0.6).1.spec.privacy.sampling_rate, 0.02);
    assert!(draft.fit(1.0).unwrap_err().contains("leave privacy.sampling_rate unset"));
}

#[test]
fn an_impossible_time_is_refused_with_one_that_works() {
    for job in [TABLE.to_owned(), language_job()] {
        let refusal = draft(&job).fit(1e-6).unwrap_err();
        let hours = refusal.split_once("Allow ").unwrap().1.split(' ').next().unwrap();
        assert!(!draft(&job).fit(parse_hours(hours).unwrap()).unwrap().settings.is_empty());
        assert!(draft(&job).fit(f64::MAX).unwrap().settings.is_empty());
    }
    assert!(["0", "-1", "nan", "inf", "8h"].iter().all(|text| parse_hours(text).is_err()));
}
