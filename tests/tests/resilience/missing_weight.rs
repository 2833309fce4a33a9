//! Tests that a job waits for the agency with most of its records, unless its submitter goes on without it.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Federation, Job, SHORT_TIMEOUT, table};

/// Stops the largest agency's node, and returns the round at which the job then waits.
fn stop_north(federation: &mut Federation, job: &str) -> u64 {
    federation.node("north").kill();
    let status = federation.aggregator.wait_until(job, "waiting", SHORT_TIMEOUT, |status| {
        status["missing_weight"]["agencies"] == json!(["north"])
    });
    assert_eq!(status["summary"]["waits"][1], json!({"cause": "weight", "agencies": ["north"]}));
    status["round"].as_u64().unwrap()
}

#[test]
fn job_waits_for_its_largest_agency_until_that_returns_or_is_excused() {
    let mut federation = Federation::enrolled(&["north", "east", "south", "west", "isle"]);
    for (node, rows) in federation.nodes.iter().zip([3600, 100, 100, 100, 100]) {
        node.add_dataset("visits", &table::table(0, rows), &[]);
        node.write_policy(&["visits"], 3);
    }
    federation.serve_nodes();
    let text = Job { dataset: "visits".into(), ..federation.job(60) }.to_toml();
    let job = federation.aggregator.try_submit(&text).last_line();
    federation.aggregator.wait_for_round(&job, 2);
    let round = stop_north(&mut federation, &job);
    federation.node("north").serve();
    federation.aggregator.wait_for_round(&job, round + 2);

    let round = stop_north(&mut federation, &job);
    let aggregator = &federation.aggregator;
    let words = ["without north", "10.0 %", "66.7 %", "--accept-fewer-records"];
    expect_words("the status", &aggregator.call(&["job", "status", &job]).ok(), &words);
    aggregator.call(&["job", "resume", &job]).refused(&words);
    aggregator.call(&["job", "resume", &job, "--accept-fewer-records"]).ok();
    let audit_log = aggregator.call(&["audit", "export"]).ok();
    assert!(
        audit_log.lines().any(|line| line.contains("agencies-excused") && line.contains("north")),
        "{audit_log}"
    );
    aggregator.wait_for_round(&job, round + 2);
    federation.aggregator.kill();
    federation.aggregator.serve();
    let status = federation.aggregator.wait_until_done(&job);

    // The other agencies have a tenth of the weight. Each stop may have come after a round was paid for.
    let rounds = status["rounds"].as_f64().unwrap();
    let shortfall =
        0.1 + 0.9 * round as f64 / rounds - status["mean_weight_share"].as_f64().unwrap();
    assert!((-1e-9..2.0 / rounds).contains(&shortfall), "{status}");
    let evidence = federation.export(&job);
    let (model, card_path) = (evidence.join("model.safetensors"), evidence.join("model-card.json"));
    federation.aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    let mut card: Value = serde_json::from_slice(&fs::read(&card_path).unwrap()).unwrap();
    assert_eq!(card["silos"]["mean_weight_share"], status["mean_weight_share"]);
    let verify = || {
        call(
            Command::new(binaries::path(Program::Simulate))
                .args(["verify", "--run"])
                .arg(&evidence),
        )
    };
    verify().ok();
    card["silos"]["mean_weight_share"] = json!(1.0);
    fs::write(&card_path, card.to_string()).unwrap();
    verify().refused(&["mean_weight_share does not match"]);
}
