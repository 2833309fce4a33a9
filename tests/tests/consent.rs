//! Tests of consent with the real programs: a job waits for a data steward, a roster with an unknown agency is refused,
//! and each node's audit log records the events.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use serde_json::Value;
use tributary_tests::call::expect_words;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// Writes the key fingerprints of all agencies into one file.
fn fingerprints(federation: &Federation) -> PathBuf {
    let lines: Vec<_> =
        federation.nodes.iter().map(|n| n.call(&["peers", "fingerprint"]).ok()).collect();
    let file = federation.root().join("peers");
    fs::write(&file, format!("# exchanged by telephone\n{}", lines.concat())).unwrap();
    file
}

fn audit_event_kinds(node: &Node) -> Vec<String> {
    node.audit().into_iter().map(|entry| entry.kind).collect()
}

#[test]
fn job_waits_for_steward_approval_and_the_audit_log_records_it() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let peers = fingerprints(&federation);
    federation.nodes.iter().for_each(|node| node.pin(&peers));
    let key = federation.node("south").require_approval();
    let key = key.to_str().unwrap().to_owned();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(4));

    // The job's status at the aggregator names the agency whose approval is pending.
    let hash = federation.node("south").wait_for_request();
    let awaits_south = |s: &Value| s.to_string().contains("south (not-approved)");
    federation.aggregator.wait_until(&job, "waiting for south", SHORT_TIMEOUT, awaits_south);
    let south = federation.node("south");
    let page = south.call(&["requests", "show", &hash[..12]]).ok();
    let words = [
        "Learn a made-up rule",
        "x1 (a number, clamped to -2 to 2)",
        "current rows               300",
        "the aggregator and every other agency",
        "its key is pinned",
        "no decision has been made yet",
    ];
    expect_words("requests show", &page, &words);
    let page: Value =
        serde_json::from_str(&south.call(&["requests", "show", &hash, "--json"]).ok()).unwrap();
    // The request states one epsilon for each of four adversaries.
    assert_eq!(page["privacy"]["epsilon"].as_array().map(Vec::len), Some(4));
    expect_words("status", &south.call(&["status"]).ok(), &["waiting for a data steward: toy"]);

    // Approval fails with an unregistered key, or with too long a validity period.
    let unregistered_key = federation.root().join("stranger");
    let unregistered_key = unregistered_key.to_str().unwrap();
    let south = federation.node("south");
    south.call(&["steward", "add", "joe", "--key", unregistered_key, "--no-passphrase"]).ok();
    south.call(&["steward", "remove", "joe"]).ok();
    let approve = |node: &Node, key: &str, validity: &str| {
        node.call(&["requests", "approve", &hash, "--key", key, "--expires", validity])
    };
    approve(south, unregistered_key, "1d").refused(&["joe", "not registered"]);
    approve(south, &key, "91d").refused(&["90 days"]);
    assert_eq!(
        federation.aggregator.status(&job)["state"],
        "training",
        "the job must still be waiting for approval"
    );

    // An approval made while the daemon runs takes effect without the node reconnecting to the aggregator.
    approve(federation.node("south"), &key, "1d").ok();
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    for round in &evidence.rounds {
        assert_eq!(round.survivors, AGENCIES);
    }
    let south = federation.node("south");
    south.settled_budget("toy");
    let log = south.process().log();
    assert_eq!(log.matches("session with the aggregator is open").count(), 1, "{log}");

    check_audit_log(south, &hash, evidence.rounds.len());
    check_job_ended_while_offline(&mut federation);
    check_tampering(&federation);
}

/// Checks that a pending approval request is closed if its job ended while the node was offline.
fn check_job_ended_while_offline(federation: &mut Federation) {
    let job = federation.aggregator.submit(&federation.job(1));
    let south = federation.node("south");
    south.wait_for_request();
    south.kill();
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_failed(&job);
    let south = federation.node("south");
    south.serve();
    eventually("the request is closed", SHORT_TIMEOUT, || {
        let open = south.call(&["requests", "list"]).ok();
        if open.contains("no job is waiting") { Ok(()) } else { Err(open) }
    });
}

