//! Tests that omitted settings are derived from the agencies' declared record counts and that explicit ones are kept.

use crate::manifest::Manifest;
use crate::plan::Plan;
use crate::plan::tests::JOB;
use crate::spec::*;

const PRIVACY: &str = "mode = \"record\"\nepsilon = 2.0\ndelta = 1e-6\n";

/// Returns the job with no `[training]` section and only a target epsilon.
fn minimal_job() -> String {
    let (before, rest) = JOB.split_once("[training]").unwrap();
    let (_, thresholds) = rest.split_once("[secure_aggregation]").unwrap();
    format!("{before}[privacy]\n{PRIVACY}[secure_aggregation]{thresholds}")
}

fn job_with(training: &str, privacy: &str) -> WrittenJob {
    let sections = format!("[training]\n{training}\n[privacy]\n{privacy}");
    let text = minimal_job().replace("[privacy]\n", &sections);
    WrittenJob::from_toml(&text).unwrap()
}

fn describe(job: &WrittenJob, declared: &[u64]) -> Option<String> {
    job.describe_defaults(&job.resolve(declared))
}

#[test]
fn job_needs_only_mode_epsilon_and_delta() {
    let spec = WrittenJob::from_toml(&minimal_job()).unwrap();
    assert!(spec.has_omissions());
    spec.validate().unwrap();
    let (few, many) = (spec.resolve(&[300; 5]), spec.resolve(&[20_000; 5]));
    assert!(few.training.rounds < many.training.rounds, "{few:?}");
    assert!(few.training.learning_rate < many.training.learning_rate);
    assert!(few.privacy.sampling_rate > many.privacy.sampling_rate);
    for spec in [few, many] {
        Plan::expected(&spec, &[300; 5], false).unwrap();
        let file = toml::to_string(&spec).unwrap();
        assert_eq!(
            WrittenJob::from_toml(&file).unwrap().resolve(&[7; 5]),
            spec,
            "resolved settings must not change again"
        );
    }
}

#[test]
fn explicit_settings_are_kept_and_defaults_adapt() {
    let resolve = |training, privacy| job_with(training, privacy).resolve(&[2000; 5]);
    let all_defaults = resolve("", "");
    let rounds = resolve("rounds = 7", "");
    assert_eq!(rounds.training.rounds, 7);
    assert!(rounds.training.learning_rate > all_defaults.training.learning_rate);
    let rate = resolve("learning_rate = 0.5", "clip_norm = 3.0\n");
    assert_eq!((rate.training.learning_rate, rate.privacy.clip_norm), (0.5, 3.0));
    // A stated learning rate keeps the default momentum, and falls in the default proportion.
    assert_eq!(rate.training.final_learning_rate, Some(0.05));
    assert_eq!(rate.training.momentum, all_defaults.training.momentum);
    let momentum = resolve("momentum = 0.9", "sampling_rate = 0.25\n");
    assert_eq!((momentum.training.momentum, momentum.privacy.sampling_rate), (0.9, 0.25));
    assert!(momentum.training.learning_rate < all_defaults.training.learning_rate / 4.0);
    let adam = resolve("optimizer = \"adam\"", "");
    assert!(adam.training.learning_rate < 0.1, "{:?}", adam.training);
    let mut shorter = job_with("", "");
    shorter.choose_rounds(9);
    assert_eq!(shorter.resolve(&[2000; 5]).training.rounds, 9);
}

#[test]
fn momentum_is_the_default_only_without_noise() {
    let noiseless = minimal_job().replace(PRIVACY, "mode = \"none\"\n");
    let momentum_and_rate = |text: &str| {
        let training = WrittenJob::from_toml(text).unwrap().resolve(&[20_000; 5]).training;
        (training.momentum, training.learning_rate)
    };
    assert_eq!(
        momentum_and_rate(&noiseless),
        (0.9, 1.0),
        "equivalent to a learning rate of 10 without momentum"
    );
    assert_eq!(momentum_and_rate(&minimal_job()).0, 0.0);
    // With momentum disabled, the default learning rate is small enough that training does not oscillate.
    let without_momentum = noiseless.replace("[privacy]", "[training]\nmomentum = 0.0\n[privacy]");
    assert_eq!(momentum_and_rate(&without_momentum), (0.0, 4.0));
}

