//! `tributary evaluate` at real daemons, and the warnings about a job that cannot learn.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::call_within;
use tributary_tests::{Federation, Outcome, SHORT_TIMEOUT, eventually};

use super::same_draft::{ABOUT, write_base_model};
use crate::identity::helpers::person;

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// The part of the dataset's card that describes its columns.
const COLUMNS: &str = "[columns]\nquestion.about = 'A text.'\nanswer.about = 'A text.'\n\
                       x.number = { min = 0, max = 1000 }\ny.category = { values = ['no', 'yes'] }\n";

/// Starts a federation whose nodes have the dataset `notes` and the files of the base model in the folder `base`.
pub(super) fn federation(needs_approval: bool, answer: &str) -> Federation {
    let mut federation = Federation::enrolled(&AGENCIES);
    let root = federation.root().to_owned();
    write_base_model(&root.join("base"));
    let card = root.join("notes.card.toml");
    fs::write(&card, format!("{ABOUT}{COLUMNS}")).unwrap();
    for (at, node) in federation.nodes.iter().enumerate() {
        let row = |row: usize| {
            let x = 5 * row + at;
            format!("Is it {x}?,{answer},{x},{}\n", if x < 500 { "no" } else { "yes" })
        };
        node.add_dataset(
            "notes",
            &format!("question,answer,x,y\n{}", (0..200).map(row).collect::<String>()),
            &[],
        );
        node.call(&["dataset", "card", "--name", "notes", "--set", card.to_str().unwrap()]).ok();
        node.write_policy(&["notes"], 3);
        node.edit("policy.toml", |text| text.replace("\"trees\"]", "\"trees\", \"pretrained\"]"));
        let assets = node.dir().join("assets");
        fs::create_dir_all(&assets).unwrap();
        for name in ["config.json", "model.safetensors", "tokenizer.json"] {
            fs::copy(root.join("base").join(name), assets.join(name)).unwrap();
        }
        if needs_approval {
            node.require_approval();
        }
    }
    federation.serve_nodes();
    person(&federation.aggregator, &root, "researcher", "ada");
    federation
}

/// Runs a command line as the researcher.
pub(super) fn tributary(root: &Path, line: &str) -> Outcome {
    let mut command = Command::new(path(Program::Simulate));
    command.arg("tributary").args(line.split(' ')).current_dir(root);
    command
        .env("TRIBUTARY_IDENTITY", root.join("researcher-ada"))
        .env("XDG_CACHE_HOME", root.join("cache"));
    call_within(&mut command, Duration::from_secs(300))
}

/// Drafts a job into `job.toml`, pins it if it has a base, and submits it.
pub(super) fn submit(root: &Path, options: &str) -> Outcome {
    let job = eventually("a job of all agencies", SHORT_TIMEOUT, || {
        let drafted = tributary(root, &format!("job new notes {options}"));
        if drafted.code == Some(0) { Ok(drafted.stdout) } else { Err(drafted.stderr) }
    });
    fs::write(root.join("job.toml"), job).unwrap();
    if options.contains("--base") {
        tributary(root, "model pin job.toml --out job.toml").ok();
    }
    tributary(root, "job submit job.toml")
}

fn figure(result: &Value, model: usize, metric: &str, part: &str) -> Value {
    let metrics = result["models"][model]["metrics"].as_array().unwrap();
    metrics.iter().find(|found| found["name"] == metric).unwrap()[part].clone()
}