/// Checks that the audit log is complete and contains no data values or keys.
fn check_audit_log(node: &Node, hash: &str, rounds: usize) {
    let entries = eventually("the node has recorded the job's end", SHORT_TIMEOUT, || {
        let entries = node.audit();
        let has_ended = entries.iter().any(|entry| entry.kind == "job-ended");
        if has_ended { Ok(entries) } else { Err(format!("{entries:?}")) }
    });
    let kinds: Vec<_> = entries.iter().map(|e| e.kind.as_str()).collect();
    let expected = ["enrolled", "dataset-added", "peer", "steward", "policy-loaded", "offer-seen"];
    for kind in expected.iter().chain(&["request-opened", "approved", "job-accepted", "job-ended"])
    {
        assert!(kinds.contains(kind), "no {kind} in {kinds:?}");
    }
    for kind in ["release", "round-certified"] {
        assert_eq!(kinds.iter().filter(|k| **k == kind).count(), rounds, "{kind}");
    }
    let accepted = entries.iter().find(|e| e.kind == "job-accepted").unwrap();
    assert_eq!(accepted.body["job"]["hash"], hash);
    assert!(accepted.body["grounds"].as_str().unwrap().contains("approved by jane"));
    let spent: Vec<_> = entries.iter().filter_map(|e| e.body["epsilon_spent"].as_f64()).collect();
    assert!(spent.len() == rounds && spent.is_sorted(), "{spent:?}");
    assert_eq!(Some(*spent.last().unwrap()), node.budget("toy")["spent"].as_f64());

    let text = node.call(&["audit", "export"]).ok();
    let table = fs::read_to_string(node.dir().join("toy.csv")).unwrap();
    let is_separator = |c: char| !(c.is_ascii_digit() || c == '.' || c == '-');
    let numbers: BTreeSet<_> = text.split(is_separator).collect();
    let cells = table.lines().skip(1).flat_map(|line| line.split(',').take(2));
    for cell in cells {
        assert!(!numbers.contains(cell), "the audit log contains a data value: {cell}");
    }
    for secret in ["signing-key.hex", "key.pem"] {
        let secret = fs::read_to_string(node.dir().join(secret)).unwrap();
        let line = secret.lines().find(|line| !line.starts_with('-')).unwrap();
        assert!(!text.contains(&line[line.len() - 24..]), "the audit log contains a private key");
    }
}

/// Checks that a modified, truncated or reordered export of the audit log is detected.
fn check_tampering(federation: &Federation) {
    let node = &federation.nodes[2];
    let status: Value = serde_json::from_str(&node.call(&["status", "--json"]).ok()).unwrap();
    let public_key = status["signing_key"].as_str().unwrap();
    let text = node.call(&["audit", "export"]).ok();
    let lines: Vec<_> = text.lines().map(str::to_owned).collect();
    let file = federation.root().join("audit.jsonl");
    let path = file.to_str().unwrap();
    let verify = |lines: &[String], extra_arguments: &[&str]| {
        fs::write(&file, lines.join("\n") + "\n").unwrap();
        node.call(&[&["audit", "verify", path][..], extra_arguments].concat())
    };
    let output = verify(&lines, &["--key", public_key]).ok();
    let head = output.split("head ").nth(1).unwrap().split_whitespace().next().unwrap().to_owned();
    verify(&lines, &[]).ok();
    // A truncated log is still a valid hash chain, so truncation is detected only with `--head`.
    verify(&lines[..5], &["--key", public_key]).ok();
    verify(&lines[..5], &["--key", public_key, "--head", &head])
        .refused(&["does not contain the head"]);
    let mut changed = lines.clone();
    changed[3] = changed[3].replace("\"by\":\"", "\"by\":\"not ");
    assert_ne!(changed, lines);
    verify(&changed, &["--key", public_key]).refused(&["line 4", "does not match its hash"]);
    let mut missing = lines.clone();
    missing.remove(4);
    verify(&missing, &["--key", public_key]).refused(&["line 5", "does not follow"]);
    let mut moved = lines.clone();
    moved.swap(4, 5);
    verify(&moved, &["--key", public_key]).refused(&["line 5", "does not follow"]);
    verify(&lines, &["--key", &"ab".repeat(32)]).refused(&["not by the expected key"]);
}

