//! A model with several targets on words, from a scenario whose agencies label different things to its card and predictions.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

const JOB: &str = r#"
name = "reports"
description = "Several targets."
agencies = ["a", "b", "c"]
dataset = "reports"
data.features = [{ kind = "words", column = "text", buckets = 64, max_words = 4 }]
data.label.targets = [
    { column = "fire", positive = "yes", negative = "no" },
    { column = "place", classes = ["home", "road"], titles = ["At home", "On a road"] },
    { column = "harm", codes = ["01", "02"] },
    { column = "unknown", positive = "yes", negative = "no" },
    { column = "blank", positive = "yes" },
]
data.row_account = true
model = { family = "mlp", hidden = [] }
training = { rounds = 20, learning_rate = 2.0 }
privacy = { mode = "record", epsilon = 8.0, delta = 1e-6, sampling_rate = 0.5 }
evaluation.holdout = 0.5
"#;

fn call(folder: &Path, arguments: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    let output = command.args(arguments.split(' ')).current_dir(folder).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Writes a table with these targets. Each label follows from one word of the text.
fn write_table(path: &Path, targets: &[&str], rows: usize) {
    let row = |at: usize| {
        let [fire, place, harm] = [at % 2, at / 2 % 2, at / 4 % 2];
        let text = [["calm", "flame"][fire], ["house", "street"][place], ["wound", "cough"][harm]];
        let cells = targets.iter().map(|target| match *target {
            "fire" => ["no", "yes"][fire],
            "place" => ["home", "road"][place],
            "unknown" => ["indoors", "outdoors"][place],
            "blank" => "",
            _ => ["01", "02"][harm],
        });
        format!("{} {at},{}\n", text.join(" "), Vec::from_iter(cells).join(","))
    };
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let rows: String = (0..rows).map(row).collect();
    fs::write(path, format!("text,{}\n{rows}", targets.join(","))).unwrap();
}

fn write_scenario(folder: &Path, job: &str) {
    write_table(&folder.join("data/a/train.csv"), &["fire", "place", "blank"], 800);
    write_table(&folder.join("data/b/train.csv"), &["fire", "harm"], 800);
    write_table(&folder.join("data/c/train.csv"), &["place", "harm"], 800);
    write_table(&folder.join("data/test.csv"), &["fire", "place", "harm"], 200);
    fs::write(folder.join("job.toml"), job).unwrap();
    let scenario = "job = 'job.toml'\ndata = 'data'\nseed = 1\nprotocol = 'sums'\n";
    fs::write(folder.join("scenario.toml"), scenario).unwrap();
}

#[test]
fn summary_card_and_predictions_report_each_task() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_scenario(folder, JOB);
    let refusal = call(folder, "run scenario.toml --out out").unwrap_err();
    assert!(refusal.contains("withheld") && refusal.contains("blank has no label"), "{refusal}");
    let printed = call(folder, "run scenario.toml --out out --show-withheld").unwrap();
    assert!(printed.contains("the mean over 3 of 6 tasks"), "{printed}");
    let read = |name: &str| fs::read_to_string(folder.join(name)).unwrap();
    let [summary, card] = ["out/summary.json", "out/model-card.json"]
        .map(|name| serde_json::from_str::<Value>(&read(name)).unwrap());
    let names = ["fire", "place", "harm=01", "harm=02"];
    for (at, name) in names.into_iter().enumerate() {
        let (exact, noisy) = (&summary["targets"][at], &card["tasks"]["tasks"][at]);
        assert!(exact["name"] == name && noisy["name"] == name);
        assert!(exact["labels"] == 1600 && exact["test_labels"] == 200, "{exact}");
        let metric = if name == "place" { "accuracy" } else { "auc" };
        assert!(exact[metric].as_f64().unwrap() > 0.95, "{exact}");
        assert!(noisy["interval"]["value"].as_f64().unwrap() > 0.85, "{noisy}");
    }
    assert_eq!(summary["targets"][4]["labels"], 0);
    assert!(card["tasks"]["tasks"][4]["interval"].is_null());
    assert_eq!(card["tasks"]["tasks"][4]["unoffered"], true);
    let warns = |text: &str| {
        assert!(text.contains("No agency of the job offers unknown,"), "{text}");
        assert!(text.contains("few or no labels for blank ("), "{text}");
    };
    warns(&printed);
    warns(&card["row_warnings"].to_string());
    // Each agency learns its own tasks perfectly, and the tasks that it lacks are no gain.
    let gains = summary["gains"].as_object().unwrap();
    assert!(gains.len() == 3 && gains.values().all(|gain| gain["verdict"] != "better"));
    assert!(call(folder, "model verify out").unwrap().contains("task        harm=02: about"));

    fs::write(folder.join("new.csv"), "id,text\n1,flame street wound\n2,\n3,a b c d e\n").unwrap();
    let warnings = call(folder, "predict new.csv --model out --out predicted.csv").unwrap();
    assert!(warnings.contains("no words in 1 of") && warnings.contains("changed: 1 (text cut)"));
    let coded = call(folder, "predict new.csv --model out --review-below 0.5 --out -").unwrap();
    assert!(
        coded.starts_with("fire.code,fire.confidence,fire.review,fire.review_reason,place.code,"),
        "{coded}"
    );
    assert!(
        coded.contains(",no,,road,") && coded.contains("\n,,yes,blank,,,,yes,blank,"),
        "{coded}"
    );
    let predicted = read("predicted.csv");
    let lines = Vec::from_iter(predicted.lines());
    assert_eq!(
        (lines[0], lines.len()),
        ("fire,place=home,place=road,harm=01,harm=02,unknown,blank", 4)
    );
    let answers = lines[1].split(',').take(5).map(|cell| cell.parse::<f64>().unwrap() > 0.5);
    assert!(answers.eq([true, false, true, true, false]), "{predicted}");
    assert_eq!(lines[1].split(',').nth(5), Some(""), "{predicted}");
    warns(&warnings);

    // An agency that has labels for the unoffered target learns it, with the kind that its cells have.
    write_table(&folder.join("own.csv"), &["fire", "unknown"], 80);
    warns(&call(folder, "model compare out own.csv --test data/test.csv").unwrap());
    call(folder, "model adapt out own.csv --out adapted").unwrap();
    let warnings = call(folder, "predict new.csv --model adapted --out predicted.csv").unwrap();
    assert!(!warnings.contains("No agency"), "{warnings}");
    let predicted = read("predicted.csv");
    let column = |line: &str| line.split(',').nth(6).map(str::to_owned);
    let outdoors = Vec::from_iter(predicted.lines().filter_map(column));
    assert!(
        outdoors[0] == "unknown=outdoors" && outdoors[1].parse::<f64>().unwrap() > 0.7,
        "{predicted}"
    );
}

