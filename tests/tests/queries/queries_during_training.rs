//! Tests that queries are answered during training without forcing a training round to be retried, and while another
//! query awaits approval. Datasets can also be registered during a job.

#![allow(clippy::unwrap_used)]

use serde_json::Value;
use tributary_tests::{Federation, SHORT_TIMEOUT, eventually};

const QUERY_JOB: &str = r#"
name = "query-rows"
description = "How many rows there are."
agencies = ["north", "east", "south"]
dataset = "toy"

[privacy]
mode = "record"
delta = 1e-6

[query]
columns = {}
tables = [{ rows = true }]
noise_multiplier = 20.0
answer = { columns = [{ name = "n", formula = { rows = { table = 0 } } }] }
"#;

/// Returns a federation of three agencies whose policies allow queries. The nodes are not started.
fn enrolled() -> Federation {
    let federation = Federation::enrolled(&["north", "east", "south"]);
    for node in &federation.nodes {
        let policy_edit =
            ("\"training\", \"evaluation\"]", "\"training\", \"evaluation\", \"query\"]");
        node.edit("policy.toml", |policy| policy.replacen(policy_edit.0, policy_edit.1, 1));
    }
    federation
}

#[test]
fn queries_are_answered_between_training_rounds() {
    let mut federation = enrolled();
    federation.serve_nodes();
    let aggregator = &federation.aggregator;
    // With 400 rounds, the training job is still running when the test cancels it.
    let training = aggregator.submit(&federation.job(400));
    aggregator.wait_for_round(&training, 2);
    let queries = [(); 2].map(|()| aggregator.try_submit(QUERY_JOB).last_line());
    for query in &queries {
        aggregator.wait_until_done(query);
    }
    let round = aggregator.status(&training)["round"].as_u64().unwrap();
    aggregator.wait_for_round(&training, round + 2);
    aggregator.call(&["job", "cancel", &training]).ok();
    let node = &federation.nodes[0];
    node.settled_budget("toy");
    // No training round was repeated, and each query was charged once. The training job has one charge per round, so
    // only the queries have a single charge.
    let charges = node.charges();
    assert!(charges.iter().all(|(_, _, attempt)| *attempt == 0), "{charges:?}");
    let charge_count = |job: &String| charges.iter().filter(|(other, ..)| other == job).count();
    let jobs_charged_once = charges.iter().filter(|(job, ..)| charge_count(job) == 1).count();
    assert_eq!(jobs_charged_once, queries.len(), "{charges:?}");
}

#[test]
fn query_awaiting_approval_does_not_block_others() {
    let mut federation = enrolled();
    let key = federation.node("south").require_approval();
    federation.serve_nodes();
    let (aggregator, south) = (&federation.aggregator, &federation.nodes[2]);
    let submit_query =
        |name| aggregator.try_submit(&QUERY_JOB.replace("query-rows", name)).last_line();
    let [first, next] = ["query-first", "query-next"].map(submit_query);
    let approve = |name: &str| {
        let hash = eventually(&format!("{name} waits for a steward"), SHORT_TIMEOUT, || {
            let list = south.call(&["requests", "list", "--json"]).ok();
            let list: Value = serde_json::from_str(&list).unwrap();
            let request = list.as_array().into_iter().flatten().find(|r| r["name"] == name);
            let hash = request.map(|r| r["job"].as_str().unwrap().to_owned());
            hash.ok_or(list)
        });
        south.call(&["requests", "approve", &hash, "--key", key.to_str().unwrap()]).ok();
    };
    approve("query-next");
    aggregator.wait_until_done(&next);
    assert_eq!(
        aggregator.status(&first)["state"],
        "training",
        "the first query must still await approval (its state is `training` while it waits)"
    );
    approve("query-first");
    aggregator.wait_until_done(&first);
    south.settled_budget("toy");
    assert_eq!(south.charges().len(), 2, "each query must be charged once");
}

#[test]
fn a_dataset_can_be_registered_while_a_job_runs() {
    let mut federation = Federation::start(&["north", "east", "south", "isle"]);
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 2);
    let isle = federation.node("isle");
    isle.add_dataset("more", &tributary_tests::table::table(9, 200), &[]);
    assert_eq!(isle.budget("more")["spent"], 0.0);
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    let includes_isle = |s: &Value| {
        let survivors = s["survivors_last"].as_array().unwrap();
        survivors.iter().any(|name| name == "isle") && s["round"].as_u64() > Some(round + 3)
    };
    federation.aggregator.wait_until(&job, "continuing with isle", SHORT_TIMEOUT, includes_isle);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    let isle = federation.node("isle");
    isle.settled_budget("toy");
    // The daemon and `dataset add` took turns writing the budget ledger: the ledger is intact, and no attempt was
    // charged twice.
    let charges = isle.charges();
    let distinct: std::collections::BTreeSet<_> = charges.iter().collect();
    assert_eq!(distinct.len(), charges.len());
    isle.call(&["status"]).ok();
    assert!(isle.process().exit_status().is_none());
}
