//! Tests of real daemons on connections that are slow, cut, stalled or proxied. Rounds finish, transfers
//! resume at the first missing chunk, and no agency's privacy budget is charged twice for a round.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::lossy::{LossyRelay, ProxyRule};
use tributary_tests::{Federation, Node, SHORT_TIMEOUT};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// Creates a federation in which the given agencies connect through their own relays.
fn federation_with_relays(agencies: &[&str]) -> (Federation, Vec<LossyRelay>) {
    let mut federation = Federation::enrolled(&AGENCIES);
    let url = federation.aggregator.url();
    let to = federation.aggregator.address();
    let relays: Vec<_> = agencies.iter().map(|_| LossyRelay::to(to)).collect();
    for (agency, relay) in agencies.iter().zip(&relays) {
        let relay_url = relay.url();
        federation.node(agency).edit("node.toml", |t| t.replace(&url, &relay_url));
    }
    (federation, relays)
}

#[test]
fn interrupted_upload_resumes_at_the_next_chunk() {
    let (mut federation, relays) = federation_with_relays(&["isle"]);
    federation.serve_nodes();
    let mut job = federation.job(3);
    // The model has nearly 300,000 parameters, so an upload takes five chunks and over 300,000 bytes.
    job.hidden = "[40000]".into();
    let job = federation.aggregator.submit(&job);
    federation.aggregator.wait_for_round(&job, 1);
    relays[0].cut_after(200_000);
    federation.aggregator.wait_until_done(&job);
    let log = federation.aggregator.process().log();
    let log_rest = log.split("isle has reconnected; its upload resumes at chunk ").nth(1);
    let chunk: u32 = log_rest
        .expect(&log)
        .chars()
        .take_while(char::is_ascii_digit)
        .collect::<String>()
        .parse()
        .unwrap();
    assert!(
        (1..5).contains(&chunk),
        "the upload must resume at an intermediate chunk, not at {chunk}"
    );
    // Sessions are counted, because a status request just after the cut opens a connection of its own.
    let sessions = log.matches("agency connected agency=isle").count();
    assert_eq!(sessions, 2, "the node must reconnect exactly once");
    let evidence = federation.evidence(&job);
    assert_eq!(evidence.rounds_without("isle"), [], "isle must not miss any round");
    assert!(evidence.rounds.iter().all(|r| r.attempt == 0), "no attempt may fail");
    expect_one_charge_per_round(federation.node("isle"), evidence.rounds.len());
}

/// The job has sums of 0.9 MB, a state of several megabytes, and a release and evidence that are larger still.
#[test]
fn every_download_resumes_behind_a_gateway_that_cuts_long_connections() {
    let (mut federation, relays) = federation_with_relays(&["isle"]);
    federation.serve_nodes();
    let mut job = federation.job(8);
    job.hidden = "[900, 900]".into();
    relays[0].limit_connections(1_500_000);
    let job = federation.aggregator.submit(&job);
    federation.aggregator.wait_for_round(&job, 3);
    // The node loses its state file, so it must fetch a state that no single connection can carry.
    let isle = federation.node("isle");
    assert_eq!(isle.terminate(), Some(0));
    federation.aggregator.call(&["job", "hold", &job]).ok();
    let isle = federation.node("isle");
    let files = std::fs::read_dir(isle.dir()).unwrap().map(|entry| entry.unwrap().path());
    let states: Vec<_> =
        files.filter(|path| path.to_string_lossy().contains("node.db-state-")).collect();
    assert!(states.iter().any(|path| path.metadata().unwrap().len() > 3_000_000), "{states:?}");
    states.iter().for_each(|path| std::fs::remove_file(path).unwrap());
    isle.serve();
    isle.wait_for_session();
    federation.aggregator.call(&["job", "resume", &job]).ok();
    let status = federation.aggregator.wait_until_done(&job);
    federation.wait_for_delivery(&job);
    let evidence = federation.evidence(&job);
    let missed = evidence.rounds_without("isle");
    assert!(missed.iter().all(|(round, _)| (3..8).contains(round)), "{missed:?}");
    assert_eq!(status["missed_rounds"]["isle"].as_u64().unwrap_or(0), missed.len() as u64);
    assert!(federation.node("isle").process().log().contains("caught up with the job"));

    let token = ["role", "token", "--role", "operator", "--name", "far"];
    let file = federation.root().join("far.token");
    std::fs::write(&file, federation.aggregator.call(&token).last_line()).unwrap();
    let far = |args: &[&str]| {
        let mut command = Command::new(binaries::path(Program::Aggregator));
        command.args(args).args(["--identity", "far"]).current_dir(federation.root());
        call(command.env_remove("TRIBUTARY_AGGREGATOR_DIR")).ok();
    };
    far(&["connect", "--aggregator", &relays[0].url(), "--token-file", "far.token"]);
    let download = |command: &[&str], out: &str| {
        let connections = relays[0].connections();
        far(&[command, &[&job, "--out", out]].concat());
        assert!(relays[0].connections() >= connections + 3, "{command:?} was not interrupted");
    };
    download(&["job", "export"], "far-evidence");
    download(&["model", "export"], "far.safetensors");
    download(&["model", "release"], "far-release");
    let read = |path: &str| std::fs::read(federation.root().join(path)).unwrap();
    assert!(read("far.safetensors") == read("far-release/model.safetensors"));
    let sums = |folder: &std::path::Path| std::fs::read(folder.join("sums/0008.bin")).unwrap();
    assert!(sums(&federation.root().join("far-evidence")) == sums(&federation.export(&job)));
}

