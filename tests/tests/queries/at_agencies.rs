//! Tests of SQL queries with real daemons: each agency's privacy budget is charged once, an agency whose policy forbids
//! the query is excluded, and the answer can be verified.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::federation::RECORDS;
use tributary_tests::table::table;
use tributary_tests::{Federation, Node, Outcome, SHORT_TIMEOUT, eventually};

use crate::identity::helpers::{call_with_identity, person};

const QUERY: &str = "SELECT kind, COUNT(*) AS n, AVG(x1) AS x FROM toy GROUP BY kind ORDER BY kind";

pub(super) const CARD: &str = r#"
title = "Made-up visits"
description = "Records that a test has drawn."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
[columns.x1]
number = { min = -2, max = 2 }
[columns.kind]
category = { values = ["red", "green", "blue"] }
"#;

/// Policy section that approves queries automatically.
const AUTO_APPROVAL: &str = r#"
[approval.auto]
datasets = ["toy"]
modes = ["record"]
operations = ["query"]
max_epsilon = 0.5
max_rounds = 1
"#;

/// Publishes a dataset card, and edits the node's policy so that it either approves queries automatically or forbids
/// them.
fn prepare(node: &Node, allows_queries: bool) {
    let file = node.dir().join("card.toml");
    std::fs::write(&file, CARD).unwrap();
    node.call(&["dataset", "card", "--name", "toy", "--set", file.to_str().unwrap()]).ok();
    let operations = if allows_queries {
        "operations = [\"statistics\", \"training\", \"query\"]"
    } else {
        "operations = [\"statistics\", \"training\"]"
    };
    node.edit("policy.toml", |policy| {
        let line = |line: &str| {
            if line.starts_with("operations = ") {
                format!("{operations}\n")
            } else {
                format!("{line}\n")
            }
        };
        let policy: String = policy.lines().map(line).collect();
        policy.replace("required = false", "required = true") + AUTO_APPROVAL
    });
}

/// Returns the row count and the sum of `x1` for each value of the column `kind`, over the tables of the first
/// `agencies` agencies.
fn exact_totals(agencies: u64) -> BTreeMap<String, (f64, f64)> {
    let mut kinds: BTreeMap<String, (f64, f64)> = BTreeMap::new();
    for seed in 0..agencies {
        for line in table(seed, RECORDS).lines().skip(1) {
            let cells: Vec<&str> = line.split(',').collect();
            let (rows, sum) = kinds.entry(cells[2].to_owned()).or_default();
            *rows += 1.0;
            *sum += cells[0].parse::<f64>().unwrap();
        }
    }
    kinds
}

/// Waits until a job needs a data steward for this reason, and returns its hash.
fn wait_for_steward(node: &Node, reason: &str) -> String {
    eventually(reason, SHORT_TIMEOUT, || {
        let list = node.call(&["study", "list", "--json"]).ok();
        let requests: Vec<Value> = serde_json::from_str(&list).unwrap();
        let found =
            requests.iter().find(|it| it["state"] == "waits" && it.to_string().contains(reason));
        found.map(|request| request["job"].as_str().unwrap().to_owned()).ok_or(list)
    })
}

/// Extracts the job identifier from a query's output.
pub(super) fn job_of(output: &str) -> String {
    let words = output.split_whitespace().rev().filter(|word| word.starts_with("query-"));
    words.map(|word| word.trim_matches(['.', ',', ':'])).next().unwrap().to_owned()
}

