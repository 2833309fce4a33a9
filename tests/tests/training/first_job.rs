//! Tests `tributary job new`, from dataset cards to a trained model without a hand-written job file.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::PathBuf;

use tributary_tests::call::expect_words;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

use crate::identity::helpers::{call_with_identity, person};

/// The dataset card of the table that every test node has.
pub(crate) const CARD: &str = "title = \"Made-up records\"\ndescription = \"For a test.\"\n\
                    contact = { name = \"Data office\", email = \"data@north.example\" }\n\
                    terms = { permission = \"GRU\" }\n\
                    [columns.x1]\nnumber = { min = -2, max = 2 }\n\
                    [columns.kind]\ncategory = { values = [\"red\", \"green\", \"blue\"] }\n";
/// The description of the target column, which can be appended to `CARD`.
pub(super) const TARGET: &str = "[columns.y]\nnumber = { min = 0, max = 1 }\n";

pub(crate) fn publish(node: &Node, file: &PathBuf, card: &str) {
    fs::write(file, card).unwrap();
    node.call(&["dataset", "card", "--name", "toy", "--set", file.to_str().unwrap()]).ok();
}

#[test]
fn job_drafted_from_cards_runs_at_agencies_with_complete_cards() {
    let mut federation = Federation::start(&["north", "east", "south", "west"]);
    // Let each policy accept a sum of only three agencies, because one of the four agencies will be excluded from the
    // job.
    federation.nodes.iter().for_each(|node| node.write_policy(&["toy"], 3));
    let ada = person(&federation.aggregator, federation.root(), "researcher", "ada");
    let card = federation.root().join("card.toml");
    let draft_job = |extra_arguments: &[&str]| {
        call_with_identity(&ada, &[&["job", "new"][..], extra_arguments].concat())
    };

    // Without dataset cards, the error names each agency and what it lacks. An unknown dataset is reported too.
    draft_job(&["toy", "--target", "y"])
        .refused(&["0 of the 3 required agencies", "north: it publishes no card"]);
    draft_job(&["tyo", "--target", "y"])
        .refused(&["no agency offers a dataset \"tyo\"", "mean \"toy\""]);

    let card_with_target = format!("{CARD}{TARGET}");
    federation.nodes.iter().take(3).for_each(|node| publish(node, &card, &card_with_target));
    publish(federation.node("west"), &card, CARD);
    let text = eventually("a job of three agencies", SHORT_TIMEOUT, || {
        let drafted = draft_job(&["toy", "--target", "Y", "--epsilon", "1"]);
        let has_all_cards = drafted.code == Some(0)
            && drafted.stderr.contains("without west: its card does not describe");
        if has_all_cards { Ok(drafted.stdout) } else { Err(drafted.stderr) }
    });
    assert!(text.contains("agencies = [\"east\", \"north\", \"south\"]"), "{text}");
    draft_job(&["toy", "--target", "kin"])
        .refused(&["does not describe \"kin\" (did you mean \"kind\"?)"]);
    draft_job(&["toy", "--target", "x1", "--kind", "count"]).refused(&["\"x1\" can be negative"]);
    draft_job(&["toy", "--target", "y", "--exposure", "x2"])
        .refused(&["no dataset card describes \"x2\", which --exposure names"]);
    draft_job(&["toy", "--target", "y", "--hours", "0.00001"])
        .refused(&["does not fit into", "Allow "]);

    let job = federation.root().join("first.toml");
    fs::write(&job, text).unwrap();
    let submitted =
        call_with_identity(&ada, &["job", "submit", "--rounds", "4", job.to_str().unwrap()]);
    assert!(submitted.stderr.contains("of preparation"), "{}", submitted.stderr);
    federation.aggregator.wait_until_done(&submitted.last_line());
}

#[test]
fn table_derived_bounds_warn_researcher_steward_and_model_card() {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    let key = federation.node("south").require_approval();
    federation.serve_nodes();
    let (file, unmarked) = (federation.root().join("marked.toml"), federation.job(2).to_toml());
    fs::write(&file, format!("{unmarked}\n[data]\nbounds_from = \"table\"\n")).unwrap();
    let submit = |extra_arguments: &[&str]| {
        federation
            .aggregator
            .call(&[&["job", "submit", file.to_str().unwrap()], extra_arguments].concat())
    };
    let words = ["not covered by epsilon", "delete data.bounds_from"];
    let submitted = submit(&[]);
    expect_words("job submit", &submitted.stderr, &words);
    let job = submitted.last_line();

    let south = federation.nodes.last().unwrap();
    let hash = south.wait_for_request();
    let page = south.call(&["requests", "show", &hash]).ok();
    expect_words("study show", &page.split_whitespace().collect::<Vec<_>>().join(" "), &words);
    south.call(&["requests", "approve", &hash, "--key", key.to_str().unwrap()]).ok();
    federation.aggregator.wait_until_done(&job);
    let model = federation.root().join("model.safetensors");
    federation.aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    let card = fs::read_to_string(model.with_file_name("model-card.md")).unwrap();
    expect_words("the card", &card, &words[..1]);

    // A job that continues to train the model has the same feature bounds, so it must also set `bounds_from`.
    fs::write(&file, unmarked).unwrap();
    submit(&["--from-job", &job]).refused(&["data.bounds_from must be as in job"]);
}
