//! A recall reaches every command that can use the model or an adaptation of it. The commands come from the command tree, so
//! a new one fails these tests until it is listed here.

use std::fs;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::table::table;
use tributary_tests::{Federation, Outcome};

use super::commands::{Group, expect_all_listed};
use super::{await_states, text, train};
use crate::training::same_draft::ABOUT;

const REASON: &str = "mislabelled";

const COLUMNS: &str = "[columns]\nx1.number = { min = -2, max = 2 }\nx2.number = { min = -2, max = 2 }\n\
                       kind.category.values = ['red', 'green', 'blue']\ny.category.values = ['0', '1']\n";

/// The commands of a node that take a model in any form, with their arguments. They must refuse each of [`FORMS`].
const AT_A_NODE: [(&str, &[&str]); 5] = [
    ("node model predict", &["MODEL --dataset toy --out -"]),
    ("node model compare", &["MODEL --dataset toy --test new.csv", "other@1 MODEL --test new.csv"]),
    ("node model generate", &["MODEL --question Why?"]),
    ("node model adapt", &["MODEL --dataset toy", "MODEL --dataset toy --out again"]),
    ("node model export", &["MODEL --merged"]),
];

/// The release, its copies and its adaptations. `offline` has no basis, like the folders of earlier releases.
const FORMS: [&str; 8] = [
    "toy@1",
    "toy@1+adapted",
    "release",
    "file/model.safetensors",
    "folder",
    "folder/model.safetensors",
    "only.safetensors",
    "offline",
];

/// The other commands that must refuse the model, with their arguments.
const BY_NAME: [(&str, &str); 9] = [
    ("node model export", "toy@1 --out copy/"),
    ("node model export", "toy@1 --working-state"),
    ("node fairness records", "toy@1 --by kind"),
    ("model export", "toy@1"),
    ("model release", "toy@1 --out copy"),
    ("model promote", "toy@1"),
    ("job submit", "job.toml --from-job toy@1"),
    ("job new", "toy --target y --base toy@1"),
    ("evaluate", "toy --model toy@1 --epsilon 0.1"),
];

/// The commands that work on files, without a node or an aggregator. They must warn of what was known at the export.
const OFFLINE: [(&str, &str); 5] = [
    ("predict", "new.csv --model MODEL --out -"),
    ("model compare", "MODEL new.csv --test new.csv"),
    ("model generate", "MODEL --question Why?"),
    ("model adapt", "MODEL new.csv --out again"),
    ("model tokenizer", "--model MODEL --out tokenizer.json"),
];

/// The commands that apply no released model, although they concern models or records.
const OTHERS: &[Group] = &[
    // They describe, verify, delete or accept a model, which must remain possible after a recall.
    ("model", "list recall waive lineage verify pin"),
    ("model fairness", "show repair"),
    ("node model", "list fetch download try trust forget"),
    // `job continue` takes only an unfinished job, and submits as `job submit --from-job` does.
    ("job", "continue"),
    // Simulations train on the files that they are given.
    ("", "demo new run sweep check-config report privacy"),
    ("privacy", "audit"),
    // These web interfaces refuse the download of a recalled model, as `web::models` tests.
    ("", "portal"),
    ("node", "desk"),
    // The rest take no model.
    ("", "query regress contrast survival rates table1 synthesize convert"),
    ("catalogue", "tables"),
    ("node", "setup serve status doctor lineage"),
    ("node dataset", "add convert check map unit key period declare withdraw relocate"),
    ("node dataset", "share-budget separate-budget card list"),
    ("node study", "show approve"),
];

/// Runs a command in the federation's folder, with its aggregator and its first node.
fn run(federation: &Federation, command: &str, arguments: &str) -> Outcome {
    let mut program = Command::new(binaries::path(Program::Tributary));
    program.args(command.split(' ')).args(arguments.split(' ')).current_dir(federation.root());
    if command.starts_with("node ") {
        program.args(["--data-dir", text(federation.nodes[0].dir())]);
    } else if OFFLINE.iter().all(|(offline, _)| *offline != command) {
        program.args(["--data-dir", text(federation.aggregator.dir())]);
    }
    call(&mut program)
}

