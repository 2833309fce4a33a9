//! Tests the events of `TRIBUTARY_EVENTS=json`, and the options with which a calling program has job files written.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::means::Random;

/// Runs a command line with events. Returns its exit code, its standard output and the events.
fn run(folder: &Path, line: &str) -> (Option<i32>, String, Vec<Value>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    command.args(line.split(' ')).current_dir(folder).env("TRIBUTARY_EVENTS", "json");
    let output = command.output().unwrap();
    let events = String::from_utf8(output.stderr).unwrap();
    let events = events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    (output.status.code(), String::from_utf8(output.stdout).unwrap(), events)
}

fn last<'a>(events: &'a [Value], kind: &str) -> &'a Value {
    events.iter().rfind(|event| event["event"] == kind).unwrap()
}

fn folder_with_table() -> tempfile::TempDir {
    let (folder, mut random) = (tempfile::tempdir().unwrap(), Random(5));
    let row = |_| {
        let x = random.normal();
        format!("{x:.2},{}\n", u8::from(x + random.normal() > 0.0))
    };
    let rows: String = (0..1000).map(row).collect();
    fs::write(folder.path().join("t.csv"), format!("x,y\n{rows}")).unwrap();
    folder
}

#[test]
fn a_run_reports_its_loss_and_its_summary_and_saves_the_job_that_ran() {
    let folder = folder_with_table();
    let read = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap();
    let new = "new t.csv --target y --out job --set partition.agencies=4 --set model.depth=2 --unset data.bounds_from";
    assert_eq!(run(folder.path(), new).0, Some(0));
    assert!(
        read("job/job.toml").contains("depth = 2") && !read("job/job.toml").contains("\nrounds")
    );
    assert!(!read("job/job.toml").contains("bounds_from ="));

    let line =
        "run job/scenario.toml --out out --no-comparisons --progress json --save-job job/job.toml";
    let (code, printed, events) = run(folder.path(), line);
    assert_eq!(code, Some(0), "{events:?}");
    let summary: Value = serde_json::from_str(&read("out/summary.json")).unwrap();
    assert_eq!(summary["agencies"].as_array().unwrap().len(), 4);
    assert_eq!(last(&events, "end")["loss"], summary["test_log_loss"]);
    assert!(!read("job/job.toml").contains("a005"));
    let [all, lines] =
        ["lines", "shown"].map(|field| last(&events, "summary")[field].as_array().unwrap());
    let has_risk =
        |lines: &[Value]| lines.iter().any(|line| line.as_str().unwrap().starts_with("risk "));
    assert!(has_risk(all) && !has_risk(lines), "{printed}");
    assert!(lines.len() > 3 && lines.iter().zip(printed.lines()).all(|(a, b)| a == b), "{printed}");
    let is_choice = |event: &Value| event["code"] == "defaults_chosen";
    assert!(events.iter().any(is_choice), "{events:?}");

    let (_, _, again) = run(folder.path(), line);
    assert!(!again.iter().any(is_choice), "{again:?}");
    assert!(read("out/summary.json").contains(summary["job_hash"].as_str().unwrap()));
}

#[test]
fn a_saved_job_keeps_the_settings_that_turn_a_default_off() {
    let folder = folder_with_table();
    let read = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap();
    let new = "new t.csv --target y --out job --set model.method=random --set training.calibration_rounds=0 \
               --set data.row_account=false";
    assert_eq!(run(folder.path(), new).0, Some(0));
    let line =
        "run job/scenario.toml --out out --no-comparisons --progress json --save-job job/job.toml";
    let hashes = [1, 2].map(|_| {
        assert_eq!(run(folder.path(), line).0, Some(0));
        serde_json::from_str::<Value>(&read("out/summary.json")).unwrap()["job_hash"].clone()
    });
    assert_eq!(hashes[0], hashes[1]);
    let saved = read("job/job.toml");
    for setting in ["method = \"random\"", "calibration_rounds = 0", "row_account = false"] {
        assert!(saved.contains(setting), "{saved}");
    }
}

#[test]
fn an_error_keeps_its_exit_code_and_lists_the_options_that_it_names() {
    let folder = folder_with_table();
    let (code, _, events) = run(folder.path(), "new t.csv --target y --ignore x --keep x");
    let options = &last(&events, "error")["options"];
    assert_eq!(
        (code, &options[0]["name"], &options[1]["name"]),
        (Some(1), &json!("ignore"), &json!("keep"))
    );

    let (code, _, events) = run(folder.path(), "new t.csv --target y --no-such");
    assert_eq!((code, &last(&events, "error")["unknown"]), (Some(2), &json!("no-such")));
}

#[test]
fn an_error_has_the_code_of_its_cause() {
    let folder = folder_with_table();
    fs::write(folder.path().join("odd.csv"), format!("x,y\n{}", "\"1,234\",1\n".repeat(50)))
        .unwrap();
    for (line, code) in [("new odd.csv --target y", "table_setting"), ("new --no-such", "usage")] {
        let (_, _, events) = run(folder.path(), line);
        assert_eq!(last(&events, "error")["code"], code, "{events:?}");
    }
}

#[test]
fn a_caught_panic_is_not_reported_as_an_error() {
    // The only column of this Parquet file starts at offset -1, at which the decoder panics.
    let file = b"PAR1\x15\x02\x19\x2c\x48\x01t\x15\x02\x00\x15\x02\x25\x00\x18\x01y\x00\x16\x02\x19\x1c\x19\x1c\
        \x26\x00\x1c\x15\x02\x19\x15\x00\x19\x18\x01y\x15\x00\x16\x02\x16\x02\x16\x02\x26\x01\x00\x00\
        \x16\x02\x16\x02\x00\x00\x36\x00\x00\x00PAR1";
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("t.parquet"), file).unwrap();
    let (code, _, events) = run(folder.path(), "new t.parquet --target y");
    assert_eq!((code, &last(&events, "text")["code"]), (Some(1), &json!("panic")));
    let errors = events.iter().filter(|event| event["event"] == "error");
    assert_eq!(Vec::from_iter(errors.map(|event| event["code"].as_str())), [Some("table")]);
}
