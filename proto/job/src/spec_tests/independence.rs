//! Tests of the default steps, above all the property that stating a default's own value changes nothing.

use std::collections::BTreeSet;

use toml::{Table, Value};

use crate::spec::*;
use crate::{Plan, Version};

const PRIVATE: &str = "privacy = { mode = 'record', epsilon = 3.0, delta = 1e-6 }";
const NOISELESS: &str = "privacy.mode = 'none'";
const GATE: &str =
    "evaluation = {}\nfairness.gate = [{ by = 'sex', metric = 'true_positive_rate', ratio = 0.8 }]";
const TABLE: &str = crate::plan::tests::JOB;
const NETWORK: &str = include_str!("../../../job-spec/src/family/graph/samples/digits-cnn.toml");
const NUMBER: &str = "column = 'y'\nmin = 0\nmax = 9";
const OWN_LOSS: &str = include_str!("../../../job-spec/src/family/graph/samples/own-loss.toml");
const LANGUAGE: &str = include_str!("../../../job-spec/src/family/transformers/llama-8b.toml");

fn section<'a>(file: &'a mut Table, name: &str) -> Option<&'a mut Table> {
    file.get_mut(name).and_then(Value::as_table_mut)
}

/// Returns a draft with the data and model of `job`, in which `sections` replace those of the same name.
fn draft(job: &str, sections: &str) -> Table {
    let mut file: Table = job.parse().unwrap();
    file.retain(|key, _| {
        !["training", "evaluation", "fairness", "secure_aggregation"].contains(&key)
    });
    file.extend(sections.parse::<Table>().unwrap());
    file
}

/// Resolves a job as an aggregator does, which receives it without its open settings.
fn resolve(file: &Table, records: u64) -> JobSpec {
    let parse =
        |text: String| WrittenJob::from_toml(&text).unwrap_or_else(|e| panic!("{e}\n{text}"));
    let job = parse(parse(file.to_string()).to_toml().unwrap());
    job.resolve(&vec![records; job.agencies.len()])
}

/// Returns a job of each kind that has its own defaults, with the sections to replace.
fn examples() -> Vec<(String, String)> {
    let mut regression: Table = TABLE.parse().unwrap();
    regression["data"]["label"] = NUMBER.parse::<Table>().unwrap().into();
    let (regression, head) =
        (regression.to_string(), super::defaults::text_head(36, "").to_toml().unwrap());
    let (trees, best) = ("model.family = 'trees'", "evaluation = { every = 5, keep = 'best' }");
    let adapters = head.replace("layers = 0", "layers = 1");
    let language = LANGUAGE.replace("rank = 8", "rank = 1");
    let jobs = [
        (TABLE, "evaluation = {}"),
        (TABLE, "training.server.rule = 'adam'"),
        (TABLE, trees),
        (&regression, ""),
        (&regression, trees),
        (&head, ""),
        (&head, best),
        (&adapters, ""),
        (NETWORK, ""),
        (OWN_LOSS, ""),
        (&language, ""),
        (&language, "passes = 'auto'"),
        (include_str!("../../../../simulations/scenarios/states-job.toml"), GATE),
        (include_str!("../../../../simulations/scenarios/demo/digits-cnn.toml"), ""),
        (include_str!("../../../../simulations/scenarios/demo/survival.toml"), ""),
        (include_str!("../../../../simulations/scenarios/gaps-job.toml"), ""),
        (include_str!("../../../../simulations/scenarios/babble-job.toml"), ""),
    ];
    let modes = |(job, more): (&str, &str)| {
        let unit = if job.contains("\nperson_column") { "person" } else { "record" };
        [PRIVATE.replace("record", unit).as_str(), NOISELESS]
            .map(|mode| (job.to_owned(), format!("{mode}\n{more}")))
    };
    jobs.into_iter().flat_map(modes).collect()
}

/// Returns every setting that `job` has and `file` omits, as (section, key, value).
fn chosen_settings(file: &Table, job: &JobSpec) -> Vec<(String, String, Value)> {
    let mut full: Table = job.to_full_toml().unwrap().parse().unwrap();
    let training = section(&mut full, "training").unwrap();
    training.entry("optimiser").or_insert("sgd".into());
    training.entry("calibration_rounds").or_insert(0.into());
    if job.privacy.adaptive_clip.is_some() {
        // The default clip norm is then that rule, and not the number from which it starts.
        section(&mut full, "privacy").unwrap().remove("clip_norm");
    }
    let mut settings = Vec::new();
    for (name, values) in &full {
        for (key, value) in values.as_table().into_iter().flatten() {
            if file.get(name).and_then(|stated| stated.get(key)).is_none() {
                settings.push((name.clone(), key.clone(), value.clone()));
            }
        }
    }
    settings
}