#[test]
fn revoked_approval_stops_the_agency_before_its_next_charge() {
    let mut federation = Federation::enrolled(&["north", "east", "south", "west", "isle"]);
    let key = federation.node("west").require_approval();
    let key = key.to_str().unwrap().to_owned();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(120));
    let hash = federation.node("west").wait_for_request();
    let west = federation.node("west");
    west.call(&["requests", "approve", &hash, "--key", &key, "--expires", "1d"]).ok();
    federation.aggregator.wait_for_round(&job, 3);
    let west = federation.node("west");
    west.call(&["requests", "revoke", &hash, "--reason", "a person withdrew"]).ok();
    west.process().wait_for_log("is paused: not-approved: approval revoked", SHORT_TIMEOUT);
    let charges = west.charges().len();
    // West stopped before the last of the job's 120 rounds.
    assert!(charges < 120);
    // The other agencies continue. The status names the cause, but nothing has the reason given for the
    // revocation ("a person withdrew").
    let excludes_west = |s: &Value| {
        !s["survivors_last"].to_string().contains("west") && s.to_string().contains("was revoked")
    };
    let status =
        federation.aggregator.wait_until(&job, "without west", SHORT_TIMEOUT, excludes_west);
    assert!(!status.to_string().contains("withdrew"), "{status}");
    federation.aggregator.cancel_after_progress(&job);
    assert_eq!(
        federation.node("west").charges().len(),
        charges,
        "budget was charged after the revocation"
    );
    let job_log = fs::read_to_string(federation.export(&job).join("rounds.jsonl")).unwrap();
    assert!(!job_log.contains("withdrew"), "{job_log}");
    let kinds = audit_event_kinds(federation.node("west"));
    let position_of = |kind: &str| kinds.iter().position(|k| k == kind).unwrap();
    assert!(
        position_of("approved") < position_of("revoked")
            && position_of("revoked") < position_of("job-paused"),
        "{kinds:?}"
    );
}

#[test]
fn roster_with_an_unpinned_agency_is_refused() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let peers = fingerprints(&federation);
    let all = fs::read_to_string(&peers).unwrap();
    // South pins every key except east's.
    let pinned_lines: Vec<_> = all.lines().filter(|line| !line.starts_with("east")).collect();
    let east_fingerprint =
        all.lines().find(|line| line.starts_with("east")).unwrap().split(' ').nth(1).unwrap();
    fs::write(&peers, pinned_lines.join("\n")).unwrap();
    federation.node("south").pin(&peers);
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(2));
    let reason = federation.aggregator.wait_until_failed(&job);
    assert_eq!(
        reason, "south refuses the job: policy-roster",
        "the aggregator must learn only the refusal code"
    );
    let south = federation.node("south");
    expect_words(
        "status",
        &south.call(&["status"]).ok(),
        &["policy-roster", "east", east_fingerprint],
    );
    south.process().wait_for_log(east_fingerprint, SHORT_TIMEOUT);

    // The operator verifies east's fingerprint and pins it while the daemon runs. The next job then runs.
    south.call(&["peers", "add", "east", "0000-0000"]).refused(&["not a fingerprint"]);
    south.call(&["peers", "add", "east", east_fingerprint]).ok();
    let other_fingerprint = "0000-0000-0000-0000-0000-0000-0000-0000";
    south
        .call(&["peers", "add", "east", other_fingerprint])
        .refused(&["pinned to", "peers remove"]);
    let job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&job);
}
