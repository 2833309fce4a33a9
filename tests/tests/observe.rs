//! Tests of monitoring: metrics that the OpenMetrics parser of `prometheus_client` accepts, health, readiness,
//! `status`, and logs without records or secrets.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, python};

use crate::training::first_job;

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// Sends an HTTP GET request and returns the status line and body.
pub(crate) fn get(address: SocketAddr, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: {address}\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

fn poll_until(
    address: SocketAddr,
    path: &str,
    what: &str,
    wanted: impl Fn(&(String, String)) -> bool,
) {
    let deadline = Instant::now() + SHORT_TIMEOUT;
    loop {
        let page = get(address, path);
        if wanted(&page) {
            return;
        }
        assert!(Instant::now() < deadline, "{path}: timed out; expected {what}, got {page:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Reserves an unused address.
pub(crate) fn unused_address() -> SocketAddr {
    tributary_launcher::free_address().unwrap()
}

/// Returns a federation, and the metrics addresses of its aggregator and its first node. Both get a `[[follow]]` target
/// (a destination for audit events), because the alert rules use the metrics of such targets.
fn monitored_federation() -> (Federation, SocketAddr, SocketAddr) {
    let mut federation = Federation::enrolled(&AGENCIES);
    let (aggregator_metrics, node_metrics) = (unused_address(), unused_address());
    assert_eq!(federation.aggregator.terminate(), Some(0));
    let config = federation.aggregator.dir().join("aggregator.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    let follow = "[[follow]]\nto = \"file:copy.jsonl\"\n";
    std::fs::write(&config, format!("metrics = \"{aggregator_metrics}\"\n{text}\n{follow}"))
        .unwrap();
    // Start the aggregator with an empty `NO_COLOR`, which counts as unset, as it is under a service manager.
    federation.aggregator.serve_with(&[("NO_COLOR", "")]);
    let line = format!("metrics = \"{node_metrics}\"\n");
    federation.nodes[0].edit("node.toml", |t| format!("{line}{t}\n{follow}"));
    (federation, aggregator_metrics, node_metrics)
}

#[test]
fn metrics_health_and_readiness_follow_a_job() {
    let (mut federation, aggregator_metrics, node_metrics) = monitored_federation();
    assert!(get(aggregator_metrics, "/healthz").0.contains("200"));
    poll_until(aggregator_metrics, "/readyz", "ready", |(status, _)| status.contains("200"));
    federation.serve_nodes();
    poll_until(node_metrics, "/readyz", "ready", |(status, _)| status.contains("200"));
    let job = federation.aggregator.submit(&federation.job(4));
    federation.aggregator.wait_until_done(&job);
    federation.nodes.iter().for_each(|node| drop(node.settled_budget("toy")));

    let metric_value = |text: &str, name: &str| -> f64 {
        let found = text.lines().find_map(|l| l.strip_prefix(&format!("{name} ")));
        found.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
    };
    let (_, text) = get(aggregator_metrics, "/metrics");
    assert_eq!(metric_value(&text, "tributary_aggregator_sessions"), 3.0);
    // The job has one statistics round and four training rounds.
    assert_eq!(metric_value(&text, "tributary_aggregator_rounds_certified_total"), 5.0);
    assert_eq!(
        metric_value(&text, "tributary_aggregator_jobs_ended_total{outcome=\"completed\"}"),
        1.0
    );
    assert!(metric_value(&text, "tributary_aggregator_received_bytes_total") > 1000.0);
    let phase = "tributary_aggregator_phase_duration_seconds_count{phase=\"uploading\"}";
    assert!(metric_value(&text, phase) >= 5.0);
    let expiry_metric =
        "tributary_aggregator_certificate_not_after_timestamp_seconds{certificate=\"server\"}";
    assert!(metric_value(&text, expiry_metric) > 1.7e9);

    let (_, node) = get(node_metrics, "/metrics");
    assert_eq!(metric_value(&node, "tributary_node_charges_total"), 5.0);
    // The three nodes send equally much, including their uploads.
    let sent = 3.0 * metric_value(&node, "tributary_node_sent_bytes_total");
    let received = metric_value(&text, "tributary_aggregator_received_bytes_total");
    assert!((sent / received - 1.0).abs() < 0.05, "{sent} {received}");
    let budget = federation.nodes[0].budget("toy");
    let remaining_epsilon =
        metric_value(&node, "tributary_node_budget_epsilon_left{dataset=\"toy\"}");
    assert!(
        (remaining_epsilon - budget["left"].as_f64().unwrap()).abs() < 1e-9,
        "{remaining_epsilon} {budget}"
    );

    if let Some(python) = python::interpreter() {
        for (text, min_samples) in [(&text, 40), (&node, 20)] {
            let samples = parse_metrics(&python, text).unwrap_or_else(|e| panic!("{e}\n{text}"));
            assert!(samples.as_array().unwrap().len() >= min_samples, "{samples}");
        }
        // Negative control: the parser rejects malformed input.
        assert!(parse_metrics(&python, text.trim_end_matches("# EOF\n")).is_err());
    }

    // Some metrics have samples only while a job is in progress.
    let running_job = federation.aggregator.submit(&federation.job(900));
    federation.aggregator.wait_for_round(&running_job, 1);
    federation.nodes[2].kill();
    let paused = format!("job_paused{{job_id=\"{running_job}\",reason=\"too-few-agencies\"}} 1");
    poll_until(aggregator_metrics, "/metrics", "a paused job", |(_, body)| body.contains(&paused));
    let with_job = get(aggregator_metrics, "/metrics").1;
    crate::deployment::monitoring::assert_rules_use_exported_metrics(
        &format!("{text}{with_job}"),
        &node,
    );

    // Without the aggregator, the node is healthy but not ready, and reports why.
    federation.aggregator.kill();
    poll_until(node_metrics, "/readyz", "not ready", |(status, body)| {
        status.contains("503") && body.contains("no session with the aggregator")
    });
    assert!(get(node_metrics, "/healthz").0.contains("200"));
    federation.aggregator.serve();
    poll_until(node_metrics, "/readyz", "ready again", |(status, _)| status.contains("200"));
}

fn parse_metrics(python: &Path, text: &str) -> Result<Value, String> {
    let mut child = Command::new(python)
        .arg(python::folder().join("parse_metrics.py"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

#[test]
fn logs_and_metrics_hold_no_records_and_no_secrets() {
    let (mut federation, aggregator_metrics, node_metrics) = monitored_federation();
    // Plant two values that would be recognisable in a log: a unique number, and text in a numeric column.
    let table = format!(
        "{}1.23456789,0.5,red,1\nzebra-7731,0.1,blue,0\n",
        tributary_tests::table::table(8, 50)
    );
    federation.nodes[0].add_dataset("odd", &table, &[]);
    federation.nodes[0].write_policy(&["toy", "odd"], 3);
    let trace_command = |node: &Node| {
        let mut command = node.serve_command();
        command.env(
            "RUST_LOG",
            "tributary_engine=trace,tributary_node=trace,tributary_transport=trace,info",
        );
        command.env("NO_COLOR", "");
        command
    };
    let log = federation.root().join("loud.log");
    let mut command = trace_command(&federation.nodes[0]);
    let verbose_node =
        tributary_tests::Process::spawn("the node with trace logging", &mut command, &log);
    for node in &mut federation.nodes[1..] {
        node.serve();
    }
    let job = federation.aggregator.submit(&federation.job(3));
    federation.aggregator.wait_until_done(&job);
    let mut job_on_planted_data = federation.job(2);
    job_on_planted_data.name = "odd".into();
    job_on_planted_data.dataset = "odd".into();
    job_on_planted_data.agencies = vec!["north".into(), "east".into(), "south".into()];
    let waiting = federation.aggregator.submit(&job_on_planted_data);
    // Only north has the dataset `odd`, so the job waits for the other two agencies.
    let names_missing_agencies =
        |s: &Value| s["reason"].as_str().is_some_and(|r| r.contains("east, south"));
    federation.aggregator.wait_until(&waiting, "waiting", SHORT_TIMEOUT, names_missing_agencies);
    // A job that is queued behind a waiting job still runs.
    let queued_job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&queued_job);
    federation.aggregator.call(&["job", "cancel", &waiting]).ok();

    let token = federation.aggregator.token("fresh");
    let mut outputs = vec![verbose_node.log(), federation.aggregator.process().log()];
    assert!(outputs.iter().all(|log| !log.contains('\u{1b}')), "a log file contains colour codes");
    outputs.push(get(aggregator_metrics, "/metrics").1);
    outputs.push(get(node_metrics, "/metrics").1);
    outputs.push(federation.nodes[0].call(&["status", "--json"]).ok());
    let dir = federation.nodes[0].dir().to_owned();
    assert_eq!(verbose_node.terminate(SHORT_TIMEOUT), Some(0));
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
    let key = read("signing-key.hex").trim().to_owned();
    let pem: String = read("key.pem").lines().filter(|l| !l.starts_with('-')).collect();
    assert!(key.len() > 60 && pem.len() > 60 && token.len() > 40);
    let rows: Vec<String> = read("toy.csv").lines().skip(1).map(str::to_owned).collect();
    for text in &outputs {
        assert!(text.len() > 100, "the output is too short to check: {text}");
        // `token[5..]` is the token without its fixed prefix `trb1_`.
        for secret in ["zebra-7731", "1.23456789", &key, &pem, &token[5..]] {
            assert!(!text.contains(secret), "the output leaks {secret}: {text}");
        }
        // The output contains no row of the table.
        for line in &rows {
            assert!(!text.contains(line.as_str()), "the output leaks a record: {line}");
        }
    }
}

#[test]
fn status_and_health_report_a_stopped_daemon_a_lost_session_and_a_missing_file() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let node = &federation.nodes[0];
    for command in [&["status"][..], &["status", "--json"], &["health"], &["health", "--alive"]] {
        node.call(command).refused(&["the daemon is not running", "tributary node serve"]);
    }
    node.call(&["check-config"]).ok();

    federation.serve_nodes();
    let node = &federation.nodes[0];
    let status = node.call(&["status"]).ok();
    assert!(
        status.contains("the daemon is running; session with the aggregator since 20"),
        "{status}"
    );
    assert_eq!(node.call(&["health"]).ok(), "", "`health` must print nothing on success");
    std::fs::rename(node.dir().join("toy.csv"), node.dir().join("elsewhere.csv")).unwrap();
    let status: Value = serde_json::from_str(&node.call(&["status", "--json"]).ok()).unwrap();
    assert_eq!(status["daemon"]["connected"], true, "{status}");
    let problem = status["datasets"][0]["problem"].as_str().unwrap();
    assert!(problem.contains("toy.csv cannot be read"), "{problem}");
    assert_eq!(status["open_problems"][0]["code"], "unreadable_source", "{status}");
    tributary_tests::eventually("the daemon notices it without a job", SHORT_TIMEOUT, || {
        let is_notified = node.audit().iter().any(|entry| entry.kind == "problem-opened");
        is_notified.then_some(()).ok_or("no event")
    });

    federation.aggregator.kill();
    let deadline = Instant::now() + SHORT_TIMEOUT;
    while node.call(&["health"]).code == Some(0) {
        assert!(Instant::now() < deadline, "`health` still succeeds without an aggregator");
        std::thread::sleep(Duration::from_millis(50));
    }
    node.call(&["health", "--alive"]).ok();
    node.call(&["status"]).refused(&["no session with the aggregator since 20"]);
}

#[test]
fn pending_approval_is_counted_and_runs_the_on_request_hook_once() {
    let (mut federation, _, node_metrics) = monitored_federation();
    let hook_output = federation.root().join("called");
    let file = hook_output.to_str().unwrap().to_owned();
    let north = &federation.nodes[0];
    let key = north.require_approval();
    let script = "echo \\\"$TRIBUTARY_JOB $TRIBUTARY_JOB_NAME\\\" >> \\\"$0\\\"";
    let line = format!("on_request = [\"/bin/sh\", \"-c\", \"{script}\", \"{file}\"]\n");
    north.edit("node.toml", |t| format!("{line}{t}"));
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(2));
    let hash = federation.nodes[0].wait_for_request();
    let wait_for_pending_count = |n: u32| {
        let line = format!("tributary_node_requests_waiting {n}\n");
        poll_until(node_metrics, "/metrics", "the number of pending requests", |(_, text)| {
            text.contains(&line)
        });
    };
    wait_for_pending_count(1);
    let status = federation.nodes[0].call(&["status"]).ok();
    let job_label = format!("{job} ({})", &hash[..12]);
    assert!(status.contains(&job_label), "{status}");
    assert!(status.contains("waiting: not-approved: awaiting approval by jane"), "{status}");
    let deadline = Instant::now() + SHORT_TIMEOUT;
    while !hook_output.exists() {
        assert!(Instant::now() < deadline, "the on_request hook did not run");
        std::thread::sleep(Duration::from_millis(50));
    }

    // The job is offered again after the daemon restarts, but the `on_request` hook does not run a second time.
    federation.nodes[0].process().wait_for_log("on_request: /bin/sh was run", SHORT_TIMEOUT);
    assert_eq!(federation.nodes[0].terminate(), Some(0));
    federation.nodes[0].serve();
    federation.nodes[0].process().wait_for_log("toy is deferred: not-approved", SHORT_TIMEOUT);
    let key = key.to_str().unwrap();
    let approve = ["requests", "approve", hash.as_str(), "--key", key, "--expires", "1d"];
    federation.nodes[0].call(&approve).ok();
    wait_for_pending_count(0);
    federation.aggregator.wait_until_done(&job);
    assert_eq!(std::fs::read_to_string(&hook_output).unwrap(), format!("{hash} toy\n"));
}

#[test]
fn retired_dataset_gets_no_job_until_retirement_is_undone() {
    let mut federation = Federation::enrolled(&AGENCIES);
    federation.serve_nodes();
    let north = &mut federation.nodes[0];
    let budget = north.budget("toy");
    north.call(&["dataset", "retire", "--name", "toy"]).ok();
    assert!(north.call(&["dataset", "list"]).ok().contains("retired since 20"));
    north.process().wait_for_log(
        "reconnecting: the offered datasets or their cards have changed",
        SHORT_TIMEOUT,
    );
    let job = federation.aggregator.submit(&federation.job(2));
    let names_north =
        |s: &Value| s["reason"].as_str().is_some_and(|r| r.contains("dataset toy: north"));
    federation.aggregator.wait_until(&job, "waiting for north", SHORT_TIMEOUT, names_north);
    let north = &federation.nodes[0];
    assert_eq!(north.budget("toy"), budget, "retirement must not change the budget");
    north.call(&["dataset", "retire", "--name", "toy", "--undo"]).ok();
    federation.aggregator.wait_until_done(&job);
}

#[test]
fn closed_or_full_standard_output_does_not_cause_a_panic() {
    let federation = Federation::enrolled(&["north"]);
    let node_command = federation.nodes[0].command(&[]);
    // Reuse only the program's path, because `policy example` takes no data directory.
    let mut child = Command::new(node_command.get_program())
        .args(["policy", "example"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!stderr.contains("panicked"), "{stderr}");
    // 141 is the conventional exit code for SIGPIPE.
    assert!(matches!(output.status.code(), Some(0 | 141)), "{:?}", output.status);

    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let mut command = Command::new(node_command.get_program());
    let output = command.args(["policy", "example"]).stdout(full).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn a_waiting_job_is_logged_once_although_queries_run() {
    let mut federation = Federation::enrolled(&["north", "east", "south", "west"]);
    let card = federation.root().join("card.toml");
    for node in &federation.nodes {
        node.write_policy(&["toy"], 3);
        node.edit("policy.toml", |text| {
            text.replace("\noperations = [", "\noperations = [\"query\", ")
        });
        first_job::publish(node, &card, first_job::CARD);
    }
    federation.node("west").require_approval();
    federation.serve_nodes();
    federation.aggregator.wait_for_catalogue(&federation.agencies());
    federation.aggregator.submit(&federation.job(1));
    let wait = "it begins when the other agencies have answered";
    federation.node("north").process().wait_for_log(wait, SHORT_TIMEOUT);

    for sql in ["SELECT COUNT(*) FROM toy", "SELECT AVG(x1) FROM toy"] {
        federation.aggregator.call(&["query", sql, "--agencies", &AGENCIES.join(",")]).ok();
    }
    let log = federation.node("north").process().log();
    let lines = log.lines().filter(|line| line.contains("job toy ") && line.contains(wait));
    assert_eq!(lines.count(), 1, "{log}");
}
