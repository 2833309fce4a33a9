//! Example jobs of every family, and the validation errors for invalid variants.

use super::*;
use crate::family::graph::tests::DIGITS as NETWORK;
use crate::family::{CUDA_FAMILIES, LIBTORCH_FAMILIES, TrainedBy};
use tributary_ledger::canonical_json;

const DIGITS: &str = include_str!("../../../../simulations/scenarios/demo/digits-cnn.toml");
const SURVIVAL: &str = include_str!("../../../../simulations/scenarios/demo/survival.toml");
const MASKED_ENCODER_JOB: &str = include_str!("../../../../simulations/scenarios/gaps-job.toml");
const DECODER_JOB: &str = include_str!("../../../../simulations/scenarios/babble-job.toml");

fn error_after_replacing(text: &str, from: &str, to: &str) -> String {
    let changed = text.replacen(from, to, 1);
    assert_ne!(changed, text, "{from} is not in the job");
    JobSpec::from_toml(&changed).unwrap_err().to_string()
}

#[test]
fn default_model_settings_are_omitted_from_canonical_json() {
    let job = JobSpec::from_toml(DIGITS).unwrap();
    let json = canonical_json(&job.model).unwrap();
    assert_eq!(
        json,
        r#"{"channels":[8,16],"family":"cnn","image":{"height":28,"width":28},"kernel":5}"#
    );
    assert_eq!(serde_json::from_str::<ModelSpec>(&json).unwrap(), job.model);
    assert_eq!(job.model.parameters(784, 10), Some(5994));
    let job = JobSpec::from_toml(SURVIVAL).unwrap();
    assert_eq!(job.model.parameters(job.data.input_width(), job.data.output_width()), Some(15));
}

/// Jobs of six families, each with one of its model settings and a misspelling of that setting.
const MISSPELLINGS: [(&str, &str, &str); 6] = [
    (crate::fixtures::JOB, "hidden", "hiden"),
    (DECODER_JOB, "layers", "layer"),
    (MASKED_ENCODER_JOB, "positions", "position"),
    (DIGITS, "kernel", "kernal"),
    (SURVIVAL, "intervals", "interval"),
    (NETWORK, "steps", "step"),
];

/// For a job file, the error suggests the intended setting. For the JSON of a manifest, the test requires only that an
/// unknown setting is rejected.
#[test]
fn every_family_rejects_unknown_settings() {
    for (text, setting, misspelling) in MISSPELLINGS {
        let error =
            error_after_replacing(text, &format!("\n{setting} ="), &format!("\n{misspelling} ="));
        let expected = format!(
            "model.{misspelling}: unknown field `{misspelling}`, did you mean `{setting}`?"
        );
        assert!(error.contains(&expected), "{error}");
        let model = JobSpec::from_toml(text).unwrap().model;
        let json = canonical_json(&model).unwrap();
        let family = format!("\"family\":\"{}\"", model.family().name());
        assert!(json.contains(&family), "{json}");
        let with_unknown_field = json.replacen('{', "{\"more\":1,", 1);
        let error = serde_json::from_str::<ModelSpec>(&with_unknown_field).unwrap_err().to_string();
        assert!(error.contains("unknown field `more`"), "{error}");
    }
}

/// A name that other software uses for a model type, such as `rnn`, is not treated as a misspelled family.
#[test]
fn unknown_family_error_lists_all_families() {
    let words =
        "nn dnn rnn gnn ann neural logreg logistic linear lstm gru bert gpt autoencoder svm cph";
    for word in words.split(' ') {
        let error = error_after_replacing(crate::fixtures::JOB, "\"mlp\"", &format!("\"{word}\""));
        for (text, ..) in MISSPELLINGS {
            let family = JobSpec::from_toml(text).unwrap().model.family().name();
            assert!(error.contains(&format!("`{family}`")), "{error}");
        }
    }
}

/// A node looks for `tributary-trainer` at startup if its policy lists one of `LIBTORCH_FAMILIES`.
#[test]
fn libtorch_and_cuda_family_lists_match_the_trainers() {
    for (text, ..) in MISSPELLINGS {
        let model = JobSpec::from_toml(text).unwrap().model;
        let (policy_name, trained_by) = (model.policy_name(), model.family().trained_by());
        let always_uses_libtorch = trained_by == TrainedBy::Libtorch;
        assert_eq!(LIBTORCH_FAMILIES.contains(&policy_name), always_uses_libtorch, "{model:?}");
        let uses_libtorch_on_cuda =
            matches!(trained_by, TrainedBy::Images(_) | TrainedBy::Texts(_));
        assert_eq!(CUDA_FAMILIES.contains(&policy_name), uses_libtorch_on_cuda, "{model:?}");
    }
}

