//! Tests what `docs/reference/node/daemon.md` says about a running node: registering new datasets during a job,
//! running two jobs, and failing over from an unresponsive address.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::lossy::{LossyRelay, ProxyRule};
use tributary_tests::table::table;
use tributary_tests::{Federation, Job, SHORT_TIMEOUT, eventually};

const CARD: &str = "title = \"Visits of the new year\"\ndescription = \"Visits of patients\"\n\
                    contact = { name = \"Office\", email = \"data@isle.example\" }\n\
                    terms = { permission = \"GRU\" }\n";

/// Sets the aggregator URLs in the node configuration of the agency `isle`.
fn set_aggregator_urls(federation: &mut Federation, addresses: [String; 2]) {
    let (url, list) = (format!("{:?}", federation.aggregator.url()), format!("{addresses:?}"));
    federation.node("isle").edit("node.toml", |text| text.replace(&url, &list));
}

/// Runs the commands of the guide's first code block at the agency `isle`.
fn follow_guide(federation: &mut Federation) {
    let work_dir = federation.root().to_owned();
    fs::write(work_dir.join("visits-2027.csv"), table(20, 300)).unwrap();
    fs::write(work_dir.join("returns-2027.csv"), table(21, 200)).unwrap();
    fs::write(work_dir.join("mapping.toml"), "missing = [\"NA\"]\n").unwrap();
    fs::write(work_dir.join("card.toml"), CARD).unwrap();
    let page = tributary_tests::root().join("docs/reference/node/daemon.md");
    let page = fs::read_to_string(page).unwrap();
    let script = page.split("```sh\n").nth(1).unwrap().split("```").next().unwrap();
    let script = script.replace("/srv/data", ".").replace("tributary ", "\"$TRIBUTARY\" ");
    let mut command = Command::new("bash");
    command.args(["-euc", &script]).current_dir(work_dir);
    command.env("TRIBUTARY", binaries::path(Program::Tributary));
    call(command.env("TRIBUTARY_NODE_DIR", federation.node("isle").dir())).ok();
}

#[test]
fn new_data_reach_the_catalogue_and_the_running_job_loses_no_attempt() {
    // Every round needs all three agencies.
    let mut federation = Federation::enrolled(&["north", "east", "isle"]);
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    // Add latency, so that the job runs long enough.
    let relay = LossyRelay::to(federation.aggregator.address());
    relay.delay(Duration::from_millis(20));
    set_aggregator_urls(
        &mut federation,
        [format!("https://{}", unresponsive.local_addr().unwrap()), relay.url()],
    );
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 1);
    add_data(&mut federation);
    assert_eq!(federation.aggregator.status(&job)["state"], "training");
    federation.aggregator.cancel_after_progress(&job);

    let evidence = federation.evidence(&job);
    assert_eq!(evidence.rounds_without("isle"), []);
    assert!(evidence.rounds.iter().all(|round| round.attempt == 0), "no attempt may fail");
    let isle = federation.node("isle");
    assert!(isle.charges().iter().all(|(_, _, attempt)| *attempt == 0));
    // The guide's commands register the dataset with an epsilon limit of 4, and then tighten the limit to 3.
    assert_eq!(isle.budget("visits-2027")["limit"], 3.0);
    let starts = isle.audit().iter().filter(|entry| entry.kind == "policy-loaded").count();
    assert_eq!(starts, 1, "the daemon must not have restarted");

    // A job runs on the new dataset, using the budget ledger that the commands wrote.
    for node in &federation.nodes {
        if node.agency() != "isle" {
            node.add_dataset("visits-2027", &table(22, 300), &[]);
        }
        node.write_policy(&["toy", "visits-2027"], 3);
    }
    let mut job = federation.job(1);
    job.dataset = "visits-2027".into();
    let job = federation.aggregator.submit(&job);
    federation.aggregator.wait_until_done(&job);
    assert!(federation.node("isle").settled_budget("visits-2027")["spent"].as_f64() > Some(0.0));
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn node_fails_over_to_the_second_address_when_the_first_stalls() {
    let mut federation = Federation::enrolled(&["north", "east", "isle"]);
    let relays = [(); 2].map(|()| LossyRelay::to(federation.aggregator.address()));
    relays.iter().for_each(|relay| relay.delay(Duration::from_millis(10)));
    relays[1].set_stalled(true);
    set_aggregator_urls(&mut federation, [relays[0].url(), relays[1].url()]);
    let proxy = LossyRelay::proxy(ProxyRule { authorization: None });
    let proxy_setting = format!("proxy = \"http://{}\"\ndrain_seconds", proxy.address());
    federation.node("isle").edit("node.toml", |text| text.replace("drain_seconds", &proxy_setting));
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 1);
    let earlier_requests = proxy.proxy_requests().len();
    relays[1].set_stalled(false);
    relays[0].set_stalled(true);
    let since = Instant::now();
    federation.node("isle").process().wait_for_log("no data received for 12s", SHORT_TIMEOUT);
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 1);
    eprintln!("the next round was certified after {:?}", since.elapsed());
    // The node races both addresses, so the last request may be for the stalled one.
    let expected = format!("CONNECT {} HTTP/1.1", relays[1].address());
    assert!(proxy.proxy_requests()[earlier_requests..].contains(&expected));
}

#[test]
fn two_jobs_take_turns_at_a_node_and_both_go_on_after_it_is_killed() {
    let mut federation = Federation::enrolled(&["north", "east", "isle"]);
    let relay = LossyRelay::to(federation.aggregator.address());
    relay.delay(Duration::from_millis(10));
    set_aggregator_urls(&mut federation, [relay.url(), relay.url()]);
    federation.serve_nodes();
    let jobs = ["one", "other"].map(|name| {
        federation.aggregator.submit(&Job { name: name.into(), ..federation.job(400) })
    });
    jobs.iter().for_each(|job| federation.aggregator.wait_for_round(job, 2));
    // The node advertises new datasets to the aggregator even while it alternates between two jobs.
    add_data(&mut federation);
    let isle = federation.node("isle");
    let status: Value = serde_json::from_str(&isle.call(&["status", "--json"]).ok()).unwrap();
    assert_eq!(status["jobs"].as_array().unwrap().len(), 2, "{status}");
    isle.kill();
    isle.call(&["job", "abandon"]).refused(&["name the one", "job one", "job other"]);
    isle.serve();
    for job in &jobs {
        federation.aggregator.cancel_after_progress(job);
        let rounds = federation.evidence(job).rounds.len();
        // The job had 2 rounds before the node was killed, and `cancel_after_progress` waits for 3 more.
        assert!(rounds >= 5, "{rounds}");
    }
    // This call fails unless both jobs' budget reservations are freed.
    federation.node("isle").settled_budget("toy");
}

/// Registers new data as the guide describes, and waits until the catalogue has the new dataset card.
fn add_data(federation: &mut Federation) {
    follow_guide(federation);
    eventually("the card is in the catalogue", SHORT_TIMEOUT, || {
        let found = federation.aggregator.call(&["catalogue", "search", "visits"]).ok();
        if found.contains("Visits of the new year") { Ok(()) } else { Err(found) }
    });
}
