//! `tributary evaluate` on local files, and the comparison with the base on the card of a tuning draft.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

mod paired;

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tributary_federation::trainers::trainer_is_built;

use crate::tuning::write_base_model;

/// Runs a command line, which must succeed or fail as stated, and returns its output and its messages.
pub(crate) fn tributary(folder: &Path, line: &str, succeeds: bool) -> [String; 2] {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output =
        command.arg("tributary").args(line.split(' ')).current_dir(folder).output().unwrap();
    let texts = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(output.status.success(), succeeds, "{line}: {}", texts[1]);
    texts
}

pub(crate) fn evaluate(folder: &Path, options: &str) -> Value {
    let line = format!("evaluate --data tables t --json {options}");
    serde_json::from_str(&tributary(folder, &line, true)[0]).unwrap()
}

/// Returns a model's `interval` or `difference` for a metric as its estimate, lower end and upper end.
pub(crate) fn figure(result: &Value, model: usize, metric: &str, part: &str) -> [f64; 3] {
    let metrics = result["models"][model]["metrics"].as_array().unwrap();
    let metric = metrics.iter().find(|found| found["name"] == metric).unwrap();
    ["value", "low", "high"].map(|key| metric[part][key].as_f64().unwrap())
}

/// Writes the rows as the table `t` of three agencies, and all of them into `t.csv`.
pub(crate) fn write_tables(folder: &Path, header: &str, rows: &[String]) {
    for (agency, own) in ["a", "b", "c"].into_iter().zip(rows.chunks(rows.len().div_ceil(3))) {
        fs::create_dir_all(folder.join("tables").join(agency)).unwrap();
        let text = format!("{header}\n{}", own.concat());
        fs::write(folder.join("tables").join(agency).join("t.csv"), text).unwrap();
    }
    fs::write(folder.join("t.csv"), format!("{header}\n{}", rows.concat())).unwrap();
}

pub(crate) fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

#[test]
fn a_tuned_model_is_compared_with_its_base() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let rows: Vec<String> = (0..300).map(|row| format!("kind {row},the same text\n")).collect();
    write_tables(folder, "question,answer", &rows);
    for agency in ["a", "b", "c"] {
        let amounts = format!("question,answer\n{}", "How many?,\"1,250\"\n".repeat(5));
        fs::write(folder.join("tables").join(agency).join("amounts.csv"), amounts).unwrap();
    }
    // Answers that look like numbers need no decimal mark.
    tributary(folder, "evaluate --data tables amounts --model small --epsilon none", true);
    tributary(folder, "new t.csv --base small --epsilon none --out job", true);
    let job = fs::read_to_string(folder.join("job/job.toml")).unwrap();
    fs::write(folder.join("job/job.toml"), job + "[training]\nlearning_rate = 0.02\n").unwrap();
    tributary(folder, "run job/scenario.toml --out tuned --no-comparisons", true);
    let card = fs::read_to_string(folder.join("tuned/model-card.md")).unwrap();
    assert!(card.contains("Tuning lowered the loss") && card.contains("| exact_match |"), "{card}");

    let result = evaluate(folder, "--model small --model tuned --epsilon none");
    let records = result["models"][1]["records"].as_f64().unwrap();
    assert!((15.0..60.0).contains(&records), "a tenth of the records is held out: {records}");
    // The run has measured both models on its test rows, with other code.
    let summary = read_json(&folder.join("tuned/summary.json"));
    let curve = summary["learning_curve"].as_array().unwrap();
    for (model, point) in [(0, curve.first().unwrap()), (1, curve.last().unwrap())] {
        let expected = point["test_log_loss"].as_f64().unwrap() / std::f64::consts::LN_2;
        let [bits, ..] = figure(&result, model, "bits_per_token", "interval");
        assert!((bits - expected).abs() < 0.3, "{model}: {bits} {expected}");
    }
    assert!(figure(&result, 1, "bits_per_token", "difference")[2] < 0.0, "{result}");

    // The base scores the same by itself as beside its adapters.
    let alone = evaluate(folder, "--model small --epsilon none");
    let paired = evaluate(folder, "--model tuned --model small --epsilon none --holdout 1");
    let bits =
        |result: &Value, model: usize| figure(result, model, "bits_per_token", "interval")[0];
    assert!((bits(&alone, 0) - bits(&paired, 1)).abs() < 1e-3, "{alone} {paired}");
    assert!(figure(&paired, 1, "bits_per_token", "difference")[1] > 0.0, "{paired}");

    let noisy = evaluate(folder, "--model small --epsilon 4 --seed 1");
    let [value, low, high] = figure(&noisy, 0, "bits_per_token", "interval");
    assert!(value != bits(&alone, 0) && (low..high).contains(&bits(&alone, 0)), "{noisy}");
}

/// Tunes `base` on a table without noise, and writes the results into `out`. `edit` changes the job file.
fn tune(folder: &Path, options: &str, out: &str, edit: impl Fn(String) -> String) {
    tributary(folder, &format!("new {options} --epsilon none --out {out}-job"), true);
    let job = folder.join(format!("{out}-job/job.toml"));
    fs::write(&job, edit(fs::read_to_string(&job).unwrap())).unwrap();
    let line = format!("run {out}-job/scenario.toml --out {out} --no-comparisons --rounds 2");
    tributary(folder, &line, true);
}

