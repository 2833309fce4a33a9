//! Tests of copies of a node's data directory: one moved to a new machine while the original still runs, and an older
//! one that is restored. Each copy's privacy budget ledger lacks the other's charges, so only one copy may continue
//! until an operator intervenes.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;

use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

/// The log message of a node that has stopped reconnecting.
const STOPPED_RECONNECTING: &str = "no session until this node's operator acts";

fn copy_folder(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

fn wait_until_healthy(node: &mut Node) {
    node.wait_for_session();
    eventually(&format!("{} is connected", node.agency()), SHORT_TIMEOUT, || {
        let health = node.call(&["health"]);
        if health.code == Some(0) { Ok(()) } else { Err(health.stderr) }
    });
}

#[test]
fn older_node_copy_stays_offline_until_it_absorbs_the_newer_ledger() {
    let mut federation = Federation::start(&["north", "east", "isle"]);
    let first = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&first);
    let moved = federation.root().join("moved");
    fs::create_dir(&moved).unwrap();
    // Stop the node during the copy, so that the copied files are consistent.
    let isle = federation.node("isle");
    // A copy made before the node has closed the job would have a shorter budget ledger.
    isle.settled_budget("toy");
    isle.terminate();
    copy_folder(isle.dir(), &moved);
    isle.serve();
    isle.wait_for_session();
    let mut copy = Node::new("isle", &moved);
    copy.serve();
    copy.wait_for_session();
    let isle = federation.node("isle");
    isle.process()
        .wait_for_log("two copies of the data directory of isle are in use", SHORT_TIMEOUT);
    isle.process().wait_for_log("stays connected", SHORT_TIMEOUT);

    let next = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&next);
    let charge_count = |node: &Node| node.charges().len();
    // The copy's ledger has the charges of both jobs, and the original's only those of the first.
    assert_eq!(charge_count(&copy), 2 * charge_count(federation.node("isle")));
    // The copy can import the original node's spending. Here the copy already has all of it.
    copy.terminate();
    let file = moved.join("old.jsonl");
    fs::write(&file, federation.node("isle").call(&["budget", "export"]).ok()).unwrap();
    let stdout = copy.call(&["budget", "absorb", file.to_str().unwrap()]).ok();
    assert!(stdout.contains("all charges of that ledger are already counted here"), "{stdout}");

    // After the copy stops, the original node does not take over, even if it is restarted.
    let isle = federation.node("isle");
    isle.process().wait_for_log(STOPPED_RECONNECTING, SHORT_TIMEOUT);
    isle.terminate();
    isle.serve();
    isle.process().wait_for_log(STOPPED_RECONNECTING, SHORT_TIMEOUT);
    isle.call(&["health"]).refused(&["budget absorb"]);
    let (file, spent) = (moved.join("new.jsonl"), copy.budget("toy")["spent"].as_f64().unwrap());
    fs::write(&file, copy.call(&["budget", "export"]).ok()).unwrap();
    let stdout = isle.call(&["budget", "absorb", file.to_str().unwrap()]).ok();
    assert!(stdout.contains("the node may connect again"), "{stdout}");
    assert!(isle.budget("toy")["spent"].as_f64().unwrap() >= spent);
    wait_until_healthy(isle);
}

#[test]
fn rolled_back_node_spends_nothing_until_its_ledger_is_recovered() {
    let mut federation = Federation::start(&["north", "east", "isle"]);
    let isle = federation.node("isle");
    isle.terminate();
    let (dir, older) = (isle.dir().to_owned(), isle.dir().with_extension("older"));
    copy_folder(&dir, &older);
    isle.serve();
    isle.wait_for_session();
    let job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&job);
    let isle = federation.node("isle");
    isle.settled_budget("toy");
    // While the newer copy runs, the older one is rejected, and learns the reason before its first session ends.
    for copy in ["one", "two", "three"] {
        let copy_root = dir.with_extension(copy);
        fs::create_dir(&copy_root).unwrap();
        copy_folder(&older, &copy_root.join("isle"));
        let mut copy = Node::new("isle", &copy_root);
        copy.serve();
        copy.process().wait_for_log(STOPPED_RECONNECTING, SHORT_TIMEOUT);
        let log = copy.process().log();
        assert!(
            !log.contains("connection was closed") && log.contains("unwanted copy permanently:")
        );
        copy.terminate();
    }
    isle.terminate();
    let (ledger_export, before) = (dir.with_extension("jsonl"), isle.charges());
    fs::write(&ledger_export, isle.call(&["budget", "export"]).ok()).unwrap();

    // Roll the whole data directory back to an earlier snapshot.
    fs::remove_dir_all(&dir).unwrap();
    copy_folder(&older, &dir);
    isle.serve();
    isle.process().wait_for_log("has seen a budget ledger of this agency with", SHORT_TIMEOUT);
    isle.call(&["status"]).refused(&["an older state was restored"]);
    isle.terminate();
    isle.call(&["budget", "recover", "--export", ledger_export.to_str().unwrap()]).ok();
    isle.serve();
    wait_until_healthy(isle);
    assert_eq!(isle.charges(), before);
    let next = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&next);
    assert!(federation.node("isle").charges().len() > before.len());
}
