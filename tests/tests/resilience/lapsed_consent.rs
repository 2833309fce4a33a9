//! Tests that lapsed consent holds a training job, and that new approvals lead to its verified model.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Federation, Node, SHORT_TIMEOUT};

use crate::identity::helpers::{call_with_identity, person};

const AGENCIES: [&str; 3] = ["east", "north", "south"];

const CARD: &str = r#"
title = "Made-up visits"
description = "Records that a test has drawn."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
[columns]
x1.number = { min = -2, max = 2 }
x2.number = { min = -2, max = 2 }
kind.category = { values = ["red", "green", "blue"] }
y.category = { values = ["0", "1"] }
"#;

fn request_study(researcher: &Path) -> String {
    let request =
        ["study", "request", "--dataset", "toy", "--epsilon", "8", "--purpose", "Learn a rule"];
    call_with_identity(researcher, &request).last_line()
}

fn approve(node: &Node, hash: &str) {
    let key = node.dir().with_extension("steward");
    node.call(&["study", "approve", hash, "--key", key.to_str().unwrap(), "--wait"]).ok();
}

#[test]
#[ignore = "slow: runs 150 rounds"]
fn job_outlasts_a_revoked_study_a_departed_researcher_and_its_own_revocation() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let [card, file] = ["card.toml", "job.toml"].map(|name| federation.root().join(name));
    fs::write(&card, CARD).unwrap();
    for node in &federation.nodes {
        node.require_approval();
        node.call(&["dataset", "card", "--name", "toy", "--set", card.to_str().unwrap()]).ok();
    }
    federation.serve_nodes();
    let (aggregator, nodes) = (&federation.aggregator, &federation.nodes);
    aggregator.wait_for_catalogue(&AGENCIES);
    let [ada, bob] =
        ["ada", "bob"].map(|name| person(aggregator, federation.root(), "researcher", name));
    let first = request_study(&ada);
    nodes.iter().for_each(|node| approve(node, &first));
    fs::write(&file, federation.job(150).to_toml()).unwrap();
    let job =
        call_with_identity(&ada, &["job", "submit", file.to_str().unwrap(), "--study", &first])
            .last_line();
    let wait_for = |cause: &str, agencies: &[&str]| {
        let expected = json!({"cause": cause, "agencies": agencies});
        aggregator.wait_until(&job, cause, SHORT_TIMEOUT, |status| {
            (status["held"] == true || status["held_since"].is_string())
                && status["summary"]["waits"].as_array().unwrap().contains(&expected)
        })
    };
    aggregator.wait_for_round(&job, 3);

    nodes[0].call(&["study", "revoke", &first, "--reason", "secret", "--message", "Call us."]).ok();
    let status = wait_for("approval-revoked", &["east"]);
    let text = status.to_string();
    assert!(text.contains("Call us.") && !text.contains("secret"), "{text}");
    approve(&nodes[0], &first);
    aggregator.wait_for_round(&job, status["round"].as_u64().unwrap() + 2);

    aggregator.call(&["role", "revoke", "researcher/ada"]).ok();
    wait_for("submitter-left", &[]);
    let status = wait_for("study-ended", &AGENCIES);
    let (second, charges) = (request_study(&bob), nodes[0].charges());
    let shown = nodes[0].call(&["study", "show", &second, "--wait"]).ok();
    expect_words("the new study", &shown, &["resumes", &job]);
    nodes[..2].iter().for_each(|node| approve(node, &second));
    wait_for("study-ended", &["south"]);
    assert_eq!(nodes[0].charges(), charges);
    let hash = status["hash"].as_str().unwrap();
    approve(&nodes[2], hash);
    aggregator.wait_for_round(&job, status["round"].as_u64().unwrap() + 2);

    nodes[1].call(&["study", "revoke", hash, "--reason", "a mistake"]).ok();
    wait_for("approval-revoked", &["north"]);
    approve(&nodes[1], hash);
    assert_eq!(aggregator.wait_until_done(&job)["survivors_last"], json!(AGENCIES));
    assert!(nodes[0].ledger_entries().iter().any(|entry| entry.kind == "budget-reassigned"));
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(federation.export(&job))).ok();
}
