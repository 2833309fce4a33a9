//! Tests that a training job outlasts its time limits, and that its paid work is kept after a real loss.

#![allow(clippy::unwrap_used)]

use std::process::Command;

use serde_json::{Value, json};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Federation, Job, Node, SHORT_TIMEOUT, eventually, table};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// Enough rounds that the job is still running when the test interrupts it.
const ROUNDS: u32 = 150;

/// Enough rounds for a job that is interrupted once, near its start, and then runs to its end.
const FEW_ROUNDS: u32 = 40;

/// Enrols agencies at an aggregator that waits one second for them.
fn impatient_federation(agencies: &[&str]) -> Federation {
    Federation::configured(agencies, |_, text| {
        let text = text.replace("gather_seconds = 600", "gather_seconds = 1");
        Some(text.replace("rejoin_seconds = 3600", "rejoin_seconds = 1"))
    })
}

fn wait_until_held_for(federation: &Federation, job: &str, agency: &str) {
    federation.aggregator.wait_until(job, "held", SHORT_TIMEOUT, |status| {
        status["held_since"].is_string() && status["waiting_for"] == json!([agency])
    });
}

#[test]
fn job_outlasts_a_late_steward_an_outage_and_a_restart() {
    let mut federation = impatient_federation(&AGENCIES[..3]);
    let key = federation.node("south").require_approval();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(FEW_ROUNDS));
    let hash = federation.node("south").wait_for_request();
    wait_until_held_for(&federation, &job, "south");
    eventually("the submitter is notified", SHORT_TIMEOUT, || {
        let listed = federation.aggregator.call(&["notifications", "list"]).ok();
        if listed.contains("is held") && listed.contains("south") { Ok(()) } else { Err(listed) }
    });
    let approval = ["study", "approve", &hash, "--key", key.to_str().unwrap()];
    federation.node("south").call(&approval).ok();

    federation.aggregator.wait_for_round(&job, 2);
    federation.node("east").kill();
    wait_until_held_for(&federation, &job, "east");
    federation.aggregator.kill();
    federation.aggregator.serve();
    wait_until_held_for(&federation, &job, "east");
    federation.node("east").serve();
    federation.aggregator.wait_until_done(&job);
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(federation.export(&job))).ok();
}

#[test]
fn everybody_sees_the_same_summary_of_a_job_that_a_faulty_policy_holds() {
    let mut federation = impatient_federation(&AGENCIES[..3]);
    federation.serve_nodes();
    let (aggregator, [north, _, south]) = (&federation.aggregator, &federation.nodes[..]) else {
        panic!("three nodes");
    };
    let job = aggregator.submit(&federation.job(ROUNDS));
    aggregator.wait_until(&job, "estimated", SHORT_TIMEOUT, |status| {
        status["summary"]["remaining_seconds"].is_u64()
    });
    south.edit("policy.toml", |text| format!("{text}\nmax_round =\n"));
    wait_until_held_for(&federation, &job, "south");
    let status = aggregator.status(&job);
    let (summary, hash) = (&status["summary"], status["hash"].as_str().unwrap());
    assert_eq!(summary["waits"], json!([{"cause": "policy-invalid", "agencies": ["south"]}]));
    eventually("another agency has the summary", SHORT_TIMEOUT, || {
        let text = north.call(&["status", "--json"]).ok();
        let shown: Value = serde_json::from_str(&text).unwrap();
        if shown["summaries"][hash] == *summary { Ok(()) } else { Err(text) }
    });
    let words = ["a valid policy file at south", "the node's operator at south"];
    for outcome in [
        aggregator.call(&["job", "status", &job]),
        north.call(&["status"]),
        north.call(&["job", "show"]),
    ] {
        expect_words("the status", &outcome.ok(), &words);
    }
    for doctor in [aggregator.call(&["doctor"]), north.call(&["doctor"])] {
        expect_words("doctor", &doctor.stdout, &["stands still", "policy file"]);
    }
    let holds = |node: &Node| node.audit().iter().filter(|entry| entry.kind == "job-held").count();
    eventually("the awaited agency is notified", SHORT_TIMEOUT, || {
        if holds(south) == 1 { Ok(()) } else { Err(holds(south)) }
    });
    assert_eq!(holds(north), 0);
    expect_words("the status", &south.call(&["status"]).stdout, &["[invalid_policy]"]);

    south.edit("policy.toml", |text| text.replace("max_round =\n", ""));
    aggregator.wait_until(&job, "continued", SHORT_TIMEOUT, |status| {
        status["summary"]["stands_still"] == false
    });
    aggregator.cancel_after_progress(&job);
}