#[test]
fn rows_are_held_out_from_tables_with_different_targets() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, data) = (folder.path(), folder.path().join("data"));
    write_scenario(folder, JOB);
    fs::remove_file(data.join("test.csv")).unwrap();
    for agency in ["a", "b", "c"].map(|name| data.join(name)) {
        fs::rename(agency.join("train.csv"), agency.join("reports.csv")).unwrap();
    }
    call(folder, "run scenario.toml --out out --no-comparisons --show-withheld").unwrap();
    let summary: Value =
        serde_json::from_slice(&fs::read(folder.join("out/summary.json")).unwrap()).unwrap();
    for task in &summary["targets"].as_array().unwrap()[..4] {
        let [training, test] = ["labels", "test_labels"].map(|key| task[key].as_u64().unwrap());
        assert!(training + test == 1600 && test > 200, "{task}");
    }
    let scores = call(folder, "evaluate --data data reports --model out --epsilon none").unwrap();
    assert!(scores.contains("AUC OF HARM=02") && !scores.contains("AUC OF UNKNOWN"), "{scores}");
    assert!(scores.contains("the means omit them: unknown"), "{scores}");
}

#[test]
fn stopping_by_auc_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let stopping = "evaluation.every = 5\nevaluation.stopping = { metric = 'auc', patience = 2 }\n";
    write_scenario(folder.path(), &format!("{JOB}{stopping}"));
    let error = call(folder.path(), "run scenario.toml --out out").unwrap_err();
    assert!(error.contains("stopping.metric") && error.contains("several targets"), "{error}");
}
