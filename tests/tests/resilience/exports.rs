//! Tests that a node tells its own agency about a broken export, and picks up a table that is mounted late.

#![allow(clippy::unwrap_used)]

use serde_json::Value;
use tributary_tests::call::expect_words;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

/// Replaces the node's table, and waits until `job show` has a warning with these words, or none.
fn export(node: &Node, table: &str, words: Option<&str>) {
    std::fs::write(node.dir().join("export.csv"), table).unwrap();
    std::fs::rename(node.dir().join("export.csv"), node.dir().join("toy.csv")).unwrap();
    eventually("the node has judged the table", SHORT_TIMEOUT, || {
        let jobs: Value =
            serde_json::from_str(&node.call(&["job", "show", "--json"]).ok()).unwrap();
        match (jobs[0]["table_warning"].as_str(), words) {
            (None, None) => Ok(()),
            (Some(warning), Some(words)) if warning.contains(words) => Ok(()),
            _ => Err(jobs.to_string()),
        }
    });
}

#[test]
fn agency_learns_of_broken_exports_and_a_late_mount_needs_no_restart() {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(150));
    federation.aggregator.wait_for_round(&job, 2);
    federation.aggregator.call(&["job", "hold", &job]).ok();
    let is_held = |status: &Value| status["pause_reason"]["code"] == "held";
    federation.aggregator.wait_until(&job, "held", SHORT_TIMEOUT, is_held);

    let node = federation.node("north");
    let table = std::fs::read_to_string(node.dir().join("toy.csv")).unwrap();
    let lines: Vec<_> = table.split_inclusive('\n').collect();
    export(node, lines[0], Some("no usable record"));
    for command in [&["status"][..], &["job", "show"], &["doctor"]] {
        let output = node.call(command);
        expect_words(
            command[0],
            &format!("{}{}", output.stdout, output.stderr),
            &["may be broken"],
        );
    }
    let events =
        |node: &Node| node.audit().iter().filter(|entry| entry.kind == "table-degraded").count();
    eventually("the agency is notified", SHORT_TIMEOUT, || {
        if events(node) == 1 { Ok(()) } else { Err(events(node)) }
    });
    export(node, &table.replace(",1\n", ",positive\n"), Some("in the column y"));
    export(node, &table.replace("red", "R"), Some("values of kind fell"));
    export(node, &table.replace('.', "_"), Some("values of x1 fell"));

    node.kill();
    std::fs::remove_file(node.dir().join("toy.csv")).unwrap();
    node.serve();
    eventually("doctor names the job", SHORT_TIMEOUT, || {
        let report: Value = serde_json::from_str(&node.call(&["doctor", "--json"]).stdout).unwrap();
        let problems = report["problems"].to_string();
        let is_named = problems.contains("unreadable_source") && problems.contains(". Job ");
        if is_named { Ok(()) } else { Err(problems) }
    });
    // The counts from before the restart remain the baseline.
    export(node, &lines[..lines.len() / 2].concat(), Some("usable records fell"));
    // One withdrawn record is no finding.
    export(node, &lines[..lines.len() - 1].concat(), None);
    assert_eq!(events(node), 1);
    federation.aggregator.call(&["job", "resume", &job]).ok();
    federation.aggregator.cancel_after_progress(&job);
}

#[test]
fn an_export_that_shrinks_while_the_daemon_is_stopped_is_open_until_it_is_accepted() {
    let mut federation = Federation::start(&["north"]);
    let node = federation.node("north");
    let codes = |node: &Node| {
        let status: Value = serde_json::from_str(&node.call(&["status", "--json"]).stdout).unwrap();
        let problems = status["open_problems"].as_array().unwrap().iter();
        Vec::from_iter(problems.map(|problem| problem["code"].as_str().unwrap().to_owned()))
    };
    eventually("the daemon has counted the rows", SHORT_TIMEOUT, || {
        node.dir().join("row-baselines/toy.json").exists().then_some(()).ok_or("no baseline")
    });
    node.kill();
    let table = std::fs::read_to_string(node.dir().join("toy.csv")).unwrap();
    let lines: Vec<_> = table.split_inclusive('\n').collect();
    std::fs::write(node.dir().join("toy.csv"), lines[..lines.len() / 4].concat()).unwrap();
    node.serve();
    eventually("the agency is notified", SHORT_TIMEOUT, || {
        let is_notified = node.audit().iter().any(|entry| entry.kind == "problem-opened");
        is_notified.then_some(()).ok_or("no event")
    });
    assert_eq!(codes(node), ["broken_export"]);
    node.call(&["dataset", "check", "toy", "--accept-export"]).ok();
    assert_eq!(codes(node), [""; 0]);
}