/// Evaluates with `options`. Checks that each difference is that of the values, and without noise that all models have
/// the same number of records. Returns that number, and the models with a warning about training records.
fn compare(folder: &Path, options: &str) -> (f64, Vec<String>) {
    let [output, _] = tributary(folder, &format!("evaluate --json {options}"), true);
    let result: Value = serde_json::from_str(&output).unwrap();
    let models = result["models"].as_array().unwrap();
    let bits = |model: usize, part: &str| figure(&result, model, "bits_per_token", part);
    for (at, model) in models.iter().enumerate().skip(1) {
        let [stated, low, high] = bits(at, "difference");
        let difference = bits(at, "interval")[0] - bits(0, "interval")[0];
        assert!((stated - difference).abs() < 1e-9 && (low..=high).contains(&stated), "{result}");
        let is_noisy = !result["epsilon"].is_null();
        assert!(is_noisy || model["records"] == models[0]["records"], "{result}");
    }
    let warnings = result["warnings"].as_array().unwrap().iter().filter_map(Value::as_str);
    let warned = warnings.filter_map(|text| text.split_once(" is evaluated on records"));
    (models[0]["records"].as_f64().unwrap(), warned.map(|(name, _)| name.to_owned()).collect())
}

#[test]
#[ignore = "slow: tunes three stages and evaluates up to four models six times"]
fn a_base_and_its_stages_are_scored_on_the_same_records() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let rows = |rows: std::ops::Range<u32>| -> Vec<String> {
        rows.map(|row| format!("kind {row},the same text,site{}\n", row % 3)).collect()
    };
    write_tables(folder, "question,answer,office", &rows(0..300));
    let others = format!("question,answer,office\n{}", rows(300..330).concat());
    fs::write(folder.join("others.csv"), others).unwrap();
    fs::create_dir(folder.join("notes")).unwrap();
    for note in 0..20 {
        fs::write(folder.join(format!("notes/{note}.txt")), format!("note {note} is one")).unwrap();
    }
    tune(folder, "notes --base small --context 16", "one", |job| job);
    tune(folder, "t.csv --base one --site office --context 24", "two", |job| job);
    tune(folder, "t.csv --base two --prompt is:{question} --context 28", "three", |job| {
        assert!(job.contains("holdout = 0.1"), "{job}");
        job.replace("holdout = 0.1", "holdout = 0.3")
    });

    // The second stage held out the fewest records, and its own job finds as many.
    let all = "--model small --model one --model two --model three";
    let (held_out, warned) = compare(folder, &format!("--data tables t {all} --epsilon none"));
    assert!((15.0..50.0).contains(&held_out) && warned.is_empty(), "{held_out} {warned:?}");
    assert_eq!(compare(folder, "t.csv --model two --epsilon none"), (held_out, vec![]));
    compare(folder, &format!("--data t.csv {all} --holdout 1 --epsilon 8 --seed 1"));

    // Training records are recognised under any name.
    fs::copy(folder.join("t.csv"), folder.join("copy.csv")).unwrap();
    let line = format!("--data copy.csv --site office {all} --holdout 1 --epsilon none");
    assert_eq!(compare(folder, &line), (300.0, vec!["two".into(), "three".into()]));
    assert_eq!(
        compare(folder, "others.csv --model one --model two --epsilon none"),
        (30.0, vec![])
    );
    let line = "--data notes --model small --model one --model two --holdout 1 --epsilon none";
    assert_eq!(compare(folder, line), (20.0, vec!["one".into(), "two".into()]));
    let [_, error] = tributary(folder, "evaluate --data tables t --site office --model two", false);
    assert!(error.contains("leave out --site"), "{error}");
    for agency in ["a", "b", "c"] {
        fs::write(folder.join(format!("tables/{agency}/u.jsonl")), "{\"text\": \"one\"}\n")
            .unwrap();
    }
    let [_, messages] = tributary(folder, "evaluate --data tables --model small --plan", false);
    assert!(messages.contains("--pattern"), "{messages}");
    assert!(messages.contains("looks like an agency's table"), "{messages}");
}

#[test]
fn a_table_without_held_out_records_gets_the_reason_and_a_remedy_that_works() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let rows: Vec<String> = (0..24).map(|row| format!("kind {},the same\n", row % 2)).collect();
    write_tables(folder, "question,answer", &rows);
    // Each of the two texts is held out with this probability, together with all its copies.
    let rarely = |job: String| job.replace("holdout = 0.1", "holdout = 0.001");
    tune(folder, "t.csv --base small --context 16", "tuned", rarely);
    let line = "--data tables t --model small --model tuned --epsilon none";
    let [table, messages] = tributary(folder, &format!("evaluate {line}"), true);
    assert!(table.contains("No model has a result"), "{table}");
    assert!(messages.contains("none of the records is held out"), "{messages}");
    assert!(!messages.contains("noise"), "{messages}");
    assert_eq!(compare(folder, &format!("{line} --holdout 1")), (24.0, vec!["tuned".into()]));
}

