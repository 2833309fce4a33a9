//! Tests of automatic and manual certificate renewal, for the nodes and the aggregator.

use std::time::{Duration, SystemTime};

use tributary_tests::lossy::LossyRelay;
use tributary_transport::NodeCredentials;

use crate::identity::helpers::{configured, federation, serial, try_connect, wait_for};

#[test]
fn nodes_and_the_service_renew_by_themselves_while_jobs_run() {
    // In this federation, certificates are valid for 20 seconds instead of 30 days.
    let agencies = ["north", "east", "south"];
    let mut federation = configured(&agencies, |_, text| Some(text.replace("\"30d\"", "\"20s\"")));
    // Add latency, so that the job runs long enough while using little processor time.
    let (url, relay) =
        (federation.aggregator.url(), LossyRelay::to(federation.aggregator.address()));
    relay.delay(Duration::from_millis(40));
    federation.node("south").edit("node.toml", |text| text.replace(&url, &relay.url()));
    federation.serve_nodes();
    let first: Vec<_> = federation.nodes.iter().map(serial).collect();
    let old = NodeCredentials::load(federation.nodes[0].dir()).unwrap();
    let status = federation.nodes[0].call(&["status"]).ok();
    assert!(status.contains(&first[0]) && status.contains("renewal due"), "{status}");
    let job = federation.aggregator.submit(&federation.job(400));

    wait_for("every node has a fresh certificate", || {
        federation.nodes.iter().zip(&first).all(|(node, old)| serial(node) != *old)
    });
    // The nodes reconnect with their new certificates, and the job is unaffected.
    for node in &mut federation.nodes {
        node.process().wait_for_log(
            "reconnecting with the renewed certificate",
            tributary_tests::SHORT_TIMEOUT,
        );
    }
    let list = federation.aggregator.call(&["certificate", "list", "--all"]).ok();
    for (node, old) in federation.nodes.iter().zip(&first) {
        let line = list.lines().find(|l| l.contains(&format!("renewed from {old}")));
        assert!(line.is_some_and(|l| l.contains(node.agency())), "{list}");
    }

    // After all initial certificates have expired, including the aggregator's, the job continues and a new job runs. A
    // certificate is still valid during its `notAfter` second.
    let expiry = old.not_after().unwrap() + Duration::from_secs(1);
    wait_for("the initial certificates have expired", || SystemTime::now() > expiry);
    federation.aggregator.cancel_after_progress(&job);
    assert!(
        try_connect(&federation.aggregator, &old).is_some(),
        "an expired certificate must be rejected"
    );
    // `try_connect` returns the connection error, so `None` means success.
    let fresh = NodeCredentials::load(federation.nodes[0].dir()).unwrap();
    assert_eq!(try_connect(&federation.aggregator, &fresh), None);
    let job = federation.aggregator.submit(&federation.job(3));
    federation.aggregator.wait_until_done(&job);
    for node in &mut federation.nodes {
        assert_eq!(node.terminate(), Some(0));
    }
}

#[test]
fn an_operator_renews_by_hand_with_the_certificate_or_with_a_token() {
    let federation = federation(&["north"]);
    let node = &federation.nodes[0];
    let first = serial(node);
    let fingerprint_output = node.call(&["fingerprint"]).ok();
    node.call(&["renew"]).ok();
    let second = serial(node);
    assert_ne!(first, second);

    let file = federation.root().join("token");
    let renew = |token: &str| {
        std::fs::write(&file, token).unwrap();
        node.call(&["renew", "--token-file", file.to_str().unwrap()])
    };
    renew(&federation.aggregator.token("south"))
        .refused(&["token is for south", "belongs to north"]);
    let ada = federation.aggregator.call(&["role", "token", "--role", "auditor", "--name", "ada"]);
    renew(&ada.last_line()).refused(&["token is for auditor/ada"]);
    assert_eq!(serial(node), second);
    renew(&federation.aggregator.token("north")).ok();
    assert_ne!(serial(node), second);
    // Both earlier certificates are now revoked, and the agency's signing key is unchanged.
    assert_eq!(node.call(&["fingerprint"]).ok(), fingerprint_output);
    let list = federation.aggregator.call(&["certificate", "list"]).ok();
    for old in [first, second] {
        assert!(list.lines().any(|l| l.contains(&old) && l.contains("revoked")), "{list}");
    }
    // The node and the aggregator display the same fingerprints.
    let fingerprint =
        fingerprint_output.lines().next().unwrap().split_whitespace().last().unwrap().to_owned();
    let agencies = federation.aggregator.call(&["agency", "list"]).ok();
    assert!(agencies.contains(&fingerprint), "{agencies}");
    let status = federation.aggregator.call(&["status"]).ok();
    let aggregator_fingerprint =
        fingerprint_output.lines().nth(1).unwrap().split_whitespace().last().unwrap();
    assert!(status.contains(aggregator_fingerprint), "{status}");
}
