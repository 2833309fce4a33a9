//! Tests of the noise and the advice that follow from the recipe for tuning a language model.

use crate::Plan;
use crate::spec::*;

const JOB: &str = include_str!("../../../job-spec/src/family/transformers/llama-8b.toml");

const DECLARED: [u64; 3] = [3000, 3000, 4000];

/// A private job with `passes`, and with these keys in `[training]` and `[privacy]`.
fn parse(passes: &str, training: &str, privacy: &str) -> Result<WrittenJob, SpecError> {
    let short_texts = JOB.replace("context = 2048", "context = 256");
    let mut job: toml::Table = short_texts.replace("rank = 8", "rank = 1").parse().unwrap();
    let privacy = format!("mode = 'record'\nepsilon = 8.0\ndelta = 1e-6\n{privacy}");
    let given = format!("{passes}\n[training]\n{training}\n[privacy]\n{privacy}");
    job.extend(given.parse::<toml::Table>().unwrap());
    WrittenJob::from_toml(&job.to_string())
}

#[test]
fn one_evaluation_without_a_key_leaves_most_of_the_budget_to_training() {
    let noise = |evaluation: &str| {
        let job = parse(&format!("passes = 'auto'\n{evaluation}"), "", "").unwrap();
        let job = job.resolve(&DECLARED);
        let plan = Plan::expected(&job, &DECLARED, false).unwrap();
        let training = plan.main.release().unwrap().parameters.noise_multiplier;
        (training, job.evaluation.map(|evaluation| evaluation.noise_multiplier))
    };
    let (unevaluated, _) = noise("");
    let (training, evaluation) = noise("[evaluation]\nholdout = 0.1");
    assert_eq!(evaluation, Some(2.08));
    assert!(training > unevaluated && training < 1.055 * unevaluated, "{training}");
    let (periodic, _) = noise("[evaluation]\nholdout = 0.1\nevery = 64");
    assert!(periodic > 1.03 * training, "{periodic}");
}

/// `docs/reference/results/narratives.md` has the measurements: the agencies, their mean number of texts, and the texts
/// with which training without noise equals their shared model.
#[test]
fn the_advice_is_true_at_the_measured_sizes() {
    for (agencies, texts, measured) in [(5, 100, 40.0), (5, 400, 139.0), (27, 352, 754.0)] {
        let mut job = parse("passes = 'auto'\n[evaluation]\nholdout = 0.1", "", "").unwrap();
        job.agencies = (0..agencies).map(|number| format!("a{number}")).collect();
        let declared = vec![texts; agencies];
        let job = job.resolve(&declared);
        let plan = Plan::expected(&job, &declared, false).unwrap();
        let worth = plan.worth_without_noise(&job).unwrap();
        assert!((0.75..1.25).contains(&(worth / measured)), "{worth} for {measured}");
        let advice = plan.learning_warning(&job).unwrap_or_default();
        assert_eq!(advice.contains("do better alone"), measured < texts as f64, "{advice}");
        assert!(!advice.contains("little"), "{advice}");
    }
}

#[test]
fn following_the_warning_about_training_alone_removes_it() {
    let warning = |agencies: usize, epsilon: f64, training: &str| {
        let file = parse("passes = 'auto'", training, "").unwrap().to_toml().unwrap();
        let file = file.replace("epsilon = 8.0", &format!("epsilon = {epsilon:?}"));
        let mut job = WrittenJob::from_toml(&file).unwrap();
        job.agencies = (0..agencies).map(|number| format!("a{number}")).collect();
        let declared = vec![1000; agencies];
        let job = job.resolve(&declared);
        Plan::expected(&job, &declared, false).unwrap().learning_warning(&job)
    };
    let few = warning(10, 8.0, "").unwrap();
    assert!(few.contains("do better alone") && few.len() < 240, "{few}");
    let advised = |words: &str| few.split_once(words).unwrap().1.split(' ').next().unwrap();
    assert_eq!(warning(advised("takes ").parse().unwrap(), 8.0, ""), None, "{few}");
    assert_eq!(warning(10, advised("of about ").parse().unwrap(), ""), None, "{few}");
    assert!(!warning(3, 8.0, "").unwrap().contains("epsilon"));
    assert!(warning(20, 8.0, "server.rule = 'adam'").unwrap().contains("training.server.tau"));
}
