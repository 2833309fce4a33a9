//! Browser tests of the aggregator's portal and the desk (the data stewards' web interface), as a researcher, a data
//! steward, an operator and an auditor, with JavaScript disabled.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use serde_json::json;
use tributary_launcher::command::log_tail;
use tributary_launcher::showcase::UNDECIDED_AGENCY;
use tributary_launcher::{Showcase, processes_mentioning};
use tributary_tests::binaries::{self, Program};

use super::walk;

#[test]
#[ignore = "slow: needs Chromium and trains on the flights data"]
fn a_request_is_approved_and_answered_in_a_browser() {
    walk_through_showcase("web/request.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn every_role_can_use_portal_and_desk_in_a_browser() {
    walk_through_showcase("portal.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn a_researcher_trains_and_an_operator_watches_in_a_browser() {
    walk_through_showcase("web/training.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn results_of_analyses_can_be_read_in_a_browser() {
    walk_through_showcase("web/analyses.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn every_kind_of_request_fits_the_first_screen_of_the_desk() {
    walk_through_showcase("web/review.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn portal_and_desk_keep_typed_work_and_ask_before_they_act() {
    walk_through_showcase("web/kept_work.py");
}

/// Runs a script, named by its path below `tests/python`, against a federation of five agencies with the flights data.
pub fn walk_through_showcase(script: &str) {
    let Some(browser_driver) = walk::prepare() else { return };
    let data = tributary_tests::root().join(".cache/data/flights-v1");
    if !data.join("MANIFEST").is_file() {
        println!(
            "skipped: no flights data in {}; `cargo xtask setup` downloads it",
            data.display()
        );
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let federation_dir = folder.path().join("federation");
    let showcase = Showcase::launch(&binaries::folder(), &data, &federation_dir).unwrap();
    let desk_node = showcase.federation.nodes.iter().find(|node| node.agency() == UNDECIDED_AGENCY);
    let description = json!({
        "policy": desk_node.unwrap().dir().join("policy.toml"),
        "aggregator": [binaries::path(Program::Aggregator), showcase.federation.aggregator.dir()],
        "simulate": binaries::path(Program::Simulate),
        "data": data,
        "desk": showcase.desk_link,
        "job": showcase.job,
        "study": showcase.study,
    });
    let failure = browser_driver.run(script, &description).err();
    let log = log_tail(&federation_dir.join("logs/aggregator.log"), 25);
    assert!(failure.is_none(), "{}\n{log}", failure.unwrap_or_default());
    drop(showcase);
    assert_eq!(
        processes_mentioning(&federation_dir),
        Vec::<String>::new(),
        "processes were left running"
    );
}