#[test]
fn agencies_answer_a_query_and_are_charged_once() {
    let agencies = ["north", "east", "south", "west", "isle", "wary"];
    let mut federation = Federation::enrolled(&agencies);
    let keys = Vec::from_iter(federation.nodes.iter().map(Node::require_approval));
    federation.nodes.iter().for_each(|node| prepare(node, node.agency() != "wary"));
    federation.serve_nodes();
    let root = federation.root().to_owned();
    let ada = person(&federation.aggregator, &root, "researcher", "ada");
    let run_query = |extra_arguments: &[&str]| {
        call_with_identity(&ada, &[&["query", QUERY][..], extra_arguments].concat())
    };

    // The aggregator learns of the nodes' dataset cards and sessions shortly after the nodes start. Until then, the
    // command reports that it runs "without" some agencies.
    let plan = eventually("every agency is available for queries", SHORT_TIMEOUT, || {
        let Outcome { code, stdout, stderr, .. } = run_query(&["--plan"]);
        let complete = code == Some(0) && !stderr.contains("without");
        if complete { Ok(stdout) } else { Err(stderr) }
    });
    expect_words(
        "plan",
        &plan,
        &["grouped by kind (red, green, blue)", "0.36 % of a reference budget"],
    );
    assert!(
        federation.nodes.iter().all(|node| node.charges().is_empty()),
        "--plan must not spend budget"
    );

    // Without the agency that refuses, the others are not the standing set until their stewards say so.
    let first = std::thread::scope(|scope| {
        let query = scope.spawn(|| run_query(&["--format", "json"]));
        for (node, key) in federation.nodes.iter().zip(&keys).take(5) {
            let hash = wait_for_steward(node, "leaves out wary");
            expect_words(
                "request",
                &node.call(&["study", "show", &hash]).ok(),
                &["leaves out wary"],
            );
            assert!(node.charges().is_empty());
            node.call(&[
                "study",
                "approve",
                &hash,
                "--key",
                key.to_str().unwrap(),
                "--standing-set",
            ])
            .ok();
        }
        query.join().unwrap()
    });
    let refused = "wary: it refuses (policy-operation";
    let (output, json) = (first.stderr.clone(), first.ok());
    expect_words("query", &output, &["asking 6 agencies", refused, "asking 5 agencies"]);
    expect_words("query", &output, &["5 of 6 agencies. Cost to each agency: 0.36 %"]);
    let rows: Vec<Value> = serde_json::from_str(&json).unwrap();
    let truth = exact_totals(5);
    for row in &rows[..3] {
        let (count, sum) = truth[row["kind"].as_str().unwrap()];
        for (name, exact) in [("n", count), ("x", sum / count)] {
            let number = |suffix: &str| row[format!("{name}{suffix}")].as_f64().unwrap();
            let half_width = (number("_high") - number("_low")) / 2.0;
            // A 95 % interval misses once in twenty times, so allow an error of three half-widths.
            assert!((number("") - exact).abs() < 3.0 * half_width, "{name} is {exact}: {row}");
        }
    }

    // Every participating agency has recorded a charge, and the answer can be verified.
    let job = job_of(&output);
    for node in &federation.nodes {
        let spent = node.settled_budget("toy")["spent"].as_f64().unwrap();
        let charges = usize::from(node.agency() != "wary");
        assert_eq!((node.charges().len(), spent > 0.0), (charges, charges == 1));
        let status = node.call(&["status"]).ok();
        expect_words("status", &status, &[&format!("epsilon {spent:.3} committed")]);
    }
    verify(&federation.export(&job));

    // The stored answer goes only to its submitter, who has to choose it because it may be outdated.
    let bob = person(&federation.aggregator, &root, "researcher", "bob");
    call_with_identity(&bob, &["query", "--job", &job]).refused(&["go only to researcher/ada"]);
    let repeated = run_query(&["--format", "json"]);
    assert_eq!(repeated.stdout, "");
    repeated.refused(&[&format!("--job {job}"), "--again"]);
    assert_eq!(call_with_identity(&ada, &["query", "--job", &job, "--format", "json"]).ok(), json);
    let fetched_by_id = federation.aggregator.call(&["query", "--job", &job, "--format", "json"]);
    assert_eq!(fetched_by_id.ok(), json);
    assert!(federation.nodes.iter().all(|node| node.charges().len() <= 1));
    let rerun = run_query(&["--again", "--format", "json"]);
    assert_ne!(job_of(&rerun.stderr), job);
    assert_ne!(rerun.ok(), json, "--again must use fresh noise");
    // Wait until the node has finished the second query before counting its charges.
    federation.node("north").settled_budget("toy");
    assert_eq!(federation.node("north").charges().len(), 2);

    let report = run_query(&["--epsilon", "0.3", "--format", "report"]).ok();
    let report: Value = serde_json::from_str(&report).unwrap();
    assert!((0.299..=0.3).contains(&report["epsilon"].as_f64().unwrap()), "{report}");
    run_query(&["--epsilon", "none"]).refused(&["no agency answers a query without noise"]);
}