fn covers(interval: &Value, value: f64) -> bool {
    // Twice the 95 % interval, because real noise has no seed.
    let [estimate, low, high] = ["value", "low", "high"].map(|key| interval[key].as_f64().unwrap());
    (estimate - value).abs() <= 2.0 * (high - estimate).max(estimate - low)
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn agencies_evaluate_a_base_its_tuned_model_and_a_classifier() {
    if !trainer_is_built() {
        return;
    }
    let federation = federation(false, "So.");
    let (root, aggregator) = (federation.root(), &federation.aggregator);
    let tuned = submit(
        root,
        "--base base --context 48 --epsilon 1 --set training.rounds=2 --set evaluation.holdout=0.4",
    )
    .last_line();
    aggregator.wait_until_done(&tuned);
    tributary(root, &format!("model export {tuned}")).ok();
    let card = fs::read_to_string(root.join("model-card.md")).unwrap();
    assert!(card.contains("Comparison with the base model"), "{card}");

    // A model whose weights are all zero finds each of its 257 tokens equally likely, with or without adapters.
    let line =
        format!("evaluate notes --model base --model {tuned} --holdout 1 --epsilon 1 --json");
    let first = tributary(root, &line);
    // The base is scored in the job of its tuned model.
    for words in ["too good", "the job costs epsilon 1"] {
        assert!(first.stderr.contains(words), "{}", first.stderr);
    }
    let first = first.ok();
    let result: Value = serde_json::from_str(&first).unwrap();
    assert!((result["models"][0]["records"].as_f64().unwrap() - 600.0).abs() < 100.0, "{result}");
    assert!(covers(&figure(&result, 0, "bits_per_token", "interval"), 257_f64.log2()), "{result}");
    assert!(covers(&figure(&result, 1, "bits_per_token", "difference"), 0.0), "{result}");
    let refusal = tributary(root, &line).refused(&["asked before", "--again"]);
    let job = refusal.split("--job ").nth(1).unwrap().split(' ').next().unwrap();
    assert_eq!(tributary(root, &format!("{line} --job {job}")).ok(), first);
    let alone = tributary(root, "evaluate notes --model base --context 48 --epsilon 1").ok();
    assert!(alone.to_lowercase().contains("exact match"), "{alone}");

    // A second stage that reads with another context is scored on the records that both stages held out.
    let options = "--context 40 --epsilon 1 --set training.rounds=2 --set evaluation.holdout=0.5";
    let submitted = submit(root, &format!("--base {tuned} {options}"));
    assert!(submitted.stderr.contains("all stages: epsilon 1.9"), "{}", submitted.stderr);
    let second = submitted.last_line();
    aggregator.wait_until_done(&second);
    let line =
        format!("evaluate notes --model base --model {tuned} --model {second} --epsilon 3 --json");
    let stages = tributary(root, &line);
    assert!(!stages.stderr.contains("may have"), "{}", stages.stderr);
    let result: Value = serde_json::from_str(&stages.ok()).unwrap();
    let bits =
        |model, part| figure(&result, model, "bits_per_token", part)["value"].as_f64().unwrap();
    for model in [1, 2] {
        assert!(
            (result["models"][model]["records"].as_f64().unwrap() - 240.0).abs() < 90.0,
            "{result}"
        );
        let difference = bits(model, "interval") - bits(0, "interval");
        assert!((bits(model, "difference") - difference).abs() < 1e-9, "{result}");
    }

    let options = "--target y --ignore question --ignore answer --evaluate --epsilon 1 --set training.rounds=8";
    let trees = submit(root, options).last_line();
    aggregator.wait_until_done(&trees);
    // The noise in a classifier's record count has a standard deviation of about 60, and could hide the held-out records.
    let line = format!("evaluate notes --model {trees} --holdout 1 --epsilon 1 --json");
    let result = tributary(root, &line).ok();
    let result: Value = serde_json::from_str(&result).unwrap();
    assert!(figure(&result, 0, "accuracy", "interval")["high"].as_f64().unwrap() > 0.7, "{result}");
    tributary(root, &format!("evaluate notes --model base --model {trees}"))
        .refused(&["separately"]);

    let withdraw = ["dataset", "withdraw", "--name", "notes", "--reason", "A test.", "--yes"];
    federation.nodes[0].call(&withdraw).ok();
    eventually("the withdrawal at the aggregator", SHORT_TIMEOUT, || {
        let uses = tributary(root, "model lineage --dataset north/notes").ok();
        if uses.contains("withdr") { Ok(()) } else { Err(uses) }
    });
    let notes = tributary(root, "job submit job.toml").stderr;
    assert!(notes.contains("notes was withdrawn by north"), "{notes}");
}

#[test]
#[ignore = "slow: runs several jobs"]
fn results_warn_of_a_reused_job_without_revealing_a_change() {
    let federation = federation(false, "So.");
    let root = federation.root();
    let [first, second, third, fourth] = [2, 3, 4, 5].map(|rounds| {
        let options =
            "--target y --ignore question --ignore answer --family mlp --evaluate --epsilon 1";
        let job = submit(root, &format!("{options} --set training.rounds={rounds}")).last_line();
        federation.aggregator.wait_until_done(&job);
        job
    });
    let compare = |other: &str| {
        let models = format!("--model {first} --model {second} --model {other}");
        let line = format!("evaluate notes {models} --epsilon 1 --json");
        let mut result = tributary(root, &line);
        // A finished job is reused only if the command names it.
        if let Some(rest) = result.stderr.split("--job ").nth(1) {
            result = tributary(root, &format!("{line} --job {}", rest.split(' ').next().unwrap()));
        }
        // Each of the two jobs also scores the first model.
        assert!(result.stderr.contains("2 jobs of epsilon"), "{}", result.stderr);
        let result: Value = serde_json::from_str(&result.ok()).unwrap();
        result["warnings"].to_string()
    };
    let warnings = compare(&third);
    assert!(!warnings.contains("versions"), "{warnings}");

    // One agency corrects a value.
    let table = federation.nodes[0].dir().join("notes.csv");
    let rows = fs::read_to_string(&table).unwrap();
    fs::write(&table, rows.replacen(",So.,10,", ",So.,11.5,", 1)).unwrap();
    // The comparison of the first two models is reused.
    let warnings = compare(&fourth);
    assert!(warnings.contains("possibly on different versions"), "{warnings}");
}

#[test]
fn researcher_and_steward_are_warned_of_a_job_that_cannot_learn() {
    if !trainer_is_built() {
        return;
    }
    let federation = federation(true, "So.");
    let submitted = submit(federation.root(), "--base base --epsilon 0.05");
    assert!(
        submitted.stderr.contains("records are worth about 1 without it"),
        "{}",
        submitted.stderr
    );
    let node = &federation.nodes[0];
    let page = node.call(&["requests", "show", &node.wait_for_request()]).ok();
    assert!(page.contains("are worth about 1 without it"), "{page}");
    let ample = submit(federation.root(), "--base base --epsilon 8");
    assert!(ample.code == Some(0) && !ample.stderr.contains("about 1 without"), "{}", ample.stderr);
}

#[test]
fn a_survival_model_keeps_its_cards_rules_and_is_evaluated_and_continued() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let root = &federation.root().to_owned();
    for (node, markers) in federation.nodes.iter().zip(["'99'", "'99'", "'99', '98'"]) {
        let card = root.join("notes.card.toml");
        let columns = format!(
            "[columns]\nx = {{ number = {{ min = 0, max = 120 }}, missing = [{markers}] }}\n\
             days.number = {{ min = 0, max = 100 }}\ny.category.values = ['no', 'yes']\n"
        );
        fs::write(&card, format!("{ABOUT}{columns}")).unwrap();
        let row =
            |row: usize| format!("{},{},{}\n", row % 90, 95 - row % 90, ["no", "yes"][row % 2]);
        node.add_dataset(
            "notes",
            &format!("x,days,y\n{}", (0..2000).map(row).collect::<String>()),
            &[],
        );
        node.call(&["dataset", "card", "--name", "notes", "--set", card.to_str().unwrap()]).ok();
        node.write_policy(&["notes"], 3);
        node.edit("policy.toml", |text| text.replace("\"trees\"]", "\"cox\"]"));
    }
    federation.serve_nodes();
    person(&federation.aggregator, root, "researcher", "ada");
    let train = |options: &str| {
        let job =
            submit(root, &format!("{options} --epsilon 2 --set training.rounds=2")).last_line();
        federation.aggregator.wait_until_done(&job);
        job
    };
    let first = train("--target y --duration days --event yes --family cox --evaluate");
    let second = train(&format!("--base {first}"));

    let line = format!("evaluate notes --model {second} --holdout 1 --epsilon 2 --json");
    let result: Value = serde_json::from_str(&tributary(root, &line).ok()).unwrap();
    assert!(figure(&result, 0, "concordance", "interval").is_object(), "{result}");

    tributary(root, &format!("model export {first} --out risk.safetensors")).ok();
    fs::write(root.join("today.csv"), "x,days\n99,1\n,1\n").unwrap();
    let inputs = tributary(root, "predict today.csv --model risk.safetensors --inputs --out -");
    assert!(inputs.stderr.contains(r#"markers for ["x"]"#), "{}", inputs.stderr);
    let inputs = inputs.ok();
    assert_eq!(inputs.lines().nth(1).unwrap(), inputs.lines().nth(2).unwrap());

    let evidence = root.join("evidence");
    federation
        .aggregator
        .call(&["job", "export", &first, "--out", evidence.to_str().unwrap()])
        .ok();
    let mut file = fs::read(root.join("risk.safetensors")).unwrap();
    fs::write(root.join("evidence/model.safetensors"), &file).unwrap();
    tributary(root, "model verify --run evidence").ok();
    let marker = file.windows(5).position(|part| part == br#""99\""#).unwrap();
    file[marker + 1] = b'8';
    fs::write(root.join("evidence/model.safetensors"), &file).unwrap();
    assert!(tributary(root, "model verify --run evidence").stderr.contains("reading rules"));
}