#[test]
fn classifiers_are_compared_on_their_held_out_records() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let row = |row: u32| {
        let (signal, noise) = (row * 37 % 1009, row * row % 101);
        format!("{signal},{noise},{}\n", if signal > 504 { "yes" } else { "no" })
    };
    write_tables(folder, "signal,noise,y", &(0..900).map(row).collect::<Vec<_>>());
    for (name, options) in [("blind", "--ignore signal --family mlp"), ("trees", "--ignore noise")]
    {
        tributary(
            folder,
            &format!("new t.csv --target y --keep-all --epsilon none {options} --out {name}-job"),
            true,
        );
        let path = folder.join(format!("{name}-job/job.toml"));
        let job = fs::read_to_string(&path).unwrap();
        // A draft of trees without noise has an evaluation already, for early stopping.
        let job = if name == "trees" {
            job.replace("holdout = 0.125", "holdout = 0.3")
        } else {
            job + "\n[evaluation]\nholdout = 0.3\n"
        };
        fs::write(&path, job).unwrap();
        tributary(
            folder,
            &format!("run {name}-job/scenario.toml --rounds 10 --out {name} --no-comparisons"),
            true,
        );
    }
    let result = evaluate(folder, "--model blind --model trees --epsilon 8 --seed 1");
    assert!((200.0..340.0).contains(&result["models"][1]["records"].as_f64().unwrap()), "{result}");
    for metric in ["accuracy", "auc"] {
        assert!(figure(&result, 1, metric, "interval")[0] > 0.9, "{result}");
        assert!(figure(&result, 1, metric, "difference")[1] > 0.2, "{result}");
    }
    let [table, notes] =
        tributary(folder, "evaluate --data tables t --model blind --model trees", true);
    assert!(
        table.contains("difference from the first") && notes.contains("2 jobs"),
        "{table}{notes}"
    );
    assert!(notes.contains("different samples of the records"), "{notes}");
    let [_, error] =
        tributary(folder, "evaluate --data tables t --model trees --target noise", false);
    assert!(error.contains("leave out --target"), "{error}");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn tables_are_read_as_the_run_of_the_model_read_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let row = |row: u32| {
        let age = 20 + row * 37 % 61;
        let label = if age > 50 { "yes" } else { "no" };
        if row.is_multiple_of(4) { "-9,yes\n".to_owned() } else { format!("{age},{label}\n") }
    };
    write_tables(folder, "age,y", &(0..900).map(row).collect::<Vec<_>>());
    tributary(folder, "new t.csv --target y --missing=-9 --epsilon none --out job", true);
    tributary(folder, "run job/scenario.toml --rounds 10 --out trees --no-comparisons", true);
    let accuracy = |options: &str| {
        let result =
            evaluate(folder, &format!("--model trees --holdout 1 --epsilon none{options}"));
        figure(&result, 0, "accuracy", "interval")[0]
    };
    // As an age, -9 would be clamped to that of the youngest, whose label is the other one.
    assert!(accuracy("") > 0.95 && accuracy(" --missing=-8") < 0.8);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn intervals_without_noise_are_those_of_the_persons_if_their_rows_are_alike() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    // Each of 90 persons has 10 equal rows.
    let row = |person: u32| {
        format!(
            "p{person},{},{}\n",
            person % 2,
            ["no", "yes"][usize::from(person.is_multiple_of(3))]
        )
    };
    write_tables(folder, "who,x,y", &(0..900).map(|at| row(at / 10)).collect::<Vec<_>>());
    tributary(folder, "new t.csv --target y --person who --epsilon none --out job", true);
    tributary(folder, "run job/scenario.toml --rounds 5 --out trees --no-comparisons", true);
    let result = evaluate(folder, "--model trees --holdout 1 --epsilon none");
    let [accuracy, low, _] = figure(&result, 0, "accuracy", "interval");
    let of_persons = 1.96 * (accuracy * (1.0 - accuracy) / 90.0).sqrt();
    assert!((accuracy - low - of_persons).abs() < 0.002, "{result}");
}

#[test]
fn an_unknown_code_counts_as_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut rows = Vec::from_iter((0..300).map(|row| format!("x{0},code{0}\n", row % 3)));
    write_tables(folder, "x,y", &rows);
    tributary(folder, "new t.csv --target y --keep-all --epsilon none --out job", true);
    tributary(folder, "run job/scenario.toml --rounds 10 --out model --no-comparisons", true);
    rows.extend((0..100).map(|row| format!("x0,new{row}\n")));
    // Rows without a label are left out.
    rows.splice(5..5, ["x1,\n", "x2,NA\n"].map(str::to_owned));
    fs::write(folder.join("later.csv"), format!("x,y\n{}", rows.concat())).unwrap();
    let line = "evaluate --data later.csv --json --model model --epsilon none --holdout 1";
    let result: Value = serde_json::from_str(&tributary(folder, line, true)[0]).unwrap();
    assert!((figure(&result, 0, "accuracy", "interval")[0] - 0.75).abs() < 1e-3, "{result}");
}
