//! Tests of the defaults that turn optional settings on.

use crate::plan::Plan;
use crate::plan::tests::JOB;
use crate::spec::stage::Holdout;
use crate::spec::{JobSpec, WrittenJob};

const DECLARED: [u64; 5] = [1000; 5];

fn resolve(text: &str) -> JobSpec {
    WrittenJob::from_toml(text).unwrap().resolve(&DECLARED)
}

fn with_training(line: &str) -> String {
    JOB.replace("[training]", &format!("[training]\n{line}"))
}

#[test]
fn the_key_defaults_changes_nothing() {
    let text = format!("{JOB}\n[evaluation]\n");
    for number in 1..=3 {
        let written = WrittenJob::from_toml(&format!("defaults = {number}\n{text}")).unwrap();
        let job = written.resolve(&DECLARED);
        assert_eq!(job, resolve(&text));
        assert_eq!(written.describe_ignored_settings(&job).len(), usize::from(number < 3));
    }
}

#[test]
fn a_saved_job_gets_no_defaults_unless_it_asks_for_them() {
    let plain = JobSpec::from_toml(&format!("{JOB}\n[evaluation]\n")).unwrap();
    let saved = plain.to_full_toml().unwrap();
    assert!(!plain.data.row_account);
    assert_eq!(resolve(&saved), plain);
    assert_eq!(JobSpec::from_full_toml(&saved).unwrap(), plain);
    let asking = resolve(&format!("defaults = 3\n{saved}"));
    assert!(asking.data.row_account && asking.data.secret_split);
}

#[test]
fn a_job_that_omits_only_its_seed_keeps_its_defaults_when_it_is_submitted() {
    let saved = JobSpec::from_toml(JOB).unwrap().to_full_toml().unwrap();
    let written = WrittenJob::from_toml(&saved.replace("seed = 0\n", "")).unwrap();
    assert!(written.resolve(&DECLARED).data.row_account);
    assert_eq!(resolve(&written.to_toml().unwrap()), written.resolve(&DECLARED));
}

#[test]
fn local_training_without_noise_is_exact_and_unclipped_like_fedavg() {
    let planned = |line: &str| {
        let local = "local = { epochs = 1, batch_size = 8, learning_rate = 0.1 }";
        let text = with_training(&format!("{local}\n{line}"));
        let (before, _) = text.split_once("[privacy]").unwrap();
        let job = resolve(&format!("{before}[privacy]\nmode = 'none'"));
        Plan::expected(&job, &DECLARED, false).unwrap().main().clone()
    };
    assert_eq!(planned("").lanes_per_value(), 2);
    assert_eq!(planned(""), planned("algorithm = 'fedavg'"));
}

#[test]
fn rounds_need_two_thirds_of_the_weight() {
    let share = |line| resolve(&with_training(line)).training.min_weight_share;
    assert_eq!([share(""), share("min_weight_share = 0")], [Some(2.0 / 3.0), Some(0.0)]);
    let error = WrittenJob::from_toml(&with_training("min_weight_share = 80")).unwrap_err();
    assert!(error.to_string().contains("between 0 and 1"), "{error}");
}

#[test]
fn a_job_that_continues_a_model_scores_it() {
    let scores_start = |line: &str, continues: bool| {
        let mut written = WrittenJob::from_toml(&format!("{JOB}\n[evaluation]\n{line}")).unwrap();
        if continues {
            written.inherit_split_from(None);
        }
        written.resolve(&DECLARED).scores_start()
    };
    assert!(scores_start("", true));
    assert!(!scores_start("", false));
    assert!(!scores_start("score_start = false", true));
}

#[test]
fn only_an_epsilon_out_of_reach_gets_the_least_noise_and_a_warning() {
    for (epsilon, is_out_of_reach) in [(8.0, false), (64.0, true)] {
        let job = resolve(&JOB.replace("epsilon = 2.0", &format!("epsilon = {epsilon:?}")));
        assert_eq!(job.privacy.least_noise, is_out_of_reach);
        let plan = Plan::expected(&job, &DECLARED, false).unwrap();
        assert_eq!(plan.epsilon_warning(&job).is_some(), is_out_of_reach);
        let most = plan.privacy.as_ref().unwrap().max_epsilon().unwrap();
        let planned = plan.epsilon().unwrap().unwrap().epsilon;
        assert!(planned <= epsilon && (!is_out_of_reach || planned > 0.95 * most), "{planned}");
    }
}

#[test]
fn only_a_new_split_by_identifiers_is_canonical() {
    let mut keyed =
        WrittenJob::from_toml(&format!("{JOB}\n[evaluation]\nholdout = 0.2\n")).unwrap();
    assert_eq!(keyed.resolve(&DECLARED).data.canonical_split, None);
    keyed.data.key_column = Some("id".into());
    let new = keyed.resolve(&DECLARED);
    assert!(new.data.has_canonical_split());

    let mut old = new.clone();
    old.data.canonical_split = None;
    assert_ne!(Holdout::from_spec(&old), Holdout::from_spec(&new));
    for earlier in [old, new] {
        let mut next = keyed.clone();
        next.inherit_split_from(Some(&earlier.data));
        assert_eq!(Holdout::from_spec(&next.resolve(&DECLARED)), Holdout::from_spec(&earlier));
    }
}