#[test]
fn manifest_may_not_omit_derived_settings() {
    let job = crate::plan::tests::manifest(&minimal_job());
    let text = job.to_canonical().unwrap();
    assert_eq!(Manifest::from_canonical(&text).unwrap(), job);
    let rounds = format!("\"rounds\":{},", job.spec.training.rounds);
    let without = text.replace(&rounds, "");
    assert!(without.len() < text.len() && Manifest::from_canonical(&without).is_err());
}

#[test]
fn rewritten_job_file_keeps_omitted_settings_omitted() {
    let spec = job_with("seed = 4", "");
    let reparsed = WrittenJob::from_toml(&spec.to_toml().unwrap()).unwrap();
    for records in [300, 20_000] {
        assert_eq!(reparsed.resolve(&[records; 5]), spec.resolve(&[records; 5]));
    }
    let copied = reparsed.complete_from(&spec.resolve(&[300; 5]));
    assert_eq!(copied, spec.resolve(&[300; 5]));
    let description = describe(&spec, &[300; 5]).unwrap();
    assert!(
        description.contains("rounds = ") && description.contains("clip_norm = "),
        "{description}"
    );
    let saved = WrittenJob::from_toml(&copied.to_full_toml().unwrap()).unwrap();
    assert_eq!(describe(&saved, &[300; 5]), None);
}

#[test]
fn tree_defaults_round_trip_and_capacity_follows_rounds() {
    let text = minimal_job().replace("family = \"mlp\"\nhidden = [4]", "family = \"trees\"");
    let mut spec = WrittenJob::from_toml(&text).unwrap();
    let file = spec.to_toml().unwrap();
    assert!(!file.contains("trees = "), "{file}");
    assert_eq!(WrittenJob::from_toml(&file).unwrap().outline(), spec.outline());
    // The model's capacity (its maximum number of trees) must grow to cover the additional round.
    spec.choose_rounds(spec.outline().training.rounds + 1);
    let spec = spec.resolve(&[1000; 5]);
    Plan::expected(&spec, &[1000; 5], false).unwrap();
    assert_eq!(spec.privacy.sampling_rate, 1.0);
}

#[test]
fn parse_errors_do_not_demand_optional_settings() {
    let text = minimal_job().replace("hidden = [4]\n", "").replace("delta = 1e-6", "delta = 2.0");
    let error = WrittenJob::from_toml(&text).unwrap_err().to_string();
    assert!(error.contains("missing field `hidden`") && error.contains("delta"), "{error}");
    assert!(!error.contains("rounds") && !error.contains("clip_norm"), "{error}");
}

