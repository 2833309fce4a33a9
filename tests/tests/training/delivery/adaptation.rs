//! A node keeps an adaptation with its release, through new versions, deliveries and exports, until the records are withdrawn.

use std::fs;
use std::process::Command;

use serde_json::Value;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::federation::RECORDS;
use tributary_tests::table::table;
use tributary_tests::{Federation, Node, Outcome, contents};

use super::{await_states, export_release, text, train};

/// The class that only the first record has.
const RARE_CLASS: &str = "zebrafish";

/// Replaces the first node's table by these rows of a longer one, with the further column `ward`.
fn export_rows(node: &Node, rows: std::ops::Range<usize>) {
    let table = table(0, RECORDS + 20);
    let (header, records) = table.split_once('\n').unwrap();
    let add_ward = |(at, record): (usize, &str)| {
        format!("{record},{}\n", if at == 0 { RARE_CLASS } else { ["east", "west"][at % 2] })
    };
    let records = records.lines().enumerate().filter(|(at, _)| rows.contains(at));
    let records: String = records.map(add_ward).collect();
    fs::write(node.dir().join("toy.csv"), format!("{header},ward\n{records}")).unwrap();
}

fn adapt(node: &Node, model: &str, options: &[&str]) -> Outcome {
    let mut command = Command::new(binaries::path(Program::Tributary));
    command.args(["node", "model", "adapt", model, "--target", "ward"]).args(options);
    call(command.arg("--data-dir").arg(node.dir()).current_dir(node.dir().parent().unwrap()))
}

fn predict(node: &Node, model: &str) -> Outcome {
    node.call(&["model", "predict", model, "--out", "-"])
}

fn has_rare_class(content: &[u8]) -> bool {
    String::from_utf8_lossy(content).contains(RARE_CLASS)
}

#[test]
fn a_kept_adaptation_follows_its_release_and_its_records() {
    let mut federation = Federation::start(&["a", "b", "c"]);
    let (job, root) = (train(&federation), federation.root().to_owned());
    let (node, folder) = (&federation.nodes[0], root.join("folder"));
    await_states(node, &["current"]);
    export_rows(node, 0..RECORDS - 20);
    predict(node, "toy@current+adapted").refused(&["`tributary node model adapt toy@1`"]);
    expect_words("adapt", &adapt(node, "toy@current", &[]).ok(), &["results    toy@1+adapted"]);
    adapt(node, "toy@1", &["--out", text(&folder)]).ok();
    let predictions = predict(node, "toy@current+adapted").ok();
    assert!(predictions.contains(RARE_CLASS), "{predictions}");
    assert_eq!(predict(node, text(&folder)).ok(), predictions);
    assert_eq!(predict(node, text(&root.join("adapted"))).ok(), predictions);

    // Neither a release nor a backup takes it out of the node.
    let backup = root.join("backup.tar");
    let said = node.call(&["backup", "create", "--out", text(&backup)]).ok();
    expect_words("backup", &said, &["omits the adapted models"]);
    assert!(!has_rare_class(&fs::read(backup).unwrap()));
    let release = export_release(node, "toy@1");
    assert!(!contents(&release).values().any(|file| has_rare_class(file)));
    node.call(&["model", "export", "toy@1+adapted", "--out", text(&root.join("own"))])
        .refused(&["no part of a release"]);

    let list: Value = serde_json::from_str(&node.call(&["model", "list", "--json"]).ok()).unwrap();
    assert_eq!(list[0]["adaptation"]["dataset"], "toy");
    let stored = node.dir().join("releases").join(list[0]["hash"].as_str().unwrap());
    federation.node("a").terminate();
    fs::remove_dir_all(stored).unwrap();
    federation.node("a").serve();
    federation.wait_for_delivery(&job);
    let node = &federation.nodes[0];
    assert_eq!(predict(node, "toy@current+adapted").ok(), predictions);

    train(&federation);
    federation.aggregator.call(&["model", "promote", "toy@2"]).ok();
    await_states(node, &["superseded", "current"]);
    predict(node, "toy@current+adapted").refused(&["`tributary node model adapt toy@2`"]);
    // An export that only adds records is no deletion, but one that replaces a record by another is.
    for (rows, has_lost_one) in [(0..RECORDS, false), (1..RECORDS - 19, true)] {
        export_rows(node, rows);
        for model in ["toy@1+adapted", text(&folder)] {
            let said = predict(node, model).stderr;
            expect_words(model, &said, &["superseded by version 2", "predicted with"]);
            assert_eq!(said.contains("predates"), has_lost_one, "{said}");
        }
        let said = node.call(&["model", "list"]).stderr;
        assert_eq!(said.contains("deleted or changed (1)"), has_lost_one, "{said}");
    }
    // The link follows the current version, and does not go back to an earlier one.
    let linked = || fs::read_link(root.join("adapted")).unwrap();
    let first = linked();
    adapt(node, "toy@2", &[]).ok();
    expect_words("link", &adapt(node, "toy@1", &[]).stderr, &["name that as toy@1+adapted"]);
    assert_ne!(linked(), first);
    let repeated = predict(node, "toy@1+adapted");
    assert!(!repeated.stderr.contains("predates") && !repeated.ok().contains(RARE_CLASS));
    let basis = first.join("basis.json");
    let intact = fs::read(&basis).unwrap();
    fs::write(&basis, "{").unwrap();
    let listed = node.call(&["model", "list"]);
    expect_words("damaged", &listed.stderr, &["basis.json", "adapt again"]);
    expect_words("list", &listed.ok(), &["toy@1", "toy@2"]);
    fs::write(&basis, intact).unwrap();
    node.call(&["model", "forget", "toy@1+adapted"]).ok();
    predict(node, "toy@1+adapted").refused(&["keeps no adaptation"]);
    predict(node, "toy@1").ok();
    node.call(&["model", "forget", "toy@2+adapted"]).ok();
    adapt(node, text(&release), &["--dataset", "toy"]).refused(&["delete the link"]);

    // The withdrawal needs no daemon, and also deletes what a killed adaptation has left.
    export_rows(node, 0..RECORDS);
    adapt(node, "toy@2", &[]).ok();
    federation.node("a").terminate();
    let node = &federation.nodes[0];
    let abandoned = node.dir().join("adaptations/killed.incoming");
    fs::create_dir(&abandoned).unwrap();
    fs::write(abandoned.join("model-card.md"), RARE_CLASS).unwrap();
    node.call(&["dataset", "withdraw", "toy", "--reason", "consent ended", "--yes"]).ok();
    let other = root.join("other.csv");
    fs::rename(node.dir().join("toy.csv"), &other).unwrap();
    for (path, content) in contents(node.dir()) {
        assert!(!has_rare_class(&content), "{}", path.display());
    }
    node.call(&["model", "adapt", "toy@2", text(&other)]).refused(&["withdrawn", "--out"]);
    let said = node.call(&["model", "predict", text(&folder), text(&other), "--out", "-"]).stderr;
    expect_words("folder", &said, &["which has been withdrawn", "predicted with"]);
}
