//! Runs the commands of the regression guide on local files.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;

use super::guide::{chapter, page, run_script, script};

#[test]
fn guide_commands_fit_a_model_of_every_regression_family() {
    let dir = tempfile::tempdir().unwrap();
    let output = run_script(&script(&page("analyse/regression.md")), dir.path());
    for (title, expected) in [
        ("Fit a model", &["without noise", "odds ratio", "stage=3", "sex=female"][..]),
        ("Model families", &["age:sex=male", "rate ratio", "hazard ratio", "stage=1"]),
        ("Persons, weights and agencies", &["clustered by person", "agency=west"]),
        ("Fit without noise", &["\"records\": 15000", "\"covariance\""]),
    ] {
        let output = chapter(&output, title);
        assert!(expected.iter().all(|text| output.contains(text)), "{title}: {output}");
    }
    assert!(fs::read_to_string(dir.path().join("forest.svg")).unwrap().contains("sex=male"));
}