#[test]
fn every_command_is_tried_after_a_recall_or_applies_no_model() {
    let tried = AT_A_NODE.iter().map(|(command, _)| command);
    let tried = tried.chain(BY_NAME.iter().chain(&OFFLINE).map(|(command, _)| command));
    expect_all_listed(tried.copied(), OTHERS);
}

#[test]
fn no_command_uses_a_recalled_model_or_its_adaptation_unnoticed() {
    let mut federation = Federation::enrolled(&["a", "b", "c"]);
    for node in &federation.nodes {
        node.launched().publish_card("toy", &format!("{ABOUT}{COLUMNS}")).unwrap();
    }
    federation.serve_nodes();
    let (root, node) = (federation.root(), &federation.nodes[0]);
    let run = |command: &str, arguments: &str| run(&federation, command, arguments);
    train(&federation);
    let other = tributary_tests::Job { name: "other".into(), ..federation.job(1) };
    fs::write(root.join("job.toml"), other.to_toml()).unwrap();
    let other = federation.aggregator.submit(&other);
    federation.aggregator.wait_until_done(&other);
    federation.wait_for_delivery(&other);
    await_states(node, &["current", "current"]);
    fs::write(root.join("new.csv"), table(9, 100)).unwrap();
    for folder in ["file", "late"] {
        fs::create_dir(root.join(folder)).unwrap();
    }
    run("node model export", "toy@1 --out release/").ok();
    run("node model export", "toy@1 --out file/model.safetensors").ok();
    run("node model adapt", "toy@1").ok();
    run("node model adapt", "toy@1 --out folder").ok();
    run("model adapt", "release new.csv --out offline").ok();
    fs::copy(root.join("folder/model.safetensors"), root.join("only.safetensors")).unwrap();

    run("model recall", &format!("toy@1 --reason {REASON}")).ok();
    tributary_tests::eventually("the node has heard", tributary_tests::SHORT_TIMEOUT, || {
        let list = node.call(&["model", "list"]).ok();
        if list.contains(REASON) { Ok(()) } else { Err(list) }
    });
    for form in FORMS {
        for (command, variants) in AT_A_NODE {
            for arguments in variants {
                run(command, &arguments.replace("MODEL", form))
                    .refused(&[REASON, "--allow-recalled"]);
            }
        }
        let allowed =
            run("node model predict", &format!("{form} --dataset toy --out - --allow-recalled"));
        expect_words(form, &allowed.stderr, &[REASON]);
        allowed.ok();
    }
    for (command, arguments) in BY_NAME {
        run(command, arguments).refused(&[REASON]);
    }
    let script = r#"cat only.safetensors | "$0" node model predict /dev/stdin --dataset toy --out - --data-dir "$1""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(binaries::path(Program::Tributary)).arg(node.dir());
    call(shell.current_dir(root)).refused(&[REASON]);

    run("node model export", "toy@1 --out late/model.safetensors --allow-recalled").ok();
    run("node model adapt", "toy@1 --out late-folder --allow-recalled").ok();
    run("model adapt", "late new.csv --out late-offline").ok();
    for form in ["late", "late-folder", "late-offline"] {
        for (command, arguments) in OFFLINE {
            expect_words(
                command,
                &run(command, &arguments.replace("MODEL", form)).stderr,
                &[REASON],
            );
        }
    }

    // The remedy of the open problem deletes the kept adaptation, and the folders stay refused.
    expect_words("forget", &run("node model forget", "toy@1 --release").ok(), &["adaptation"]);
    run("node model predict", "toy@1+adapted --out - --allow-recalled")
        .refused(&["keeps no adaptation"]);
    run("node model predict", "folder --out -").refused(&[REASON]);
}
