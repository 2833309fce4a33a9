//! Tests of `defaults = 2`, above all the property that stating a default's own value changes nothing.

use std::collections::BTreeSet;

use toml::{Table, Value};

use super::*;
use crate::Plan;

const PRIVATE: &str = "privacy = { mode = 'record', epsilon = 3.0, delta = 1e-6 }";
const NOISELESS: &str = "privacy.mode = 'none'";
const GATE: &str =
    "evaluation = {}\nfairness.gate = [{ by = 'sex', metric = 'true_positive_rate', ratio = 0.8 }]";
const TABLE: &str = crate::plan::tests::JOB;
const NETWORK: &str = crate::family::graph::tests::DIGITS;
const NUMBER: &str = "column = 'y'\nmin = 0\nmax = 9";
const OWN_LOSS: &str = include_str!("../../family/graph/samples/own-loss.toml");
const LANGUAGE: &str = include_str!("../../family/transformers/llama-8b.toml");

/// Returns a draft with the data and model of `job`, in which `sections` replace those of the same name.
fn draft(job: &str, sections: &str) -> Table {
    let mut file: Table = job.parse().unwrap();
    file.retain(|key, _| {
        !["training", "evaluation", "fairness", "secure_aggregation"].contains(&key)
    });
    file.extend(format!("defaults = 2\n{sections}").parse::<Table>().unwrap());
    file
}

/// Resolves a job as an aggregator does, which receives it without its open settings.
fn resolve(file: &Table, records: u64) -> JobSpec {
    let parse = |text: String| JobSpec::from_toml(&text).unwrap_or_else(|e| panic!("{e}\n{text}"));
    let job = parse(parse(file.to_string()).to_toml().unwrap());
    job.with_resolved_defaults(&vec![records; job.agencies.len()])
}

/// Returns a job of each kind that has its own defaults, with the sections to replace.
fn examples() -> Vec<(String, String)> {
    let mut regression: Table = TABLE.parse().unwrap();
    regression["data"]["label"] = NUMBER.parse::<Table>().unwrap().into();
    let (regression, head) = (regression.to_string(), tests::text_head(36, "").to_toml().unwrap());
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
        (include_str!("../../../../../simulations/scenarios/states-job.toml"), GATE),
        (include_str!("../../../../../simulations/scenarios/demo/digits-cnn.toml"), ""),
        (include_str!("../../../../../simulations/scenarios/demo/survival.toml"), ""),
        (include_str!("../../../../../simulations/scenarios/gaps-job.toml"), ""),
        (include_str!("../../../../../simulations/scenarios/babble-job.toml"), ""),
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
        let file = draft(&job, &sections);
        for records in [1500, 30_000] {
            let expected = resolve(&file, records);
            // Each setting is stated alone, and together with all before it.
            let mut together = file.clone();
            for (name, key, value) in chosen_settings(&file, &expected) {
                for stated in [&mut file.clone(), &mut together] {
                    stated.entry(&name).or_insert(Table::new().into());
                    section(stated, &name).unwrap().insert(key.clone(), value.clone());
                    if let Err(error) = JobSpec::from_toml(&stated.to_string()) {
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
fn another_learning_rate_keeps_the_optimiser_except_in_a_released_file() {
    let steps = |job: JobSpec| {
        (job.training.optimiser, job.training.momentum, job.training.final_learning_rate)
    };
    let mut file = draft(OWN_LOSS, &format!("{PRIVATE}\ntraining.learning_rate = 0.01"));
    let adam = (OptimiserKind::Adam, 0.9, Some(0.0033));
    assert_eq!(steps(resolve(&file, 1000)), adam);
    let mut older = JobSpec::from_toml(&file.to_string()).unwrap();
    older.use_first_edition();
    let older: Table = older.to_toml().unwrap().parse().unwrap();
    assert!(!older.contains_key("defaults"));
    assert_eq!(steps(resolve(&older, 1000)), adam);
    file.remove("defaults");
    assert_eq!(steps(resolve(&file, 1000)), (OptimiserKind::Sgd, 0.0, None));
    let sgd = draft(OWN_LOSS, &format!("{PRIVATE}\ntraining.optimiser = 'sgd'"));
    assert_eq!(resolve(&sgd, 1000).training.optimiser, OptimiserKind::Sgd);
}

#[test]
fn a_networks_schedule_follows_from_records_and_epsilon() {
    let schedule = |file: &Table, records| {
        let job = resolve(file, records);
        (job.training.rounds, job.privacy.sampling_rate)
    };
    let mut file = draft(OWN_LOSS, PRIVATE);
    assert_eq!(
        [600, 1600, 12_000].map(|records| schedule(&file, records)),
        [(100, 0.1), (200, 0.05), (300, 0.067)]
    );
    assert_eq!(schedule(&draft(OWN_LOSS, &PRIVATE.replace("3.0", "0.2")), 12_000), (100, 0.1));
    assert_eq!(
        [400, 8000].map(|records| schedule(&draft(OWN_LOSS, NOISELESS), records)),
        [(100, 1.0), (300, 0.1)]
    );
    file.remove("defaults");
    assert_eq!(schedule(&file, 12_000), (100, 0.1));
}

#[test]
fn only_a_new_network_without_noise_widens_its_clip_norm() {
    let mut file = draft(OWN_LOSS, NOISELESS);
    let job = resolve(&file, 100);
    assert_eq!(Version::minimum_for(&job), Version::SIXTEEN);
    let plan = Plan::expected(&job, &[100; 5], false).unwrap();
    assert!(plan.main().counts_only_clipped && plan.main().count_scale() == Some(2.0));
    let mut older = JobSpec::from_toml(&file.to_string()).unwrap();
    older.limit_version(Version::OF_RELEASE_0_6);
    let stated = draft(OWN_LOSS, &format!("{NOISELESS}\nprivacy.clip_norm = 3.0"));
    file.remove("defaults");
    for fixed in
        [older.with_resolved_defaults(&[100; 5]), resolve(&stated, 100), resolve(&file, 100)]
    {
        assert_eq!(fixed.privacy.adaptive_clip, None);
    }
}

#[test]
fn a_large_clip_norm_does_not_round_gradients_away() {
    let job = resolve(&draft(OWN_LOSS, &format!("{NOISELESS}\nprivacy.clip_norm = 1e6")), 100);
    let scale =
        |version| Plan::derive(&job, &[100; 5], version, false, [0; 32]).unwrap().main().scale();
    let (released, new) = (scale(Version::OF_RELEASE_0_6), scale(Version::SIXTEEN));
    assert!(released < 0.01 && new > 1.0, "{released}, {new}, {:?}", Version::minimum_for(&job));
}