#[test]
#[ignore = "slow: runs 150 rounds at five agencies"]
fn agencies_leave_a_held_job_and_one_command_finishes_it_within_the_plan() {
    let mut federation = Federation::enrolled(&AGENCIES);
    federation.nodes.iter().for_each(|node| node.write_policy(&["toy"], 3));
    federation.serve_nodes();
    let aggregator = &federation.aggregator;
    let text = format!("{}\n[evaluation]\nevery = 30\n", federation.job(ROUNDS).to_toml());
    let first = aggregator.try_submit(&text).last_line();
    aggregator.wait_for_round(&first, 33);
    // The cancellation may interrupt a round that has been paid for.
    aggregator.call(&["job", "cancel", &first]).ok();
    aggregator.wait_until_failed(&first);
    let job = aggregator.call(&["job", "continue", &first]).last_line();
    aggregator.wait_for_round(&job, aggregator.status(&first)["round"].as_u64().unwrap() + 2);
    aggregator.call(&["job", "hold", &job]).ok();
    let is_held = |status: &Value| status["pause_reason"]["code"] == "held";
    let status = aggregator.wait_until(&job, "held", SHORT_TIMEOUT, is_held);
    aggregator.call(&["job", "continue", &job]).refused(&["has not ended"]);

    for node in &federation.nodes[3..] {
        let budget = node.budget("toy");
        assert_ne!(budget["spent"], budget["committed"]);
        let hash = status["hash"].as_str().unwrap();
        node.call(&["study", "revoke", hash, "--reason", "the agency has other plans"]).ok();
        node.call(&["study", "deny", hash, "--reason", "it will not return"]).ok();
        node.settled_budget("toy");
    }
    aggregator.wait_until_failed(&job);
    let text = aggregator.call(&["job", "status", &job]).ok();
    expect_words("job status", &text, &["model export", "job continue", "completes the plan"]);
    let plan = aggregator.call(&["job", "continue", &job, "--plan"]).ok();
    expect_words("the plan", &plan, &["agencies: north, east, south, west, isle\n"]);
    let rest = aggregator
        .call(&["job", "continue", &job, "--without", "west", "--without", "isle"])
        .last_line();
    aggregator.call(&["job", "continue", &job]).refused(&["already continued", &rest]);
    aggregator.wait_until_done(&rest);

    let [original, last] = [&first, &rest].map(|id| federation.export(id));
    let [planned, run] = [&original, &last].map(|folder| {
        let text = std::fs::read_to_string(folder.join("manifest.json")).unwrap();
        tributary_job::Job::from_canonical(text.trim_end()).unwrap().plan().clone()
    });
    let noise =
        |plan: &tributary_job::Plan| plan.main().release().unwrap().parameters.noise_multiplier;
    assert_eq!(noise(&run), noise(&planned));
    let entries = federation.nodes[0].ledger_entries();
    let paid = entries.iter().filter(|entry| {
        entry.body["charge"]["kind"] == "training" && entry.body["charge"]["empty"] != true
    });
    assert!((ROUNDS - 1..=ROUNDS).contains(&(paid.count() as u32)));

    let model = last.join("model.safetensors");
    aggregator.call(&["model", "export", &rest, "--out", model.to_str().unwrap()]).ok();
    let [card, statement] = ["model-card.json", "privacy-statement.json"].map(|name| {
        serde_json::from_slice::<Value>(&std::fs::read(last.join(name)).unwrap()).unwrap()
    });
    assert_eq!(statement["model"]["epsilon"], planned.epsilon().unwrap().unwrap().epsilon);
    assert_eq!(card["privacy"]["all_stages"], statement["model"]["all_stages"]);
    assert_eq!(card["evaluations"].as_array().unwrap().len(), 5);
    let mut verify = Command::new(binaries::path(Program::Simulate));
    let verdict = call(verify.arg("verify").arg("--run").arg(last)).ok();
    expect_words("verify", &verdict, &[card["privacy"]["all_stages"].as_str().unwrap()]);
}

/// The nodes have one slot each, which the held job lends to a second job.
#[test]
fn job_outlasts_a_refresh_and_lends_its_slots_while_it_is_held() {
    let mut federation = Federation::enrolled(&AGENCIES[..3]);
    let records = table::table(0, 3000);
    for node in &federation.nodes {
        node.add_dataset("visits", &records, &[]);
        node.write_policy(&["visits"], 3);
        node.edit("policy.toml", |text| format!("max_training_jobs = 1\n{text}"));
    }
    federation.serve_nodes();
    let aggregator = &federation.aggregator;
    let spec =
        Job { epsilon: "2.0".into(), dataset: "visits".into(), ..federation.job(FEW_ROUNDS) };
    let text = format!("{}\n[evaluation]\nholdout = 0.5\n", spec.to_toml());
    let job = aggregator.try_submit(&text).last_line();
    aggregator.wait_for_round(&job, 3);
    aggregator.call(&["job", "hold", &job]).ok();
    let is_held = |status: &Value| status["pause_reason"]["code"] == "held";
    aggregator.wait_until(&job, "held", SHORT_TIMEOUT, is_held);

    // One agency deletes its last record, and its node keeps running.
    let partial = federation.nodes[0].dir().join("visits.new");
    std::fs::write(&partial, records.trim_end().rsplit_once('\n').unwrap().0).unwrap();
    std::fs::rename(&partial, partial.with_extension("csv")).unwrap();
    let other = aggregator.submit(&Job { dataset: "visits".into(), ..federation.job(2) });
    aggregator.wait_until_done(&other);
    aggregator.call(&["job", "resume", &job]).ok();
    aggregator.wait_until_done(&job);

    let evidence = federation.export(&job);
    let model = evidence.join("model.safetensors");
    aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    let card = std::fs::read_to_string(evidence.join("model-card.json")).unwrap();
    // Three agencies hold out 4,500 records, and two only 3,000. The count has a standard deviation of 85.
    let evaluated = serde_json::from_str::<Value>(&card).unwrap()["quality"]["records"].as_f64();
    assert!(evaluated.is_some_and(|count| count > 3750.0), "{card}");
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(evidence)).ok();
}
