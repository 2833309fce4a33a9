//! Trains on parts of a date at real agencies that store their dates in different ways.

#![allow(clippy::unwrap_used)]

use std::fs;

use tributary_launcher::Postgres;
use tributary_tests::call::expect_words;
use tributary_tests::{Federation, Node};

const JOB: &str = r#"name = "seasons"
description = "Learn an effect of the month, for a test."
agencies = ["north", "east", "south"]
dataset = "stays"
model = { family = "mlp", hidden = [] }
training = { rounds = 8, learning_rate = 4.0, final_learning_rate = 4.0, momentum = 0.0, calibration_rounds = 0 }
privacy = { mode = "record", epsilon = 1.0, delta = 1e-6, clip_norm = 1.0, sampling_rate = 0.5 }

[data]
label = { column = "y", positive = "1", negative = "0" }
dates = ["admitted"]
features = [
  { kind = "category", column = "month(admitted)", values = ["1", "2", "3", "4", "5", "6"] },
  { kind = "numeric", column = "decimal_year(admitted)", min = 1900, max = 2140, scaling = "unit" },
]
"#;

/// Rows per outcome at each agency.
const ROWS: usize = 500;

fn add_file(node: &Node, [positive, negative]: [&str; 2]) {
    let rows = format!("{positive},1\n{negative},0\n").repeat(ROWS);
    node.add_dataset("stays", &format!("admitted,y\n{rows}"), &[]);
}

/// Registers timestamps of May and June. In their own zone they lie in April and July.
fn add_timestamps(node: &Node, postgres: Option<&Postgres>) {
    let [may, june] = ["2020-04-30 23:00:00-05", "2020-07-01 01:00:00+05"];
    let Some(postgres) = postgres else { return add_file(node, [may, june]) };
    let query = format!(
        "SELECT admitted::timestamptz, y FROM (VALUES ('{may}', 1), ('{june}', 0)) AS v (admitted, y), \
         generate_series(1, {ROWS})"
    );
    let (file, socket) = (node.dir().join("stays.toml"), postgres.path(""));
    let settings = format!(
        "socket = {socket:?}\ndatabase = \"postgres\"\nuser = \"owner\"\nquery = {query:?}\n"
    );
    fs::write(&file, settings).unwrap();
    node.call(&[
        "dataset",
        "add",
        "--name",
        "stays",
        "--format",
        "postgres",
        "--no-person",
        "--new-records",
        "--path",
        file.to_str().unwrap(),
    ])
    .ok();
}

#[test]
fn every_agency_contributes_the_months_of_its_dates() {
    let postgres = Postgres::start().unwrap();
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    // Each agency has two months of its own, of which the first has the positive outcome.
    add_file(federation.node("north"), ["2020-01-15", "2020-02-15"]);
    add_file(federation.node("east"), ["15.03.2020 08:30", "15.04.2020 08:30"]);
    add_timestamps(federation.node("south"), postgres.as_ref());
    federation.nodes.iter().for_each(|node| node.write_policy(&["stays"], 3));
    let key = federation.node("north").require_approval();
    federation.serve_nodes();

    let job = federation.aggregator.try_submit(JOB).last_line();
    let north = federation.node("north");
    let hash = north.wait_for_request();
    expect_words(
        "the request",
        &north.call(&["requests", "show", &hash]).ok(),
        &["admitted: the month (one of 6 listed values)"],
    );
    north.call(&["requests", "approve", &hash, "--key", key.to_str().unwrap()]).ok();
    federation.aggregator.wait_until_done(&job);

    let evidence = federation.evidence(&job);
    let weights = &evidence.state.parameters[..6];
    assert!(weights.chunks(2).all(|months| months[0] - months[1] > 2.0), "{weights:?}");
}
