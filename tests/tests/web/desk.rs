//! Tests the desk (the data stewards' web interface) when it runs as a service, and checks which information passes
//! between stewards and researchers.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;

use serde_json::json;
use tributary_launcher::free_address;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::expect_words;
use tributary_tests::{Federation, SHORT_TIMEOUT, eventually};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

const STUDY: &str = r#"
title = "A rule"
purpose = "Learn a rule."
dataset = "toy"
research = "general"
commercial = false
operations = ["statistics", "training"]
epsilon = 1.0
until = "2999-01-01"
"#;

const MESSAGE: &str = "Send <b>ethics</b> approval: form 7";

/// Starts a federation in which `south` requires a steward's approval. Also returns the paths of a job file and a study
/// (data access request) file.
fn federation() -> (Federation, [String; 2]) {
    let mut federation = Federation::enrolled(&AGENCIES);
    federation.node("south").require_approval();
    federation.serve_nodes();
    let texts = [("job.toml", federation.job(2).to_toml()), ("study.toml", STUDY.to_owned())];
    let files = texts.map(|(name, text)| {
        let path = federation.root().join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    });
    (federation, files)
}

#[test]
fn steward_sees_the_requester_and_the_denial_reason_stays_internal() {
    let (mut federation, [_, study]) = federation();
    federation.aggregator.call(&["access", "request", &study]).ok();
    let hash = federation.node("south").wait_for_request();
    let (aggregator, south) = (&federation.aggregator, &federation.nodes[2]);
    let show = |hash: &str| south.call(&["requests", "show", hash]).ok();
    let wait_for = |words: &str, text: &dyn Fn() -> String| {
        eventually(words, SHORT_TIMEOUT, || {
            Some(text()).filter(|text| text.contains(words)).ok_or_else(text)
        })
    };
    wait_for("has no full name", &|| show(&hash));

    // The steward also sees requester details that are added at the aggregator after the study was submitted.
    let details = [
        "--full-name",
        "Central team",
        "--organisation",
        "Office of Statistics",
        "--email",
        "team@example.gov",
    ];
    aggregator.call(&[&["role", "describe", "local"][..], &details].concat()).ok();
    let page = wait_for("Central team", &|| show(&hash));
    let words = ["an operator of the aggregator", "Office of Statistics", "team@example.gov"];
    expect_words("requests show", &page, &words);
    let deny = |hash: &str, message: &str| {
        south.call(&["requests", "deny", hash, "--reason", "internal note", "--message", message])
    };
    deny(&hash, &"a".repeat(201)).refused(&["at most 200 characters"]);
    deny(&hash, MESSAGE).ok();
    let status = wait_for(MESSAGE, &|| aggregator.call(&["access", "status", &hash]).ok());
    assert!(!status.contains("internal note"), "{status}");

    let job = aggregator.submit(&federation.job(1));
    let hash = south.wait_for_request();
    expect_words("requests show", &wait_for("Central team", &|| show(&hash)), &words);
    deny(&hash, MESSAGE).ok();
    let reason = aggregator.wait_until_failed(&job);
    assert!(reason.contains(MESSAGE) && !reason.contains("internal note"), "{reason}");
    expect_words(
        "audit export",
        &south.call(&["audit", "export"]).ok(),
        &["internal note", MESSAGE],
    );
}

/// The steps are in `tests/python/web/desk.py`. They use npm's `oidc-provider`, TLS, and Chromium's virtual
/// authenticator.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn a_steward_signs_in_and_approves_by_passkey_in_a_browser() {
    let Some(browser_driver) = super::walk::prepare() else { return };
    let Some(provider) = super::sign_in::provider() else { return };
    let (federation, [job, study]) = federation();
    let names = ["localhost", "127.0.0.1"].map(str::to_owned);
    let self_signed = rcgen::generate_simple_self_signed(names).unwrap();
    let (certificate, key) = (federation.root().join("own.pem"), federation.root().join("own.key"));
    tributary_files::save(&certificate, self_signed.cert.pem().as_bytes(), false).unwrap();
    tributary_files::save(&key, self_signed.signing_key.serialize_pem().as_bytes(), true).unwrap();
    let south = &federation.nodes[2];
    let description = json!({
        "aggregator": [binaries::path(Program::Aggregator), federation.aggregator.dir()],
        "node": [south.command(&["status"]).get_program().to_str(), south.dir()],
        "provider": provider,
        "certificate": certificate,
        "key": key,
        "ports": [free_address().unwrap().port(), free_address().unwrap().port()],
        "job": job,
        "study": study,
    });
    let outcome = browser_driver.run("web/desk.py", &description);
    assert!(outcome.is_ok(), "{}", outcome.unwrap_err());
}