#[test]
fn a_network_that_does_not_fit_its_images_is_refused() {
    let assert_message = |from: &str, to: &str, expected: &str| {
        let error = error_after_replacing(DIGITS, from, to);
        assert!(error.contains(expected), "{error}");
    };
    assert_message(
        "count = 784",
        "count = 783",
        "model.image: an image with 28 x 28 pixels of 1 channel(s) has 784 values",
    );
    assert_message(
        "width = 28 }",
        "width = 28, channels = 3 }",
        "has 2352 values, but the features have 784",
    );
    assert_message("kernel = 5", "kernel = 29", "model.kernel: a kernel of 29 x 29 does not fit");
    assert_message("kernel = 5", "kernel = 13", "pixels that block 2 reads");
    assert_message("pool = 2", "pool = 16", "does not fit into the 1 x 1 pixels");
    assert_message("pool = 2", "pool = 20", "model.pool: 20: must be between 1 and 16");
    assert_message("pool = 2", "pool = 2\nstride = 2", "unknown field `stride`");
    assert_message(
        "[8, 16]",
        "[]",
        "model.channels: has 0 blocks; the number must be between 1 and 6",
    );
    assert_message("[8, 16]", "[8, 5000]", "model.channels: 5000: must be between 1 and 4096");
    assert_message("kernel = 5", "kernel = 5\nmicrobatch = 1000", "model.microbatch: 1000");
    let category = "features = [{ kind = \"category\", column = \"c\", values = [\"x\"] }, {";
    assert_message(
        "features = [{",
        category,
        "c is categorical, but pixel columns must be numeric",
    );
}

#[test]
fn survival_job_needs_a_duration_and_increasing_intervals() {
    let assert_message = |from: &str, to: &str, expected: &str| {
        let error = error_after_replacing(SURVIVAL, from, to);
        assert!(error.contains(expected), "{error}");
    };
    assert_message("[2, 4, 8,", "[2, 8, 4,", "model.intervals: end point 3 is 4 after 8");
    assert_message(
        "[2, 4, 8,",
        "[-2, 4, 8,",
        "model.intervals: end point 1 is -2: must be above 0",
    );
    assert_message(
        "duration = \"weeks\"",
        "",
        "data.label.duration: is missing: family \"cox\" needs",
    );
    assert_message("\"weeks\"", "\"age\"", "age is the duration column of the label");
    assert_message("family = \"cox\"", "family = \"cox\"\nhidden = [3]", "unknown field `hidden`");
    let evaluation =
        "[evaluation]\nevery = 1\nstopping = { metric = \"auc\", patience = 2 }\n\n[training]";
    assert_message("[training]", evaluation, "evaluation.stopping.metric: a time-to-event model");
    let other = SURVIVAL
        .replace("intervals = [2, 4, 8, 12, 16, 20, 26, 39, 52]", "hidden = []")
        .replace("family = \"cox\"", "family = \"mlp\"");
    let error = JobSpec::from_toml(&other).unwrap_err().to_string();
    assert!(
        error.contains("data.label.duration: family \"mlp\" does not support time-to-event labels"),
        "{error}"
    );
}

