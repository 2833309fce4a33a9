//! A snapshot of the settings that job files put into their manifests. If a line changes, users get other results from the same
//! file, so the changelog must say so.
//!
//! A line has a job's rounds and sampling rate for each of [`SIZES`], and then one hash for each of [`VARIANTS`]. A hash covers
//! all sizes, and for the first two variants both of [`ROUNDS`].

#![allow(clippy::unwrap_used, missing_docs)]

use std::fmt::Write as _;

use toml::{Table, Value};
use tributary_job::spec::SpecError;
use tributary_job::{JobSpec, WrittenJob, json};

const TABLE: &str = include_str!("../../../simulations/scenarios/toy-job.toml");
const GROUPS: &str = include_str!("../../../simulations/scenarios/states-job.toml");
const ENCODER: &str = include_str!("../../../simulations/scenarios/public/inventory-job.toml");
const LANGUAGE: &str = include_str!("../../job-spec/src/family/transformers/llama-8b.toml");
const PRETRAINED: &str =
    include_str!("../../../agency-node/node/src/commands/setup/doctor/tuning.toml");
const PICTURES: &str =
    include_str!("../../../agency-node/node/src/commands/setup/doctor/classifier.toml");

/// The name of a job, the file that has its data and model, and further settings.
const JOBS: [(&str, &str, &str); 19] = [
    ("mlp", TABLE, ""),
    ("regression", TABLE, "data.label = { column = 'y', min = 0, max = 9 }"),
    ("trees", TABLE, "model.family = 'trees'"),
    ("sized-trees", TABLE, "model = { family = 'trees', trees_per_round = 1, trees = 400 }"),
    (
        "fairness",
        GROUPS,
        "evaluation = {}\nfairness.gate = [{ by = 'sex', metric = 'accuracy', ratio = 0.8 }]",
    ),
    ("cnn", include_str!("../../../simulations/scenarios/demo/digits-cnn.toml"), ""),
    ("cox", include_str!("../../../simulations/scenarios/demo/survival.toml"), ""),
    ("decoder", include_str!("../../../simulations/scenarios/babble-job.toml"), ""),
    ("encoder", include_str!("../../../simulations/scenarios/gaps-job.toml"), ""),
    ("head", ENCODER, "model.lora.layers = 0"),
    ("adapters", ENCODER, "model.lora.layers = 1"),
    (
        "pictures",
        PICTURES,
        "model.image = { channels = 1, height = 8, width = 8 }\n\
         data.features = [{ kind = 'block', prefix = 'p', count = 64, min = 0, max = 255 }]",
    ),
    ("network", include_str!("../../job-spec/src/family/graph/samples/digits-cnn.toml"), ""),
    ("own-loss", include_str!("../../job-spec/src/family/graph/samples/own-loss.toml"), ""),
    ("pretrained", PRETRAINED, "passes = 'auto'\ndata.text.column = 't'"),
    ("language", LANGUAGE, "model.lora.rank = 1"),
    ("three-passes", LANGUAGE, "passes = 3\nmodel.lora.rank = 1\ndata.text.context = 256"),
    ("documents", LANGUAGE, "passes = 'auto'\nmodel.lora.rank = 1"),
    (
        "windows",
        LANGUAGE,
        "passes = 'auto'\nmodel.lora.rank = 1\ndata = { max_windows_per_text = 64, text.context = 256 }",
    ),
];

const MODES: [(&str, &str); 3] = [
    ("record", "privacy = { mode = 'record', epsilon = 3.0, delta = 1e-6 }"),
    (
        "person",
        "privacy = { mode = 'person', epsilon = 1.0, delta = 1e-6 }\ndata.person_column = 'who'",
    ),
    ("none", "privacy.mode = 'none'"),
];

const VARIANTS: [&str; 10] = [
    "",
    "evaluation = {}\ndata = {  row_account = false, secret_split = false }",
    "evaluation = { every = 5, keep = 'best' }",
    "training = { rounds = 24, calibration_rounds = 0 }",
    "training.learning_rate = 0.25",
    "training.optimiser = 'sgd'\nprivacy.sampling_rate = 0.5",
    "training = { optimiser = 'adam', momentum = 0.5 }",
    "privacy.clip_norm = 0.5\nsecure_aggregation.spare_attempts = 2",
    "training.local = { epochs = 1, batch_size = 8, learning_rate = 0.1 }",
    "training = { rounds = 30, learning_rate = 0.5 }\nprivacy = { clip_norm = 1.0, sampling_rate = 1.0 }",
];

/// The declared records of three agencies.
const SIZES: [[u64; 3]; 4] =
    [[300; 3], [9000, 4000, 500], [1_500_000, 20_000, 3000], [4_000_000; 3]];

/// The value of `--rounds`.
const ROUNDS: [Option<u32>; 2] = [None, Some(40)];

/// Returns the jobs that an aggregator queues for each of [`SIZES`].
fn submit(file: &Table, rounds: Option<u32>) -> Result<[JobSpec; 4], SpecError> {
    let mut local = WrittenJob::from_toml(&file.to_string())?;
    if let Some(rounds) = rounds {
        local.choose_rounds(rounds);
    }
    let received = WrittenJob::from_toml(&local.to_toml().unwrap())?;
    Ok(SIZES.map(|declared| received.resolve(&declared)))
}

fn hash_submissions((variant, file): (usize, &Table)) -> String {
    let mut text = String::new();
    let count = if variant < 2 { ROUNDS.len() } else { 1 };
    for rounds in ROUNDS.into_iter().take(count) {
        for job in submit(file, rounds).into_iter().flatten() {
            text += &json::job_to_string(&job).unwrap();
        }
    }
    if text.is_empty() {
        return "refuse".to_owned();
    }
    hex::encode(&tributary_secagg::hash("snapshot", &[text.as_bytes()]).0[..3])
}

/// Merges sections key by key. A model of another family, and a label, replace the earlier one.
fn merge(file: &mut Table, changes: Table) {
    for (key, value) in changes {
        match (file.get_mut(&key), value) {
            (Some(Value::Table(section)), Value::Table(changes))
                if key != "label" && !changes.contains_key("family") =>
            {
                merge(section, changes);
            }
            (_, value) => drop(file.insert(key, value)),
        }
    }
}

fn job_file(sample: &str, changes: [&str; 3]) -> Table {
    let mut file: Table = sample.parse().unwrap();
    file.retain(|key, _| key == "data" || key == "model");
    file["data"].as_table_mut().unwrap().retain(|key, _| !key.contains("person"));
    let head = "name = 'j'\ndescription = 'A job.'\nagencies = ['a', 'b', 'c']\ndataset = 'd'";
    for settings in [head].into_iter().chain(changes) {
        merge(&mut file, settings.parse().unwrap());
    }
    file
}

#[test]
fn job_files_keep_their_manifests() {
    let mut lines = String::new();
    for (name, sample, settings) in JOBS {
        for (mode, privacy) in MODES {
            let files = VARIANTS.map(|variant| job_file(sample, [settings, privacy, variant]));
            write!(lines, "{name} {mode}:").unwrap();
            for job in submit(&files[0], None).map_err(|e| (name, e)).unwrap() {
                write!(lines, " {}x{}", job.training.rounds, job.privacy.sampling_rate).unwrap();
            }
            let hashes: Vec<_> = files.iter().enumerate().map(hash_submissions).collect();
            writeln!(lines, " | {}", hashes.join(" ")).unwrap();
        }
    }
    insta::assert_snapshot!("manifests", lines);
}