#[test]
fn stating_the_value_of_any_default_changes_nothing() {
    let mut faults = BTreeSet::new();
    for (number, (job, sections)) in examples().into_iter().enumerate() {
        for records in [1500, 30_000, 400_000] {
            let file = draft(&job, &sections);
            let expected = resolve(&file, records);
            // Each setting is stated alone, and together with all before it.
            let mut together = file.clone();
            // The file would otherwise become a saved job, which gets no defaults.
            together.insert("defaults".into(), 3.into());
            for (name, key, value) in chosen_settings(&file, &expected) {
                for stated in [&mut file.clone(), &mut together] {
                    stated.entry(&name).or_insert(Table::new().into());
                    section(stated, &name).unwrap().insert(key.clone(), value.clone());
                    if let Err(error) = WrittenJob::from_toml(&stated.to_string()) {
                        faults.insert(format!("{number}: {error}"));
                    } else if resolve(stated, records) != expected {
                        faults.insert(format!("{number}, {records} records: {name}.{key}"));
                    }
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn another_learning_rate_keeps_the_optimiser() {
    let steps = |job: JobSpec| {
        (job.training.optimiser, job.training.momentum, job.training.final_learning_rate)
    };
    let file = draft(OWN_LOSS, &format!("{PRIVATE}\ntraining.learning_rate = 0.01"));
    let adam = (OptimiserKind::Adam, 0.9, Some(0.0033));
    assert_eq!(steps(resolve(&file, 1000)), adam);
    let sgd = draft(OWN_LOSS, &format!("{PRIVATE}\ntraining.optimiser = 'sgd'"));
    assert_eq!(resolve(&sgd, 1000).training.optimiser, OptimiserKind::Sgd);
}

/// `job finish` compares a job file with a run in this way.
#[test]
fn a_file_is_completed_to_the_job_that_it_resolves_to() {
    for (job, sections) in examples() {
        let written = WrittenJob::from_toml(&draft(&job, &sections).to_string()).unwrap();
        let run = written.resolve(&vec![30_000; written.agencies.len()]);
        assert_eq!(written.complete_from(&run), run);
    }
}

#[test]
fn a_networks_schedule_follows_from_records_and_epsilon() {
    let schedule = |file: &Table, records| {
        let job = resolve(file, records);
        (job.training.rounds, job.privacy.sampling_rate)
    };
    let file = draft(OWN_LOSS, PRIVATE);
    assert_eq!(
        [600, 1600, 12_000].map(|records| schedule(&file, records)),
        [(100, 0.1), (200, 0.05), (300, 0.067)]
    );
    assert_eq!(schedule(&draft(OWN_LOSS, &PRIVATE.replace("3.0", "0.2")), 12_000), (100, 0.1));
    assert_eq!(
        [400, 8000].map(|records| schedule(&draft(OWN_LOSS, NOISELESS), records)),
        [(100, 1.0), (300, 0.1)]
    );
}

#[test]
fn a_network_without_noise_widens_an_omitted_clip_norm() {
    let file = draft(OWN_LOSS, NOISELESS);
    let job = resolve(&file, 100);
    let plan = Plan::expected(&job, &[100; 5], false).unwrap();
    assert!(plan.main().counts_only_clipped && plan.main().count_scale() == Some(2.0));
    let stated = draft(OWN_LOSS, &format!("{NOISELESS}\nprivacy.clip_norm = 3.0"));
    assert_eq!(resolve(&stated, 100).privacy.adaptive_clip, None);
}

#[test]
fn a_large_clip_norm_does_not_round_gradients_away() {
    let job = resolve(&draft(OWN_LOSS, &format!("{NOISELESS}\nprivacy.clip_norm = 1e6")), 100);
    let scale = |version: Version| {
        Plan::derive(&job, &[100; 5], version.into(), false, [0; 32]).unwrap().main().scale()
    };
    let (released, new) = (scale(Version::new(15).unwrap()), scale(Version::new(16).unwrap()));
    assert!(released < 0.01 && new > 1.0, "{released}, {new}");
}

fn written(file: &Table) -> WrittenJob {
    WrittenJob::from_toml(&file.to_string()).unwrap()
}

/// Returns the examples that sample single records.
fn sampling_examples() -> impl Iterator<Item = Table> {
    let samples = |(_, sections): &(String, String)| !sections.contains("trees");
    let files =
        examples().into_iter().filter(samples).map(|(job, sections)| draft(&job, &sections));
    files.filter(|file| file["data"].get("person_column").is_none())
}

fn share_equally(job: &WrittenJob, records: u64) -> Vec<u64> {
    vec![records / job.agencies.len() as u64; job.agencies.len()]
}

fn passes_of(job: &JobSpec) -> f64 {
    f64::from(job.training.rounds) * job.privacy.sampling_rate
}

#[test]
fn passes_fall_as_records_grow() {
    for file in sampling_examples() {
        let new = written(&file);
        let passes =
            |job, records| passes_of(&WrittenJob::resolve(job, &share_equally(job, records)));
        let falling = [100_000, 300_000, 1_000_000, 10_000_000, 45_000_000]
            .map(|records| passes(&new, records));
        assert!(falling.is_sorted_by(|a, b| a >= b), "{falling:?}\n{file}");
        assert!(falling[2] <= 5.0 && falling[3] < 1.0, "{falling:?}\n{file}");
    }
}

#[test]
fn more_records_never_give_a_round_more_noise() {
    let job = written(&draft(TABLE, PRIVATE));
    let noise = [100_000, 1_000_000, 45_000_000].map(|records| {
        let declared = share_equally(&job, records);
        let plan = Plan::expected(&job.resolve(&declared), &declared, false).unwrap();
        plan.main().release().unwrap().parameters.noise_multiplier
            / plan.main().sampling_rate()
            / records as f64
    });
    assert!(noise.is_sorted_by(|a, b| a > b), "{noise:?}");
}

#[test]
fn passes_follow_the_signal_the_persons_and_the_weights() {
    let passes = |job: &str, sections: &str, declared: &[u64]| {
        passes_of(&written(&draft(job, sections)).resolve(declared))
    };
    assert_eq!(passes(TABLE, &PRIVATE.replace("3.0", "0.01"), &[8_000_000; 5]), 1.0);
    for (per_person, expected) in [(4, 4.8), (16, 12.8), (64, 40.0)] {
        let keys = format!("[data]\nperson_column = 'who'\nmax_records_per_person = {per_person}");
        let (job, mode) = (TABLE.replace("[data]", &keys), PRIVATE.replace("record", "person"));
        let found = passes(&job, &mode, &[200_000; 5]);
        assert!((found - expected).abs() < 1e-6, "{per_person}: {found}");
    }
    let (documents, recipe) =
        (LANGUAGE.replace("rank = 8", "rank = 1"), format!("passes = 'auto'\n{PRIVATE}"));
    assert_eq!(passes(&documents, &recipe, &[1_500_000, 20_000, 3000]), 4.0);
    assert!(passes(&documents, &recipe, &[500_000; 3]) < 0.5);
}

#[test]
fn every_job_that_samples_makes_its_stated_passes() {
    for mut file in sampling_examples() {
        for count in [0.25, 3.0, 500.0] {
            file.insert("passes".into(), count.into());
            assert!((passes_of(&resolve(&file, 2000)) / count - 1.0).abs() < 1e-3, "{file}");
        }
    }
    let sampled = PRIVATE.replace(" }", ", sampling_rate = 0.1 }");
    let with = |setting: &str| draft(TABLE, &format!("{sampled}\n{setting}"));
    assert_eq!(resolve(&with("passes = 3"), 200), resolve(&with("training.rounds = 30"), 200));
    for refused in
        ["passes = 3\ntraining.rounds = 5", "passes = 3\nmodel.family = 'trees'", "passes = -1"]
    {
        let error = WrittenJob::from_toml(&with(refused).to_string()).unwrap_err().to_string();
        assert!(error.contains("passes: "), "{error}");
    }
}

#[test]
fn a_stated_false_is_kept_or_refused() {
    let without = |key: &str| {
        let mut file = draft(TABLE, &format!("{PRIVATE}\nevaluation = {{}}"));
        section(&mut file, "data").unwrap().insert(key.into(), false.into());
        file
    };
    for key in ["row_account", "secret_split"] {
        let job = resolve(&without(key), 1000);
        assert_eq!(
            (job.data.row_account, job.data.secret_split),
            (key != "row_account", key != "secret_split")
        );
        assert!(written(&without(key)).describe_ignored_settings(&job).is_empty());
    }
    let error = WrittenJob::from_toml(&without("refreshable").to_string()).unwrap_err();
    assert!(error.to_string().contains("data.refreshable"), "{error}");
}