#[test]
fn resets_at_any_moment_cost_no_round() {
    let (mut federation, relays) = federation_with_relays(&["west", "isle"]);
    federation.serve_nodes();
    relays.iter().for_each(|relay| relay.delay(Duration::from_millis(10)));
    let job = federation.aggregator.submit(&federation.job(30));
    federation.aggregator.wait_for_round(&job, 1);
    let mut resets = 0;
    while federation.aggregator.status(&job)["state"] == "training" {
        // The pauses vary, so that the resets fall into all phases.
        std::thread::sleep(Duration::from_millis(150 + resets * 37 % 200));
        relays[resets as usize % 2].cut();
        resets += 1;
    }
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    assert!(resets >= 5 && evidence.rounds.iter().all(|round| round.attempt == 0), "{resets}");
    for agency in ["west", "isle"] {
        assert_eq!(evidence.rounds_without(agency), [], "{agency}");
        expect_one_charge_per_round(federation.node(agency), evidence.rounds.len());
    }
}

#[test]
fn low_bandwidth_latency_and_short_stalls_cause_no_dropout() {
    let (mut federation, relays) = federation_with_relays(&["west", "isle"]);
    federation.serve_nodes();
    relays[0].delay(Duration::from_millis(15));
    relays[1].limit(60_000);
    let job = federation.aggregator.submit(&federation.job(3));
    federation.aggregator.wait_for_round(&job, 1);
    // A short stall: no data passes, but no connection breaks.
    relays[0].set_stalled(true);
    std::thread::sleep(Duration::from_millis(1500));
    relays[0].set_stalled(false);
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    for agency in AGENCIES {
        assert_eq!(evidence.rounds_without(agency), [], "{agency}");
        expect_one_charge_per_round(federation.node(agency), evidence.rounds.len());
    }
}

#[test]
fn silently_stalled_connection_times_out_and_the_job_continues() {
    let (mut federation, relays) = federation_with_relays(&["isle"]);
    assert_eq!(federation.aggregator.terminate(), Some(0));
    let config = federation.aggregator.dir().join("aggregator.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    let short_timeouts = text
        .replace("step_seconds = 30", "step_seconds = 2")
        .replace("train_seconds = 900", "train_seconds = 3");
    assert_ne!(text, short_timeouts);
    std::fs::write(&config, short_timeouts).unwrap();
    federation.aggregator.serve();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 2);
    relays[0].set_stalled(true);
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 4);
    let has_dropped_out = |s: &serde_json::Value| {
        !s["survivors_last"].as_array().unwrap().iter().any(|name| name == "isle")
    };
    federation.aggregator.wait_until(&job, "without isle", SHORT_TIMEOUT, has_dropped_out);
    // Restore the link by closing the old connection, as a firewall restart would.
    relays[0].cut();
    relays[0].set_stalled(false);
    let has_rejoined = |s: &serde_json::Value| {
        s["survivors_last"].as_array().unwrap().iter().any(|name| name == "isle")
    };
    federation.aggregator.wait_until(&job, "with isle again", SHORT_TIMEOUT, has_rejoined);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
    let evidence = federation.evidence(&job);
    assert!(!evidence.rounds_without("isle").is_empty());
}

