//! Tests that a job is held if its noisy counts show misread rows, or that a target has lost its labels.

#![allow(clippy::unwrap_used)]

use std::fs;

use tributary_tests::call::expect_words;
use tributary_tests::{Federation, Job, SHORT_TIMEOUT, table};

fn federation(tables: [&str; 3]) -> Federation {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    for (node, table) in federation.nodes.iter().zip(tables) {
        node.add_dataset("visits", table, &[]);
        node.write_policy(&["visits"], 3);
    }
    federation.serve_nodes();
    federation
}

fn job_text(federation: &Federation, rounds: u32) -> String {
    let job = Job { epsilon: "2.0".into(), dataset: "visits".into(), ..federation.job(rounds) };
    let text = job.to_toml() + "\n[data]\nrow_account = true\n";
    text.replace("sampling_rate = 0.1", "sampling_rate = 1.0")
}

/// Waits for the hold, and returns the job's status as text.
fn wait_for_hold(federation: &Federation, job: &str) -> String {
    federation.aggregator.wait_until(job, "held", SHORT_TIMEOUT, |status| {
        status["summary"]["waits"][0]["cause"] == "misread-rows"
    });
    federation.aggregator.call(&["job", "status", job]).ok()
}

/// Rewrites each row's cells.
fn edit_rows(table: &str, edit: impl Fn(&mut Vec<String>)) -> String {
    let (header, rows) = table.split_once('\n').unwrap();
    let row = |line: &str| {
        let mut cells = Vec::from_iter(line.split(',').map(str::to_owned));
        edit(&mut cells);
        cells.join(",") + "\n"
    };
    format!("{header}\n{}", rows.lines().map(row).collect::<String>())
}

#[test]
fn a_column_in_another_unit_holds_a_job_after_the_round_that_counts() {
    let records = table::table(0, 3000);
    let other_unit = edit_rows(&records, |cells| cells[0] = "1000".to_owned());
    let federation = federation([&other_unit, &records, &records]);
    let job = federation.aggregator.try_submit(&job_text(&federation, 3)).last_line();
    expect_words("the status", &wait_for_hold(&federation, &job), &["x1", "job resume"]);
    let charges = federation.nodes[0].charges();
    assert_eq!(Vec::from_iter(charges.into_iter().map(|(_, round, _)| round)), [0]);
    federation.aggregator.call(&["job", "resume", &job]).ok();
    let warnings = federation.aggregator.wait_until_done(&job)["row_warnings"].to_string();
    expect_words("the result", &warnings, &["x1"]);
}

#[test]
fn a_target_that_loses_its_labels_holds_a_job_once() {
    let records = table::table(0, 3000);
    let without_kind = edit_rows(&records, |cells| cells[2].clear());
    let federation = federation([&records, &without_kind, &without_kind]);
    let mut job: toml::Table = job_text(&federation, 100).parse().unwrap();
    let data: toml::Table = r#"
        features = [{ kind = "numeric", column = "x1", min = -3.0, max = 3.0 }]
        label.targets = [{ column = "y", positive = "1", negative = "0" }, { column = "kind", classes = ["red", "green", "blue"] }]
    "#
    .parse()
    .unwrap();
    job["data"].as_table_mut().unwrap().extend(data);
    job["training"].as_table_mut().unwrap().insert("recount".to_owned(), true.into());
    let job = federation.aggregator.try_submit(&job.to_string()).last_line();
    federation.aggregator.wait_for_round(&job, 10);
    let path = federation.nodes[0].dir().join("visits.csv");
    fs::write(path.with_extension("new"), &without_kind).unwrap();
    fs::rename(path.with_extension("new"), &path).unwrap();
    expect_words("the status", &wait_for_hold(&federation, &job), &["count of labels", "kind"]);
    federation.aggregator.call(&["job", "resume", &job]).ok();
    let warnings = federation.aggregator.wait_until_done(&job)["row_warnings"].to_string();
    expect_words("the result", &warnings, &["Labels were missing during training", "kind (round"]);
    assert!(!warnings.contains("y (round"), "{warnings}");
    federation.evidence(&job);
}
