//! Tests two jobs that fit the privacy budget separately but not together, and that agencies approve in opposite
//! orders.

#![allow(clippy::unwrap_used)]

use serde_json::Value;
use tributary_launcher::Job;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

#[test]
fn the_older_job_runs_and_the_younger_one_releases_its_reservations() {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    let keys: Vec<_> = federation.nodes.iter().map(Node::require_approval).collect();
    for node in &federation.nodes {
        node.edit("policy.toml", |text| text.replace("per_job = 2", "per_job = 4"));
    }
    federation.serve_nodes();
    let (aggregator, nodes) = (&federation.aggregator, &federation.nodes);
    let job = Job { epsilon: "3.5".into(), ..federation.job(2) };
    let [one, other] = [(); 2].map(|()| aggregator.submit(&job));
    // Of two jobs submitted in the same second, the one with the smaller hash counts as older.
    let time_and_hash = |job: &str| {
        let status =
            aggregator.wait_until(job, "offered", SHORT_TIMEOUT, |s| s["hash"].is_string());
        (status["submitted_at"].to_string(), status["hash"].as_str().unwrap().to_owned())
    };
    let (older, younger) =
        if time_and_hash(&one) < time_and_hash(&other) { (one, other) } else { (other, one) };
    let approve = |agency: usize, job: &str| {
        let (node, hash) = (&nodes[agency], time_and_hash(job).1);
        eventually("the node lists the approval request", SHORT_TIMEOUT, || {
            let all = node.call(&["requests", "list", "--json"]).ok();
            if all.contains(&hash) { Ok(()) } else { Err(all) }
        });
        node.call(&["requests", "approve", &hash, "--key", keys[agency].to_str().unwrap()]).ok();
    };
    let waits_for = |job: &str, agencies: &[&str]| {
        let expected = serde_json::json!({"code": "not-accepted", "agencies": agencies});
        aggregator.wait_until(job, "accepted by the others", SHORT_TIMEOUT, |s: &Value| {
            s["pause_reason"] == expected
        });
    };
    approve(0, &older);
    approve(1, &younger);
    approve(2, &younger);
    waits_for(&older, &["east", "south"]);
    waits_for(&younger, &["north"]);
    approve(0, &younger);
    approve(1, &older);
    approve(2, &older);

    aggregator.wait_until_done(&older);
    assert!(aggregator.wait_until_failed(&younger).contains("budget-spent"));
    // East reserved budget for the younger job, freed that reservation, and then reserved budget for the older job.
    let kinds: Vec<String> =
        nodes[1].ledger_entries().into_iter().map(|entry| entry.kind).collect();
    assert_eq!(kinds[1..4], ["budget-granted", "budget-released", "budget-granted"]);
    nodes[1].call(&["budget", "verify"]).ok();
    assert!(nodes[1].audit().iter().any(|entry| entry.body.to_string().contains("preempted by")));
}