#[test]
fn no_query_singles_out_an_agency_without_a_data_steward() {
    let mut federation = Federation::enrolled(&["north", "east", "south", "west", "isle", "far"]);
    for node in &federation.nodes {
        node.require_approval();
        prepare(node, true);
        node.edit("policy.toml", |policy| format!("publish_limits = true\n{policy}"));
    }
    federation.serve_nodes();
    let query = |federation: &Federation, options: &[&str]| {
        federation.aggregator.call(&[&["query", QUERY], options].concat())
    };
    eventually("every agency is available for queries", SHORT_TIMEOUT, || {
        let Outcome { code, stderr, .. } = query(&federation, &["--plan"]);
        if code == Some(0) && !stderr.contains("without") { Ok(()) } else { Err(stderr) }
    });
    let waits_without_far = |reason: &str, charges: usize| {
        std::thread::scope(|scope| {
            let asked = scope.spawn(|| query(&federation, &["--without", "far", "--again"]));
            let asked_nodes = &federation.nodes[..5];
            let hashes =
                Vec::from_iter(asked_nodes.iter().map(|node| wait_for_steward(node, reason)));
            assert!(asked_nodes.iter().all(|node| node.charges().len() == charges));
            for (node, hash) in asked_nodes.iter().zip(&hashes) {
                // The first denial may already have ended the job here.
                node.call(&["study", "deny", hash, "--reason", "no"]);
            }
            assert_ne!(asked.join().unwrap().code, Some(0));
        });
    };
    // A researcher's choice of agencies does not become the first set, and the first full query needs no steward.
    waits_without_far("no standing set", 0);
    query(&federation, &[]).ok();
    federation.nodes.iter().for_each(|node| _ = node.settled_budget("toy"));
    waits_without_far("leaves out far", 1);

    federation.node("far").kill();
    eventually("a query needs the absent agency", SHORT_TIMEOUT, || {
        let Outcome { stderr, .. } = query(&federation, &["--plan", "--again"]);
        if stderr.contains("only if all of them are in the sum") { Ok(()) } else { Err(stderr) }
    });
}

#[test]
fn a_withheld_answer_is_shown_again_at_no_cost() {
    let mut federation = Federation::enrolled(&["north", "east", "south", "west", "isle"]);
    for node in &federation.nodes {
        prepare(node, true);
        node.edit("policy.toml", |policy| format!("publish_limits = true\n{policy}"));
    }
    // After its card is published, one agency exports `x1` in another unit.
    let table = format!("x1,x2,kind,y\n{}", "50,0,red,1\n".repeat(2000));
    std::fs::write(federation.nodes[0].dir().join("toy.csv"), table).unwrap();
    federation.serve_nodes();
    let query = |options: &[&str]| {
        let words = ["query", "--format", "csv", "SELECT AVG(x1) AS x FROM toy"];
        federation.aggregator.call(&[&words[..], options].concat())
    };
    eventually("every agency is available for queries", SHORT_TIMEOUT, || {
        let Outcome { code, stderr, .. } = query(&["--plan"]);
        if code == Some(0) && !stderr.contains("without") { Ok(()) } else { Err(stderr) }
    });
    // The policy's limit for one job is below what this query reserves.
    query(&["--plan", "--epsilon", "50"]).refused(&["would refuse"]);

    let withheld = query(&[]);
    assert_eq!(withheld.stdout, "");
    withheld.refused(&["is withheld", "x1 is outside its bounds", "--show-withheld"]);
    let shown = query(&["--show-withheld"]);
    let evidence = federation.export(&job_of(&shown.stderr));
    let simulate = binaries::path(Program::Simulate);
    let verified = call(Command::new(simulate).args(["verify", "--run"]).arg(evidence)).ok();
    expect_words("verify", &verified, &["UNRELIABLE"]);
    let shown = shown.ok();
    assert!(
        shown.starts_with("x,x_low,x_high,unreliable\n") && shown.ends_with(",true\n"),
        "{shown}"
    );
    for node in &federation.nodes {
        node.settled_budget("toy");
        assert_eq!(node.charges().len(), 1);
    }
}

fn verify(evidence: &Path) {
    let simulate = binaries::path(Program::Simulate);
    let output = call(Command::new(simulate).args(["verify", "--run"]).arg(evidence)).ok();
    expect_words("verify", &output, &["1 of 1 certified", "All checks passed."]);
}

#[test]
fn rejected_query_reports_the_reason() {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    prepare(&federation.nodes[0], true);
    federation.serve_nodes();
    let run_query = |sql: &str| federation.aggregator.call(&["query", sql]);
    run_query("SELECT MAX(x1) FROM toy")
        .refused(&["line 1, column 8: MAX would reveal a single record"]);
    let expected_messages =
        ["required agencies is available for toy", "east: it has published no card"];
    eventually("one agency has a card", SHORT_TIMEOUT, || {
        let output = run_query("SELECT COUNT(*) FROM toy").stderr;
        if expected_messages.iter().all(|part| output.contains(part)) {
            Ok(())
        } else {
            Err(output)
        }
    });
    run_query("SELECT COUNT(*) FROM tay")
        .refused(&["no agency has a dataset tay; did you mean toy?"]);
}
