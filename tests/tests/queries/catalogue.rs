//! Tests of the catalogue: agencies publish dataset cards, and researchers search them.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tributary_tests::call::call;
use tributary_tests::session::RawSession;
use tributary_tests::{Federation, SHORT_TIMEOUT, eventually, python};

use crate::identity::helpers::{call_with_identity, person};

/// A steward's edits to the template that `--new` prints.
const TEMPLATE_EDITS: [(&str, &str); 6] = [
    ("title = \"\"", "title = \"Made-up visits\""),
    ("description = \"\"", "description = \"Records that a test has drawn.\""),
    ("name = \"\"", "name = \"Data office\""),
    ("email = \"\"", "email = \"data@north.example\""),
    ("permission = \"\"\nmodifiers = []", "permission = \"GRU\"\nmodifiers = [\"NCU\"]"),
    (
        "[columns.x1]\nabout = \"\"",
        "[columns.x1]\nabout = \"Delay\"\nnumber = { min = -4, max = 4, unit = \"min\" }",
    ),
];

#[test]
fn published_dataset_card_is_found_in_the_catalogue() {
    let mut federation = Federation::enrolled(&["north", "south", "west"]);
    for node in federation.nodes.iter_mut().take(2) {
        node.serve();
        node.wait_for_session();
    }
    // West imitates an older node, which does not support dataset cards.
    let west = RawSession::welcomed(&federation.aggregator.url(), federation.nodes[2].dir());
    let Federation { aggregator, nodes, .. } = &federation;
    let ada = person(aggregator, federation.root(), "researcher", "ada");
    let wait_for_result = |search_terms: &str, expected_line: &str| {
        eventually(&format!("{search_terms}: {expected_line}"), SHORT_TIMEOUT, || {
            let found = call_with_identity(&ada, &["catalogue", "search", search_terms]).ok();
            if found.contains(expected_line) { Ok(()) } else { Err(found) }
        });
    };
    wait_for_result("toy", "toy  3 agencies, 900 declared records: no card\n");

    let north = &nodes[0];
    let card = |arguments: &[&str]| {
        north.call(&[&["dataset", "card", "--name", "toy"][..], arguments].concat())
    };
    let file = federation.root().join("card.toml");
    let path = file.to_str().unwrap();
    let mut text = card(&["--new"]).ok();
    fs::write(&file, &text).unwrap();
    card(&["--set", path]).refused(&[
        "nothing was published",
        "title",
        "contact.email",
        "terms.permission",
    ]);
    for (placeholder, filled) in TEMPLATE_EDITS {
        assert!(text.contains(placeholder), "{placeholder}: {text}");
        text = text.replace(placeholder, filled);
    }
    fs::write(&file, text.replace("Made-up", "\\u001b[2J")).unwrap();
    card(&["--set", path]).refused(&["title", "printable"]);
    fs::write(&file, &text).unwrap();
    assert!(card(&["--set", path]).ok().contains("toy: card 1 is published"));

    // The running node has published its card, and agencies without one are still listed.
    wait_for_result("delay", "toy  1 agency, 300 declared records: Made-up visits\n");
    // Here `min` is the unit, minutes.
    wait_for_result("delay", "  columns   x1 (min, -4 to 4)\n");
    wait_for_result("", "toy  3 agencies, 900 declared records: Made-up visits\n");
    let show = |dataset: &str, format: &str| {
        call_with_identity(&ada, &["catalogue", "show", dataset, "--format", format])
    };
    assert!(
        show("north/toy", "text").ok().contains("GRU NCU: general research use; no commercial use")
    );
    assert!(
        show("west/toy", "text")
            .ok()
            .contains("300 records declared; the agency has published no card")
    );
    show("west/toy", "croissant").refused(&["no dataset card"]);
    show("north/none", "text").refused(&["north does not offer a dataset none"]);
    let signed_card: Value = serde_json::from_str(&show("north/toy", "json").ok()).unwrap();
    assert_eq!(signed_card["card"]["facts"]["records"], 300);
    assert_eq!(signed_card["signature"].as_str().map(str::len), Some(128));
    let eve = person(aggregator, federation.root(), "auditor", "eve");
    call_with_identity(&eve, &["catalogue", "show", "north/toy"]).ok();

    // The exports in DCAT-US and Croissant format are valid.
    let data = federation.root().join("data.json");
    let export = ["catalogue", "export", "--format", "dcat-us", "--out", data.to_str().unwrap()];
    assert!(aggregator.call(&export).ok().contains("no dataset card: south/toy, west/toy"));
    let croissant = federation.root().join("croissant.json");
    fs::write(&croissant, show("north/toy", "croissant").ok()).unwrap();
    // The validators take longer than the rest of this test.
    if tributary_tests::tries_all_cases() {
        assert_valid_dcat(&data);
        assert_valid_croissant(&croissant);
    }

    // A withdrawn card disappears.
    card(&["--withdraw"]).ok();
    wait_for_result("toy", "toy  3 agencies, 900 declared records: no card\n");
    north.call(&["dataset", "retire", "--name", "toy"]).ok();
    wait_for_result("toy", "toy  2 agencies, 600 declared records: no card\n");
    aggregator.call(&["node", "revoke", "west"]).ok();
    wait_for_result("toy", "toy  1 agency, 300 declared records: no card\n");
    drop(west);
}

/// Validates a catalogue against the DCAT-US schema, if the schema is in `../shared/reference`, relative to the
/// repository root.
fn assert_valid_dcat(file: &Path) {
    let schema = tributary_tests::root().join("../shared/reference/dcat-us-3.0");
    if !schema.is_dir() {
        println!("skipped in part: there is no DCAT-US schema at {}", schema.display());
        return;
    }
    let Some(python) = python::interpreter() else {
        return;
    };
    let script = python::folder().join("schemas/check_dcat.py");
    call(Command::new(python).arg(script).arg(schema).arg(file)).ok();
}

/// Validates a dataset description in Croissant format with the reference library `mlcroissant`.
fn assert_valid_croissant(file: &Path) {
    let Some(python) = python::interpreter() else {
        return;
    };
    call(Command::new(python).arg(python::folder().join("schemas/check_croissant.py")).arg(file))
        .ok();
}