#[test]
fn a_head_is_scaled_unless_it_continues_a_plain_one() {
    let head = |more: &str| {
        let text = format!(
            r#"name = "h"
            description = "A head."
            agencies = ["a", "b", "c"]
            dataset = "d"
            privacy = {{ mode = "record", epsilon = 2.0, delta = 1e-6 }}
            data.label = {{ column = "y", positive = "1" }}
            data.text = {{ column = "t", context = 8, tokenizer = {{ kind = "bytes" }} }}
            [model]
            family = "encoder"
            base = "{}"
            layers = 1
            width = 8
            heads = 2
            hidden = 8
            vocabulary = 256
            positions = 8
            lora = {{ rank = 1, alpha = 1.0, targets = ["query"], layers = 0 }}
            {more}"#,
            "0".repeat(64)
        );
        WrittenJob::from_toml(&text).unwrap()
    };
    let resolved = |job: WrittenJob| job.resolve(&[1000; 3]);
    let scaled = resolved(head(""));
    assert_eq!((head("").model.embedding_norm(), scaled.model.embedding_norm()), (None, Some(4.0)));

    // Without calibration rounds, a narrow clip would leave the probabilities too extreme.
    let uncalibrated = resolved(head("[evaluation]\nevery = 5\nkeep = \"best\""));
    assert_eq!((scaled.privacy.clip_norm, uncalibrated.privacy.clip_norm), (1.0, 4.0));
    let listed = |more: &str| describe(&head(more), &[1000; 3]).unwrap().contains("centring");
    assert!(listed("") && !listed("[training]\ncentring_rounds = 2"));

    let centring = |more: &str| resolved(head(more)).training.centring_rounds;
    assert_eq!(centring("[training]\nrounds = 112"), Some(4));
    assert_eq!(centring("[training]\ncentring_rounds = 0"), Some(0));
    assert_eq!(
        centring("[evaluation]\nevery = 3\nstopping = { metric = \"accuracy\", patience = 2 }"),
        Some(2)
    );
    assert_eq!(centring("[training]\nrounds = 8"), None);
    for (refused, reason) in [("server.rule = 'adam'", "optimiser sgd"), ("rounds = 8", "half")] {
        let job = resolved(head(&format!("[training]\ncentring_rounds = 5\n{refused}")));
        let error = job.validate_simulated().unwrap_err().to_string();
        assert!(error.contains("centring_rounds") && error.contains(reason), "{error}");
    }

    let mut plain = scaled.clone();
    *plain.model.embedding_norm_mut().unwrap() = None;
    for earlier in [plain, scaled, resolved(head("embedding_norm = 2.0"))] {
        let mut continued = head("");
        continued.inherit_defaults_from(&earlier);
        assert_eq!(resolved(continued).model, earlier.model);
    }
}

pub(super) fn text_head(classes: usize, more: &str) -> WrittenJob {
    let classes: Vec<String> = (0..classes).map(|class| class.to_string()).collect();
    let hash = "0".repeat(64);
    let text = format!(
        r#"name = "h"
        description = "A head."
        agencies = ["a", "b", "c"]
        dataset = "d"
        privacy = {{ mode = "record", epsilon = 4.0, delta = 1e-6 }}
        data.label = {{ column = "y", classes = {classes:?} }}
        data.text = {{ column = "t", context = 8, tokenizer = {{ kind = "file", sha256 = "{hash}", vocabulary = 256 }} }}
        [model]
        family = "encoder"
        base = "{hash}"
        layers = 1
        width = 8
        heads = 2
        hidden = 8
        vocabulary = 256
        positions = 8
        lora = {{ rank = 1, alpha = 1.0, targets = ["query"], layers = 0 }}
        {more}"#
    );
    WrittenJob::from_toml(&text).unwrap()
}

#[test]
fn only_new_heads_get_text_features_and_later_stages_keep_their_inputs() {
    let resolved = |job: WrittenJob| job.resolve(&[3000; 3]);
    let new = resolved(text_head(3, ""));
    assert_eq!(new.model.parameters(0, 3), Some(3 * (8 + 1024 + 1)));
    let mut older = new.clone();
    *older.model.text_features_mut().unwrap() = None;
    for earlier in [new, older] {
        let mut continued = text_head(3, "");
        continued.inherit_defaults_from(&earlier);
        assert_eq!(resolved(continued).model, earlier.model);
    }
}

#[test]
fn text_features_of_many_classes_take_fewer_and_larger_rounds() {
    let schedule = |classes, records| {
        let job = text_head(classes, "").resolve(&[records; 3]);
        (job.training.rounds, job.privacy.sampling_rate)
    };
    assert_eq!(schedule(5, 3000), (400, 0.22));
    assert_eq!(schedule(36, 3000), (100, 0.88));
    // Larger tables get fewer passes.
    assert_eq!(schedule(36, 100_000), (400, 0.04));
}