#[test]
fn encoder_without_a_label_needs_valid_masking_settings() {
    let job = JobSpec::from_toml(MASKED_ENCODER_JOB).unwrap();
    let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
    assert_eq!((inputs, outputs, job.data.is_language_model()), (33, 31, true));
    assert_eq!(job.model.parameters(inputs, outputs), Some(11_839));
    let assert_message = |from: &str, to: &str, expected: &str| {
        let error = error_after_replacing(MASKED_ENCODER_JOB, from, to);
        assert!(error.contains(expected), "{error}");
    };
    assert_message(
        "masking = 0.15",
        "",
        "model.masking: is missing: without a label an encoder predicts masked",
    );
    assert_message(
        "masking = 0.15",
        "masking = 0.6",
        "model.masking: 0.6: must be between 0.01 and 0.5",
    );
    assert_message(
        "masked = true",
        "",
        "data.text.masked: must be true: masking needs a mask token",
    );
    assert_message("vocabulary = 31", "vocabulary = 30", "has 31 tokens including the mask token");
    assert_message(
        "positions = 32",
        "positions = 31",
        "data.text.context: is 32 tokens, but the model has 31 positions",
    );
    assert_message("heads = 4", "heads = 5", "model.heads");
    assert_message(
        "[training]",
        "[evaluation]\nbins = 4\n\n[training]",
        "evaluation.bins: a language model's",
    );
    assert!(
        JobSpec::from_toml(&MASKED_ENCODER_JOB.replace("[training]", "[evaluation]\n[training]"))
            .is_ok()
    );
    let label = "[data.label]\ncolumn = \"y\"\nclasses = [\"a\", \"b\"]\n\n[data.text]";
    assert_message(
        "[data.text]",
        label,
        "data.text.masked: masked tokens are predicted only without a label",
    );
    let base = format!("masking = 0.15\nbase = \"{}\"", "0".repeat(64));
    assert_message("masking = 0.15", &base, "model.lora: is missing");
    let lora = "[model.lora]\nrank = 2\nalpha = 4.0\ntargets = [\"query\"]\n\n[training]";
    assert_message("[training]", lora, "model.base: is missing: adapters need a base model");
    let with_masking_and_lora = MASKED_ENCODER_JOB.replace("[training]", lora);
    assert_error_for(
        &with_masking_and_lora,
        "masking = 0.15",
        &base,
        "model.masking: adapters on a base model are trained on labels",
    );
    let adapters = with_masking_and_lora
        .replace("masked = true", "")
        .replace("masking = 0.15", base_only(&base));
    let error = JobSpec::from_toml(&adapters).unwrap_err().to_string();
    assert!(
        error.contains("data.label: is missing: adapters are trained on labelled texts"),
        "{error}"
    );
}

fn assert_error_for(text: &str, from: &str, to: &str, expected: &str) {
    let error = error_after_replacing(text, from, to);
    assert!(error.contains(expected), "{error}");
}

/// Takes a `masking` line followed by a `base` line, and returns the `base` line.
fn base_only(both: &str) -> &str {
    both.split_once('\n').unwrap().1
}

#[test]
fn labelled_encoders_and_tokenizer_files_are_validated() {
    let labelled = MASKED_ENCODER_JOB
        .replace(
            "[data.text]",
            "[data.label]\ncolumn = \"y\"\nclasses = [\"a\", \"b\"]\n\n[data.text]",
        )
        .replace("masked = true\n", "")
        .replace("masking = 0.15\n", "");
    let job = JobSpec::from_toml(&labelled).unwrap();
    let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
    assert_eq!((inputs, outputs), (32, 2));
    assert_eq!(job.model.parameters(inputs, outputs), Some(10_754));
    // The vocabulary may include or omit the mask token, but no other size is accepted.
    assert!(JobSpec::from_toml(&labelled.replace("vocabulary = 31", "vocabulary = 30")).is_ok());
    assert_error_for(
        &labelled,
        "vocabulary = 31",
        "vocabulary = 30522",
        "its own tokenizer needs data.text.tokenizer.kind = \"file\"",
    );
    let base = format!("positions = 32\nbase = \"{}\"", "0".repeat(64));
    let lora = "[model.lora]\nrank = 2\nalpha = 4.0\ntargets = [\"query\"]\n\n[training]";
    let adapted = labelled.replace("positions = 32", &base).replace("[training]", lora);
    let job = JobSpec::from_toml(&adapted).unwrap();
    // The rank-2 adapter has 32 inputs and 32 outputs. The head has 32 weights and a bias for each of two classes.
    assert_eq!(job.model.parameters(32, 2), Some(2 * 64 + 2 * 33));
    assert_error_for(
        DECODER_JOB,
        "context = 32",
        "context = 32\nmasked = true",
        "does not support masked tokens",
    );
    let file = format!("kind = \"file\"\nsha256 = \"{}\"\nvocabulary = 500", "0".repeat(64));
    let (before_characters, _) = DECODER_JOB.split_once("characters = ").unwrap();
    let characters_line = DECODER_JOB[before_characters.len()..].lines().next().unwrap();
    let with_tokenizer_file =
        DECODER_JOB.replace("kind = \"characters\"", &file).replace(characters_line, "");
    assert_eq!(JobSpec::from_toml(&with_tokenizer_file).unwrap().data.output_width(), 500);
}
