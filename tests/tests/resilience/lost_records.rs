//! Tests that a broken export holds a training job instead of using up its budget.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Federation, Job, SHORT_TIMEOUT, table};

/// Waits for a hold after more than `earlier` rounds, and returns the number of rounds.
fn wait_for_hold(federation: &Federation, job: &str, earlier: u64) -> u64 {
    let status = federation.aggregator.wait_until(job, "held", SHORT_TIMEOUT, |status| {
        status["summary"]["waits"][0]["cause"] == "record-count"
            && status["round"].as_u64() > Some(earlier)
    });
    status["round"].as_u64().unwrap()
}

#[test]
fn empty_export_holds_a_job_until_it_is_repaired_or_accepted() {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    let records = table::table(0, 1500);
    for node in &federation.nodes {
        node.add_dataset("visits", &records, &[]);
        node.write_policy(&["visits"], 3);
    }
    federation.serve_nodes();
    let tables: Vec<_> =
        federation.nodes.iter().map(|node| node.dir().join("visits.csv")).collect();
    let export = |agency: usize, text: &str| {
        let partial = tables[agency].with_extension("new");
        fs::write(&partial, text).unwrap();
        fs::rename(&partial, &tables[agency]).unwrap();
    };
    let header = records.split_inclusive('\n').next().unwrap();
    let text =
        Job { epsilon: "2.0".into(), dataset: "visits".into(), ..federation.job(150) }.to_toml();
    let text = text
        .replace("[training]", "[training]\nrecount = true")
        .replace("sampling_rate = 0.1", "sampling_rate = 1.0");
    let job = federation.aggregator.try_submit(&text).last_line();
    let accept = ["job", "resume", &job, "--accept-fewer-records"];
    federation.aggregator.call(&accept).refused(&["not held for a loss of records"]);
    federation.aggregator.wait_for_round(&job, 20);
    export(0, header);
    let first = wait_for_hold(&federation, &job, 0);
    federation.aggregator.kill();
    federation.aggregator.serve();
    let aggregator = &federation.aggregator;
    assert_eq!(wait_for_hold(&federation, &job, 0), first);
    let status = aggregator.call(&["job", "status", &job]).ok();
    expect_words(
        "the status",
        &status,
        &["fell from about", "data steward", "--accept-fewer-records"],
    );

    aggregator.call(&["job", "resume", &job]).ok();
    let second = wait_for_hold(&federation, &job, first);
    // Accepting one loss does not accept the next.
    (1..3).for_each(|agency| export(agency, header));
    aggregator.call(&accept).ok();
    wait_for_hold(&federation, &job, second);
    (1..3).for_each(|agency| export(agency, &records));
    aggregator.call(&["job", "resume", &job]).ok();

    let warnings = aggregator.wait_until_done(&job)["row_warnings"].to_string();
    let evidence = federation.export(&job);
    let model = evidence.join("model.safetensors");
    aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    for text in [warnings, fs::read_to_string(evidence.join("model-card.md")).unwrap()] {
        expect_words("the result", &text, &["Records were missing or left out during training"]);
    }
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(evidence)).ok();
}