#[test]
fn agency_behind_a_proxy_takes_part_and_a_wrong_password_is_reported_without_its_value() {
    let mut federation = Federation::enrolled(&AGENCIES);
    // The credentials are `user:pass` in Base64.
    let rule = ProxyRule { authorization: Some("Basic dXNlcjpwYXNz".into()) };
    let proxy = LossyRelay::proxy(rule);
    let at = proxy.address();
    // The proxy setting is inserted before the existing setting `drain_seconds`.
    let proxy_setting = |user: &str| format!("proxy = \"http://{user}@{at}\"\ndrain_seconds");
    let isle = federation.node("isle");
    isle.edit("node.toml", |t| t.replace("drain_seconds", &proxy_setting("user:wrong")));
    isle.serve();
    isle.process().wait_for_log("does not accept this user or password (407)", SHORT_TIMEOUT);
    let log = isle.process().log();
    assert!(log.contains("HTTPS_PROXY and NO_PROXY") && !log.contains("wrong"), "{log}");
    assert_eq!(isle.terminate(), Some(0));
    isle.edit("node.toml", |t| t.replace("user:wrong", "user:pass"));
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&job);
    assert_eq!(federation.evidence(&job).rounds_without("isle"), []);
    let requests = proxy.proxy_requests();
    let wanted = format!("CONNECT {} HTTP/1.1", federation.aggregator.address());
    assert!(requests.len() >= 2 && requests.iter().all(|line| *line == wanted), "{requests:?}");
    assert_eq!(proxy.connections(), 1, "only the correct password may open a tunnel");
}

#[test]
fn user_commands_and_renewals_honour_proxy_variables() {
    let federation = Federation::enrolled(&["north"]);
    let proxy = LossyRelay::proxy(ProxyRule { authorization: None });
    // Runs the command with the proxy's URL in `variable`, and returns the number of proxy requests so far.
    let run = |command: &mut Command, variable: &str, no_proxy: &str| {
        for name in ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY", "no_proxy"] {
            command.env_remove(name);
        }
        command.env(variable, format!("http://{}", proxy.address())).env("NO_PROXY", no_proxy);
        call(command).ok();
        proxy.proxy_requests().len()
    };
    let north = &federation.nodes[0];
    assert_eq!(run(&mut north.command(&["renew"]), "HTTPS_PROXY", ""), 1);

    let token = ["role", "token", "--role", "researcher", "--name", "ada"];
    let file = federation.root().join("ada.token");
    std::fs::write(&file, federation.aggregator.call(&token).last_line()).unwrap();
    let user_command = |args: &[&str]| {
        let mut command = Command::new(binaries::path(Program::Aggregator));
        command.args(args).arg("--identity").arg(federation.root().join("ada"));
        command.env_remove("TRIBUTARY_AGGREGATOR_DIR");
        command
    };
    let url = federation.aggregator.url();
    let connect = ["connect", "--aggregator", &url, "--token-file", file.to_str().unwrap()];
    let after_connect = run(&mut user_command(&connect), "ALL_PROXY", "10.0.0.0/8");
    assert!(after_connect > 1);
    let list = ["agency", "list"];
    // An exemption for another port of the aggregator's host does not bypass the proxy.
    let after_list = run(&mut user_command(&list), "https_proxy", "127.0.0.1:1");
    assert!(after_list > after_connect);
    // The proxy is bypassed if the aggregator is in an exempt network.
    assert_eq!(run(&mut user_command(&list), "HTTPS_PROXY", "127.0.0.0/8"), after_list);
    assert_eq!(run(&mut north.command(&["renew"]), "HTTPS_PROXY", "127.0.0.0/8"), after_list);
}

fn expect_one_charge_per_round(node: &mut Node, rounds: usize) {
    let charges = node.charges();
    let distinct: BTreeSet<_> = charges.iter().collect();
    assert_eq!((charges.len(), distinct.len()), (rounds, rounds), "{}", node.agency());
}
