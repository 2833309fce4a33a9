//! Tests of invalid tables. Errors are reported at the table's own node, whose operator can fix them, and never reveal
//! a cell's value to other parties.

use std::fs;

use tributary_tests::call::expect_words;
use tributary_tests::table::{HEADER, table};
use tributary_tests::{Federation, Job, Node, Outcome, SHORT_TIMEOUT};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

#[test]
fn malformed_or_duplicate_table_is_not_registered() {
    let federation = Federation::enrolled(&["north"]);
    let node = &federation.nodes[0];
    let list = node.call(&["dataset", "list"]).ok();
    let ragged = table_with_line(5, "0.5,0.25,red");
    try_add_dataset(node, &ragged).refused(&[
        "more.csv could not be registered",
        "line 5",
        "3 cells",
        "header has 4",
    ]);
    try_add_dataset(node, "").refused(&["more.csv could not be registered", "empty"]);
    try_add_dataset(node, &format!("{HEADER}\n"))
        .refused(&["more.csv could not be registered", "empty"]);
    // Registering the same records under another name is refused, because they would get a second privacy budget.
    let toy = node.dir().join("toy.csv");
    let toy = toy.to_str().unwrap();
    let again =
        ["dataset", "add", "--name", "again", "--path", toy, "--no-person", "--new-records"];
    node.call(&again[..6]).refused(&["x1", "--person COLUMN", "--no-person", "not registered"]);
    node.call(&again[..7]).refused(&[
        "--shares-budget-with toy",
        "--new-records",
        "not registered",
    ]);
    node.call(&again).refused(&["already registered, as toy", "one budget"]);
    node.call(&["dataset", "add", "--name", "toy", "--path", toy, "--epsilon-limit", "9"])
        .refused(&["toy is already registered", "cannot be changed"]);
    node.call(&["dataset", "add", "--name", "no", "--path", toy, "--epsilon-limit", "0"])
        .refused(&["epsilon"]);
    // None of the invalid tables was registered; the corrected one is accepted.
    assert_eq!(node.call(&["dataset", "list"]).ok(), list);
    try_add_dataset(node, &table_with_line(5, "0.5,0.25,red,1")).ok();
    assert_eq!(node.ledger_entries().len(), 2, "one entry for each registered dataset");
}

#[test]
fn invalid_cell_is_reported_only_at_its_own_agency() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let job = Job { dataset: "odd".into(), ..federation.job(2) };
    let job_file = federation.root().join("odd.toml");
    fs::write(&job_file, job.to_toml()).unwrap();
    let invalid_rows = [
        (10, "hot,0.25,red,1", "\"x1\" is not a finite number (leave it empty if missing)"),
        (20, "0.5,1e999,red,1", "\"x2\" is not a finite number"),
        (30, "0.5,cold,red,1", "\"x2\" is not a finite number"),
        (40, "0.5,0.25,red,maybe", "\"y\" is neither \"1\" nor \"0\""),
    ];
    for node in &federation.nodes {
        node.write_policy(&["odd"], 3);
        node.add_dataset("odd", &table(1, 60), &[]);
    }
    // Before the job, `dataset check` detects each invalid cell and reports its line and column, but not its value.
    let south = federation.node("south");
    let file = south.dir().join("odd.csv");
    for (line, text, words) in invalid_rows {
        fs::write(&file, table_with_line(line, text)).unwrap();
        let check = ["dataset", "check", "--name", "odd", "--job", job_file.to_str().unwrap()];
        let message = south.call(&check).refused(&[&format!("line {line}"), words]);
        assert!(!message.contains("cold") && !message.contains("maybe"), "{message}");
    }
    let invalid_table = invalid_rows
        .into_iter()
        .fold(table(1, 60), |t, (line, text, _)| replace_line(&t, line, text));
    fs::write(&file, invalid_table).unwrap();

    // The node's reply to a job offer must not depend on any cell, or offers could be used to probe that cell. The
    // node therefore skips unusable data, logs this locally, and takes part.
    federation.serve_nodes();
    let id = federation.aggregator.submit(&job);
    federation.aggregator.wait_until_done(&id);
    let evidence = federation.evidence(&id);
    assert!(evidence.state.parameters.iter().all(|p| p.is_finite()));
    assert!(evidence.rounds.iter().all(|r| r.survivors == AGENCIES));
    let south = federation.node("south").process();
    south.wait_for_log("unusable rows or cells were skipped", SHORT_TIMEOUT);
    south.wait_for_log("dataset check", SHORT_TIMEOUT);
    assert!(!south.log().contains("cold"), "the log must not contain data values");
    let north = federation.node("north").process().log();
    assert!(!north.contains("left out") && !north.contains("unusable rows or cells"), "{north}");
}

#[test]
fn missing_column_is_reported_and_spends_no_budget() {
    let mut federation = Federation::start(&AGENCIES);
    let wrong = Job { column: "x9".into(), ..federation.job(2) };
    let id = federation.aggregator.submit(&wrong);
    let reason = federation.aggregator.wait_until_failed(&id);
    expect_words("the job", &reason, &["refuses the job", "schema-mismatch"]);
    for agency in AGENCIES {
        let process = federation.node(agency).process();
        process.wait_for_log("no column \"x9\"; did you mean \"x1\"?", SHORT_TIMEOUT);
    }
    // No budget is spent or still reserved, and the next job runs with the correct column.
    for node in &federation.nodes {
        assert_eq!(node.settled_budget("toy")["spent"], 0.0, "{}", node.agency());
    }
    let id = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&id);
}

fn try_add_dataset(node: &Node, table: &str) -> Outcome {
    let path = node.dir().join("more.csv");
    fs::write(&path, table).unwrap();
    let path = path.to_str().unwrap();
    node.call(&[
        "dataset",
        "add",
        "more",
        "--path",
        path,
        "--no-person",
        "--shares-budget-with",
        "toy",
    ])
}

/// Returns an otherwise valid table in which line `number`, counted from 1, is replaced by `line`.
fn table_with_line(number: usize, line: &str) -> String {
    replace_line(&table(1, 60), number, line)
}

fn replace_line(text: &str, number: usize, line: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    lines[number - 1] = line;
    lines.join("\n")
}
